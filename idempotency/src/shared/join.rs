//! Wakes the tasks that wait for one attempt.

use alloc::collections::BTreeMap;
use alloc::collections::btree_map::IntoValues;
use core::task::{Poll, Waker};

use super::Joined;
use crate::sync::Mutex;

/// The tasks that wait for an attempt, and then its outcome.
///
/// The lock is never held while a waker is called, cloned or dropped, since a waker may use the
/// store.
pub(super) struct Join {
    state: Mutex<State>,
}

struct State {
    outcome: Option<Joined>,
    wakers: BTreeMap<u64, Waker>,
    next: u64,
}

impl Join {
    pub(super) fn new() -> Self {
        Self {
            state: Mutex::new(State {
                outcome: None,
                wakers: BTreeMap::new(),
                next: 0,
            }),
        }
    }

    /// Adds a task. Returns its number for later calls.
    pub(super) fn enter(&self, waker: Waker) -> u64 {
        let mut state = self.state.lock();
        let number = state.next;
        state.next = number.saturating_add(1);
        state.wakers.insert(number, waker);
        number
    }

    /// Returns the outcome, or replaces the waker of the task.
    pub(super) fn poll(&self, number: u64, waker: Waker) -> Poll<Joined> {
        let earlier = {
            let mut state = self.state.lock();
            if let Some(outcome) = &state.outcome {
                return Poll::Ready(outcome.clone());
            }
            state.wakers.insert(number, waker)
        };
        drop(earlier);
        Poll::Pending
    }

    /// Removes a task.
    pub(super) fn leave(&self, number: u64) {
        let waker = self.state.lock().wakers.remove(&number);
        drop(waker);
    }

    /// Stores the outcome and wakes all tasks. Call this without holding a lock.
    pub(super) fn finish(&self, outcome: Joined) {
        let wakers = {
            let mut state = self.state.lock();
            state.outcome = Some(outcome);
            core::mem::take(&mut state.wakers)
        };
        let mut wakers = Wakers(wakers.into_values());
        for waker in wakers.0.by_ref() {
            waker.wake();
        }
    }
}

/// Wakes the remaining tasks if a waker panics.
struct Wakers(IntoValues<u64, Waker>);

impl Drop for Wakers {
    fn drop(&mut self) {
        for waker in self.0.by_ref() {
            waker.wake();
        }
    }
}
