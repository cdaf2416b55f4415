//! Makes room in a full store, and frees the memory of expired keys.
//!
//! A full store forgets in this order:
//!
//! 1. Expired records and tombstones, of all scopes.
//! 2. Responses of the scope that needs room, the oldest first. The store still knows that the
//!    request ran: by its record if room for responses was needed, by a tombstone if room for
//!    records was needed.
//! 3. The oldest tombstones of that scope whose keys carry their creation time. The scope's horizon
//!    then refuses every unknown request that is as old, so none of them can run a second time.
//!
//! Then it refuses the new key. It never forgets an attempt that runs, a request that is in doubt,
//! or a recorded step.
//!
//! Room for a response is reserved only while the lease of the attempt lasts, so that crashed
//! attempts do not keep others from running.

use quorate_clocks::Instant;

use super::KeyStore;
use super::records::{Forgetting, Place};
use super::scopes::{Account, Listed};
use super::tombstones::{KeyDigest, Kind};
use crate::{ClaimError, ExtendError, Forgotten, Key, Pressure, Resource};

/// A limit that would be exceeded.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    resource: Resource,
    used: u64,
    limit: u64,
}

/// The shortage if `more` does not fit. Zero always fits, even if a lowered limit is exceeded.
fn check(resource: Resource, used: u64, more: u64, limit: u64) -> Option<Shortage> {
    (more > 0 && used.saturating_add(more) > limit).then_some(Shortage {
        resource,
        used,
        limit,
    })
}

macro_rules! from_shortage {
    ($($error:ident),*) => {$(
        impl From<Shortage> for $error {
            fn from(Shortage { resource, used, limit }: Shortage) -> Self {
                Self::Full { resource, used, limit }
            }
        }
    )*};
}
from_shortage!(ClaimError, ExtendError);

/// # Expiry
impl KeyStore {
    /// Frees the memory of all expired keys and tombstones. Returns how many there were.
    ///
    /// This changes no answer: an expired key counts as absent, whether its memory is freed or not.
    /// A store that is full does this by itself.
    pub fn expire(&mut self, now: Instant) -> u64 {
        self.expire_some(now, u64::MAX).forgotten
    }

    /// Like [`expire`](Self::expire), but does at most `most` steps of constant time, to keep
    /// pauses short.
    ///
    /// Most steps free one key. Those that expired first are freed first.
    pub fn expire_some(&mut self, now: Instant, most: u64) -> Forgotten {
        self.expire_steps(now, most).0
    }

    /// Like [`expire_some`](Self::expire_some). Also returns the number of steps.
    pub(crate) fn expire_steps(&mut self, now: Instant, most: u64) -> (Forgotten, u64) {
        self.advance(now);
        let mut forgotten = 0;
        for steps in 0..most {
            match self.records.forget_one(self.time) {
                Forgetting::Forgot => forgotten += 1,
                Forgetting::Sorted => {}
                Forgetting::Idle => {
                    let is_done = true;
                    return (Forgotten { forgotten, is_done }, steps);
                }
            }
        }
        let is_done = false;
        (Forgotten { forgotten, is_done }, most)
    }

    /// When to call [`expire`](Self::expire) next. Before this time nothing in the store expires.
    /// `None` if nothing ever does.
    ///
    /// The time may be years too early, since a timer far ahead is only known roughly. So it never
    /// says that something can be deleted: [`keep_until`](Self::keep_until) does.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.records.next_due()
    }

    /// When this whole store may be deleted, for example its [`snapshot`](Self::snapshot) in a row
    /// of a database. From this time on nothing is left in it, and a new store answers every
    /// request alike. [`Instant::MAX`] means never.
    ///
    /// Deleting it earlier would run requests a second time. Later calls move this time, so store
    /// it with each snapshot. It takes time linear in the number of keys.
    ///
    /// A new store numbers its attempts from 1 again. If other services check the tokens, create it
    /// by [`with_tokens_after`](Self::with_tokens_after).
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_idempotency::{Claim, Fingerprint, Key, KeyStore, Limits, Request};
    ///
    /// let mut store = KeyStore::new(Limits::default());
    /// let key = Key::new("tenant-7", "order-4711")?;
    /// let now = Instant::from_millis(1_700_000_000_000);
    /// let request = Request::new(&key, Fingerprint(7)).lease(Duration::from_secs(30));
    /// let claim = store.claim(now, request)?;
    /// assert!(matches!(claim, Claim::Run(_)));
    /// // If the attempt crashes, the store knows for 24 hours that the request is in doubt.
    /// assert_eq!(store.keep_until(), now + Duration::from_secs(30 + 24 * 60 * 60));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn keep_until(&self) -> Instant {
        self.records.last_expiry(self.time)
    }

    /// Makes room for an attempt at `key`. Returns the place of the key, which this may change.
    pub(super) fn make_room(&mut self, key: &Key, place: Place) -> Result<Place, ClaimError> {
        let mut place = place;
        // The rest must not depend on whether an expired key or scope is freed already, or replicas
        // would disagree. This matters when limits were lowered, since a known key needs less room
        // than a new one.
        let known = self.records.at(place);
        if known.is_some_and(|record| !record.is_live(self.time)) {
            self.records.remove(place, self.time);
            place = self.records.find_hashed(key, place.hash());
        }
        while self.records.scopes.len() > self.limits.scopes
            && self.records.forget_one(self.time) != Forgetting::Idle
        {
            place = self.records.find_hashed(key, place.hash());
        }
        while let Some(shortage) = self.shortage(key, place) {
            self.relieve(key.scope_bytes(), shortage)?;
            place = self.records.find_hashed(key, place.hash());
        }
        Ok(place)
    }

    /// Makes room for a response for which none is reserved.
    pub(super) fn make_room_for_response(
        &mut self,
        scope: &[u8],
        bytes: u64,
    ) -> Result<(), Shortage> {
        while let Some(shortage) =
            self.shortage_of_responses(self.records.scopes.account_of(scope), bytes)
        {
            self.relieve(scope, shortage)?;
        }
        Ok(())
    }

    /// The first limit that an attempt at `key` would exceed.
    fn shortage(&self, key: &Key, place: Place) -> Option<Shortage> {
        let limits = &self.limits;
        let records = &self.records;
        let account = records.scopes.account_of(key.scope_bytes());
        if !place.is_known() {
            let keys = records.len() as u64;
            let keys_of_scope = account.map_or(0, |account| account.keys);
            let key_bytes = key.len_bytes() as u64;
            let new_scopes = u64::from(account.is_none());
            let shortage = check(Resource::Keys, keys, 1, limits.keys)
                .or_else(|| {
                    let limit = limits.keys_per_scope;
                    check(Resource::KeysOfScope, keys_of_scope, 1, limit)
                })
                .or_else(|| {
                    let used = records.key_bytes();
                    check(Resource::KeyBytes, used, key_bytes, limits.key_bytes)
                })
                .or_else(|| {
                    let used = records.scopes.len();
                    check(Resource::Scopes, used, new_scopes, limits.scopes)
                });
            if shortage.is_some() {
                return shortage;
            }
        }
        self.shortage_of_responses(account, limits.response_bytes)
    }

    fn shortage_of_responses(&self, account: Option<&Account>, bytes: u64) -> Option<Shortage> {
        let limits = &self.limits;
        let used = self.response_bytes();
        check(
            Resource::ResponseBytes,
            used,
            bytes,
            limits.all_response_bytes,
        )
        .or_else(|| {
            let used = account.map_or(0, |account| account.responses.bytes(limits.response_bytes));
            check(
                Resource::ResponseBytesOfScope,
                used,
                bytes,
                limits.response_bytes_per_scope,
            )
        })
    }

    /// Frees or evicts one item, to reduce a shortage.
    fn relieve(&mut self, scope: &[u8], shortage: Shortage) -> Result<(), Shortage> {
        if self.records.forget_one(self.time) != Forgetting::Idle {
            return Ok(());
        }
        // Evict live records only when nothing expired is left. Otherwise replicas that free
        // expired records at different times would evict different records.
        if self.policy.pressure == Pressure::Refuse {
            return Err(shortage);
        }
        match shortage.resource {
            Resource::ResponseBytes | Resource::ResponseBytesOfScope => {
                let oldest = self.records.oldest(scope, Listed::Replayable);
                let (place, ..) = oldest.ok_or(shortage)?;
                self.drop_response(place);
                Ok(())
            }
            Resource::Keys | Resource::KeysOfScope | Resource::KeyBytes => {
                self.evict_oldest(scope, shortage)
            }
            Resource::Scopes | Resource::Tombstones | Resource::TombstonesOfScope => Err(shortage),
        }
    }

    /// Replaces the oldest completed record of a scope by a tombstone. Records without a response
    /// go first.
    fn evict_oldest(&mut self, scope: &[u8], shortage: Shortage) -> Result<(), Shortage> {
        let applied = self.records.oldest(scope, Listed::Applied);
        let oldest = applied.or_else(|| self.records.oldest(scope, Listed::Replayable));
        let (place, key, record) = oldest.ok_or(shortage)?;
        let digest = KeyDigest::of(key);
        let fingerprint = record.fingerprint;
        let (kind, at) = match record.born_at {
            Some(born_at) => (Kind::Aged, born_at),
            None => (Kind::Opaque, record.expires_at),
        };
        if !self.make_room_for_tombstone(scope) {
            // Tombstones only relieve the limit that was reached first, so the error names that.
            return Err(shortage);
        }
        self.records.remove(place, self.time);
        self.records.with_scope(scope, self.time, |scope, stones| {
            stones.push(scope.queue_mut(kind), kind, digest, fingerprint, at);
        });
        Ok(())
    }

    /// Returns whether there is room.
    fn make_room_for_tombstone(&mut self, scope: &[u8]) -> bool {
        loop {
            let at = self.records.scopes.find(scope);
            let at = at.and_then(|at| self.records.scopes.get(at));
            let (of_scope, aged) = at.map_or((0, 0), |scope| {
                (scope.tombstones(), scope.queue(Kind::Aged).len)
            });
            let limits = &self.limits;
            let all = self.records.tombstones.len();
            if all < limits.tombstones && of_scope < limits.tombstones_per_scope {
                return true;
            }
            if aged == 0 {
                return false;
            }
            self.records.with_scope(scope, self.time, |scope, stones| {
                if let Some(born) = stones.pop(scope.queue_mut(Kind::Aged)) {
                    let after = Instant::from_nanos(born.as_nanos().saturating_add(1));
                    scope.horizon = scope.horizon.max(after);
                }
            });
        }
    }
}
