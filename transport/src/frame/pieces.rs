//! Frames for vectored writes, which need no copy of large payloads.

use alloc::collections::VecDeque;
#[cfg(feature = "std")]
use std::io::IoSlice;

use bytes::{Buf, Bytes, BytesMut};

use super::{EncodeError, FRAME_HEADER_BYTES, HeaderSums, check_length, header};
use crate::{Lane, Wire};

/// Shorter payloads are copied, which costs less than one more slice in a vectored write. So a
/// write of 64 KiB has at most 64 slices.
const SHARE_BYTES: usize = 2 << 10;

/// Frames to send, for vectored writes.
///
/// Copying a large payload next to its header would cost more than everything else that sending
/// needs. So `Pieces` copies small data into one buffer and shares large payloads. It is a [`Buf`]:
/// [`chunks_vectored`](Buf::chunks_vectored) returns all slices in order.
///
/// ```
/// use bytes::{Buf, BufMut, Bytes, BytesMut};
/// use quorate_transport::{FrameDecoder, Lane, Pieces, Wire, WireError};
///
/// #[derive(Debug, PartialEq)]
/// struct Chunk { offset: u64, data: Bytes }
///
/// impl Wire for Chunk {
///     const VERSION: u8 = 1;
///     fn kind(&self) -> u8 { 0 }
///     fn encoded_len(&self) -> usize { 8 + self.data.len() }
///     fn encode(&self, out: &mut BytesMut) {
///         out.put_u64_le(self.offset);
///         out.put_slice(&self.data);
///     }
///     fn encode_pieces(&self, _version: u8, out: &mut Pieces) {
///         out.buffer().put_u64_le(self.offset);
///         out.put_shared(&self.data); // not copied when it is large
///     }
///     fn decode(_: u8, _: u8, mut body: Bytes) -> Result<Self, WireError> {
///         let offset = body.try_get_u64_le()
///             .map_err(|error| WireError::Truncated { needed: 8, left: error.available })?;
///         Ok(Self { offset, data: body })
///     }
/// }
///
/// let chunk = Chunk { offset: 7, data: Bytes::from(vec![1; 100_000]) };
/// let mut out = Pieces::new();
/// out.put_frame(&chunk, Chunk::VERSION, Lane::Bulk, 1 << 20)?;
///
/// let mut decoder = FrameDecoder::new(1 << 20);
/// while out.has_remaining() {
///     let written = out.chunk().len(); // a socket takes as much as it likes
///     decoder.push(out.chunk());
///     out.advance(written);
/// }
/// assert_eq!(decoder.next_frame()?.unwrap().decode(), Ok(chunk));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Default)]
pub struct Pieces {
    /// The headers and all copied data.
    buffer: BytesMut,
    /// The number of bytes of `buffer` that were consumed.
    start: usize,
    /// The shared payloads, none empty, each with the position in `buffer` that it comes before.
    shared: VecDeque<(usize, Bytes)>,
    shared_bytes: usize,
    sums: HeaderSums,
}

impl Pieces {
    /// Starts without frames.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the buffer for small data. Only append to it.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Appends a payload. Payloads of 2 KiB or more are shared, not copied.
    #[inline]
    pub fn put_shared(&mut self, payload: &Bytes) {
        if payload.len() < SHARE_BYTES {
            self.buffer.extend_from_slice(payload);
        } else {
            self.shared.push_back((self.buffer.len(), payload.clone()));
            self.shared_bytes += payload.len();
        }
    }

    /// Appends `message` as one [`Frame`](crate::Frame), and returns the length of the frame.
    ///
    /// `version` is the newest version that the receiver supports, up to [`Wire::VERSION`].
    ///
    /// # Errors
    ///
    /// The body is longer than `max_body_bytes`. Nothing is appended.
    pub fn put_frame<M: Wire>(
        &mut self,
        message: &M,
        version: u8,
        lane: Lane,
        max_body_bytes: usize,
    ) -> Result<usize, EncodeError> {
        check_length(message.encoded_len(), max_body_bytes)?;
        let start = self.buffer.len();
        let mut shared = self.shared.len();
        let body = start + FRAME_HEADER_BYTES;
        let before = body + self.shared_bytes;
        self.buffer.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
        message.encode_pieces(version, self);
        let length = (self.buffer.len() + self.shared_bytes).saturating_sub(before);
        // `encoded_len` is the length in the newest version. An older one may be longer.
        if let Err(error) = check_length(length, max_body_bytes) {
            self.buffer.truncate(start);
            let dropped = self.shared.drain(shared..);
            self.shared_bytes -= dropped.map(|(_, payload)| payload.len()).sum::<usize>();
            return Err(error);
        }
        let tags = [version, message.channel(), lane.to_byte(), message.kind()];
        let mut hasher = self.sums.hasher(length, tags);
        let mut at = body;
        while let Some((place, payload)) = self.shared.get(shared) {
            hasher.update(self.buffer.get(at..*place).unwrap_or_default());
            hasher.update(payload);
            at = *place;
            shared += 1;
        }
        hasher.update(self.buffer.get(at..).unwrap_or_default());
        let header = header(length, tags, hasher.finalize());
        if let Some(place) = self.buffer.get_mut(start..body) {
            place.copy_from_slice(&header);
        }
        Ok(FRAME_HEADER_BYTES + length)
    }

    /// Frees the buffer if it is empty and larger than `bytes`.
    pub fn shrink(&mut self, bytes: usize) {
        if !self.has_remaining() && self.buffer.capacity() > bytes {
            self.buffer = BytesMut::new();
        }
    }

    /// The remaining slices, in order.
    fn pieces(&self) -> impl Iterator<Item = &[u8]> {
        let mut start = self.start;
        let shared = self.shared.iter().flat_map(move |(place, payload)| {
            let copied = self.buffer.get(start..*place).unwrap_or_default();
            start = *place;
            [copied, payload.as_ref()]
        });
        let last = self.shared.back().map_or(self.start, |(place, _)| *place);
        let rest = self.buffer.get(last..).unwrap_or_default();
        shared.chain([rest]).filter(|piece| !piece.is_empty())
    }
}

impl Buf for Pieces {
    fn remaining(&self) -> usize {
        self.buffer.len() - self.start + self.shared_bytes
    }

    fn chunk(&self) -> &[u8] {
        self.pieces().next().unwrap_or_default()
    }

    #[cfg(feature = "std")]
    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let mut filled = 0;
        for (slice, piece) in slices.iter_mut().zip(self.pieces()) {
            *slice = IoSlice::new(piece);
            filled += 1;
        }
        filled
    }

    /// Consumes everything if `count` is too large.
    fn advance(&mut self, mut count: usize) {
        while count > 0 {
            let next = self.shared.front_mut();
            let end = next.as_ref().map_or(self.buffer.len(), |(place, _)| *place);
            let copied = count.min(end - self.start);
            self.start += copied;
            count -= copied;
            let Some((_, payload)) = next else { break };
            let shared = count.min(payload.len());
            payload.advance(shared);
            self.shared_bytes -= shared;
            count -= shared;
            if payload.is_empty() {
                self.shared.pop_front();
            }
        }
        if !self.has_remaining() {
            self.buffer.clear();
            self.start = 0;
        }
    }
}
