//! Reads the state in the order of the names. An element costs the same wherever the list begins.

use std::ops::Bound;

use bytes::Bytes;

use super::{HeldLease, Service};

impl Service {
    /// The keys that start with `prefix` and come after `after`, with their revisions and values.
    pub fn keys<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, u64, &'a Bytes)> {
        self.values
            .range::<_, str>(start(prefix, after))
            .take_while(move |(key, _)| key.starts_with(prefix))
            .map(|(key, value)| (&key[..], value.revision, &value.bytes))
    }

    /// The counters that start with `prefix` and come after `after`, with their revisions and
    /// values.
    pub fn counters<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, u64, i64)> {
        self.counters
            .range::<_, str>(start(prefix, after))
            .take_while(move |(name, _)| name.starts_with(prefix))
            .map(|(name, counter)| (&name[..], counter.revision, counter.sum))
    }

    /// The names of the leases that start with `prefix` and come after `after`, each with the
    /// result of [`lease`](Self::lease).
    pub(crate) fn leases<'a>(
        &'a self,
        prefix: &'a str,
        after: &'a str,
    ) -> impl Iterator<Item = (&'a str, HeldLease)> {
        self.held_leases
            .range::<str, _>(start(prefix, after))
            .take_while(move |name| name.starts_with(prefix))
            .filter_map(|name| Some((&name[..], self.lease(name)?)))
    }
}

fn start<'a>(prefix: &'a str, after: &'a str) -> (Bound<&'a str>, Bound<&'a str>) {
    let first = if after < prefix {
        Bound::Included(prefix)
    } else {
        Bound::Excluded(after)
    };
    (first, Bound::Unbounded)
}
