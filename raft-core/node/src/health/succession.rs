//! A leader that [may not lead](Condition::may_lead) hands over, and every leader tells its core
//! whom to avoid.
//!
//! The core chooses each successor, and also decides about a hanging disk. For any other cause, the
//! successor must first report that it has applied the leader's log. So a command that hangs
//! everywhere moves no leadership, and a leader without a fit successor stays.
//!
//! A leader with an expired certificate or on a drained host hands over too, but only to a voter
//! with a lower [risk](Condition::risk).

use std::collections::BTreeSet;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Handicap, Index};

use super::note::Fitness;
use super::{Action, Condition, Conditions, Exchange, Facts, Health, Seat};

/// The election timeouts from one hand-over to the next. Writes wait during one that fails.
const RETRY_AFTER: u32 = 4;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Succession {
    /// Those that the core has.
    handicaps: Vec<(NodeId, Handicap)>,
    /// The [observed](super::Observed) conditions at the last review.
    observed: Vec<(NodeId, Conditions)>,
    search: Option<Search>,
    retry_at: Instant,
}

/// The search of an unfit leader for a successor.
#[derive(Clone, Debug, Hash)]
struct Search {
    /// The last entry when the search began.
    goal: Index,
    have_applied: BTreeSet<Seat>,
    /// From this time, these followers come before otherwise better ones.
    deadline: Instant,
    ask_at: Instant,
}

impl Succession {
    fn observed(&self, id: NodeId) -> Conditions {
        let found = self.observed.iter().find(|(of, _)| *of == id);
        found.map(|(_, conditions)| *conditions).unwrap_or_default()
    }

    fn risk(&self, id: NodeId) -> u8 {
        let risks = self.observed(id).iter().map(Condition::risk);
        risks.max().unwrap_or(0)
    }

    pub(super) const fn is_searching(&self) -> bool {
        self.search.is_some()
    }

    pub(super) fn begin_term(&mut self) {
        self.search = None;
        self.retry_at = Instant::ORIGIN;
    }

    /// After the deadline, the committed entries suffice. The goal may never be committed, if the
    /// quorum needs a snapshot that only a successor may send.
    pub(super) fn note_applied(
        &mut self,
        follower: Seat,
        applied: Index,
        commit: Index,
        now: Instant,
    ) {
        let suffices =
            |it: &&mut Search| applied >= it.goal || now >= it.deadline && applied >= commit;
        if let Some(search) = self.search.as_mut().filter(suffices) {
            search.have_applied.insert(follower);
        }
    }

    fn is_overdue(&self, follower: Seat, now: Instant) -> bool {
        let search = self.search.as_ref();
        search.is_some_and(|it| now >= it.deadline && !it.have_applied.contains(&follower))
    }
}

impl Health {
    /// Takes the members that have an [observed](super::Observed) condition.
    pub(crate) fn handle_review(&mut self, observed: Vec<(NodeId, Conditions)>) {
        let known = self.exchange.as_ref().map(|it| &it.succession.observed[..]);
        if !observed.is_empty() || !known.unwrap_or_default().is_empty() {
            self.wake().succession.observed = observed;
        }
    }
}

impl Exchange {
    pub(super) fn plan_succession(&mut self, own: Fitness, facts: Facts<'_>) {
        let is_unfit = self.must_hand_over(own, facts);
        let risk = self.succession.risk(facts.id());
        let is_better = |to| self.succession.risk(to) < risk;
        let wants_successor = is_unfit
            || risk >= Condition::Drained.risk()
                && facts.raft.fit_successor().is_some_and(is_better);
        if !wants_successor {
            self.succession.search = None;
        }
        let handicaps = self.handicaps(own, facts);
        if handicaps != self.succession.handicaps {
            // The search goes on at the next poll, when the core has them.
            self.succession.handicaps.clone_from(&handicaps);
            self.actions.push_back(Action::SetHandicaps(handicaps));
        } else if wants_successor && facts.now >= self.succession.retry_at {
            self.search_successor(facts);
        }
    }

    fn must_hand_over(&self, own: Fitness, facts: Facts<'_>) -> bool {
        let timeout = facts.raft.config().stall_timeout;
        let conditions = self.fitness_of(facts.id(), own, facts).conditions;
        conditions.iter().any(|condition| match condition {
            // Only the core sees whether the other disks do better.
            Condition::DiskStalls => false,
            Condition::StateMachineStalls => !self.copying.explains_stall(timeout, facts.now),
            other => !other.may_lead(),
        })
    }

    fn handicaps(&self, own: Fitness, facts: Facts<'_>) -> Vec<(NodeId, Handicap)> {
        let members = facts.raft.membership().members().iter();
        let handicaps = members.filter_map(|&id| {
            let fitness = self.fitness_of(id, own, facts);
            let mut handicap = Handicap::default();
            handicap.is_unfit = fitness.conditions.against(Condition::may_lead).is_some();
            handicap.is_overdue = self.succession.is_overdue(facts.seat(id), facts.now);
            handicap.risk = self.succession.risk(id);
            handicap.is_slow = fitness.conditions.contains(Condition::SlowDisk);
            handicap.delay = fitness.delay();
            (handicap != Handicap::default()).then_some((id, handicap))
        });
        handicaps.collect()
    }

    fn search_successor(&mut self, facts: Facts<'_>) {
        let Facts { raft, now, .. } = facts;
        let config = raft.config();
        let search = self.succession.search.get_or_insert_with(|| Search {
            goal: raft.last().index,
            have_applied: BTreeSet::new(),
            deadline: now + config.election_timeout,
            ask_at: now,
        });
        let has_applied = |id: &NodeId| search.have_applied.contains(&facts.seat(*id));
        let successor = raft.fit_successor().filter(has_applied);
        if let Some(to) = successor.filter(|_| raft.transferring().is_none()) {
            self.succession.search = None;
            self.succession.retry_at = now + config.election_timeout * RETRY_AFTER;
            self.actions.push_back(Action::HandOver(to));
        } else if now >= search.ask_at {
            let members = raft.membership();
            let voters = members.members().iter().filter(|id| members.can_lead(**id));
            let awaited = Vec::from_iter(voters.filter(|id| **id != config.id && !has_applied(id)));
            search.ask_at = now + config.heartbeat_interval;
            for &id in awaited {
                self.ask_for_report(id, facts);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_successor_need_not_apply_what_no_quorum_commits() {
        let follower = (NodeId(2), None);
        let deadline = Instant::from_millis(500);
        let mut succession = Succession {
            search: Some(Search {
                goal: Index(9),
                have_applied: BTreeSet::new(),
                deadline,
                ask_at: deadline,
            }),
            ..Succession::default()
        };
        succession.note_applied(follower, Index(7), Index(7), Instant::ORIGIN);
        succession.note_applied(follower, Index(7), Index(8), deadline);
        assert!(succession.is_overdue(follower, deadline));
        succession.note_applied(follower, Index(8), Index(8), deadline);
        assert!(!succession.is_overdue(follower, deadline));
    }
}
