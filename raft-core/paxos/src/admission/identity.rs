//! The record of a disk, and how a start gets it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use quorate_clocks::{Incarnation, NodeId, SplitMix64};
use quorate_raft_core::Founding;

use crate::{KnownDisk, Recovered, StartError};

/// The id of a node's disk, its last starts, and the disks of the other members.
///
/// Save the record of each [`Save::Disk`](crate::Save::Disk) in place of the one before, on the
/// same disk as the data. Pass it to the next [start](crate::Paxos::new).
///
/// **Keep the record out of backups, and delete it when you restore one.** Restored data has
/// forgotten promises. Without the record it counts as a new disk, so the members notice that.
/// The exception is a [backup of the whole cluster](crate#backups).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct DiskRecord {
    // `quorate-paxos-node` stores these fields in its own tables and files.
    /// Random.
    #[doc(hidden)]
    pub disk: u64,
    /// A number for each of the last starts, oldest first. The numbers grow.
    #[doc(hidden)]
    pub lives: Vec<Incarnation>,
    /// The disk is not admitted by rule 3. A seated disk does not need that.
    #[doc(hidden)]
    pub is_new: bool,
    /// The other initial member that this one backs, and its disk.
    #[doc(hidden)]
    pub backs: Option<(NodeId, u64)>,
    /// One entry for each node that was ever a voter. This node has one only for its seat, or if a
    /// peer knows it on another disk.
    #[doc(hidden)]
    pub known: BTreeMap<NodeId, KnownDisk>,
}

impl DiskRecord {
    /// A peer that has missed more starts than this cannot tell whether the disk is an older copy.
    #[doc(hidden)]
    pub const MAX_LIVES: usize = 64;

    pub(super) const fn new(disk: u64, is_new: bool) -> Self {
        Self {
            disk,
            lives: Vec::new(),
            is_new,
            backs: None,
            known: BTreeMap::new(),
        }
    }

    /// The number of the newest start.
    pub(super) fn life(&self) -> Incarnation {
        self.lives.last().copied().unwrap_or_default()
    }

    /// Adds a start. The high half of its number counts, so the numbers grow without a clock. The
    /// low half is random, so an older copy of the disk does not repeat a start that it has lost.
    fn add_life(&mut self, random: u64) {
        let next = (self.life().0 | u64::from(u32::MAX)).saturating_add(1);
        self.lives.push(Incarnation(next | random >> 32));
        let excess = self.lives.len().saturating_sub(Self::MAX_LIVES);
        self.lives.drain(..excess);
    }

    /// Whether the disk is admitted or seated. Both are written after some data.
    fn follows_data(&self, id: NodeId) -> bool {
        let own = self.known.get(&id);
        !self.is_new || own.is_some_and(|seat| seat.disk == self.disk)
    }
}

/// What a start knows about its disk. Most drivers pass an `Option<DiskRecord>`, which converts
/// into this type: the saved record, or `None` for a new disk.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Identity {
    origin: Origin,
    pub(super) founding: Founding,
}

#[derive(Clone, Debug, Eq, PartialEq)]
enum Origin {
    New,
    BeforeRecords,
    Saved(DiskRecord),
    Started(DiskRecord),
    Unchecked,
}

/// The record with which a node starts.
pub(super) struct Begun {
    pub(super) record: DiskRecord,
    pub(super) is_durable: bool,
}

impl Identity {
    const fn of(origin: Origin) -> Self {
        Self {
            origin,
            founding: Founding::All,
        }
    }

    /// Declares that the data was written by version 0.1.4 or earlier, which saved no
    /// [`DiskRecord`]. The node trusts that data, and votes with it.
    ///
    /// Use it only while there is no record. It has no effect on an empty disk, or on data whose
    /// cluster has an id. See [the upgrade](crate#data-from-before-disk-records).
    ///
    /// **Remove the call after the upgrade.** It also trusts a backup from before the upgrade. Such
    /// a node is not rejected, and only reports a [`Conflict`](crate::Conflict).
    ///
    /// ```
    /// use quorate_paxos::{DiskRecord, Identity};
    ///
    /// let saved: Option<DiskRecord> = None;
    /// let identity = saved.map_or_else(Identity::before_records, Identity::from);
    /// ```
    pub const fn before_records() -> Self {
        Self::of(Origin::BeforeRecords)
    }

    /// Sets when this node bootstraps a cluster, if it is an initial member on a new disk.
    ///
    /// The default is [`Founding::All`]. With [`Founding::Auto`], a quorum of the initial members
    /// is enough. Then a member that has lost its disk and one that has never joined can bootstrap
    /// a second cluster (split brain) while the third is down.
    ///
    /// A sole initial member has nobody to ask. On a new disk it bootstraps at once, also if its
    /// cluster has grown since. Likewise, data that names this node as the only voter is trusted
    /// without its record. [`Founding::Never`] prevents both, so pass it once such a cluster has
    /// grown.
    #[must_use]
    pub const fn with_founding(mut self, founding: Founding) -> Self {
        self.founding = founding;
        self
    }

    /// For a driver that has added this start to the record, has made the record durable, and has
    /// checked that it belongs to the data.
    #[doc(hidden)]
    pub const fn started(record: DiskRecord) -> Self {
        Self::of(Origin::Started(record))
    }

    /// Runs the bare algorithm, for searches and tests. One lost disk can then lose a write.
    #[doc(hidden)]
    pub const fn trusting_any_disk() -> Self {
        Self::of(Origin::Unchecked)
    }

    pub(super) const fn is_started(&self) -> bool {
        matches!(self.origin, Origin::Started(_))
    }

    /// Returns the record of this start, or `None` for the bare algorithm.
    pub(super) fn begin(
        self,
        id: NodeId,
        recovered: &Recovered,
        seed: u64,
    ) -> Result<Option<Begun>, StartError> {
        // Nodes with the same seed get different disks.
        let mut random = SplitMix64::new(SplitMix64::new(seed).next_u64() ^ id.0);
        let members = recovered.members.as_ref();
        let sole_seat = members
            .filter(|members| members.all() == [id] && self.founding != Founding::Never)
            .and_then(|members| members.seat(id));
        let mut record = match self.origin {
            Origin::Unchecked => return Ok(None),
            Origin::Started(record) => {
                let is_durable = true;
                return Ok(Some(Begun { record, is_durable }));
            }
            Origin::Saved(record) if recovered.is_empty() && record.follows_data(id) => {
                return Err(StartError::MissingData { id });
            }
            Origin::Saved(record) => record,
            // No quorum could seat a new disk. If the cluster has grown since, each start that a
            // peer remembers counts as lost.
            Origin::BeforeRecords | Origin::New if let Some(disk) = sole_seat => DiskRecord {
                lives: alloc::vec![Incarnation(1)],
                ..DiskRecord::new(disk, false)
            },
            Origin::BeforeRecords if !recovered.is_empty() && !recovered.has_cluster_id() => {
                DiskRecord::new(random.next_u64(), false)
            }
            Origin::BeforeRecords | Origin::New => DiskRecord::new(random.next_u64(), true),
        };
        record.add_life(random.next_u64());
        let is_durable = false;
        Ok(Some(Begun { record, is_durable }))
    }
}

impl From<DiskRecord> for Identity {
    fn from(record: DiskRecord) -> Self {
        Self::of(Origin::Saved(record))
    }
}

impl From<Option<DiskRecord>> for Identity {
    fn from(record: Option<DiskRecord>) -> Self {
        Self::of(record.map_or(Origin::New, Origin::Saved))
    }
}

/// Whether a disk with these last starts has lost one that a peer remembers.
pub(super) fn has_lost(recent: &[Incarnation], remembered: Incarnation) -> bool {
    // One that is older than all of them may only have dropped out of the list.
    !recent.contains(&remembered) && recent.first().is_none_or(|oldest| *oldest < remembered)
}
