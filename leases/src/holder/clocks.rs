//! Comparing two clocks of one machine.

use core::time::Duration;

use quorate_clocks::Instant;

use super::Drift;

/// What both clocks showed at one moment.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct TwoClocks {
    pub(super) now: Instant,
    pub(super) other: Instant,
}

impl TwoClocks {
    /// Whether the clocks disagree on the time since an earlier reading, by more than their drift
    /// and `tolerance`. Then the machine was suspended or a clock was set.
    ///
    /// Compare with the start of the lease, not with the last reading: many short suspensions add
    /// up.
    pub(super) fn disagree(self, since: Self, drift: Drift, tolerance: Duration) -> bool {
        let (now, other) = self.elapsed(since);
        let shorter = now.min(other);
        let longer = now.max(other);
        longer > drift.at_most(shorter).saturating_add(tolerance)
    }

    /// By how much the other clock has counted more since an earlier reading. The lease ends
    /// earlier by this time.
    pub(super) fn missed(self, since: Self) -> Duration {
        let (now, other) = self.elapsed(since);
        other.saturating_sub(now)
    }

    fn elapsed(self, since: Self) -> (Duration, Duration) {
        (self.now.since(since.now), self.other.since(since.other))
    }
}
