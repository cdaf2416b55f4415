//! Decides by a key whether a request runs, and remembers how it was answered.
//!
//! # One request
//!
//! 1. [`KeyStore::claim`] returns [`Claim::Run`] for a new key. This starts an **attempt**, which
//!    holds a **lease**: while it lasts, no other request with the key runs.
//! 2. [`KeyStore::complete`] ends the attempt with a response and its [`Class`]. The [`Policy`]
//!    says what retries get and for how long. [`KeyStore::fail`] ends an attempt that had no
//!    effect, and a retry can run at once.
//!
//! # After a crash
//!
//! If the lease expires, the attempt may have crashed before or after its work, or it may only be
//! slow. Nobody can tell. The next request takes over and gets [`Claim::TakeOver`], since the work
//! is **in doubt**. The slow attempt cannot change the answer any more: its [`AttemptToken`] is
//! smaller, and its calls fail with `Superseded`.
//!
//! The store protects the answer, not the work. To make the work happen once, choose one of these:
//!
//! * Commit the work and the store's change together: in one entry of a replicated log, or in one
//!   transaction with a [snapshot](KeyStore::snapshot). Then nothing is ever in doubt.
//! * If the work calls another service that takes idempotency keys, send it
//!   [`Key::downstream`](crate::Key::downstream). All attempts send the same key. Record each
//!   finished call with [`KeyStore::step`], so that the next attempt continues after it.
//!   `examples/downstream.rs` in the repository shows this.
//! * If the other service takes fencing tokens, send it the attempt's token. It then refuses the
//!   slow attempt.
//! * If it takes neither, but can be asked whether the work is done, ask it before you accept the
//!   doubt, and only after the earlier attempt has certainly ended.
//!
//! Otherwise the work cannot be made to happen exactly once. Either let the new attempt
//! [fail](KeyStore::fail) for a person to decide, or accept that the work may happen twice.
//!
//! # A full store
//!
//! If a request was forgotten, a late retry runs it again. So a full store forgets in the order
//! that does the least harm:
//!
//! 1. Expired keys.
//! 2. Responses of the scope that needs room: those that the client has
//!    [acknowledged](KeyStore::acknowledge) first, then the oldest. A **tombstone** of 40 bytes
//!    remains, and retries get [`Claim::AlreadyApplied`].
//! 3. The oldest tombstones of keys that carry their [creation time](Request::born_at). Unknown
//!    requests that are as old then get [`Claim::TooOld`] and never run.
//!
//! Then it refuses new keys with [`ClaimError::Full`]. It never forgets an attempt that runs or a
//! request that is in doubt.
//!
//! So with keys that carry their creation time, such as UUIDs of version 7, nothing runs twice
//! whatever is forgotten. Ask your clients to use them, and call [`Request::aged_at`].
//!
//! # How to choose
//!
//! * **Key**: the client creates it before it sends the request for the first time, and keeps it
//!   for all retries, over its own restarts too. Do not derive the key from the content, or two
//!   equal orders become one.
//! * **Scope**: what the server has authenticated, such as the tenant. Without it, one tenant could
//!   read the responses of another.
//! * **Fingerprint**: the fields that decide what the request does, without those that differ in a
//!   retry.
//! * **Retention** ([`Remember::Replay`]): longer than the time between the first request and its
//!   last retry, with queues and people. 24 hours are usual.
//! * **Lease**: the longest time that the work takes when all is well. With a shorter one, live
//!   attempts are taken over. With a longer one, clients wait after a crash.

// The reference shows the methods in the order of these modules.
mod create;

mod claim;

mod settle;

mod snapshot;

mod restore;

mod room;

mod age;
mod answer;
mod contents;
mod digest;
mod doubt;
mod entry;
mod error;
mod limits;
mod policy;
mod prefetch;
mod record;
mod records;
mod request;
mod scopes;
mod secret;
#[cfg(feature = "shared")]
mod shard;
mod sort;
mod tombstones;

use quorate_clocks::Instant;

use record::Time;
use records::Records;

pub use answer::{Attempt, AttemptToken, Claim, Completion, Forgotten, InDoubt};
pub use digest::SnapshotDigest;
pub use error::{
    AcknowledgeError, ClaimError, CompleteError, ExtendError, FailError, Resource, RestoreError,
    StepError,
};
pub use limits::Limits;
pub use policy::{Class, Policy, PolicyError, Pressure, Remember};
#[cfg(feature = "serde")]
pub use request::OwnedRequest;
pub use request::Request;
pub use snapshot::FrozenKeys;

#[cfg(feature = "shared")]
pub(crate) use {secret::Secret as HashSecret, shard::AttemptState};

/// Decides whether a request runs, and remembers how it was answered.
///
/// For each request call [`claim`](Self::claim), do the work if told so, and store the response
/// with [`complete`](Self::complete). A retry then gets the stored response.
///
/// ```
/// use bytes::Bytes;
/// use quorate_clocks::Instant;
/// use quorate_idempotency::{Claim, Class, Fingerprint, Key, KeyStore, Limits, Request};
///
/// let mut store = KeyStore::new(Limits::default());
/// let key = Key::new("tenant-7", "pay-rent-2026-03")?;
/// let request = Request::new(&key, Fingerprint::of([("body", &b"amount=900"[..])]));
/// let now = Instant::from_millis(1_000);
///
/// let Claim::Run(attempt) = store.claim(now, request)? else { panic!("the key is new") };
/// // The client did not wait, and sends its request again. It must not pay twice.
/// assert!(matches!(store.claim(now, request)?, Claim::InProgress { .. }));
///
/// let response = Bytes::from_static(b"paid, receipt 17");
/// store.complete(now, &key, attempt.token, Class::Success, response.clone())?;
/// assert_eq!(store.claim(now, request)?, Claim::Replay(response));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// # Guarantees
///
/// * Only the latest attempt at a key can complete. After that, every request with the same key and
///   fingerprint gets the same response until its retention ends, or [`Claim::AlreadyApplied`] if
///   the response had to make room.
/// * While the lease of an attempt lasts, no other request with its key runs.
/// * A full store refuses new keys. It never forgets a request that could then run a second time.
/// * Room for a scope is made in that scope only. The limits per scope keep one tenant from filling
///   the store.
///
/// # Time
///
/// Every call takes the current time, from a [`KeyClock`](crate::KeyClock), or in a replicated log
/// from a [`LogClock`](crate::LogClock). If a call passes an earlier time than a call before it,
/// the store uses the later of the two. A time that is too late by mistake cannot be corrected,
/// because the store forgets the keys that it expires.
///
/// A deadline has passed when `now` is equal to it.
///
/// # Replicas
///
/// The store has no clock, no randomness and no I/O. Replicas that make the same calls in the same
/// order, with the times that stand in the log, decide alike and write equal
/// [`snapshot`](Self::snapshot)s. Limits and policy take part in the decisions: change them at the
/// same place in the log everywhere.
#[derive(Clone, Debug)]
pub struct KeyStore {
    limits: Limits,
    policy: Policy,
    time: Time,
    next_token: u64,
    /// Counts completions and dropped responses.
    next_order: u64,
    records: Records,
}

/// # Settings
impl KeyStore {
    /// Changes the limits.
    ///
    /// The store keeps what it has, even if that exceeds the new limits. It makes room when the
    /// next key is claimed.
    pub fn set_limits(&mut self, limits: Limits) {
        self.limits = limits.cut();
    }

    /// The limits.
    pub const fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Changes the policy for outcomes from this call on. Stored outcomes stay as they are.
    ///
    /// A change of [`Policy::key_age`] takes time linear in the number of keys.
    ///
    /// # Errors
    ///
    /// Fails if the policy would run a request twice. The store keeps its policy then.
    pub fn set_policy(&mut self, policy: Policy) -> Result<(), PolicyError> {
        self.policy = policy.checked()?;
        self.set_ages(self.records.ages().offset);
        Ok(())
    }

    /// The policy.
    pub const fn policy(&self) -> &Policy {
        &self.policy
    }
}

/// # Time and usage
impl KeyStore {
    /// The latest time that was passed to any call.
    pub const fn now(&self) -> Instant {
        self.time.now
    }

    /// The earliest creation time with which an unknown key of this scope can still run.
    ///
    /// An older one gets [`Claim::TooOld`]. This concerns only requests that carry the [creation
    /// time of their key](Request::born_at).
    pub fn horizon(&self, scope: &str) -> Instant {
        self.horizon_of(scope.as_bytes())
    }

    fn horizon_of(&self, scope: &[u8]) -> Instant {
        let scopes = &self.records.scopes;
        let scope = scopes.find(scope).and_then(|at| scopes.get(at));
        scope.map_or(self.time.floor, |scope| scope.horizon.max(self.time.floor))
    }

    /// The number of keys in memory, without tombstones. Expired keys count until
    /// [`expire`](Self::expire) frees them.
    pub fn len(&self) -> usize {
        self.records.len()
    }

    /// Whether the store holds nothing: no keys, no tombstones and no [horizon](Self::horizon) of a
    /// scope.
    pub fn is_empty(&self) -> bool {
        self.records.scopes.len() == 0
    }

    /// The number of tombstones. Each only records that a request ran.
    pub const fn tombstones(&self) -> u64 {
        self.records.tombstones.len()
    }

    /// The number of attempts that have neither completed nor failed, those with an expired lease
    /// included.
    pub const fn running(&self) -> u64 {
        self.records.running()
    }

    /// Whether an attempt holds a lease, or held one until after the last [`expire`](Self::expire).
    pub(crate) const fn has_leased_attempt(&self) -> bool {
        self.records.responses().reserved > 0
    }

    /// The size of all scopes and names in bytes.
    pub const fn key_bytes(&self) -> u64 {
        self.records.key_bytes()
    }

    /// The size of all responses in bytes, with [`Limits::response_bytes`] reserved for each
    /// attempt that holds a lease.
    ///
    /// The reservation of an expired lease counts until [`expire`](Self::expire) or a full store
    /// gives it back.
    pub fn response_bytes(&self) -> u64 {
        self.records.responses().bytes(self.limits.response_bytes)
    }

    /// Moves the time forward, never back. Returns the current time.
    fn advance(&mut self, now: Instant) -> Instant {
        self.time = self.time_at(now);
        self.time.now
    }

    fn time_at(&self, now: Instant) -> Time {
        let now = now.max(self.time.now);
        let too_old = self.records.ages().floor_at(now);
        Time {
            now,
            floor: too_old.max(self.time.floor),
        }
    }
}
