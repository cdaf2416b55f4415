//! Several writes in one entry. [`entry`](super) has the format.

use std::iter;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint, varint_len};

use super::{Command, FORMAT, Session, Ticket, head_bytes, put_head, put_write, read_head};
use crate::packed::{put, take, with_length};

pub(super) const KIND: u8 = 8;
/// The limit of the format. It bounds the memory for the results of one entry.
const MAX_WRITES: usize = 4_096;
/// The bytes before the first write, without the count.
const BEGINNING_BYTES: usize = 10;

/// The first byte of a write that [follows] the one before it.
const FOLLOWS: u8 = 0;
/// The first byte of any other write.
const HAS_HEAD: u8 = 1;

/// At least two writes with one stamp, whose bytes have been checked.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Bundle {
    count: usize,
    stamp: u64,
    writes: Bytes,
}

/// The number of writes of an encoded bundle, or 1 for any other bytes.
pub(crate) fn commands_in(entry: &[u8]) -> u64 {
    let [FORMAT, KIND, rest @ ..] = entry else {
        return 1;
    };
    read_count(&mut Reader::new(rest)).map_or(1, |count| count as u64)
}

fn read_count(reader: &mut Reader<'_>) -> Option<usize> {
    let count = reader.varint().ok()?.try_into().ok()?;
    (2..=MAX_WRITES).contains(&count).then_some(count)
}

fn put_beginning(count: usize, stamp: u64, out: &mut Vec<u8>) {
    out.extend([FORMAT, KIND]);
    put_varint(count as u64, out);
    out.extend(stamp.to_le_bytes());
}

impl Bundle {
    /// `bytes` begin after the kind.
    pub(super) fn decode(bytes: &Bytes) -> Option<Self> {
        let reader = &mut Reader::new(bytes);
        let bundle = Self {
            count: read_count(reader)?,
            stamp: reader.u64().ok()?,
            writes: bytes.slice(reader.position()..),
        };
        let mut writes = bundle.writes();
        let is_whole = !writes.is_followed()
            && (0..bundle.count).all(|_| writes.advance().is_some())
            && writes.reader.rest().is_empty();
        is_whole.then_some(bundle)
    }

    pub(super) fn append_to(&self, out: &mut Vec<u8>) {
        put_beginning(self.count, self.stamp, out);
        out.extend_from_slice(&self.writes);
    }

    pub(crate) const fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn writes(&self) -> Writes<'_> {
        Writes {
            reader: Reader::new(&self.writes),
            // The first write replaces both, apart from the stamp.
            ticket: Ticket {
                session: Session { id: 0, key: 0 },
                sequence: 0,
                first_open: 0,
            },
            command: Command {
                stamp: Some(self.stamp),
                ..Command::never_run()
            },
        }
    }

    /// The encoded entry, in which each command is empty.
    pub(crate) fn without_commands(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(64 + 2 * self.count);
        put_beginning(self.count, self.stamp, &mut out);
        let mut writes = self.writes();
        let mut start = 0;
        while let Some(command) = writes.advance() {
            let end = writes.reader.position();
            out.extend_from_slice(&self.writes[start..end - with_length(command)]);
            put(&[], &mut out);
            start = end;
        }
        out
    }
}

/// A cursor over the writes of a bundle.
pub(crate) struct Writes<'a> {
    reader: Reader<'a>,
    /// That of the current write.
    pub(crate) ticket: Ticket,
    /// That of the current write, whose bytes [`advance`](Self::advance) has returned instead.
    pub(crate) command: Command,
}

impl<'a> Writes<'a> {
    /// Moves to the next write, and returns the bytes of its command.
    #[inline]
    pub(crate) fn advance(&mut self) -> Option<&'a [u8]> {
        match self.reader.u8().ok()? {
            FOLLOWS => {
                self.ticket.sequence = self.ticket.sequence.checked_add(1)?;
                self.command.numbered = None;
            }
            HAS_HEAD => {
                (self.ticket, self.command) = read_head(&mut self.reader, self.command.stamp)?;
            }
            _ => return None,
        }
        take(&mut self.reader)
    }

    /// Whether the next write [follows] the current one.
    #[inline]
    pub(crate) fn is_followed(&self) -> bool {
        self.reader.rest().first() == Some(&FOLLOWS)
    }
}

type Write = (Ticket, Command);

/// Whether a write needs no head: it has the next sequence number, no writer's number, and
/// otherwise the head of the write before it.
#[inline]
fn follows((ticket, command): &Write, (before, like): &Write) -> bool {
    before.sequence.checked_add(1) == Some(ticket.sequence)
        && (ticket.session, ticket.first_open) == (before.session, before.first_open)
        && (command.since, command.token) == (like.since, like.token)
        && command.numbered.is_none()
}

/// Each write, and whether it needs a head.
fn with_heads(writes: &[Write]) -> impl Iterator<Item = (&Write, bool)> {
    let later = writes.array_windows().map(|[a, b]| (b, !follows(b, a)));
    writes.first().map(|it| (it, true)).into_iter().chain(later)
}

/// The writes of one entry.
pub(crate) struct Part<'a> {
    pub(crate) writes: &'a [Write],
    /// The size of the entry.
    bytes: usize,
}

/// Cuts writes with equal stamps into entries, in their order. A bundle has at most `max_bytes`, so
/// 0 allows none. A single write never takes the larger form of a bundle.
pub(crate) fn split(mut writes: &[Write], max_bytes: usize) -> Vec<Part<'_>> {
    let next = || {
        let (ticket, first) = writes.first()?;
        let stamp_bytes = first.stamp.map_or(0, |_| 8);
        let mut part = Part {
            writes: &writes[..1],
            bytes: 2 + stamp_bytes + head_bytes(ticket, first) + first.bytes.len(),
        };
        let most = if first.stamp.is_some() { MAX_WRITES } else { 0 };
        let mut sum = BEGINNING_BYTES;
        for (count, ((ticket, command), has_head)) in (1..=most).zip(with_heads(writes)) {
            debug_assert_eq!(command.stamp, first.stamp);
            sum += 1 + with_length(&command.bytes);
            if has_head {
                sum += head_bytes(ticket, command);
            }
            let bytes = sum + varint_len(count as u64);
            if bytes > max_bytes {
                break;
            }
            if count > 1 {
                let writes = &writes[..count];
                part = Part { writes, bytes };
            }
        }
        writes = &writes[part.writes.len()..];
        Some(part)
    };
    iter::from_fn(next).collect()
}

/// One entry for each part. They share one allocation.
pub(crate) fn pack(parts: &[Part<'_>]) -> Vec<Bytes> {
    let mut out = Vec::with_capacity(parts.iter().map(|part| part.bytes).sum());
    for part in parts {
        let start = out.len();
        match part.writes {
            [(ticket, command)] => put_write(ticket, command, &mut out),
            writes => put_bundle(writes, &mut out),
        }
        debug_assert_eq!(out.len() - start, part.bytes);
    }
    let mut all = Bytes::from(out);
    parts.iter().map(|part| all.split_to(part.bytes)).collect()
}

fn put_bundle(writes: &[Write], out: &mut Vec<u8>) {
    let stamp = writes[0].1.stamp.expect("only stamped writes are packed");
    put_beginning(writes.len(), stamp, out);
    for ((ticket, command), has_head) in with_heads(writes) {
        if has_head {
            out.push(HAS_HEAD);
            put_head(ticket, command, out);
        } else {
            out.push(FOLLOWS);
        }
        put(&command.bytes, out);
    }
}
