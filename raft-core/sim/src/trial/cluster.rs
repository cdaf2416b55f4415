//! The members of a run, as its clients see them.
//!
//! Nothing here depends on the user's types. So the node and the simulator are compiled once, in
//! this crate.

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_node::{NodeStatus, Role};
use quorate_sim::Failure;

use super::board::{Installed, attempt, with};
use super::members::{Members, own_fault, retire};
use crate::real::{Lab, Ports};
use crate::simulation::catch_panic;
use crate::{Outcome, Plan};

pub(super) struct Cluster {
    pub(super) lab: Lab<Members>,
    /// Dropped after the lab, whose tasks use the board.
    _board: Installed,
}

impl Cluster {
    pub(super) fn new(seed: u64, plan: &Plan, board: Installed, snapshot_bytes: usize) -> Self {
        let members = Members {
            count: plan.nodes,
            ports: Ports::default(),
            snapshot_bytes,
        };
        let lab = Lab::new(seed, plan, members);
        Self { lab, _board: board }
    }

    /// Runs up to this time, or to the end of the first step that has [`News`](super::board::News).
    pub(super) fn pass(&mut self, until: Instant) -> Result<(), Failure> {
        let span = until.since(self.lab.now());
        self.guard(|lab| lab.pass_while(span, &|| with(|board| board.news.is_empty())))
    }

    /// The members that a client would ask: a leader for a command, and a member that knows a
    /// leader for a read. Any member of an `App` takes commands.
    pub(super) fn servers(&self, is_command: bool) -> Vec<NodeId> {
        self.members(is_command && with(|board| board.app.is_none()))
    }

    /// The leaders, or all members that know one.
    fn members(&self, must_lead: bool) -> Vec<NodeId> {
        let is_meant = |status: &NodeStatus| {
            status.raft.role == Role::Leader || !must_lead && status.raft.leader.is_some()
        };
        with(|board| {
            let meant = board.nodes.iter().filter(|(_, it)| it.runs_with(&is_meant));
            meant.map(|(id, _)| *id).collect()
        })
    }

    /// Sends a command, or without one a read. Returns `false` if the member is paused.
    pub(super) fn send(
        &mut self,
        to: NodeId,
        request: usize,
        command: Option<Bytes>,
    ) -> Result<bool, Failure> {
        let outside = self.lab.outside();
        with(|board| board.requests = board.requests.max(request));
        let send = || with(|board| board.nodes[&to].send(request, command, &outside));
        self.guard(|lab| lab.call(to, send))
    }

    /// Ends all faults.
    pub(super) fn calm(&mut self) -> Result<(), Failure> {
        self.guard(|lab| {
            lab.calm();
            Ok(())
        })
    }

    /// Whether all members run, and have applied the whole log of a leader.
    pub(super) fn has_caught_up(&self) -> bool {
        let ids = self.lab.ids();
        let leaders = self.members(true);
        with(|board| {
            let Some(leader) = leaders.first() else {
                return false;
            };
            let last = board.nodes[leader].status().raft.last;
            ids.iter().all(|id| {
                let node = board.nodes.get(id);
                let has_all = |status: &NodeStatus| match board.replicas.get(id) {
                    Some(replica) => replica.applied == last,
                    None => status.applied == last.index,
                };
                node.is_some_and(|node| node.runs_with(&has_all))
            })
        })
    }

    /// Adds the last states of all members to the news, and returns the counts of the run. The
    /// members must have caught up.
    pub(super) fn finish(&mut self) -> Result<Outcome, Failure> {
        for id in self.lab.ids() {
            attempt(|board| board.show_state(id)).map_err(|what| self.lab.failure(what))?;
            with(|board| retire(board, id));
        }
        let mut outcome = self.lab.run(|_| Ok(()))?.outcome;
        outcome.add(&with(|board| board.counts));
        Ok(outcome)
    }

    /// The proxies catch the errors and panics of the user's code. So all others in the lab are
    /// Quorate's own.
    fn guard<R>(
        &mut self,
        act: impl FnOnce(&mut Lab<Members>) -> Result<R, Failure>,
    ) -> Result<R, Failure> {
        let result = catch_panic(|| act(&mut self.lab));
        let result = result.unwrap_or_else(|what| Err(self.lab.failure(what)));
        result.map_err(|failure| self.lab.failure(own_fault(&failure.what)))
    }
}
