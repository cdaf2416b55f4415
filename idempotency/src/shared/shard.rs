//! A part of the store: a [`KeyStore`] behind a lock, and the tasks that wait for its attempts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::task::Waker;

use super::Joined;
use super::join::Join;
use crate::store::AttemptState;
use crate::sync::{Arc, AtomicU64, Mutex, MutexGuard, Ordering};
use crate::{AttemptToken, Key, KeyStore};

/// Identifies an attempt.
#[derive(Clone, Debug)]
pub(super) struct Ticket {
    pub(super) key: Key,
    pub(super) hash: u64,
    pub(super) token: AttemptToken,
}

/// Each shard has its own allocation and its own reference count. A count for the whole store would
/// be one cache line for which all threads compete.
#[repr(align(64))]
pub(super) struct Shard {
    inner: Mutex<Inner>,
    waiting: Arc<WaitingCount>,
}

pub(super) struct Inner {
    pub(super) store: KeyStore,
    /// The waiting tasks, by the hash of the key and the attempt. If two keys share a hash, a claim
    /// of one also wakes the tasks that wait for the other. They claim again, which is harmless.
    joins: BTreeMap<(u64, AttemptToken), Waited>,
}

#[cfg(all(test, loom))]
impl Inner {
    pub(super) fn waited_for(&self) -> u64 {
        self.joins.len() as u64
    }
}

struct Waited {
    join: Arc<Join>,
    tasks: u64,
}

/// The number of tasks that wait, in all shards.
pub(super) struct WaitingCount {
    pub(super) len: AtomicU64,
    pub(super) limit: u64,
}

impl WaitingCount {
    /// Adds a task. Returns `false` at the limit.
    fn add(&self) -> bool {
        let is_in = self.len.fetch_add(1, Ordering::AcqRel) < self.limit;
        if !is_in {
            self.subtract(1);
        }
        is_in
    }

    fn subtract(&self, count: u64) {
        self.len.fetch_sub(count, Ordering::AcqRel);
    }
}

pub(super) enum Entered {
    /// The task waits. The number identifies it in the [`Join`].
    Waits(Arc<Join>, u64),
    /// The task need not wait, or cannot.
    Told(Joined),
}

/// The tasks to wake when the lock is released.
#[must_use]
pub(super) struct Wakes {
    joins: Vec<Arc<Join>>,
    outcome: Joined,
}

impl Wakes {
    /// Call this without holding a lock.
    pub(super) fn wake(self) {
        for join in self.joins {
            join.finish(self.outcome.clone());
        }
    }
}

impl Shard {
    pub(super) fn new(store: KeyStore, waiting: Arc<WaitingCount>) -> Self {
        Self {
            inner: Mutex::new(Inner {
                store,
                joins: BTreeMap::new(),
            }),
            waiting,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock()
    }

    /// Starts to wait for an attempt.
    ///
    /// Checks whether it still runs, and registers the task, under one lock. Otherwise the attempt
    /// could end in between, and the task would wait for ever.
    pub(super) fn enter(&self, ticket: &Ticket, waker: Waker) -> Entered {
        let mut inner = self.lock();
        match inner.store.standing(&ticket.key, ticket.token) {
            AttemptState::Runs => {}
            ended => return Entered::Told(Joined::of(ended)),
        }
        if !self.waiting.add() {
            let limit = self.waiting.limit;
            return Entered::Told(Joined::Crowded { limit });
        }
        let waited = inner.joins.entry((ticket.hash, ticket.token));
        let waited = waited.or_insert_with(|| Waited {
            join: Arc::new(Join::new()),
            tasks: 0,
        });
        waited.tasks += 1;
        let number = waited.join.enter(waker);
        Entered::Waits(Arc::clone(&waited.join), number)
    }

    /// Stops waiting, whether the task was woken or not.
    pub(super) fn leave(&self, ticket: &Ticket, join: &Arc<Join>, number: u64) {
        let place = (ticket.hash, ticket.token);
        let mut inner = self.lock();
        // If the attempt has ended, its entry is gone, and its tasks are not counted any more.
        if let Some(waited) = inner.joins.get_mut(&place)
            && Arc::ptr_eq(&waited.join, join)
        {
            waited.tasks -= 1;
            if waited.tasks == 0 {
                inner.joins.remove(&place);
            }
            self.waiting.subtract(1);
        }
        drop(inner);
        join.leave(number);
    }

    /// Ends the wait for an attempt that has ended.
    pub(super) fn end(&self, inner: &mut Inner, ticket: &Ticket) -> Option<Wakes> {
        if inner.joins.is_empty() {
            return None;
        }
        let waited = inner.joins.remove(&(ticket.hash, ticket.token))?;
        self.waiting.subtract(waited.tasks);
        Some(Wakes {
            joins: alloc::vec![waited.join],
            outcome: Joined::of(inner.store.standing(&ticket.key, ticket.token)),
        })
    }

    /// Ends the wait for earlier attempts at the key of a new attempt. Their tasks claim the key
    /// again.
    pub(super) fn begin(&self, inner: &mut Inner, ticket: &Ticket) -> Option<Wakes> {
        if inner.joins.is_empty() {
            return None;
        }
        let mut joins = Vec::new();
        let earlier = (ticket.hash, AttemptToken(0))..(ticket.hash, ticket.token);
        while let Some((&place, _)) = inner.joins.range(earlier.clone()).next() {
            if let Some(waited) = inner.joins.remove(&place) {
                self.waiting.subtract(waited.tasks);
                joins.push(waited.join);
            }
        }
        Some(Wakes {
            joins,
            outcome: Joined::AskAgain,
        })
    }
}
