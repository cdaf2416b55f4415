//! The terms and the memberships of a group's entries, which its Raft core needs at a start.
//!
//! The outline says what was written last at each index. Only the group's [`Content`] knows which
//! indexes are in its log.

use quorate_raft_core::{Entry, Index, Membership, Payload, Position};

use super::content::Content;
use super::frame::Frame;

#[derive(Debug, Default)]
pub(super) struct Outline {
    /// Where the term changes. Ascending by index.
    terms: Vec<Position>,
    /// Ascending. A start needs none that a snapshot contains.
    memberships: Vec<(Index, Membership)>,
    /// A frame has entries that are not consecutive, which an outline cannot show.
    is_broken: bool,
}

impl Outline {
    /// Frames must be added in order.
    pub(super) fn add(&mut self, frame: &Frame) {
        if let Some(snapshot) = &frame.snapshot {
            (self.memberships).retain(|(index, _)| *index > snapshot.position.index);
        }
        let mut expected = None;
        for (first, last) in frame.entries.stretches() {
            self.is_broken |= expected.is_some_and(|expected| expected != first.index);
            expected = Some(last.index.next());
            self.set_term(first, last.index, frame.is_copy);
            let replaced = first.index..=last.index;
            if (self.memberships.last()).is_some_and(|(index, _)| *index >= first.index) {
                (self.memberships).retain(|(index, _)| !replaced.contains(index));
            }
        }
        for (index, membership) in frame.entries.memberships() {
            let at = self.memberships.partition_point(|(it, _)| *it < index);
            self.memberships.insert(at, (index, membership.clone()));
        }
    }

    /// Records that the entries from `first` to `last` have the term of `first`. A write drops all
    /// later entries, but a compaction's copy keeps them.
    fn set_term(&mut self, first: Position, last: Index, is_copy: bool) {
        let next = self.position(last.next()).filter(|_| is_copy);
        let from = self.terms.partition_point(|it| it.index < first.index);
        let to = if is_copy {
            self.terms.partition_point(|it| it.index <= last.next())
        } else {
            self.terms.len()
        };
        let before = self.terms[..from].last();
        let begins = before.is_none_or(|it| it.term != first.term);
        let begin = begins.then_some(first);
        let end = next.filter(|next| next.term != first.term);
        self.terms.splice(from..to, begin.into_iter().chain(end));
    }

    fn position(&self, index: Index) -> Option<Position> {
        let after = self.terms.partition_point(|it| it.index <= index);
        let term = self.terms[..after].last()?.term;
        Some(Position { term, index })
    }

    /// The entries in the first `spans` of `content`, with empty payloads in place of commands.
    pub(super) fn entries(&self, content: &Content, spans: usize) -> impl Iterator<Item = Entry> {
        let spans = if self.is_broken { 0 } else { spans };
        let spans = content.spans.iter().take(spans);
        let indexes = spans.flat_map(|span| span.first.max(content.purged.next()).0..=span.last.0);
        indexes.map(Index).map_while(|index| {
            let at = self.memberships.binary_search_by_key(&index, |(it, _)| *it);
            let membership = |at: usize| Payload::Membership(self.memberships[at].1.clone());
            Some(Entry {
                position: self.position(index)?,
                payload: at.map_or(Payload::Empty, membership),
            })
        })
    }
}
