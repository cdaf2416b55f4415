//! The one rule for all comparisons: a member is wrong only if a quorum of unmarked voters agrees
//! on another state.

use std::collections::BTreeMap;

use quorate_clocks::NodeId;
use quorate_raft_core::Membership;

/// What follows from the digests or hashes of the members at one entry.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Tally {
    /// A quorum has this value. Each member with another one has diverged.
    Quorum(u64),
    /// The unmarked members agree so far, but are no quorum.
    TooFew,
    /// Unmarked members differ, and the missing values can still make a quorum.
    Open,
    /// Unmarked members differ, and none of their values can get a quorum.
    Tie,
}

impl Tally {
    /// Marked members do not count, so a wrong state cannot win because they share it.
    pub fn of(
        members: &Membership,
        values: &BTreeMap<NodeId, u64>,
        is_marked: impl Fn(NodeId) -> bool,
    ) -> Self {
        let has_quorum = |value: u64, counts_missing: bool| {
            let agrees = |id| values.get(&id).map_or(counts_missing, |it| *it == value);
            members.is_quorum(|id| agrees(id) && !is_marked(id))
        };
        let counted = || {
            let counts = |id| members.contains(id) && !is_marked(id);
            (values.iter()).filter_map(move |(id, value)| counts(*id).then_some(*value))
        };
        if let Some(usual) = counted().find(|value| has_quorum(*value, false)) {
            Self::Quorum(usual)
        } else if counted().min() == counted().max() {
            Self::TooFew
        } else if counted().any(|value| has_quorum(value, true)) {
            Self::Open
        } else {
            Self::Tie
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Tally::{Open, Quorum, Tie, TooFew};
    use super::*;

    /// The values are those of the members from 1 on.
    fn tally(members: &Membership, values: &[u64], marked: &[u64]) -> Tally {
        let values = (1..).map(NodeId).zip(values.iter().copied()).collect();
        Tally::of(members, &values, |id| marked.contains(&id.0))
    }

    fn voters(count: u64) -> Membership {
        Membership::of_voters((1..=count).map(NodeId)).unwrap()
    }

    #[test]
    fn the_largest_group_wins_only_as_a_quorum_of_unmarked_voters() {
        assert_eq!(tally(&voters(2), &[7, 8], &[]), Tie);
        assert_eq!(tally(&voters(3), &[7, 8], &[]), Open);
        assert_eq!(tally(&voters(3), &[7, 8], &[3]), Tie);
        assert_eq!(tally(&voters(3), &[7, 8, 8], &[]), Quorum(8));
        assert_eq!(tally(&voters(3), &[7, 8, 8], &[2]), Tie);
        assert_eq!(tally(&voters(3), &[7, 8, 8], &[2, 3]), TooFew);
        assert_eq!(tally(&voters(5), &[6, 7, 8, 9, 9], &[]), Tie);
    }

    #[test]
    fn learners_decide_nothing() {
        let with_learners = |count| voters(count).with_learners([3, 4].map(NodeId)).unwrap();
        assert_eq!(tally(&with_learners(1), &[7, 8, 8, 8], &[]), Quorum(7));
        assert_eq!(tally(&with_learners(2), &[7, 8, 8, 8], &[]), Tie);
    }
}
