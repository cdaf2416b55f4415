//! Log entries that the log, the disk, the network and the application share without copies.

mod batch;

use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::iter::FusedIterator;
use core::slice;

use crate::entry::{Entry, EntryRef, Index, Payload, Position};
use crate::membership::Membership;

pub(crate) use batch::{Batch, BatchIter, ENTRY_OVERHEAD, Payloads};

/// Log entries in ascending order.
///
/// Cloning them is cheap: entries that were proposed together share one reference count.
///
/// ```
/// use quorate_raft_core::{Entries, Entry, Index, Payload, Position, Term};
///
/// let entry = |index| Entry {
///     position: Position { term: Term(1), index: Index(index) },
///     payload: Payload::Command("x = 1".into()),
/// };
/// let entries: Entries = (7..10).map(entry).collect();
/// assert_eq!((entries.len(), entries.last().unwrap().position.index), (3, Index(9)));
/// for entry in &entries {
///     assert_eq!(entry.payload.len(), 5);
/// }
/// ```
#[derive(Clone, Default)]
pub struct Entries {
    /// `None` only if there are no entries. Usually the only batch, which then needs no allocation
    /// for the list.
    first: Option<Batch>,
    /// The other batches, behind a single pointer so that messages are cheap to move.
    rest: Option<Box<Rest>>,
}

#[derive(Clone, Default)]
struct Rest(Vec<Batch>);

impl Entries {
    /// No entries.
    pub const fn new() -> Self {
        Self {
            first: None,
            rest: None,
        }
    }

    /// The number of entries.
    pub fn len(&self) -> usize {
        self.batches().map(Batch::len).sum()
    }

    /// Whether there are no entries.
    pub const fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    /// The first entry.
    pub fn first(&self) -> Option<EntryRef<'_>> {
        self.first.as_ref()?.get(0)
    }

    /// The last entry.
    pub fn last(&self) -> Option<EntryRef<'_>> {
        let batch = self.last_batch()?;
        batch.get(batch.len() - 1)
    }

    /// Iterates over all entries.
    pub fn iter(&self) -> EntriesIter<'_> {
        let first = self.first.as_ref().map(Batch::iter);
        EntriesIter {
            current: first.unwrap_or_default(),
            rest: self.rest().iter(),
        }
    }

    /// The first and the last position of each stretch of consecutive entries of one term. Much
    /// faster than iterating over all entries. A term may have more than one stretch.
    ///
    /// ```
    /// use quorate_raft_core::{Entries, Entry, Index, Payload, Position, Term};
    ///
    /// let at = |term, index| Position { term: Term(term), index: Index(index) };
    /// let positions = [at(1, 7), at(1, 8), at(1, 9), at(3, 10)];
    /// let empty = |position| Entry { position, payload: Payload::Empty };
    /// let entries: Entries = positions.into_iter().map(empty).collect();
    /// assert!(entries.stretches().eq([(at(1, 7), at(1, 9)), (at(3, 10), at(3, 10))]));
    /// ```
    pub fn stretches(&self) -> impl Iterator<Item = (Position, Position)> {
        self.batches().map(|batch| (batch.first(), batch.last()))
    }

    /// The entries that set the members, with their indexes. Much faster than iterating over all
    /// entries.
    pub fn memberships(&self) -> impl Iterator<Item = (Index, &Membership)> {
        self.batches().flat_map(Batch::memberships)
    }

    pub(crate) const fn of_batch(batch: Batch) -> Self {
        Self {
            first: Some(batch),
            rest: None,
        }
    }

    pub(crate) fn last_position(&self) -> Option<Position> {
        self.last_batch().map(Batch::last)
    }

    pub(crate) fn encoded_len(&self) -> usize {
        self.batches().map(Batch::encoded_len).sum()
    }

    /// The number of [records](Batch::records) in the encoded entries.
    pub(crate) fn count_records(&self) -> usize {
        let count = |batch: &Batch| if batch.is_run() { 1 } else { batch.len() };
        self.batches().map(count).sum()
    }

    fn records(&self) -> impl Iterator<Item = (EntryRef<'_>, u32)> {
        self.batches().flat_map(Batch::records)
    }
}

// Batches.
impl Entries {
    pub(crate) fn batches(&self) -> impl Iterator<Item = &Batch> {
        self.first.iter().chain(self.rest())
    }

    pub(crate) fn into_batches(self) -> impl Iterator<Item = Batch> {
        let rest = self.rest.unwrap_or_default();
        self.first.into_iter().chain(rest.0)
    }

    /// Passes the batches to `take`, until it returns false. Faster than
    /// [`into_batches`](Self::into_batches) for one batch.
    #[inline]
    pub(crate) fn for_each_batch(self, mut take: impl FnMut(Batch) -> bool) {
        if let Some(first) = self.first
            && take(first)
            && let Some(rest) = self.rest
        {
            rest.0.into_iter().all(take);
        }
    }

    #[inline]
    pub(crate) const fn first_batch(&self) -> Option<&Batch> {
        self.first.as_ref()
    }

    #[inline]
    pub(crate) const fn replace_first(&mut self, batch: Batch) -> Option<Batch> {
        self.first.replace(batch)
    }

    pub(crate) fn last_batch_mut(&mut self) -> Option<&mut Batch> {
        let rest = self.rest.as_mut();
        rest.and_then(|rest| rest.0.last_mut())
            .or(self.first.as_mut())
    }

    fn last_batch(&self) -> Option<&Batch> {
        self.rest().last().or(self.first.as_ref())
    }

    #[inline]
    fn rest(&self) -> &[Batch] {
        match &self.rest {
            None => &[],
            Some(rest) => &rest.0,
        }
    }

    /// Appends a batch. Consecutive runs become one, so that equal entries always have equal runs.
    pub(crate) fn push(&mut self, mut batch: Batch) {
        if batch.is_run()
            && let Some(last) = self.last_batch_mut()
        {
            match last.join(batch) {
                Some(left) => batch = left,
                None => return,
            }
        }
        match &self.first {
            None => self.first = Some(batch),
            Some(_) => self.rest.get_or_insert_default().0.push(batch),
        }
    }

    /// Removes the entry at `index` and all later ones.
    pub(crate) fn truncate(&mut self, index: Index) {
        let kept = self.batches().map_while(|batch| batch.before(index));
        *self = kept.fold(Self::new(), |mut kept, batch| {
            kept.push(batch);
            kept
        });
    }
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut list = f.debug_list();
        for (entry, count) in self.records() {
            match count {
                1 => list.entry(&entry),
                _ => list.entry(&format_args!("{count} empty from {}", entry.position)),
            };
        }
        list.finish()
    }
}

// Equality and hashes do not depend on how the entries are batched.
impl PartialEq for Entries {
    fn eq(&self, other: &Self) -> bool {
        self.count_records() == other.count_records() && self.records().eq(other.records())
    }
}

impl Eq for Entries {}

impl Hash for Entries {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.count_records());
        for record in self.records() {
            record.hash(state);
        }
    }
}

impl FromIterator<Entry> for Entries {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let mut collector = Collector::default();
        entries.into_iter().for_each(|entry| collector.push(entry));
        collector.finish()
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(entries: Vec<Entry>) -> Self {
        entries.into_iter().collect()
    }
}

impl From<Entries> for Vec<Entry> {
    fn from(entries: Entries) -> Self {
        entries.iter().map(EntryRef::to_owned).collect()
    }
}

/// Each entry is cloned, which increments the reference count of its payload. Iterate over
/// `&Entries` where that is enough.
impl IntoIterator for Entries {
    type Item = Entry;
    type IntoIter = vec::IntoIter<Entry>;

    fn into_iter(self) -> vec::IntoIter<Entry> {
        Vec::from(self).into_iter()
    }
}

impl<'a> IntoIterator for &'a Entries {
    type Item = EntryRef<'a>;
    type IntoIter = EntriesIter<'a>;

    fn into_iter(self) -> EntriesIter<'a> {
        self.iter()
    }
}

/// An iterator over [`Entries`].
#[derive(Clone, Debug)]
pub struct EntriesIter<'a> {
    current: BatchIter<'a>,
    rest: slice::Iter<'a, Batch>,
}

impl<'a> Iterator for EntriesIter<'a> {
    type Item = EntryRef<'a>;

    #[inline]
    fn next(&mut self) -> Option<EntryRef<'a>> {
        loop {
            if let Some(entry) = self.current.next() {
                return Some(entry);
            }
            self.current = self.rest.next()?.iter();
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let rest = self.rest.clone().map(Batch::len).sum::<usize>();
        let left = self.current.len() + rest;
        (left, Some(left))
    }
}

impl ExactSizeIterator for EntriesIter<'_> {}
impl FusedIterator for EntriesIter<'_> {}

/// Makes batches of single entries.
#[derive(Default)]
pub(crate) struct Collector {
    done: Entries,
    /// The payloads of the next batch, which starts at `first`.
    open: Vec<Payload>,
    first: Position,
}

impl Collector {
    #[inline]
    pub(crate) fn push(&mut self, Entry { position, payload }: Entry) {
        if payload == Payload::Empty {
            return self.push_run(Batch::run(position, 1));
        }
        let next = self.first.index.0.checked_add(self.open.len() as u64);
        if self.first.term != position.term || next != Some(position.index.0) {
            self.close();
        }
        if self.open.is_empty() {
            self.first = position;
        }
        self.open.push(payload);
    }

    /// Appends an empty entry and `more` that follow it.
    ///
    /// Returns false and does nothing if they exceed the greatest index, or belong to the run
    /// before. So equal entries have only one valid encoding.
    pub(crate) fn push_whole_run(&mut self, first: Position, more: u32) -> bool {
        let before = self.done.last_batch().filter(|_| self.open.is_empty());
        let is_part = before.is_some_and(|before| before.can_grow_by(first));
        let fits = first.index.0.checked_add(u64::from(more)).is_some();
        let Some(len) = more.checked_add(1).filter(|_| fits && !is_part) else {
            return false;
        };
        self.push_run(Batch::run(first, len));
        true
    }

    fn push_run(&mut self, run: Batch) {
        self.close();
        self.done.push(run);
    }

    fn close(&mut self) {
        if !self.open.is_empty() {
            let payloads = core::mem::take(&mut self.open).into_iter().collect();
            self.done.push(Batch::new(self.first, payloads));
        }
    }

    pub(crate) fn finish(mut self) -> Entries {
        self.close();
        self.done
    }
}

#[cfg(test)]
mod tests;
