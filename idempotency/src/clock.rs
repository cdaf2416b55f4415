//! The time that a key store gets.

use core::time::Duration;

use quorate_clocks::{Instant, WallTime};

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
/// This time is not the wall time. So call [`Request::aged_at`](crate::Request::aged_at) wherever
/// `born_at` gets a wall time. Otherwise new keys are refused as created in the future.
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
/// This clock counts from 1970, and trusts the wall clock at its start. Prefer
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
}

/// A wall time as an instant that counts from 1970.
pub(crate) const fn instant_of(wall: WallTime) -> Instant {
    Instant::from_nanos(wall.as_nanos())
}
