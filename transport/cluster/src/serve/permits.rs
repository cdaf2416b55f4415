//! Limits what this node works on at the same time.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::sync::{Lock, lock};

#[derive(Debug)]
pub(super) struct Permits {
    taken: AtomicUsize,
    max: usize,
}

/// Dropping it frees what it has taken.
#[derive(Debug)]
pub(super) struct Permit<'a> {
    permits: &'a Permits,
    taken: usize,
}

impl Permits {
    pub(super) fn new(max: usize) -> Self {
        Self {
            taken: AtomicUsize::new(0),
            max,
        }
    }

    pub(super) fn max(&self) -> usize {
        self.max
    }

    pub(super) fn free(&self) -> usize {
        self.max.saturating_sub(self.taken.load(Ordering::Acquire))
    }

    /// Returns `None` if all are taken.
    pub(super) fn take(&self) -> Option<Permit<'_>> {
        let mut permit = self.none();
        permit.take(1).then_some(permit)
    }

    /// An empty permit, which [`Permit::take`] can enlarge.
    pub(super) fn none(&self) -> Permit<'_> {
        Permit {
            permits: self,
            taken: 0,
        }
    }
}

impl Permit<'_> {
    /// Takes more. Returns `false` if fewer are left.
    pub(super) fn take(&mut self, count: usize) -> bool {
        self.taken += count;
        let before = self.permits.taken.fetch_add(count, Ordering::AcqRel);
        before.saturating_add(count) <= self.permits.max
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        self.permits.taken.fetch_sub(self.taken, Ordering::AcqRel);
    }
}

/// The idempotency keys of writes that this node has proposed and not answered yet.
///
/// This only saves a second round through the log.
/// [`Service::apply`](crate::service::Service::apply) makes sure that a key runs once.
#[derive(Debug, Default)]
pub(super) struct RunningKeys(Lock<BTreeSet<String>>);

/// Frees its key when dropped, also if the client disconnects.
#[derive(Debug)]
pub(super) struct RunningKey<'a> {
    keys: &'a RunningKeys,
    key: &'a str,
}

impl RunningKeys {
    /// Returns `None` if a request with this key is running.
    pub(super) fn enter<'a>(&'a self, key: &'a str) -> Option<RunningKey<'a>> {
        let is_new = lock(&self.0).insert(key.to_owned());
        // Lazy, because dropping a `RunningKey` frees the key.
        is_new.then(|| RunningKey { keys: self, key })
    }
}

impl Drop for RunningKey<'_> {
    fn drop(&mut self) {
        lock(&self.keys.0).remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn permits_are_limited_and_returned() {
        let permits = Permits::new(2);
        let one = permits.take();
        let two = permits.take();
        assert!(one.is_some() && two.is_some());
        assert!(permits.take().is_none());
        assert!(permits.take().is_none());
        drop(one);
        let mut three = permits.take().unwrap();
        assert!(permits.take().is_none());
        drop(two);
        assert!(three.take(1));
        assert!(!three.take(1));
        drop(three);
        assert!(permits.none().take(2));
    }

    #[test]
    fn a_key_runs_once_until_it_is_dropped() {
        let keys = RunningKeys::default();
        let first = keys.enter("a");
        assert!(first.is_some());
        assert!(keys.enter("a").is_none());
        assert!(keys.enter("b").is_some());
        drop(first);
        assert!(keys.enter("a").is_some());
    }
}
