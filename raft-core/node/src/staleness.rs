//! An upper bound for the age of this node's state.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft_core::{Index, Raft};

/// Maximum number of proofs that wait for entries to be applied. Further ones are dropped, because
/// older proofs become valid first.
const MAX_WAITING: usize = 8;

/// Proves that a state with all entries up to `commit` was current at `at`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Proof {
    pub(crate) at: Instant,
    pub(crate) commit: Index,
}

impl Proof {
    /// The newest proof that a core has.
    pub(crate) fn of(raft: &Raft) -> Option<Self> {
        let (at, commit) = raft.current_as_of()?;
        confirms_state(raft).then_some(Self { at, commit })
    }
}

/// Whether the log has committed all entries of the state. Until then, a state on disk can have
/// entries that the cluster has dropped, and its index does not show that it is current.
pub(crate) fn confirms_state(raft: &Raft) -> bool {
    let ahead = raft.state_ahead();
    ahead.is_none_or(|it| it.index <= raft.commit() && raft.position_at(it.index) == Some(it))
}

/// The proofs for a state while entries are applied.
#[derive(Debug, Default)]
pub(crate) struct Evidence {
    /// The last instant at which the state was proven current.
    current_at: Option<Instant>,
    /// Proofs for entries that are not applied yet, oldest first.
    waiting: VecDeque<Proof>,
}

impl Evidence {
    /// Adds a proof, for a state with all entries up to `applied`.
    pub(crate) fn note(&mut self, proof: Option<Proof>, applied: Index) {
        self.applied(applied);
        let Some(proof) = proof else {
            return;
        };
        if proof.commit <= applied {
            self.current_at = self.current_at.max(Some(proof.at));
        } else if self.waiting.back() != Some(&proof) && self.waiting.len() < MAX_WAITING {
            self.waiting.push_back(proof);
        }
    }

    /// Uses the proofs that waited for entries up to `applied`.
    pub(crate) fn applied(&mut self, applied: Index) {
        while let Some(proof) = self.waiting.front().filter(|first| first.commit <= applied) {
            self.current_at = self.current_at.max(Some(proof.at));
            self.waiting.pop_front();
        }
    }

    /// The time since the state was last proven current.
    pub(crate) fn age(&self, now: Instant) -> Option<Duration> {
        self.current_at.map(|at| now.since(at))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proof(millis: u64, commit: u64) -> Proof {
        Proof {
            at: Instant::from_millis(millis),
            commit: Index(commit),
        }
    }

    fn age(evidence: &Evidence, millis: u64) -> Option<u128> {
        let age = evidence.age(Instant::from_millis(millis));
        age.map(|age| age.as_millis())
    }

    #[test]
    fn a_proof_counts_when_its_entries_are_applied() {
        let mut evidence = Evidence::default();
        assert_eq!(age(&evidence, 100), None);
        evidence.note(Some(proof(100, 5)), Index(4));
        assert_eq!(age(&evidence, 100), None);
        evidence.note(Some(proof(200, 7)), Index(5));
        assert_eq!(age(&evidence, 250), Some(150));
        evidence.applied(Index(6));
        assert_eq!(age(&evidence, 250), Some(150));
        evidence.applied(Index(7));
        assert_eq!(age(&evidence, 250), Some(50));
    }

    #[test]
    fn an_older_proof_changes_nothing() {
        let mut evidence = Evidence::default();
        evidence.note(Some(proof(200, 1)), Index(1));
        evidence.note(Some(proof(100, 1)), Index(1));
        assert_eq!(age(&evidence, 300), Some(100));
    }

    #[test]
    fn the_oldest_proofs_are_kept_up_to_a_limit() {
        let mut evidence = Evidence::default();
        for count in 1..1_000 {
            evidence.note(Some(proof(count, count)), Index(0));
        }
        assert_eq!(evidence.waiting.len(), MAX_WAITING);
        evidence.applied(Index(1));
        assert_eq!(age(&evidence, 1), Some(0));
    }
}
