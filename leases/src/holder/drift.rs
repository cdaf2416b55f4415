//! How wrong the speed of a clock can be.

use core::fmt;
use core::time::Duration;

const MILLION: u128 = 1_000_000;

/// A bound on how wrong the speed of a clock is, in parts per million (ppm).
///
/// The lock service and the holder measure the same lease with different clocks. This bound is the
/// only assumption about time that leases make. For a bound `r`, while the other clock counts `T`,
///
/// - this clock counts **at least** `T (1 - r) / (1 + r)`: [`at_least`](Self::at_least). A holder
///   may act for this long ([`SafeUntil`](crate::SafeUntil)).
/// - this clock counts **at most** `T (1 + r) / (1 - r)`: [`at_most`](Self::at_most). An
///   [`Observer`](crate::Observer) has to wait for this long.
///
/// | clock | bound |
/// |---|---|
/// | a quartz crystal that is never adjusted: wrong by 20 to 50 ppm, or 100 ppm if it is hot or old | [`QUARTZ`](Self::QUARTZ), 100 ppm |
/// | the same with NTP, which slews it by up to 500 ppm (on Linux also the monotonic clock) | [`SLEWED`](Self::SLEWED), 600 ppm |
/// | `chronyd`, which slews by up to `maxslewrate` (default: 83,333 ppm) | [`DEFAULT`](Self::DEFAULT), 10 % |
/// | a virtual machine | as its host |
///
/// If in doubt, use [`DEFAULT`](Self::DEFAULT). A holder may then act for 8.2 s of a lease of 10 s.
/// With a bound that is too small there can be two holders.
///
/// A pause is not drift. If the clock does not count the time in which the machine sleeps, no bound
/// is large enough.
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::Drift;
///
/// let drift = Drift::from_ppm(200).expect("less than 100 %");
/// let ttl = Duration::from_secs(10);
/// assert_eq!(drift.at_least(ttl), Duration::from_nanos(9_996_000_799));
/// assert_eq!(drift.at_most(ttl), Duration::from_nanos(10_004_000_801));
/// assert_eq!(Drift::from_ppm(1_000_000), None);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Drift {
    ppm: u32,
}

impl Drift {
    /// Clocks that any common NTP client adjusts: 10 %, because `chronyd` slews by up to 8.3 %.
    pub const DEFAULT: Self = Self { ppm: 100_000 };
    /// Clocks without drift, for tests.
    pub const NONE: Self = Self { ppm: 0 };
    /// Quartz crystals that are never adjusted: 100 ppm.
    pub const QUARTZ: Self = Self { ppm: 100 };
    /// Quartz crystals that NTP slews by up to 500 ppm: 600 ppm.
    pub const SLEWED: Self = Self { ppm: 600 };

    /// Returns `None` for a million or more: such a clock could stand still.
    pub const fn from_ppm(ppm: u32) -> Option<Self> {
        if ppm as u128 >= MILLION {
            return None;
        }
        Some(Self { ppm })
    }

    #[allow(missing_docs)]
    pub const fn as_ppm(self) -> u32 {
        self.ppm
    }

    /// The least that one clock counts while the other counts `span`. Rounded down.
    pub fn at_least(self, span: Duration) -> Duration {
        let Speeds { slow, fast } = self.speeds();
        // 2^64 seconds in nanoseconds, times two million, is below 2^115: nothing overflows.
        from_nanos(span.as_nanos() * slow / fast)
    }

    /// The most that one clock counts while the other counts `span`. Rounded up.
    pub fn at_most(self, span: Duration) -> Duration {
        let Speeds { slow, fast } = self.speeds();
        from_nanos((span.as_nanos() * fast).div_ceil(slow))
    }

    fn speeds(self) -> Speeds {
        let ppm = u128::from(self.ppm);
        Speeds {
            slow: MILLION - ppm,
            fast: MILLION + ppm,
        }
    }
}

/// What the slowest and the fastest clock count in a million nanoseconds.
struct Speeds {
    /// Never zero.
    slow: u128,
    fast: u128,
}

impl fmt::Display for Drift {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ppm", self.ppm)
    }
}

fn from_nanos(nanos: u128) -> Duration {
    const BILLION: u128 = 1_000_000_000;
    match u64::try_from(nanos / BILLION) {
        // The remainder is less than a billion.
        Ok(seconds) => Duration::new(seconds, (nanos % BILLION) as u32),
        Err(_) => Duration::MAX,
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_span_panics_and_the_two_enclose_it(
            secs in any::<u64>(), nanos in 0..1_000_000_000_u32, ppm in 0..1_000_000_u32,
        ) {
            let drift = Drift::from_ppm(ppm).unwrap();
            let span = Duration::new(secs, nanos);
            prop_assert!(drift.at_least(span) <= span && span <= drift.at_most(span));
            // A holder may act for the first time, and an observer waits for the second.
            let waited = drift.at_most(span);
            if waited < Duration::MAX {
                prop_assert!(drift.at_least(waited) >= span);
            }
        }
    }
}
