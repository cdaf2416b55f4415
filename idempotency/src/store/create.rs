//! Creates a store.

use quorate_clocks::Instant;

use super::age::Ages;
use super::record::Time;
use super::records::Records;
use super::secret::Secret;
use super::{AttemptToken, KeyStore, Limits, Policy};

/// # Creating a store
impl KeyStore {
    /// Creates an empty store with the default [`Policy`].
    ///
    /// Clients choose the keys, so the store hashes them with a secret, or an attacker could choose
    /// keys that collide. The secret comes from the operating system. Without the feature `std` it
    /// is a public constant: use [`with_hash_secret`](Self::with_hash_secret) there.
    pub fn new(limits: Limits) -> Self {
        Self::empty(limits, Secret::random())
    }

    /// Creates an empty store that hashes keys with this secret.
    ///
    /// The secret has no influence on any decision. Replicas should have different ones.
    pub fn with_hash_secret(limits: Limits, secret: [u64; 2]) -> Self {
        Self::empty(limits, Secret::Given(secret))
    }

    /// Like [`new`](Self::new), with attempt tokens that are all larger than `last`.
    ///
    /// Use this to replace a store that was deleted or lost, if other services refuse tokens that
    /// are smaller than one that they have seen. Without a record of the last token, take the time
    /// in microseconds since 1970: no store issues tokens faster.
    ///
    /// ```
    /// use quorate_clocks::Instant;
    /// use quorate_idempotency::{AttemptToken, Claim, Fingerprint, Key, KeyStore, Limits, Request};
    ///
    /// let mut store = KeyStore::with_tokens_after(Limits::default(), AttemptToken(41));
    /// let key = Key::new("tenant-7", "order-4711")?;
    /// let claim = store.claim(Instant::ORIGIN, Request::new(&key, Fingerprint(7)))?;
    /// assert!(matches!(claim, Claim::Run(attempt) if attempt.token == AttemptToken(42)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn with_tokens_after(limits: Limits, last: AttemptToken) -> Self {
        Self {
            next_token: last.0.saturating_add(1),
            ..Self::new(limits)
        }
    }

    /// Makes the token of the next attempt at least `next`. Never lowers it, and leaves all
    /// attempts as they are.
    ///
    /// A store that is restored from an old snapshot would issue its later tokens again. To prevent
    /// that, pass the time in microseconds since 1970 before each claim. Replicas must make this
    /// call at the same place in their log.
    ///
    /// ```
    /// use quorate_clocks::Instant;
    /// use quorate_idempotency::{AttemptToken, Claim, Fingerprint, Key, KeyStore, Limits, Request};
    ///
    /// let mut store = KeyStore::new(Limits::default());
    /// store.skip_tokens_to(AttemptToken(500));
    /// store.skip_tokens_to(AttemptToken(7));
    /// let key = Key::new("tenant-7", "order-4711")?;
    /// let claim = store.claim(Instant::ORIGIN, Request::new(&key, Fingerprint(7)))?;
    /// assert!(matches!(claim, Claim::Run(attempt) if attempt.token == AttemptToken(500)));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn skip_tokens_to(&mut self, next: AttemptToken) {
        self.next_token = self.next_token.max(next.0);
    }

    pub(super) fn empty(limits: Limits, secret: Secret) -> Self {
        let policy = Policy::default();
        Self {
            limits: limits.cut(),
            policy,
            time: Time {
                now: Instant::ORIGIN,
                floor: Instant::ORIGIN,
            },
            next_token: 1,
            next_order: 0,
            records: Records::new(secret, Ages::new(policy.key_age, None)),
        }
    }
}
