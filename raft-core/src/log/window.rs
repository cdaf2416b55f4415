//! The newest entries of the log, in memory.

use alloc::collections::VecDeque;

use crate::Index;
use crate::entries::{Batch, Entries};

/// Consecutive batches.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Window {
    older: VecDeque<Batch>,
    /// The last batch; empty only if there is none. It is needed most, and stored as `Entries` so
    /// that it can be lent.
    newest: Entries,
    /// The memory that all batches take, in bytes.
    cost: usize,
}

crate::saved::saved!(struct Window {
    older, newest, cost
});

impl Window {
    #[inline(always)]
    pub(super) fn push(&mut self, batch: Batch) {
        self.cost += batch.cost();
        if let Some(before) = self.newest.replace_first(batch) {
            self.older.push_back(before);
        }
    }

    /// Extends the last batch if both are runs. Returns the part that does not fit.
    pub(super) fn join(&mut self, batch: Batch) -> Option<Batch> {
        match self.newest.last_batch_mut() {
            Some(newest) => newest.join(batch),
            None => Some(batch),
        }
    }

    pub(super) const fn cost(&self) -> usize {
        self.cost
    }

    #[inline]
    pub(super) const fn newest(&self) -> &Entries {
        &self.newest
    }

    pub(super) fn oldest(&self) -> Option<&Batch> {
        self.older.front().or_else(|| self.newest.first_batch())
    }

    pub(super) fn pop_oldest(&mut self) {
        self.cost -= self.oldest().map_or(0, Batch::cost);
        if self.older.pop_front().is_none() {
            self.newest = Entries::new();
        }
        debug_assert!(!self.newest.is_empty() || self.cost == 0);
        // Free the memory of a burst, because a host has many groups.
        if self.older.is_empty() {
            self.older.shrink_to(8);
        }
    }

    /// Removes the entry at `from` and all later ones.
    pub(super) fn truncate(&mut self, from: Index) {
        while let Some(newest) = self.newest.first_batch()
            && newest.last().index >= from
        {
            let kept = newest.before(from);
            self.cost -= newest.cost();
            let before = self.older.pop_back();
            self.newest = before.map(Entries::of_batch).unwrap_or_default();
            if let Some(kept) = kept {
                self.push(kept);
            }
        }
    }

    /// Removes the entries up to `through`.
    pub(super) fn forget(&mut self, through: Index) {
        let is_forgotten = |newest: &Batch| newest.last().index <= through;
        if self.newest.first_batch().is_some_and(is_forgotten) {
            // Keep the capacity of `older`.
            self.older.clear();
            self.newest = Entries::new();
            self.cost = 0;
        }
        while let Some(oldest) = self.oldest()
            && oldest.first().index <= through
        {
            let kept = oldest.from(through.next());
            self.pop_oldest();
            if let Some(kept) = kept {
                self.cost += kept.cost();
                if self.newest.is_empty() {
                    self.newest = Entries::of_batch(kept);
                } else {
                    self.older.push_front(kept);
                }
                break;
            }
        }
    }

    /// The batches from the one that contains `index`, which must not be before the first.
    pub(super) fn from(&self, index: Index) -> impl Iterator<Item = &Batch> {
        let newest = self.newest.first_batch();
        let skip = if newest.is_some_and(|newest| newest.first().index <= index) {
            self.older.len()
        } else {
            self.older
                .partition_point(|batch| batch.last().index < index)
        };
        self.older.range(skip..).chain(newest)
    }
}
