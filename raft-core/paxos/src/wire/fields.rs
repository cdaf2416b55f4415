//! Fields that messages and records have in common.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::codec::{Reader, Truncated};
use quorate_clocks::{Incarnation, NodeId};
pub(super) use quorate_raft_core::wire::fields::{
    invalid, put_bytes, put_count, take_count, take_flag,
};
use quorate_transport::WireError;

use crate::{Ballot, Change};

pub(super) const BALLOT_BYTES: usize = 32;

pub(super) fn put_ballot(ballot: Ballot, out: &mut BytesMut) {
    out.put_u64_le(ballot.epoch);
    out.put_u64_le(ballot.round);
    out.put_u64_le(ballot.node.0);
    out.put_u64_le(ballot.life.0);
}

pub(super) fn take_ballot(from: &mut Reader<'_>) -> Result<Ballot, Truncated> {
    Ok(Ballot {
        epoch: from.u64()?,
        round: from.u64()?,
        node: NodeId(from.u64()?),
        life: Incarnation(from.u64()?),
    })
}

/// Takes a key, and copies it. A node keeps keys and values for long, and a slice would keep the
/// whole buffer of the network in memory.
pub(super) fn take_key(from: &mut Reader<'_>) -> Result<Bytes, Truncated> {
    let len = from.u32()?;
    Ok(Bytes::copy_from_slice(from.bytes(u64::from(len))?))
}

pub(super) fn change_len(change: &Change) -> usize {
    2 * BALLOT_BYTES + 1 + change.value.as_ref().map_or(0, Bytes::len)
}

/// Appends a change without its value, which comes last in every message and record.
pub(super) fn put_change_header(change: &Change, out: &mut BytesMut) {
    put_ballot(change.accepted, out);
    put_ballot(change.origin, out);
    out.put_u8(u8::from(change.value.is_some()));
}

/// Takes a change, which ends the message or record. Copies the value like [`take_key`].
pub(super) fn take_change(from: &mut Reader<'_>) -> Result<Change, WireError> {
    let accepted = take_ballot(from)?;
    let origin = take_ballot(from)?;
    let value = if take_flag(from)? {
        let len = from.rest().len() as u64;
        Some(Bytes::copy_from_slice(from.bytes(len)?))
    } else {
        None
    };
    Ok(Change {
        accepted,
        origin,
        value,
    })
}
