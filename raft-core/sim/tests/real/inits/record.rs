//! The checks of safety, over one history for all clusters. The operator never reads this record.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::NodeId;
use quorate_raft::Member;
use quorate_raft_node::{ClusterId, Index, NodeStatus};
use quorate_raft_sim::real::Computer;

use super::program::History;
use crate::site::extend;

/// A call of the operator that may create one cluster id.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Cause {
    Init { nodes: usize },
    Recovery,
}

struct Call {
    cause: Cause,
    /// The call cannot reach this volume or a later one, because it has returned before.
    next_volume: usize,
    is_spent: bool,
}

/// A volume that has not been wiped.
struct Volume {
    /// Counts the volumes of all computers.
    serial: usize,
    /// Committed commands that are durable here. The volume may have more.
    commands: Vec<u64>,
    process: Option<(Computer, Member<History>)>,
}

struct Cluster {
    id: ClusterId,
    cause: Cause,
    /// The commands that were still on a volume when this cluster appeared.
    inherited: BTreeSet<u64>,
    has_had_two_voters: bool,
    /// The longest acknowledged state.
    history: Vec<u64>,
}

struct Acknowledged {
    command: u64,
    /// An index into [`Record::clusters`].
    cluster: usize,
}

/// A write that has begun.
pub(super) struct Write {
    pub(super) command: u64,
    /// The number of writes that were acknowledged before it began.
    after: usize,
}

#[derive(Default)]
pub(super) struct Record {
    volumes: BTreeMap<NodeId, Volume>,
    next_volume: usize,
    calls: Vec<Call>,
    /// In the order of their appearance.
    clusters: Vec<Cluster>,
    next_command: u64,
    acknowledged: Vec<Acknowledged>,
    /// The members that have written since this was cleared.
    pub(super) writers: BTreeSet<NodeId>,
    /// Why the last process of a computer has exited, for the text of a failure.
    pub(super) exits: BTreeMap<NodeId, String>,
}

impl Record {
    pub(super) fn add_volume(&mut self, id: NodeId) {
        let volume = Volume {
            serial: self.next_volume,
            commands: Vec::new(),
            process: None,
        };
        self.next_volume += 1;
        self.volumes.insert(id, volume);
    }

    pub(super) fn delete_volume(&mut self, id: NodeId) {
        self.volumes.remove(&id);
        self.exits.remove(&id);
    }

    /// Damage may have destroyed any command on the volume.
    pub(super) fn forget_commands(&mut self, id: NodeId) {
        if let Some(volume) = self.volumes.get_mut(&id) {
            volume.commands.clear();
        }
    }

    pub(super) fn attach(&mut self, computer: &Computer, member: &Member<History>) {
        if let Some(volume) = self.volumes.get_mut(&computer.id()) {
            volume.process = Some((computer.clone(), member.clone()));
        }
    }

    pub(super) fn note_durable(&mut self, id: NodeId, commands: Vec<u64>) {
        // A member applies its log again after each start.
        if let Some(volume) = self.volumes.get_mut(&id)
            && commands.len() > volume.commands.len()
        {
            volume.commands = commands;
        }
    }

    /// Returns the key for [`end_call`](Self::end_call).
    pub(super) fn begin_call(&mut self, cause: Cause) -> usize {
        self.calls.push(Call {
            cause,
            next_volume: usize::MAX,
            is_spent: false,
        });
        self.calls.len() - 1
    }

    pub(super) fn end_call(&mut self, key: usize) {
        self.calls[key].next_volume = self.next_volume;
    }

    /// Looks at the statuses of all running members, and requires a call for each new cluster id.
    pub(super) fn observe(&mut self) -> Result<(), String> {
        let mut shown = Vec::new();
        for volume in self.volumes.values() {
            let process = volume.process.as_ref();
            if let Some((_, member)) = process.filter(|(computer, _)| !computer.is_dead()) {
                shown.push((volume.serial, member.status()));
            }
        }
        shown.sort_by_key(|(serial, _)| *serial);
        shown.retain(|(_, status)| status.raft.commit > Index::ZERO);
        for (serial, status) in shown {
            if let Some(id) = status.raft.cluster {
                let is_recovered = status.raft.previous_cluster.is_some();
                self.show(serial, &status, id, is_recovered)?;
            }
        }
        Ok(())
    }

    /// Returns the index of the cluster.
    fn show(
        &mut self,
        volume: usize,
        status: &NodeStatus,
        id: ClusterId,
        is_recovered: bool,
    ) -> Result<usize, String> {
        let raft = &status.raft;
        let has_two_voters = raft.membership.voters().members().len() > 1;
        if let Some(known) = self.clusters.iter().position(|known| known.id == id) {
            self.clusters[known].has_had_two_voters |= has_two_voters;
            return Ok(known);
        }
        let explains = |call: &&mut Call| {
            let is_recovery = call.cause == Cause::Recovery;
            !call.is_spent && volume < call.next_volume && is_recovery == is_recovered
        };
        let Some(call) = self.calls.iter_mut().rfind(explains) else {
            return Err(format!("unasked: {} shows the new cluster {id}", raft.id));
        };
        call.is_spent = true;
        let on_volumes = self.volumes.values().flat_map(|volume| &volume.commands);
        self.clusters.push(Cluster {
            id,
            cause: call.cause,
            inherited: on_volumes.copied().collect(),
            has_had_two_voters: has_two_voters,
            history: Vec::new(),
        });
        Ok(self.clusters.len() - 1)
    }

    pub(super) const fn begin_write(&mut self) -> Write {
        self.next_command += 1;
        Write {
            command: self.next_command,
            after: self.acknowledged.len(),
        }
    }

    /// `state` is the response to the write, and `by` the status of the member that has returned
    /// it.
    pub(super) fn acknowledge(
        &mut self,
        write: &Write,
        state: &[u64],
        by: &NodeStatus,
    ) -> Result<(), String> {
        self.observe()?;
        let member = by.raft.id;
        // The status shows a new id only after its adoption. The log has it before any write.
        let members = &by.raft.membership;
        let Some(id) = members.cluster() else {
            return Err(format!("nameless: {member} writes without a cluster"));
        };
        let volume = self.volumes[&member].serial;
        let number = self.show(volume, by, id, members.was_recovered())?;
        let cluster = &mut self.clusters[number];
        if matches!(cluster.cause, Cause::Init { nodes: 2.. }) && !cluster.has_had_two_voters {
            return Err(format!("early: {id} writes before its second voter"));
        }
        let present = BTreeSet::from_iter(state);
        for earlier in &self.acknowledged[..write.after] {
            let command = earlier.command;
            let was_wiped = earlier.cluster < number && !cluster.inherited.contains(&command);
            if !present.contains(&command) && !was_wiped {
                return Err(format!("lost: {member} of {id} lacks command {command}"));
            }
        }
        extend(&mut cluster.history, state).map_err(|what| format!("lost: {what} in {id}"))?;
        self.acknowledged.push(Acknowledged {
            command: write.command,
            cluster: number,
        });
        self.writers.insert(member);
        Ok(())
    }

    /// The rare paths that the sequence of clusters shows.
    pub(super) fn paths(&self) -> Vec<&'static str> {
        let pairs = self.clusters.iter().zip(self.clusters.iter().skip(1));
        let paths = pairs.map(|(old, new)| match new.cause {
            Cause::Recovery if new.inherited.is_empty() => "a recovery finds no command",
            Cause::Recovery => "a recovery keeps commands",
            Cause::Init { .. } if old.history.is_empty() => "a cluster is lost before a write",
            Cause::Init { .. } => "an init follows the loss of all commands",
        });
        paths.collect()
    }
}
