//! A membership as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | flags: 1 joint, 2 the leader leaves the joint membership on its own, 4 records, 8 the id of the cluster (only with 4) | 1 |
//! | the voters, and the outgoing voters of a joint membership | one set each |
//! | the learners, and the witnesses | one list each: count 4, then 8 for each member |
//! | with flag 4, the disks and addresses | count 4, then for each member: id 8, flags 1 (1 has a disk, 2 joined after the bootstrap), disk 16, two addresses with length 1 and text each |
//! | with flag 4, the removed members, the last one at the end, and then the read replicas in ascending order | count 4, then 8 for each |
//! | with flag 8, the cluster | its id 16, the number of recoveries 4, a flag 1, and with that flag the id before the last recovery 16 |
//!
//! A learner is never a removed member, so the two kinds can share a list.
//!
//! A set is the number of its parts (4), then each part: its weight (4), and either 0 and a member
//! (1, 8) or 1 and a set (1, …).

use alloc::format;
use alloc::vec::Vec;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{invalid, put_count, put_text, take_count, take_flag, take_text, text_len};
use crate::membership::quorum::{MAX_DEPTH, Part, Who};
use crate::membership::{Lineage, Records};
use crate::saved::Source;
use crate::{ClusterId, Contact, DiskId, Membership, QuorumSet};

const JOINT: u8 = 1;
const AUTO_LEAVE: u8 = 2;
const RECORDS: u8 = 4;
const CLUSTER: u8 = 8;

const MEMBER: u8 = 0;
const GROUP: u8 = 1;

/// A member without addresses.
const CONTACT_BYTES: usize = 27;

/// A part that is a member. A group takes more.
const PART_BYTES: usize = 13;

/// The number of bytes that [`encode_membership`] appends.
// Memberships are rare, and must not make the code for commands larger.
#[inline(never)]
pub fn membership_len(membership: &Membership) -> usize {
    let lists = membership.learners().len() + membership.witnesses().len();
    let records = match membership.records() {
        records if records.is_empty() => 0,
        Records {
            contacts,
            removed,
            lineage,
        } => {
            let contacts = contacts.iter().map(|(_, contact)| {
                let as_replica = usize::from(contact.is_read_replica) * 8;
                25 + text_len(&contact.address) + text_len(&contact.client_address) + as_replica
            });
            8 + contacts.sum::<usize>() + removed.len() * 8 + lineage.map_or(0, lineage_len)
        }
    };
    let sets = set_len(membership.voters()) + membership.outgoing().map_or(0, set_len);
    1 + sets + 8 + lists * 8 + records
}

fn set_len(set: &QuorumSet) -> usize {
    let parts = set.parts.iter();
    let lens = parts.map(|part| match &part.who {
        Who::Member(_) => PART_BYTES,
        Who::Group(group) => 5 + set_len(group),
    });
    4 + lens.sum::<usize>()
}

/// Appends a membership to `out`.
#[inline(never)]
pub fn encode_membership(membership: &Membership, out: &mut BytesMut) {
    let joint = u8::from(membership.is_joint()) * JOINT;
    let leaves_alone = u8::from(membership.leaves_alone()) * AUTO_LEAVE;
    let Records {
        contacts,
        removed,
        lineage,
    } = membership.records();
    let has_records = !membership.records().is_empty();
    let cluster = u8::from(lineage.is_some()) * CLUSTER;
    out.put_u8(joint | leaves_alone | (u8::from(has_records) * RECORDS) | cluster);
    put_set(membership.voters(), out);
    if let Some(outgoing) = membership.outgoing() {
        put_set(outgoing, out);
    }
    for list in [membership.learners(), membership.witnesses()] {
        put_count(list.len(), out);
        for id in list {
            out.put_u64_le(id.0);
        }
    }
    if has_records {
        put_count(contacts.len(), out);
        for (id, contact) in contacts {
            out.put_u64_le(id.0);
            out.put_u8(u8::from(contact.disk.is_some()) | u8::from(contact.has_joined) << 1);
            out.put_u128_le(contact.disk.map_or(0, |disk| disk.0));
            put_text(&contact.address, out);
            put_text(&contact.client_address, out);
        }
        let replicas = || membership.records().read_replicas();
        put_count(removed.len() + replicas().count(), out);
        for id in removed.iter().copied().chain(replicas()) {
            out.put_u64_le(id.0);
        }
    }
    if let Some(lineage) = lineage {
        put_lineage(*lineage, out);
    }
}

pub(super) fn lineage_len(lineage: Lineage) -> usize {
    21 + lineage.previous.map_or(0, |_| 16)
}

pub(crate) fn put_lineage(lineage: Lineage, out: &mut BytesMut) {
    out.put_u128_le(lineage.id.0);
    out.put_u32_le(lineage.recoveries);
    out.put_u8(u8::from(lineage.previous.is_some()));
    if let Some(previous) = lineage.previous {
        out.put_u128_le(previous.0);
    }
}

pub(crate) fn take_lineage(from: &mut Reader<'_>) -> Result<Lineage, WireError> {
    Ok(Lineage {
        id: ClusterId(from.u128()?),
        recoveries: from.u32()?,
        previous: take_flag(from)?
            .then(|| from.u128().map(ClusterId))
            .transpose()?,
    })
}

fn put_set(set: &QuorumSet, out: &mut BytesMut) {
    put_count(set.parts.len(), out);
    for part in &set.parts {
        out.put_u32_le(part.weight);
        match &part.who {
            Who::Member(member) => {
                out.put_u8(MEMBER);
                out.put_u64_le(member.0);
            }
            Who::Group(group) => {
                out.put_u8(GROUP);
                put_set(group, out);
            }
        }
    }
}

/// Takes a membership off the front of `bytes`.
///
/// # Errors
///
/// If the bytes end early or are not what [`encode_membership`] writes.
pub fn decode_membership(bytes: &mut Bytes) -> Result<Membership, WireError> {
    bytes.read(take_membership)
}

pub(crate) fn take_membership(from: &mut Reader<'_>) -> Result<Membership, WireError> {
    let flags = from.u8()?;
    let is_joint_or_stays = flags & (JOINT | AUTO_LEAVE) != AUTO_LEAVE;
    let lacks_records = flags & (RECORDS | CLUSTER) == CLUSTER;
    if flags >= CLUSTER * 2 || !is_joint_or_stays || lacks_records {
        return Err(invalid(format!("a membership has the flags {flags:#04x}")));
    }
    let voters = take_set(from, MAX_DEPTH)?;
    let outgoing = if flags & JOINT != 0 {
        Some(take_set(from, MAX_DEPTH)?)
    } else {
        None
    };
    let learners = take_list(from)?;
    let witnesses = take_list(from)?;
    let leaves_alone = flags & AUTO_LEAVE != 0;
    let members = Membership::from_parts(voters, outgoing, leaves_alone, learners, witnesses)
        .map_err(|error| invalid(format!("a membership is invalid: {error}")))?;
    if flags & RECORDS == 0 {
        return Ok(members);
    }
    let mut records = take_records(from, flags & CLUSTER != 0)?;
    find_read_replicas(&mut records, members.learners());
    if records.is_empty() {
        return Err(invalid("a membership has empty records".into()));
    }
    Ok(members.with_records(records))
}

/// Takes the read replicas off the end of the removed members.
fn find_read_replicas(records: &mut Records, learners: &[NodeId]) {
    if records.removed.starts_with(&Records::NO_MEMBERS) {
        return;
    }
    for (id, contact) in records.contacts.iter_mut().rev() {
        let is_replica = |last: &mut NodeId| last == id && learners.contains(id);
        contact.is_read_replica = records.removed.pop_if(is_replica).is_some();
    }
}

fn take_records(from: &mut Reader<'_>, has_cluster: bool) -> Result<Records, WireError> {
    let count = take_count(from, CONTACT_BYTES)?;
    let mut contacts = Vec::with_capacity(count);
    for _ in 0..count {
        let id = NodeId(from.u64()?);
        let flags = from.u8()?;
        let has_disk = flags & 1 != 0;
        let has_joined = flags & 2 != 0;
        let disk = DiskId(from.u128()?);
        if flags > 3 || !has_disk && disk != DiskId(0) {
            return Err(invalid(format!(
                "the record of {id} has the flags {flags:#04x} and disk {disk}"
            )));
        }
        let contact = Contact {
            disk: has_disk.then_some(disk),
            has_joined,
            address: take_text(from)?,
            client_address: take_text(from)?,
            is_read_replica: false,
        };
        contacts.push((id, contact));
    }
    if !contacts.is_sorted_by(|(one, _), (other, _)| one < other) {
        return Err(invalid("the addresses of members are not sorted".into()));
    }
    let count = take_count(from, 8)?;
    if count > Records::MAX_REMOVED {
        let max = Records::MAX_REMOVED;
        return Err(invalid(format!(
            "{count} members are removed, the limit is {max}"
        )));
    }
    let removed = (0..count).map(|_| from.u64().map(NodeId));
    let removed = removed.collect::<Result<_, _>>()?;
    let lineage = has_cluster.then(|| take_lineage(from)).transpose()?;
    Ok(Records {
        contacts,
        removed,
        lineage,
    })
}

fn take_set(from: &mut Reader<'_>, depth: usize) -> Result<QuorumSet, WireError> {
    if depth == 0 {
        return Err(invalid(format!(
            "a set of voters is nested more than {MAX_DEPTH} deep"
        )));
    }
    let count = take_count(from, PART_BYTES)?;
    let mut parts = Vec::with_capacity(count);
    for _ in 0..count {
        let weight = from.u32()?;
        let who = match from.u8()? {
            MEMBER => Who::Member(NodeId(from.u64()?)),
            GROUP => Who::Group(take_set(from, depth - 1)?),
            kind => {
                return Err(invalid(format!(
                    "a part of a set of voters is of kind {kind}, not 0 or 1"
                )));
            }
        };
        parts.push(Part { weight, who });
    }
    let set = QuorumSet::of(parts.iter().cloned())
        .map_err(|error| invalid(format!("a set of voters is invalid: {error}")))?;
    // Only one order is accepted, so that each set has one encoding.
    if set.parts == parts {
        Ok(set)
    } else {
        Err(invalid("a set of voters is not sorted".into()))
    }
}

fn take_list(from: &mut Reader<'_>) -> Result<Vec<NodeId>, WireError> {
    let count = take_count(from, 8)?;
    let list: Vec<NodeId> = (0..count)
        .map(|_| from.u64().map(NodeId))
        .collect::<Result<_, _>>()?;
    if list.is_sorted_by(|one, other| one < other) {
        Ok(list)
    } else {
        Err(invalid("a list of members is not sorted".into()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The voter 1, and the learners 2 to 4.
    fn members(replicas: &[u64], removed: &[u64]) -> Membership {
        let contact = |id| Contact {
            is_read_replica: replicas.contains(&id),
            ..Contact::on(DiskId(9))
        };
        let records = Records {
            contacts: (1..=4).map(|id| (NodeId(id), contact(id))).collect(),
            removed: removed.iter().copied().map(NodeId).collect(),
            lineage: None,
        };
        let members = Membership::of_voters([NodeId(1)]).unwrap();
        let members = members.with_learners([2, 3, 4].map(NodeId)).unwrap();
        members.with_records(records)
    }

    fn encoded(members: &Membership) -> Bytes {
        let mut bytes = BytesMut::new();
        encode_membership(members, &mut bytes);
        assert_eq!(bytes.len(), membership_len(members));
        bytes.freeze()
    }

    #[test]
    fn read_replicas_have_the_bytes_of_removed_members_and_come_back() {
        let with_replicas = members(&[2, 4], &[7, 5]);
        assert_eq!(
            encoded(&with_replicas),
            encoded(&members(&[], &[7, 5, 2, 4]))
        );
        // The last one reports lost entries, and names the members 3 and 4.
        for written in [
            with_replicas,
            members(&[3], &[]),
            members(&[], &[0, 0, 1, 9, 3, 4]),
        ] {
            let read = decode_membership(&mut encoded(&written)).unwrap();
            assert!(read.is_identical(&written), "{read:?}");
        }
    }
}
