//! Removing the old files of a shared log.
//!
//! The oldest file can be removed when no group needs a frame in it. An idle group would keep that
//! file forever, and with it all later files (raft-engine #193). So while less than half of the log
//! is needed, the oldest needed frames are copied to its end.
//!
//! No group can sync during a step of a compaction, so each step is small. The groups write between
//! the steps. That is safe, because an obsolete frame stays obsolete.

use std::sync::Arc;

use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{Entry, Index, Membership, Snapshot};

use super::content::{Piece, Place};
use super::frame::Frame;
use super::{Back, Front, Shared, encode_heads, position};
use crate::StoreError;

/// A compaction is due when the groups have written or removed this many segments.
const EVERY_SEGMENTS: u64 = 2;

/// A compaction copies as much as the groups have written or removed. After this many segments, it
/// begins no further group.
const MAX_COPIED_SEGMENTS: u64 = 4;

/// A step copies this much, or as much as the groups have written since the last step.
const STEP_BYTES: u64 = 64 << 10;

/// The remaining steps of a compaction. Dropping them is safe, and lets the next compaction begin.
#[derive(Debug)]
pub(super) struct Compaction {
    shared: Arc<Shared>,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    Copy(Copying),
    /// Removes the files with the frames up to this one. Has the size of the log after the last
    /// step.
    Remove(Place, u64),
}

#[derive(Debug)]
struct Copying {
    /// The groups to copy, as a stack: the one with the oldest frame is on top.
    groups: Vec<GroupId>,
    /// Later frames were written during the compaction, and stay.
    through: Place,
    left_bytes: u64,
    /// [`Front::written_bytes`] at the last step.
    written_bytes: u64,
}

impl Drop for Compaction {
    fn drop(&mut self) {
        self.shared.front().is_compacting = false;
    }
}

impl Compaction {
    /// Begins a compaction if one is due, and no other one runs.
    pub(super) fn begin_if_due(shared: &Arc<Shared>) -> Option<Self> {
        let back = shared.back();
        let mut front = shared.front();
        let stats = back.log.stats();
        let segment_bytes = stats.log_bytes / stats.segments.max(1);
        let is_due = front.changed_bytes >= EVERY_SEGMENTS * segment_bytes
            && stats.segments > EVERY_SEGMENTS;
        if !is_due || front.is_compacting {
            return None;
        }
        let changed_bytes = std::mem::take(&mut front.changed_bytes);
        front.is_compacting = true;
        let copying = Copying {
            groups: groups_to_copy(&front, &back),
            through: back.log.last().index,
            left_bytes: changed_bytes.min(MAX_COPIED_SEGMENTS * segment_bytes),
            written_bytes: front.written_bytes,
        };
        if !copying.groups.is_empty() {
            // The next compaction copies the rest.
            front.changed_bytes = changed_bytes - copying.left_bytes;
        }
        Some(Self {
            shared: Arc::clone(shared),
            phase: Phase::Copy(copying),
        })
    }

    /// Does one step, and returns the remaining ones.
    pub(super) fn step(mut self) -> Result<Option<Self>, StoreError> {
        Ok(self.shared.step(&mut self.phase)?.then_some(self))
    }
}

impl Shared {
    /// Returns whether more steps follow.
    fn step(&self, phase: &mut Phase) -> Result<bool, StoreError> {
        let back = &mut *self.back();
        back.log.check_health()?;
        // The order is: copy and sync, save the heads, remove files. So everything that a group
        // needs from a file is durable elsewhere before the file is removed. A crash between two
        // steps only leaves some frames twice.
        match phase {
            Phase::Copy(copying) if !copying.groups.is_empty() => self.copy_some(back, copying)?,
            // No frame was written since the last heads, so `save_snapshot` would ignore new ones.
            // The saved heads lack the latest purges. Removing files now would leave a gap in the
            // entries of a group after a restart, so give up.
            Phase::Copy(_) if back.log.snapshot == Some(position(self.front().last)) => {
                return Ok(false);
            }
            Phase::Copy(_) => {
                *phase = Phase::Remove(self.save_heads(back)?, back.log.stats().log_bytes)
            }
            Phase::Remove(through, log_bytes) => {
                debug_assert!(*through <= back.synced, "the copies must be durable");
                debug_assert!(
                    self.front().oldest().is_none_or(|oldest| oldest > *through),
                    "a group needs a frame up to {through}"
                );
                // The log shrinks from step to step, however fast the groups write.
                while back.log.stats().log_bytes >= *log_bytes {
                    if !back.remove_oldest_segment(*through)? {
                        return Ok(false);
                    }
                }
                *log_bytes = back.log.stats().log_bytes;
            }
        }
        Ok(true)
    }

    fn copy_some(&self, back: &mut Back, copying: &mut Copying) -> Result<(), StoreError> {
        let written_bytes = self.front().written_bytes;
        // Keep up with the writers, or the log would grow faster than it is compacted.
        let step_bytes = back
            .log
            .options
            .scaled(STEP_BYTES)
            .max(written_bytes - copying.written_bytes);
        let mut copied_bytes = 0;
        while copied_bytes < step_bytes
            && let Some(&group) = copying.groups.last()
        {
            let max_bytes = (step_bytes - copied_bytes).min(self.max_frame_bytes as u64);
            if let Some(bytes) = self.copy_piece(back, group, copying.through, max_bytes)? {
                copied_bytes += bytes;
            } else if copied_bytes >= copying.left_bytes {
                copying.groups.clear();
            } else {
                copying.groups.pop();
            }
        }
        copying.left_bytes = copying.left_bytes.saturating_sub(copied_bytes);
        copying.written_bytes = written_bytes;
        self.flush(back)?;
        back.sync()
    }

    /// Writes the next frames of a group again, as one frame. Returns their size, or `None` if the
    /// group has no more up to `through`.
    fn copy_piece(
        &self,
        back: &mut Back,
        group: GroupId,
        through: Place,
        max_bytes: u64,
    ) -> Result<Option<u64>, StoreError> {
        let next = |front: &Front| {
            let slot = front.groups.get(group)?;
            slot.content.piece(through, max_bytes)
        };
        let Some(piece) = next(&self.front()) else {
            return Ok(None);
        };
        let copy = self.read_piece(back, &piece)?;
        let mut front = self.front();
        // `front` was unlocked during the read, so the group may have replaced or purged these
        // entries. A stale copy would bring them back. Check and push under one lock.
        if next(&front).as_ref() == Some(&piece) {
            let key = front.groups.find(group);
            front.push_copy(group, key, &copy);
        }
        Ok(Some(piece.bytes()))
    }

    fn read_piece(&self, back: &mut Back, piece: &Piece) -> Result<Frame, StoreError> {
        let mut copy = Frame::default();
        let mut reader = self.reader();
        let mut read = |place, bytes| match reader.find(place, bytes) {
            Some(frame) => Ok(Frame::decode(reader.read(frame)?)?.1),
            None => self.read_unsynced(back, place),
        };
        match piece {
            Piece::Snapshot { place, bytes } => copy.snapshot = read(*place, *bytes)?.snapshot,
            Piece::Entries(spans) => {
                let mut entries = Vec::new();
                for span in spans {
                    let frame = read(span.place, span.bytes)?;
                    let is_needed =
                        |entry: &Entry| (span.first..=span.last).contains(&entry.position.index);
                    entries.extend(frame.entries.into_iter().filter(is_needed));
                }
                debug_assert_eq!(
                    entries.len() as u64,
                    spans
                        .iter()
                        .map(|span| span.last.0 - span.first.0 + 1)
                        .sum::<u64>(),
                    "a copy must have every entry of its spans"
                );
                copy.entries = entries.into();
                copy.is_copy = true;
            }
        }
        Ok(copy)
    }

    /// Saves the heads of all groups. Returns the place up to which no group needs a frame.
    fn save_heads(&self, back: &mut Back) -> Result<Place, StoreError> {
        // Take the heads and the pending frames under one lock, and sync those frames first.
        // Otherwise a crash could keep the hard state of a write and lose its entries.
        let (pending, heads, oldest) = {
            let mut front = self.front();
            let oldest = front.oldest();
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
        debug_assert_eq!(
            back.log.snapshot,
            Some(last),
            "the log has kept older heads"
        );
        Ok(oldest.map_or(last.index, Index::prev))
    }
}

impl Front {
    /// The oldest frame that a group needs.
    fn oldest(&self) -> Option<Place> {
        let slots = self.groups.values();
        slots.filter_map(|slot| slot.content.oldest()).min()
    }
}

/// The groups with a frame in the older half of the log, if less than half of the log is needed.
fn groups_to_copy(front: &Front, back: &Back) -> Vec<GroupId> {
    let sizes = front.groups.values().map(|slot| slot.content.bytes());
    if sizes.sum::<u64>() >= back.log.stats().log_bytes / 2 {
        return Vec::new();
    }
    let middle = Index(back.log.start().index.0.midpoint(back.log.last().index.0));
    let groups = front.groups.iter();
    let oldest = groups.filter_map(|(group, slot)| Some((slot.content.oldest()?, group)));
    let mut old: Vec<_> = oldest.filter(|(oldest, _)| *oldest <= middle).collect();
    old.sort_unstable();
    old.into_iter().rev().map(|(_, group)| group).collect()
}
