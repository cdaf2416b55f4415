//! The state of each scope: its use of the limits, and its records in the order of eviction.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

use quorate_clocks::{Instant, TimerId};

use super::record::Time;
use super::secret::Secret;
use super::tombstones::{Kind, Queue, Tombstones};
use crate::index::Index;
use crate::pages::Pages;

/// Marks a place that does not exist.
pub(super) const NONE: u32 = u32::MAX;

/// The ends of a doubly linked list of records, the oldest first.
#[derive(Clone, Copy, Debug)]
pub(super) struct List {
    pub(super) first: u32,
    pub(super) last: u32,
}

impl List {
    const EMPTY: Self = Self {
        first: NONE,
        last: NONE,
    };
}

/// The eviction list that a completed record is in. Only completed records can be evicted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Listed {
    /// Without a response.
    Applied,
    /// With a response.
    Replayable,
}

/// The memory that responses use or have reserved.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Responses {
    /// Number of attempts for which the largest response is reserved.
    pub(super) reserved: u64,
    /// Size of the stored responses, in bytes.
    pub(super) kept: u64,
}

impl Responses {
    pub(super) const NONE: Self = Self {
        reserved: 0,
        kept: 0,
    };

    pub(super) const fn add(&mut self, more: Self) {
        self.reserved += more.reserved;
        self.kept += more.kept;
    }

    pub(super) const fn subtract(&mut self, less: Self) {
        self.reserved -= less.reserved;
        self.kept -= less.kept;
    }

    /// The room in bytes, if the largest response has `largest` bytes.
    pub(super) const fn bytes(self, largest: u64) -> u64 {
        self.reserved
            .saturating_mul(largest)
            .saturating_add(self.kept)
    }
}

/// The derived state of a scope. Each request changes it, so frozen views do not share it.
#[derive(Clone)]
pub(super) struct Account {
    /// Number of records.
    pub(super) keys: u64,
    pub(super) responses: Responses,
    applied: List,
    replayable: List,
    /// When a tombstone or the horizon may expire.
    pub(super) timer: Option<TimerId>,
}

impl Account {
    const EMPTY: Self = Self {
        keys: 0,
        responses: Responses::NONE,
        applied: List::EMPTY,
        replayable: List::EMPTY,
        timer: None,
    };

    pub(super) const fn list(&self, listed: Listed) -> &List {
        match listed {
            Listed::Applied => &self.applied,
            Listed::Replayable => &self.replayable,
        }
    }

    pub(super) const fn list_mut(&mut self, listed: Listed) -> &mut List {
        match listed {
            Listed::Applied => &mut self.applied,
            Listed::Replayable => &mut self.replayable,
        }
    }
}

/// The part of a scope's state that goes into a snapshot.
#[derive(Clone)]
pub(super) struct Scope {
    pub(super) name: Box<[u8]>,
    opaque: Queue,
    aged: Queue,
    /// A request that is unknown and was created before this does not run.
    pub(super) horizon: Instant,
}

impl Scope {
    fn new(name: &[u8]) -> Self {
        Self {
            name: name.into(),
            opaque: Queue::EMPTY,
            aged: Queue::EMPTY,
            horizon: Instant::ORIGIN,
        }
    }

    /// Whether the scope has a tombstone, or a horizon that the floor has not reached.
    pub(super) fn has_remains(&self, time: Time) -> bool {
        self.tombstones() > 0 || self.horizon > time.floor
    }

    /// The kind of an expired tombstone of this scope.
    pub(super) fn expired(&self, tombstones: &Tombstones, time: Time) -> Option<Kind> {
        let has_expired = |kind: &Kind| tombstones.has_expired(self.queue(*kind), time);
        [Kind::Opaque, Kind::Aged].into_iter().find(has_expired)
    }

    pub(super) const fn tombstones(&self) -> u64 {
        self.opaque.len + self.aged.len
    }

    pub(super) const fn queue(&self, kind: Kind) -> &Queue {
        match kind {
            Kind::Opaque => &self.opaque,
            Kind::Aged => &self.aged,
        }
    }

    pub(super) const fn queue_mut(&mut self, kind: Kind) -> &mut Queue {
        match kind {
            Kind::Opaque => &mut self.opaque,
            Kind::Aged => &mut self.aged,
        }
    }
}

/// All scopes with a record, a tombstone or a horizon.
#[derive(Clone)]
pub(super) struct Scopes {
    secret: Secret,
    index: Index,
    /// Frozen views share these.
    slots: Arc<Pages<Scope>>,
    /// For each place of `slots`.
    accounts: Vec<Account>,
    free: Vec<u32>,
    /// The last scope that [`find_or_insert`](Self::find_or_insert) found. Often the next call
    /// needs it again.
    latest: u32,
}

impl Scopes {
    pub(super) fn new(secret: Secret) -> Self {
        Self {
            secret,
            index: Index::new(),
            slots: Arc::new(Pages::new()),
            accounts: Vec::new(),
            free: Vec::new(),
            latest: NONE,
        }
    }

    /// A view that only [`unordered`](Self::unordered) can read.
    pub(super) fn freeze(&self) -> Self {
        Self {
            slots: Arc::clone(&self.slots),
            ..Self::new(self.secret.clone())
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.index.len() as u64
    }

    /// The places of all scopes are below this.
    pub(super) fn slots(&self) -> u32 {
        // Memory runs out long before 2^32 scopes.
        u32::try_from(self.accounts.len()).unwrap_or(NONE)
    }

    pub(super) fn find(&self, name: &[u8]) -> Option<u32> {
        let same = |at| self.get(at).is_some_and(|scope| *scope.name == *name);
        if same(self.latest) {
            return Some(self.latest);
        }
        self.index.find(self.secret.hash(name), same)
    }

    pub(super) fn find_or_insert(&mut self, name: &[u8]) -> u32 {
        if let Some(found) = self.find(name) {
            self.latest = found;
            return found;
        }
        let at = self.free.pop().unwrap_or_else(|| self.slots());
        match self.account_mut(at) {
            Some(free) => *free = Account::EMPTY,
            None => self.accounts.push(Account::EMPTY),
        }
        Arc::make_mut(&mut self.slots).put(at, Scope::new(name));
        self.index.insert(self.secret.hash(name), at);
        at
    }

    pub(super) fn get(&self, at: u32) -> Option<&Scope> {
        self.slots.get(at)
    }

    pub(super) fn get_mut(&mut self, at: u32) -> Option<&mut Scope> {
        Arc::make_mut(&mut self.slots).get_mut(at)
    }

    pub(super) fn account(&self, at: u32) -> Option<&Account> {
        self.accounts.get(at as usize)
    }

    pub(super) fn account_mut(&mut self, at: u32) -> Option<&mut Account> {
        self.accounts.get_mut(at as usize)
    }

    pub(super) fn account_of(&self, name: &[u8]) -> Option<&Account> {
        self.account(self.find(name)?)
    }

    pub(super) fn remove(&mut self, at: u32) {
        let Some(scope) = Arc::make_mut(&mut self.slots).take(at) else {
            return;
        };
        let hash = self.secret.hash(&*scope.name);
        self.index.remove(hash, at);
        self.free.push(at);
    }

    /// All scopes. The order depends on the hash secret.
    pub(super) fn unordered(&self) -> impl Iterator<Item = &Scope> {
        self.slots.iter()
    }
}
