//! Finds the frames in a stream of bytes.

use bytes::{Buf, Bytes, BytesMut};

use super::{FRAME_BODY_LIMIT_BYTES, FRAME_HEADER_BYTES, Frame, HeaderSums};
use crate::Lane;

/// The free space for each read, unless a frame needs more.
const READ_BYTES: usize = 64 << 10;

/// The free space for each read after a frame of at least half of [`READ_BYTES`]. Eight frames of
/// 64 KiB fit with their headers, or two of 256 KiB. After a frame that does not fit,
/// [`READ_BYTES`] applies.
const LARGE_READ_BYTES: usize = 520 << 10;

/// With less free space than this, [`FrameDecoder::read_buffer`] allocates.
const READ_BYTES_MIN: usize = 4 << 10;

/// Shorter bodies are copied out of the read buffer. Otherwise a small message that is kept would
/// keep the whole buffer.
///
/// Consecutive small frames are copied together, up to this length, because one allocation for each
/// would cost more than the rest of the decoding.
const COPY_BYTES: usize = 8 << 10;

/// Finds the frames in a stream of bytes.
///
/// The length of a frame is checked before memory is allocated for it. After each
/// [`push`](Self::push), call [`next_frame`](Self::next_frame) until it returns `None`. Then the
/// buffer holds at most one incomplete frame and the bytes of the last read.
///
/// After an error, the rest of the stream cannot be trusted: close the connection.
#[derive(Clone, Debug)]
pub struct FrameDecoder {
    max_body_bytes: usize,
    buffer: BytesMut,
    /// The number of bytes of `buffer` that were returned as frames.
    start: usize,
    /// A copy of the next complete frames.
    run: Bytes,
    sums: HeaderSums,
    /// The free space for the next read. After a large frame, this is a multiple of its size: more
    /// of the same size usually follow, and a frame that does not fit into the buffer must be moved
    /// to a larger one.
    read_bytes: usize,
    failed: Option<FrameError>,
}

impl FrameDecoder {
    /// Accepts bodies of up to `max_body_bytes`, and never more than [`FRAME_BODY_LIMIT_BYTES`].
    pub fn new(max_body_bytes: usize) -> Self {
        Self {
            max_body_bytes: max_body_bytes.min(FRAME_BODY_LIMIT_BYTES),
            buffer: BytesMut::new(),
            start: 0,
            run: Bytes::new(),
            sums: HeaderSums::default(),
            read_bytes: READ_BYTES,
            failed: None,
        }
    }

    /// Adds the next bytes of the stream. This copies them; [`read_buffer`](Self::read_buffer)
    /// avoids the copy.
    pub fn push(&mut self, chunk: &[u8]) {
        if self.failed.is_none() {
            self.release();
            self.buffer.extend_from_slice(chunk);
        }
    }

    /// Returns the buffer for the next bytes of the stream. Only append to it.
    ///
    /// It has room for the rest of the current frame if the header has arrived.
    pub fn read_buffer(&mut self) -> &mut BytesMut {
        self.release();
        let missing = match self.header() {
            Some(header) if header.length <= self.max_body_bytes => {
                (FRAME_HEADER_BYTES + header.length).saturating_sub(self.buffer.len())
            }
            _ => 0,
        };
        let free = self.buffer.capacity() - self.buffer.len();
        let usual = self.read_bytes.saturating_sub(self.buffer.len());
        let wanted = missing.max(usual).max(READ_BYTES_MIN);
        // Reuse the consumed part, unless somebody still holds a body from it.
        if free < wanted && !self.buffer.try_reclaim(wanted) && free < missing.max(READ_BYTES_MIN) {
            self.buffer.reserve(wanted);
        }
        &mut self.buffer
    }

    /// Returns the next frame, or `None` until all of it has arrived.
    ///
    /// # Errors
    ///
    /// The stream does not contain frames, or is damaged. Every later call returns the same error.
    #[inline]
    pub fn next_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        if let Some(error) = &self.failed {
            return Err(error.clone());
        }
        self.take_frame().map_err(|error| self.fail(error))
    }

    /// The number of bytes that are not returned as frames yet.
    pub fn buffered_bytes(&self) -> usize {
        self.buffer.len() - self.start
    }

    /// Lets the buffer reuse the consumed part.
    fn release(&mut self) {
        self.buffer.advance(self.start);
        self.start = 0;
    }

    #[cold]
    fn fail(&mut self, error: FrameError) -> FrameError {
        *self = Self::new(self.max_body_bytes);
        self.failed = Some(error.clone());
        error
    }

    #[inline]
    fn take_frame(&mut self) -> Result<Option<Frame>, FrameError> {
        let Some(header) = self.header() else {
            // The length comes first. If it is too large, do not wait for the rest of the header.
            if let Some(length) = self.length_at(self.start) {
                check_announced(length, self.max_body_bytes)?;
            }
            return Ok(None);
        };
        check_announced(header.length, self.max_body_bytes)?;
        let whole = FRAME_HEADER_BYTES + header.length;
        let end = self.start + whole;
        let Some(body) = self.buffer.get(self.start + FRAME_HEADER_BYTES..end) else {
            return Ok(None);
        };
        let mut hasher = self.sums.hasher(header.length, header.tags);
        hasher.update(body);
        let found = hasher.finalize();
        if found != header.crc {
            return Err(FrameError::Damaged {
                announced: header.crc,
                found,
            });
        }
        let mut body = if header.length < COPY_BYTES {
            if self.run.is_empty() {
                self.run = self.copy_run(end);
            }
            self.start = end;
            self.run.split_to(whole)
        } else {
            self.release();
            self.read_bytes = if (READ_BYTES / 2..LARGE_READ_BYTES).contains(&whole) {
                LARGE_READ_BYTES / whole * whole
            } else {
                READ_BYTES
            };
            self.buffer.split_to(whole).freeze()
        };
        body.advance(FRAME_HEADER_BYTES);
        let [version, channel, lane, kind] = header.tags;
        let lane = Lane::from_byte(lane).ok_or(FrameError::UnknownLane { lane })?;
        Ok(Some(Frame {
            version,
            channel,
            lane,
            kind,
            body,
        }))
    }

    /// Copies the next frame, which ends at `end`, and the complete ones after it, up to
    /// [`COPY_BYTES`].
    fn copy_run(&self, mut end: usize) -> Bytes {
        let most = self.buffer.len().min(self.start + COPY_BYTES);
        while let Some(length) = self.length_at(end)
            && let next = length.saturating_add(end + FRAME_HEADER_BYTES)
            && next <= most
        {
            end = next;
        }
        Bytes::copy_from_slice(self.buffer.get(self.start..end).unwrap_or_default())
    }

    fn length_at(&self, place: usize) -> Option<usize> {
        let length = self.buffer.get(place..)?.first_chunk::<4>()?;
        Some(u32::from_le_bytes(*length) as usize)
    }

    #[inline]
    fn header(&self) -> Option<Header> {
        let [l0, l1, l2, l3, c0, c1, c2, c3, version, channel, lane, kind] = *self
            .buffer
            .get(self.start..)?
            .first_chunk::<FRAME_HEADER_BYTES>()?;
        Some(Header {
            length: u32::from_le_bytes([l0, l1, l2, l3]) as usize,
            crc: u32::from_le_bytes([c0, c1, c2, c3]),
            tags: [version, channel, lane, kind],
        })
    }
}

/// Why a stream does not contain valid frames.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum FrameError {
    /// The header announces a body that is too long.
    #[error(
        "a frame announces a body of {bytes} bytes, the limit is {limit}: the peer has a larger \
         limit, or does not send frames"
    )]
    TooLarge { bytes: usize, limit: usize },
    /// The checksum is wrong.
    #[error(
        "a frame was damaged on the way: its header has checksum {announced:#010x}, its bytes \
         have {found:#010x}"
    )]
    Damaged {
        /// The checksum in the header.
        announced: u32,
        /// The checksum of the bytes that arrived.
        found: u32,
    },
    /// The frame is intact, but its lane is unknown.
    #[error("a frame names lane {lane}, this node knows 0 to 2: the peer speaks a newer protocol")]
    UnknownLane { lane: u8 },
}

#[derive(Clone, Copy)]
struct Header {
    length: usize,
    crc: u32,
    tags: [u8; 4],
}

fn check_announced(bytes: usize, limit: usize) -> Result<(), FrameError> {
    if bytes > limit {
        return Err(FrameError::TooLarge { bytes, limit });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use alloc::vec;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn large_frames_are_not_moved_in_memory() {
        let frame = Frame {
            version: 1,
            channel: 0,
            lane: Lane::Bulk,
            kind: 1,
            body: vec![7; 64 << 10].into(),
        };
        let mut stream = BytesMut::new();
        for _ in 0..100 {
            frame.encode(1 << 20, &mut stream).unwrap();
        }
        let mut decoder = FrameDecoder::new(1 << 20);
        let mut moved = 0;
        let mut rest = &stream[..];
        let mut frames = Vec::new();
        while !rest.is_empty() {
            let before = (decoder.buffer.as_ptr(), decoder.buffer.len());
            let buffer = decoder.read_buffer();
            if buffer.as_ptr() != before.0 {
                moved += before.1;
            }
            let (read, later) = rest.split_at(rest.len().min(buffer.capacity() - buffer.len()));
            buffer.extend_from_slice(read);
            rest = later;
            frames.extend(core::iter::from_fn(|| decoder.next_frame().unwrap()));
        }
        assert_eq!(frames.len(), 100);
        assert!(moved < 200_000, "{moved} bytes");
    }

    #[test]
    fn a_lying_length_allocates_nothing() {
        let mut decoder = FrameDecoder::new(1 << 20);
        decoder.push(&u32::MAX.to_le_bytes());
        assert_eq!(
            decoder.next_frame(),
            Err(FrameError::TooLarge {
                bytes: u32::MAX as usize,
                limit: 1 << 20
            })
        );
        assert_eq!(decoder.buffer.capacity(), 0);
        // The decoder ignores further data.
        decoder.push(&[0; 100]);
        assert_eq!(decoder.buffered_bytes(), 0);
        assert!(decoder.next_frame().is_err());
    }

    #[test]
    fn the_read_buffer_has_room_for_the_announced_frame_and_no_more_than_the_limit_asks_for() {
        let mut decoder = FrameDecoder::new(1 << 20);
        assert!(decoder.read_buffer().capacity() <= 2 * READ_BYTES);
        let mut header = [0; FRAME_HEADER_BYTES];
        header[..4].copy_from_slice(&(1_u32 << 20).to_le_bytes());
        decoder.push(&header);
        assert_eq!(decoder.next_frame(), Ok(None));
        let capacity = decoder.read_buffer().capacity();
        assert!((1 << 20..2 << 20).contains(&capacity), "{capacity}");
    }

    /// Whether the body of a frame that was read shares the buffer that it was read into.
    fn shares_the_buffer(body_bytes: usize) -> bool {
        let frame = Frame {
            version: 1,
            channel: 0,
            lane: Lane::Bulk,
            kind: 0,
            body: vec![7; body_bytes].into(),
        };
        let mut stream = BytesMut::new();
        frame.encode(1 << 20, &mut stream).unwrap();
        let mut decoder = FrameDecoder::new(1 << 20);
        decoder.read_buffer().extend_from_slice(&stream);
        let whole = decoder.buffer.as_ptr_range();
        let body = decoder.next_frame().unwrap().unwrap().body;
        assert_eq!(body, frame.body);
        assert_eq!(decoder.buffered_bytes(), 0);
        whole.contains(&body.as_ptr())
    }

    #[test]
    fn a_large_body_is_a_slice_of_the_read_buffer_and_a_small_one_is_not() {
        for small in [1, 100, COPY_BYTES - 1] {
            assert!(!shares_the_buffer(small), "{small} bytes");
        }
        for large in [COPY_BYTES, 100_000] {
            assert!(shares_the_buffer(large), "{large} bytes");
        }
    }

    /// Small frames are copied together with their neighbours, up to a limit.
    #[test]
    fn neighbours_of_all_sizes_are_read_at_once() {
        let lengths = [0, 300, 300, COPY_BYTES, 1, 0, 4_096, 7, COPY_BYTES - 1];
        let lengths = lengths.into_iter().chain([40; 300]).chain([100_000, 3]);
        let frames: Vec<_> = (0_u8..=255)
            .cycle()
            .zip(lengths)
            .map(|(kind, length)| Frame {
                version: 1,
                channel: 0,
                lane: Lane::Log,
                kind,
                body: vec![kind; length].into(),
            })
            .collect();
        let mut stream = BytesMut::new();
        for frame in &frames {
            frame.encode(1 << 20, &mut stream).unwrap();
        }
        let mut decoder = FrameDecoder::new(1 << 20);
        decoder.push(&stream);
        for frame in &frames {
            assert_eq!(decoder.next_frame().unwrap().as_ref(), Some(frame));
            assert!(decoder.run.len() <= COPY_BYTES);
        }
        assert_eq!(decoder.next_frame(), Ok(None));
        assert_eq!((decoder.buffered_bytes(), decoder.run.len()), (0, 0));
    }

    /// Small messages that are kept do not force the decoder to allocate a new buffer.
    #[test]
    fn messages_that_are_kept_do_not_keep_read_buffers() {
        let frame = Frame {
            version: 1,
            channel: 0,
            lane: Lane::Log,
            kind: 0,
            body: Bytes::from_static(&[7; 100]),
        };
        let mut stream = BytesMut::new();
        frame.encode(1_000, &mut stream).unwrap();
        let mut decoder = FrameDecoder::new(1_000);
        let buffer = decoder.read_buffer().as_ptr_range();
        let end = buffer.start.wrapping_add(READ_BYTES);
        let mut kept = Vec::new();
        // Far more than fits into one buffer, each in a read of its own.
        for _ in 0..4 * READ_BYTES / stream.len() {
            decoder.read_buffer().extend_from_slice(&stream);
            assert!((buffer.start..end).contains(&decoder.buffer.as_ptr()));
            kept.extend(decoder.next_frame().unwrap());
        }
        assert!(kept.iter().all(|kept| *kept == frame));
    }
}
