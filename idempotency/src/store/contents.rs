//! What a store still remembers, in an order that does not depend on its hash secret: for snapshots
//! and comparisons.

use alloc::vec::Vec;
use core::hash::{Hash, Hasher};

use quorate_clocks::Instant;

use super::KeyStore;
use super::age::Ages;
use super::entry::Entry;
use super::record::Time;
use super::sort::sorted;
use super::tombstones::{Kind, LiveTombstone};
use crate::{Limits, Policy};

/// The tombstones and the horizon of a scope.
#[derive(Debug, Eq, Hash, PartialEq)]
pub(super) struct Remains<'a> {
    pub(super) scope: &'a [u8],
    /// [`Instant::ORIGIN`] if the horizon is not after the floor, which then decides alone.
    pub(super) horizon: Instant,
    pub(super) opaque: Vec<LiveTombstone>,
    pub(super) aged: Vec<LiveTombstone>,
}

impl KeyStore {
    /// Live records, sorted by key.
    pub(super) fn live(&self) -> Vec<&Entry> {
        let entries = self.records.unordered();
        let live = entries.filter(|entry| entry.record.is_live(self.time));
        sorted(live, |entry| entry.key.parts())
    }

    /// Live tombstones and horizons, sorted by scope.
    pub(super) fn remains(&self) -> Vec<Remains<'_>> {
        let tombstones = |queue| {
            let live = self.records.tombstones.live(queue, self.time);
            live.collect::<Vec<_>>()
        };
        let mut remains = Vec::new();
        let scopes = self.records.scopes.unordered();
        let scopes = scopes.filter(|scope| scope.has_remains(self.time));
        for scope in sorted(scopes, |scope| [&scope.name]) {
            let of_scope = Remains {
                scope: &scope.name,
                horizon: if scope.horizon > self.time.floor {
                    scope.horizon
                } else {
                    Instant::ORIGIN
                },
                opaque: tombstones(scope.queue(Kind::Opaque)),
                aged: tombstones(scope.queue(Kind::Aged)),
            };
            if !of_scope.is_empty() {
                remains.push(of_scope);
            }
        }
        remains
    }

    fn settings(&self) -> (&Limits, &Policy, &Ages, Time, u64, u64) {
        (
            &self.limits,
            &self.policy,
            self.records.ages(),
            self.time,
            self.next_token,
            self.next_order,
        )
    }
}

impl Remains<'_> {
    fn is_empty(&self) -> bool {
        self.horizon == Instant::ORIGIN && self.opaque.is_empty() && self.aged.is_empty()
    }
}

/// Two stores are equal if they answer every future call alike. Expired keys and the hash secret do
/// not count.
impl PartialEq for KeyStore {
    fn eq(&self, other: &Self) -> bool {
        self.settings() == other.settings()
            && self.live() == other.live()
            && self.remains() == other.remains()
    }
}

impl Eq for KeyStore {}

impl Hash for KeyStore {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.settings().hash(state);
        self.live().hash(state);
        self.remains().hash(state);
    }
}
