//! Points on a monotonic clock.

use core::fmt;
use core::time::Duration;

/// A point on a monotonic clock: nanoseconds since an origin that the caller picks.
///
/// Use it for timeouts, deadlines and time spans. Only compare instants of the same clock. The
/// origin is usually the start of the process, or zero in a simulation. It cannot be converted to a
/// date: use [`WallTime`](crate::WallTime) for that.
///
/// The range is 584 years. All operations saturate and never panic.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
///
/// let start = Instant::from_nanos(1_000);
/// let later = start + Duration::from_nanos(500);
/// assert_eq!(later.since(start), Duration::from_nanos(500));
/// // If `earlier` is the later of the two, the result is zero.
/// assert_eq!(start.since(later), Duration::ZERO);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct Instant(u64);

impl Instant {
    /// The origin: zero nanoseconds.
    pub const ORIGIN: Self = Self(0);
    /// The last instant, 584 years after the origin.
    pub const MAX: Self = Self(u64::MAX);

    /// The instant `nanos` nanoseconds after the origin.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The instant `millis` milliseconds after the origin, or [`Self::MAX`].
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since the origin.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Milliseconds since the origin, rounded down.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Adds a duration. The result is at most [`Self::MAX`].
    pub fn saturating_add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(nanos(by)))
    }

    /// Subtracts a duration. The result is at least [`Self::ORIGIN`].
    pub fn saturating_sub(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(by)))
    }

    /// The time from `earlier` to this instant, or zero if `earlier` is the later one.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl core::ops::Add<Duration> for Instant {
    type Output = Self;

    /// Like [`Instant::saturating_add`].
    fn add(self, by: Duration) -> Self {
        self.saturating_add(by)
    }
}

impl fmt::Display for Instant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:06}s",
            self.0 / 1_000_000_000,
            self.0 / 1_000 % 1_000_000
        )
    }
}

/// The duration in nanoseconds, at most `u64::MAX`.
#[inline]
pub fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates_at_both_ends() {
        assert_eq!(Instant::MAX + Duration::MAX, Instant::MAX);
        assert_eq!(
            Instant::ORIGIN.saturating_sub(Duration::MAX),
            Instant::ORIGIN
        );
        assert_eq!(Instant::from_millis(u64::MAX), Instant::MAX);
        assert_eq!(Instant::from_nanos(7_999_999).as_millis(), 7);
        assert_eq!(Instant::ORIGIN.since(Instant::MAX), Duration::ZERO);
    }

    #[test]
    fn display_is_seconds_with_microseconds() {
        extern crate alloc;
        assert_eq!(
            alloc::format!("{}", Instant::from_nanos(1_500_042_000)),
            "1.500042s"
        );
    }
}
