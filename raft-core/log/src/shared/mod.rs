//! One log for many Raft groups.
//!
//! Each write of a group is a [`Frame`], stored as one entry of an ordinary [`Log`]. The index of
//! that entry is the frame's [`Place`]. The snapshot of that log has the *head* of each group: its
//! hard state, identity, metadata and purged index, which must outlive old frames.

mod compaction;
mod content;
mod error;
mod frame;
mod gauge;
mod group;
#[cfg(all(test, loom))]
mod loom_tests;
mod preloaded;
mod slots;

use std::path::Path;
use std::sync::{Arc, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::wire::fields::put_bytes;
use quorate_raft_core::{Entry, Membership, Payload, Persist, Position, Term};
use thiserror::Error;

use crate::disk::LockedDirectory;
use crate::files::{FileSystem, System};
use crate::owner::SHARED_LOG;
use crate::sync::{Mutex, MutexGuard};
use crate::{Log, LogOptions, OpenError, StoreError};
use compaction::Compaction;
use content::{Content, Place};
use error::{LoadError, Malformed};
use frame::{Frame, take_bytes};
use slots::{Key, Slots};

pub use gauge::Gauge;
pub use group::GroupLog;

/// One log for all Raft groups of a process.
///
/// With a log for each group, every group syncs the disk by itself. Here, one sync makes the writes
/// of all groups durable that wait for it.
///
/// [`group`](Self::group) returns the log of one group. It is a [`LogStore`](crate::LogStore).
/// `Host` of `quorate-raft-node` runs its groups on these.
///
/// ```
/// use quorate_raft_core::multi::GroupId;
/// use quorate_raft_core::{Entry, Index, Payload, Persist, Position, Term};
/// use quorate_raft_log::{LogOptions, LogStore, SharedLog, StoreError};
///
/// # fn main() -> Result<(), StoreError> {
/// let directory = tempfile::tempdir()?;
/// let log = SharedLog::open(directory.path(), LogOptions::default())?;
/// let mut users = log.group(GroupId(1))?;
/// let mut orders = log.group(GroupId(2))?;
/// let position = Position { term: Term(1), index: Index(1) };
/// for (group, command) in [(&mut users, "add ann"), (&mut orders, "sell a book")] {
///     let entries = vec![Entry { position, payload: Payload::Command(command.into()) }];
///     group.write(&Persist { entries: entries.into(), ..Persist::default() })?;
/// }
/// // Also syncs the other group.
/// users.sync()?;
/// assert_eq!(orders.entries(Index(1), Index(1), 1_000)?.len(), 1);
/// # Ok(())
/// # }
/// ```
///
/// # Limits
///
/// * After a failed write or sync, all groups refuse to sync until the whole log is opened again.
/// * Snapshots are small: a node keeps the bytes of large ones in files of its own.
/// * After [`open`](Self::open), up to 256 KiB of the newest writes of each group stay in memory
///   until its log is first synced or dropped, and up to 16 MiB for all groups.
/// * While one group reads old entries, or takes a step in [freeing
///   space](crate::LogStore::free_space), the others cannot sync.
#[derive(Clone, Debug)]
pub struct SharedLog(Arc<Shared>);

/// Threads take `back` before `front`.
#[derive(Debug)]
struct Shared {
    front: Mutex<Front>,
    back: Mutex<Back>,
    /// Makes `back` fair: a thread holds this while it waits for `back`. Otherwise a compaction
    /// could take `back` again for each step, and starve a sync.
    back_queue: Mutex<()>,
    disk: Arc<LockedDirectory>,
    max_frame_bytes: usize,
}

/// The state in memory. Its lock is never held during I/O, so groups can write during a sync.
#[derive(Debug)]
struct Front {
    groups: Slots,
    /// Frames that are not in the log yet.
    pending: Vec<Entry>,
    spare: BytesMut,
    /// The last frame, in the log or pending.
    last: Place,
    /// The size of the frames that the groups have written since the start.
    written_bytes: u64,
    /// The size of the frames that the groups have written or removed since the last compaction
    /// began. At the start, the whole log.
    changed_bytes: u64,
    /// A [`Compaction`] exists. Only that type changes this.
    is_compacting: bool,
    /// Whether the log kept more spare segments than a quiet one, when it was last tended.
    has_many_spares: bool,
}

/// The files. Their lock is held during I/O.
#[derive(Debug)]
struct Back {
    log: Log,
    /// The frames up to this one are durable.
    synced: Place,
}

/// Maximum size of the frames that share one record. To read one of them, the whole record is read
/// and decoded.
const RECORD_BYTES: usize = 2 << 10;

/// The frames of a group are far apart, so the log must find almost every record without reading
/// others.
const SPAN_BYTES: u64 = 1 << 10;

/// Maximum size of one read when the log is opened.
const PIECE_BYTES: u64 = 4 << 20;

impl SharedLog {
    /// Opens the shared log in `directory`, or creates one if there is none. Refuses the log of a
    /// single member.
    ///
    /// # Errors
    ///
    /// Those of [`Log::open`]. Like there, damage before the end leaves the files unchanged.
    pub fn open(directory: &Path, options: LogOptions) -> Result<Self, OpenError> {
        Self::open_in(Arc::new(System), directory, options)
    }

    /// Like [`open`](Self::open), on the given file system.
    #[doc(hidden)]
    pub fn open_in(
        files: Arc<dyn FileSystem>,
        directory: &Path,
        options: LogOptions,
    ) -> Result<Self, OpenError> {
        // Each group recovers its own newest entries.
        let options = LogOptions {
            tail_bytes: 0,
            ..options
        };
        let (log, _) = Log::open_with_spans(files, directory, options, SPAN_BYTES)?;
        Self::load(log).map_err(|error| error.in_directory(directory.to_path_buf()))
    }

    fn load(mut log: Log) -> Result<Self, LoadError> {
        log.claim(SHARED_LOG, &Membership::default())?;
        // Start from the heads, and replay all remaining frames, also those older than the heads.
        // An old frame can set an old hard state, but every later frame follows and corrects it.
        let mut groups = match log.latest_snapshot()? {
            Some(heads) => decode_heads(heads.data, log.start().index)?,
            None => Slots::default(),
        };
        let last = log.last().index;
        let mut next = log.start().index.next();
        let piece_bytes = PIECE_BYTES.min(log.options.segment_bytes / 2) as usize;
        let max_bytes = log.options.scaled(preloaded::MAX_BYTES);
        let mut room = preloaded::MAX_GROUPS * max_bytes;
        while next <= last {
            let frames = log.entries(next, last, piece_bytes)?;
            if frames.is_empty() {
                return Err(Malformed::MissingEntry(next).into());
            }
            for frame in frames {
                let place = frame.position.index;
                let encoded = frame_of(frame)?;
                let (group, frame) = Frame::decode(encoded.clone())?;
                let key = groups.find_or_add(group);
                let slot = &mut groups[key];
                slot.content.add(&frame, place, encoded.len());
                if frame.snapshot.is_some() || !frame.entries.is_empty() {
                    slot.preloaded.push(place, encoded, max_bytes, &mut room);
                }
                if frame.is_removed {
                    room += slot.preloaded.bytes();
                    groups.remove(group);
                }
                next = place.next();
            }
        }
        Ok(Self(Arc::new(Shared {
            disk: Arc::clone(&log.disk),
            // The wire format of an entry takes less than 64 bytes besides its payload.
            max_frame_bytes: log.max_record_bytes().saturating_sub(64),
            front: Mutex::new(Front {
                groups,
                pending: Vec::new(),
                spare: BytesMut::new(),
                last,
                written_bytes: 0,
                changed_bytes: log.stats().log_bytes,
                is_compacting: false,
                has_many_spares: log.spares.are_many(),
            }),
            back_queue: Mutex::new(()),
            back: Mutex::new(Back { log, synced: last }),
        })))
    }

    /// The log of a group, which is empty for a new one.
    ///
    /// # Errors
    ///
    /// If it is open already.
    pub fn group(&self, group: GroupId) -> Result<GroupLog, GroupInUse> {
        let mut front = self.0.front();
        let key = front.groups.find_or_add(group);
        let slot = &mut front.groups[key];
        if std::mem::replace(&mut slot.is_open, true) {
            return Err(GroupInUse { group });
        }
        let preloaded = std::mem::take(&mut slot.preloaded);
        Ok(GroupLog::new(
            Arc::clone(&self.0),
            group,
            key,
            front.last,
            preloaded,
        ))
    }

    /// All groups, sorted by id.
    pub fn groups(&self) -> Vec<GroupId> {
        let front = self.0.front();
        front.groups.iter().map(|(group, _)| group).collect()
    }

    /// Makes everything durable that any group has written.
    ///
    /// # Errors
    ///
    /// If the disk fails.
    pub fn sync(&self) -> Result<(), StoreError> {
        let last = self.0.front().last;
        self.0.sync(last)
    }

    /// Returns the metadata that [`set_metadata`](Self::set_metadata) saved last for the group, or
    /// empty bytes.
    #[doc(hidden)]
    pub fn metadata(&self, group: GroupId) -> Bytes {
        let front = self.0.front();
        let slot = front.groups.get(group);
        slot.map_or_else(Bytes::new, |slot| slot.content.metadata.clone())
    }

    /// Saves a few bytes with a group, and creates the group if it is new. They are durable after
    /// the next sync, and stay in memory.
    #[doc(hidden)]
    pub fn set_metadata(&self, group: GroupId, metadata: Bytes) {
        let mut front = self.0.front();
        let key = front.groups.find_or_add(group);
        let frame = Frame {
            metadata: Some(metadata),
            ..Frame::default()
        };
        front.push(group, Some(key), &frame);
    }

    /// Removes everything of a group, durably. The id can be used again for a member that joins the
    /// group later, as after the loss of a disk.
    ///
    /// # Errors
    ///
    /// If the log of the group is open, or the disk fails.
    pub fn remove(&self, group: GroupId) -> Result<(), RemoveError> {
        let place = {
            let mut front = self.0.front();
            front.remove(group)?;
            // An earlier removal may not be durable.
            front.last
        };
        self.0.sync(place).map_err(RemoveError::Store)?;
        let mut compaction = Compaction::begin_if_due(&self.0);
        while let Some(next) = compaction {
            compaction = next.step().map_err(RemoveError::Store)?;
        }
        Ok(())
    }
}

/// A node uses the group.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[error("{group} is in use in this process. Stop its node first")]
pub struct GroupInUse {
    /// The group.
    pub group: GroupId,
}

/// An error of [`SharedLog::remove`].
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RemoveError {
    /// The log of the group is open.
    #[error(transparent)]
    InUse(#[from] GroupInUse),
    /// The disk has failed. The group may be removed or not.
    #[error("{0}")]
    Store(StoreError),
}

impl Front {
    /// Adds a frame for the next sync. `key` is that of the group's slot.
    fn push(&mut self, group: GroupId, key: Option<Key>, frame: &Frame) -> Place {
        let bytes = self.push_copy(group, key, frame);
        self.written_bytes += bytes;
        self.changed_bytes += bytes;
        self.last
    }

    fn remove(&mut self, group: GroupId) -> Result<(), GroupInUse> {
        if self.groups.get(group).is_some_and(|slot| slot.is_open) {
            return Err(GroupInUse { group });
        }
        if let Some(slot) = self.groups.remove(group) {
            self.changed_bytes += slot.content.bytes();
            let removed = Frame {
                is_removed: true,
                ..Frame::default()
            };
            self.push(group, None, &removed);
        }
        Ok(())
    }

    /// Like `push`, but does not count the frame as written by its group. Returns its size.
    fn push_copy(&mut self, group: GroupId, key: Option<Key>, frame: &Frame) -> u64 {
        debug_assert!(
            key == self.groups.find(group) && key.is_some() != frame.is_removed,
            "only a removal may be written for a group without a slot"
        );
        let place = self.last.next();
        self.last = place;
        let encoded = frame.encode(group, &mut self.spare);
        let bytes = encoded.len();
        if let Some(key) = key {
            self.groups[key].content.add(frame, place, bytes);
        }
        self.pending.push(Entry {
            position: position(place),
            payload: Payload::Command(encoded),
        });
        bytes as u64
    }
}

impl Shared {
    fn front(&self) -> MutexGuard<'_, Front> {
        self.front.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn back(&self) -> MutexGuard<'_, Back> {
        let _queued = self.back_queue.lock();
        self.back.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all frames up to `place` durable. While one thread syncs, the others wait here, and
    /// the next one syncs for all of them.
    fn sync(&self, place: Place) -> Result<(), StoreError> {
        let mut back = self.back();
        back.log.check_health()?;
        // Group commit: the thread before may have synced this frame together with its own. Frames
        // reach the log in the order of their places, so one number says which are durable.
        if back.synced < place {
            self.flush(&mut back)?;
            back.sync()?;
        }
        debug_assert!(back.synced >= place, "frame {place} was never pushed");
        Ok(())
    }

    /// Writes all pending frames to the log, where they can be read.
    fn flush(&self, back: &mut Back) -> Result<(), StoreError> {
        let pending = std::mem::take(&mut self.front().pending);
        back.write(pending)
    }

    /// Reads a frame that a group still refers to.
    fn read(&self, back: &mut Back, place: Place) -> Result<Frame, StoreError> {
        if back.log.last().index < place {
            self.flush(back)?;
        }
        debug_assert!(
            place > back.log.start().index,
            "a compaction has removed frame {place}"
        );
        let found = back.log.entries(place, place, usize::MAX)?;
        let frame = found.into_iter().next();
        let frame = frame.ok_or(Malformed::MissingEntry(place))?;
        Ok(Frame::decode(frame_of(frame)?)?.1)
    }
}

impl Back {
    fn write(&mut self, frames: Vec<Entry>) -> Result<(), StoreError> {
        self.log.check_health()?;
        debug_assert!(
            frames
                .first()
                .is_none_or(|first| first.position.index == self.log.last().index.next()),
            "frames must reach the log in the order of their places"
        );
        let mut frames = frames.into_iter().peekable();
        while frames.peek().is_some() {
            let mut bytes = 0;
            let record = std::iter::from_fn(|| {
                let fits =
                    |frame: &Entry| bytes == 0 || bytes + frame.payload.len() <= RECORD_BYTES;
                let next = frames.next_if(fits)?;
                bytes += next.payload.len();
                Some(next)
            });
            let written = self.log.write(&Persist {
                entries: record.collect(),
                ..Persist::default()
            });
            if let Err(error) = written {
                // The frames are lost, although the log may still work. No later frame may take
                // their places.
                self.log.poison = Some(error.to_string());
                return Err(error.into());
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.log.sync()?;
        self.synced = self.log.last().index;
        Ok(())
    }
}

/// The shared log has a single term.
const fn position(place: Place) -> Position {
    Position {
        term: Term(1),
        index: place,
    }
}

fn frame_of(entry: Entry) -> Result<Bytes, Malformed> {
    let place = entry.position.index;
    match entry.payload {
        // A slice of the record would keep the frames of other groups in memory.
        Payload::Command(frame) if frame.len() < RECORD_BYTES => Ok(Bytes::copy_from_slice(&frame)),
        Payload::Command(frame) => Ok(frame),
        _ => Err(Malformed::NoFrame(place)),
    }
}

/// In version 2, a head can have metadata. A log without any is written as version 1.
const HEADS_VERSION: u8 = 2;

/// Encodes the heads of all groups, for the snapshot of the underlying log.
fn encode_heads(groups: &Slots) -> Bytes {
    let mut out = BytesMut::new();
    let is_plain = groups.values().all(|slot| slot.content.metadata.is_empty());
    out.extend_from_slice(&[if is_plain { 1 } else { HEADS_VERSION }]);
    for (group, slot) in groups.iter() {
        let mut head = BytesMut::new();
        slot.content.encode_head(&mut head);
        out.extend_from_slice(&group.0.to_le_bytes());
        put_bytes(&head.freeze(), &mut out);
    }
    out.freeze()
}

/// Fails if a group needs one of the frames up to `removed`.
fn decode_heads(mut bytes: Bytes, removed: Place) -> Result<Slots, Malformed> {
    let version = bytes.try_get_u8()?;
    if !(1..=HEADS_VERSION).contains(&version) {
        return Err(Malformed::UnknownVersion(version));
    }
    let mut groups = Slots::default();
    while !bytes.is_empty() {
        let group = GroupId(bytes.try_get_u64_le()?);
        let (content, oldest) = Content::decode_head(&mut take_bytes(&mut bytes)?)?;
        if oldest.is_some_and(|oldest| oldest <= removed) {
            return Err(Malformed::MissingStart(group));
        }
        let key = groups.find_or_add(group);
        groups[key].content = content;
    }
    Ok(groups)
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;

    use super::*;

    #[test]
    fn heads_have_version_2_only_with_metadata() {
        let heads = |version: u8, metadata: &[u8]| {
            let group = 7_u64.to_le_bytes();
            let length = 29 + metadata.len() as u32;
            let parts = [
                &[version][..],
                &group,
                &length.to_le_bytes(),
                &[0; 29],
                metadata,
            ];
            Bytes::from(parts.concat())
        };
        for (bytes, metadata) in [(heads(1, b""), ""), (heads(2, b"\x02\0\0\0md"), "md")] {
            let groups = decode_heads(bytes.clone(), Index(9)).unwrap();
            assert_eq!(groups.get(GroupId(7)).unwrap().content.metadata, metadata);
            assert_eq!(encode_heads(&groups), bytes);
        }
        let needs_nine = heads(1, b"\0\0\0\0\x09\0\0\0\0\0\0\0");
        assert!(decode_heads(needs_nine.clone(), Index(8)).is_ok());
        assert!(decode_heads(needs_nine, Index(9)).is_err());
        let newer = decode_heads(heads(3, b""), Index(9));
        assert!(matches!(newer, Err(Malformed::UnknownVersion(3))));
    }
}
