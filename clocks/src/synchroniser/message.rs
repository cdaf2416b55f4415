//! The messages between time synchronisers.

use core::time::Duration;

use crate::codec::Reader;
use crate::instant::nanos;
use crate::wire::{DecodeError, finish};
use crate::{TimeInterval, WallTime};

/// A message of a [`TimeSynchroniser`](crate::TimeSynchroniser).
///
/// # Bytes
///
/// 33 bytes, with big-endian numbers. A request is as long as its answer, so an attacker cannot use
/// a source to amplify traffic to a victim.
///
/// | Bytes | Request | Response |
/// |---|---|---|
/// | 1 | 1 | 2 |
/// | 8 | nonce | nonce |
/// | 8 | 0 | earliest, nanoseconds since 1970 |
/// | 8 | 0 | latest, nanoseconds since 1970 |
/// | 8 | 0 | held, nanoseconds |
///
/// ```
/// use quorate_clocks::TimeMessage;
///
/// let request = TimeMessage::Request { nonce: 7 };
/// let bytes = request.to_bytes();
/// assert_eq!(bytes[..10], [1, 0, 0, 0, 0, 0, 0, 0, 7, 0]);
/// assert_eq!(TimeMessage::from_bytes(&bytes)?, request);
/// # Ok::<(), quorate_clocks::DecodeError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum TimeMessage {
    /// Asks for the time.
    Request {
        /// Identifies the request. The response repeats it.
        nonce: u64,
    },
    /// Answers a request.
    Response {
        /// The nonce of the request.
        nonce: u64,
        /// The interval that contained the true time at a moment after the request arrived and
        /// before the response left. An interval from before the request would mislead the
        /// receiver.
        sent: TimeInterval,
        /// How long the source had held the request at that moment, at least: NTP's third timestamp
        /// minus the second. Zero is always correct.
        held: Duration,
    },
}

/// The length of an encoded message.
const LEN: usize = 33;

impl TimeMessage {
    /// Encodes the message. See [Bytes](Self#bytes). A `held` above 584 years is cut to that.
    pub fn to_bytes(self) -> [u8; LEN] {
        let (kind, nonce, sent, held) = match self {
            Self::Request { nonce } => (1, nonce, [0; 16], 0),
            Self::Response { nonce, sent, held } => (2, nonce, sent.to_bytes(), nanos(held)),
        };
        let mut bytes = [0; LEN];
        bytes[0] = kind;
        bytes[1..9].copy_from_slice(&nonce.to_be_bytes());
        bytes[9..25].copy_from_slice(&sent);
        bytes[25..].copy_from_slice(&held.to_be_bytes());
        bytes
    }

    /// Decodes a message. See [Bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// [`DecodeError`] if the bytes are not exactly what [`to_bytes`](Self::to_bytes) returns.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let kind = reader.u8()?;
        let mut number = || reader.array().map(u64::from_be_bytes);
        let nonce = number()?;
        let earliest = number()?;
        let latest = number()?;
        let held = number()?;
        finish(&reader)?;
        match kind {
            1 if (earliest, latest, held) == (0, 0, 0) => Ok(Self::Request { nonce }),
            1 => Err(DecodeError::NotCanonical {
                what: "the padding of a request is not zero",
            }),
            2 => {
                let ends = (WallTime::from_nanos(earliest), WallTime::from_nanos(latest));
                let sent = TimeInterval::try_from(ends).map_err(|_| DecodeError::Invalid {
                    what: "an interval ends before it begins",
                })?;
                let held = Duration::from_nanos(held);
                Ok(Self::Response { nonce, sent, held })
            }
            _ => Err(DecodeError::Invalid {
                what: "a message about the time is neither a request nor a response",
            }),
        }
    }
}
