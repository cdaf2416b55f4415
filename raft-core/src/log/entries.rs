//! Reading entries: those in memory, and outlines for witnesses.

use crate::Index;
use crate::entries::{Batch, Entries, Payloads};
use crate::entry::{Payload, Position};

use super::Log;

impl Log {
    /// The entries `from..=to`, or as many of them as fit in `max_bytes` when encoded, but at least
    /// one.
    ///
    /// `None` if the first is not in memory. Open entries are not included.
    pub(crate) fn entries(&self, from: Index, to: Index, max_bytes: usize) -> Option<Entries> {
        let to = to.min(self.last);
        if from > to {
            return Some(Entries::new());
        }
        match self.newest(from, to, max_bytes) {
            Some(newest) => Some(Entries::of_batch(newest.clone())),
            None => self.entries_of_many(from, to, max_bytes),
        }
    }

    /// The newest batch, if it is exactly `from..=to` and fits in `max_bytes`. This is the usual
    /// case, and fast.
    #[inline(always)]
    pub(crate) fn newest(&self, from: Index, to: Index, max_bytes: usize) -> Option<&Batch> {
        let batch = self.newest_entries().first_batch()?;
        let is_wanted = batch.is_from_to(from, to) && batch.encoded_len() <= max_bytes;
        is_wanted.then_some(batch)
    }

    #[inline(never)]
    fn entries_of_many(&self, from: Index, to: Index, max_bytes: usize) -> Option<Entries> {
        let mut taken = Entries::new();
        let mut left = max_bytes;
        // Returns whether to continue with the next batch.
        let mut take = |batch: &Batch| {
            let skip = batch.count_before(from);
            let end = batch.count_before(to.next());
            let at_least = usize::from(taken.is_empty());
            let Some(part) = batch.fitting(skip, end, left, at_least) else {
                return skip == batch.len();
            };
            let is_complete = skip + part.len() == batch.len();
            left = left.saturating_sub(part.encoded_len());
            taken.push(part);
            is_complete
        };
        let oldest = self.window.oldest();
        if oldest.is_some_and(|batch| from >= batch.first().index) {
            self.window.from(from).all(&mut take);
        } else if from >= self.loaded.first()?.position.index {
            self.loaded.batches().all(&mut take);
        }
        (!taken.is_empty()).then_some(taken)
    }

    /// All entries from `from` on, which must be in memory.
    pub(crate) fn entries_from(&self, from: Index) -> Entries {
        let entries = self.entries(from, self.last, usize::MAX);
        debug_assert!(entries.is_some(), "unwritten entries are in memory");
        entries.unwrap_or_default()
    }

    /// The newest batch, or nothing.
    #[inline]
    pub(crate) const fn newest_entries(&self) -> &Entries {
        self.window.newest()
    }

    #[inline(always)]
    pub(crate) fn ends_with_commands(&self) -> bool {
        let newest = self.newest_entries().first_batch();
        newest.is_some_and(Batch::has_only_commands)
    }

    /// Keeps entries that the driver has loaded. Returns false if they are not consecutive entries
    /// of this log.
    pub(crate) fn keep_loaded(&mut self, entries: Entries) -> bool {
        let mut expected = entries.first().map(|first| first.position.index);
        let is_ours = entries.batches().all(|batch| {
            let first = batch.first();
            let last = batch.last();
            let follows = expected == Some(first.index);
            expected = Some(last.index.next());
            follows && first.index > self.start.index && self.holds(first) && self.holds(last)
        });
        if entries.is_empty() || !is_ours {
            return false;
        }
        self.loaded = entries;
        true
    }

    /// The last entry that the driver has loaded.
    pub(crate) fn loaded_through(&self) -> Index {
        self.loaded.last_position().unwrap_or_default().index
    }

    /// Like [`entries`](Self::entries), for a witness: with empty payloads instead of commands. It
    /// reads no entries, because terms and memberships are always in memory.
    ///
    /// `None` if a snapshot may have replaced memberships among the entries.
    pub(crate) fn outline(&self, from: Index, to: Index, max_bytes: usize) -> Option<Entries> {
        if from <= self.members.listed_after() {
            return None;
        }
        let to = to.min(self.last);
        let mut outline = Entries::new();
        let mut next = from;
        let mut left = max_bytes;
        while next <= to {
            let first = self.position_at(next)?;
            let batch = match self.members.next_from(next) {
                Some(entry) if entry.index == next => {
                    let payload = Payload::Membership(entry.membership.clone());
                    Batch::new(first, Payloads::One(payload))
                }
                other => {
                    let end = other.map_or(to, |entry| entry.index.prev());
                    run(first, self.run_end(next).min(end).min(to))
                }
            };
            if batch.encoded_len() > left && !outline.is_empty() {
                break;
            }
            left = left.saturating_sub(batch.encoded_len());
            next = batch.last().index.next();
            outline.push(batch);
        }
        Some(outline)
    }
}

/// A run from `first` to `last`, or as long as a run can be.
fn run(first: Position, last: Index) -> Batch {
    let len = last.0.saturating_sub(first.index.0).saturating_add(1);
    Batch::run(first, u32::try_from(len).unwrap_or(u32::MAX))
}

// Which entries stay in memory.
impl Log {
    #[inline(always)]
    pub(super) fn push_window(&mut self, batch: Batch) {
        if batch.has_only_commands() {
            self.window.push(batch);
        } else {
            self.push_rare(batch);
        }
    }

    #[inline(never)]
    fn push_rare(&mut self, batch: Batch) {
        for (index, membership) in batch.memberships() {
            self.members.push(index, membership.clone());
        }
        // Consecutive runs become one. Otherwise the memory of a witness would grow with each
        // append.
        if let Some(batch) = self.window.join(batch) {
            self.window.push(batch);
        }
    }

    /// Removes the oldest batches from memory while they take more than `budget` bytes. Batches
    /// with entries after `durable` stay, because they cannot be loaded again.
    #[inline]
    pub(crate) fn shrink_window(&mut self, budget: usize, durable: Index) {
        if self.window.cost() > budget {
            self.shrink(budget, durable);
        }
    }

    #[inline(never)]
    fn shrink(&mut self, budget: usize, durable: Index) {
        while self.window.cost() > budget
            && let Some(oldest) = self.window.oldest()
            && oldest.last().index <= durable
        {
            self.window.pop_oldest();
        }
    }

    /// Removes the batches up to `through` from memory, which must be durable. Returns the bytes
    /// that stay.
    pub(crate) fn release(&mut self, through: Index) -> usize {
        self.shrink_window(0, through);
        if self.loaded.is_empty() {
            return self.window.cost();
        }
        if self.loaded_through() <= through {
            self.loaded = Entries::new();
        }
        self.window.cost() + self.loaded.batches().map(Batch::cost).sum::<usize>()
    }

    /// Removes every entry from memory that can be loaded again.
    pub(crate) fn evict_durable(&mut self, durable: Index) {
        self.shrink_window(0, durable);
        self.loaded = Entries::new();
    }
}
