//! The verdict on a cluster. Nodes and `quorate status` collect [`Evidence`], and judge it here.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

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
    /// A voter counts while it answers, has the entries that were committed three to six election
    /// timeouts ago, reaches the other voters also with large packets, and has a valid certificate.
    /// Its volume must have 64 free inodes, and room for a snapshot and 64 MiB more. A failure
    /// shows after an election timeout, a broken link between followers after five (at least 2 s),
    /// and a hang after a stall timeout. The number ignores
    /// [`Config::zones`](crate::Config::zones).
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
    /// The voters that answer the leader, and do not reach each other.
    pub broken_links: BTreeSet<(NodeId, NodeId)>,
    /// The free space that members need, of those that are short of it and have said how much.
    pub needed_bytes: BTreeMap<NodeId, u64>,
    /// The members that need no start: they have answered the operator, or a large message of
    /// theirs is arriving.
    pub running: BTreeSet<NodeId>,
    /// The members whose process has answered the operator that it has no data.
    pub empty: BTreeSet<NodeId>,
    /// Whether the cluster was recovered, has lost members, and has a single voter.
    pub has_shrunk: bool,
    /// Findings that concern no member, such as a reached limit. They do not lower the tolerance.
    pub troubles: Vec<String>,
    /// Whether there is a leader, but only its followers have told what they know.
    pub is_from_follower: bool,
}

impl Evidence {
    /// What one node knows.
    pub fn of(node: &NodeStatus) -> Self {
        let members = &node.raft.membership;
        let leader = node.raft.leader.filter(|_| !node.stopped);
        let troubles = node.observed.troubles.as_ref();
        let needed_bytes = troubles.and_then(|it| it.needed_bytes);
        let mut evidence = Self {
            membership: members.clone(),
            leader,
            conditions: BTreeMap::new(),
            broken_links: node.observed.broken_links(&node.raft).collect(),
            needed_bytes: BTreeMap::from_iter(needed_bytes.map(|it| (node.raft.id, it))),
            running: troubles.map(|it| it.held_up.clone()).unwrap_or_default(),
            empty: BTreeSet::new(),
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

    pub(super) fn has(&self, id: NodeId, condition: Condition) -> bool {
        self.conditions
            .get(&id)
            .is_some_and(|it| it.contains(condition))
    }

    pub(super) fn passes(&self, id: NodeId, question: fn(Condition) -> bool) -> bool {
        self.conditions
            .get(&id)
            .is_none_or(|it| it.iter().all(question))
    }

    /// Whether a member may lose its data: there is a leader, and the other voters that work are a
    /// quorum with a voter that may lead. A follower cannot know that.
    pub fn can_spare(&self, id: NodeId) -> bool {
        let mut working = self.working_voters();
        working.remove(&id);
        self.is_led()
            && !self.is_from_follower
            && self.membership.is_quorum(|it| working.contains(&it))
            && working.iter().any(|it| self.may_lead(*it))
    }

    pub(super) fn may_lead(&self, id: NodeId) -> bool {
        self.membership.can_lead(id) && self.passes(id, Condition::may_lead)
    }

    /// The voters that count, and all reach each other. A voter that reaches a quorum is not
    /// enough, because its log may be too short to win their votes.
    fn working_voters(&self) -> BTreeSet<NodeId> {
        let members = self.membership.members().iter().copied();
        let voters = members.filter(|id| self.membership.is_voter(*id));
        let mut working =
            BTreeSet::from_iter(voters.filter(|id| self.passes(*id, Condition::counts_in_quorum)));
        loop {
            let is_left = |link: &&(_, _)| working.contains(&link.0) && working.contains(&link.1);
            let links = self.broken_links.iter().filter(is_left);
            let ends = Vec::from_iter(links.flat_map(|&(one, other)| [one, other]));
            let count = |id: &&NodeId| ends.iter().filter(|end| end == id).count();
            match ends.iter().max_by_key(count) {
                Some(worst) => working.remove(worst),
                None => return working,
            };
        }
    }

    /// Writes stop when the quorum is lost, or the last voter that may lead.
    pub(super) fn tolerance(&self) -> usize {
        if !self.is_led() || self.is_from_follower {
            return 0;
        }
        let working = self.working_voters();
        let fatal = (self.membership).failures_to_stop(&|id| working.contains(&id));
        let leaders = working.iter().filter(|id| self.may_lead(**id));
        fatal.min(leaders.count()).saturating_sub(1)
    }
}
