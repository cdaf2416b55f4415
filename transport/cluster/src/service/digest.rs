//! A number for the state, by which the leader finds replicas that differ.
//!
//! Nodes of different versions compare these numbers. So a change of this file needs a higher
//! [`state_version`](quorate_raft_node::NodeOptions::state_version).

use quorate_clocks::Instant;
use quorate_clocks::internal::mix;
use quorate_leases::{FencingToken, Place};

use super::Job;
use super::state::{Counter, Rules, Service, Value};

/// The hash of one entry of the state. Every platform and every process computes the same.
///
/// It finds mistakes, not attacks: a text counts with its length and its CRC-32.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hash(u64);

impl Hash {
    pub(super) fn of_key(key: &str) -> Self {
        Self(1).text(key)
    }

    pub(super) fn with_value(self, value: &Value) -> Self {
        self.number(value.revision).text(&value.bytes)
    }

    pub(super) fn of_counter(name: &str) -> Self {
        Self(2).text(name)
    }

    pub(super) fn with_count(self, counter: Counter) -> Self {
        self.number(counter.revision)
            .number(counter.sum.cast_unsigned())
    }

    pub(super) fn of_lease(name: &str, owner: &str, token: FencingToken, expiry: Instant) -> Self {
        let held = Self(3).text(name).text(owner).number(token.0);
        held.number(expiry.as_nanos())
    }

    pub(super) fn of_ended_lease(name: &str, token: FencingToken) -> Self {
        Self(4).text(name).number(token.0)
    }

    pub(super) fn of_fence(name: &str, newest: FencingToken) -> Self {
        Self(5).text(name).number(newest.0)
    }

    fn of_waiter((name, owner, place): (&str, &str, Place)) -> Self {
        let waiter = Self(7)
            .text(name)
            .text(owner)
            .text(place.request.to_le_bytes());
        waiter
            .number(place.ahead.into())
            .number(place.until.as_nanos())
    }

    fn of_job((lease, job): (&String, &Job)) -> Self {
        Self(8).text(lease).number((*job == Job::Released).into())
    }

    fn number(self, number: u64) -> Self {
        Self(mix(self.0.wrapping_mul(0x9E37_79B9_7F4A_7C15) ^ number))
    }

    fn text(self, text: impl AsRef<[u8]>) -> Self {
        let bytes = text.as_ref();
        self.number((bytes.len() as u64) << 32 | u64::from(crc32fast::hash(bytes)))
    }
}

/// The sum of the hashes of some entries. It does not depend on the order in which they came and
/// went.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Sum(u64);

impl Sum {
    /// Follows the change of an entry. `None` means that the entry does not exist.
    pub(super) fn replace(&mut self, old: Option<Hash>, new: Option<Hash>) {
        let bits = |hash: Option<Hash>| hash.map_or(0, |hash| hash.0);
        self.0 = self.0.wrapping_sub(bits(old)).wrapping_add(bits(new));
    }
}

impl FromIterator<Hash> for Sum {
    fn from_iter<I: IntoIterator<Item = Hash>>(hashes: I) -> Self {
        let hashes = hashes.into_iter();
        Self(hashes.fold(0, |sum, hash| sum.wrapping_add(hash.0)))
    }
}

impl Service {
    /// Reads no data but the queues and the jobs of the leases. The docs of the module
    /// [`service`](super) say what it covers.
    pub(crate) fn digest(&self) -> u64 {
        let numbers = [
            self.sum.0,
            self.ended_leases.sum().0,
            self.now.as_nanos(),
            self.leases.last_token().0,
            self.fences.len() as u64,
            self.fences.floor().newest().0,
            self.held_bytes,
            self.limits.bytes,
            self.limits.leases.into(),
            self.limits.idempotency_keys.into(),
        ];
        let plain = numbers.into_iter().fold(Hash(6), Hash::number);
        let waiters: Sum = self.leases.waiters().map(Hash::of_waiter).collect();
        let jobs: Sum = self.jobs.iter().map(Hash::of_job).collect();
        match self.rules {
            Rules::Plain => plain.0,
            Rules::Fair => plain.number(waiters.0).0,
            Rules::WithJobs => plain.number(waiters.0).number(jobs.0).0,
        }
    }

    /// Computes [`Service::sum`] from all entries.
    pub(super) fn sum_of_entries(&self) -> Sum {
        let values = self.values.iter();
        let values = values.map(|(key, value)| Hash::of_key(key).with_value(value));
        let counters = self.counters.iter();
        let counters = counters.map(|(name, counter)| Hash::of_counter(name).with_count(*counter));
        let leases = self.held_leases.iter();
        let leases = leases.filter_map(|name| self.hash_of_lease(name));
        let fences = self.fences.iter();
        let fences = fences.filter_map(|(name, _)| self.hash_of_fence(name));
        values.chain(counters).chain(leases).chain(fences).collect()
    }

    /// `None` if nobody holds the lease.
    pub(super) fn hash_of_lease(&self, name: &str) -> Option<Hash> {
        let held = self.leases.get(self.now, name)?;
        Some(Hash::of_lease(
            name,
            held.owner,
            held.token,
            held.expires_at,
        ))
    }

    /// `None` unless the fence is pinned. The set forgets other fences without telling their
    /// tokens.
    pub(super) fn hash_of_fence(&self, name: &str) -> Option<Hash> {
        let is_pinned = self.fences.is_pinned(name);
        is_pinned.then(|| Hash::of_fence(name, self.fences.fence(name).newest()))
    }
}
