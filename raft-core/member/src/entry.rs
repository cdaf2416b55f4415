//! The commands that this crate puts into the Raft log.
//!
//! Each begins with the format, `1u8`, and its kind, a `u8`. Numbers are varints, unless they have
//! a type. Fixed numbers are little-endian.
//!
//! ```text
//! 0 open      key u64
//! 1 write     session, key u64, sequence, first unacknowledged, since, token or 0,
//!             0u8 or (1u8, writer, number, fingerprint u128), the command as MessagePack
//! 2 lead      lowest token, maximum of sessions, their idle time in ms
//! 3 tick      elapsed ms
//! 4 versions  (member, version) up to the end
//! ```

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint};
use quorate_idempotency::Fingerprint;
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::{App, codec};

const FORMAT: u8 = 1;
/// Every member must be able to read a command on the stack of its apply thread.
const MAX_COMMAND_DEPTH: usize = 64;
/// The longest entry without its command.
pub(crate) const MAX_HEAD_BYTES: usize = 128;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum Entry {
    /// Opens a session.
    Open {
        key: u64,
    },
    Write(Ticket, Command),
    /// A leader's marker. It hands out a fencing token, and sets the limits, so that all members
    /// use the same ones.
    Lead {
        floor: u64,
        limits: SessionLimits,
    },
    /// Advances the time of the sessions by what the leader's monotonic clock has measured.
    Tick {
        elapsed: Duration,
    },
    /// The version that each member has announced to the leader, or 0.
    Versions(Vec<(NodeId, u32)>),
}

/// A session. Its id can repeat after a recovery or in another cluster, but its random key does
/// not.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Session {
    pub(crate) id: u64,
    pub(crate) key: u64,
}

/// Identifies a write in all its attempts.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub(crate) struct Ticket {
    pub(crate) session: Session,
    pub(crate) sequence: u64,
    /// The lowest sequence number that the caller may still retry.
    pub(crate) first_open: u64,
}

/// A command, with all that a member must know before it reads the bytes. An old member may be
/// unable to read them.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Command {
    pub(crate) since: u32,
    /// The token of the leader's task that wrote the command.
    pub(crate) token: Option<u64>,
    pub(crate) numbered: Option<Numbered>,
    pub(crate) bytes: Bytes,
}

/// From [`App::number`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Numbered {
    pub(crate) writer: u64,
    pub(crate) number: u64,
    pub(crate) fingerprint: u128,
}

/// The limits of sessions that the simulator makes small.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionLimits {
    /// A further session closes the oldest one.
    pub sessions: u64,
    /// A session ends after this time without a write.
    pub idle: Duration,
}

impl Default for SessionLimits {
    fn default() -> Self {
        Self {
            sessions: 65_536,
            idle: Duration::from_secs(600),
        }
    }
}

impl Command {
    /// Encodes a command, and reads it back: an unreadable one would stop every member.
    pub(crate) fn of<A: App>(command: &A::Command) -> Result<Self, String> {
        let mut bytes = Vec::with_capacity(64);
        codec::write(&mut bytes, command)
            .map_err(|error| format!("cannot encode the command: {error}"))?;
        Self::check::<A>(codec::freeze(bytes))
    }

    pub(crate) fn check<A: App>(bytes: Bytes) -> Result<Self, String> {
        let command = Self::read::<A>(&bytes)?;
        let numbered = A::number(&command).map(|(writer, number)| Numbered {
            writer,
            number,
            fingerprint: Fingerprint::of([("command", &bytes[..])]).0,
        });
        let since = A::since(&command);
        if since > A::VERSION {
            return Err(format!(
                "`App::since` is {since} for the command, but `App::VERSION` is {}. Raise it",
                A::VERSION
            ));
        }
        Ok(Self {
            since,
            token: None,
            numbered,
            bytes,
        })
    }

    pub(crate) fn read<A: App>(bytes: &[u8]) -> Result<A::Command, String> {
        codec::read_all(bytes, MAX_COMMAND_DEPTH)
            .map_err(|error| format!("version {} cannot read the command: {error}", A::VERSION))
    }
}

impl Entry {
    pub(crate) fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(32 + self.command_bytes());
        let put = |out: &mut Vec<u8>, numbers: &[u64]| {
            numbers.iter().for_each(|number| put_varint(*number, out));
        };
        let millis = |span: &Duration| span.as_millis() as u64;
        match self {
            Self::Open { key } => {
                out.extend([FORMAT, 0]);
                out.extend(key.to_le_bytes());
            }
            Self::Write(ticket, command) => {
                out.extend([FORMAT, 1]);
                put(&mut out, &[ticket.session.id]);
                out.extend(ticket.session.key.to_le_bytes());
                put(&mut out, &[ticket.sequence, ticket.first_open]);
                put(
                    &mut out,
                    &[command.since.into(), command.token.unwrap_or(0)],
                );
                out.push(command.numbered.is_some().into());
                if let Some(numbered) = command.numbered {
                    put(&mut out, &[numbered.writer, numbered.number]);
                    out.extend(numbered.fingerprint.to_le_bytes());
                }
                out.extend_from_slice(&command.bytes);
            }
            Self::Lead { floor, limits } => {
                out.extend([FORMAT, 2]);
                put(&mut out, &[*floor, limits.sessions, millis(&limits.idle)]);
            }
            Self::Tick { elapsed } => {
                out.extend([FORMAT, 3]);
                put(&mut out, &[millis(elapsed)]);
            }
            Self::Versions(versions) => {
                out.extend([FORMAT, 4]);
                for (member, version) in versions {
                    put(&mut out, &[member.0, (*version).into()]);
                }
            }
        }
        codec::freeze(out)
    }

    /// `None` if the bytes are from another program, or from a newer version of this crate.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        let number = |reader: &mut Reader<'_>| reader.varint().ok();
        let entry = match reader.array().ok()? {
            [FORMAT, 0] => Self::Open {
                key: reader.u64().ok()?,
            },
            [FORMAT, 1] => {
                let ticket = Ticket {
                    session: Session {
                        id: number(reader)?,
                        key: reader.u64().ok()?,
                    },
                    sequence: number(reader)?,
                    first_open: number(reader)?,
                };
                let command = Command {
                    since: number(reader)?.try_into().ok()?,
                    token: Some(number(reader)?).filter(|token| *token != 0),
                    numbered: match reader.u8().ok()? {
                        0 => None,
                        1 => Some(Numbered {
                            writer: number(reader)?,
                            number: number(reader)?,
                            fingerprint: reader.u128().ok()?,
                        }),
                        _ => return None,
                    },
                    bytes: bytes.slice(reader.position()..),
                };
                return Some(Self::Write(ticket, command));
            }
            [FORMAT, 2] => Self::Lead {
                floor: number(reader)?,
                limits: SessionLimits {
                    sessions: number(reader)?,
                    idle: Duration::from_millis(number(reader)?),
                },
            },
            [FORMAT, 3] => Self::Tick {
                elapsed: Duration::from_millis(number(reader)?),
            },
            [FORMAT, 4] => {
                let mut versions = Vec::new();
                while !reader.rest().is_empty() {
                    versions.push((NodeId(number(reader)?), number(reader)?.try_into().ok()?));
                }
                Self::Versions(versions)
            }
            _ => return None,
        };
        reader.rest().is_empty().then_some(entry)
    }

    /// The number of bytes at the end of the encoded entry that belong to the application.
    pub(crate) fn command_bytes(&self) -> usize {
        match self {
            Self::Write(_, command) => command.bytes.len(),
            _ => 0,
        }
    }
}
