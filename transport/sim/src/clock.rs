//! A node's local clock.

use core::time::Duration;

use quorate_clocks::Instant;

const MILLION: u64 = 1_000_000;

/// A node's local clock. It converts the time of the world to the time that the clock shows, and
/// back.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_sim::Clock;
///
/// // One second ahead, and 0.1 % too fast.
/// let clock = Clock::new(Duration::from_secs(1), 1_000);
/// assert_eq!(clock.at(Instant::from_millis(10_000)), Instant::from_millis(11_010));
/// // So a timer of this node fires too early.
/// assert_eq!(clock.when(Instant::from_millis(11_010)), Instant::from_millis(10_000));
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Clock {
    /// The time of the world when the clock was last set.
    since: Instant,
    /// The time that the clock showed then.
    shown: Instant,
    /// Nanoseconds that the clock advances in a million real nanoseconds. 0 while it is frozen.
    rate: u32,
}

impl Clock {
    /// A clock that shows `offset` at the start of the world and gains `drift_ppm` nanoseconds in a
    /// million. The clock always advances: a `drift_ppm` of -1,000,000 or less counts as -999,999.
    pub fn new(offset: Duration, drift_ppm: i32) -> Self {
        Self {
            since: Instant::ORIGIN,
            shown: Instant::ORIGIN + offset,
            rate: 1_000_000_u32.saturating_add_signed(drift_ppm).max(1),
        }
    }

    /// The time that the clock shows at the time `real` of the world. Before the clock was last
    /// set, the result is the time to which it was set.
    pub fn at(&self, real: Instant) -> Instant {
        let passed = real.as_nanos().saturating_sub(self.since.as_nanos());
        let shown = match self.rate {
            // Most clocks have no drift. Skip the division.
            1_000_000 => passed,
            rate => scaled(passed, u64::from(rate), MILLION, 0),
        };
        Instant::from_nanos(self.shown.as_nanos().saturating_add(shown))
    }

    /// The first time of the world at which the clock shows `local` or later. [`Instant::MAX`] if
    /// it is frozen before that.
    pub fn when(&self, local: Instant) -> Instant {
        let ahead = local.as_nanos().saturating_sub(self.shown.as_nanos());
        let takes = match (ahead, u64::from(self.rate)) {
            (0, _) => 0,
            (_, 0) => return Instant::MAX,
            (_, MILLION) => ahead,
            // Round up, because the clock must have reached `local`.
            (_, rate) => scaled(ahead, MILLION, rate, rate - 1),
        };
        Instant::from_nanos(self.since.as_nanos().saturating_add(takes))
    }

    /// The same clock, set to show `shown` at the time `real` of the world. Its rate does not
    /// change.
    ///
    /// ```
    /// use quorate_clocks::Instant;
    /// use quorate_sim::Clock;
    ///
    /// let noon = Instant::from_millis(50_000);
    /// let clock = Clock::new(Default::default(), 0).set(noon, Instant::from_millis(20_000));
    /// assert_eq!(clock.at(Instant::from_millis(51_000)), Instant::from_millis(21_000));
    /// ```
    #[must_use]
    pub const fn set(self, real: Instant, shown: Instant) -> Self {
        Self {
            since: real,
            shown,
            rate: self.rate,
        }
    }

    /// The same clock, frozen from the time `real` of the world on.
    ///
    /// ```
    /// use quorate_clocks::Instant;
    /// use quorate_sim::Clock;
    ///
    /// let clock = Clock::new(Default::default(), 0).frozen(Instant::from_millis(7));
    /// assert_eq!(clock.at(Instant::from_millis(9_000)), Instant::from_millis(7));
    /// ```
    #[must_use]
    pub fn frozen(self, real: Instant) -> Self {
        Self {
            rate: 0,
            ..self.set(real, self.at(real))
        }
    }
}

/// `(number * by + more) / per`, rounded down and limited to [`u64::MAX`]. `per` must not be zero.
pub(crate) fn scaled(number: u64, by: u64, per: u64, more: u64) -> u64 {
    // A 128-bit division is slow and rarely needed.
    let narrow = number
        .checked_mul(by)
        .and_then(|product| product.checked_add(more));
    match narrow {
        Some(sum) => sum / per,
        None => {
            let sum = u128::from(number) * u128::from(by) + u128::from(more);
            u64::try_from(sum / u128::from(per)).unwrap_or(u64::MAX)
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// A timer fires when its clock shows the time, and not a nanosecond earlier.
        #[test]
        fn when_is_the_first_time_of_at(
            offset in 0..u64::MAX / 8,
            drift in -900_000..900_000_i32,
            // A slow clock takes ten times as long, which must not overflow.
            local in 0..u64::MAX / 16,
        ) {
            let clock = Clock::new(Duration::from_nanos(offset), drift);
            let local = Instant::from_nanos(local);
            let real = clock.when(local);
            prop_assert!(clock.at(real) >= local);
            if real > Instant::ORIGIN {
                let before = Instant::from_nanos(real.as_nanos() - 1);
                prop_assert!(clock.at(before) < local);
            }
        }

        #[test]
        fn a_clock_never_panics_and_never_goes_back(
            offset in any::<u64>(),
            drift in any::<i32>(),
            early in any::<u64>(),
            late in any::<u64>(),
        ) {
            let clock = Clock::new(Duration::from_nanos(offset), drift);
            let (early, late) = (early.min(late), early.max(late));
            prop_assert!(clock.at(Instant::from_nanos(early)) <= clock.at(Instant::from_nanos(late)));
            clock.when(Instant::from_nanos(late));
        }
    }
}
