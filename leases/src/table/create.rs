//! Creates a table.

use alloc::collections::BTreeMap;

use quorate_clocks::Instant;

use super::event::Events;
use super::hash::Secret;
use super::records::Records;
use super::watch::Watches;
use super::{FencingToken, LeaseTable, Limits, SessionId};

/// # Creating a table
impl LeaseTable {
    /// An empty table. Its first grant has token 1, so use it only with resources whose fences are
    /// new too.
    ///
    /// Clients choose the names, so the table hashes them with a secret from the operating system.
    /// Without the feature `std` everybody knows the secret: set one with
    /// [`with_hash_secret`](Self::with_hash_secret).
    pub fn new(limits: Limits) -> Self {
        Self::with_tokens_after(limits, FencingToken::NONE)
    }

    /// An empty table whose tokens are all larger than `last`, to replace a table that was lost.
    /// Take `last` from the fences: it is the newest token that any of them has seen.
    ///
    /// Clients that waited in the lost table must send new requests, without the number of their
    /// [place](crate::Place::request). The new table may give the same number to another request,
    /// and both would get the same lease.
    pub fn with_tokens_after(limits: Limits, last: FencingToken) -> Self {
        Self::empty(limits, last, Secret::random())
    }

    /// Makes the token of the next grant at least `next`. Never lowers it, and leaves all grants as
    /// they are.
    ///
    /// A table that is restored from an old snapshot would grant its later tokens again. To prevent
    /// that, pass the time in microseconds since 1970 before each grant, and compare
    /// `Lease::request` before a renewal or a release. This is a command: replicas must apply it in
    /// the same order.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{FencingToken, LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let ttl = Duration::from_secs(10);
    /// table.skip_tokens_to(FencingToken(500));
    /// assert_eq!(table.acquire(Instant::ORIGIN, "disk", "ann", ttl)?.token, FencingToken(500));
    /// table.skip_tokens_to(FencingToken(7));
    /// assert_eq!(table.acquire(Instant::ORIGIN, "tape", "bob", ttl)?.token, FencingToken(501));
    /// # Ok::<(), quorate_leases::AcquireError>(())
    /// ```
    pub fn skip_tokens_to(&mut self, next: FencingToken) {
        let before = FencingToken(next.0.saturating_sub(1));
        self.last_token = self.last_token.max(before);
    }

    /// Sets the secret that names are hashed with. It changes no answer, so each replica may have
    /// its own.
    #[must_use]
    pub fn with_hash_secret(self, secret: [u64; 2]) -> Self {
        let bytes = self.snapshot();
        Self::read(&bytes, None, Secret(secret)).unwrap_or(self)
    }

    pub(super) fn empty(limits: Limits, last: FencingToken, secret: Secret) -> Self {
        Self {
            limits,
            now: Instant::ORIGIN,
            last_token: last,
            last_session: SessionId(0),
            last_number: 0,
            records: Records::new(secret),
            alarms: BTreeMap::new(),
            waiting: 0,
            watches: Watches::new(),
            events: Events::default(),
        }
    }
}
