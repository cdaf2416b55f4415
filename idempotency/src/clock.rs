//! The time that a key store gets.

use core::time::Duration;

use quorate_clocks::{Instant, WallTime};
use thiserror::Error;

/// The clock for a [`KeyStore`](crate::KeyStore). Its times count from 1970, like the creation
/// times in keys, and it never jumps.
///
/// It reads the wall clock once, when it is created, and then follows the monotonic clock. So a
/// correction of the wall clock moves no deadline.
///
/// - For a store that lives in one process, create the clock with [`new`](Self::new).
/// - For a store that was restored from a snapshot or a log, and on each new leader of a replicated
///   store, use [`continue_from`](Self::continue_from). The leader puts the time into each entry of
///   the log, and all replicas use that time.
///
/// ```
/// use quorate_clocks::SystemClock;
/// use quorate_idempotency::{Claim, Fingerprint, Key, KeyClock, KeyStore, Limits, Request};
///
/// let system = SystemClock::new();
/// let clock = KeyClock::new(system.now(), SystemClock::wall());
/// let mut store = KeyStore::new(Limits::default());
///
/// // The client has just created a UUID of version 7.
/// let millis = SystemClock::wall().as_millis();
/// let name = format!("{:08x}-{:04x}-7cc3-98c4-dc0c0c07398f", millis >> 16, millis & 0xffff);
/// let key = Key::new("tenant-7", &name)?;
/// let request = Request::new(&key, Fingerprint(7)).aged();
/// assert!(matches!(store.claim(clock.at(system.now()), request)?, Claim::Run(_)));
///
/// // This key is years old. It may have run and been forgotten, so it does not run.
/// let key = Key::new("tenant-7", "017f22e2-79b0-7cc3-98c4-dc0c0c07398f")?;
/// let request = Request::new(&key, Fingerprint(7)).aged();
/// assert!(matches!(store.claim(clock.at(system.now()), request)?, Claim::TooOld { .. }));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct KeyClock {
    start: Instant,
    /// The monotonic time at `start`.
    monotonic_start: Instant,
}

impl KeyClock {
    /// Creates a clock from the current times of the monotonic clock, `own`, and of the wall clock.
    pub const fn new(own: Instant, wall: WallTime) -> Self {
        Self {
            start: instant_of(wall),
            monotonic_start: own,
        }
    }

    /// Like [`new`](Self::new), for a store that had a time before: `last` is its
    /// [`now`](crate::KeyStore::now).
    ///
    /// The clock starts at `last` if the wall clock is behind it. `away` is the longest time for
    /// which the store can have had no calls. It protects the store from a wall clock that is far
    /// ahead, which would expire all keys.
    ///
    /// # Errors
    ///
    /// Fails if the wall clock is more than `away` after `last`. Correct the wall clock. If so much
    /// time has really passed, use [`new`](Self::new).
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_idempotency::{Instant, KeyClock, WallTime};
    ///
    /// let last = Instant::from_millis(1_700_000_000_000);
    /// let own = Instant::from_millis(5);
    /// let day = Duration::from_secs(86_400);
    /// let clock = KeyClock::continue_from(last, own, WallTime::from_millis(1_700_000_060_000), day)?;
    /// assert_eq!(clock.at(own).since(last), Duration::from_secs(60));
    ///
    /// let in_2040 = WallTime::from_millis(2_208_988_800_000);
    /// assert!(KeyClock::continue_from(last, own, in_2040, day).is_err());
    /// # Ok::<(), quorate_idempotency::CalendarAhead>(())
    /// ```
    pub fn continue_from(
        last: Instant,
        own: Instant,
        wall: WallTime,
        away: Duration,
    ) -> Result<Self, CalendarAhead> {
        let start = instant_of(wall);
        let is_new_store = last == Instant::ORIGIN;
        if start > last.saturating_add(away) && !is_new_store {
            return Err(CalendarAhead { wall, last, away });
        }
        Ok(Self {
            start: start.max(last),
            monotonic_start: own,
        })
    }

    /// The time for the store when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.start.saturating_add(own.since(self.monotonic_start))
    }
}

/// A wall time on the scale of [`KeyClock`].
pub(crate) const fn instant_of(wall: WallTime) -> Instant {
    Instant::from_nanos(wall.as_nanos())
}

/// The wall clock is too far ahead of a store's time: see [`KeyClock::continue_from`].
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error(
    "the wall clock shows {wall}, more than {away:?} after the store's last time, {last}. Correct \
     the wall clock; or call `KeyClock::new` if so much time has passed"
)]
pub struct CalendarAhead {
    /// The wall clock.
    pub wall: WallTime,
    /// The latest time that the store got.
    pub last: Instant,
    /// The longest time for which the store can have had no calls.
    pub away: Duration,
}
