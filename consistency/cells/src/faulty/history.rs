//! Takes writes back, in a store that has no way to do so.
//!
//! The wrapped store keeps the lost writes. Until a cell is written again, its earlier content is
//! shown in their place.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use crate::{CellError, CellStore, Entry, Seen, Swap, Swapped, Version};

#[derive(Debug)]
pub(super) struct History {
    most: usize,
    /// The key of each of the last writes, with the content that the write replaced. The oldest
    /// comes first.
    replaced: VecDeque<(Bytes, Option<Entry>)>,
    /// The content of the cells that went back.
    earlier: BTreeMap<Bytes, Option<Entry>>,
}

impl History {
    pub(super) const fn new(most: usize) -> Self {
        Self {
            most,
            replaced: VecDeque::new(),
            earlier: BTreeMap::new(),
        }
    }

    /// Takes up to `writes` writes back, and returns their number.
    pub(super) fn lose(&mut self, writes: usize) -> usize {
        let lost = writes.min(self.replaced.len());
        let kept = self.replaced.len() - lost;
        // The oldest of the lost writes comes last, so the content before that write remains.
        self.earlier.extend(self.replaced.drain(kept..).rev());
        lost
    }

    /// What the store shows, if the wrapped store has answered `seen`.
    pub(super) fn show(&self, key: &[u8], seen: Seen) -> Seen {
        let entry = self.earlier.get(key).cloned().unwrap_or(seen.entry);
        Seen { entry, ..seen }
    }

    pub(super) async fn swap(
        &mut self,
        inner: &impl CellStore,
        swap: &Swap,
    ) -> Result<Swapped, CellError> {
        let stored = inner.load(&swap.key).await?;
        let stored_version = stored.entry.as_ref().map(|entry| entry.version);
        let shown = self.show(&swap.key, stored);
        let shown_version = shown.entry.as_ref().map(|entry| entry.version);
        let mut swap = swap.clone();
        if self.earlier.contains_key(&swap.key) {
            let version = Version(swap.write.0);
            let time = shown.time;
            if shown_version == Some(version) {
                return Ok(Swapped::Done { version, time });
            }
            if shown_version != swap.expected {
                return Ok(Swapped::Conflict(Some(shown)));
            }
            swap.expected = stored_version;
        }
        let swapped = inner.swap(&swap).await?;
        if matches!(swapped, Swapped::Done { version, .. } if Some(version) != shown_version) {
            self.earlier.remove(&swap.key);
            self.replaced.push_back((swap.key, shown.entry));
            if self.replaced.len() > self.most {
                self.replaced.pop_front();
            }
        }
        Ok(swapped)
    }
}
