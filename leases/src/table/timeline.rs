//! Finds the next deadline among many that are mostly extended.

use alloc::collections::BTreeSet;

use quorate_clocks::{Instant, TimerId, TimingWheel, WheelStep};

/// The order of leases and sessions that expire at the same instant: by token, and for sessions
/// also by their number.
#[derive(Clone, Copy, Default, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Rank {
    pub(super) token: u64,
    pub(super) session: u64,
}

impl Rank {
    pub(super) const fn of_lease(token: u64) -> Self {
        Self { token, session: 0 }
    }
}

/// An expired lease or session. The order of the fields is the order of expiry.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct Due {
    pub(super) deadline: Instant,
    pub(super) rank: Rank,
    /// The index of the lease or session.
    pub(super) at: u32,
}

/// The deadlines of leases or sessions, known by their index.
///
/// Extending a deadline does not move its timer. The timer fires too early, and is then set again.
/// So a renewal changes only one entry, however many there are.
///
/// Expired items are sorted by deadline and rank. So replicas with the same leases end them in the
/// same order, whatever their history.
#[derive(Clone)]
pub(super) struct Timeline {
    wheel: TimingWheel<u32>,
    due: BTreeSet<Due>,
}

/// Access to the leases or sessions of a [`Timeline`].
pub(super) trait Deadlines {
    fn deadline(&self, at: u32) -> Option<(Instant, Rank)>;
    fn set_timer(&mut self, at: u32, timer: TimerId);
}

impl Timeline {
    pub(super) const fn new() -> Self {
        Self {
            wheel: TimingWheel::new(),
            due: BTreeSet::new(),
        }
    }

    /// Sets a timer. The deadline may only move to a later instant after that.
    pub(super) fn set(&mut self, deadline: Instant, at: u32) -> TimerId {
        self.wheel.insert(deadline, at)
    }

    pub(super) fn cancel(&mut self, timer: TimerId, deadline: Instant, rank: Rank, at: u32) {
        if self.wheel.cancel(timer).is_none() {
            self.due.remove(&Due { deadline, rank, at });
        }
    }

    /// Sorts at most one expired item, in constant time. Returns `false` when all that expired by
    /// `now` are sorted.
    pub(super) fn step(&mut self, now: Instant, of: &mut impl Deadlines) -> bool {
        match self.wheel.step(now) {
            WheelStep::Idle => false,
            WheelStep::Sorted => true,
            WheelStep::Expired {
                at: timer,
                item: at,
            } => {
                if let Some((deadline, rank)) = of.deadline(at) {
                    // The wheel cannot go back, so a timer that has fired is due even if `now` is
                    // earlier.
                    if deadline <= now.max(timer) {
                        self.due.insert(Due { deadline, rank, at });
                    } else {
                        let timer = self.wheel.insert(deadline, at);
                        of.set_timer(at, timer);
                    }
                }
                true
            }
        }
    }

    pub(super) fn rerank(&mut self, due: Due, rank: Rank) {
        self.due.remove(&due);
        self.due.insert(Due { rank, ..due });
    }

    /// Adds an item that has already expired.
    pub(super) fn push_due(&mut self, deadline: Instant, rank: Rank, at: u32) {
        self.due.insert(Due { deadline, rank, at });
    }

    /// The item that expired first. Before, call [`step`](Self::step) until it returns `false`.
    pub(super) fn first(&self) -> Option<Due> {
        self.due.first().copied()
    }

    /// Nothing expires before this instant. It is in the past if something has expired.
    pub(super) fn next(&self) -> Option<Instant> {
        let due = self.due.first().map(|due| due.deadline);
        due.or_else(|| self.wheel.next())
    }
}
