//! The gauges of a leader's verdict.

use quorate_raft_core::Role;

use crate::NodeStatus;
use crate::health::{Condition, Evidence};

/// The worst values of the groups that a node leads. All are 0 if it leads none.
#[derive(Debug, Default)]
pub struct VerdictGauges {
    tolerance: Option<usize>,
    voters: Option<usize>,
    needs_attention: bool,
    learners: usize,
}

impl VerdictGauges {
    /// Adds a group. Only a leader collects the `evidence`.
    pub fn add(&mut self, node: &NodeStatus, evidence: impl FnOnce(&NodeStatus) -> Evidence) {
        if node.raft.role != Role::Leader || node.stopped {
            return;
        }
        let evidence = evidence(node);
        let verdict = evidence.judge();
        let voters = evidence.membership.voters().members().len();
        self.tolerance = self
            .tolerance
            .into_iter()
            .chain(verdict.failure_tolerance)
            .min();
        self.voters = self.voters.into_iter().chain([voters]).min();
        self.needs_attention |= verdict.needs_attention();
        self.learners += evidence.members_with(Condition::LacksVote).count();
    }

    /// The name of each gauge, its description, and its value.
    pub fn samples(&self) -> [(&'static str, &'static str, u64); 4] {
        [
            (
                "quorate_failure_tolerance",
                "On the leader, how many more voters may fail.",
                self.tolerance.unwrap_or(0) as u64,
            ),
            (
                "quorate_needs_attention",
                "1 on a leader whose cluster needs attention, otherwise 0.",
                u64::from(self.needs_attention),
            ),
            (
                "quorate_voters",
                "On the leader, the number of voters.",
                self.voters.unwrap_or(0) as u64,
            ),
            (
                "quorate_unpromoted_learners",
                "On the leader, the learners that are no read replicas.",
                self.learners as u64,
            ),
        ]
    }
}
