//! Members that recognise each other's disks, and the disks that they lose.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{ClusterId, DiskId, DiskRecord, Identity};
use quorate_sim::Life;

use crate::by_node::ByNode;

use crate::disk::Disk;

/// What the nodes have besides their logs, if disks are lost or election timeouts change.
#[derive(Clone, Default)]
pub(crate) struct Identities {
    /// The durable record of each disk.
    saved: ByNode<Option<DiskRecord>>,
    /// Nodes that must stop, because the others have rejected them.
    pub(crate) rejected: Vec<NodeId>,
    pub(crate) lost: Vec<LostDisk>,
    /// Where in `lost` a member's right disk is, while the member runs on a replaced one.
    pub(crate) stray: Option<usize>,
    /// The first cluster that a disk has adopted durably.
    cluster: Option<ClusterId>,
    /// The first node that has bootstrapped a second cluster. The invariants cover one cluster, so
    /// the run ends there. Other tests show that two clusters never mix.
    pub(crate) founded_again: Option<NodeId>,
    /// Initial members that were removed and added again. They start without the list of initial
    /// members.
    readded: BTreeSet<NodeId>,
}

/// A disk that is not in use.
#[derive(Clone)]
pub(crate) struct LostDisk {
    /// The member that ran on the disk.
    pub(crate) id: NodeId,
    pub(crate) disk: Disk,
    pub(crate) record: Option<DiskRecord>,
}

impl Identities {
    /// The identity with which a node starts. On an empty disk it is new.
    pub(crate) fn start(&mut self, life: Life) -> Identity {
        self.rejected.retain(|id| *id != life.id);
        let mut identity = Identity::from(self.saved.of(life.id).clone());
        // Each restart changes the address, so that the leader has something to record.
        identity.address = format!("{}:{}", life.id, life.incarnation.0);
        identity
    }

    pub(crate) fn starts_as_founder(&self, id: NodeId) -> bool {
        !self.readded.contains(&id)
    }

    /// Notes that a record has become durable.
    pub(crate) fn save(&mut self, id: NodeId, record: &DiskRecord) {
        if record
            .cluster()
            .is_some_and(|it| *self.cluster.get_or_insert(it) != it)
        {
            self.founded_again.get_or_insert(id);
        }
        *self.saved.of(id) = Some(record.clone());
    }

    pub(crate) fn lose(&mut self, id: NodeId, disk: Disk, is_readded: bool) {
        let record = self.saved.of(id).take();
        self.lost.push(LostDisk { id, disk, record });
        if is_readded {
            self.readded.insert(id);
        }
    }

    /// Notes that a member has left `disk` for the lost one at this position.
    pub(crate) fn swap(&mut self, at: usize, disk: Disk) {
        let lost = &mut self.lost[at];
        lost.disk = disk;
        core::mem::swap(&mut lost.record, self.saved.of(lost.id));
        self.stray = self.stray.xor(Some(at));
    }

    pub(crate) fn is_stray(&self, id: NodeId) -> bool {
        self.stray.is_some_and(|at| self.lost[at].id == id)
    }

    /// The disk with this id, if it is not in use.
    pub(crate) fn lost_disk(&self, id: DiskId) -> Option<&Disk> {
        let has_id = |record: &Option<DiskRecord>| record.as_ref().is_some_and(|it| it.disk == id);
        self.lost
            .iter()
            .find(|it| has_id(&it.record))
            .map(|it| &it.disk)
    }

    /// The disks that a node has lost, as they were.
    pub(crate) fn lost_disks(&self, id: NodeId) -> impl Iterator<Item = &Disk> {
        let lost = self.lost.iter();
        lost.filter(move |it| it.id == id).map(|it| &it.disk)
    }
}
