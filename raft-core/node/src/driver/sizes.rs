//! The approximate size of any part of the log.

use std::collections::VecDeque;

use quorate_raft_core::Index;

/// Sizes are exact to one *grain*, which is at most the `bound` of [`Sizes::new`] divided by this
/// number.
const GRAINS: u64 = 32;
/// Small states are compared with the log, too. A mark needs 16 bytes of memory.
const MAX_GRAIN: u64 = 64 << 10;

/// Bytes of entries that were handed to the state machine, by index.
pub(super) struct Sizes {
    total: u64,
    entries: u64,
    last: Index,
    /// The total size up to an index, for one index in each grain. Ascending.
    marks: VecDeque<(Index, u64)>,
    grain: u64,
    step_bytes: u64,
}

impl Sizes {
    /// `bound` is the size that callers compare with. The log removes about `step_bytes` at once.
    pub(super) fn new(bound: u64, step_bytes: u64) -> Self {
        Self {
            total: 0,
            entries: 0,
            last: Index::ZERO,
            marks: VecDeque::new(),
            grain: (bound / GRAINS).min(step_bytes).clamp(1, MAX_GRAIN),
            step_bytes,
        }
    }

    /// Adds the next entry.
    #[inline]
    pub(super) fn note(&mut self, index: Index, bytes: u64) {
        self.total += bytes;
        self.entries += 1;
        self.last = index;
        let marked = self.marks.back().map_or(0, |(_, bytes)| *bytes);
        if self.total - marked >= self.grain {
            self.marks.push_back((index, self.total));
        }
    }

    /// The last entry from before this start, unless a snapshot has arrived since.
    pub(super) const fn start(&self) -> Index {
        Index(self.last.0.saturating_sub(self.entries))
    }

    /// A lower bound for the bytes after `index`.
    pub(super) fn after(&self, index: Index) -> u64 {
        let later = self.marks.partition_point(|(mark, _)| *mark <= index);
        // Some bytes before the next mark can belong to entries before `index`.
        match self.marks.get(later) {
            Some((_, bytes)) => self.total - bytes,
            None => 0,
        }
    }

    /// The last marked index with at least `bytes` after it.
    pub(super) fn before(&self, bytes: u64) -> Index {
        let at = self
            .marks
            .partition_point(|(_, mark)| self.total - mark >= bytes);
        at.checked_sub(1)
            .map_or(Index::ZERO, |last| self.marks[last].0)
    }

    /// An index with about `bytes` after it. Counts from the next mark with the average size of an
    /// entry. So it also covers the entries from before this start, which have no marks.
    pub(super) fn about_before(&self, bytes: u64) -> Index {
        let at = (self.marks).partition_point(|(_, mark)| self.total - mark > bytes);
        let (next, mark) = *self.marks.get(at).unwrap_or(&(self.last, self.total));
        let average = (self.total / self.entries.max(1)).max(1);
        let further = (bytes - (self.total - mark)).div_ceil(average);
        Index(next.0.saturating_sub(further)).max(self.before(bytes))
    }

    /// Forgets the entries up to `through`. Divides them into steps for the log, and returns the
    /// last index of each step.
    pub(super) fn forget(&mut self, through: Index) -> VecDeque<Index> {
        let mut steps = VecDeque::new();
        let first = self.marks.front();
        let mut step_begin = first.map_or(0, |(_, bytes)| bytes - self.grain);
        let before = self.marks.partition_point(|(mark, _)| *mark < through);
        for (mark, bytes) in self.marks.drain(..before) {
            if bytes - step_begin >= self.step_bytes {
                steps.push_back(mark);
                step_begin = bytes;
            }
        }
        steps.push_back(through);
        steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sizes(entries: &[u64]) -> Sizes {
        let mut sizes = Sizes::new(320, 100);
        for (index, bytes) in (1..).zip(entries) {
            sizes.note(Index(index), *bytes);
        }
        sizes
    }

    #[test]
    fn bytes_after_an_index_are_counted_up_to_a_grain() {
        let sizes = sizes(&[100, 3, 3, 3, 3, 50]);
        assert_eq!(sizes.after(Index(0)), 62);
        assert_eq!(sizes.after(Index(1)), 50);
        assert_eq!(sizes.after(Index(6)), 0);
        assert_eq!(sizes.after(Index(9)), 0);
    }

    #[test]
    fn kept_entries_start_at_a_mark() {
        let mut sizes = sizes(&[100, 20, 100, 20, 100]);
        assert_eq!(sizes.before(0), Index(5));
        assert_eq!(sizes.before(100), Index(4));
        assert_eq!(sizes.before(101), Index(3));
        assert_eq!(sizes.before(240), Index(1));
        assert_eq!(sizes.before(241), Index(0));
        assert_eq!(sizes.forget(Index(4)), [3, 4].map(Index));
        assert_eq!(sizes.before(120), Index(0));
        assert_eq!(sizes.after(Index(4)), 0);
        assert_eq!(sizes.before(100), Index(4));
    }

    #[test]
    fn entries_from_before_the_start_have_the_average_size() {
        let mut sizes = Sizes::new(320, 100);
        (1_001..=1_010).for_each(|index| sizes.note(Index(index), 4));
        let found = [0, 8, 40, 400, 9_000].map(|bytes| sizes.about_before(bytes).0);
        assert_eq!(found, [1_010, 1_008, 1_000, 910, 0]);
    }

    #[test]
    fn small_entries_share_marks() {
        let sizes = sizes(&[1; 1_000]);
        assert_eq!(sizes.marks.len(), 100);
        assert_eq!(sizes.after(Index(500)), 490);
    }
}
