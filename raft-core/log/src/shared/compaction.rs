//! Removing the old files of a shared log.
//!
//! A file can go when no group needs a frame in it. A quiet group would keep its file for ever, and all later ones (raft-engine #193).
//! So while less than half of the log is needed, the groups with the oldest frames are written again at its end.

use quorate_raft_core::{Entry, Index, Membership, Snapshot};

use super::content::Content;
use super::frame::Frame;
use super::{Back, PIECE_BYTES, Shared, encode_heads};
use crate::StoreError;

/// A compaction is due when the log has grown by this many segments.
const EVERY_SEGMENTS: u64 = 2;

/// One compaction copies as much as the log has grown, up to this many segments. No group can sync meanwhile.
const MAX_COPIED_SEGMENTS: u64 = 4;

impl Shared {
    /// `freed_bytes` are those of a group that was just removed.
    pub(super) fn compact_when_worth(&self, freed_bytes: u64) -> Result<(), StoreError> {
        let mut back = self.back();
        back.compact_bytes = back.compact_bytes.saturating_sub(freed_bytes);
        let stats = back.log.stats();
        let segment_bytes = stats.log_bytes / stats.segments.max(1);
        let grown_bytes = stats.log_bytes.saturating_sub(back.compact_bytes);
        if grown_bytes < EVERY_SEGMENTS * segment_bytes || stats.segments <= EVERY_SEGMENTS {
            return Ok(());
        }
        let needed_bytes: u64 = self
            .front()
            .groups
            .values()
            .map(|slot| slot.content.bytes())
            .sum();
        if needed_bytes < stats.log_bytes / 2 {
            self.copy_oldest(
                &mut back,
                grown_bytes.min(MAX_COPIED_SEGMENTS * segment_bytes),
            )?;
        }
        self.remove_old_files(&mut back)?;
        back.compact_bytes = back.log.stats().log_bytes;
        Ok(())
    }

    fn remove_old_files(&self, back: &mut Back) -> Result<(), StoreError> {
        // A head must not contain a part of a frame that could still be lost.
        let (pending, heads, oldest) = {
            let mut front = self.front();
            let places = front.groups.values();
            let oldest = places.filter_map(|slot| slot.content.oldest()).min();
            let heads = encode_heads(&front.groups);
            (std::mem::take(&mut front.pending), heads, oldest)
        };
        back.write(pending)?;
        back.sync()?;
        let last = back.log.last();
        back.log.save_snapshot(&Snapshot {
            position: last,
            membership: Membership::default(),
            data: heads,
        })?;
        let through = oldest.map_or(last.index, Index::prev);
        Ok(back.log.purge(through.min(last.index))?)
    }

    /// Writes groups again that have a frame in the older half of the log, the oldest first, until `max_bytes` are reached.
    fn copy_oldest(&self, back: &mut Back, max_bytes: u64) -> Result<(), StoreError> {
        let middle = Index(back.log.start().index.0.midpoint(back.log.last().index.0));
        let mut old: Vec<_> = {
            let front = self.front();
            let groups = front.groups.iter();
            let oldest = groups.filter_map(|(group, slot)| Some((slot.content.oldest()?, *group)));
            oldest.filter(|(oldest, _)| *oldest <= middle).collect()
        };
        old.sort_unstable();
        let mut copied_bytes = 0;
        for (_, group) in old {
            let content = self
                .front()
                .groups
                .get(&group)
                .map(|slot| slot.content.clone());
            let Some(content) = content else {
                continue;
            };
            let copies = self.copy(back, &content)?;
            let mut front = self.front();
            // If the group has written meanwhile, the copies are too old.
            let slot = front.groups.get(&group);
            if slot.is_some_and(|slot| slot.content == content) {
                for copy in copies {
                    front.push(group, &copy);
                }
            }
            copied_bytes += content.bytes();
            if copied_bytes >= max_bytes {
                break;
            }
        }
        Ok(())
    }

    /// The snapshot and the entries that a group needs, in frames of about [`PIECE_BYTES`].
    fn copy(&self, back: &mut Back, content: &Content) -> Result<Vec<Frame>, StoreError> {
        let mut copies = Vec::new();
        if let Some(place) = content.snapshot {
            copies.push(Frame {
                snapshot: self.read(back, place)?.snapshot,
                ..Frame::default()
            });
        }
        let mut entries = Vec::new();
        let mut bytes = 0;
        let frame = |entries: &mut Vec<Entry>| Frame {
            entries: std::mem::take(entries).into(),
            is_copy: true,
            ..Frame::default()
        };
        for span in &content.spans {
            for entry in &self.read(back, span.place)?.entries {
                if !(span.first..=span.last).contains(&entry.position.index) {
                    continue;
                }
                if bytes > PIECE_BYTES {
                    copies.push(frame(&mut entries));
                    bytes = 0;
                }
                bytes += entry.payload.len();
                entries.push(entry.to_owned());
            }
        }
        if !entries.is_empty() {
            copies.push(frame(&mut entries));
        }
        Ok(copies)
    }
}
