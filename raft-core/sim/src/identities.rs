//! Members that recognise each other's disks, and the disks that they lose.

use std::collections::BTreeSet;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{DiskId, DiskRecord, DiskState, Identity, Raft};
use quorate_sim::{Knob, Life, World};

use crate::by_node::ByNode;
use crate::cluster::{Cluster, Replacement};
use crate::disk::Disk;
use crate::record::Seen;

const IDENTITY: Knob = Knob::named("identity");

/// What the nodes of a run with lost disks have besides their logs.
#[derive(Clone, Default)]
pub(crate) struct Identities {
    /// The durable record of each disk.
    saved: ByNode<Option<DiskRecord>>,
    /// Records that are not durable yet, with their numbers.
    unsaved: ByNode<Option<(DiskRecord, u64)>>,
    /// Nodes that must stop, because the others have rejected them, and whether they had a reason.
    rejected: Vec<(NodeId, bool)>,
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

    fn save(&mut self, id: NodeId) -> Option<u64> {
        let (record, number) = self.unsaved.of(id).take()?;
        *self.saved.of(id) = Some(record);
        Some(number)
    }

    pub(crate) fn reject(&mut self, id: NodeId, has_reason: bool) {
        self.rejected.push((id, has_reason));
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

/// Stops a node and replaces its disk by an empty one.
///
/// `is_readded` says that an operator does this to add the node again. It then starts without the
/// list of founders, and no connection of the old process is left.
pub(crate) fn lose_disk(world: &mut World<Cluster>, id: NodeId, is_readded: bool) {
    world.crash(id);
    let disk = world.disk(id).cloned().unwrap_or_default();
    world.replace_disk(id);
    if is_readded {
        world.disconnect(id);
    }
    let cluster = world.process_mut();
    cluster.record.note(Seen::DiskLost { node: id });
    if let Some(identities) = &mut cluster.identities {
        *identities.saved.of(id) = None;
        identities.lost.push((id, disk));
        if is_readded {
            identities.readded.insert(id);
        }
    }
}

/// Saves the records that are due, stops the nodes that were rejected, and sometimes restarts the
/// one that has lost its disk, as a supervisor does.
pub(crate) fn supervise(world: &mut World<Cluster>, turn: u64) {
    if world.process().identities.is_none() {
        return;
    }
    for id in world.ids().collect::<Vec<_>>() {
        if world.machine(id).is_none() || world.is_paused(id) {
            continue;
        }
        let identities = world.process_mut().identities.as_mut();
        if let Some(number) = identities.and_then(|identities| identities.save(id)) {
            world.call(id, |raft, now| raft.remembered(number, now));
        }
    }
    let identities = world.process_mut().identities.as_mut();
    let rejected = identities.map(|identities| core::mem::take(&mut identities.rejected));
    for (id, has_reason) in rejected.into_iter().flatten() {
        world.crash(id);
        if !has_reason {
            // The node was added again, and an outdated leader has named its earlier disk.
            world.restart(id);
        }
    }
    let replacement = world.process().replacement;
    if let Some(Replacement { old, .. }) = replacement.filter(|it| it.has_lost_disk)
        && world.draws().below(IDENTITY, 0, 0, turn, 4) == 0
    {
        world.restart(old);
    }
}
