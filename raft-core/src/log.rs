//! The log: the term of every entry, the memberships, and the newest entries themselves.

mod entries;
mod members;
mod recovered;
mod window;

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use bytes::Bytes;

use self::window::Window;
use crate::entries::{Batch, ENTRY_OVERHEAD, Payloads};
use crate::{Entries, Index, Membership, Payload, Position, Term};

pub(crate) use members::{Members, MembershipAt};
pub use recovered::Recovered;

/// The log after `start`.
///
/// Matching, elections and commits need only the terms of the entries. A log has few different
/// terms, so they are all in memory, as runs. Of the entries themselves, only the newest are in
/// memory.
///
/// New proposals are *open* at first. They count as part of the log. [`close`](Self::close) makes
/// one batch of them before they are written, sent or applied.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Log {
    /// The entry before the log. Only a snapshot contains it.
    start: Position,
    /// The first entry of each run of entries of one term. Terms and indexes ascend.
    runs: VecDeque<Position>,
    /// The last of `runs`, or `start` if there are none. It is needed more often than the others.
    newest_run: Position,
    last: Index,
    members: Members,
    /// The newest entries, except for the open ones.
    window: Window,
    /// The payloads of the open entries, which are the last ones of the log and of one term.
    open: Vec<Payload>,
    open_bytes: usize,
    /// Whether any open entry is not a command.
    open_has_others: bool,
    /// Older, consecutive entries that the driver has loaded.
    loaded: Entries,
}

crate::saved::saved!(struct Log {
    start, runs, newest_run, last, members, window, open, open_bytes, open_has_others, loaded
});

impl Log {
    /// A log with no entries in memory.
    pub(crate) fn resume(
        start: Position,
        runs: VecDeque<Position>,
        last: Index,
        members: Members,
    ) -> Self {
        Self {
            start,
            newest_run: runs.back().copied().unwrap_or(start),
            runs,
            last,
            members,
            window: Window::default(),
            open: Vec::new(),
            open_bytes: 0,
            open_has_others: false,
            loaded: Entries::new(),
        }
    }

    pub(crate) const fn start(&self) -> Position {
        self.start
    }

    #[inline]
    pub(crate) const fn last(&self) -> Position {
        Position {
            term: self.newest_run.term,
            index: self.last,
        }
    }

    /// The first entry of each run of entries of one term.
    pub(crate) fn runs(&self) -> impl ExactSizeIterator<Item = Position> {
        self.runs.iter().copied()
    }

    /// The term of the entry at `index`, if the log contains it.
    #[inline]
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index >= self.newest_run.index {
            return (index <= self.last).then_some(self.newest_run.term);
        }
        self.older_term_at(index)
    }

    #[inline(never)]
    fn older_term_at(&self, index: Index) -> Option<Term> {
        if index == self.start.index {
            return Some(self.start.term);
        }
        if index < self.start.index {
            return None;
        }
        self.runs
            .get(self.runs_until(index).checked_sub(1)?)
            .map(|run| run.term)
    }

    pub(crate) fn position_at(&self, index: Index) -> Option<Position> {
        Some(Position {
            term: self.term_at(index)?,
            index,
        })
    }

    pub(crate) fn holds(&self, position: Position) -> bool {
        self.term_at(position.index) == Some(position.term)
    }

    /// How many entries of a batch the log holds, counted from the first.
    pub(crate) fn held(&self, batch: &Batch) -> usize {
        let Position { term, index } = batch.first();
        if self.term_at(index) != Some(term) {
            return 0;
        }
        // The batch and the run are both of one term, so they agree up to the end of the shorter
        // one.
        usize::try_from(self.run_end(index).0 - index.0)
            .unwrap_or(usize::MAX)
            .saturating_add(1)
    }

    /// The last entry at or before `index` whose term is at most `term`, or the start of the log.
    ///
    /// Both sides of a mismatch use it, so that one probe skips a whole term (Raft §5.3).
    pub(crate) fn last_at_most(&self, index: Index, term: Term) -> Position {
        let index = index.min(self.last);
        // Terms and indexes ascend, so the runs that fit come first.
        let fitting = self
            .runs
            .partition_point(|run| run.index <= index && run.term <= term);
        let Some(run) = fitting.checked_sub(1).and_then(|at| self.runs.get(at)) else {
            return self.start;
        };
        let next = self.runs.get(fitting);
        let end = next.map_or(self.last, |next| next.index.prev());
        Position {
            term: run.term,
            index: end.min(index),
        }
    }

    /// The number of runs that begin at or before `index`.
    fn runs_until(&self, index: Index) -> usize {
        if index >= self.newest_run.index {
            return self.runs.len();
        }
        self.runs.partition_point(|run| run.index <= index)
    }

    /// The last entry of the run that contains `index`.
    fn run_end(&self, index: Index) -> Index {
        let next = self.runs.get(self.runs_until(index));
        next.map_or(self.last, |run| run.index.prev())
    }

    #[inline(never)]
    fn begin_run(&mut self, run: Position) {
        debug_assert!(self.runs.back().is_none_or(|last| last.term < run.term));
        self.runs.push_back(run);
        self.newest_run = run;
    }

    fn update_newest_run(&mut self) {
        self.newest_run = self.runs.back().copied().unwrap_or(self.start);
    }

    pub(crate) const fn members(&self) -> &Members {
        &self.members
    }

    /// Whether the newest membership has changed since the last call.
    pub(crate) const fn take_changed_members(&mut self) -> bool {
        self.members.take_changed()
    }

    /// The membership at an entry of the log, if known.
    pub(crate) fn membership_at(&self, index: Index) -> Option<&Membership> {
        let is_here = index >= self.start.index && index <= self.last;
        is_here.then(|| self.members.at(index)).flatten()
    }
}

// Appending entries of a leader.
impl Log {
    /// Whether a batch can follow the last entry.
    #[inline(always)]
    pub(crate) fn is_followed_by(&self, batch: &Batch) -> bool {
        let Position { term, index } = batch.first();
        // `next` of the greatest index is that index again.
        index > self.last
            && index == self.last.next()
            && term >= self.newest_run.term
            && batch.last().index.0 < u64::MAX
    }

    /// Appends a batch that [follows](Self::is_followed_by) the last entry.
    #[inline(always)]
    pub(crate) fn append(&mut self, batch: Batch) {
        debug_assert!(self.is_followed_by(&batch), "a log has no gaps");
        debug_assert!(!self.has_open());
        if self.runs.is_empty() || batch.first().term > self.newest_run.term {
            self.begin_run(batch.first());
        }
        self.last = batch.last().index;
        self.push_window(batch);
    }

    /// Removes the entry at `from` and all later ones.
    pub(crate) fn truncate(&mut self, from: Index) {
        let from = from.max(self.start.index.next());
        if from > self.last {
            return;
        }
        debug_assert!(self.open.is_empty(), "only followers lose entries");
        self.window.truncate(from);
        while self.runs.back().is_some_and(|run| run.index >= from) {
            self.runs.pop_back();
        }
        self.update_newest_run();
        self.loaded.truncate(from);
        self.last = from.prev();
        debug_assert!(self.newest_run.index <= self.last);
        // The membership before the removed entries takes effect again (thesis §4.1).
        self.members.truncate(from);
    }
}

// Appending proposals.
impl Log {
    /// Whether another entry fits before the greatest index.
    pub(crate) const fn has_room(&self) -> bool {
        self.last.next().0 < u64::MAX
    }

    /// Appends an open entry of the current term. Does nothing if there is no
    /// [room](Self::has_room).
    pub(crate) fn append_open(&mut self, term: Term, payload: Payload) {
        if self.has_room() {
            self.open_has_others |= !matches!(payload, Payload::Command(_));
            self.open_bytes += payload.len();
            self.push_open(term, payload);
        }
    }

    /// Like [`append_open`](Self::append_open), but the caller has checked that there is room.
    #[inline]
    pub(crate) fn append_command(&mut self, term: Term, command: Bytes) -> Position {
        self.open_bytes += command.len();
        self.push_open(term, Payload::Command(command))
    }

    #[inline]
    fn push_open(&mut self, term: Term, payload: Payload) -> Position {
        debug_assert!(self.has_room());
        debug_assert!(term >= self.newest_run.term);
        let position = Position {
            term,
            index: self.last.next(),
        };
        if term > self.newest_run.term || self.runs.is_empty() {
            debug_assert!(self.open.is_empty(), "open entries are of one term");
            self.begin_run(position);
        }
        self.last = position.index;
        self.open.push(payload);
        position
    }

    pub(crate) const fn has_open(&self) -> bool {
        !self.open.is_empty()
    }

    /// The memory that the open entries take, in bytes.
    pub(crate) const fn open_cost(&self) -> usize {
        self.open_bytes + self.open.len() * ENTRY_OVERHEAD
    }

    /// Makes one batch of the open entries, if any, and passes it to `use_batch`.
    pub(crate) fn close(&mut self, use_batch: impl FnOnce(&Batch)) {
        if self.open.is_empty() {
            return;
        }
        let count = self.open.len() as u64;
        let first = Position {
            index: Index(self.last.0.saturating_sub(count)).next(),
            ..self.last()
        };
        let payloads = if self.open.len() == 1
            && let Some(payload) = self.open.pop()
        {
            Payloads::One(payload)
        } else {
            Payloads::Many(self.open.drain(..).collect())
        };
        let bytes = core::mem::take(&mut self.open_bytes);
        let batch = if core::mem::take(&mut self.open_has_others) {
            Batch::new(first, payloads)
        } else {
            Batch::of_commands(first, payloads, bytes)
        };
        debug_assert_eq!(batch.last(), self.last());
        use_batch(&batch);
        self.push_window(batch);
    }
}

// Replacing entries by a snapshot.
impl Log {
    /// Removes the entries up to `through`.
    #[inline(never)]
    pub(crate) fn compact(&mut self, through: Index) {
        let start = self.position_at(through);
        let Some(start) = start.filter(|start| start.index > self.start.index) else {
            return;
        };
        let removed = self.runs_until(through);
        let last_removed = removed.checked_sub(1).and_then(|at| self.runs.get(at));
        let last_removed = last_removed.copied();
        self.runs.drain(..removed);
        let next = through.next();
        let is_run_start = self.runs.front().is_some_and(|run| run.index == next);
        // The run that contains `through` may continue after it.
        if let Some(run) = last_removed
            && through < self.last
            && !is_run_start
        {
            self.runs.push_front(Position {
                term: run.term,
                index: next,
            });
        }
        self.start = start;
        self.update_newest_run();
        debug_assert!(self.runs.front().is_none_or(|run| run.index == next));
        self.window.forget(through);
        self.loaded = Entries::new();
        self.members.forget_before(self.start.index);
    }

    /// Replaces the whole log by a snapshot.
    pub(crate) fn reset(&mut self, start: Position, membership: Membership) {
        self.members.reset(start.index, membership);
        *self = Self::resume(start, VecDeque::new(), start.index, self.members.clone());
    }
}

#[cfg(test)]
mod tests;
