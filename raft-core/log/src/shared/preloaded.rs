//! What the opening of the log keeps for the start of a group: the [`Outline`] of its entries, and
//! its snapshot and newest frames as far as there is room.

use std::collections::VecDeque;

use bytes::Bytes;
use quorate_raft_core::Entries;

use super::content::{Content, Place, Span};
use super::frame::Frame;
use super::outline::Outline;

/// For one group.
pub(super) const MAX_BYTES: u64 = 256 << 10;

/// All groups together get the bytes of this many.
pub(super) const MAX_GROUPS: u64 = 64;

/// In a box, because a group that has started has none.
#[derive(Debug, Default)]
pub(super) struct Preloaded(Option<Box<Kept>>);

#[derive(Debug, Default)]
struct Kept {
    outline: Outline,
    snapshot: Option<(Place, Bytes)>,
    /// Ascending.
    frames: VecDeque<(Place, Bytes)>,
    bytes: u64,
}

impl Preloaded {
    /// Adds the next frame, and drops the oldest ones above `max_bytes`. `room` has the bytes that
    /// are left for all groups.
    pub(super) fn add(
        &mut self,
        frame: &Frame,
        place: Place,
        encoded: Bytes,
        max_bytes: u64,
        room: &mut u64,
    ) {
        if frame.snapshot.is_none() && frame.entries.is_empty() {
            return;
        }
        let kept = &mut **self.0.get_or_insert_default();
        kept.outline.add(frame);
        *room += kept.bytes;
        let max_bytes = max_bytes.min(*room);
        let size = |(_, frame): (Place, Bytes)| frame.len() as u64;
        let bytes = encoded.len() as u64;
        if frame.snapshot.is_none() {
            kept.bytes += bytes;
            kept.frames.push_back((place, encoded));
        } else {
            // The snapshot stays longest, because the start of the group cannot do without it.
            kept.bytes -= kept.snapshot.take().map_or(0, size);
            if bytes <= max_bytes {
                kept.bytes += bytes;
                kept.snapshot = Some((place, encoded));
            }
        }
        while kept.bytes > max_bytes
            && let Some(oldest) = kept.frames.pop_front()
        {
            kept.bytes -= size(oldest);
        }
        // No group loses room that it has taken, so the snapshot alone still fits.
        *room -= kept.bytes;
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |kept| kept.bytes)
    }

    pub(super) fn get(&self, place: Place) -> Option<&Bytes> {
        let kept = self.0.as_ref()?;
        let at = kept.frames.binary_search_by_key(&place, |(it, _)| *it);
        let found = at.map_or(kept.snapshot.as_ref(), |at| kept.frames.get(at));
        found.filter(|(it, _)| *it == place).map(|(_, frame)| frame)
    }

    /// The outline of the entries before the newest ones that are preloaded.
    pub(super) fn outline(&self, content: &Content) -> Entries {
        let Some(kept) = &self.0 else {
            return Entries::new();
        };
        let is_missing = |span: &Span| self.get(span.place).is_none();
        let last = content.spans.iter().rposition(is_missing);
        let spans = last.map_or(0, |last| last + 1);
        kept.outline.entries(content, spans).collect()
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;

    use super::*;
    use crate::tests::{at, entries, snapshot};

    #[test]
    fn groups_keep_their_snapshot_and_newest_frames_while_there_is_room() {
        let mut room = 7;
        let kept = [None, Some(1), Some(2), Some(1)].map(|snapshot_at| {
            let mut group = Preloaded::default();
            let places = [1, 2, 3, 4].map(Index);
            for place in places {
                let frame = Frame {
                    snapshot: (snapshot_at == Some(place.0)).then(|| snapshot(at(1, 1), 1)),
                    entries: entries(1, place.0..=place.0).entries,
                    ..Frame::default()
                };
                group.add(&frame, place, "x".into(), 3, &mut room);
            }
            places.map(|place| u8::from(group.get(place).is_some()))
        });
        assert_eq!(kept, [[0, 1, 1, 1], [1, 0, 1, 1], [0, 1, 0, 0], [0; 4]]);
    }
}
