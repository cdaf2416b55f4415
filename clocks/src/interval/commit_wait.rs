//! Waits until a date is certainly past.

use super::{IntervalClock, NotSynchronised};
use crate::{Instant, WallTime};

/// Waits until a timestamp is in the past on every correct clock: Spanner's commit wait.
///
/// Stamp a write with the end of the current interval, and show it to nobody before that date is
/// past. Then every write that starts after this one became visible gets a larger stamp, even
/// without a message between the two (Corbett et al. 2012, §4.2.1, "Commit Wait"). The wait takes
/// about twice the clock's error.
///
/// This is a state machine without I/O. Call [`poll`](Self::poll) at the instant that it returns,
/// and after each synchronisation of the clock. The wait does not end while the clock is
/// unsynchronised.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{
///     CommitProgress, CommitWait, DriftRate, Instant, IntervalClock, TimeInterval, WallTime,
/// };
///
/// let mut clock = IntervalClock::new(DriftRate::NONE);
/// let noon = WallTime::from_millis(1_700_000_000_000);
/// clock.synchronise(Instant::ORIGIN, TimeInterval::around(noon, Duration::from_millis(4)))?;
///
/// let mut wait = CommitWait::begin(&clock, Instant::ORIGIN)?;
/// assert_eq!(wait.stamp(), noon.saturating_add(Duration::from_millis(4)));
/// let CommitProgress::Waiting { until } = wait.poll(&clock, Instant::ORIGIN) else {
///     panic!("eight milliseconds are left");
/// };
/// assert_eq!(until, Instant::from_nanos(8_000_001));
/// assert_eq!(wait.poll(&clock, until), CommitProgress::Past);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct CommitWait {
    stamp: WallTime,
    past: bool,
}

/// The progress of a [`CommitWait`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[non_exhaustive]
#[must_use = "the write is not committed until the stamp is past"]
pub enum CommitProgress {
    /// The stamp is certainly past, and stays so.
    Past,
    /// Not past yet. Poll again at this instant, or after the clock is synchronised.
    Waiting {
        /// When to poll again.
        until: Instant,
    },
    /// The clock is unsynchronised. Poll again after it is synchronised.
    Stuck(NotSynchronised),
}

impl CommitWait {
    /// Takes the end of the current interval as the stamp, and starts to wait for it.
    ///
    /// # Errors
    ///
    /// [`NotSynchronised`] if the clock does not know the time.
    pub fn begin(clock: &IntervalClock, now: Instant) -> Result<Self, NotSynchronised> {
        Ok(Self::until_past(clock.now(now)?.latest()))
    }

    /// Starts to wait for any other date, such as a stamp that must be larger than others.
    pub const fn until_past(stamp: WallTime) -> Self {
        Self { stamp, past: false }
    }

    /// The date that must be past.
    pub const fn stamp(&self) -> WallTime {
        self.stamp
    }

    /// Checks whether the stamp is past. Early, late and repeated calls are harmless.
    pub fn poll(&mut self, clock: &IntervalClock, now: Instant) -> CommitProgress {
        if self.past {
            return CommitProgress::Past;
        }
        match clock.now(now) {
            Err(error) => CommitProgress::Stuck(error),
            Ok(interval) if interval.earliest() > self.stamp => {
                self.past = true;
                CommitProgress::Past
            }
            Ok(_) => {
                let until = clock.past(self.stamp).unwrap_or(Instant::MAX);
                // At least a nanosecond ahead, so that rounding cannot make a driver spin.
                let soon = now.saturating_add(core::time::Duration::from_nanos(1));
                CommitProgress::Waiting {
                    until: until.max(soon),
                }
            }
        }
    }
}
