//! The newest changes of keys, which watchers have yet to see.
//!
//! A change begins in memory. Soon after, the [`Archive`] moves it to a [`Block`], which has its
//! values in a file unless they are small.

mod archive;
mod block;
mod quiet;

use std::collections::VecDeque;
use std::sync::Arc;

use tokio::sync::Notify;

use crate::api::KeyChange;
pub(super) use archive::{Archive, NoPiece, remove_history};
use block::Block;
pub(super) use quiet::Quiet;
use quiet::QuietPrefixes;

/// How many changes a node keeps, and how many a watcher takes at a time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeLimits {
    /// Maximum number of changes that are kept.
    pub(crate) kept: usize,
    /// Maximum size of the names and values in these changes, in bytes.
    pub(crate) kept_bytes: usize,
    /// How many changes a watcher looks at before others get the lock.
    pub(crate) piece: usize,
    /// How many bytes of names and values a watcher takes at a time. One change may be larger.
    pub(crate) piece_bytes: usize,
    /// A block needs no file if its values have fewer bytes than this on average.
    pub(crate) small_bytes: usize,
}

impl Default for ChangeLimits {
    fn default() -> Self {
        Self {
            kept: 65_536,
            kept_bytes: 64 << 20,
            piece: 1_024,
            piece_bytes: 256 << 10,
            small_bytes: 64,
        }
    }
}

/// The newest changes that this node has applied, in the order of their revisions.
///
/// Every node has the same changes at the same revisions, so a watcher can go on at another node. A
/// node that has just started, or has got a snapshot, knows fewer.
#[derive(Debug, Default)]
pub(super) struct Changes {
    limits: ChangeLimits,
    /// The changes before `newest`.
    blocks: VecDeque<Arc<Block>>,
    /// How many changes of the first block are forgotten.
    skipped: usize,
    newest: VecDeque<KeyChange>,
    /// The number of known changes, in `blocks` and `newest`.
    count: usize,
    /// The size of their names and values.
    bytes: usize,
    /// The size of all changes since the start.
    total_bytes: u64,
    /// Every change is known after this revision. `None` if a snapshot was restored, and nothing is
    /// known since.
    forgotten: Option<u64>,
    /// The revision of the newest change.
    last: u64,
    /// Wakes the [`Archive`].
    news: Arc<Notify>,
    quiet: QuietPrefixes,
}

/// What a watcher gets from [`Archive::after`].
#[derive(Debug, Default, Eq, PartialEq)]
pub(super) struct Piece {
    pub(super) changes: Vec<KeyChange>,
    /// The revision after which the next piece begins.
    pub(super) position: u64,
    /// If true, there are no changes after it.
    pub(super) is_last: bool,
}

/// Where the next changes of a watcher are.
enum Next {
    InMemory(Piece),
    InBlock(Arc<Block>),
}

impl Changes {
    /// The changes of a node that has applied nothing.
    pub(super) fn new(limits: ChangeLimits) -> Self {
        Self {
            limits,
            forgotten: Some(0),
            ..Self::default()
        }
    }

    pub(super) fn push(&mut self, change: KeyChange) {
        let revision = change.revision;
        self.forgotten.get_or_insert(revision - 1);
        self.quiet.end(&change.key, revision - 1);
        self.last = revision;
        self.count += 1;
        self.bytes += size(&change);
        self.total_bytes += size(&change) as u64;
        self.newest.push_back(change);
        while self.count > self.limits.kept || self.bytes > self.limits.kept_bytes {
            self.forget_oldest();
        }
        self.news.notify_one();
    }

    fn forget_oldest(&mut self) {
        if let Some((revision, bytes)) = self.pop_oldest() {
            self.count -= 1;
            self.bytes -= bytes;
            self.forgotten = Some(revision);
        }
    }

    /// Removes the oldest change, and returns its revision and size.
    fn pop_oldest(&mut self) -> Option<(u64, usize)> {
        let Some(block) = self.blocks.front() else {
            let oldest = self.newest.pop_front()?;
            return Some((oldest.revision, size(&oldest)));
        };
        let oldest = block.revision_and_size(self.skipped);
        self.skipped += 1;
        if self.skipped == block.len() {
            self.blocks.pop_front();
            self.skipped = 0;
        }
        Some(oldest)
    }

    /// Forgets everything, because the state was replaced.
    pub(super) fn clear(&mut self) {
        self.blocks.clear();
        self.skipped = 0;
        self.newest.clear();
        self.count = 0;
        self.bytes = 0;
        self.forgotten = None;
        self.quiet.end_all(self.last);
        self.news.notify_one();
    }

    /// Says that this node has applied the log up to `applied`, and returns the revision up to
    /// which changes are forgotten.
    pub(super) fn begin(&mut self, applied: u64) -> u64 {
        *self.forgotten.get_or_insert(applied)
    }

    /// The next changes after `position`, of keys that start with `prefix`. `None` if some were
    /// forgotten.
    fn after(&self, position: u64, prefix: &str) -> Option<Next> {
        if self.forgotten.is_none_or(|forgotten| position < forgotten) {
            return None;
        }
        let seen = self
            .blocks
            .partition_point(|block| block.last() <= position);
        if let Some(block) = self.blocks.get(seen) {
            return Some(Next::InBlock(block.clone()));
        }
        let seen = self
            .newest
            .partition_point(|change| change.revision <= position);
        let mut piece = Piece {
            changes: Vec::new(),
            position,
            is_last: self.newest.len() - seen <= self.limits.piece,
        };
        let mut bytes = 0;
        for change in self.newest.range(seen..).take(self.limits.piece) {
            if change.key.starts_with(prefix) {
                bytes += size(change);
                if bytes > self.limits.piece_bytes && !piece.changes.is_empty() {
                    piece.is_last = false;
                    break;
                }
                piece.changes.push(change.clone());
            }
            piece.position = change.revision;
        }
        Some(Next::InMemory(piece))
    }

    /// The oldest changes in memory, if those up to `revision` fill a block. A block has the limits
    /// of a piece.
    fn full_block(&self, revision: u64) -> Option<Vec<KeyChange>> {
        let ChangeLimits {
            piece, piece_bytes, ..
        } = self.limits;
        let due = self.newest.iter();
        let due = due.take_while(|change| change.revision <= revision);
        let mut bytes = 0;
        let count = (1..).zip(due).find_map(|(count, change)| {
            bytes += size(change);
            if bytes > piece_bytes {
                Some((count - 1).max(1))
            } else {
                (count == piece).then_some(count)
            }
        })?;
        Some(self.newest.range(..count).cloned().collect())
    }

    /// Replaces the result of [`full_block`](Self::full_block) with its block. Some or all of these
    /// changes may be forgotten by now.
    fn replace(&mut self, block: Block) {
        let known = self
            .newest
            .partition_point(|change| change.revision <= block.last());
        if known == 0 {
            return;
        }
        // Changes are forgotten in order. So if this block has forgotten ones, it is the first.
        self.skipped += block.len() - known;
        self.blocks.push_back(Arc::new(block));
        self.newest.drain(..known);
        // Free the capacity that a burst of changes has left.
        let needed = self.newest.len().max(self.limits.piece);
        if self.newest.capacity() > 8 * needed {
            self.newest.shrink_to(4 * needed);
        }
    }
}

fn size(change: &KeyChange) -> usize {
    change.key.len() + change.value.as_ref().map_or(0, |value| value.len())
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    pub(super) const SMALL: ChangeLimits = ChangeLimits {
        kept: 8,
        kept_bytes: 100,
        piece: 3,
        piece_bytes: 50,
        small_bytes: 2,
    };

    pub(super) fn change(revision: u64, key: &str, bytes: usize) -> KeyChange {
        KeyChange::new(key, revision, Some(vec![revision as u8; bytes].into()))
    }

    /// All revisions that a watcher sees, or `None` if it has missed some.
    fn watch(changes: &Changes, mut position: u64, prefix: &str) -> Option<Vec<u64>> {
        let mut seen = Vec::new();
        loop {
            let Next::InMemory(piece) = changes.after(position, prefix)? else {
                panic!("these tests write no blocks");
            };
            seen.extend(piece.changes.iter().map(|change| change.revision));
            let newest = changes.newest.back().map_or(0, |change| change.revision);
            assert_eq!(piece.is_last, piece.position >= newest);
            if piece.position == position {
                return Some(seen);
            }
            position = piece.position;
        }
    }

    #[test]
    fn a_watcher_sees_each_change_after_its_position_once() {
        let mut changes = Changes::new(SMALL);
        for revision in [2, 3, 5, 7, 11] {
            let key = if revision == 5 { "b" } else { "ab" };
            changes.push(change(revision, key, 1));
        }
        assert_eq!(watch(&changes, 0, ""), Some(vec![2, 3, 5, 7, 11]));
        assert_eq!(watch(&changes, 4, "a"), Some(vec![7, 11]));
        assert_eq!(watch(&changes, 11, ""), Some(vec![]));
        assert_eq!(watch(&changes, 20, ""), Some(vec![]));
    }

    #[test]
    fn who_has_missed_a_change_is_told() {
        let mut changes = Changes::new(SMALL);
        for revision in 1..=10 {
            changes.push(change(revision, "a", 1));
        }
        assert_eq!(watch(&changes, 1, ""), None);
        assert_eq!(watch(&changes, 2, ""), Some((3..=10).collect()));
        // Large values push out more.
        changes.push(change(11, "a", 90));
        assert_eq!(watch(&changes, 6, ""), Some((7..=11).collect()));
        assert_eq!(watch(&changes, 5, ""), None);
        changes.push(change(12, "a", 200));
        assert_eq!(watch(&changes, 11, ""), None);
        assert_eq!(watch(&changes, 12, ""), Some(vec![]));
    }

    #[test]
    fn a_snapshot_hides_what_was_before() {
        let mut changes = Changes::new(SMALL);
        changes.push(change(5, "a", 1));
        assert!(changes.news.notified().now_or_never().is_some());
        changes.clear();
        assert!(changes.news.notified().now_or_never().is_some());
        assert_eq!(watch(&changes, 5, ""), None);
        assert_eq!(changes.begin(9), 9);
        assert_eq!(watch(&changes, 8, ""), None);
        assert_eq!(watch(&changes, 9, ""), Some(vec![]));
        changes.clear();
        changes.push(change(20, "a", 1));
        assert_eq!(changes.begin(21), 19);
        assert_eq!(watch(&changes, 19, ""), Some(vec![20]));
    }
}
