//! Messages in a stream of bytes: a header with a checksum, then the body.

mod decoder;
mod pieces;

use bytes::{Bytes, BytesMut};

use crate::{Lane, Wire, WireError};

pub use decoder::{FrameDecoder, FrameError};
pub use pieces::Pieces;

/// The length of a frame's header.
pub const FRAME_HEADER_BYTES: usize = 12;

/// The largest body that any setting allows: 1 GiB.
pub const FRAME_BODY_LIMIT_BYTES: usize = 1 << 30;

/// One message in a stream of bytes.
///
/// ```text
///  0        4        8         9         10     11     12
///  | length | crc32  | version | channel | lane | kind | body ...
/// ```
///
/// All numbers are little-endian. `length` counts only the body. The checksum is CRC-32 (IEEE
/// 802.3) over all bytes but its own, because the 16-bit checksum of TCP misses some damage (Stone
/// and Partridge, "When the CRC and TCP checksum disagree", SIGCOMM 2000).
///
/// ```
/// use bytes::{Bytes, BytesMut};
/// use quorate_transport::{Frame, FrameDecoder, Lane};
///
/// let frame = Frame { version: 1, channel: 0, lane: Lane::Log, kind: 3, body: Bytes::from("hello") };
/// let mut stream = BytesMut::new();
/// frame.encode(1024, &mut stream)?;
///
/// // A stream arrives in pieces of any size.
/// let (early, late) = stream.split_at(7);
/// let mut decoder = FrameDecoder::new(1024);
/// decoder.push(early);
/// assert_eq!(decoder.next_frame()?, None);
/// decoder.push(late);
/// assert_eq!(decoder.next_frame()?, Some(frame));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Frame {
    /// The version of the message's encoding: see [`Wire::VERSION`].
    pub version: u8,
    /// The machine that the message is for: see [`Wire::channel`].
    pub channel: u8,
    /// The lane of the message.
    pub lane: Lane,
    /// The kind of the message: see [`Wire::kind`].
    pub kind: u8,
    /// The encoded message.
    ///
    /// From a [`FrameDecoder`], a body of 8 KiB or more is a slice of the read buffer and keeps
    /// that buffer alive. A smaller one is copied, and keeps at most 8 KiB alive.
    pub body: Bytes,
}

impl Frame {
    /// Appends the frame to `out`, and returns its length.
    ///
    /// # Errors
    ///
    /// The body is longer than `max_body_bytes`. `out` does not change.
    pub fn encode(&self, max_body_bytes: usize, out: &mut BytesMut) -> Result<usize, EncodeError> {
        check_length(self.body.len(), max_body_bytes)?;
        let start = out.len();
        out.reserve(FRAME_HEADER_BYTES + self.body.len());
        out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
        out.extend_from_slice(&self.body);
        seal(
            out.get_mut(start..).unwrap_or_default(),
            [self.version, self.channel, self.lane.to_byte(), self.kind],
        );
        Ok(out.len() - start)
    }

    /// Reads the message in the body.
    ///
    /// # Errors
    ///
    /// The body is not a message of that channel, version and kind.
    pub fn decode<M: Wire>(self) -> Result<M, WireError> {
        M::decode_on(self.channel, self.version, self.kind, self.body)
    }
}

/// Appends `message` to `out` as one frame, and returns the length of the frame. Needs no buffer in
/// between.
///
/// `version` is the newest version that the receiver supports, up to [`Wire::VERSION`].
///
/// # Errors
///
/// The body is longer than `max_body_bytes`. `out` does not change.
pub fn encode_frame<M: Wire>(
    message: &M,
    version: u8,
    channel: u8,
    lane: Lane,
    max_body_bytes: usize,
    out: &mut BytesMut,
) -> Result<usize, EncodeError> {
    let expected = message.encoded_len();
    check_length(expected, max_body_bytes)?;
    let start = out.len();
    out.reserve(FRAME_HEADER_BYTES + expected);
    out.extend_from_slice(&[0; FRAME_HEADER_BYTES]);
    message.encode_version(version, out);
    let whole = out.len().saturating_sub(start);
    // `encoded_len` is the length in the newest version. An older one may be longer.
    if let Err(error) = check_length(whole.saturating_sub(FRAME_HEADER_BYTES), max_body_bytes) {
        out.truncate(start);
        return Err(error);
    }
    seal(
        out.get_mut(start..).unwrap_or_default(),
        [version, channel, lane.to_byte(), message.kind()],
    );
    Ok(whole)
}

/// Why a message did not become a frame.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum EncodeError {
    /// The body is too long.
    #[error("a message of {bytes} bytes does not fit into a frame: the limit is {limit}")]
    TooLarge { bytes: usize, limit: usize },
}

#[inline]
fn check_length(bytes: usize, max_body_bytes: usize) -> Result<(), EncodeError> {
    let limit = max_body_bytes.min(FRAME_BODY_LIMIT_BYTES);
    if bytes > limit {
        return Err(EncodeError::TooLarge { bytes, limit });
    }
    Ok(())
}

/// Writes the header in front of a body.
fn seal(frame: &mut [u8], tags: [u8; 4]) {
    if let Some((place, body)) = frame.split_first_chunk_mut::<FRAME_HEADER_BYTES>() {
        let mut hasher = HeaderSums::default().hasher(body.len(), tags);
        hasher.update(body);
        *place = header(body.len(), tags, hasher.finalize());
    }
}

/// `length` is at most [`FRAME_BODY_LIMIT_BYTES`], so it fits into four bytes.
#[inline]
fn header(length: usize, tags: [u8; 4], crc: u32) -> [u8; FRAME_HEADER_BYTES] {
    let [l0, l1, l2, l3] = (length as u32).to_le_bytes();
    let [c0, c1, c2, c3] = crc.to_le_bytes();
    let [t0, t1, t2, t3] = tags;
    [l0, l1, l2, l3, c0, c1, c2, c3, t0, t1, t2, t3]
}

/// Computes the checksums of headers. Many frames in a row have the same kind and length, so it
/// keeps the last one.
#[derive(Clone, Debug, Default)]
struct HeaderSums {
    last: Option<(u64, crc32fast::Hasher)>,
}

impl HeaderSums {
    /// The checksum of a header. Add the body to it.
    #[inline]
    fn hasher(&mut self, length: usize, tags: [u8; 4]) -> crc32fast::Hasher {
        let summed = length as u64 | u64::from(u32::from_le_bytes(tags)) << 32;
        match &self.last {
            Some((last, hasher)) if *last == summed => hasher.clone(),
            _ => self.begin(summed),
        }
    }

    fn begin(&mut self, summed: u64) -> crc32fast::Hasher {
        let mut hasher = crc32fast::Hasher::new();
        hasher.update(&summed.to_le_bytes());
        self.last = Some((summed, hasher.clone()));
        hasher
    }
}
