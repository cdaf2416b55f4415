//! A clock that moves only when told to.

use core::time::Duration;

use crate::{Instant, WallTime};

/// A clock for tests and simulations: it stands still until its owner moves it.
///
/// Like a machine, it has a monotonic clock and a wall clock. [`advance`](Self::advance) moves
/// both, as passing time does. [`set_wall`](Self::set_wall) moves only the wall clock, as an
/// operator or NTP does.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{Instant, ManualClock, WallTime};
///
/// let mut clock = ManualClock::new(Instant::ORIGIN).with_wall(WallTime::from_millis(10_000));
/// clock.advance(Duration::from_secs(2));
/// assert_eq!(clock.now(), Instant::from_millis(2_000));
/// assert_eq!(clock.wall(), WallTime::from_millis(12_000));
///
/// // Someone sets the wall clock back. The monotonic clock does not change.
/// clock.set_wall(WallTime::from_millis(0));
/// assert_eq!(clock.now(), Instant::from_millis(2_000));
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct ManualClock {
    now: Instant,
    wall: WallTime,
}

impl ManualClock {
    /// Creates a clock that shows `now`. Its wall clock shows the start of 1970.
    pub const fn new(now: Instant) -> Self {
        Self {
            now,
            wall: WallTime::UNIX_EPOCH,
        }
    }

    /// Sets the wall clock.
    #[must_use]
    pub const fn with_wall(mut self, wall: WallTime) -> Self {
        self.wall = wall;
        self
    }

    /// The monotonic clock.
    pub const fn now(&self) -> Instant {
        self.now
    }

    /// The wall clock.
    pub const fn wall(&self) -> WallTime {
        self.wall
    }

    /// Moves both clocks forward.
    pub fn advance(&mut self, by: Duration) {
        self.now = self.now.saturating_add(by);
        self.wall = self.wall.saturating_add(by);
    }

    /// Sets the wall clock, forward or back. The monotonic clock does not change.
    pub const fn set_wall(&mut self, wall: WallTime) {
        self.wall = wall;
    }
}
