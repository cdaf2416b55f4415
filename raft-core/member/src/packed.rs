//! The writes of a client's bundle, and their results, without the names of fields.
//!
//! ```text
//! writes:  session, key u64, first unacknowledged, and for each write:
//!          sequence, since, length, command
//! results: for each write: 0u8, length, outcome; or 1u8, length, a `Receipt` as MessagePack
//! ```
//!
//! Numbers are varints, unless they have a type.

use bytes::Bytes;
use quorate_clocks::codec::{Reader, put_varint, varint_len};
use quorate_raft_node::NodeId;
use serde::{Deserialize, Serialize};

use crate::answer::{Effect, Outcome};
use crate::codec;
use crate::entry::{Command, Session, Ticket};
use crate::local::News;
use crate::writer::MAX_BUNDLE_WRITES;

/// What a member says about one write.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) enum Receipt {
    Effect(Effect),
    /// The outcome did not fit into the answer. This member keeps it for the next request.
    Unsent,
    NotDone(String),
    Unknown(String),
    Refused(String),
    /// These members are older than the command.
    TooOld(Vec<NodeId>),
    /// Only for the first write of a [probe](crate::serve::Prober), which 0.1.4 never sends.
    News(Box<News>),
}

/// The tickets differ only in their sequence numbers.
pub(crate) fn pack_writes(writes: &[(Ticket, Command)]) -> Bytes {
    let bytes: usize = writes.iter().map(|(_, it)| 12 + it.bytes.len()).sum();
    let mut out = Vec::with_capacity(32 + bytes);
    if let Some((first, _)) = writes.first() {
        put_varint(first.session.id, &mut out);
        out.extend(first.session.key.to_le_bytes());
        put_varint(first.first_open, &mut out);
    }
    for (ticket, command) in writes {
        put_varint(ticket.sequence, &mut out);
        put_varint(command.since.into(), &mut out);
        put(&command.bytes, &mut out);
    }
    out.into()
}

/// Each write with the version that it needs. `None` if the bytes are no bundle within the limit.
pub(crate) fn unpack_writes(bytes: &Bytes) -> Option<Vec<(Ticket, u32, Bytes)>> {
    let mut writes = Vec::new();
    let reader = &mut Reader::new(bytes);
    let session = Session {
        id: reader.varint().ok()?,
        key: reader.u64().ok()?,
    };
    let first_open = reader.varint().ok()?;
    while !reader.rest().is_empty() && writes.len() < MAX_BUNDLE_WRITES {
        let ticket = Ticket {
            session,
            sequence: reader.varint().ok()?,
            first_open,
        };
        let since = reader.varint().ok()?.try_into().ok()?;
        writes.push((ticket, since, bytes.slice_ref(take(reader)?)));
    }
    reader.rest().is_empty().then_some(writes)
}

pub(crate) fn pack_receipt(receipt: &Receipt, out: &mut Vec<u8>) {
    if let Receipt::Effect(Effect::Settled(outcome)) = receipt {
        out.push(0);
        put(&outcome.0, out);
    } else {
        out.push(1);
        put(&codec::write_own(Vec::new(), receipt), out);
    }
}

/// `None` unless the bytes are exactly `count` receipts.
pub(crate) fn unpack_receipts(bytes: &Bytes, count: usize) -> Option<Vec<Receipt>> {
    let reader = &mut Reader::new(bytes);
    let mut receipts = Vec::with_capacity(count);
    for _ in 0..count {
        receipts.push(match (reader.u8().ok()?, take(reader)?) {
            (0, outcome) => Receipt::Effect(Effect::Settled(Outcome(bytes.slice_ref(outcome)))),
            (1, receipt) => codec::read_own(receipt).ok()?,
            _ => return None,
        });
    }
    reader.rest().is_empty().then_some(receipts)
}

/// Appends an item with its length.
#[inline]
pub(crate) fn put(item: &[u8], out: &mut Vec<u8>) {
    put_varint(item.len() as u64, out);
    out.extend_from_slice(item);
}

/// The number of bytes that [`put`] appends.
#[inline]
pub(crate) const fn with_length(item: &[u8]) -> usize {
    varint_len(item.len() as u64) + item.len()
}

/// Reads what [`put`] has written.
#[inline]
pub(crate) fn take<'a>(reader: &mut Reader<'a>) -> Option<&'a [u8]> {
    let length = reader.varint().ok()?;
    reader.bytes(length).ok()
}
