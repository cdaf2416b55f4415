//! Commands, which the nodes replicate, and their bytes.

use bytes::{BufMut, Bytes, BytesMut};
pub(crate) use quorate_client::{Condition, Guard};
use quorate_clocks::Instant;
use quorate_clocks::codec::Reader;

use super::Limits;
use super::codec::{
    CodecError, finish, put_bytes, put_text, read_bytes, read_flag, read_name, read_text,
    read_version,
};
use super::state::Rules;
use crate::api::{
    MAX_IDEMPOTENCY_KEY_BYTES, MAX_LEASE_TTL_MS, MAX_NAME_BYTES, MAX_OWNER_BYTES, MAX_VALUE_BYTES,
    MIN_LEASE_TTL_MS,
};

// The versions of the encoding. Every change needs a new one, also a new operation, and a release
// that reads it before one that writes it: a node stops at a version that it does not know, and
// would skip an unknown operation. Logs can have all versions, and a leader of 0.1.4 still writes
// the first two until it knows the versions of its members.
/// Retries of a command get [`Outcome::Held`](super::Outcome::Held) again. Version 2 has the same
/// bytes, but there such a retry runs again.
const V1: u8 = 1;
/// The command is an [`Operation::SetLimits`]. No other command has this version.
const V3: u8 = 3;
/// Like version 2, with [`Operation::Queue`] and [`Operation::RaiseTokens`]. The first such command
/// switches the state to [`Rules::Fair`].
const V4: u8 = 4;
/// The command is an [`Operation::OfJob`]. No other command has this version. The first one
/// switches the state to [`Rules::WithJobs`].
const V5: u8 = 5;
/// The newest version that this program reads. The members tell it to the leader.
pub(crate) const COMMAND_VERSION: u8 = V5;
/// The version with which a new cluster begins. Each of its initial members must read it.
pub(crate) const FIRST_COMMAND_VERSION: u8 = V4;

// The kinds of two operations with the same fields.
const ACQUIRE: u8 = 3;
const QUEUE: u8 = 9;
// The kinds of the operations that contain another one.
const AT_ANY: u8 = 6;
const OF_JOB: u8 = 11;

/// Maximum size of an encoded command in bytes: a value of maximum size, and room for the other
/// fields.
pub(crate) const MAX_COMMAND_BYTES: usize = MAX_VALUE_BYTES + 4_096;

/// Maximum number of revisions in one [`Operation::AtAny`].
pub(crate) const MAX_REVISIONS: usize = 64;

/// One entry of the replicated log.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Command {
    /// The log's time when the leader proposed the command. See `StampClock`.
    pub stamp: Instant,
    /// The command runs at most once for this key.
    pub idempotency_key: Option<String>,
    pub operation: Operation,
}

/// What a command does.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Operation {
    Put {
        key: String,
        value: Bytes,
        condition: Condition,
        guard: Option<Guard>,
    },
    Delete {
        key: String,
        condition: Condition,
        guard: Option<Guard>,
    },
    /// Adds to a counter.
    Add {
        name: String,
        amount: i64,
        guard: Option<Guard>,
    },
    /// Acquires a lease.
    Acquire {
        name: String,
        owner: String,
        ttl_ms: u64,
    },
    /// Extends a lease: it expires `ttl_ms` from now, or when it would have expired anyway if that
    /// is later.
    Renew {
        name: String,
        token: u64,
        ttl_ms: u64,
    },
    /// Runs a put or delete if the key is at one of several revisions.
    AtAny {
        /// 2 to `MAX_REVISIONS` revisions in ascending order.
        revisions: Vec<u64>,
        /// A put or delete with [`Condition::Always`].
        write: Box<Self>,
    },
    /// Ends a lease early.
    Release { name: String, token: u64 },
    /// Does nothing, but its command has a stamp. See `StampClock::tick_by`.
    Tick,
    /// Changes the limits of the service.
    SetLimits(Limits),
    /// Like [`Acquire`](Self::Acquire), but joins the queue of a lease that is held. A retry with
    /// the same idempotency key keeps the place for another `PLACE_TTL`, and
    /// gets the lease when its turn has come. An `Acquire` with this key leaves the queue. Without
    /// a key, the command does not join the queue.
    Queue {
        name: String,
        owner: String,
        ttl_ms: u64,
    },
    /// Makes the next fencing token of all leases at least `next`. Leases that are held keep their
    /// tokens.
    RaiseTokens { next: u64 },
    /// A request of `quorate lease run`, which also tells whether its job may be running.
    OfJob {
        runs: bool,
        /// A renewal or a release.
        request: Box<Self>,
    },
}

/// A command, and what its bytes say besides.
pub(super) struct Decoded {
    pub(super) command: Command,
    /// The bytes of the operation. They must be equal for two requests with the same idempotency
    /// key, in all versions.
    pub(super) payload: Bytes,
    /// Whether retries get [`Outcome::Held`](super::Outcome::Held) again.
    pub(super) replays_held: bool,
    /// The state has at least these rules from this command on.
    pub(super) rules: Rules,
}

impl Command {
    /// The command as bytes, in version 4. An [`Operation::SetLimits`] always has version 3, and an
    /// [`Operation::OfJob`] version 5.
    ///
    /// Retries with the same idempotency key get every outcome again, unless the lease was held by
    /// somebody else, or the service was full.
    pub fn encode(&self) -> Bytes {
        self.encode_as(V4)
    }

    pub(super) fn encode_as(&self, version: u8) -> Bytes {
        let version = self.operation.fixed_version().unwrap_or(version);
        let mut out = BytesMut::with_capacity(64 + self.operation.payload_len());
        out.put_u8(version);
        out.put_u64_le(self.stamp.as_nanos());
        // A key is never empty, so an empty text stands for a command without a key.
        put_text(&mut out, self.idempotency_key.as_deref().unwrap_or(""));
        self.operation.encode(&mut out);
        out.freeze()
    }

    /// Reads a command of any version from its bytes. The value of a put shares their memory.
    pub fn decode(bytes: &Bytes) -> Result<Self, CodecError> {
        Self::decode_all(bytes).map(|decoded| decoded.command)
    }

    pub(super) fn decode_all(bytes: &Bytes) -> Result<Decoded, CodecError> {
        let mut reader = Reader::new(bytes);
        let version = read_version(&mut reader, V1..=COMMAND_VERSION)?;
        let stamp = Instant::from_nanos(reader.u64()?);
        let key = read_text(
            &mut reader,
            "the idempotency key",
            MAX_IDEMPOTENCY_KEY_BYTES,
        )?;
        let mut payload = bytes.slice(reader.position()..);
        let operation = Operation::decode(&mut reader, bytes)?;
        finish(&reader)?;
        let fixed = operation.fixed_version();
        let is_reserved = [V3, V5].contains(&version);
        if fixed.map_or(is_reserved, |fixed| fixed != version) {
            return Err(CodecError::invalid(format!(
                "this operation cannot be in a command of version {version}"
            )));
        }
        if matches!(operation, Operation::Queue { .. }) {
            // The retry of a request may be an `Acquire`: it leaves the queue, or a leader of 0.1.4
            // does not use queues yet.
            payload = [&[ACQUIRE], &payload[1..]].concat().into();
        }
        if matches!(operation, Operation::OfJob { .. }) {
            // Another attempt may be the bare request, from a leader that cannot write version 5.
            payload = payload.slice(2..);
        }
        let command = Self {
            stamp,
            idempotency_key: (!key.is_empty()).then_some(key),
            operation,
        };
        Ok(Decoded {
            command,
            payload,
            replays_held: version == V1,
            rules: match version {
                V5 => Rules::WithJobs,
                V4 => Rules::Fair,
                _ => Rules::Plain,
            },
        })
    }
}

impl Operation {
    /// The key that a put or delete concerns.
    pub(super) fn key(&self) -> Option<&str> {
        match self {
            Self::Put { key, .. } | Self::Delete { key, .. } => Some(key),
            Self::AtAny { write, .. } => write.key(),
            _ => None,
        }
    }

    pub(super) fn is_delete(&self) -> bool {
        match self {
            Self::AtAny { write, .. } => write.is_delete(),
            _ => matches!(self, Self::Delete { .. }),
        }
    }

    pub(crate) fn is_of_lease(&self) -> bool {
        matches!(
            self,
            Self::Acquire { .. }
                | Self::Queue { .. }
                | Self::Renew { .. }
                | Self::Release { .. }
                | Self::OfJob { .. }
        )
    }

    /// `None` if the operation can be in commands of versions 1, 2 and 4.
    fn fixed_version(&self) -> Option<u8> {
        match self {
            Self::SetLimits(_) => Some(V3),
            Self::Queue { .. } | Self::RaiseTokens { .. } => Some(V4),
            Self::OfJob { .. } => Some(V5),
            _ => None,
        }
    }

    fn payload_len(&self) -> usize {
        match self {
            Self::Put { key, value, .. } => key.len() + value.len(),
            Self::AtAny { revisions, write } => 8 * revisions.len() + write.payload_len(),
            _ => MAX_NAME_BYTES,
        }
    }

    fn encode(&self, out: &mut BytesMut) {
        match self {
            Self::Put {
                key,
                value,
                condition,
                guard,
            } => {
                out.put_u8(0);
                put_text(out, key);
                put_bytes(value, out);
                put_condition(out, *condition);
                put_guard(out, guard.as_ref());
            }
            Self::Delete {
                key,
                condition,
                guard,
            } => {
                out.put_u8(1);
                put_text(out, key);
                put_condition(out, *condition);
                put_guard(out, guard.as_ref());
            }
            Self::Add {
                name,
                amount,
                guard,
            } => {
                out.put_u8(2);
                put_text(out, name);
                out.put_i64_le(*amount);
                put_guard(out, guard.as_ref());
            }
            Self::Acquire {
                name,
                owner,
                ttl_ms,
            }
            | Self::Queue {
                name,
                owner,
                ttl_ms,
            } => {
                let queues = matches!(self, Self::Queue { .. });
                out.put_u8(if queues { QUEUE } else { ACQUIRE });
                put_text(out, name);
                put_text(out, owner);
                out.put_u64_le(*ttl_ms);
            }
            Self::Renew {
                name,
                token,
                ttl_ms,
            } => {
                out.put_u8(4);
                put_text(out, name);
                out.put_u64_le(*token);
                out.put_u64_le(*ttl_ms);
            }
            Self::AtAny { revisions, write } => {
                out.put_u8(AT_ANY);
                out.put_u8(u8::try_from(revisions.len()).unwrap_or(u8::MAX));
                for revision in revisions {
                    out.put_u64_le(*revision);
                }
                write.encode(out);
            }
            Self::Release { name, token } => {
                out.put_u8(5);
                put_text(out, name);
                out.put_u64_le(*token);
            }
            Self::Tick => out.put_u8(7),
            Self::SetLimits(limits) => {
                out.put_u8(8);
                limits.encode(out);
            }
            Self::RaiseTokens { next } => {
                out.put_u8(10);
                out.put_u64_le(*next);
            }
            Self::OfJob { runs, request } => {
                out.put_u8(OF_JOB);
                out.put_u8((*runs).into());
                request.encode(out);
            }
        }
    }

    /// `source` is what `reader` reads.
    fn decode(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CodecError> {
        match reader.u8()? {
            AT_ANY => Self::decode_at_any(reader, source),
            OF_JOB => Self::decode_of_job(reader, source),
            kind => Self::decode_simple(kind, reader, source),
        }
    }

    fn decode_of_job(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CodecError> {
        let runs = read_flag(reader, "the flag of a job")?;
        let request = Box::new(Self::decode_simple(reader.u8()?, reader, source)?);
        if !matches!(*request, Self::Renew { .. } | Self::Release { .. }) {
            return Err(CodecError::invalid(
                "the request of a job must be a renewal or a release",
            ));
        }
        Ok(Self::OfJob { runs, request })
    }

    fn decode_at_any(reader: &mut Reader<'_>, source: &Bytes) -> Result<Self, CodecError> {
        let revisions = read_revisions(reader)?;
        let kind = reader.u8()?;
        if kind > 1 {
            return Err(CodecError::invalid(format!(
                "an operation of kind {kind} cannot have revisions; only a put (0) or delete (1) \
                 can"
            )));
        }
        let write = Self::decode_simple(kind, reader, source)?;
        if let Self::Put { condition, .. } | Self::Delete { condition, .. } = &write
            && *condition != Condition::Always
        {
            return Err(CodecError::invalid("a write has two conditions"));
        }
        Ok(Self::AtAny {
            revisions,
            write: Box::new(write),
        })
    }

    /// Reads an operation that contains no other one.
    fn decode_simple(
        kind: u8,
        reader: &mut Reader<'_>,
        source: &Bytes,
    ) -> Result<Self, CodecError> {
        Ok(match kind {
            0 => Self::Put {
                key: read_name(reader)?,
                value: source.slice_ref(read_bytes(reader, "the value", MAX_VALUE_BYTES)?),
                condition: take_condition(reader)?,
                guard: read_guard(reader)?,
            },
            1 => Self::Delete {
                key: read_name(reader)?,
                condition: take_condition(reader)?,
                guard: read_guard(reader)?,
            },
            2 => Self::Add {
                name: read_name(reader)?,
                amount: reader.u64()?.cast_signed(),
                guard: read_guard(reader)?,
            },
            ACQUIRE => Self::Acquire {
                name: read_name(reader)?,
                owner: read_text(reader, "the owner", MAX_OWNER_BYTES)?,
                ttl_ms: read_ttl_ms(reader)?,
            },
            4 => Self::Renew {
                name: read_name(reader)?,
                token: reader.u64()?,
                ttl_ms: read_ttl_ms(reader)?,
            },
            5 => Self::Release {
                name: read_name(reader)?,
                token: reader.u64()?,
            },
            7 => Self::Tick,
            8 => Self::SetLimits(Limits::decode(reader)?),
            QUEUE => Self::Queue {
                name: read_name(reader)?,
                owner: read_text(reader, "the owner", MAX_OWNER_BYTES)?,
                ttl_ms: read_ttl_ms(reader)?,
            },
            10 => Self::RaiseTokens {
                next: reader.u64()?,
            },
            _ => {
                return Err(CodecError::invalid(format!(
                    "unknown operation: kind {kind}"
                )));
            }
        })
    }
}

fn put_condition(out: &mut BytesMut, condition: Condition) {
    match condition {
        Condition::Always => out.put_u8(0),
        Condition::Revision(revision) => {
            out.put_u8(1);
            out.put_u64_le(revision);
        }
        Condition::Exists => out.put_u8(2),
        Condition::Absent => out.put_u8(3),
    }
}

fn take_condition(reader: &mut Reader<'_>) -> Result<Condition, CodecError> {
    match reader.u8()? {
        0 => Ok(Condition::Always),
        1 => Ok(Condition::Revision(reader.u64()?)),
        2 => Ok(Condition::Exists),
        3 => Ok(Condition::Absent),
        kind => Err(CodecError::invalid(format!(
            "unknown condition: kind {kind}"
        ))),
    }
}

fn put_guard(out: &mut BytesMut, guard: Option<&Guard>) {
    out.put_u8(guard.is_some().into());
    if let Some(guard) = guard {
        put_text(out, &guard.lease);
        out.put_u64_le(guard.token);
    }
}

fn read_guard(reader: &mut Reader<'_>) -> Result<Option<Guard>, CodecError> {
    if !read_flag(reader, "the flag of a fencing token")? {
        return Ok(None);
    }
    Ok(Some(Guard {
        lease: read_name(reader)?,
        token: reader.u64()?,
    }))
}

fn read_revisions(reader: &mut Reader<'_>) -> Result<Vec<u64>, CodecError> {
    let count = usize::from(reader.u8()?);
    if !(2..=MAX_REVISIONS).contains(&count) {
        return Err(CodecError::invalid(format!(
            "an operation has {count} revisions; it must have 2 to {MAX_REVISIONS}"
        )));
    }
    let mut revisions = Vec::with_capacity(count);
    for _ in 0..count {
        let revision = reader.u64()?;
        if revisions.last().is_some_and(|last| *last >= revision) {
            return Err(CodecError::invalid("the revisions are not in order"));
        }
        revisions.push(revision);
    }
    Ok(revisions)
}

fn read_ttl_ms(reader: &mut Reader<'_>) -> Result<u64, CodecError> {
    let ttl_ms = reader.u64()?;
    if !(MIN_LEASE_TTL_MS..=MAX_LEASE_TTL_MS).contains(&ttl_ms) {
        return Err(CodecError::invalid(format!(
            "ttl_ms is {ttl_ms}; it must be {MIN_LEASE_TTL_MS} to {MAX_LEASE_TTL_MS}"
        )));
    }
    Ok(ttl_ms)
}
