//! The requests to a store.

use core::time::Duration;

use quorate_clocks::{Instant, WallTime};

use crate::clock::instant_of;
use crate::{Fingerprint, Key};

/// A request, for [`KeyStore::claim`](crate::KeyStore::claim).
///
/// ```
/// use core::time::Duration;
/// use quorate_idempotency::{Fingerprint, Key, Request};
///
/// let key = Key::new("tenant-7", "pay-rent-2026-03")?;
/// let fingerprint = Fingerprint::of([("body", &b"amount=900"[..])]);
/// let request = Request::new(&key, fingerprint).lease(Duration::from_secs(120));
/// # let _ = request;
/// # Ok::<(), quorate_idempotency::KeyError>(())
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct Request<'a> {
    pub(crate) key: &'a Key,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) lease: Option<Duration>,
    pub(super) birth: Birth,
}

impl<'a> Request<'a> {
    /// A request with this key. The fingerprint tells it from other requests that get the same key
    /// by mistake.
    pub const fn new(key: &'a Key, fingerprint: Fingerprint) -> Self {
        Self {
            key,
            fingerprint,
            lease: None,
            birth: Birth::Unknown,
        }
    }

    /// The key.
    pub const fn key(&self) -> &'a Key {
        self.key
    }

    /// Sets how long the attempt may run before another request with the key takes over. Default:
    /// [`Policy::lease`](crate::Policy::lease).
    ///
    /// Use the longest time that the work takes when all is well.
    #[must_use]
    pub const fn lease(self, lease: Duration) -> Self {
        Self {
            lease: Some(lease),
            ..self
        }
    }

    /// Protects a key that carries its creation time from running twice, however late its retry
    /// comes. `wall` is the server's wall clock. In a log, the leader writes it into the command.
    ///
    /// The creation time comes from [`born_at`](Self::born_at), called before or after, or else
    /// from [`Key::born_at`]. Without one, `wall` has no effect. An unknown key that is older than
    /// [`Policy::key_age`](crate::Policy::key_age) gets [`Claim::TooOld`](crate::Claim::TooOld).
    ///
    /// ```
    /// use quorate_idempotency::{Claim, Fingerprint, Key, KeyClock, KeyStore};
    /// use quorate_idempotency::{Limits, Request, SystemClock};
    ///
    /// let system = SystemClock::new();
    /// let mut store = KeyStore::new(Limits::default());
    /// let clock = KeyClock::resume(store.now(), system.now());
    ///
    /// // The client has just created a UUID of version 7.
    /// let millis = SystemClock::wall().as_millis();
    /// let name = format!("{:08x}-{:04x}-7cc3-98c4-dc0c0c07398f", millis >> 16, millis & 0xffff);
    /// let key = Key::new("tenant-7", &name)?;
    /// let request = Request::new(&key, Fingerprint(7)).aged_at(SystemClock::wall());
    /// assert!(matches!(store.claim(clock.at(system.now()), request)?, Claim::Run(_)));
    ///
    /// // This key is years old. It may have run and been forgotten, so it does not run.
    /// let key = Key::new("tenant-7", "017f22e2-79b0-7cc3-98c4-dc0c0c07398f")?;
    /// let request = Request::new(&key, Fingerprint(7)).aged_at(SystemClock::wall());
    /// assert!(matches!(store.claim(clock.at(system.now()), request)?, Claim::TooOld { .. }));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # One scale for each store
    ///
    /// Call `aged_at` for all requests that have a creation time, or for none. One such request
    /// switches the store to creation times that count from 1970, and the switch is final. After
    /// `key_age`, creation times on the store's own scale are refused as too old.
    ///
    /// # Wrong clocks
    ///
    /// As long as you keep the store, no wall clock makes a key run twice or shortens its
    /// retention. Known keys are always answered. While `wall` is wrong, new keys can be refused as
    /// too old or as [created in the future](crate::ClaimError::BornInTheFuture). New keys run as
    /// soon as it is corrected.
    ///
    /// To forget keys, the store learns the date from new keys that agree with `wall`. It trusts a
    /// later date only after `key_age`. So an outage can keep keys longer by its own length, and by
    /// `key_age`. Learning a later date takes time linear in the number of keys, at most once in
    /// each `key_age`.
    ///
    /// A client and the server can *both* be ahead, for example on one host. That client's keys
    /// then stay until their creation time is too old. Even one such key moves the
    /// [horizon](crate::KeyStore::horizon) ahead in two cases:
    ///
    /// - No new key with the correct time follows within `key_age`. In a `SharedStore`, it must
    ///   reach the same shard, because each shard learns its own date.
    /// - A full store drops that key's tombstone, which moves the horizon of its scope. Later
    ///   tombstones of the scope inherit the wrong time, so they stay and can fill the store.
    ///
    /// The horizon never moves back, so new keys with a creation time are refused until the true
    /// time reaches it. The same holds for a store whose own time was once far ahead of the wall
    /// clock. Requests without a creation time are never too old.
    ///
    /// # Snapshots
    ///
    /// Once the store has learned a date, its snapshots have version 5.
    #[must_use]
    pub fn aged_at(self, wall: WallTime) -> Self {
        let of_key = || self.key.born_at().map(instant_of);
        let birth = match self.birth.born_at().or_else(of_key) {
            Some(born_at) => Birth::InWallTime { born_at, wall },
            None => Birth::UnknownAt { wall },
        };
        Self { birth, ..self }
    }

    /// Sets when the client created the key. The time counts from 1970 if you also call
    /// [`aged_at`](Self::aged_at), in either order. Otherwise it is on the scale of the store's
    /// time. All requests to a store must use one scale, and the switch to `aged_at` is final.
    ///
    /// An unknown key that is older than [`Policy::key_age`](crate::Policy::key_age) then gets
    /// [`Claim::TooOld`](crate::Claim::TooOld), so a retry that comes very late does no harm.
    /// Without a creation time, a key that was forgotten runs again.
    ///
    /// The time must be a part of the key, so that all retries carry the same one.
    /// `aged_at` reads it from a UUID of version 7 or a ULID; use this method for other formats. A
    /// client that lies about the time harms only itself: its request may be refused or run twice.
    #[must_use]
    pub const fn born_at(self, born_at: Instant) -> Self {
        let birth = match self.birth {
            Birth::Unknown | Birth::InStoreTime(_) => Birth::InStoreTime(born_at),
            Birth::InWallTime { wall, .. } | Birth::UnknownAt { wall } => {
                Birth::InWallTime { born_at, wall }
            }
        };
        Self { birth, ..self }
    }
}

/// The creation time of a key, and the clock that judges it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub(super) enum Birth {
    Unknown,
    InStoreTime(Instant),
    InWallTime { born_at: Instant, wall: WallTime },
    // Keeps the wall clock for a later call of `Request::born_at`.
    UnknownAt { wall: WallTime },
}

impl Birth {
    pub(super) const fn born_at(self) -> Option<Instant> {
        match self {
            Self::Unknown | Self::UnknownAt { .. } => None,
            Self::InStoreTime(born_at) | Self::InWallTime { born_at, .. } => Some(born_at),
        }
    }

    pub(super) const fn wall(self) -> Option<Instant> {
        match self {
            Self::Unknown | Self::InStoreTime(_) => None,
            Self::InWallTime { wall, .. } | Self::UnknownAt { wall } => Some(instant_of(wall)),
        }
    }
}

/// A [`Request`] that can be deserialised, for a command in a log. Both have the same serde form.
///
/// Do not accept one from a client: the server must choose the scope and read the wall clock.
#[cfg(feature = "serde")]
#[derive(Clone, Debug, Eq, Hash, PartialEq, serde::Serialize, serde::Deserialize)]
#[serde(rename = "Request")]
pub struct OwnedRequest {
    key: Key,
    fingerprint: Fingerprint,
    lease: Option<Duration>,
    birth: Birth,
}

#[cfg(feature = "serde")]
impl OwnedRequest {
    /// Borrows the request.
    pub const fn as_request(&self) -> Request<'_> {
        Request {
            key: &self.key,
            fingerprint: self.fingerprint,
            lease: self.lease,
            birth: self.birth,
        }
    }
}

#[cfg(feature = "serde")]
impl From<Request<'_>> for OwnedRequest {
    fn from(request: Request<'_>) -> Self {
        Self {
            key: request.key.clone(),
            fingerprint: request.fingerprint,
            lease: request.lease,
            birth: request.birth,
        }
    }
}
