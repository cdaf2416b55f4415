//! The commands that this crate puts into the Raft log.
//!
//! Each begins with the format, `1u8`, and its kind, a `u8`. Numbers are varints, unless they have
//! a type. Fixed numbers are little-endian.
//!
//! ```text
//! 0 open      key u64
//! 1 write     head, the command as MessagePack
//! 2 lead      lowest token, maximum of sessions, their idle time in ms
//! 3 tick      elapsed ms
//! 4 versions  (member, version) up to the end
//! 5 format    encoding (1 or 2), stamp u64, a first state or nothing
//! 6 stamped   stamp u64, then as a write
//! 7 bundles   nothing
//! 8 bundle    count (2 to 4,096), stamp u64, and for each write:
//!             0u8 or (1u8, head), length, command
//!
//! head        session, key u64, sequence, first unacknowledged, since, token or 0,
//!             0u8 or (1u8, writer, number, fingerprint u128)
//! ```
//!
//! Format 1 has the kinds up to 4, and 0.1.4 reads those up to 6. A stamp is a time in µs since
//! 1970. In a bundle, a write without a head has the head of the write before it, but with the next
//! sequence number, and without a writer's number.

mod bundle;

use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint, varint_len};
use quorate_idempotency::Fingerprint;
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

pub(crate) use self::bundle::{Bundle, commands_in, pack, split};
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
    /// Switches bundles on for good. It has no effect in format 1.
    Bundles,
    /// Has the effect of its writes in their order. [`split`] and [`pack`] encode it.
    Bundle(Bundle),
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
        Self::checked::<A>(codec::freeze_command(bytes), &command, purpose)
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
        let mut out = codec::buffer();
        let millis = |span: &Duration| span.as_millis() as u64;
        match self {
            Self::Open { key } => {
                out.extend([FORMAT, 0]);
                out.extend(key.to_le_bytes());
            }
            Self::Write(ticket, command) => put_write(ticket, command, &mut out),
            Self::Lead { floor, limits } => {
                out.extend([FORMAT, 2]);
                put_numbers(&mut out, &[*floor, limits.sessions, millis(&limits.idle)]);
            }
            Self::Tick { elapsed } => {
                out.extend([FORMAT, 3]);
                put_numbers(&mut out, &[millis(elapsed)]);
            }
            Self::Versions(versions) => {
                out.extend([FORMAT, 4]);
                for (member, version) in versions {
                    put_numbers(&mut out, &[member.0, (*version).into()]);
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
            Self::Bundles => out.extend([FORMAT, 7]),
            Self::Bundle(bundle) => bundle.append_to(&mut out),
        }
        codec::freeze(out)
    }

    /// `None` if the bytes are from another program, or from a newer version of this crate.
    pub(crate) fn decode(bytes: &Bytes) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        let entry = match reader.array().ok()? {
            [FORMAT, 0] => Self::Open {
                key: reader.u64().ok()?,
            },
            [FORMAT, kind @ (1 | 6)] => {
                let stamp = (kind == 6).then(|| reader.u64()).transpose().ok()?;
                let (ticket, mut command) = read_head(reader, stamp)?;
                command.bytes = bytes.slice(reader.position()..);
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
            [FORMAT, 7] => Self::Bundles,
            [FORMAT, bundle::KIND] => return Bundle::decode(&bytes.slice(2..)).map(Self::Bundle),
            _ => return None,
        };
        reader.rest().is_empty().then_some(entry)
    }
}

fn put_numbers(out: &mut Vec<u8>, numbers: &[u64]) {
    numbers.iter().for_each(|number| put_varint(*number, out));
}

fn put_write(ticket: &Ticket, command: &Command, out: &mut Vec<u8>) {
    let start = out.len();
    if let Some(stamp) = command.stamp {
        out.extend([FORMAT, 6]);
        out.extend(stamp.to_le_bytes());
    } else {
        out.extend([FORMAT, 1]);
    }
    put_head(ticket, command, out);
    debug_assert!(out.len() - start <= MAX_HEAD_BYTES);
    out.extend_from_slice(&command.bytes);
}

/// The numbers that each head has after its key.
fn numbers_of(ticket: &Ticket, command: &Command) -> [u64; 4] {
    let token = command.token.unwrap_or(0);
    [
        ticket.sequence,
        ticket.first_open,
        command.since.into(),
        token,
    ]
}

fn put_head(ticket: &Ticket, command: &Command, out: &mut Vec<u8>) {
    put_varint(ticket.session.id, out);
    out.extend(ticket.session.key.to_le_bytes());
    put_numbers(out, &numbers_of(ticket, command));
    out.push(command.numbered.is_some().into());
    if let Some(numbered) = command.numbered {
        put_numbers(out, &[numbered.writer, numbered.number]);
        out.extend(numbered.fingerprint.to_le_bytes());
    }
}

/// The number of bytes that [`put_head`] appends.
fn head_bytes(ticket: &Ticket, command: &Command) -> usize {
    let numbers: usize = numbers_of(ticket, command).map(varint_len).iter().sum();
    let numbered = |it: Numbered| varint_len(it.writer) + varint_len(it.number) + 16;
    varint_len(ticket.session.id) + 8 + numbers + 1 + command.numbered.map_or(0, numbered)
}

/// The command has no bytes yet.
fn read_head(reader: &mut Reader<'_>, stamp: Option<u64>) -> Option<(Ticket, Command)> {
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
        bytes: Bytes::new(),
    };
    Some((ticket, command))
}

fn number(reader: &mut Reader<'_>) -> Option<u64> {
    reader.varint().ok()
}
