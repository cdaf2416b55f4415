//! The newest frames of a group, kept from the opening of the log until the group has started.
//!
//! Opening the log reads all frames in order. To read one again would take several system calls,
//! and wait for the syncs of the groups that run already.

use std::collections::VecDeque;

use bytes::Bytes;

use super::content::Place;

pub(super) const MAX_BYTES: u64 = 256 << 10;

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
    /// Adds the next frame, and drops the oldest ones above `max_bytes`.
    pub(super) fn push(&mut self, place: Place, frame: Bytes, max_bytes: u64) {
        let Frames { frames, bytes } = &mut **self.0.get_or_insert_default();
        *bytes += frame.len() as u64;
        frames.push_back((place, frame));
        while *bytes > max_bytes
            && let Some((_, oldest)) = frames.pop_front()
        {
            *bytes -= oldest.len() as u64;
        }
    }

    pub(super) fn get(&self, place: Place) -> Option<Bytes> {
        let frames = &self.0.as_ref()?.frames;
        let at = frames.binary_search_by_key(&place, |(place, _)| *place);
        Some(frames[at.ok()?].1.clone())
    }
}
