//! The newest frames of a group, kept from the opening of the log until the group has started.
//!
//! Opening the log reads all frames in order. To read one again would take several system calls,
//! and wait for the syncs of the groups that run already.

use std::collections::VecDeque;

use bytes::Bytes;

use super::content::Place;

/// For one group.
pub(super) const MAX_BYTES: u64 = 256 << 10;

/// All groups together get the bytes of this many.
pub(super) const MAX_GROUPS: u64 = 64;

/// In a box, because a group that has started has none.
#[derive(Debug, Default)]
pub(super) struct Preloaded(Option<Box<Frames>>);

#[derive(Debug, Default)]
struct Frames {
    /// Ascending.
    frames: VecDeque<(Place, Bytes)>,
    bytes: u64,
}

impl Preloaded {
    /// Adds the next frame, and drops the oldest ones above `max_bytes`. `room` has the bytes that
    /// are left for all groups.
    pub(super) fn push(&mut self, place: Place, frame: Bytes, max_bytes: u64, room: &mut u64) {
        let Frames { frames, bytes } = &mut **self.0.get_or_insert_default();
        *room += *bytes;
        *bytes += frame.len() as u64;
        frames.push_back((place, frame));
        while *bytes > max_bytes.min(*room)
            && let Some((_, oldest)) = frames.pop_front()
        {
            *bytes -= oldest.len() as u64;
        }
        *room -= *bytes;
    }

    pub(super) fn bytes(&self) -> u64 {
        self.0.as_ref().map_or(0, |frames| frames.bytes)
    }

    pub(super) fn get(&self, place: Place) -> Option<Bytes> {
        let frames = &self.0.as_ref()?.frames;
        let at = frames.binary_search_by_key(&place, |(place, _)| *place);
        Some(frames[at.ok()?].1.clone())
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;

    use super::*;

    #[test]
    fn groups_keep_their_newest_frames_while_there_is_room() {
        let mut room = 5;
        let kept = [(); 3].map(|()| {
            let mut group = Preloaded::default();
            let places = [1, 2, 3, 4].map(Index);
            for place in places {
                group.push(place, "x".into(), 3, &mut room);
            }
            places.map(|place| u8::from(group.get(place).is_some()))
        });
        assert_eq!(kept, [[0, 1, 1, 1], [0, 0, 1, 1], [0; 4]]);
    }
}
