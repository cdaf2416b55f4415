//! What the API has shown, and the checks of safety. They run at each answer and at each status.

use std::collections::{BTreeMap, BTreeSet};

use quorate_clocks::NodeId;
use quorate_raft_node::{ClusterId, NodeStatus, Role, Term};

use super::program::Handle;
use crate::site::{extend, has_always_been_alone};

/// A computer, and the number of one of its volumes.
pub(super) type Volume = (NodeId, usize);

/// One group, in all its foundings.
#[derive(Default)]
pub(super) struct Record {
    /// The member in the newest process of each computer, until it ends.
    pub(super) running: BTreeMap<NodeId, Handle>,
    /// The last status on each volume.
    pub(super) shown: BTreeMap<Volume, NodeStatus>,
    /// The volumes whose last member was refused, with the reason.
    pub(super) refused: BTreeMap<Volume, String>,
    /// The cluster that was the first to acknowledge a command.
    pub(super) first: Option<ClusterId>,
    /// The longest acknowledged history of each cluster.
    pub(super) histories: BTreeMap<ClusterId, Vec<u64>>,
    /// The same for the one `Client`.
    of_client: Vec<u64>,
    /// The cluster that each command was given to. The client does not tell.
    commands: Vec<Option<ClusterId>>,
    /// The members of the first cluster that have written since this was cleared.
    pub(super) have_written: BTreeSet<NodeId>,
    /// The cluster from which each volume has durable entries.
    clusters: BTreeMap<Volume, ClusterId>,
    /// The term since which all founders of a cluster have taken part.
    complete: BTreeMap<ClusterId, Term>,
}

impl Record {
    pub(super) fn command(&mut self, cluster: Option<ClusterId>) -> u64 {
        self.commands.push(cluster);
        self.commands.len() as u64 - 1
    }

    pub(super) fn acknowledge(
        &mut self,
        by: NodeId,
        cluster: ClusterId,
        history: &[u64],
    ) -> Result<(), String> {
        if *self.first.get_or_insert(cluster) == cluster {
            self.have_written.insert(by);
        }
        for command in history {
            let owner = *self.commands[*command as usize].get_or_insert(cluster);
            if owner != cluster {
                return Err(format!("mixed: {cluster} has command {command} of {owner}"));
            }
        }
        let lost = |what| format!("lost: {what} on {by}");
        if self.of_client.first() == history.first() {
            extend(&mut self.of_client, history).map_err(lost)?;
        }
        extend(self.histories.entry(cluster).or_default(), history).map_err(lost)
    }

    pub(super) fn answer_client(&mut self, history: &[u64]) -> Result<(), String> {
        if self
            .of_client
            .first()
            .is_some_and(|first| *first != history[0])
        {
            return Err("misled: the client has written to a second cluster".to_owned());
        }
        extend(&mut self.of_client, history).map_err(|what| format!("lost: {what} for the client"))
    }

    pub(super) fn show(&mut self, volume: Volume, status: NodeStatus) -> Result<(), String> {
        let raft = &status.raft;
        if let Some(cluster) = raft.cluster.filter(|_| raft.durable.0 > 0)
            && *self.clusters.entry(volume).or_insert(cluster) != cluster
        {
            return Err(format!("mixed: the volume {volume:?} changes its cluster"));
        }
        if let Some(cluster) = raft.cluster.filter(|_| raft.role == Role::Leader) {
            if raft.unaware_founders.is_empty() && raft.membership_index <= raft.commit {
                self.complete.entry(cluster).or_insert(raft.term);
            }
            if let Some(by) = raft.paused_by
                && !has_always_been_alone(raft)
                && self
                    .complete
                    .get(&cluster)
                    .is_some_and(|since| *since <= raft.term)
            {
                return Err(format!("paused: by {by}, although all founders took part"));
            }
        }
        self.shown.insert(volume, status);
        Ok(())
    }
}
