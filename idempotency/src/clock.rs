//! The time that a key store gets.

use core::time::Duration;

use quorate_clocks::{Instant, WallTime};
use thiserror::Error;

use crate::{ClientSessions, KeyStore};

/// The clock for a [`KeyStore`] or for [`ClientSessions`]. It continues their time across
/// restarts and changes of leader.
///
/// A monotonic clock starts again with each process, so a restored store would wait for it to catch
/// up. A wall clock can jump ahead, which would expire all keys. This clock starts at the store's
/// own time, and runs at the speed of the monotonic clock.
///
/// # The recipe
///
/// It is the same for a first start, a restart and a new leader, and for `LeaseClock` in
/// `quorate-leases`. Give each store or table its own clock.
///
/// 1. Create or restore the store. Then call [`resume`](Self::resume) with its time.
/// 2. Pass [`at`](Self::at) to each call. Save or replicate the call before you answer.
/// 3. At [`next_tick`](Self::next_tick), call [`KeyStore::expire`], and save or replicate that too.
///    For sessions, call [`ClientSessions::expire`] at
///    [`next_session_tick`](Self::next_session_tick).
///
/// ```
/// use core::time::Duration;
/// use quorate_idempotency::{Claim, Fingerprint, Instant, Key, KeyClock, KeyStore, Limits, Request};
///
/// let key = Key::new("tenant-7", "order-4711")?;
/// let request = Request::new(&key, Fingerprint(7)).lease(Duration::from_secs(10));
/// let own = Instant::from_millis; // in production, `SystemClock::now`
///
/// let mut store = KeyStore::new(Limits::default());
/// let clock = KeyClock::resume(store.now(), own(0));
/// assert!(matches!(store.claim(clock.at(own(3_600_000)), request)?, Claim::Run(_)));
/// let saved = store.snapshot();
///
/// // The process restarts, and its monotonic clock is at zero again.
/// let mut store = KeyStore::restore(&saved)?;
/// let clock = KeyClock::resume(store.now(), own(0));
/// assert!(matches!(store.claim(clock.at(own(9_999)), request)?, Claim::InProgress { .. }));
/// assert!(matches!(store.claim(clock.at(own(10_000)), request)?, Claim::TakeOver(_)));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// The time between the last saved call and `resume` does not count. So an outage makes keys and
/// attempts last longer, never shorter. You can resume a store that was saved on any other clock.
///
/// This time is not the wall time. So **replace [`Request::aged`](crate::Request::aged) with
/// [`Request::aged_at`](crate::Request::aged_at)**, and add `aged_at` wherever `born_at` gets a
/// wall time. Otherwise new keys are refused as created in the future.
///
/// # In a replicated log
///
/// Only the leader has a clock. It writes the time into each command, and all replicas use that
/// time. Call `resume` once in each term, when the leader has applied all commands of earlier
/// leaders. A command must enter the log in the term in which it got its time, or it could expire
/// keys early. In `quorate-raft-core`, `Raft::ready_term` says when to resume, and
/// `Raft::propose_in_term` refuses a command of another term.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct KeyClock {
    start: Instant,
    /// The monotonic time at `start`.
    monotonic_start: Instant,
}

/// # Continuing the store's time
impl KeyClock {
    /// Continues from `last`, the store's [`now`](KeyStore::now), at the moment when the monotonic
    /// clock shows `own`. Read `own` after `last`.
    pub const fn resume(last: Instant, own: Instant) -> Self {
        Self {
            start: last,
            monotonic_start: own,
        }
    }

    /// The time for the store when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.start.saturating_add(own.since(self.monotonic_start))
    }

    /// When to save or replicate a call of [`KeyStore::expire`], on the monotonic clock: `every`
    /// after the store's latest call. `None` if nothing in the store can expire.
    ///
    /// A restart or a change of leader loses the time since the latest call. Without ticks, an idle
    /// store that restarts often would keep its keys for ever. A third of
    /// [`Policy::lease`](crate::Policy::lease) suits most systems. The result changes when the tick
    /// is applied, so a leader proposes one tick at a time.
    pub fn next_tick(&self, store: &KeyStore, every: Duration) -> Option<Instant> {
        store.next_expiry()?;
        Some(self.tick_after(store.now(), every))
    }

    /// Like [`next_tick`](Self::next_tick), for [`ClientSessions::expire`]. Choose `every` well
    /// below [`SessionLimits::idle`](crate::SessionLimits::idle).
    pub fn next_session_tick(&self, sessions: &ClientSessions, every: Duration) -> Option<Instant> {
        sessions.next_expiry()?;
        Some(self.tick_after(sessions.now(), every))
    }

    fn tick_after(&self, latest: Instant, every: Duration) -> Instant {
        self.monotonic_start
            .saturating_add(latest.since(self.start))
            .saturating_add(every)
    }
}

/// # Starting at the wall clock
///
/// These clocks count from 1970, and trust the wall clock at their start. Prefer
/// [`resume`](Self::resume).
impl KeyClock {
    /// Starts at `wall`, at the moment when the monotonic clock shows `own`.
    ///
    /// Use it only for an empty store. In a restored store, the jump to `wall` can expire all keys,
    /// and their requests would run again.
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
    /// Fails if the wall clock is more than `away` after `last`. Use [`resume`](Self::resume) then,
    /// which keeps all keys. Also replace [`Request::aged`](crate::Request::aged) with
    /// [`Request::aged_at`](crate::Request::aged_at), or new keys seem to come from the future.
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
}

/// A wall time as an instant that counts from 1970.
pub(crate) const fn instant_of(wall: WallTime) -> Instant {
    Instant::from_nanos(wall.as_nanos())
}

/// The wall clock is too far ahead of a store's time: see [`KeyClock::continue_from`].
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error(
    "the wall clock shows {wall}, more than {away:?} after the store's last time, {last}. Call \
     `KeyClock::resume`, which keeps all keys, and replace `Request::aged` with `aged_at`"
)]
pub struct CalendarAhead {
    /// The wall clock.
    pub wall: WallTime,
    /// The latest time that the store got.
    pub last: Instant,
    /// The longest time for which the store can have had no calls.
    pub away: Duration,
}
