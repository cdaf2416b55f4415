//! The requests to a store.

use core::time::Duration;

use quorate_clocks::Instant;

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
pub struct Request<'a> {
    pub(crate) key: &'a Key,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) lease: Option<Duration>,
    pub(crate) born_at: Option<Instant>,
}

impl<'a> Request<'a> {
    /// A request with this key. The fingerprint tells it from other requests that get the same key
    /// by mistake.
    pub const fn new(key: &'a Key, fingerprint: Fingerprint) -> Self {
        Self {
            key,
            fingerprint,
            lease: None,
            born_at: None,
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

    /// Sets when the client created the key, on the scale of the times that the store gets.
    ///
    /// An unknown key that is older than [`Policy::key_age`](crate::Policy::key_age) then gets
    /// [`Claim::TooOld`](crate::Claim::TooOld) and never runs, so a retry that comes very late does
    /// no harm. Without a creation time, a key that was forgotten runs again.
    ///
    /// The time must be a part of the key, so that all retries carry the same one.
    /// [`aged`](Self::aged) reads it from a UUID of version 7 or a ULID; use this method for other
    /// formats. A client that lies about the time harms only itself: its request may be refused or
    /// run twice.
    #[must_use]
    pub const fn born_at(self, born_at: Instant) -> Self {
        Self {
            born_at: Some(born_at),
            ..self
        }
    }

    /// Sets [`born_at`](Self::born_at) to the creation time that the key contains: see
    /// [`Key::born_at`]. Does nothing for other keys.
    ///
    /// Use this only if the store gets its time from a [`KeyClock`](crate::KeyClock). Only that
    /// clock counts from 1970, as the keys do. With another clock all such keys seem to come from
    /// the future.
    #[must_use]
    pub fn aged(self) -> Self {
        match self.key.born_at() {
            Some(born_at) => self.born_at(instant_of(born_at)),
            None => self,
        }
    }
}
