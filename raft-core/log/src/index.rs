//! The terms and file offsets of all entries, in memory.

use std::collections::VecDeque;

use quorate_raft_core::{Entries, Entry, Index, Membership, Position};

/// The index has the offset of one record in this many bytes. Reading starts there. A larger value
/// saves memory, and reads more unneeded records.
pub(crate) const SPAN_BYTES: u64 = 16 << 10;

/// Consecutive records in one segment.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct Span {
    pub(crate) first: Index,
    pub(crate) segment: u64,
    /// Offset of the record with the first entry.
    pub(crate) offset: u64,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct LogIndex {
    /// The last entry before the log.
    start: Position,
    /// The first entry of each term.
    runs: VecDeque<Position>,
    last: Index,
    /// The membership entries, ascending by index.
    memberships: VecDeque<(Index, Membership)>,
    /// Ascending by first entry, segment and offset.
    spans: VecDeque<Span>,
    span_bytes: u64,
}

impl LogIndex {
    /// An empty log that starts after `start`. See [`SPAN_BYTES`] for `span_bytes`.
    pub(crate) fn new(start: Position, span_bytes: u64) -> Self {
        Self {
            start,
            last: start.index,
            span_bytes,
            ..Self::default()
        }
    }

    /// Removes all entries. The log then starts after `start`.
    pub(crate) fn restart(&mut self, start: Position) {
        *self = Self::new(start, self.span_bytes);
    }

    pub(crate) const fn start(&self) -> Position {
        self.start
    }

    pub(crate) fn last(&self) -> Position {
        Position {
            term: self.runs.back().map_or(self.start.term, |run| run.term),
            index: self.last,
        }
    }

    pub(crate) fn runs(&self) -> impl Iterator<Item = Position> + '_ {
        self.runs.iter().copied()
    }

    pub(crate) fn position_at(&self, index: Index) -> Option<Position> {
        if index == self.start.index {
            return Some(self.start);
        }
        if index < self.start.index || index > self.last {
            return None;
        }
        let after = self.runs.partition_point(|run| run.index <= index);
        let term = self.runs.get(after.checked_sub(1)?)?.term;
        Some(Position { term, index })
    }

    pub(crate) fn holds(&self, position: Position) -> bool {
        self.position_at(position.index) == Some(position)
    }

    /// Checks that `entries` are consecutive, that their terms do not decrease, and that they
    /// follow an entry of the log. Returns the position before the first one.
    pub(crate) fn check(&self, entries: &Entries) -> Result<Position, OutOfOrder> {
        let Some(first) = entries.first() else {
            return Ok(self.last());
        };
        let before = first.position.index.prev();
        let Some(previous) = self
            .position_at(before)
            .filter(|_| first.position.index > before)
        else {
            let what = if before > self.last {
                "entries between them are missing"
            } else {
                "the log starts after it"
            };
            return Err(OutOfOrder {
                after: self.last(),
                found: first.position,
                what,
            });
        };
        follow(previous, entries)?;
        Ok(previous)
    }

    /// Adds entries that [`check`](Self::check) has accepted. They replace all entries from the
    /// first one's index on.
    pub(crate) fn append(&mut self, entries: &Entries, segment: u64, offset: u64) {
        let Some(first) = entries.first() else {
            return;
        };
        let replaces = first.position.index <= self.last;
        self.truncate(first.position.index);
        let goes_on = !replaces
            && self.spans.back().is_some_and(|span| {
                span.segment == segment && offset.saturating_sub(span.offset) < self.span_bytes
            });
        if !goes_on {
            self.spans.push_back(Span {
                first: first.position.index,
                segment,
                offset,
            });
        }
        for (first, last) in entries.stretches() {
            if self.runs.back().is_none_or(|run| run.term != first.term) {
                self.runs.push_back(first);
            }
            self.last = last.index;
        }
        let named = entries.memberships();
        self.memberships
            .extend(named.map(|(index, membership)| (index, membership.clone())));
    }

    fn truncate(&mut self, from: Index) {
        let reaches = |first: Index| first >= from;
        while self.runs.back().is_some_and(|run| reaches(run.index)) {
            self.runs.pop_back();
        }
        while self.spans.back().is_some_and(|span| reaches(span.first)) {
            self.spans.pop_back();
        }
        while self
            .memberships
            .back()
            .is_some_and(|(index, _)| reaches(*index))
        {
            self.memberships.pop_back();
        }
        self.last = self.last.min(from.prev());
    }

    /// Returns the spans with entries from `from` on, each with the first index after it.
    pub(crate) fn spans_from(&self, from: Index) -> impl Iterator<Item = (Span, Index)> + '_ {
        let at = self.spans_until(from).saturating_sub(1);
        let ends = self.spans.iter().skip(at + 1).map(|span| span.first);
        let ends = ends.chain([self.last.next()]);
        self.spans.iter().skip(at).copied().zip(ends)
    }

    /// The first span that begins after `index`.
    pub(crate) fn span_after(&self, index: Index) -> Option<Span> {
        self.spans.get(self.spans_until(index)).copied()
    }

    fn spans_until(&self, index: Index) -> usize {
        self.spans.partition_point(|span| span.first <= index)
    }

    /// The last entry in the segments up to `segment`.
    pub(crate) fn last_in(&self, segment: u64) -> Index {
        let after = self.spans.partition_point(|span| span.segment <= segment);
        self.spans
            .get(after)
            .map_or(self.last, |span| span.first.prev())
    }

    /// Removes the entries in the segments up to `segment`.
    pub(crate) fn forget(&mut self, segment: u64) {
        let through = self.last_in(segment);
        let Some(start) = self
            .position_at(through)
            .filter(|start| start.index > self.start.index)
        else {
            return;
        };
        let gone = self.spans.partition_point(|span| span.segment <= segment);
        self.spans.drain(..gone);
        let gone = self.runs.partition_point(|run| run.index <= through);
        self.runs.drain(..gone);
        let next = through.next();
        if through < self.last && self.runs.front().is_none_or(|run| run.index != next) {
            // The first remaining entry has the same term as the last removed one.
            self.runs.push_front(Position {
                term: start.term,
                index: next,
            });
        }
        self.start = start;
        self.memberships.retain(|(index, _)| *index > through);
    }

    /// The membership entries after `index`.
    pub(crate) fn memberships_after(
        &self,
        index: Index,
    ) -> impl Iterator<Item = (Index, Membership)> + '_ {
        let memberships = self.memberships.iter();
        memberships.filter(move |(from, _)| *from > index).cloned()
    }
}

/// The entry at `found` cannot follow the one at `after`.
#[derive(Debug, Eq, PartialEq)]
pub(crate) struct OutOfOrder {
    pub(crate) after: Position,
    pub(crate) found: Position,
    /// The rule that the entry breaks.
    pub(crate) what: &'static str,
}

/// Checks that `entries` are consecutive and follow `previous`.
pub(crate) fn follow(mut previous: Position, entries: &Entries) -> Result<(), OutOfOrder> {
    for (first, last) in entries.stretches() {
        if first.index <= previous.index || first.index != previous.index.next() {
            return Err(OutOfOrder {
                after: previous,
                found: first,
                what: "entries must be consecutive",
            });
        }
        if first.term < previous.term {
            return Err(OutOfOrder {
                after: previous,
                found: first,
                what: "terms must not decrease",
            });
        }
        previous = last;
    }
    Ok(())
}

/// Memory of an entry besides its payload. The core counts the same.
pub(crate) const ENTRY_OVERHEAD: usize = 64;

pub(crate) fn cost(entry: &Entry) -> usize {
    entry.payload.len() + ENTRY_OVERHEAD
}
