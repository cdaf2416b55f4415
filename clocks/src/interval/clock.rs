//! A clock that knows how wrong it can be.

use core::time::Duration;

use super::{DriftRate, TimeInterval};
use crate::{Instant, WallTime};

/// A clock that returns an interval which contains the true time, in the manner of Google's
/// TrueTime (Corbett et al., "Spanner: Google's Globally-Distributed Database", OSDI 2012, §3).
///
/// A time daemon or a `TimeSynchroniser` passes the current time interval to
/// [`synchronise`](Self::synchronise) now and then. In between, the clock counts on with the
/// machine's monotonic clock, and the interval grows by the [`DriftRate`]. Its answers are right
/// if:
///
/// - the intervals that it was told were right;
/// - the monotonic clock drifts by at most the drift rate, and **counts suspended time**, as
///   [`SystemClock`](crate#features) does on Linux. Otherwise the clock is an hour off after an
///   hour of sleep;
/// - the monotonic clock has a fine resolution. If it ticks every 15 ms, widen the intervals that
///   you pass by 15 ms on both sides.
///
/// If a new interval contradicts the clock, one of these does not hold, and `synchronise` fails
/// with [`Disagreement`].
///
/// Without new intervals, the clock is **free running**: right, but less exact every second. When
/// its error exceeds the configured maximum, it is **unsynchronised** and returns an error.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockStatus, DriftRate, Instant, IntervalClock, TimeInterval, WallTime};
///
/// let drift = DriftRate::from_ppm(200).expect("less than 100 %");
/// let mut clock = IntervalClock::new(drift)
///     .with_free_running_after(Duration::from_secs(30))
///     .with_max_error(Duration::from_millis(100));
/// assert!(clock.now(Instant::ORIGIN).is_err());
///
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// clock.synchronise(Instant::ORIGIN, TimeInterval::around(noon, Duration::from_millis(1)))?;
/// let later = clock.now(Instant::from_millis(20_000))?;
/// assert_eq!(later, TimeInterval::around(
///     noon.saturating_add(Duration::from_secs(20)),
///     Duration::from_millis(1 + 4),
/// ));
/// assert_eq!(clock.status(Instant::from_millis(40_000)), ClockStatus::FreeRunning);
/// assert_eq!(clock.status(Instant::from_millis(900_000)), ClockStatus::Unsynchronised);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct IntervalClock {
    drift: DriftRate,
    free_running_after: Duration,
    max_error: Duration,
    /// The interval that contained the true time at an instant.
    known: Option<(Instant, TimeInterval)>,
}

/// How reliable an [`IntervalClock`] is.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ClockStatus {
    /// Synchronised recently.
    Synchronised,
    /// Not synchronised for a while. Answers are right, but become less exact.
    FreeRunning,
    /// Never synchronised, or the error exceeds the maximum. [`IntervalClock::now`] fails.
    Unsynchronised,
}

/// # Starting
impl IntervalClock {
    /// Creates a clock that does not know the time yet. `drift` limits how wrong the speed of the
    /// monotonic clock is.
    ///
    /// By default, the clock is free running after 60 seconds without synchronisation, and its
    /// error is unlimited.
    pub const fn new(drift: DriftRate) -> Self {
        Self {
            drift,
            free_running_after: Duration::from_secs(60),
            max_error: Duration::MAX,
            known: None,
        }
    }

    /// Sets after how much time without synchronisation the clock is free running. Default: 60
    /// seconds.
    #[must_use]
    pub const fn with_free_running_after(mut self, after: Duration) -> Self {
        self.free_running_after = after;
        self
    }

    /// Sets the maximum error, which is half the width of the interval. Beyond it,
    /// [`now`](Self::now) fails. Default: unlimited.
    #[must_use]
    pub const fn with_max_error(mut self, max_error: Duration) -> Self {
        self.max_error = max_error;
        self
    }
}

/// # Setting and reading the time
impl IntervalClock {
    /// Tells the clock that the true time was within `interval` at the instant `at`.
    ///
    /// The clock keeps the intersection with what it already knows, so its interval never becomes
    /// wider, and `earliest` never goes back. `at` may be earlier than in the last call.
    ///
    /// # Errors
    ///
    /// [`Disagreement`] if the two exclude each other. The clock is unchanged. Find out which is
    /// wrong; if it is this clock, call [`step`](Self::step).
    pub fn synchronise(&mut self, at: Instant, interval: TimeInterval) -> Result<(), Disagreement> {
        let Some((last, known)) = self.known else {
            self.step(at, interval);
            return Ok(());
        };
        // Compare at the later instant. Carrying an interval back and forward would widen it by the
        // drift twice.
        let later = last.max(at);
        let ours = self.carry(known, last, later);
        let Some(both) = ours.intersect(self.carry(interval, at, later)) else {
            return Err(Disagreement {
                at,
                ours: self.carry(known, last, at),
                theirs: interval,
            });
        };
        self.known = Some((later, both));
        Ok(())
    }

    /// Replaces what the clock knows. Its answers may jump forward or back.
    pub const fn step(&mut self, at: Instant, interval: TimeInterval) {
        self.known = Some((at, interval));
    }

    /// The interval that contains the true time at the instant `now`.
    ///
    /// # Errors
    ///
    /// [`NotSynchronised`] if the clock was never synchronised or its error exceeds the maximum.
    pub fn now(&self, now: Instant) -> Result<TimeInterval, NotSynchronised> {
        let (at, known) = self.known.ok_or(NotSynchronised::Never)?;
        let interval = self.carry(known, at, now);
        // Not the width of `interval`, which is cut off at the first and last date.
        let off = self.drift.over(now.since(at).saturating_add(at.since(now)));
        let error = half(known.width().saturating_add(off).saturating_add(off));
        if error > self.max_error {
            let limit = self.max_error;
            return Err(NotSynchronised::TooWide { error, limit });
        }
        Ok(interval)
    }

    /// How reliable the clock is at the instant `now`.
    pub fn status(&self, now: Instant) -> ClockStatus {
        match (self.now(now), self.known) {
            (Ok(_), Some((at, _))) if now.since(at) <= self.free_running_after => {
                ClockStatus::Synchronised
            }
            (Ok(_), _) => ClockStatus::FreeRunning,
            (Err(_), _) => ClockStatus::Unsynchronised,
        }
    }

    /// The first instant at which `earliest` is later than `date`, if the clock is not synchronised
    /// again until then. Returns `None` if the clock was never synchronised, or if `date` is
    /// [`WallTime::MAX`].
    pub fn past(&self, date: WallTime) -> Option<Instant> {
        let (at, known) = self.known.filter(|_| date < WallTime::MAX)?;
        if known.earliest() > date {
            // An earlier instant may do as well, but `at` is good enough.
            return Some(at);
        }
        let missing = date
            .since(known.earliest())
            .saturating_add(Duration::from_nanos(1));
        Some(at.saturating_add(self.drift.until_certain(missing)))
    }

    /// The limit on how wrong the speed of the monotonic clock is.
    pub const fn drift(&self) -> DriftRate {
        self.drift
    }

    /// Moves an interval from one instant to another, and widens it by the drift.
    fn carry(&self, interval: TimeInterval, from: Instant, to: Instant) -> TimeInterval {
        // One of `passed` and `back` is zero, and each is at least as large as its drift.
        let passed = to.since(from);
        let back = from.since(to);
        let off = self.drift.over(passed);
        let off_back = self.drift.over(back);
        let earliest = interval
            .earliest()
            .saturating_add(passed.saturating_sub(off))
            .saturating_sub(back.saturating_add(off_back));
        let latest = interval
            .latest()
            .saturating_add(passed.saturating_add(off))
            .saturating_sub(back.saturating_sub(off_back));
        // `earliest` moves by at most as much as `latest`, so they stay in order.
        TimeInterval::new(earliest, latest).unwrap_or(TimeInterval::ALWAYS)
    }
}

/// Half of the duration, rounded up.
fn half(span: Duration) -> Duration {
    span / 2 + Duration::from_nanos(u64::from(span.subsec_nanos() % 2))
}

/// An [`IntervalClock`] does not know the time exactly enough.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum NotSynchronised {
    /// The clock was never told the time.
    #[error("the clock was never synchronised")]
    Never,
    /// The clock was not synchronised for too long.
    #[error("the clock may be off by {error:?}, and the limit is {limit:?}: synchronise it")]
    TooWide { error: Duration, limit: Duration },
}

/// An interval clock was told a time that contradicts what it knows. The clock is unchanged.
///
/// Either this time is wrong, or an earlier one, or the monotonic clock drifts by more than its
/// [`DriftRate`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[error(
    "the clock disagrees with a time source by {:?}: at {at} the source says {theirs}, and the \
     clock {ours}; the source is wrong, or the clock drifts by more than its limit",
    self.distance()
)]
#[non_exhaustive]
pub struct Disagreement {
    /// The instant that both intervals refer to.
    pub at: Instant,
    /// The true time according to the clock.
    pub ours: TimeInterval,
    /// The true time according to the source.
    pub theirs: TimeInterval,
}

impl Disagreement {
    /// The gap between the two intervals.
    pub const fn distance(&self) -> Duration {
        let ahead = self.theirs.earliest().since(self.ours.latest());
        let behind = self.ours.earliest().since(self.theirs.latest());
        ahead.saturating_add(behind)
    }
}
