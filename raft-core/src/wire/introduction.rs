//! A greeting as bytes.
//!
//! | part | bytes |
//! |---|---|
//! | the sender's disk | 16 |
//! | flags: 1 admitted, 2 wants an answer, 4 knows the receiver's disk, 8 knows the leader, 16 the receiver is a member, 32 the receiver was removed, 64 always | 1 |
//! | the term, the entry that decided, and the one that admitted the sender | 8, 8, 8 |
//! | the initial members | as in an entry |
//! | the sender's addresses, for members and for clients | length 1 and text each |
//! | with flag 4, the receiver's disk | 16 |
//! | with flag 8, the leader and its address | 8, length 1 and text |
//! | further flags: 1 has a cluster, 2 its id is not committed, 4 records the receiver's disk, 8 a quorum has confirmed, 16 always, 32 backs an initial member, 64 has the charter | 1 |
//! | the question and the answer | 8, 8 |
//! | with further flag 1, the cluster | as in a membership |
//! | with further flag 4, the recorded disk | 16 |
//! | a number that is sent as 0 and ignored | 8 |
//! | with further flag 32, the backed initial member and its disk | 8, 16 |
//! | with further flag 64, the charter | as in an entry |
//!
//! The list of removed members in the initial members can have five numbers: the sender's count of
//! starts and its series, the count and the series that it has seen of the receiver, and 1 if the
//! sender is an older copy or 0. The high 16 bits of both counts are `0xC09F`.

use alloc::format;

use bytes::{BufMut, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::fields::{invalid, put_text, take_text, text};
use super::membership::{
    encode_membership, lineage_len, membership_len, put_lineage, take_lineage, take_membership,
};
use crate::message::{Credentials, Origin};
use crate::{Admission, DiskId, Greeting, Index, Introduction, Term};

const ADMITTED: u8 = 1;
const WANTS_ANSWER: u8 = 2;
const YOUR_DISK: u8 = 4;
const LEADER: u8 = 8;
const MEMBER: u8 = 16;
const REMOVED: u8 = 32;
const GREETING: u8 = 64;

const CLUSTER: u8 = 1;
const UNCOMMITTED: u8 = 2;
const RECORDED: u8 = 4;
const CONFIRMED: u8 = 8;
const ORIGIN: u8 = 16;
const BACKS: u8 = 32;
const CHARTER: u8 = 64;

const fn flag(is_set: bool, flag: u8) -> u8 {
    if is_set { flag } else { 0 }
}

pub(super) fn greeting_len(greeting: &Greeting) -> usize {
    let Credentials {
        cluster, recorded, ..
    } = greeting.credentials;
    introduction_len(&greeting.introduction)
        + 17
        + cluster.map_or(0, lineage_len)
        + recorded.map_or(0, |_| 16)
        + origin_len(&greeting.credentials.origin)
}

fn origin_len(origin: &Origin) -> usize {
    8 + origin.backs.map_or(0, |_| 24) + origin.charter.as_ref().map_or(0, membership_len)
}

fn introduction_len(introduction: &Introduction) -> usize {
    let leader = introduction.leader.as_ref();
    43 + membership_len(&introduction.founders)
        + text(&introduction.address).len()
        + text(&introduction.client_address).len()
        + introduction.your_disk.map_or(0, |_| 16)
        + leader.map_or(0, |(_, address)| 9 + text(address).len())
}

pub(super) fn put_greeting(greeting: &Greeting, out: &mut BytesMut) {
    let introduction = &greeting.introduction;
    out.put_u128_le(introduction.disk.0);
    out.put_u8(
        flag(introduction.admitted_since.is_some(), ADMITTED)
            | flag(introduction.wants_answer, WANTS_ANSWER)
            | flag(introduction.your_disk.is_some(), YOUR_DISK)
            | flag(introduction.leader.is_some(), LEADER)
            | GREETING
            | match introduction.decision {
                Admission::Undecided => 0,
                Admission::Member => MEMBER,
                Admission::Removed => REMOVED,
            },
    );
    out.put_u64_le(introduction.term.0);
    out.put_u64_le(introduction.decided_at.0);
    out.put_u64_le(introduction.admitted_since.unwrap_or_default().0);
    encode_membership(&introduction.founders, out);
    put_text(&introduction.address, out);
    put_text(&introduction.client_address, out);
    if let Some(disk) = introduction.your_disk {
        out.put_u128_le(disk.0);
    }
    if let Some((leader, address)) = &introduction.leader {
        out.put_u64_le(leader.0);
        put_text(address, out);
    }
    put_credentials(&greeting.credentials, out);
}

fn put_credentials(credentials: &Credentials, out: &mut BytesMut) {
    let origin = &credentials.origin;
    out.put_u8(
        flag(credentials.cluster.is_some(), CLUSTER)
            | flag(credentials.is_uncommitted, UNCOMMITTED)
            | flag(credentials.recorded.is_some(), RECORDED)
            | flag(credentials.is_confirmed, CONFIRMED)
            | ORIGIN
            | flag(origin.backs.is_some(), BACKS)
            | flag(origin.charter.is_some(), CHARTER),
    );
    out.put_u64_le(credentials.question);
    out.put_u64_le(credentials.answer);
    if let Some(cluster) = credentials.cluster {
        put_lineage(cluster, out);
    }
    if let Some(disk) = credentials.recorded {
        out.put_u128_le(disk.0);
    }
    out.put_u64_le(origin.starts);
    if let Some((founder, disk)) = origin.backs {
        out.put_u64_le(founder.0);
        out.put_u128_le(disk.0);
    }
    if let Some(charter) = &origin.charter {
        encode_membership(charter, out);
    }
}

fn take_origin(flags: u8, from: &mut Reader<'_>) -> Result<Origin, WireError> {
    Ok(Origin {
        starts: from.u64()?,
        backs: match flags & BACKS {
            0 => None,
            _ => Some((NodeId(from.u64()?), DiskId(from.u128()?))),
        },
        charter: (flags & CHARTER != 0)
            .then(|| take_membership(from))
            .transpose()?,
    })
}

fn take_credentials(from: &mut Reader<'_>) -> Result<Credentials, WireError> {
    let flags = from.u8()?;
    if flags & ORIGIN == 0 || flags >= CHARTER * 2 {
        return Err(invalid(format!("a greeting has the flags {flags:#04x}")));
    }
    Ok(Credentials {
        question: from.u64()?,
        answer: from.u64()?,
        cluster: (flags & CLUSTER != 0)
            .then(|| take_lineage(from))
            .transpose()?,
        is_uncommitted: flags & UNCOMMITTED != 0,
        recorded: (flags & RECORDED != 0)
            .then(|| from.u128().map(DiskId))
            .transpose()?,
        is_confirmed: flags & CONFIRMED != 0,
        origin: take_origin(flags, from)?,
    })
}

pub(super) fn take_greeting(from: &mut Reader<'_>) -> Result<Greeting, WireError> {
    let disk = DiskId(from.u128()?);
    let flags = from.u8()?;
    let is_unknown = flags & GREETING == 0
        || flags >= GREETING * 2
        || flags & (MEMBER | REMOVED) == MEMBER | REMOVED;
    if is_unknown {
        return Err(invalid(format!(
            "an introduction has the flags {flags:#04x}"
        )));
    }
    let term = Term(from.u64()?);
    let decided_at = Index(from.u64()?);
    let since = Index(from.u64()?);
    if flags & ADMITTED == 0 && since != Index::ZERO {
        return Err(invalid(format!(
            "an introduction of a member that is not admitted names entry {since}"
        )));
    }
    let founders = take_membership(from)?;
    let address = take_text(from)?;
    let client_address = take_text(from)?;
    let your_disk = if flags & YOUR_DISK != 0 {
        Some(DiskId(from.u128()?))
    } else {
        None
    };
    let leader = if flags & LEADER != 0 {
        Some((NodeId(from.u64()?), take_text(from)?))
    } else {
        None
    };
    let decision = match flags & (MEMBER | REMOVED) {
        0 => Admission::Undecided,
        MEMBER => Admission::Member,
        _ => Admission::Removed,
    };
    let introduction = Introduction {
        disk,
        admitted_since: (flags & ADMITTED != 0).then_some(since),
        wants_answer: flags & WANTS_ANSWER != 0,
        founders,
        term,
        address,
        client_address,
        leader,
        your_disk,
        decision,
        decided_at,
    };
    Ok(Greeting {
        introduction,
        credentials: take_credentials(from)?,
    })
}
