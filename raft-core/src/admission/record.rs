//! What a disk remembers about itself.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_clocks::codec::Reader;
use quorate_transport::WireError;

use super::Disks;
use super::starts::{Starts, promise_row, take_promise_row};
use crate::membership::{Lineage, Records};
use crate::saved::Source;
use crate::wire::{
    encode_membership, invalid, put_count, put_lineage, put_position, take_lineage,
    take_membership, take_position,
};
use crate::{ClusterId, Contact, DiskId, Index, Membership, Position};

/// What a member's disk remembers besides the log. Save it from
/// [`Save::Record`](crate::Save::Record), and pass it to the next [start](crate::Raft::start).
///
/// ```
/// use bytes::BytesMut;
/// use quorate_raft_core::{DiskId, DiskRecord, DiskState};
///
/// let record = DiskRecord::new(DiskId(7));
/// assert_eq!(record.state, DiskState::New);
/// let mut bytes = BytesMut::new();
/// record.encode(&mut bytes);
/// assert_eq!(DiskRecord::decode(&mut bytes.freeze()), Ok(record));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct DiskRecord {
    /// The disk.
    pub disk: DiskId,
    /// Whether the member may vote and acknowledge entries on this disk.
    pub state: DiskState,
    /// The initial members of the cluster. Empty until the member knows them. On the disks that
    /// have bootstrapped it, this is the [charter](crate::admission#bootstrap).
    pub founders: Membership,
    /// The committed seats of the other members, and before the first commit those that have
    /// admitted this disk. In a cluster without an id, the first disk that this member has heard of
    /// for each. The shorter log after a repair does not change the seats.
    pub others: Disks,
    pub(crate) lineage: Option<Lineage>,
    /// The initial member that this new disk backs.
    pub(super) backs: Option<(NodeId, DiskId)>,
    pub(super) lost: Option<Position>,
    /// `None` before the first start, and after a release without these counts has run.
    pub(super) starts: Option<Starts>,
    /// The length of the longest [promise](super::promise) that can be open. Zero if unknown.
    pub(super) promise_ms: u64,
}

crate::saved::saved!(struct DiskRecord {
    disk, state, founders, others, lineage, backs, lost, starts, promise_ms
});

/// Whether a member may vote and acknowledge entries on its disk.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum DiskState {
    /// Not yet. The disk is new, or a copy that was restored from a backup.
    New,
    /// It may vote and acknowledge entries.
    Admitted {
        /// The membership that the log must contain before the member may stand for election.
        since: Index,
    },
    /// It may do neither, because it was removed from the cluster.
    Removed,
}

crate::saved::saved!(enum DiskState {
    0 => New,
    1 => Admitted { since },
    2 => Removed,
});

const NEW: u8 = 0;
const ADMITTED: u8 = 1;
const REMOVED: u8 = 2;
/// Added to the state.
const HAS_CLUSTER: u8 = 128;
const HAS_LOST: u8 = 64;

impl DiskRecord {
    /// The record of a new disk. `disk` must be random.
    pub fn new(disk: DiskId) -> Self {
        Self {
            disk,
            state: DiskState::New,
            founders: Membership::default(),
            others: Disks::new(),
            lineage: None,
            backs: None,
            lost: None,
            starts: None,
            promise_ms: 0,
        }
    }

    /// The record of a disk on which the member has taken part before it had a record. `disk` must
    /// be random.
    pub fn of_member(disk: DiskId) -> Self {
        Self {
            state: DiskState::Admitted { since: Index::ZERO },
            ..Self::new(disk)
        }
    }

    /// The id of the cluster, once this disk has adopted it.
    pub fn cluster(&self) -> Option<ClusterId> {
        self.lineage.map(|lineage| lineage.id)
    }

    /// The last entry that the log had before it was damaged, until the member has repaired the
    /// log.
    pub const fn lost(&self) -> Option<Position> {
        self.lost
    }

    /// Notes that the log has lost entries up to `last`. Save the record before you shorten the
    /// log, and start the member in a term above all that it has known.
    pub fn note_loss(&mut self, last: Position) {
        self.lost = self.lost.max((last.index > Index::ZERO).then_some(last));
    }

    /// Whether this record differs from `saved` only in the counts of starts or the length of
    /// promises. The core works without such a change. Meanwhile it only tells no start of its own,
    /// and makes no promise of the new length.
    #[doc(hidden)]
    pub fn is_optional_change_of(&self, saved: &Self) -> bool {
        let (Some(new), Some(old)) = (&self.starts, &saved.starts) else {
            return false;
        };
        let uncounted = Self {
            starts: Some(old.clone()),
            promise_ms: saved.promise_ms,
            ..self.clone()
        };
        let is_same_series = new.series == old.series && new.is_copy == old.is_copy;
        self != saved && is_same_series && uncounted == *saved
    }

    /// Whether another member can send lost entries again.
    #[doc(hidden)]
    pub fn has_peers(&self) -> bool {
        !self.others.is_empty() || self.lost.is_some()
    }

    /// The initial members with which the member `id` has started on this disk, for a log that has
    /// lost them. `None` if this record does not tell.
    ///
    /// A disk that was admitted later can belong to an initial member, or to a member that has
    /// joined under an initial member's id. Then `asked`, the initial members of this start,
    /// decide.
    #[doc(hidden)]
    pub fn first_founders(&self, id: NodeId, asked: &Membership) -> Option<Membership> {
        let DiskState::Admitted { since } = self.state else {
            return None;
        };
        if self.founders.members().is_empty() {
            return None;
        }
        let has_bootstrapped = since == Index::ZERO || *asked == self.founders;
        Some(if has_bootstrapped && self.founders.contains(id) {
            self.founders.with_records(Records::default())
        } else {
            Membership::default()
        })
    }

    pub(super) fn charter(&self) -> Option<&Membership> {
        self.founders.cluster().map(|_| &self.founders)
    }

    /// Appends the record to `out`: the disk 16, the state 1 and 8, the initial members as on the
    /// wire, the number of other disks 4, then the id 8 and the disk 16 of each. With a
    /// [`cluster`](Self::cluster), 128 is added to the state, and the cluster follows as in a
    /// membership. With a [`lost`](Self::lost) entry, 64 is added, and its term 8 and index 8 come
    /// last.
    ///
    /// The records of the initial members carry further parts of this record. Without
    /// a cluster, their only contact is the backed initial member.
    ///
    /// Their list of removed members has the counts of starts, in rows of four numbers. The row of
    /// a peer has this disk's count, the peer's id, its count and its series. The last row has the
    /// count for all other peers, the XOR of the halves of the disk's id, 1 for an older copy or 0,
    /// and this disk's series. The high 16 bits of each first and third number are `0xC09F`. Any
    /// other list is ignored.
    ///
    /// The row of the id 2⁶⁴ - 1 with the count 0 is no peer. In place of a series, it has the
    /// length of this member's promises not to vote, in milliseconds. Version 0.1.4 keeps that row.
    pub fn encode(&self, out: &mut BytesMut) {
        out.put_u128_le(self.disk.0);
        let (state, since) = match self.state {
            DiskState::New => (NEW, Index::ZERO),
            DiskState::Admitted { since } => (ADMITTED, since),
            DiskState::Removed => (REMOVED, Index::ZERO),
        };
        out.put_u8(
            state | self.lineage.map_or(0, |_| HAS_CLUSTER) | self.lost.map_or(0, |_| HAS_LOST),
        );
        out.put_u64_le(since.0);
        let mut records = self.founders.records().clone();
        if let Some((id, disk)) = self.backs {
            records.contacts = [(id, Contact::on(disk))].into();
        }
        if let Some(starts) = &self.starts {
            let promise = promise_row(self.promise_ms).into_iter().flatten();
            records.removed = promise.chain(starts.to_list(self.disk)).collect();
        }
        encode_membership(&self.founders.with_records(records), out);
        put_count(self.others.len(), out);
        for (id, disk) in &self.others {
            out.put_u64_le(id.0);
            out.put_u128_le(disk.0);
        }
        if let Some(lineage) = self.lineage {
            put_lineage(lineage, out);
        }
        if let Some(lost) = self.lost {
            put_position(lost, out);
        }
    }

    /// Takes a record off the front of `bytes`.
    ///
    /// # Errors
    ///
    /// If the bytes end early or are not what [`encode`](Self::encode) writes.
    pub fn decode(bytes: &mut Bytes) -> Result<Self, WireError> {
        bytes.read(Self::take)
    }

    fn take(from: &mut Reader<'_>) -> Result<Self, WireError> {
        let disk = DiskId(from.u128()?);
        let state = from.u8()?;
        let since = Index(from.u64()?);
        let has_cluster = state & HAS_CLUSTER != 0;
        let has_lost = state & HAS_LOST != 0;
        let state = match state & !(HAS_CLUSTER | HAS_LOST) {
            NEW => DiskState::New,
            ADMITTED => DiskState::Admitted { since },
            REMOVED => DiskState::Removed,
            other => {
                return Err(invalid(alloc::format!(
                    "the state of a disk is {other}, not 0 to 2"
                )));
            }
        };
        let founders = take_membership(from)?;
        let mut records = founders.records().clone();
        let mut list = core::mem::take(&mut records.removed);
        let promise_ms = take_promise_row(&mut list);
        let starts = Starts::from_list(&list, disk);
        let backed = records.contacts.pop_if(|_| founders.cluster().is_none());
        let count = from.u32()?;
        let mut others = Disks::new();
        for _ in 0..count {
            let id = NodeId(from.u64()?);
            others.insert(id, DiskId(from.u128()?));
        }
        let lineage = has_cluster.then(|| take_lineage(from)).transpose()?;
        let lost = has_lost.then(|| take_position(from)).transpose()?;
        Ok(Self {
            disk,
            state,
            founders: founders.with_records(records),
            others,
            lineage,
            lost,
            promise_ms: promise_ms.filter(|_| starts.is_some()).unwrap_or(0),
            starts,
            backs: backed.and_then(|(id, contact)| Some((id, contact.disk?))),
        })
    }
}
