use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use quorate_raft_core::{Entry, EntryRef, Index, Payload, Position};

/// Committed entries of the log, in order. Not all of them have a command.
///
/// ```
/// use quorate_raft_node::{Batch, Entry, Index, Payload, Position, Term};
///
/// let at = |index| Position { term: Term(1), index: Index(index) };
/// let entries = [
///     Entry { position: at(1), payload: Payload::Command("x = 1".into()) },
///     Entry { position: at(2), payload: Payload::Empty },
/// ];
/// let batch = Batch::new(&entries);
/// assert_eq!(batch.commands().next(), Some((Index(1), &"x = 1".into())));
/// assert_eq!(batch.last(), at(2));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    entries: Slice<'a>,
    /// Where to note the last command that was taken.
    taken: Option<&'a AtomicU64>,
}

#[derive(Clone, Copy, Debug)]
enum Slice<'a> {
    Owned(&'a [Entry]),
    /// The node's entries stay where the core has them, so that no command is cloned.
    Borrowed(&'a [EntryRef<'a>]),
}

impl<'a> Batch<'a> {
    /// A batch of these entries, for tests of your state machine.
    pub const fn new(entries: &'a [Entry]) -> Self {
        Self {
            entries: Slice::Owned(entries),
            taken: None,
        }
    }

    pub(crate) const fn noting(entries: &'a [EntryRef<'a>], taken: &'a AtomicU64) -> Self {
        Self {
            entries: Slice::Borrowed(entries),
            taken: Some(taken),
        }
    }

    /// The commands with their indexes. The indexes increase, with gaps.
    pub fn commands(self) -> impl Iterator<Item = (Index, &'a Bytes)> {
        (0..self.len()).filter_map(move |at| {
            let (Position { index, .. }, payload) = self.entry(at);
            let command = command(payload)?;
            self.note_begun(index);
            Some((index, command))
        })
    }

    /// For a state machine that numbers several commands within one entry. The report of a panic
    /// and [`Node::applying`](crate::Node::applying) have the number of the last call.
    #[doc(hidden)]
    #[inline]
    pub fn note_begun(self, command: Index) {
        if let Some(taken) = self.taken {
            taken.store(command.0, Ordering::Relaxed);
        }
    }

    /// The position of the last entry, which may have no command.
    pub fn last(self) -> Position {
        let last = self.len().checked_sub(1);
        last.map_or(Position::ZERO, |last| self.entry(last).0)
    }

    #[inline]
    const fn entry(self, at: usize) -> (Position, &'a Payload) {
        match self.entries {
            Slice::Owned(entries) => (entries[at].position, &entries[at].payload),
            Slice::Borrowed(entries) => (entries[at].position, entries[at].payload),
        }
    }

    pub(crate) const fn len(self) -> usize {
        match self.entries {
            Slice::Owned(entries) => entries.len(),
            Slice::Borrowed(entries) => entries.len(),
        }
    }

    /// At most `count` entries from the start.
    pub(crate) fn first(self, count: usize) -> Self {
        let count = count.min(self.len());
        let entries = match self.entries {
            Slice::Owned(entries) => Slice::Owned(&entries[..count]),
            Slice::Borrowed(entries) => Slice::Borrowed(&entries[..count]),
        };
        Self { entries, ..self }
    }
}

pub(crate) const fn command(payload: &Payload) -> Option<&Bytes> {
    match payload {
        Payload::Command(command) => Some(command),
        _ => None,
    }
}
