//! The results of commands, and their bytes. A retry of a command is answered with the same bytes.

use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;

use super::codec::{CodecError, finish, put_text, read_flag, read_text, read_version};
use crate::api::{MAX_NAME_BYTES, MAX_OWNER_BYTES};

/// The version of the encoding that [`Outcome::encode`] writes.
const VERSION: u8 = 1;

/// What [`Service::apply`](super::Service::apply) returns.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Answer {
    /// The command ran.
    Ran(Outcome),
    /// An earlier command with the same idempotency key ran, with this outcome. This one did not
    /// run.
    Replayed(Outcome),
    /// The idempotency key was used for a different operation. The command did not run.
    KeyReused,
    /// The limit of idempotency keys is reached. The command did not run.
    KeysFull {
        /// The time until the first key expires, in the log's time.
        retry_after: Option<Duration>,
    },
    /// The bytes are not a command.
    Malformed(CodecError),
}

impl Answer {
    /// Whether the command has written or deleted a key.
    pub(super) fn has_changed_key(&self) -> bool {
        let Self::Ran(outcome) = self else {
            return false;
        };
        matches!(
            outcome,
            Outcome::Written { .. } | Outcome::Deleted { existed: true, .. }
        )
    }
}

/// The result of a command that ran. A revision is the index of the command in the log.
///
/// A retry with the same idempotency key gets the same outcome. After [`Held`](Self::Held) and
/// [`Full`](Self::Full) it runs again, because both are temporary.
/// [`RevisionMismatch`](Self::RevisionMismatch) may be temporary, too, but the client may have
/// acted on it.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Outcome {
    Written {
        revision: u64,
    },
    Deleted {
        revision: u64,
        existed: bool,
    },
    Added {
        /// The new value of the counter.
        value: i64,
        revision: u64,
    },
    /// The lease was acquired or renewed.
    Granted {
        name: String,
        owner: String,
        token: u64,
        ttl_ms: u64,
        revision: u64,
    },
    Released {
        name: String,
        token: u64,
        revision: u64,
    },
    /// The [`Condition`](super::Condition) does not hold.
    RevisionMismatch {
        /// The revision of the key; 0 if it does not exist.
        revision: u64,
    },
    /// The key or the lease has seen a newer fencing token.
    StaleToken {
        newest: u64,
    },
    /// The fencing token was never granted.
    UnknownToken {
        /// The newest token that was granted.
        newest: u64,
    },
    /// The fencing token does not belong to this lease, or the lease ended so long ago that its
    /// token was forgotten.
    UnknownGrant,
    /// The key may have seen a newer fencing token, but its fence was forgotten.
    ForgottenFence {
        /// The oldest token that can still write to keys without a fence.
        floor: u64,
    },
    /// Somebody else holds the lease. A retry gets this outcome again if the command has
    /// version 1.
    Held {
        holder: String,
        remaining_ms: u64,
    },
    /// The lease with this token has ended, so it cannot be renewed or released. Or a request was
    /// granted the lease, and the grant has ended before this retry.
    Lost,
    /// The sum does not fit 64 bits.
    Overflow,
    /// The limit of [leases](super::Limits::leases) is reached if the command acquires one,
    /// otherwise that of [bytes](super::Limits::bytes).
    Full,
    /// The answer to [`Operation::Tick`](super::Operation::Tick).
    Ticked,
}

impl Outcome {
    /// Whether a retry with the same idempotency key gets this outcome again. Otherwise the retry
    /// runs.
    pub(super) fn is_replayed(&self, replays_held: bool) -> bool {
        match self {
            Self::Full => false,
            Self::Held { .. } => replays_held,
            _ => true,
        }
    }

    /// The revision of a successful write.
    pub fn revision(&self) -> Option<u64> {
        match self {
            Self::Written { revision }
            | Self::Deleted { revision, .. }
            | Self::Added { revision, .. }
            | Self::Granted { revision, .. }
            | Self::Released { revision, .. } => Some(*revision),
            _ => None,
        }
    }

    /// The outcome as bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(32);
        out.put_u8(VERSION);
        match self {
            Self::Written { revision } => {
                out.put_u8(0);
                out.put_u64_le(*revision);
            }
            Self::Deleted { revision, existed } => {
                out.put_u8(1);
                out.put_u64_le(*revision);
                out.put_u8(u8::from(*existed));
            }
            Self::Added { value, revision } => {
                out.put_u8(2);
                out.put_i64_le(*value);
                out.put_u64_le(*revision);
            }
            Self::Granted {
                name,
                owner,
                token,
                ttl_ms,
                revision,
            } => {
                out.put_u8(3);
                put_text(&mut out, name);
                put_text(&mut out, owner);
                out.put_u64_le(*token);
                out.put_u64_le(*ttl_ms);
                out.put_u64_le(*revision);
            }
            Self::Released {
                name,
                token,
                revision,
            } => {
                out.put_u8(4);
                put_text(&mut out, name);
                out.put_u64_le(*token);
                out.put_u64_le(*revision);
            }
            Self::RevisionMismatch { revision } => {
                out.put_u8(5);
                out.put_u64_le(*revision);
            }
            Self::StaleToken { newest } => {
                out.put_u8(6);
                out.put_u64_le(*newest);
            }
            Self::UnknownToken { newest } => {
                out.put_u8(7);
                out.put_u64_le(*newest);
            }
            Self::Held {
                holder,
                remaining_ms,
            } => {
                out.put_u8(8);
                put_text(&mut out, holder);
                out.put_u64_le(*remaining_ms);
            }
            Self::Lost => out.put_u8(9),
            Self::Overflow => out.put_u8(10),
            Self::Full => out.put_u8(11),
            Self::UnknownGrant => out.put_u8(12),
            Self::Ticked => out.put_u8(14),
            Self::ForgottenFence { floor } => {
                out.put_u8(13);
                out.put_u64_le(*floor);
            }
        }
        out.freeze()
    }

    /// Reads an outcome from its bytes.
    pub fn decode(bytes: &Bytes) -> Result<Self, CodecError> {
        let mut reader = Reader::new(bytes);
        read_version(&mut reader, VERSION..=VERSION)?;
        let outcome = match reader.u8()? {
            0 => Self::Written {
                revision: reader.u64()?,
            },
            1 => Self::Deleted {
                revision: reader.u64()?,
                existed: read_flag(&mut reader, "the flag `existed`")?,
            },
            2 => Self::Added {
                value: reader.u64()?.cast_signed(),
                revision: reader.u64()?,
            },
            3 => Self::Granted {
                name: read_text(&mut reader, "a name", MAX_NAME_BYTES)?,
                owner: read_text(&mut reader, "the owner", MAX_OWNER_BYTES)?,
                token: reader.u64()?,
                ttl_ms: reader.u64()?,
                revision: reader.u64()?,
            },
            4 => Self::Released {
                name: read_text(&mut reader, "a name", MAX_NAME_BYTES)?,
                token: reader.u64()?,
                revision: reader.u64()?,
            },
            5 => Self::RevisionMismatch {
                revision: reader.u64()?,
            },
            6 => Self::StaleToken {
                newest: reader.u64()?,
            },
            7 => Self::UnknownToken {
                newest: reader.u64()?,
            },
            8 => Self::Held {
                holder: read_text(&mut reader, "the holder", MAX_OWNER_BYTES)?,
                remaining_ms: reader.u64()?,
            },
            9 => Self::Lost,
            10 => Self::Overflow,
            11 => Self::Full,
            12 => Self::UnknownGrant,
            14 => Self::Ticked,
            13 => Self::ForgottenFence {
                floor: reader.u64()?,
            },
            kind => {
                return Err(CodecError::invalid(format!("unknown outcome: kind {kind}")));
            }
        };
        finish(&reader)?;
        Ok(outcome)
    }
}
