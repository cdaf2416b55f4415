//! The time that a key store gets.

use core::time::Duration;

use quorate_clocks::internal::Resumed;
use quorate_clocks::{Expiring, Instant, WallTime};

use crate::{ClientSessions, KeyStore};

/// The clock for one [`KeyStore`] or for [`ClientSessions`]. It continues their time across
/// restarts.
///
/// A monotonic clock starts again with each process, so a restored store would wait for it to catch
/// up. A wall clock can jump ahead, which would expire all keys. This clock starts at the store's
/// own time, and runs at the speed of the monotonic clock.
///
/// # The recipe
///
/// 1. Create or restore the store. Then call [`resume`](Self::resume) with its time.
/// 2. Pass [`at`](Self::at) to each call. Save the store before you answer.
/// 3. At [`next_tick`](Self::next_tick), call [`KeyStore::expire`], and save the store. For
///    sessions, call [`ClientSessions::expire`] at [`next_session_tick`](Self::next_session_tick).
///    Each call of the store may change that time, so ask again after it.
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
/// Use a [`LogClock`](crate::LogClock) instead. It proposes one tick at a time, and its time can
/// serve several stores and lease tables.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct KeyClock(Resumed);

impl KeyClock {
    /// Continues from `last`, the store's [`now`](KeyStore::now), at the moment when the monotonic
    /// clock shows `own`. Read `own` after `last`.
    pub const fn resume(last: Instant, own: Instant) -> Self {
        Self(Resumed { saved: last, own })
    }

    /// The time for the store when the monotonic clock shows `own`.
    pub fn at(&self, own: Instant) -> Instant {
        self.0.at(own)
    }

    /// When to call [`KeyStore::expire`] and save the store, on the monotonic clock. `None` if
    /// nothing in the store can expire.
    ///
    /// A restart loses the time since the latest call. Without ticks, an idle store that restarts
    /// often would keep its keys for ever. While an attempt runs, a tick is due `every` after the
    /// latest call. Otherwise the intervals [double](crate::LogClock#ticks). For `every`, a third
    /// of [`Policy::lease`](crate::Policy::lease) suits most systems.
    ///
    /// **Ask again after each call of the store**, and move your timer. The tick of an idle store
    /// can be hours away, and a new attempt needs one after `every`.
    pub fn next_tick(&self, store: &KeyStore, every: Duration) -> Option<Instant> {
        self.0.next_tick(&[store], every)
    }

    /// Like [`next_tick`](Self::next_tick), for [`ClientSessions::expire`]. Choose `every` well
    /// below [`SessionLimits::idle`](crate::SessionLimits::idle).
    pub fn next_session_tick(&self, sessions: &ClientSessions, every: Duration) -> Option<Instant> {
        self.0.next_tick(&[sessions], every)
    }
}

impl Expiring for KeyStore {
    fn now(&self) -> Instant {
        self.now()
    }

    fn advance_to(&mut self, now: Instant) {
        self.expire(now);
    }

    fn idle_for(&self) -> Option<Duration> {
        let next = self.next_expiry()?;
        if self.has_leased_attempt() {
            return Some(Duration::ZERO);
        }
        Some(next.since(self.now()))
    }
}

impl Expiring for ClientSessions {
    fn now(&self) -> Instant {
        self.now()
    }

    fn advance_to(&mut self, now: Instant) {
        self.expire(now, usize::MAX);
    }

    /// A request that runs has no lease, so nobody waits for a deadline here.
    fn idle_for(&self) -> Option<Duration> {
        Some(self.next_expiry()?.since(self.now()))
    }
}

/// A wall time as an instant that counts from 1970.
pub(crate) const fn instant_of(wall: WallTime) -> Instant {
    Instant::from_nanos(wall.as_nanos())
}
