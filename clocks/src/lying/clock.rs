//! The simulated clocks of one machine.

use core::time::Duration;

use super::oscillator::Oscillator;
use super::{ClockFault, Hands};
use crate::instant::nanos;
use crate::{DriftRate, Instant, WallTime};

/// The monotonic and the wall clock of a simulated machine, with the errors of real clocks.
///
/// A [`ManualClock`](crate::ManualClock) shows what a test sets. A lying clock shows what a machine
/// would show at a true date, after all [faults](ClockFault) that happened to it. It also knows
/// [how far off](Self::worst_wall_error) its wall clock has been, and [which drift
/// rate](Self::kept) its monotonic clock has kept. So a test can check whether the assumptions of
/// the tested code were true.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockFault, Hands, Instant, LyingClock, WallTime};
///
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// let after = |seconds| noon.saturating_add(Duration::from_secs(seconds));
/// let mut clock = LyingClock::new(noon);
///
/// // The crystal is 50 parts per million slow, and an operator sets the date.
/// clock.strike(noon, ClockFault::Drift { ppb: -50_000 });
/// clock.strike(after(100), ClockFault::WallForward(Duration::from_secs(60)));
/// let reading = clock.read(after(100));
/// assert_eq!(reading.now, Instant::from_millis(99_995));
/// assert_eq!(reading.wall, noon.saturating_add(Duration::from_millis(159_995)));
///
/// // The machine sleeps for an hour, which its monotonic clock does not count.
/// clock.strike(after(100), ClockFault::Freeze(Hands::Both));
/// clock.strike(after(3_700), ClockFault::Resume(Hands::Monotonic));
/// clock.strike(after(3_700), ClockFault::CatchUp(Hands::Wall));
/// assert_eq!(clock.read(after(3_700)).now, reading.now);
/// assert_eq!(clock.kept(after(3_700)), None);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct LyingClock {
    monotonic: Oscillator,
    wall: Oscillator,
    resolution: u64,
    wall_within: Duration,
    /// The largest error of the wall clock before the last fault.
    worst: Duration,
}

/// What the two clocks of a machine show at one moment.
///
/// ```
/// use quorate_clocks::{LyingClock, Instant, WallTime};
///
/// let reading = LyingClock::new(WallTime::from_millis(5)).read(WallTime::from_millis(7));
/// assert_eq!(reading.now, Instant::from_millis(2));
/// assert_eq!(reading.wall, WallTime::from_millis(7));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct ClockReading {
    /// The monotonic clock.
    pub now: Instant,
    pub wall: WallTime,
}

impl LyingClock {
    /// Creates correct clocks for a machine that starts at a true date. The monotonic clock starts
    /// at its origin.
    pub const fn new(truth: WallTime) -> Self {
        Self {
            monotonic: Oscillator::new(truth.as_nanos(), 0),
            wall: Oscillator::new(truth.as_nanos(), truth.as_nanos()),
            resolution: 1,
            wall_within: Duration::MAX,
            worst: Duration::ZERO,
        }
    }

    /// Sets the monotonic clock. Use different values for different machines, so that a test
    /// notices code that compares their instants.
    #[must_use]
    pub fn with_now(mut self, truth: WallTime, now: Instant) -> Self {
        self.monotonic.set(truth.as_nanos(), now.as_nanos());
        self
    }

    /// Sets the resolution of both clocks: they show multiples of it, rounded down. Default and
    /// minimum: 1 ns. Some systems tick every 15 ms.
    #[must_use]
    pub fn with_resolution(mut self, resolution: Duration) -> Self {
        self.resolution = nanos(resolution).max(1);
        self
    }

    /// Adds a time daemon that limits the error of the wall clock, whatever happens. A fault that
    /// would cause a larger error causes exactly this one. Default: no limit.
    #[must_use]
    pub const fn with_wall_within(mut self, error: Duration) -> Self {
        self.wall_within = error;
        self
    }

    /// Applies a fault at a true date. A date before the last fault counts as the date of that
    /// fault.
    pub fn strike(&mut self, truth: WallTime, fault: ClockFault) {
        self.worst = self.worst.max(self.wall_error(truth));
        let at = truth.as_nanos();
        let set = |clock: &mut Self, wall: WallTime| clock.wall.set(at, wall.as_nanos());
        let shown = WallTime::from_nanos(self.wall.shows(at));
        match fault {
            ClockFault::Drift { ppb } => {
                self.monotonic.drift(at, ppb);
                self.wall.drift(at, ppb);
            }
            ClockFault::WallForward(by) => set(self, shown.saturating_add(by)),
            ClockFault::WallBack(by) => set(self, shown.saturating_sub(by)),
            ClockFault::Freeze(hands) => self.each(hands, |oscillator| oscillator.freeze(at)),
            ClockFault::Resume(hands) => self.each(hands, |oscillator| oscillator.resume(at)),
            ClockFault::CatchUp(hands) => self.each(hands, |oscillator| oscillator.catch_up(at)),
        }
        let shown = WallTime::from_nanos(self.wall.shows(at));
        let within = self.bounded(truth, shown);
        if within != shown {
            // The time daemon sets the clock.
            set(self, within);
        }
        self.worst = self.worst.max(self.wall_error(truth));
    }

    /// What both clocks show at a true date.
    pub fn read(&self, truth: WallTime) -> ClockReading {
        let at = truth.as_nanos();
        let step = |shown: u64| shown - shown % self.resolution;
        let wall = WallTime::from_nanos(step(self.wall.shows(at)));
        ClockReading {
            now: Instant::from_nanos(step(self.monotonic.shows(at))),
            wall: self.bounded(truth, wall),
        }
    }

    /// The error of the wall clock at a true date.
    pub fn wall_error(&self, truth: WallTime) -> Duration {
        let wall = self.read(truth).wall;
        wall.since(truth).saturating_add(truth.since(wall))
    }

    /// The largest error of the wall clock up to a true date, plus its resolution. Includes moments
    /// when it was not read.
    pub fn worst_wall_error(&self, truth: WallTime) -> Duration {
        // The error changes linearly between two faults, so it is largest at one of them.
        let worst = self.worst.max(self.wall_error(truth));
        worst
            .saturating_add(self.resolution())
            .min(self.wall_within)
    }

    /// The smallest drift rate that the monotonic clock has kept up to a true date, over every time
    /// span.
    ///
    /// An [`IntervalClock`](crate::IntervalClock) with this rate or a higher one is right, if its
    /// inputs allow for the [resolution](Self::resolution). Returns `None` if no rate below 100 %
    /// is enough, because the clock stopped, jumped, or ran at half speed or less.
    ///
    /// The rate is relative to the time that the clock counts. A clock that is 10 % slow counts
    /// nine seconds in ten, so it is off by more than 11 % of what it counts.
    ///
    /// ```
    /// use quorate_clocks::{ClockFault, DriftRate, LyingClock, WallTime};
    ///
    /// let mut clock = LyingClock::new(WallTime::UNIX_EPOCH);
    /// clock.strike(WallTime::UNIX_EPOCH, ClockFault::Drift { ppb: -100_000_000 });
    /// assert_eq!(clock.kept(WallTime::from_millis(1)), DriftRate::from_ppb(111_111_112));
    /// ```
    pub fn kept(&self, truth: WallTime) -> Option<DriftRate> {
        DriftRate::from_ppb(self.monotonic.kept(truth.as_nanos())?)
    }

    /// The resolution of both clocks. A measured time span can be off by this much, in addition to
    /// the drift.
    pub const fn resolution(&self) -> Duration {
        Duration::from_nanos(self.resolution)
    }

    fn each(&mut self, hands: Hands, change: impl Fn(&mut Oscillator)) {
        if hands.monotonic() {
            change(&mut self.monotonic);
        }
        if hands.wall() {
            change(&mut self.wall);
        }
    }

    fn bounded(&self, truth: WallTime, wall: WallTime) -> WallTime {
        let least = truth.saturating_sub(self.wall_within);
        let most = truth.saturating_add(self.wall_within);
        wall.clamp(least, most)
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn date(seconds: u64) -> WallTime {
        WallTime::from_millis(1_700_000_000_000 + 1_000 * seconds)
    }

    #[test]
    fn only_the_wall_clock_is_set_and_the_worst_error_is_kept() {
        let mut clock = LyingClock::new(date(0));
        clock.strike(date(10), ClockFault::WallBack(SECOND * 3_600));
        assert_eq!(clock.read(date(10)).now, Instant::from_millis(10_000));
        assert_eq!(clock.wall_error(date(10)), SECOND * 3_600);
        clock.strike(date(20), ClockFault::WallForward(SECOND * 3_600));
        assert_eq!(clock.wall_error(date(20)), Duration::ZERO);
        let nano = Duration::from_nanos(1);
        assert_eq!(clock.worst_wall_error(date(30)), SECOND * 3_600 + nano);
        assert_eq!(clock.kept(date(30)), Some(DriftRate::NONE));
    }

    #[test]
    fn a_daemon_keeps_the_wall_clock_at_the_edge_of_what_is_allowed() {
        let mut clock = LyingClock::new(date(0)).with_wall_within(SECOND);
        clock.strike(date(5), ClockFault::WallForward(SECOND * 3_600));
        assert_eq!(clock.read(date(6)).wall, date(7));
        // The daemon set the clock, instead of only changing what is read.
        clock.strike(date(6), ClockFault::WallBack(SECOND * 2));
        assert_eq!(clock.read(date(6)).wall, date(5));
        clock.strike(date(6), ClockFault::Freeze(Hands::Wall));
        assert_eq!(clock.read(date(9)).wall, date(8));
        assert_eq!(clock.worst_wall_error(date(9)), SECOND);
    }

    #[test]
    fn a_coarse_clock_shows_multiples_of_its_resolution() {
        let step = Duration::from_millis(16);
        let clock = LyingClock::new(date(0)).with_resolution(step);
        assert_eq!(clock.read(date(1)).now, Instant::from_millis(992));
        assert!(clock.worst_wall_error(date(1)) >= step);
        let finest = LyingClock::new(date(0)).with_resolution(Duration::ZERO);
        assert_eq!(finest.resolution(), Duration::from_nanos(1));
    }

    fn faults() -> impl Strategy<Value = ClockFault> {
        let hands = prop_oneof![Just(Hands::Monotonic), Just(Hands::Wall), Just(Hands::Both)];
        let span = any::<u64>().prop_map(Duration::from_nanos);
        prop_oneof![
            any::<i32>().prop_map(|ppb| ClockFault::Drift { ppb }),
            span.clone().prop_map(ClockFault::WallForward),
            span.prop_map(ClockFault::WallBack),
            Just(ClockFault::WallForward(Duration::MAX)),
            hands.clone().prop_map(ClockFault::Freeze),
            hands.clone().prop_map(ClockFault::Resume),
            hands.prop_map(ClockFault::CatchUp),
        ]
    }

    proptest! {
        /// For any faults and dates, nothing panics, and the monotonic clock never goes back.
        #[test]
        fn monotonic_is_monotonic(
            truths in prop::collection::vec((any::<u64>(), faults()), 1..20),
            resolution in any::<u64>(),
        ) {
            let mut clock = LyingClock::new(WallTime::from_nanos(truths[0].0))
                .with_resolution(Duration::from_nanos(resolution));
            let mut truths = truths;
            truths.sort_by_key(|(truth, _)| *truth);
            let mut last = Instant::ORIGIN;
            for (truth, fault) in truths {
                let truth = WallTime::from_nanos(truth);
                prop_assert!(clock.read(truth).now >= last);
                last = clock.read(truth).now;
                clock.strike(truth, fault);
                prop_assert!(clock.read(truth).now >= last);
                last = clock.read(truth).now;
                clock.kept(truth);
                prop_assert!(clock.worst_wall_error(truth) >= clock.wall_error(truth));
            }
            // Dates that go back are harmless.
            clock.strike(WallTime::UNIX_EPOCH, ClockFault::Drift { ppb: 1 });
            clock.read(WallTime::UNIX_EPOCH);
        }
    }
}
