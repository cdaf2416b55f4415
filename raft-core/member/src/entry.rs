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
//! 5 format    encoding (1 or 2), stamp u64, a first state or nothing
//! 6 stamped   stamp u64, then as a write
//! ```
//!
//! Format 1 has the kinds up to 4. A stamp is a time in µs since 1970.

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint, varint_len};
use quorate_idempotency::Fingerprint;
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::codec::Encoding;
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
    /// Begins [format 2](crate::format), or raises its encoding.
    Format {
        encoding: Encoding,
        stamp: u64,
        /// The leader's `App::VERSION` as a `u32` and its first state, or nothing.
        first: Bytes,
    },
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
    /// Each attempt gets its own, just before it is proposed.
    pub(crate) stamp: Option<u64>,
    pub(crate) bytes: Bytes,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Purpose {
    Write,
    Read,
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
    /// A further session closes another one.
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
    ///
    /// The first encoding is used whenever it keeps the value. So the fingerprint of a command does
    /// not depend on the release of its caller, or on the encoding of the cluster.
    pub(crate) fn of<A: App>(command: &A::Command, purpose: Purpose) -> Result<Self, String> {
        let write = |encoding| codec::write_checked(encoding, command, MAX_COMMAND_DEPTH);
        let (bytes, command) = write(Encoding::First)
            .or_else(|_| write(Encoding::Second))
            .map_err(|error| format!("cannot keep the command: {error}"))?;
        Self::checked::<A>(codec::freeze(bytes), &command, purpose)
    }

    /// Each release refuses it when it is applied, for its token and for its version. So a write
    /// with it only acknowledges earlier ones.
    pub(crate) const fn never_run() -> Self {
        Self {
            since: u32::MAX,
            token: Some(u64::MAX),
            numbered: None,
            stamp: None,
            bytes: Bytes::from_static(b"\xc0"),
        }
    }

    pub(crate) fn check<A: App>(bytes: Bytes, purpose: Purpose) -> Result<Self, String> {
        let command = Self::read::<A>(&bytes)?;
        Self::checked::<A>(bytes, &command, purpose)
    }

    /// Why the first encoding cannot keep a command.
    pub(crate) fn loss<A: App>(bytes: &[u8]) -> String {
        let write = |command| codec::write_checked(Encoding::First, &command, MAX_COMMAND_DEPTH);
        Self::read::<A>(bytes)
            .and_then(write)
            .err()
            .unwrap_or_default()
    }

    fn checked<A: App>(
        bytes: Bytes,
        command: &A::Command,
        purpose: Purpose,
    ) -> Result<Self, String> {
        if purpose == Purpose::Write {
            A::check(command)?;
        }
        let numbered = A::number(command).map(|(writer, number)| Numbered {
            writer,
            number,
            fingerprint: Fingerprint::of([("command", &bytes[..])]).0,
        });
        let since = A::since(command);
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
            stamp: None,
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
        codec::freeze(self.append_to(codec::buffer()))
    }

    /// The results share one buffer, which begins with this capacity.
    pub(crate) fn encode_all(entries: impl Iterator<Item = Self>, capacity: usize) -> Vec<Bytes> {
        let mut out = codec::buffer();
        out.reserve(capacity);
        let mut ranges = Vec::with_capacity(entries.size_hint().1.unwrap_or(0));
        for entry in entries {
            let start = out.len();
            out = entry.append_to(out);
            ranges.push(start..out.len());
        }
        let all = codec::freeze(out);
        ranges.into_iter().map(|range| all.slice(range)).collect()
    }

    fn append_to(&self, mut out: Vec<u8>) -> Vec<u8> {
        let start = out.len();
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
                if let Some(stamp) = command.stamp {
                    out.extend([FORMAT, 6]);
                    out.extend(stamp.to_le_bytes());
                } else {
                    out.extend([FORMAT, 1]);
                }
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
                debug_assert!(out.len() - start <= MAX_HEAD_BYTES);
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
            Self::Format {
                encoding,
                stamp,
                first,
            } => {
                out.extend([FORMAT, 5, 1 + u8::from(*encoding == Encoding::Second)]);
                out.extend(stamp.to_le_bytes());
                out.extend_from_slice(first);
            }
        }
        out
    }

    /// `None` if the bytes are from another program, or from a newer version of this crate.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        let number = |reader: &mut Reader<'_>| reader.varint().ok();
        let entry = match reader.array().ok()? {
            [FORMAT, 0] => Self::Open {
                key: reader.u64().ok()?,
            },
            [FORMAT, kind @ (1 | 6)] => {
                let stamp = (kind == 6).then(|| reader.u64()).transpose().ok()?;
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
                    stamp,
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
            [FORMAT, 5] => {
                return Some(Self::Format {
                    encoding: match reader.u8().ok()? {
                        1 => Encoding::First,
                        2 => Encoding::Second,
                        _ => return None,
                    },
                    stamp: reader.u64().ok()?,
                    first: bytes.slice(reader.position()..),
                });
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

/// What the writes of a *run* share: consecutive entries of one bundle, which differ only in their
/// sequence numbers and their commands.
#[derive(Clone, Copy)]
pub(crate) struct RunHead<'a> {
    /// That of the first write.
    pub(crate) ticket: Ticket,
    before_sequence: &'a [u8],
    after_sequence: &'a [u8],
}

impl<'a> RunHead<'a> {
    /// `bytes` is the encoded entry. A numbered command begins no run, because its writer's number
    /// decides whether it runs.
    pub(crate) fn of(entry: &Entry, bytes: &'a [u8]) -> Option<Self> {
        let Entry::Write(ticket, command @ Command { numbered: None, .. }) = entry else {
            return None;
        };
        let stamp_bytes = command.stamp.map_or(0, |_| 8);
        let start = 2 + stamp_bytes + varint_len(ticket.session.id) + 8;
        let end = start + varint_len(ticket.sequence);
        Some(Self {
            ticket: *ticket,
            before_sequence: &bytes[..start],
            after_sequence: &bytes[end..bytes.len() - command.bytes.len()],
        })
    }

    /// The command of an encoded entry, if that is the write of this run with this number.
    #[inline]
    pub(crate) fn command<'b>(&self, bytes: &'b [u8], sequence: u64) -> Option<&'b [u8]> {
        let mut reader = Reader::new(bytes.strip_prefix(self.before_sequence)?);
        let has_number = reader.varint() == Ok(sequence);
        has_number.then(|| reader.rest().strip_prefix(self.after_sequence))?
    }
}
