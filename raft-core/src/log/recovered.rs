//! Restoring a log from what a member finds on its disk.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::{Log, Members};
use crate::{Entries, Entry, HardState, Index, Membership, Position, Snapshot, StartError, Term};

/// The data that a member finds on its disk when it starts. The default is an empty disk.
///
/// [`from_log`](Self::from_log) builds it from a whole log. For a log that does not fit in memory,
/// list only where each term begins:
///
/// ```
/// use quorate_raft_core::{HardState, Index, Position, Recovered, Term};
///
/// // Five entries: two of term 1, three of term 4.
/// let mut recovered = Recovered::default();
/// recovered.hard_state = HardState { term: Term(4), vote: None };
/// recovered.runs = vec![
///     Position { term: Term(1), index: Index(1) },
///     Position { term: Term(4), index: Index(3) },
/// ];
/// recovered.last = Index(5);
/// # assert_eq!(recovered.runs.len(), 2);
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Recovered {
    /// The saved term and vote.
    pub hard_state: HardState,
    /// The entry before the first one of the log; only a snapshot contains it. Zero without a
    /// snapshot.
    pub start: Position,
    /// The last entry that the application's state includes: the index of its snapshot, or more if
    /// the application saves its state itself.
    pub applied: Index,
    /// The first entry of each term in the log, in ascending order.
    pub runs: Vec<Position>,
    /// The membership of the newest snapshot at its index, then every membership in the log after
    /// it, including those in `tail`. In ascending order.
    pub memberships: Vec<(Index, Membership)>,
    /// The last index of the log; `start.index` if the log is empty.
    pub last: Index,
    /// The newest entries, up to `last`. They may be none: the core loads entries with
    /// [`Event::Load`](crate::Event::Load).
    pub tail: Entries,
}

impl Recovered {
    /// Restores from the newest snapshot, if any, and all entries of the log in ascending order.
    ///
    /// Entries that the snapshot includes are ignored. `applied` is the index of the snapshot;
    /// raise it if the application saves its state itself. [`Raft::new`](crate::Raft::new) fails if
    /// entries are missing.
    ///
    /// ```
    /// use quorate_raft_core::{Entry, HardState, Index, Payload, Position, Recovered, Term};
    ///
    /// let entry = |term, index| Entry {
    ///     position: Position { term: Term(term), index: Index(index) },
    ///     payload: Payload::Empty,
    /// };
    /// let hard_state = HardState { term: Term(4), vote: None };
    /// let log = [entry(1, 1), entry(1, 2), entry(4, 3)];
    /// let recovered = Recovered::from_log(hard_state, None, log);
    /// assert_eq!(recovered.last, Index(3));
    /// ```
    pub fn from_log(
        hard_state: HardState,
        snapshot: Option<&Snapshot>,
        entries: impl IntoIterator<Item = Entry>,
    ) -> Self {
        let start = snapshot.map_or(Position::ZERO, |snapshot| snapshot.position);
        let entries = entries.into_iter();
        let after = entries.filter(|entry| entry.position.index > start.index);
        let tail: Entries = after.collect();
        let mut runs: Vec<_> = tail.stretches().map(|(first, _)| first).collect();
        runs.dedup_by_key(|first| first.term);
        let of_snapshot = snapshot.map(|taken| (start.index, taken.membership.clone()));
        let of_entries = tail
            .memberships()
            .map(|(at, members)| (at, members.clone()));
        Self {
            hard_state,
            start,
            applied: start.index,
            runs,
            memberships: of_snapshot.into_iter().chain(of_entries).collect(),
            last: tail.last().map_or(start.index, |last| last.position.index),
            tail,
        }
    }
}

impl Log {
    /// Restores the log, and checks that it is complete. `founders` are the members before the
    /// first entry.
    pub(crate) fn recover(
        recovered: &Recovered,
        founders: &Membership,
    ) -> Result<Self, StartError> {
        let members = Members::new(Index::ZERO, founders.clone());
        let mut log = Self::resume(recovered.start, VecDeque::new(), recovered.last, members);
        log.recover_runs(recovered)?;
        log.recover_members(recovered)?;
        log.recover_tail(recovered)?;
        Ok(log)
    }

    fn recover_runs(&mut self, recovered: &Recovered) -> Result<(), StartError> {
        let mut after = recovered.start;
        for &run in &recovered.runs {
            let follows = if self.runs.is_empty() {
                run.index == after.index.next() && run.term >= after.term
            } else {
                run.index > after.index && run.term > after.term
            };
            if !follows || run.index > recovered.last {
                return Err(StartError::Gap { after, found: run });
            }
            self.runs.push_back(run);
            after = run;
        }
        self.update_newest_run();
        if self.runs.is_empty() && recovered.last != recovered.start.index {
            let found = Position {
                term: Term::ZERO,
                index: recovered.last,
            };
            return Err(StartError::Gap { after, found });
        }
        Ok(())
    }

    fn recover_members(&mut self, recovered: &Recovered) -> Result<(), StartError> {
        let covered = recovered.start.index.max(recovered.applied);
        for (at, (index, membership)) in recovered.memberships.iter().enumerate() {
            if *index <= self.members.index() || *index > recovered.last {
                return Err(StartError::MembershipOutsideLog {
                    index: *index,
                    last: recovered.last,
                });
            }
            if at == 0 && *index <= covered {
                // This membership is from a snapshot. The members before it are unknown, and need
                // not be the initial members.
                self.members.reset(*index, membership.clone());
            } else {
                self.members.push(*index, membership.clone());
            }
        }
        // If a membership were missing, an older one would decide. Its quorums may not overlap with
        // those of the newer one.
        let known_from = self.members.known_from();
        for (index, membership) in recovered.tail.memberships() {
            if index < known_from {
                continue;
            }
            if self.members.at(index) != Some(membership) {
                return Err(StartError::MembershipMissing { index });
            }
            // `==` ignores the records, and a saved snapshot can lack them. The entry has the right
            // ones.
            self.members.set(index, membership.clone());
        }
        self.members.forget_before(self.start.index);
        self.members.take_changed();
        Ok(())
    }

    fn recover_tail(&mut self, recovered: &Recovered) -> Result<(), StartError> {
        let count = recovered.tail.len() as u64;
        let mut expected = Index(recovered.last.0.saturating_sub(count)).next();
        for (first, end) in recovered.tail.stretches() {
            if first.index != expected
                || !self.holds(first)
                || !self.holds(end)
                || expected <= recovered.start.index
            {
                return Err(StartError::Gap {
                    after: self.position_at(expected.prev()).unwrap_or_default(),
                    found: first,
                });
            }
            expected = end.index.next();
        }
        for batch in recovered.tail.clone().into_batches() {
            self.window.push(batch);
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use alloc::vec;

    use bytes::Bytes;
    use quorate_clocks::NodeId;

    use super::*;
    use crate::{Payload, Term};

    fn entry(term: u64, index: u64, payload: Payload) -> Entry {
        let position = at(term, index);
        Entry { position, payload }
    }

    const fn at(term: u64, index: u64) -> Position {
        Position {
            term: Term(term),
            index: Index(index),
        }
    }

    #[test]
    fn from_log_starts_after_the_snapshot() {
        let members = |count| Membership::of_voters((0..count).map(NodeId)).unwrap();
        let log = vec![
            entry(1, 3, Payload::Membership(members(5))),
            entry(1, 4, Payload::Empty),
            entry(1, 5, Payload::Command(Bytes::from("a"))),
            entry(1, 6, Payload::Membership(members(4))),
            entry(3, 7, Payload::Empty),
            entry(3, 8, Payload::Command(Bytes::from("b"))),
        ];
        let snapshot = Snapshot {
            position: at(1, 4),
            membership: members(3),
            data: Bytes::new(),
        };
        let hard_state = HardState {
            term: Term(3),
            vote: Some(NodeId(1)),
        };
        let recovered = Recovered::from_log(hard_state, Some(&snapshot), log.clone());
        let expected = Recovered {
            hard_state,
            start: at(1, 4),
            applied: Index(4),
            runs: vec![at(1, 5), at(3, 7)],
            memberships: vec![(Index(4), members(3)), (Index(6), members(4))],
            last: Index(8),
            tail: log.into_iter().skip(2).collect(),
        };
        assert_eq!(recovered, expected);

        let covered = Recovered::from_log(hard_state, Some(&snapshot), []);
        assert_eq!((covered.start, covered.last), (at(1, 4), Index(4)));
        let empty = Recovered::from_log(HardState::default(), None, []);
        assert_eq!(empty, Recovered::default());
    }
}
