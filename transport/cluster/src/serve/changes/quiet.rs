//! Finds the waiting watchers of a key, so that a write does no work for watchers of other keys.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::Arc;

use tokio::sync::watch;

use super::{Changes, Next};
use crate::sync::{Lock, lock};

/// The prefixes that have a [`Quiet`]. Its end removes the prefix, and sends its last revision.
#[derive(Debug, Default)]
pub(super) struct QuietPrefixes(BTreeMap<Arc<[u8]>, watch::Sender<Option<u64>>>);

impl QuietPrefixes {
    /// Wakes the watchers of `key`, whose keys are unchanged up to the revision `until`.
    pub(super) fn end(&mut self, key: &str, until: u64) {
        let mut key = key.as_bytes();
        loop {
            let mut before = self.0.range::<[u8], _>((Unbounded, Included(key)));
            let Some((nearest, end)) = before.next_back() else {
                return;
            };
            // A longer prefix of the key would be sorted between `nearest` and the key.
            let common = nearest.iter().zip(key).take_while(|(a, b)| a == b).count();
            key = &key[..common];
            if common == nearest.len() {
                end.send_replace(Some(until));
                self.0.remove(key);
            }
        }
    }

    pub(super) fn end_all(&mut self, until: u64) {
        while let Some((_, end)) = self.0.pop_first() {
            end.send_replace(Some(until));
        }
    }
}

/// A range of revisions in which no key with a prefix has changed. It grows until such a key
/// changes, or a snapshot is restored.
///
/// A watcher skips this range, so it misses nothing if the changes in the range are forgotten.
pub(in crate::serve) struct Quiet {
    changes: Arc<Lock<Changes>>,
    prefix: Arc<[u8]>,
    /// `None` only during the drop.
    end: Option<watch::Receiver<Option<u64>>>,
}

impl Quiet {
    /// Begins after `position`. Returns `None` if the watcher must first look at further changes.
    pub(super) fn begin(
        changes: &Arc<Lock<Changes>>,
        position: u64,
        prefix: &Arc<str>,
    ) -> Option<Self> {
        let mut locked = lock(changes);
        let Next::InMemory(piece) = locked.after(position, prefix)? else {
            return None;
        };
        let prefix = Arc::<[u8]>::from(prefix.clone());
        (piece.is_last && piece.changes.is_empty()).then(|| {
            let end = locked.quiet.0.entry(prefix.clone()).or_default();
            Self {
                changes: changes.clone(),
                prefix,
                end: Some(end.subscribe()),
            }
        })
    }

    /// The last revision of the range.
    pub(in crate::serve) fn until(&self) -> u64 {
        // In this order: if the range has not ended yet, it includes `last`.
        let last = lock(&self.changes).last;
        let end = self.end.as_ref().and_then(|end| *end.borrow());
        end.unwrap_or(last)
    }

    pub(in crate::serve) async fn ended(&mut self) {
        if let Some(end) = &mut self.end {
            let _ = end.changed().await;
        }
    }
}

impl Drop for Quiet {
    fn drop(&mut self) {
        self.end = None;
        let prefixes = &mut lock(&self.changes).quiet.0;
        if prefixes
            .get(&self.prefix)
            .is_some_and(|end| end.is_closed())
        {
            prefixes.remove(&self.prefix);
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use quorate_clocks::SplitMix64;

    use super::super::tests::{SMALL, change};
    use super::*;

    #[test]
    fn a_change_wakes_exactly_the_watchers_of_its_key() {
        let changes = Arc::new(Lock::new(Changes::new(SMALL)));
        let mut random = SplitMix64::new(1);
        let mut name = || -> Arc<str> {
            let letters = (0..random.below(6)).map(|_| ['a', 'é', 'è'][random.below(3) as usize]);
            letters.collect::<String>().into()
        };
        let mut watchers = Vec::new();
        for revision in 1..500 {
            for prefix in [name(), name()] {
                watchers.push((
                    Quiet::begin(&changes, revision - 1, &prefix).unwrap(),
                    prefix,
                ));
            }
            // A watcher that leaves does not affect others of the same prefix.
            drop(Quiet::begin(&changes, revision - 1, &name()));
            let key = name();
            lock(&changes).push(change(revision, &key, 1));
            watchers.retain_mut(|(quiet, prefix)| {
                let is_woken = quiet.ended().now_or_never().is_some();
                assert_eq!(is_woken, key.starts_with(&**prefix), "{key} {prefix}");
                assert_eq!(quiet.until(), revision - u64::from(is_woken));
                !is_woken
            });
        }
        drop(watchers);
        assert!(lock(&changes).quiet.0.is_empty());
    }

    #[test]
    fn a_watcher_skips_neither_its_changes_nor_a_snapshot() {
        let changes = Arc::new(Lock::new(Changes::new(SMALL)));
        let begin = |position, prefix: &str| Quiet::begin(&changes, position, &prefix.into());
        let a = begin(0, "a").unwrap();
        let mut b = begin(0, "b").unwrap();
        for revision in 1..=20 {
            let key = if revision < 19 { "other" } else { "a" };
            lock(&changes).push(change(revision, key, 1));
        }
        for position in [0, 13, 19] {
            assert!(begin(position, "a").is_none());
        }
        lock(&changes).clear();
        lock(&changes).push(change(30, "other", 1));
        assert!(b.ended().now_or_never().is_some());
        assert_eq!((a.until(), b.until()), (18, 20));
    }
}
