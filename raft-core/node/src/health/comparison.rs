//! Finds members whose state differs, although they applied the same commands.
//!
//! Each member tells the leader the digest of its state at the same indexes. The digests are not in
//! the log, so a member that was down does not repeat a comparison.

use std::collections::VecDeque;
use std::collections::btree_map::{BTreeMap, Entry};
use std::mem;

use quorate_clocks::NodeId;
use quorate_raft_core::{Index, StateDigest};

use super::note::Note;
use super::{Action, Exchange, Facts, Notice, Seat};

/// The number of digests to keep, for members that are ahead or behind.
const MAX_KEPT: usize = 64;

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Comparison {
    /// This member's digests, ascending by index.
    own: VecDeque<StateDigest>,
    /// The digests that this leader has compared, with its own, at the indexes in `own`.
    votes: BTreeMap<Index, BTreeMap<Seat, u64>>,
    /// Digests of other members, at indexes that this member has not reached.
    ahead: VecDeque<(NodeId, StateDigest)>,
    /// The first index at which a member differed from this leader.
    differences: BTreeMap<Seat, Index>,
}

/// The result of a comparison.
#[derive(Debug, Eq, PartialEq)]
enum Found {
    Equal,
    Different,
    /// This member has not applied the entry yet.
    Ahead,
    /// The versions or the types of the responses differ, or this member's own digest is forgotten.
    Incomparable,
}

impl Comparison {
    pub(super) fn difference_of(&self, id: NodeId, facts: Facts<'_>) -> Option<Index> {
        let first = self.differences.get(&facts.seat(id));
        first.copied().filter(|_| facts.leads())
    }

    pub(super) fn is_unanimous(&self) -> bool {
        self.differences.is_empty()
    }

    pub(super) fn forget_votes(&mut self) {
        self.votes.clear();
    }

    pub(super) fn forget_all(&mut self) {
        self.differences.clear();
        self.votes.clear();
    }

    pub(super) fn forget_member(&mut self, seat: Seat) {
        self.differences.remove(&seat);
        for digests in self.votes.values_mut() {
            digests.remove(&seat);
        }
    }

    fn add(&mut self, own: StateDigest) {
        // A leader that asks again gets the same digest. The votes may have arrived before it.
        if self.own.back() == Some(&own) {
            return;
        }
        // After a snapshot, the indexes may begin again.
        self.own.retain(|earlier| earlier.index < own.index);
        self.own.push_back(own);
        if self.own.len() > MAX_KEPT {
            self.own.pop_front();
        }
        let earlier = self.own[0].index..own.index;
        self.votes.retain(|index, _| earlier.contains(index));
    }

    fn compare(&self, theirs: &StateDigest, are_responses: bool) -> Found {
        let kind = |it: &StateDigest| (it.version, are_responses.then_some(it.digest >> 32));
        let newest = self.own.back().map_or(Index::ZERO, |own| own.index);
        let own = self.own.iter().find(|own| own.index == theirs.index);
        match own {
            None if theirs.index > newest => Found::Ahead,
            Some(own) if own == theirs => Found::Equal,
            Some(own) if kind(own) == kind(theirs) => Found::Different,
            _ => Found::Incomparable,
        }
    }
}

impl Exchange {
    /// Sends the digest of this member to the leader, or compares it as the leader.
    pub(super) fn take_own_digest(&mut self, index: Index, digest: u64, facts: Facts<'_>) {
        let own = Note::State { index, digest }.encode(facts.options.state_version);
        self.comparison.add(own);
        let ahead = mem::take(&mut self.comparison.ahead);
        if facts.leads() {
            for (from, theirs) in ahead {
                self.compare_digest(from, theirs, facts);
            }
            // A sole voter gets no other digest.
            if self.awaits_digests(facts) {
                self.count_vote(facts.id(), own, facts);
            }
            return;
        }
        self.comparison.differences.clear();
        if let Some(leader) = facts.raft.leader() {
            self.send(leader, Note::of_digest(index, digest, facts.options), facts);
        }
    }

    pub(super) fn compare_digest(&mut self, from: NodeId, theirs: StateDigest, facts: Facts<'_>) {
        let comparison = &mut self.comparison;
        match comparison.compare(&theirs, facts.options.compares_responses) {
            Found::Ahead => {
                comparison.ahead.push_back((from, theirs));
                if comparison.ahead.len() > MAX_KEPT {
                    comparison.ahead.pop_front();
                    self.actions.push_back(Action::CountSkippedDigest);
                }
                return;
            }
            Found::Incomparable => return self.actions.push_back(Action::CountSkippedDigest),
            Found::Equal => {
                // It has received a snapshot.
                if !facts.options.keeps_diverged {
                    comparison.differences.remove(&facts.seat(from));
                }
            }
            Found::Different => {
                // All sound members differ from a marked leader.
                if self.mark.found_at.is_none()
                    && let Entry::Vacant(first) = comparison.differences.entry(facts.seat(from))
                {
                    first.insert(theirs.index);
                    let notice = Notice::Differs(from, theirs.index);
                    self.actions.push_back(Action::Log(notice));
                }
            }
        }
        self.actions.push_back(Action::CountComparedDigest);
        if facts.options.marks_diverged || self.awaits_digests(facts) {
            self.count_vote(from, theirs, facts);
        }
    }

    /// Judges the members by the digests that have arrived for one index.
    fn count_vote(&mut self, from: NodeId, theirs: StateDigest, facts: Facts<'_>) {
        let Comparison { own, votes, .. } = &mut self.comparison;
        let own = own.iter().find(|own| own.index == theirs.index);
        let digests = votes.entry(theirs.index).or_default();
        digests.extend(own.map(|own| (facts.seat(facts.id()), own.digest)));
        digests.insert(facts.seat(from), theirs.digest);
        digests.retain(|of, _| *of == facts.seat(of.0));
        let digests = BTreeMap::from_iter(digests.iter().map(|(of, digest)| (of.0, *digest)));
        if facts.options.marks_diverged {
            self.judge(theirs.index, &digests, facts);
        }
        self.verify_doubted(theirs.index, &digests, facts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(index: u64, version: u32, digest: u64) -> StateDigest {
        StateDigest {
            index: Index(index),
            version,
            digest,
        }
    }

    #[test]
    fn responses_are_compared_only_if_their_types_are_equal() {
        let mut digests = Comparison::default();
        digests.add(at(10, 1, 7 << 32 | 1));
        let compare = |digest, are_responses| digests.compare(&at(10, 1, digest), are_responses);
        assert_eq!(compare(7 << 32 | 2, true), Found::Different);
        assert_eq!(compare(8 << 32 | 2, true), Found::Incomparable);
        assert_eq!(compare(8 << 32 | 2, false), Found::Different);
    }

    #[test]
    fn only_equal_indexes_and_versions_are_compared() {
        let mut digests = Comparison::default();
        assert_eq!(digests.compare(&at(10, 0, 1), false), Found::Ahead);
        digests.add(at(10, 0, 1));
        digests.add(at(20, 1, 2));
        assert_eq!(digests.compare(&at(10, 0, 1), false), Found::Equal);
        assert_eq!(digests.compare(&at(10, 0, 2), false), Found::Different);
        assert_eq!(digests.compare(&at(20, 0, 3), false), Found::Incomparable);
        assert_eq!(digests.compare(&at(15, 1, 2), false), Found::Incomparable);
        assert_eq!(digests.compare(&at(30, 1, 2), false), Found::Ahead);
        for index in 3..100 {
            digests.add(at(index * 10, 1, 2));
        }
        assert_eq!(digests.own.len(), MAX_KEPT);
        assert_eq!(digests.compare(&at(10, 0, 2), false), Found::Incomparable);
    }
}
