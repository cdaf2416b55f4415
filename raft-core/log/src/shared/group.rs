//! The part of a shared log that belongs to one group.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entry, HardState, Index, Persist, Snapshot};

use super::Shared;
use super::compaction::Compaction;
use super::content::{Content, Place};
use super::frame::Frame;
use crate::{LogStore, StoreError};

/// The log of one group in a [`SharedLog`](super::SharedLog).
#[derive(Debug)]
pub struct GroupLog {
    shared: Arc<Shared>,
    group: GroupId,
    /// The last frame of this group.
    written: Place,
    compaction: Option<Compaction>,
}

impl GroupLog {
    /// An earlier log of the group may have left frames up to `written` that are not durable.
    pub(super) const fn new(shared: Arc<Shared>, group: GroupId, written: Place) -> Self {
        Self {
            shared,
            group,
            written,
            compaction: None,
        }
    }

    /// The group.
    pub const fn id(&self) -> GroupId {
        self.group
    }

    fn content<T>(&self, read: impl FnOnce(&Content) -> T) -> T {
        match self.shared.front().groups.get(&self.group) {
            Some(slot) => read(&slot.content),
            // Never happens, as an open group cannot be removed.
            None => read(&Content::default()),
        }
    }

    fn push(&mut self, frame: &Frame) {
        self.written = self.shared.front().push(self.group, frame);
    }
}

impl Drop for GroupLog {
    fn drop(&mut self) {
        let mut front = self.shared.front();
        if let Some(slot) = front.groups.get_mut(&self.group) {
            slot.is_open = false;
            if slot.content == Content::default() {
                front.groups.remove(&self.group);
            }
        }
    }
}

impl LogStore for GroupLog {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        Ok(self.content(|content| content.hard_state))
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        let Some(place) = self.content(|content| content.snapshot) else {
            return Ok(None);
        };
        let mut back = self.shared.back();
        // It may have been copied to another place before `back` was locked.
        let place = self.content(|content| content.snapshot).unwrap_or(place);
        Ok(self.shared.read(&mut back, place)?.snapshot)
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        Ok(self.content(|content| content.identity.clone()))
    }

    fn entries(
        &mut self,
        from: Index,
        to: Index,
        max_bytes: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        // Frames are copied and removed only by the thread that has this lock.
        let mut back = self.shared.back();
        let (from, spans) = self.content(|content| {
            let from = from.max(content.purged.next());
            let spans = content.spans.iter();
            let spans = spans.filter(|span| span.last >= from && span.first <= to);
            (from, spans.copied().collect::<Vec<_>>())
        });
        let mut found = Vec::new();
        let mut left = max_bytes;
        for span in spans {
            let frame = self.shared.read(&mut back, span.place)?;
            let wanted = span.first.max(from)..=span.last.min(to);
            for entry in &frame.entries {
                if !wanted.contains(&entry.position.index) {
                    continue;
                }
                let bytes = ENTRY_HEADER_BYTES + entry.payload.len();
                if bytes > left && !found.is_empty() {
                    return Ok(found);
                }
                left = left.saturating_sub(bytes);
                found.push(entry.to_owned());
            }
        }
        Ok(found)
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        let frame = Frame {
            hard_state: persist.hard_state,
            snapshot: persist.snapshot.clone(),
            replaces: persist.snapshot.is_some(),
            entries: persist.entries.clone(),
            ..Frame::default()
        };
        if frame != Frame::default() {
            self.push(&frame);
        }
        Ok(())
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.push(&Frame {
            snapshot: Some(snapshot.clone()),
            ..Frame::default()
        });
        Ok(())
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        // Each start saves the identity again.
        if self.content(|content| content.identity != identity) {
            self.push(&Frame {
                identity: Some(identity.clone()),
                ..Frame::default()
            });
        }
        Ok(())
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        // What replaces an entry must be durable before the entry is removed.
        self.sync()?;
        if let Some(slot) = self.shared.front().groups.get_mut(&self.group) {
            slot.content.purge(through);
        }
        Ok(())
    }

    /// A purge alone removes no file, so make this call after it.
    fn free_space(&mut self) -> Result<bool, StoreError> {
        if let Some(compaction) = self.compaction.take() {
            self.compaction = self.shared.step(compaction)?;
        }
        if self.compaction.is_none() {
            self.compaction = self.shared.compaction_if_due();
        }
        Ok(self.compaction.is_some())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.shared.sync(self.written)
    }

    fn max_record_bytes(&self) -> usize {
        self.shared.max_frame_bytes
    }

    fn location(&self) -> PathBuf {
        self.shared.directory.clone()
    }
}
