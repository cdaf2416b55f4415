//! The date and time that a machine's clock shows.

use core::fmt;
use core::time::Duration;

use crate::instant::nanos;

/// The date that a machine's wall clock shows: nanoseconds since 1970-01-01T00:00:00Z.
///
/// A wall clock may jump forward or back at any moment, and two machines never agree on the time.
/// Use it for dates that people read, and as the input of a [`HybridClock`](crate::HybridClock). Do
/// not use it for timeouts, or to decide which of two writes came last. [`Instant`](crate::Instant)
/// is for timeouts, and the two types do not mix:
///
/// ```compile_fail
/// use quorate_clocks::{Instant, WallTime};
///
/// let started = Instant::from_millis(5);
/// let _ = started.since(WallTime::from_millis(1)); // the types differ
/// ```
///
/// The range ends in the year 2554, and dates before 1970 become 1970. All operations saturate and
/// never panic.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::WallTime;
///
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// let later = noon.saturating_add(Duration::from_secs(3));
/// assert_eq!(later.since(noon), Duration::from_secs(3));
/// assert_eq!(noon.since(later), Duration::ZERO);
/// assert_eq!(noon.to_string(), "1700000000.000000000 s since 1970");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct WallTime(u64);

impl WallTime {
    /// The start of 1970, UTC.
    pub const UNIX_EPOCH: Self = Self(0);
    /// The last date, in the year 2554.
    pub const MAX: Self = Self(u64::MAX);

    /// The date `nanos` nanoseconds after the start of 1970.
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// The date `millis` milliseconds after the start of 1970, or [`Self::MAX`].
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since the start of 1970.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// Milliseconds since the start of 1970, rounded down. They always fit the 48 bits of a
    /// [`HybridStamp`](crate::HybridStamp).
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Adds a duration. The result is at most [`Self::MAX`].
    pub fn saturating_add(self, by: Duration) -> Self {
        Self(self.0.saturating_add(nanos(by)))
    }

    /// Subtracts a duration. The result is at least [`Self::UNIX_EPOCH`].
    pub fn saturating_sub(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(nanos(by)))
    }

    /// The time from `earlier` to this date, or zero if `earlier` is the later one.
    ///
    /// If the clock was set in between, this is not the time that passed.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for WallTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}.{:09} s since 1970",
            self.0 / 1_000_000_000,
            self.0 % 1_000_000_000
        )
    }
}

/// Dates before 1970 become 1970, and dates after 2554 become [`WallTime::MAX`].
#[cfg(feature = "std")]
impl From<std::time::SystemTime> for WallTime {
    fn from(time: std::time::SystemTime) -> Self {
        let since_epoch = time.duration_since(std::time::SystemTime::UNIX_EPOCH);
        Self(nanos(since_epoch.unwrap_or(Duration::ZERO)))
    }
}

#[cfg(feature = "std")]
impl From<WallTime> for std::time::SystemTime {
    fn from(time: WallTime) -> Self {
        Self::UNIX_EPOCH + Duration::from_nanos(time.0)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn arithmetic_saturates_at_both_ends() {
        assert_eq!(
            WallTime::MAX.saturating_add(Duration::from_secs(1)),
            WallTime::MAX
        );
        assert_eq!(
            WallTime::UNIX_EPOCH.saturating_sub(Duration::MAX),
            WallTime::UNIX_EPOCH
        );
        assert_eq!(WallTime::from_millis(u64::MAX), WallTime::MAX);
        assert_eq!(WallTime::UNIX_EPOCH.since(WallTime::MAX), Duration::ZERO);
    }

    #[test]
    fn the_last_date_fits_the_milliseconds_of_a_hybrid_stamp() {
        assert!(WallTime::MAX.as_millis() < 1 << 48);
    }

    #[cfg(feature = "std")]
    #[test]
    fn a_date_goes_to_the_standard_library_and_back() {
        for time in [
            WallTime::UNIX_EPOCH,
            WallTime::from_millis(1_700_000_000_000),
            WallTime::MAX,
        ] {
            // Windows counts in steps of 100 ns.
            let back = WallTime::from(std::time::SystemTime::from(time));
            assert!(time.since(back) < Duration::from_nanos(100));
        }
    }

    #[cfg(feature = "std")]
    #[test]
    fn a_date_before_1970_is_told_as_1970() {
        let epoch = std::time::SystemTime::UNIX_EPOCH;
        assert_eq!(
            WallTime::from(epoch - Duration::from_secs(9)),
            WallTime::UNIX_EPOCH
        );
        assert_eq!(
            WallTime::from(epoch + Duration::from_millis(9)),
            WallTime::from_millis(9)
        );
    }
}
