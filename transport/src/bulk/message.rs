//! The messages of a bulk transfer, and their encoding.

use core::fmt;

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{Pieces, Wire, WireError, standalone};

/// The number of a transfer, such as the index of a snapshot. The sender chooses it.
///
/// A sender must never use a number for other data: a later transfer with the same number continues
/// the earlier one. Different senders may use the same numbers.
///
/// That also holds across restarts, so do not count from zero in each process. A late answer for
/// the earlier data would report the new data as delivered. Use a durable number, or a hash of the
/// data.
///
/// ```
/// use quorate_transport::bulk::TransferId;
///
/// assert_eq!(TransferId(7).to_string(), "transfer 7");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct TransferId(pub u64);

impl fmt::Display for TransferId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "transfer {}", self.0)
    }
}

/// Describes the data of a transfer.
///
/// ```
/// use quorate_transport::bulk::{Manifest, TransferId};
///
/// let snapshot = Manifest { id: TransferId(1_000), length: 5 << 30, tag: 0xfeed };
/// assert_eq!(snapshot.length, 5_368_709_120);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Manifest {
    /// The number of the transfer.
    pub id: TransferId,
    /// The length in bytes. May be zero.
    pub length: u64,
    /// For the application, such as a checksum of all data. Compare it before you continue an
    /// earlier transfer.
    pub tag: u64,
}

/// A message between the two sides of a transfer. Its encoding, with little-endian numbers:
///
/// | kind | message | fields and their bytes |
/// |---:|---|---|
/// | 1 | offer | id 8, attempt 8, length 8, tag 8, bytes of a chunk 4 |
/// | 2 | progress | id 8, attempt 8, received 8, arrived 8, window 1 |
/// | 3 | chunk | id 8, offset 8, checksum 4, the bytes |
/// | 4 | refusal | id 8, attempt 8 |
///
/// The checksum is CRC-32 (IEEE 802.3) over the id, the offset and the bytes. So a chunk cannot be
/// written at the wrong offset or to the wrong transfer.
///
/// ```
/// use quorate_transport::Bytes;
/// use quorate_transport::bulk::{BulkMessage, TransferId};
///
/// let chunk = BulkMessage::chunk(TransferId(7), 64, Bytes::from("hello"));
/// assert_eq!(BulkMessage::from_bytes(chunk.to_bytes()), Ok(chunk));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum BulkMessage {
    /// From the sender: offers a transfer, or asks for the receiver's progress.
    Offer {
        manifest: Manifest,
        /// Grows with every offer of the same transfer.
        attempt: u64,
        /// The size of every chunk but the last.
        chunk_bytes: u32,
    },
    /// From the receiver: which bytes it has, and which it accepts.
    Progress {
        id: TransferId,
        /// The attempt of the last offer that arrived.
        attempt: u64,
        /// All bytes before this offset are durable.
        received: u64,
        /// The chunks from there on that have arrived. The lowest bit is the first chunk.
        arrived: u64,
        /// How many chunks from there on may be sent.
        window: u8,
    },
    /// From the sender: a part of the data.
    Chunk {
        id: TransferId,
        offset: u64,
        crc: u32,
        bytes: Bytes,
    },
    /// From the receiver: it refuses the transfer.
    Refusal {
        id: TransferId,
        /// The attempt of the refused offer.
        attempt: u64,
    },
}

quorate_clocks::internal::serde_as_bytes!(BulkMessage);

impl BulkMessage {
    /// Encodes the message after one byte for its version and one for its kind.
    pub fn to_bytes(&self) -> Bytes {
        standalone::encode(self, Self::OLDEST)
    }

    /// Decodes the bytes of [`to_bytes`](Self::to_bytes), and copies them once.
    ///
    /// # Errors
    ///
    /// The bytes are not exactly one message of a known version. Treat that message as lost.
    pub fn from_bytes(bytes: impl AsRef<[u8]>) -> Result<Self, WireError> {
        standalone::decode(bytes.as_ref())
    }

    /// Makes a chunk, and computes its checksum.
    pub fn chunk(id: TransferId, offset: u64, bytes: Bytes) -> Self {
        Self::Chunk {
            id,
            offset,
            crc: checksum(id, offset, &bytes),
            bytes,
        }
    }

    /// Writes all fields but the bytes of a chunk, which come last.
    fn put_head(&self, out: &mut BytesMut) {
        match self {
            Self::Offer {
                manifest,
                attempt,
                chunk_bytes,
            } => {
                out.put_u64_le(manifest.id.0);
                out.put_u64_le(*attempt);
                out.put_u64_le(manifest.length);
                out.put_u64_le(manifest.tag);
                out.put_u32_le(*chunk_bytes);
            }
            Self::Progress {
                id,
                attempt,
                received,
                arrived,
                window,
            } => {
                out.put_u64_le(id.0);
                out.put_u64_le(*attempt);
                out.put_u64_le(*received);
                out.put_u64_le(*arrived);
                out.put_u8(*window);
            }
            Self::Chunk {
                id, offset, crc, ..
            } => {
                out.put_u64_le(id.0);
                out.put_u64_le(*offset);
                out.put_u32_le(*crc);
            }
            Self::Refusal { id, attempt } => {
                out.put_u64_le(id.0);
                out.put_u64_le(*attempt);
            }
        }
    }
}

pub(super) fn checksum(id: TransferId, offset: u64, bytes: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&id.0.to_le_bytes());
    hasher.update(&offset.to_le_bytes());
    hasher.update(bytes);
    hasher.finalize()
}

const VERSION: u8 = 1;
const OFFER_BYTES: usize = 36;
const PROGRESS_BYTES: usize = 33;
const CHUNK_BYTES: usize = 20;
const REFUSAL_BYTES: usize = 16;

impl Wire for BulkMessage {
    const VERSION: u8 = VERSION;

    fn kind(&self) -> u8 {
        match self {
            Self::Offer { .. } => 1,
            Self::Progress { .. } => 2,
            Self::Chunk { .. } => 3,
            Self::Refusal { .. } => 4,
        }
    }

    fn encoded_len(&self) -> usize {
        match self {
            Self::Offer { .. } => OFFER_BYTES,
            Self::Progress { .. } => PROGRESS_BYTES,
            Self::Chunk { bytes, .. } => CHUNK_BYTES + bytes.len(),
            Self::Refusal { .. } => REFUSAL_BYTES,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        out.reserve(self.encoded_len());
        self.put_head(out);
        if let Self::Chunk { bytes, .. } = self {
            out.put_slice(bytes);
        }
    }

    fn encode_pieces(&self, version: u8, out: &mut Pieces) {
        let Self::Chunk { bytes, .. } = self else {
            return self.encode_version(version, out.buffer());
        };
        self.put_head(out.buffer());
        out.put_shared(bytes);
    }

    fn decode(version: u8, kind: u8, mut body: Bytes) -> Result<Self, WireError> {
        if version != VERSION {
            return Err(WireError::UnknownVersion {
                version,
                newest: VERSION,
            });
        }
        let (needed, exact) = match kind {
            1 => (OFFER_BYTES, true),
            2 => (PROGRESS_BYTES, true),
            3 => (CHUNK_BYTES, false),
            4 => (REFUSAL_BYTES, true),
            _ => return Err(WireError::UnknownKind { kind, version }),
        };
        let left = body.remaining();
        if left < needed {
            return Err(WireError::Truncated { needed, left });
        }
        if exact && left > needed {
            return Err(WireError::Trailing {
                left: left - needed,
            });
        }
        // All fields are there, so no `get` below can panic.
        let id = TransferId(body.get_u64_le());
        Ok(match kind {
            1 => {
                let attempt = body.get_u64_le();
                let length = body.get_u64_le();
                let tag = body.get_u64_le();
                Self::Offer {
                    manifest: Manifest { id, length, tag },
                    attempt,
                    chunk_bytes: body.get_u32_le(),
                }
            }
            2 => Self::Progress {
                id,
                attempt: body.get_u64_le(),
                received: body.get_u64_le(),
                arrived: body.get_u64_le(),
                window: body.get_u8(),
            },
            3 => Self::Chunk {
                id,
                offset: body.get_u64_le(),
                crc: body.get_u32_le(),
                bytes: body,
            },
            _ => Self::Refusal {
                id,
                attempt: body.get_u64_le(),
            },
        })
    }
}
