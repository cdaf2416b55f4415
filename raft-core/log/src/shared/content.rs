//! The index of one group: its hard state, and which frames hold its entries and its snapshot.

use std::collections::VecDeque;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_raft_core::wire::fields::put_bytes;
use quorate_raft_core::{HardState, Index};

use super::error::Malformed;
use super::frame::{Frame, take_bytes, take_hard_state};
use crate::record::put_hard_state;

/// The place of a [`Frame`]: its index in the shared log.
pub(super) type Place = Index;

/// Consecutive entries in one frame, without those that were replaced.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct Span {
    pub(super) first: Index,
    pub(super) last: Index,
    pub(super) place: Place,
    /// The size of the whole frame.
    pub(super) bytes: usize,
}

/// Frames that a compaction writes again as one.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Piece {
    Snapshot { place: Place, bytes: usize },
    Entries(Vec<Span>),
}

impl Piece {
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Self::Snapshot { bytes, .. } => *bytes as u64,
            Self::Entries(spans) => spans.iter().map(|span| span.bytes as u64).sum(),
        }
    }
}

#[derive(Debug, Default, Eq, PartialEq)]
pub(super) struct Content {
    pub(super) hard_state: HardState,
    pub(super) identity: Bytes,
    pub(super) metadata: Bytes,
    pub(super) snapshot: Option<Place>,
    pub(super) snapshot_bytes: usize,
    /// Entries up to this one are removed.
    pub(super) purged: Index,
    /// Ascending.
    pub(super) spans: VecDeque<Span>,
    /// The sum of their `bytes`.
    pub(super) span_bytes: u64,
}

impl Content {
    /// Adds what a frame of `bytes` at `place` contains. Frames must be added in order.
    pub(super) fn add(&mut self, frame: &Frame, place: Place, bytes: usize) {
        debug_assert!(
            self.snapshot.max(self.spans.back().map(|span| span.place)) < Some(place),
            "frame {place} is out of order"
        );
        if frame.is_removed {
            *self = Self::default();
            return;
        }
        self.hard_state = frame.hard_state.unwrap_or(self.hard_state);
        if let Some(identity) = &frame.identity {
            // Not a slice, which would keep the whole frame in memory.
            self.identity = Bytes::copy_from_slice(identity);
        }
        if let Some(metadata) = &frame.metadata {
            self.metadata = Bytes::copy_from_slice(metadata);
        }
        if frame.snapshot.is_some() {
            self.snapshot = Some(place);
            self.snapshot_bytes = bytes;
        }
        if frame.replaces {
            self.spans.clear();
            self.span_bytes = 0;
        }
        let ends = [frame.entries.first(), frame.entries.last()];
        let [Some(first), Some(last)] = ends.map(|end| end.map(|entry| entry.position.index))
        else {
            return;
        };
        let after = self.cut(first);
        if last > self.purged {
            self.push(Span {
                first,
                last,
                place,
                bytes,
            });
        } else {
            // The replay at a start has found a frame whose entries are all purged. Drop the spans
            // before it too, or a gap would follow them.
            self.purge(self.purged);
        }
        // A normal write replaces all later entries. A copy only moves its own, so put the later
        // ones back.
        if frame.is_copy {
            for span in after.into_iter().filter(|span| span.last > last) {
                let first = span.first.max(last.next());
                self.push(Span { first, ..span });
            }
        }
    }

    pub(super) fn last(&self) -> Index {
        self.spans.back().map_or(self.purged, |span| span.last)
    }

    fn push(&mut self, span: Span) {
        self.span_bytes += span.bytes as u64;
        self.spans.push_back(span);
    }

    /// Removes and returns everything from `first` on.
    fn cut(&mut self, first: Index) -> Vec<Span> {
        let at = self.spans_before(first);
        let mut after: Vec<_> = self.spans.drain(at..).collect();
        self.span_bytes -= after.iter().map(|span| span.bytes as u64).sum::<u64>();
        if let Some(span) = after.first_mut()
            && span.first < first
        {
            self.push(Span {
                last: first.prev(),
                ..*span
            });
            span.first = first;
        }
        after
    }

    /// The spans with entries from `index` on.
    pub(super) fn spans_from(&self, index: Index) -> impl Iterator<Item = &Span> {
        self.spans.range(self.spans_before(index)..)
    }

    /// The number of spans that end before `index`.
    fn spans_before(&self, index: Index) -> usize {
        // New entries usually follow all spans, and a binary search would cost several cache
        // misses.
        if self.spans.back().is_none_or(|span| span.last < index) {
            return self.spans.len();
        }
        self.spans.partition_point(|span| span.last < index)
    }

    pub(super) fn purge(&mut self, through: Index) {
        self.purged = self.purged.max(through);
        while let Some(span) = self.spans.front()
            && span.last <= self.purged
        {
            self.span_bytes -= span.bytes as u64;
            self.spans.pop_front();
        }
        // Otherwise each group would keep the memory of its busiest time.
        self.spans.shrink_to(2 * self.spans.len());
    }

    /// The oldest frame that the group needs. In a partly copied group, the first entries are in
    /// newer frames than the last ones.
    pub(super) fn oldest(&self) -> Option<Place> {
        let entries = self.spans.iter().map(|span| span.place);
        entries.chain(self.snapshot).min()
    }

    /// The size of the frames that are needed.
    pub(super) fn bytes(&self) -> u64 {
        self.span_bytes + self.snapshot_bytes as u64
    }

    /// The snapshot if it is in a frame up to `through`. Otherwise, the first entries in such
    /// frames, of at most `max_bytes` or one frame.
    pub(super) fn piece(&self, through: Place, max_bytes: u64) -> Option<Piece> {
        if let Some(place) = self.snapshot.filter(|place| *place <= through) {
            let bytes = self.snapshot_bytes;
            return Some(Piece::Snapshot { place, bytes });
        }
        let mut spans = Vec::new();
        let mut bytes = 0;
        for span in self.spans.iter().skip_while(|span| span.place > through) {
            bytes += span.bytes as u64;
            if span.place > through || bytes > max_bytes && !spans.is_empty() {
                break;
            }
            spans.push(*span);
        }
        (!spans.is_empty()).then_some(Piece::Entries(spans))
    }

    /// Encodes the fields that must survive the removal of old frames.
    pub(super) fn encode_head(&self, out: &mut BytesMut) {
        put_hard_state(self.hard_state, out);
        out.put_u64_le(self.purged.0);
        put_bytes(&self.identity, out);
        let oldest = self.oldest();
        if !self.metadata.is_empty() || oldest.is_some() {
            put_bytes(&self.metadata, out);
        }
        if let Some(oldest) = oldest {
            out.put_u64_le(oldest.0);
        }
    }

    /// Also returns the oldest frame that the group needed. 0.1.0 neither writes nor reads that.
    pub(super) fn decode_head(bytes: &mut Bytes) -> Result<(Self, Option<Place>), Malformed> {
        let mut content = Self {
            hard_state: take_hard_state(bytes)?,
            purged: Index(bytes.try_get_u64_le()?),
            identity: Bytes::copy_from_slice(&take_bytes(bytes)?),
            ..Self::default()
        };
        if !bytes.is_empty() {
            content.metadata = Bytes::copy_from_slice(&take_bytes(bytes)?);
        }
        Ok((content, bytes.try_get_u64_le().ok().map(Index)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::entries;

    #[test]
    fn a_frame_whose_rest_was_replaced_by_purged_entries_is_not_needed() {
        let mut content = Content {
            purged: Index(6),
            ..Content::default()
        };
        for (term, indexes) in [(1, 1..=8), (2, 5..=5), (3, 6..=7)] {
            let frame = Frame {
                entries: entries(term, indexes).entries,
                ..Frame::default()
            };
            content.add(&frame, Index(term), 100);
        }
        assert_eq!((content.oldest(), content.bytes()), (Some(Index(3)), 100));
    }

    #[test]
    fn half_a_copy_still_needs_the_old_frame() {
        let frame = |last, is_copy| Frame {
            entries: entries(1, 1..=last).entries,
            is_copy,
            ..Frame::default()
        };
        let mut content = Content::default();
        content.add(&frame(8, false), Index(3), 100);
        content.add(&frame(4, true), Index(90), 50);
        assert_eq!(content.oldest(), Some(Index(3)));
        content.add(&frame(8, true), Index(91), 100);
        assert_eq!((content.oldest(), content.bytes()), (Some(Index(91)), 100));
    }
}
