//! The verdict on a cluster. Nodes and `quorate status` collect [`Evidence`], and judge it here.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use quorate_clocks::NodeId;
use quorate_raft_core::Membership;

use super::{Condition, Conditions};
use crate::NodeStatus;

/// How many failures a cluster can afford, and what is wrong with it. See [`NodeStatus::verdict`].
///
/// A cluster with one or two voters is healthy at a tolerance of 0. But one that has lost members
/// and was recovered needs attention while it has a single voter.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Verdict {
    /// How many more voters may fail. Whichever they are, the working rest is a quorum with a voter
    /// that can lead. `None` on a follower, because only its leader hears from all members. It is 0
    /// without a leader.
    ///
    /// A failure shows after an election timeout, and a hang after a stall timeout. The number
    /// ignores broken links between followers, and [`Config::zones`](crate::Config::zones).
    pub failure_tolerance: Option<usize>,
    /// What an operator should look at, with advice. The wording can change.
    pub findings: Vec<String>,
}

impl Verdict {
    /// Whether there is any finding.
    pub fn needs_attention(&self) -> bool {
        !self.findings.is_empty()
    }
}

impl NodeStatus {
    /// Judges the cluster. A follower knows only its own troubles and those of the membership.
    ///
    /// For a group of a host, use a [`fresh_status`](crate::Node::fresh_status): the published
    /// status of an idle group misses a follower that has gone down.
    pub fn verdict(&self) -> Verdict {
        Evidence::of(self).judge()
    }
}

/// What is known about a cluster.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Evidence {
    pub membership: Membership,
    pub leader: Option<NodeId>,
    /// Healthy members are missing.
    pub conditions: BTreeMap<NodeId, Conditions>,
    /// Whether the cluster was recovered, has lost members, and has a single voter.
    pub has_shrunk: bool,
    /// Findings that concern no member, such as a reached limit. They do not lower the tolerance.
    pub troubles: Vec<String>,
    is_from_follower: bool,
}

impl Evidence {
    /// What one node knows.
    pub fn of(node: &NodeStatus) -> Self {
        let members = &node.raft.membership;
        let leader = node.raft.leader.filter(|_| !node.stopped);
        let mut evidence = Self {
            membership: members.clone(),
            leader,
            conditions: BTreeMap::new(),
            // An operator who removes voters has chosen the size. So has one who recovers the only
            // member of a cluster, which removes nobody.
            has_shrunk: members.was_recovered()
                && !members.removed().is_empty()
                && members.voters().members().len() == 1,
            troubles: Vec::new(),
            is_from_follower: leader.is_some_and(|id| id != node.raft.id),
        };
        for &id in members.members().iter().chain([&node.raft.id]) {
            evidence.add(id, node.conditions(id));
        }
        evidence
    }

    /// Adds to the conditions of a member.
    pub fn add(&mut self, id: NodeId, conditions: Conditions) {
        if !conditions.is_empty() {
            self.conditions.entry(id).or_default().0 |= conditions.0;
        }
    }

    pub fn judge(&self) -> Verdict {
        Verdict {
            failure_tolerance: (!self.is_from_follower).then(|| self.tolerance()),
            findings: self.findings(),
        }
    }

    /// Whether there is a leader, and it is not paused.
    pub fn is_led(&self) -> bool {
        self.leader
            .is_some_and(|id| !self.has(id, Condition::Paused))
    }

    /// The members that have a condition.
    pub fn members_with(&self, condition: Condition) -> impl Iterator<Item = NodeId> {
        self.conditions
            .keys()
            .copied()
            .filter(move |id| self.has(*id, condition))
    }

    fn has(&self, id: NodeId, condition: Condition) -> bool {
        self.conditions
            .get(&id)
            .is_some_and(|it| it.contains(condition))
    }

    fn passes(&self, id: NodeId, question: fn(Condition) -> bool) -> bool {
        self.conditions
            .get(&id)
            .is_none_or(|it| it.iter().all(question))
    }

    fn possible_leaders(&self) -> usize {
        let members = self.membership.members().iter();
        let voters = members.filter(|id| self.membership.can_lead(**id));
        voters
            .filter(|id| self.passes(**id, Condition::may_lead))
            .count()
    }

    /// Writes stop when the quorum is lost, or the last voter that may lead.
    fn tolerance(&self) -> usize {
        if !self.is_led() {
            return 0;
        }
        let works = |id| self.passes(id, Condition::counts_in_quorum);
        let fatal = self.membership.failures_to_stop(&works);
        fatal.min(self.possible_leaders()).saturating_sub(1)
    }

    fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        match self.leader {
            Some(leader) => findings.extend(self.dead_end(leader)),
            None => findings.push("no leader is known. Check that most voters run".to_owned()),
        }
        for (&id, conditions) in &self.conditions {
            // A mark or a tie says more than the difference that has led to it.
            let is_judged = self.has(id, Condition::Diverged) || self.has(id, Condition::Tied);
            let is_implied = |it| it == Condition::Differs && is_judged;
            let named = conditions
                .iter()
                .filter(|it| it.needs_attention() && !is_implied(*it));
            findings.extend(named.map(|it| self.describe(id, it)));
        }
        if self.has_shrunk {
            findings.push(
                "the cluster was recovered, and has only one voter left. Add voters. To stay with \
                 one, restore a backup as a new cluster"
                    .to_owned(),
            );
        }
        findings.extend_from_slice(&self.troubles);
        findings
    }

    /// The way out for a marked leader that cannot hand over.
    fn dead_end(&self, leader: NodeId) -> Option<String> {
        if self.passes(leader, Condition::may_answer) || self.possible_leaders() > 0 {
            return None;
        }
        let id = leader.0;
        Some(format!(
            "no sound voter can take over from node {id}, which is marked as diverged. Start a \
             voter with the right data. If none is left, accept the data of node {id} with \
             `quorate members clear-diverged {id}`"
        ))
    }

    /// Scripts search the output of `quorate status` for these sentences.
    fn describe(&self, id: NodeId, condition: Condition) -> String {
        let node = id.0;
        let withholding = self
            .leader
            .filter(|it| !self.passes(*it, Condition::may_send_state));
        let advice = match condition {
            Condition::Diverged => {
                let advice = if self.leader.is_some() && self.possible_leaders() > 0 {
                    "replace it"
                } else {
                    "keep it until a sound voter leads, because only it may have the last writes"
                };
                return format!(
                    "node {node} has different data, and sends no snapshot or backup: {advice}"
                );
            }
            Condition::NeedsSnapshot if withholding.is_some() => {
                ", which the marked leader withholds"
            }
            Condition::NeedsSnapshot => ". Wait until it has caught up",
            Condition::Silent if self.membership.is_voter(id) => {
                ", so the cluster survives one failure less. Start it, or replace it"
            }
            Condition::Silent => ". Start it, or remove it",
            Condition::OpenSeat => {
                ", so it cannot stand in for a node that fails. Start it, or remove it"
            }
            Condition::LacksVote => {
                ". If it stays a learner, check that the leader reaches its address, or remove it"
            }
            Condition::AwaitsSecondVoter => ". Start the other nodes",
            Condition::Differs => ". Find out which of them is wrong, and replace that one",
            Condition::Tied => {
                ". Fix the cause, let a node with the right data lead, and replace those that \
                 differ from it. A later comparison that agrees ends this finding"
            }
            Condition::SeesOtherCluster => ". There are two clusters: stop the wrong one",
            Condition::SlowDisk => ": check whether its volume is throttled or failing",
            Condition::OlderCopy if self.leader.is_none() => {
                ". Start the other voters. If they elect no leader, run `quorate members recover`"
            }
            Condition::DiskStalls => ". Check its volume",
            Condition::StateMachineStalls => ". Restart it if that lasts",
            Condition::Stopping
            | Condition::Paused
            | Condition::Repairing
            | Condition::OlderCopy => "",
        };
        format!("node {node} {condition}{advice}")
    }
}
