//! The deadline until which a holder may act.

use core::fmt;
use core::time::Duration;

use quorate_clocks::Instant;

use super::Drift;

/// The time until which a holder may act on its lease, on the holder's own clock.
///
/// It counts from the moment when the request was **sent**. To count from the answer is the classic
/// mistake: the answer may have been on its way for longer than the lease lasts.
///
/// No deadline helps a holder that is paused between the check and the write. Only a
/// [`Fence`](crate::Fence) does.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_leases::{Drift, SafeUntil};
///
/// let sent_at = Instant::from_millis(5_000);
/// // The lease lasts for 10 s, the clocks are wrong by at most 200 ppm, and a write takes at most 50 ms.
/// let drift = Drift::from_ppm(200).expect("less than 100 %");
/// let safe = SafeUntil::new(sent_at, Duration::from_secs(10), drift, Duration::from_millis(50));
/// assert!(safe.is_safe(Instant::from_millis(14_945)));
/// assert!(!safe.is_safe(Instant::from_millis(14_947))); // 10 s - 4 ms of drift - 50 ms of margin
/// ```
///
/// # Why it is safe
///
/// Let the speed of both clocks be between `1 - r` and `1 + r`. The lock service starts to count
/// the time to live `T` after the request was sent, at true time `s`. Its clock may be fast, so it
/// frees the lease at `s + T / (1 + r)` or later. The holder's clock may be slow, so when it has
/// counted `d`, it is `s + d / (1 - r)` or earlier. The holder always stops first if
///
/// ```text
/// d <= T * (1 - r) / (1 + r)
/// ```
///
/// The `margin` is subtracted from that, for the time between a check and the write. The bound is
/// tight: if the clocks are one percent worse than `r`, there can be two holders. (See D. Ongaro,
/// "Consensus: Bridging Theory and Practice", 2014, section 6.4.1, and C. Gray and D. Cheriton,
/// "Leases", SOSP 1989.)
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct SafeUntil {
    sent_at: Instant,
    deadline: Instant,
}

impl SafeUntil {
    /// The deadline for a lease that was acquired or renewed.
    ///
    /// - `sent_at`: when the request was sent, on the holder's clock. The clock must count the time
    ///   in which the machine sleeps.
    /// - `ttl`: [`Grant::remaining`](crate::Grant::remaining) of the answer. After a retry this is
    ///   less than the requested time to live, which must not be used then.
    /// - `drift`: how wrong the speed of either clock can be.
    /// - `margin`: the longest time between a check and the write at the resource, plus the
    ///   resolution of the clock if it is coarse.
    pub fn new(sent_at: Instant, ttl: Duration, drift: Drift, margin: Duration) -> Self {
        let safe = drift.at_least(ttl).saturating_sub(margin);
        Self {
            sent_at,
            deadline: sent_at.saturating_add(safe),
        }
    }

    /// The deadline for *starting* an operation that takes up to `op_margin` longer than the
    /// margin.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{Drift, SafeUntil};
    ///
    /// let second = Duration::from_secs(1);
    /// let safe = SafeUntil::new(Instant::ORIGIN, 10 * second, Drift::NONE, Duration::ZERO);
    /// let late = Instant::from_millis(8_500);
    /// assert!(safe.is_safe(late)); // for a write
    /// assert!(!safe.guarded(3 * second).is_safe(late)); // not for an upload of three seconds
    /// ```
    #[must_use]
    pub fn guarded(self, op_margin: Duration) -> Self {
        let deadline = self.deadline.saturating_sub(op_margin).max(self.sent_at);
        Self { deadline, ..self }
    }

    /// When the request was sent.
    pub const fn sent_at(&self) -> Instant {
        self.sent_at
    }

    /// Whether the holder may act at `now`, on the clock of `sent_at`. It may not if the clock has
    /// gone back to before `sent_at`.
    pub fn is_safe(&self, now: Instant) -> bool {
        self.sent_at <= now && now < self.deadline
    }

    /// The first instant at which the holder may not act. Equal to `sent_at` if drift and margin
    /// leave no time.
    pub const fn deadline(&self) -> Instant {
        self.deadline
    }

    /// For how long the holder may still act at `now`. Zero if it may not.
    pub fn remaining(&self, now: Instant) -> Duration {
        if self.is_safe(now) {
            self.deadline.since(now)
        } else {
            Duration::ZERO
        }
    }
}

impl fmt::Display for SafeUntil {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "safe until {}", self.deadline)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const MILLION: u128 = 1_000_000;

    fn ppm(drift: u32) -> Drift {
        Drift::from_ppm(drift).unwrap()
    }

    fn safe_nanos(ttl_nanos: u64, drift_ppm: u32) -> u128 {
        let ttl = Duration::from_nanos(ttl_nanos);
        let safe = SafeUntil::new(Instant::ORIGIN, ttl, ppm(drift_ppm), Duration::ZERO);
        u128::from(safe.deadline().as_nanos())
    }

    /// Whether a holder with a slow clock stops before a lock service with a fast clock frees the
    /// lease. Both clocks are wrong by `drift` parts per million. In true time:
    /// `d / (1 - r) <= T / (1 + r)`.
    fn holder_stops_first(safe_nanos: u128, ttl_nanos: u64, drift: u128) -> bool {
        safe_nanos * (MILLION + drift) <= u128::from(ttl_nanos) * (MILLION - drift)
    }

    proptest! {
        #[test]
        fn the_holder_stops_first_for_every_drift_within_the_bound(
            ttl in any::<u64>(), bound in 0..1_000_000_u32, part in 0..=100_u128
        ) {
            let actual = u128::from(bound) * part / 100;
            prop_assert!(holder_stops_first(safe_nanos(ttl, bound), ttl, actual));
        }

        #[test]
        fn the_bound_is_tight(
            ttl in 1_000_000_000..3_600_000_000_000_u64, bound in 100..100_000_u32
        ) {
            // With clocks that are one percent worse than the bound it is not safe.
            let worse = u128::from(bound) * 101 / 100 + 1;
            prop_assert!(!holder_stops_first(safe_nanos(ttl, bound), ttl, worse));
        }

        #[test]
        fn no_input_panics_and_no_deadline_is_later_than_the_lease(
            sent in any::<u64>(), secs in any::<u64>(), nanos in 0..1_000_000_000_u32,
            drift in 0..1_000_000_u32, margin in any::<u64>(), now in any::<u64>(),
            operation in any::<u64>(),
        ) {
            let sent = Instant::from_nanos(sent);
            let ttl = Duration::new(secs, nanos);
            let safe = SafeUntil::new(sent, ttl, ppm(drift), Duration::from_nanos(margin));
            prop_assert!(safe.deadline() >= sent);
            prop_assert!(safe.deadline() <= sent.saturating_add(ttl));
            let now = Instant::from_nanos(now);
            prop_assert_eq!(safe.is_safe(now), safe.remaining(now) > Duration::ZERO);
            // An operation may start exactly when more time is left than it takes.
            let operation = Duration::from_nanos(operation);
            prop_assert_eq!(safe.guarded(operation).is_safe(now), safe.remaining(now) > operation);
        }
    }

    #[test]
    fn a_margin_or_a_drift_that_leaves_nothing_is_never_safe() {
        let sent = Instant::from_millis(100);
        let second = Duration::from_secs(1);
        for safe in [
            SafeUntil::new(sent, second, Drift::NONE, second),
            SafeUntil::new(sent, Duration::ZERO, Drift::NONE, Duration::ZERO),
            SafeUntil::new(sent, Duration::from_nanos(2), ppm(999_999), Duration::ZERO),
        ] {
            assert_eq!(safe.deadline(), sent);
            assert!(!safe.is_safe(sent));
        }
    }

    #[test]
    fn a_clock_that_went_back_is_not_safe() {
        let sent = Instant::from_millis(100);
        let safe = SafeUntil::new(sent, Duration::from_secs(1), Drift::NONE, Duration::ZERO);
        assert!(!safe.is_safe(Instant::from_millis(99)));
        assert!(safe.is_safe(sent));
    }
}
