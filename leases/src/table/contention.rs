//! State that only contended names have: more than one holder, a queue, or a delay.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use core::hash::{BuildHasherDefault, Hasher};
use core::time::Duration;

use hashbrown::HashMap;
use quorate_clocks::Instant;
use quorate_clocks::internal::fnv_step;

use super::entry::Lifetime;
use super::owners::OwnerId;
use crate::{FencingToken, Mode};

#[derive(Clone)]
pub(super) struct Contention {
    /// The entries of current holders beside the main entry.
    pub(super) beside: BTreeMap<FencingToken, u32>,
    /// Waiting requests by number, in the order in which they came.
    pub(super) queue: BTreeMap<u64, Waiter>,
    /// All requests of the queue and of entries beside the main entry, including ended ones.
    pub(super) requests: BTreeMap<(OwnerId, u128), RequestState>,
    /// For how long the name is blocked if the grant ends without a release.
    pub(super) lock_delays: BTreeMap<FencingToken, Duration>,
    /// Nobody gets the name before this instant. The number is that of the alarm.
    pub(super) delayed: Option<(Instant, u64)>,
    /// Holders up to this token were asked to yield.
    pub(super) asked_to_yield: FencingToken,
}

#[derive(Clone, Copy)]
pub(super) enum RequestState {
    /// The entry of the grant.
    Granted(u32),
    /// The number in the queue.
    Waiting(u64),
}

#[derive(Clone, Copy)]
pub(super) struct Waiter {
    pub(super) owner: OwnerId,
    pub(super) request: u128,
    pub(super) mode: Mode,
    pub(super) lifetime: Lifetime,
    pub(super) lock_delay: Duration,
    pub(super) until: Instant,
}

impl Default for Contention {
    fn default() -> Self {
        Self {
            beside: BTreeMap::new(),
            queue: BTreeMap::new(),
            requests: BTreeMap::new(),
            lock_delays: BTreeMap::new(),
            delayed: None,
            asked_to_yield: FencingToken::NONE,
        }
    }
}

impl Contention {
    pub(super) fn is_over(&self) -> bool {
        self.beside.is_empty()
            && self.queue.is_empty()
            && self.requests.is_empty()
            && self.lock_delays.is_empty()
            && self.delayed.is_none()
            && self.asked_to_yield == FencingToken::NONE
    }
}

/// By the index of the main entry.
pub(super) type Contentions = HashMap<u32, Box<Contention>, BuildHasherDefault<IndexHasher>>;

/// Hashes indexes. Clients cannot choose them, so no secret is needed.
#[derive(Default)]
pub(super) struct IndexHasher(u64);

impl Hasher for IndexHasher {
    fn finish(&self) -> u64 {
        self.0
    }

    fn write(&mut self, bytes: &[u8]) {
        for byte in bytes {
            self.0 = fnv_step(self.0, u64::from(*byte));
        }
    }

    fn write_u32(&mut self, index: u32) {
        self.0 = u64::from(index).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}
