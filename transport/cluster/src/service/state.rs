//! The replicated state, its limits, and how it is read.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use compact_str::CompactString;
use imbl::OrdMap;
use quorate_clocks::Instant;
use quorate_idempotency::{KeyStore, Policy, Pressure, Remember};
use quorate_leases::{FenceSet, FenceSetLimits, LeaseTable};

use super::digest::{Hash, Sum};
use super::ended_leases::EndedLeases;
use super::{Job, Limits};
use crate::api::MAX_NAME_BYTES;

// All limits in this file must be equal on all replicas. Otherwise replicas would decide
// differently about the same command.

/// How long the answer to an idempotency key is kept, in the log's time: 600 s. A later retry runs
/// again.
pub const RETENTION: Duration = Duration::from_secs(600);

/// The default of [`Limits::bytes`]. Beyond it, writes that need more room answer
/// [`Outcome::Full`](super::Outcome::Full).
pub(crate) const MAX_HELD_BYTES: u64 = 512 << 20;

/// Bytes that each entry counts in addition to its name and its value.
const ENTRY_BYTES: u64 = 64;

/// The default of [`Limits::idempotency_keys`]. Beyond it, writes with new keys answer
/// [`Answer::KeysFull`](super::Answer::KeysFull).
pub(crate) const MAX_IDEMPOTENCY_KEYS: u64 = 1_000_000;

/// Maximum number of fences kept for deleted keys.
pub(crate) const MAX_GONE_FENCES: usize = 65_536;

/// The limits that no command changes. Unit tests use small
/// ones, so that random commands reach them.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Bounds {
    pub(super) gone_fences: u32,
    /// How many ended leases keep their last token. Writes under a forgotten lease are refused.
    pub(super) ended_leases: usize,
    /// Idempotency keys beyond the limit that only deletions may use. Requests for leases may use
    /// half of them.
    pub(super) reserved_keys: u64,
}

pub(super) const BOUNDS: Bounds = Bounds {
    gone_fences: MAX_GONE_FENCES as u32,
    ended_leases: 65_536,
    reserved_keys: 100_000,
};

/// How long an attempt to run a command may take. It begins and ends within one command, so any
/// value works.
const ATTEMPT: Duration = Duration::from_secs(1);

/// The rules by which commands are applied. They are part of the state, so all replicas switch at
/// the same place in the log.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(super) enum Rules {
    /// Until the first command of version 4.
    Plain,
    /// Leases have queues. Deletions and requests for leases run although the limit of idempotency
    /// keys is reached.
    Fair,
    /// From the first command of version 5 on. As before, and a release can wait for a [`Job`].
    WithJobs,
}

/// The replicated state: a deterministic state machine.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Service {
    pub(super) rules: Rules,
    pub(super) bounds: Bounds,
    pub(super) limits: Limits,
    /// The newest stamp that was applied.
    pub(super) now: Instant,
    /// A clone shares everything, so that a snapshot does not interrupt the commands.
    pub(super) values: Values,
    pub(super) counters: OrdMap<String, Counter>,
    /// A fence is pinned while its key or counter exists.
    pub(super) fences: FenceSet,
    pub(super) leases: LeaseTable,
    /// The names in `leases`, sorted.
    pub(super) held_leases: BTreeSet<String>,
    /// By the name of the lease, which is held. An entry ends with its grant.
    pub(super) jobs: BTreeMap<String, Job>,
    pub(super) ended_leases: EndedLeases,
    pub(super) keys: KeyStore,
    /// The size of `values`, `counters` and `fences`, as [`Limits::bytes`] counts it.
    pub(super) held_bytes: u64,
    /// The sum of the hashes of `values`, `counters`, `leases` and the pinned `fences`. Every
    /// change of them updates it.
    pub(super) sum: Sum,
}

/// A short key is stored in the node of the tree, so that a search reads little other memory.
pub(super) type Values = OrdMap<CompactString, Value>;

/// `revision` is the index of the command that wrote the value.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) struct Value {
    pub(super) revision: u64,
    pub(super) bytes: Bytes,
}

/// `revision` is the index of the last command that changed the counter.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Counter {
    pub(super) revision: u64,
    pub(super) sum: i64,
}

/// A lease that somebody holds.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct HeldLease {
    pub(crate) owner: String,
    pub(crate) token: u64,
    /// In the log's time.
    pub(crate) expires_at: Instant,
    pub(crate) job: Option<Job>,
}

/// How much the state holds.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[allow(missing_docs)]
pub struct Sizes {
    pub keys: u64,
    pub counters: u64,
    /// Leases that have not expired.
    pub leases: u64,
    /// Includes expired keys that are not removed yet.
    pub idempotency_keys: u64,
    /// As [`Limits::bytes`] counts them.
    pub held_bytes: u64,
    /// The newest stamp that was applied.
    pub log_time: Instant,
}

impl Default for Service {
    fn default() -> Self {
        Self::new()
    }
}

impl Service {
    /// The state before the first command.
    pub fn new() -> Self {
        Self::within(BOUNDS)
    }

    pub(super) fn within(bounds: Bounds) -> Self {
        let limits = Limits::default();
        let mut keys = KeyStore::new(limits.of_keys());
        // Cannot fail: the policy is a constant that every test uses.
        let _ = keys.set_policy(key_policy());
        Self {
            rules: Rules::Plain,
            bounds,
            limits,
            now: Instant::ORIGIN,
            values: OrdMap::new(),
            counters: OrdMap::new(),
            fences: FenceSet::new(fence_limits(bounds)),
            leases: LeaseTable::new(limits.of_leases(Rules::Plain)),
            held_leases: BTreeSet::new(),
            jobs: BTreeMap::new(),
            ended_leases: EndedLeases::default(),
            keys,
            held_bytes: 0,
            sum: Sum::default(),
        }
    }

    /// How much the service may hold.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    pub(super) fn set_limits(&mut self, limits: Limits) {
        self.keys.set_limits(limits.of_keys());
        self.leases.set_limits(limits.of_leases(self.rules));
        self.limits = limits;
    }

    /// Whether a command of version 4 was applied. Then every member must read that version.
    pub(crate) fn has_seen_v4(&self) -> bool {
        self.rules >= Rules::Fair
    }

    /// Whether a command of version 5 was applied. Then every member must read that version.
    pub(crate) fn has_seen_v5(&self) -> bool {
        self.rules >= Rules::WithJobs
    }

    /// The newest fencing token that was granted, or the floor of the tokens if that is larger.
    pub(crate) fn last_token(&self) -> u64 {
        self.leases.last_token().0
    }

    /// Whether the state has no data, and its fencing tokens have not started.
    pub(crate) fn is_blank(&self) -> bool {
        self.last_token() == 0 && self.values.is_empty() && self.counters.is_empty()
    }

    pub(super) fn set_value(&mut self, key: String, value: Value) {
        let name = Hash::of_key(&key);
        let new = name.with_value(&value);
        let old = self.values.insert(key.into(), value);
        self.sum
            .replace(old.map(|old| name.with_value(&old)), Some(new));
    }

    /// Returns whether the key existed.
    pub(super) fn remove_value(&mut self, key: &str) -> bool {
        let old = self.values.remove(key);
        let old = old.map(|old| Hash::of_key(key).with_value(&old));
        self.sum.replace(old, None);
        old.is_some()
    }

    pub(super) fn set_counter(&mut self, name: String, counter: Counter) {
        let named = Hash::of_counter(&name);
        let old = self.counters.insert(name, counter);
        let old = old.map(|old| named.with_count(old));
        self.sum.replace(old, Some(named.with_count(counter)));
    }

    /// Keeps `sum` current. So `change` must change no lease but `name`.
    pub(super) fn change_lease<R>(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut LeaseTable, Instant) -> R,
    ) -> R {
        let old = self.hash_of_lease(name);
        let result = change(&mut self.leases, self.now);
        self.sum.replace(old, self.hash_of_lease(name));
        result
    }

    /// Keeps `sum` current. So `change` must change no pinned fence but that of `name`.
    pub(super) fn change_fence<R>(
        &mut self,
        name: &str,
        change: impl FnOnce(&mut FenceSet) -> R,
    ) -> R {
        let old = self.hash_of_fence(name);
        let result = change(&mut self.fences);
        self.sum.replace(old, self.hash_of_fence(name));
        result
    }

    /// The log's time: the newest stamp that was applied.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Whether any lease can still expire.
    pub fn has_leases(&self) -> bool {
        self.leases.next_expiry().is_some()
    }

    /// The revision and value of a key.
    pub fn get(&self, key: &str) -> Option<(u64, Bytes)> {
        let value = self.values.get(key)?;
        Some((value.revision, value.bytes.clone()))
    }

    /// The revision and value of a counter.
    pub fn counter(&self, name: &str) -> Option<(u64, i64)> {
        let counter = self.counters.get(name)?;
        Some((counter.revision, counter.sum))
    }

    pub(crate) fn lease(&self, name: &str) -> Option<HeldLease> {
        let lease = self.leases.get(self.now, name)?;
        Some(HeldLease {
            owner: lease.owner.to_owned(),
            token: lease.token.0,
            expires_at: lease.expires_at,
            job: self.jobs.get(name).copied(),
        })
    }

    /// The number of clients in the queue of a lease.
    pub fn waiters(&self, lease: &str) -> usize {
        self.leases.waiting(lease)
    }

    pub(crate) fn all_waiters(&self) -> u64 {
        self.leases.waiters().count() as u64
    }

    /// How much the state holds.
    pub fn sizes(&self) -> Sizes {
        Sizes {
            keys: self.values.len() as u64,
            counters: self.counters.len() as u64,
            leases: self.held_leases.len() as u64,
            idempotency_keys: self.keys.len() as u64,
            held_bytes: self.held_bytes,
            log_time: self.now,
        }
    }
}

impl Value {
    pub(super) fn size(&self, key: &str) -> u64 {
        entry_bytes(key) + self.bytes.len() as u64
    }
}

/// The size of an entry without its value.
pub(super) fn entry_bytes(name: &str) -> u64 {
    ENTRY_BYTES + name.len() as u64
}

/// Rounds up to whole milliseconds.
pub(crate) fn millis_up(span: Duration) -> u64 {
    u64::try_from(span.as_nanos().div_ceil(1_000_000)).unwrap_or(u64::MAX)
}

pub(super) fn fence_limits(bounds: Bounds) -> FenceSetLimits {
    FenceSetLimits {
        max_fences: bounds.gone_fences,
        // The name of a fence has one byte more than that of its key.
        max_name_bytes: MAX_NAME_BYTES as u16 + 1,
    }
}

pub(super) fn key_policy() -> Policy {
    Policy {
        success: Remember::Replay { retain: RETENTION },
        lease: ATTEMPT,
        abandoned: RETENTION,
        // Dropping an answer early would let its retry run twice.
        pressure: Pressure::Refuse,
        ..Policy::default()
    }
}
