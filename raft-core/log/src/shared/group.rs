//! The part of a shared log that belongs to one group.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::wire::ENTRY_HEADER_BYTES;
use quorate_raft_core::{Entries, Entry, HardState, Index, Persist, Position, Snapshot};

use super::compaction::Compaction;
use super::content::{Content, Place};
use super::frame::Frame;
use super::places::Reader;
use super::preloaded::Preloaded;
use super::slots::Key;
use super::{Back, Shared, SharedLog};
use crate::identity::Identity;
use crate::kept::Loss;
use crate::owner::Owner;
use crate::segment::ZERO_STEP_BYTES;
use crate::sync::MutexGuard;
use crate::{LogStore, Repair, StoreError};

/// The most that the headers of a frame, of its entry and of its record add to an identity.
const MAX_FRAMING_BYTES: u64 = 128;

/// The room for the frames of one election: a vote, and the first entry of the leader.
const ELECTION_BYTES: u64 = 2 * MAX_FRAMING_BYTES;

/// The log of one group in a [`SharedLog`](super::SharedLog).
#[derive(Debug)]
pub struct GroupLog {
    shared: Arc<Shared>,
    group: GroupId,
    /// Stays valid, because an open group cannot be removed.
    key: Key,
    /// The last frame of this group.
    written: Place,
    preloaded: Preloaded,
    /// Boxed, because at most one group compacts at a time.
    compaction: Option<Box<Compaction>>,
}

impl GroupLog {
    /// An earlier log of the group may have left frames up to `written` that are not durable.
    pub(super) const fn new(
        shared: Arc<Shared>,
        group: GroupId,
        key: Key,
        written: Place,
        preloaded: Preloaded,
    ) -> Self {
        Self {
            shared,
            group,
            key,
            written,
            preloaded,
            compaction: None,
        }
    }

    /// The group.
    pub const fn id(&self) -> GroupId {
        self.group
    }

    /// Begins an empty log with a snapshot, whose members are the initial members. A crash leaves
    /// all arguments, or none.
    #[doc(hidden)]
    pub fn found(&mut self, id: NodeId, first: Snapshot, metadata: Bytes) {
        let identity = Identity {
            owner: Some(Owner::new(id, first.membership.clone())),
            disk: None,
        };
        let term = first.position.term;
        self.preloaded = Preloaded::default();
        self.push(&Frame {
            hard_state: Some(HardState { term, vote: None }),
            identity: Some(identity.encode()),
            metadata: Some(metadata).filter(|metadata| !metadata.is_empty()),
            snapshot: Some(first),
            replaces: true,
            ..Frame::default()
        });
    }

    fn content<T>(&self, read: impl FnOnce(&Content) -> T) -> T {
        read(&self.shared.front().groups[self.key].content)
    }

    /// Reads the frame whose place and size `find` selects. Unless it is preloaded, this leaves the
    /// lock and the open file in `reader`, for further frames.
    fn read<'a, T>(
        &'a self,
        reader: &mut Option<Reader<'a>>,
        find: impl Fn(&Content) -> Option<(Place, usize, T)>,
    ) -> Result<Option<(Frame, T)>, StoreError> {
        let mut back: Option<MutexGuard<'_, Back>> = None;
        // Find the frame again after each lock: until then, a compaction could remove its file.
        while let Some((place, bytes, found)) = self.content(&find) {
            if let Some(frame) = self.preloaded.get(place) {
                return Ok(Some((Frame::decode(frame.clone())?.1, found)));
            }
            let Some(open) = reader else {
                *reader = Some(self.shared.reader());
                continue;
            };
            if let Some(frame) = open.find(place, bytes) {
                return Ok(Some((Frame::decode(open.read(frame)?)?.1, found)));
            }
            if let Some(back) = &mut back {
                return Ok(Some((self.shared.read_unsynced(back, place)?, found)));
            }
            // The lock of `back` comes first.
            *reader = None;
            back = Some(self.shared.back());
        }
        Ok(None)
    }

    fn push(&mut self, frame: &Frame) {
        self.written = self.shared.front().push(self.group, Some(self.key), frame);
    }
}

impl Shared {
    /// The bytes that fit into the file of the segment after the pending frames, less a reserve for
    /// votes and entries. That is a quarter of a step of the file, and an election in each group.
    fn room_for_identities(&self) -> u64 {
        // While `back` is locked, each frame is either pending or in the log.
        let back = self.back();
        let size = |frame: &Entry| frame.payload.len() as u64 + MAX_FRAMING_BYTES;
        let front = self.front();
        let pending_bytes: u64 = front.pending.iter().map(size).sum();
        let step_bytes = back.log.options.scaled(ZERO_STEP_BYTES);
        let reserve_bytes = step_bytes / 4 + front.groups.len() as u64 * ELECTION_BYTES;
        let room = back.log.allocated_room();
        room.saturating_sub(pending_bytes + reserve_bytes)
    }

    /// The frames up to `synced` are durable. The group's last index may come from a later one.
    fn has_made_good(&self, loss: Loss, synced: Place) -> bool {
        let front = self.front();
        let group = loss.group.and_then(|group| front.groups.get(group));
        let Some(content) = group.filter(|_| front.last <= synced).map(|it| &it.content) else {
            return false;
        };
        let record = Identity::decode(&content.identity)
            .ok()
            .and_then(|it| it.disk);
        record.is_some_and(|record| loss.is_made_good(&record, content.last()))
    }
}

impl SharedLog {
    /// Like [`Log::give_up_snapshot`](crate::Log::give_up_snapshot), for a group whose log ends at
    /// `last`. The `folder` with its snapshots moves aside.
    #[doc(hidden)]
    pub fn give_up_snapshot(
        &self,
        group: GroupId,
        last: Position,
        folder: &Path,
        damage: String,
    ) -> Result<Option<Repair>, StoreError> {
        let mut log = self.group(group)?;
        let disk = &self.0.disk;
        let mut identity = Identity::decode(&log.identity()?)?;
        let Some(record) = identity.disk.as_mut().filter(|record| record.has_peers()) else {
            return Ok(None);
        };
        record.note_loss(last);
        let loss = record.cluster().map(|cluster| Loss {
            cluster,
            index: last.index,
            group: Some(group),
        });
        let term = log.hard_state()?.term.next();
        let frame = Frame {
            hard_state: Some(HardState { term, vote: None }),
            identity: Some(identity.encode()),
            metadata: Some(self.metadata(group)).filter(|metadata| !metadata.is_empty()),
            ..Frame::default()
        };
        drop(log);
        let name = folder.strip_prefix(disk.path(""))?.display().to_string();
        let kept_in = disk.keep(disk.files.kind(folder)?.map(|_| name).as_slice())?;
        // The two frames then begin a record, so a crash leaves both or none.
        self.sync()?;
        let mut front = self.0.front();
        front.remove(group)?;
        let key = front.groups.find_or_add(group);
        front.push(group, Some(key), &frame);
        drop(front);
        self.sync()?;
        // Only now does the group's record show the loss.
        if let Some(loss) = loss {
            loss.note_in(disk, &kept_in);
        }
        Ok(Some(Repair {
            damage,
            kept_in,
            intact: Position::ZERO,
            lost: last,
        }))
    }
}

impl Drop for GroupLog {
    fn drop(&mut self) {
        let mut front = self.shared.front();
        let slot = &mut front.groups[self.key];
        slot.is_open = false;
        if slot.content == Content::default() {
            front.groups.remove(self.group);
        }
    }
}

impl LogStore for GroupLog {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        Ok(self.content(|content| content.hard_state))
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        let find = |content: &Content| Some((content.snapshot?, content.snapshot_bytes, ()));
        let found = self.read(&mut None, find)?;
        Ok(found.and_then(|(frame, ())| frame.snapshot))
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
        let mut next = from.max(self.content(|content| content.purged.next()));
        let mut reader = None;
        let mut found = Vec::new();
        let mut left = max_bytes;
        let find = |content: &Content, next| {
            let span = content.spans_from(next).next()?;
            let wanted = span.first.max(next)..=span.last.min(to);
            (!wanted.is_empty()).then_some((span.place, span.bytes, wanted))
        };
        while let Some((frame, wanted)) = self.read(&mut reader, |content| find(content, next))? {
            next = wanted.end().next();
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
            // The outline would be outdated.
            self.preloaded = Preloaded::default();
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
        // Sync first: the snapshot that covers these entries may not be durable yet.
        self.sync()?;
        self.shared.front().groups[self.key].content.purge(through);
        Ok(())
    }

    /// A purge alone removes no file, so make this call after it.
    fn free_space(&mut self) -> Result<bool, StoreError> {
        if let Some(compaction) = self.compaction.take() {
            self.compaction = compaction.step()?.map(Box::new);
        }
        if self.compaction.is_none() {
            self.compaction = Compaction::begin_if_due(&self.shared).map(Box::new);
        }
        Ok(self.compaction.is_some())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        // The first sync follows the recovery, which is the only reader of the preloaded frames.
        self.preloaded = Preloaded::default();
        self.shared.sync(self.written)
    }

    fn outline(&mut self) -> Entries {
        self.content(|content| self.preloaded.outline(content))
    }

    fn tend(&mut self) -> Result<(), StoreError> {
        let mut back = self.shared.back();
        back.log.tend()?;
        if back.log.kept.has_older() {
            let synced = back.synced;
            let is_made_good = |loss| self.shared.has_made_good(loss, synced);
            back.log.kept.remove_one(&self.shared.disk, is_made_good);
        }
        self.shared.front().has_many_spares = back.log.spares.are_many();
        Ok(())
    }

    fn max_record_bytes(&self) -> usize {
        self.shared.max_frame_bytes
    }

    fn location(&self) -> PathBuf {
        self.shared.disk.path("")
    }

    /// A failed write stops all groups, and the restart of a peer changes the identities of all.
    /// So the frames that wait must leave a reserve in the file of the segment, or the disk needs
    /// room for them and for the next steps of that file.
    fn lacks_room_for_identity(&self, bytes: usize) -> bool {
        let frame_bytes = bytes as u64 + MAX_FRAMING_BYTES;
        let waiting_bytes = self.shared.front().pending.len() as u64 * frame_bytes;
        let free = self.shared.disk.files.free_bytes(&self.location());
        let is_short = free.is_ok_and(|free| free < waiting_bytes + 2 * ZERO_STEP_BYTES);
        is_short && self.shared.room_for_identities() < frame_bytes
    }

    fn random_for_disk_id(&self) -> u64 {
        self.shared.disk.random()
    }
}
