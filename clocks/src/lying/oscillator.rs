//! The reading of one simulated clock, as a function of the true time.

/// One in parts per billion.
const BILLION: i64 = 1_000_000_000;

/// A clock that counts nanoseconds at a constant speed between two faults. What it shows does not
/// depend on how often it is read.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Oscillator {
    /// The true time of the last fault.
    at: u64,
    /// What the clock showed then, in whole nanoseconds.
    shown: u64,
    /// The remainder of `shown`, in billionths of a nanosecond.
    part: u64,
    /// What the clock would have counted since it stopped, if it is stopped.
    missed: Option<u64>,
    /// The speed error in parts per billion of true time.
    ppb: i64,
    /// The speed error of the clock when it was slowest. At most 0.
    least_ppb: i64,
    /// The speed error of the clock when it was fastest. At least 0.
    most_ppb: i64,
    /// Whether it ever caught up after a stop. No speed error explains that.
    jumped: bool,
}

/// The time that a clock has counted.
struct Counted {
    nanos: u64,
    /// The remainder, in billionths of a nanosecond.
    part: u64,
}

impl Oscillator {
    pub(super) const fn new(at: u64, shown: u64) -> Self {
        Self {
            at,
            shown,
            part: 0,
            missed: None,
            ppb: 0,
            least_ppb: 0,
            most_ppb: 0,
            jumped: false,
        }
    }

    /// The reading at a true time. A time before the last fault counts as the time of that fault.
    pub(super) fn shows(&self, at: u64) -> u64 {
        match self.missed {
            Some(_) => self.shown,
            None => self.shown.saturating_add(self.counts(at).nanos),
        }
    }

    pub(super) fn set(&mut self, at: u64, shown: u64) {
        self.settle(at);
        self.shown = shown;
        // Setting a stopped clock also sets where it continues.
        self.missed = self.missed.map(|_| 0);
    }

    pub(super) fn drift(&mut self, at: u64, ppb: i32) {
        self.settle(at);
        self.ppb = i64::from(ppb).max(-BILLION);
    }

    pub(super) fn freeze(&mut self, at: u64) {
        self.settle(at);
        self.missed = self.missed.or(Some(0));
    }

    pub(super) fn resume(&mut self, at: u64) {
        self.settle(at);
        self.missed = None;
    }

    pub(super) fn catch_up(&mut self, at: u64) {
        self.settle(at);
        let missed = self.missed.take().unwrap_or(0);
        self.shown = self.shown.saturating_add(missed);
        self.jumped |= missed > 0;
    }

    /// The largest speed error that the clock ever had, in parts per billion of what it counts,
    /// rounded up. `None` if it stopped or jumped, or if the number does not fit.
    pub(super) fn kept(&self, at: u64) -> Option<u32> {
        let mut settled = self.clone();
        settled.settle(at);
        let off = |gained: i64| {
            let counted = u64::try_from(BILLION + gained).ok()?;
            // A slow clock counts less than true time, so its error is a larger part of what it
            // counts.
            let off = u128::from(gained.unsigned_abs()) * u128::from(BILLION.unsigned_abs());
            let off = (counted > 0).then(|| off.div_ceil(u128::from(counted)))?;
            u32::try_from(off).ok()
        };
        let off = off(settled.least_ppb)?.max(off(settled.most_ppb)?);
        (!settled.jumped).then_some(off)
    }

    /// Brings the fields up to a true time.
    fn settle(&mut self, at: u64) {
        if at <= self.at {
            return;
        }
        let Counted { nanos, part } = self.counts(at);
        self.at = at;
        self.part = part;
        let gained = match &mut self.missed {
            Some(missed) => {
                *missed = missed.saturating_add(nanos);
                -BILLION
            }
            None => {
                self.shown = self.shown.saturating_add(nanos);
                self.ppb
            }
        };
        self.least_ppb = self.least_ppb.min(gained);
        self.most_ppb = self.most_ppb.max(gained);
    }

    /// How much the clock counts up to a true time, and the remaining part of a nanosecond.
    fn counts(&self, at: u64) -> Counted {
        let passed = at.saturating_sub(self.at);
        // `ppb` is at least minus a billion, so this is not negative.
        let speed = (BILLION + self.ppb).unsigned_abs();
        let billion = u128::from(BILLION.unsigned_abs());
        let parts = u128::from(passed) * u128::from(speed) + u128::from(self.part);
        let nanos = u64::try_from(parts / billion).unwrap_or(u64::MAX);
        // The remainder is below a billion.
        let part = (parts % billion) as u64;
        Counted { nanos, part }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn it_counts_at_its_speed_from_where_it_is() {
        let mut oscillator = Oscillator::new(100, 7);
        oscillator.drift(100, 500_000_000);
        assert_eq!(
            [100, 101, 102, 110].map(|at| oscillator.shows(at)),
            [7, 8, 10, 22]
        );
        assert_eq!(oscillator.shows(0), 7, "an earlier time counts nothing");
        oscillator.drift(103, -500_000_000);
        // Half a nanosecond was left over.
        assert_eq!([103, 104, 106].map(|at| oscillator.shows(at)), [11, 12, 13]);
        oscillator.drift(104, i32::MIN);
        assert_eq!(oscillator.shows(u64::MAX), 12);
    }

    #[test]
    fn a_stopped_clock_continues_or_catches_up() {
        let mut frozen = Oscillator::new(0, 0);
        frozen.freeze(10);
        frozen.freeze(20);
        assert_eq!(frozen.shows(1_000), 10);
        let mut resumed = frozen.clone();
        resumed.resume(30);
        assert_eq!(resumed.shows(35), 15);
        frozen.catch_up(30);
        assert_eq!(frozen.shows(35), 35);
        assert_eq!((resumed.kept(35), frozen.kept(35)), (None, None));
        frozen.freeze(40);
        frozen.set(45, 1_000);
        frozen.catch_up(50);
        assert_eq!(frozen.shows(50), 1_005);
    }

    #[test]
    fn the_drift_rate_is_relative_to_the_counted_time() {
        let kept = |ppb| {
            let mut oscillator = Oscillator::new(0, 0);
            oscillator.drift(0, ppb);
            assert_eq!(oscillator.kept(0), Some(0), "it did not run yet");
            oscillator.kept(1)
        };
        assert_eq!(kept(0), Some(0));
        assert_eq!(kept(100_000_000), Some(90_909_091));
        assert_eq!(kept(-100_000_000), Some(111_111_112));
        assert_eq!(kept(1_000_000_000), Some(500_000_000));
        assert_eq!(kept(-1_000_000_000), None);
        assert_eq!(kept(-999_999_999), None);
    }

    proptest! {
        /// Reading or settling the clock in between changes nothing.
        #[test]
        fn it_is_one_line_however_often_it_is_settled(
            ppb in any::<i32>(), shown in any::<u64>(), at in any::<u64>(), between in any::<[u64; 3]>(),
        ) {
            let mut once = Oscillator::new(0, shown);
            once.drift(0, ppb);
            let mut often = once.clone();
            let mut between = between.map(|between| between.min(at));
            between.sort_unstable();
            for between in between {
                often.drift(between, ppb);
            }
            prop_assert_eq!(once.shows(at), often.shows(at));
            prop_assert!(once.shows(at) >= shown);
        }
    }
}
