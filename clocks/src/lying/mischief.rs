//! Random faults from a seed.

use core::time::Duration;

use super::{ClockFault, Hands, LyingClock};
use crate::instant::nanos;
use crate::{DriftRate, Instant, SplitMix64, WallTime};

/// Which random faults the clocks of [`LyingClocks::seeded`](crate::LyingClocks::seeded) have. By
/// default, none.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockMischief, DriftRate, Hands};
///
/// // Bad clocks that a time daemon corrects, as hybrid clocks assume.
/// let disciplined = ClockMischief::new()
///     .with_drift(DriftRate::from_ppm(200).expect("less than 100 %"))
///     .with_steps(Duration::from_secs(3_600))
///     .with_wall_within(Duration::from_millis(50));
/// // The wall clock may show any date, and the machine may be paused.
/// let wild = ClockMischief::new()
///     .with_steps(Duration::from_secs(1_000_000))
///     .with_freezes(Hands::Both, Duration::from_secs(60));
/// assert_ne!(disciplined, wild);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct ClockMischief {
    every: Duration,
    skew: Duration,
    drift: DriftRate,
    steps: Duration,
    freezes: Option<(Hands, Duration)>,
    wall_within: Duration,
    resolution: Duration,
}

impl Default for ClockMischief {
    fn default() -> Self {
        Self::new()
    }
}

impl ClockMischief {
    /// No faults.
    pub const fn new() -> Self {
        Self {
            every: Duration::from_secs(10),
            skew: Duration::ZERO,
            drift: DriftRate::NONE,
            steps: Duration::ZERO,
            freezes: None,
            wall_within: Duration::MAX,
            resolution: Duration::from_nanos(1),
        }
    }

    /// Sets the average time between two faults of a clock. Default: 10 seconds. At least a
    /// microsecond.
    #[must_use]
    pub fn with_every(mut self, every: Duration) -> Self {
        self.every = every.max(Duration::from_micros(1));
        self
    }

    /// Sets the largest error of the wall clocks at the start. Default: zero.
    #[must_use]
    pub const fn with_skew(mut self, skew: Duration) -> Self {
        self.skew = skew;
        self
    }

    /// Lets the speeds change within this drift rate. They are often exactly at its limit.
    /// Default: no drift.
    #[must_use]
    pub const fn with_drift(mut self, drift: DriftRate) -> Self {
        self.drift = drift;
        self
    }

    /// Lets the wall clocks jump forward and back by up to this much. Default: no jumps.
    #[must_use]
    pub const fn with_steps(mut self, steps: Duration) -> Self {
        self.steps = steps;
        self
    }

    /// Lets these clocks stop together for up to this long. Then each one continues from where it
    /// stopped, or catches up. Default: no stops.
    #[must_use]
    pub const fn with_freezes(mut self, hands: Hands, freezes: Duration) -> Self {
        self.freezes = Some((hands, freezes));
        self
    }

    /// Limits the error of the wall clocks, like [`LyingClock::with_wall_within`]. Default: no
    /// limit.
    #[must_use]
    pub const fn with_wall_within(mut self, error: Duration) -> Self {
        self.wall_within = error;
        self
    }

    /// Sets the resolution of the clocks, like [`LyingClock::with_resolution`]. Default: 1 ns.
    #[must_use]
    pub const fn with_resolution(mut self, resolution: Duration) -> Self {
        self.resolution = resolution;
        self
    }
}

/// An endless sequence of random faults for one clock.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct RandomFaults {
    mischief: ClockMischief,
    random: SplitMix64,
    /// The date of the next event, and the faults that end a freeze then. Without any, the event
    /// starts a random fault.
    next: Option<(WallTime, [Option<ClockFault>; 2])>,
}

impl RandomFaults {
    pub(super) fn new(mischief: ClockMischief, seed: u64, truth: WallTime) -> Self {
        let mut random_faults = Self {
            mischief,
            random: SplitMix64::new(seed),
            next: None,
        };
        random_faults.wait(truth);
        random_faults
    }

    /// The clock at the start.
    pub(super) fn first(&mut self, truth: WallTime) -> LyingClock {
        let now = Instant::from_nanos(self.random.below(1 << 50));
        let mut clock = LyingClock::new(truth)
            .with_now(truth, now)
            .with_resolution(self.mischief.resolution)
            .with_wall_within(self.mischief.wall_within);
        let skew = self.step(self.mischief.skew);
        let ppb = self.ppb();
        clock.strike(truth, skew);
        clock.strike(truth, ClockFault::Drift { ppb });
        clock
    }

    /// The date of the next event.
    pub(super) fn due(&self) -> Option<WallTime> {
        self.next.map(|(at, _)| at)
    }

    /// The faults of the event that is due.
    pub(super) fn take(&mut self) -> [Option<ClockFault>; 2] {
        let Some((at, faults)) = self.next.take() else {
            return [None; 2];
        };
        if faults[0].is_some() {
            // A stopped clock continues.
            self.wait(at);
            return faults;
        }
        let drifts = self.mischief.drift > DriftRate::NONE;
        let steps = self.mischief.steps > Duration::ZERO;
        let kinds = u64::from(drifts) + u64::from(steps) + 1;
        match (self.random.below(kinds), self.mischief.freezes) {
            (0, Some((hands, longest))) => {
                let length = self.span(longest);
                let end = |clock: Hands, catches_up| {
                    if catches_up {
                        ClockFault::CatchUp(clock)
                    } else {
                        ClockFault::Resume(clock)
                    }
                };
                let coins = self.random.next_u64();
                let ends = [
                    (hands.monotonic(), Hands::Monotonic, coins & 1 == 0),
                    (hands.wall(), Hands::Wall, coins & 2 == 0),
                ];
                let [first, second] =
                    ends.map(|(froze, clock, catches_up)| froze.then(|| end(clock, catches_up)));
                let ends = match first {
                    Some(_) => [first, second],
                    None => [second, None],
                };
                self.next = Some((at.saturating_add(length), ends));
                [Some(ClockFault::Freeze(hands)), None]
            }
            (1, _) if drifts => {
                self.wait(at);
                let ppb = self.ppb();
                [Some(ClockFault::Drift { ppb }), None]
            }
            (kind, _) if kind > 0 => {
                self.wait(at);
                [Some(self.step(self.mischief.steps)), None]
            }
            _ => {
                self.wait(at);
                [None; 2]
            }
        }
    }

    /// Chooses the date of the next fault. There is none if no faults are configured, or after the
    /// last date.
    fn wait(&mut self, from: WallTime) {
        let mean = self.mischief.every;
        let wait = self
            .span(mean.saturating_mul(2))
            .max(Duration::from_nanos(1));
        let at = from.saturating_add(wait);
        let quiet = self.mischief.drift == DriftRate::NONE
            && self.mischief.steps == Duration::ZERO
            && self.mischief.freezes.is_none();
        self.next = (!quiet && at > from).then_some((at, [None; 2]));
    }

    fn span(&mut self, most: Duration) -> Duration {
        Duration::from_nanos(self.random.below(nanos(most).saturating_add(1)))
    }

    fn step(&mut self, most: Duration) -> ClockFault {
        let by = self.span(most);
        match self.random.below(2) {
            0 => ClockFault::WallForward(by),
            _ => ClockFault::WallBack(by),
        }
    }

    /// A speed error within the drift rate: the slowest, the fastest, or a random one between them.
    fn ppb(&mut self) -> i32 {
        const BILLION: u64 = 1_000_000_000;
        let rate = u64::from(self.mischief.drift.as_ppb());
        // The rate is relative to what the clock counts, and the speed error to true time.
        let slowest = rate * BILLION / (BILLION + rate);
        let fastest = rate * BILLION / (BILLION - rate);
        let gain = match self.random.below(4) {
            0 => 0,
            1 => slowest + fastest,
            _ => self.random.below(slowest + fastest + 1),
        };
        // Both are below 2^61, because the rate is below a billion.
        let ppb = gain.cast_signed() - slowest.cast_signed();
        i32::try_from(ppb).unwrap_or(i32::MAX)
    }
}
