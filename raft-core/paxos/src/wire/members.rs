//! The members as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | epoch, floor | 8, 8 |
//! | whether the epoch is joint | 1 |
//! | the voters, and in a joint epoch the next ones | each as a membership of `quorate-raft-core` without learners |
//! | for each voter, by id, the epoch in which it joined | count 4, then 8 each |
//!
//! If the cluster has an id, its seats follow: in messages, in records of format 2,
//! and in the register of the members, where earlier versions ignore them.
//!
//! | part | bytes |
//! |---|---|
//! | the id of the cluster, the number of epochs that have only bound seats | 8, 8 |
//! | for each voter, by id | a flag, and with flag 1 its disk 8 |

use alloc::vec::Vec;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_clocks::codec::Reader;
use quorate_raft_core::wire::{decode_membership, encode_membership};
use quorate_raft_core::{Membership, QuorumSet};
use quorate_transport::WireError;

use super::fields::{invalid, put_count, take_count, take_flag};
use crate::Members;

impl Members {
    /// The members as bytes.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::new();
        out.put_u64_le(self.epoch());
        out.put_u64_le(self.floor());
        out.put_u8(u8::from(self.next().is_some()));
        for voters in [Some(self.voters()), self.next()].into_iter().flatten() {
            encode_membership(&Membership::new(voters.clone()), &mut out);
        }
        put_count(self.joined().len(), &mut out);
        for epoch in self.joined() {
            out.put_u64_le(*epoch);
        }
        out.freeze()
    }

    /// Takes members off the front of `bytes`.
    ///
    /// # Errors
    ///
    /// If the bytes are not what [`encode`](Self::encode) writes.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, WireError> {
        let all = bytes.clone();
        let mut from = Reader::new(&all);
        let epoch = from.u64()?;
        let floor = from.u64()?;
        let is_joint = take_flag(&mut from)?;
        bytes.advance(from.position());
        let voters = take_voters(bytes)?;
        let next = is_joint.then(|| take_voters(bytes)).transpose()?;
        let mut from = Reader::new(bytes);
        let joined = (0..take_count(&mut from, 8)?).map(|_| from.u64());
        let joined = joined.collect::<Result<Vec<_>, _>>()?;
        let taken = from.position();
        bytes.advance(taken);
        let members = Self::from_parts(epoch, voters, next, floor, joined)
            .ok_or_else(|| invalid("the epochs of the voters do not fit them".into()))?;
        // A membership can have more than voters.
        if members.encode() != all[..all.len() - bytes.len()] {
            return Err(invalid("the members have another encoding".into()));
        }
        Ok(members)
    }

    pub(crate) fn encode_with_seats(&self) -> Bytes {
        let mut out = BytesMut::from(self.encode());
        if let Some(cluster) = self.cluster() {
            out.put_u64_le(cluster);
            out.put_u64_le(self.seats.bindings);
            for seat in self.all().iter().map(|id| self.seat(*id)) {
                out.put_u8(u8::from(seat.is_some()));
                out.extend(seat.into_iter().flat_map(u64::to_le_bytes));
            }
        }
        out.freeze()
    }

    pub(crate) fn decode_with_seats(bytes: Bytes) -> Result<Self, WireError> {
        take_members(&mut Reader::new(&bytes), &bytes)
    }
}

/// Takes the members from the end of `body`, which `from` reads.
pub(super) fn take_members(from: &mut Reader<'_>, body: &Bytes) -> Result<Members, WireError> {
    let mut rest = body.slice_ref(from.rest());
    let mut members = Members::decode(&mut rest)?;
    from.bytes((from.rest().len() - rest.len()) as u64)?;
    if !rest.is_empty() {
        members.seats.cluster = Some(from.u64()?);
        members.seats.bindings = from.u64()?;
        for at in 0..members.all().len() {
            if take_flag(from)? {
                members.seats.disks.insert(members.all()[at], from.u64()?);
            }
        }
    }
    Ok(members)
}

fn take_voters(bytes: &mut Bytes) -> Result<QuorumSet, WireError> {
    Ok(decode_membership(bytes)?.voters().clone())
}
