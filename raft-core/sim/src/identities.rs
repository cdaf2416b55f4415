//! Members that recognise each other's disks, and the disks that they lose.

use std::collections::BTreeSet;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{DiskId, DiskRecord, DiskState, Identity, Raft};
use quorate_sim::Life;

use crate::by_node::ByNode;

use crate::disk::Disk;

/// What the nodes of a run with lost disks have besides their logs.
#[derive(Clone, Default)]
pub(crate) struct Identities {
    /// The durable record of each disk.
    saved: ByNode<Option<DiskRecord>>,
    /// Records that are not durable yet, with their numbers.
    unsaved: ByNode<Option<(DiskRecord, u64)>>,
    /// Nodes that must stop, because the others have rejected them, and whether they had a reason.
    pub(crate) rejected: Vec<(NodeId, bool)>,
    /// All lost disks.
    lost: Vec<(NodeId, Disk)>,
    /// Founders that were removed and added again. They start without the list of founders.
    readded: BTreeSet<NodeId>,
}

impl Identities {
    /// The identity with which a node starts. On an empty disk it is new.
    pub(crate) fn start(&mut self, life: Life) -> Identity {
        *self.unsaved.of(life.id) = None;
        let saved = self.saved.of(life.id).clone();
        let new = || DiskRecord::new(DiskId(u128::from(life.seed) << 64));
        let mut identity = Identity::new(saved.unwrap_or_else(new));
        // Each restart changes the address, so that the leader has something to record.
        identity.address = format!("{}:{}", life.id, life.incarnation.0);
        identity
    }

    pub(crate) fn starts_as_founder(&self, id: NodeId) -> bool {
        !self.readded.contains(&id)
    }

    /// Saves a record, mostly at once.
    pub(crate) fn remember(
        &mut self,
        machine: &mut Raft,
        record: DiskRecord,
        number: u64,
        now: Instant,
    ) {
        let id = machine.config().id;
        let is_slow = ((record.disk.0 >> 64) as u64 ^ number).is_multiple_of(4);
        *self.unsaved.of(id) = Some((record, number));
        if !is_slow && let Some(number) = self.save(id) {
            machine.remembered(number, now);
        }
    }

    /// Makes the pending record of a node durable. Returns its number.
    pub(crate) fn save(&mut self, id: NodeId) -> Option<u64> {
        let (record, number) = self.unsaved.of(id).take()?;
        *self.saved.of(id) = Some(record);
        Some(number)
    }

    pub(crate) fn lose(&mut self, id: NodeId, disk: Disk, is_readded: bool) {
        *self.saved.of(id) = None;
        self.lost.push((id, disk));
        if is_readded {
            self.readded.insert(id);
        }
    }

    /// Whether a member votes and acknowledges entries on its disk.
    pub(crate) fn is_admitted(&self, id: NodeId) -> bool {
        let saved = self.saved.get(id).and_then(Option::as_ref);
        saved.is_some_and(|record| matches!(record.state, DiskState::Admitted { .. }))
    }

    /// The disks that a node has lost, as they were.
    pub(crate) fn lost_disks(&self, id: NodeId) -> impl Iterator<Item = &Disk> {
        let lost = self.lost.iter();
        lost.filter(move |(node, _)| *node == id)
            .map(|(_, disk)| disk)
    }
}
