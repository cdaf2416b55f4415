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
mod load;
#[cfg(all(test, loom))]
mod loom_tests;
mod outline;
mod places;
mod preloaded;
mod slots;
mod sweep;

use std::path::Path;
use std::sync::{Arc, PoisonError};

use bytes::{Buf, Bytes, BytesMut};
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::wire::fields::put_bytes;
use quorate_raft_core::{Entries, Entry, EntryRef, Payload, Persist, Position, Term};
use thiserror::Error;

use crate::disk::LockedDirectory;
use crate::files::{FileSystem, System};
use crate::sync::{Mutex, MutexGuard};
use crate::{Log, LogOptions, OpenError, StoreError};
use compaction::Compaction;
use content::{Content, Place};
use error::Malformed;
use frame::{Frame, take_bytes};
use load::Loaded;
use places::{Location, Places, Reader};
use slots::{Key, Slots};

pub use gauge::Gauge;
pub use group::GroupLog;
pub use sweep::{Sweep, Swept, Wanted};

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
/// * [`open`](Self::open) reads the files once. The terms of each group's entries stay in memory
///   until its log is first written, synced or dropped. So do up to 256 KiB of its snapshot and
///   newest writes, and up to 16 MiB for all groups.
/// * While one group reads old entries, or takes a step in [freeing
///   space](crate::LogStore::free_space), no sync of the others ends.
#[derive(Clone, Debug)]
pub struct SharedLog(Arc<Shared>);

/// Threads take the locks in the order `back`, `places`, `front`.
#[derive(Debug)]
struct Shared {
    front: Mutex<Front>,
    back: Mutex<Back>,
    /// Makes `back` fair: a thread holds this while it waits for `back`. Otherwise a compaction
    /// could take `back` again for each step, and starve a sync.
    back_queue: Mutex<()>,
    /// Its lock is held while durable frames are read, or a segment is removed. So such a read does
    /// not wait for a sync.
    places: Arc<Mutex<Places>>,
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
    /// The frames after `synced`. The next sync adds them to `places`.
    unsynced: Vec<Location>,
    places: Arc<Mutex<Places>>,
}

/// Maximum size of the frames that share one record.
const RECORD_BYTES: usize = 2 << 10;

/// The capacity that [`Back::unsynced`] keeps after a large sync.
const KEPT_LOCATIONS: usize = 1 << 10;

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
            ..options.bounded()
        };
        let disk = Log::lock(files, directory, &options)?;
        let (log, Loaded { groups, places, .. }) = load::open(&disk, &options)?;
        let places = Arc::new(Mutex::new(places));
        let last = log.last().index;
        Ok(Self(Arc::new(Shared {
            disk,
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
            back: Mutex::new(Back {
                log,
                synced: last,
                unsynced: Vec::new(),
                places: Arc::clone(&places),
            }),
            places,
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
        lock(&self.front)
    }

    fn back(&self) -> MutexGuard<'_, Back> {
        let _queued = self.back_queue.lock();
        lock(&self.back)
    }

    fn reader(&self) -> Reader<'_> {
        Reader::new(lock(&self.places), &self.disk)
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

    /// Reads a frame that a group still refers to, and that no [`Reader`] finds yet.
    fn read_unsynced(&self, back: &mut Back, place: Place) -> Result<Frame, StoreError> {
        if back.log.last().index < place {
            self.flush(back)?;
        }
        debug_assert!(
            place > back.log.start().index,
            "a compaction has removed frame {place}"
        );
        let found = Entries::from(back.log.entries(place, place, usize::MAX)?);
        let frame = found.first().ok_or(Malformed::MissingEntry(place))?;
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
            let record = Persist {
                entries: record.collect(),
                ..Persist::default()
            };
            if let Err(error) = self.log.write(&record) {
                // The frames are lost, although the log may still work. No later frame may take
                // their places.
                self.log.poison = Some(error.to_string());
                return Err(error.into());
            }
            let segment = self.log.segments.back().copied().unwrap_or_default();
            let end = segment.end + self.log.buffer.len() as u64;
            (self.unsynced).extend(Location::of_record(&record.entries, segment.number, end));
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.log.sync()?;
        self.synced = self.log.last().index;
        let mut places = lock(&self.places);
        self.unsynced.drain(..).for_each(|it| places.push(it));
        self.unsynced.shrink_to(KEPT_LOCATIONS);
        Ok(())
    }

    /// Like [`Log::remove_oldest_segment`].
    fn remove_oldest_segment(&mut self, through: Place) -> Result<bool, StoreError> {
        let mut places = lock(&self.places);
        let is_removed = self.log.remove_oldest_segment(through)?;
        places.forget(self.log.start().index);
        Ok(is_removed)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The shared log has a single term.
const fn position(place: Place) -> Position {
    Position {
        term: Term(1),
        index: place,
    }
}

fn frame_of(entry: EntryRef<'_>) -> Result<Bytes, Malformed> {
    let place = entry.position.index;
    match entry.payload {
        // A slice of the record would keep the frames of other groups in memory.
        Payload::Command(frame) if frame.len() < RECORD_BYTES => Ok(Bytes::copy_from_slice(frame)),
        Payload::Command(frame) => Ok(frame.clone()),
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

/// Also returns the oldest frame that a group needed, with that group.
fn decode_heads(mut bytes: Bytes) -> Result<(Slots, Option<(Place, GroupId)>), Malformed> {
    let version = bytes.try_get_u8()?;
    if !(1..=HEADS_VERSION).contains(&version) {
        return Err(Malformed::UnknownVersion(version));
    }
    let mut groups = Slots::default();
    let mut needed = None;
    while !bytes.is_empty() {
        let group = GroupId(bytes.try_get_u64_le()?);
        let (content, oldest) = Content::decode_head(&mut take_bytes(&mut bytes)?)?;
        let oldest = oldest.map(|oldest| (oldest, group));
        needed = needed.into_iter().chain(oldest).min();
        let key = groups.find_or_add(group);
        groups[key].content = content;
    }
    Ok((groups, needed))
}

#[cfg(all(test, not(loom)))]
mod tests {
    use quorate_raft_core::Index;
    use quorate_test_kit::PATIENCE;

    use super::*;
    use crate::LogStore;
    use crate::tests::shared::open_shared;
    use crate::tests::{TestDisk, at, snapshot};

    #[test]
    fn a_durable_snapshot_is_read_during_a_sync() {
        let disk = TestDisk::default();
        let log = open_shared(&disk).unwrap();
        let mut group = log.group(GroupId(1)).unwrap();
        let taken = snapshot(at(1, 1), 50);
        group.save_snapshot(&taken).unwrap();
        group.sync().unwrap();
        let _syncing = log.0.back();
        let (reply, read) = std::sync::mpsc::channel();
        std::thread::spawn(move || reply.send(group.snapshot().unwrap()));
        assert_eq!(read.recv_timeout(PATIENCE), Ok(Some(taken)));
    }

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
            let (groups, needed) = decode_heads(bytes.clone()).unwrap();
            assert_eq!(needed, None);
            assert_eq!(groups.get(GroupId(7)).unwrap().content.metadata, metadata);
            assert_eq!(encode_heads(&groups), bytes);
        }
        let needs_nine = heads(1, b"\0\0\0\0\x09\0\0\0\0\0\0\0");
        let (_, needed) = decode_heads(needs_nine).unwrap();
        assert_eq!(needed, Some((Index(9), GroupId(7))));
        let newer = decode_heads(heads(3, b""));
        assert!(matches!(newer, Err(Malformed::UnknownVersion(3))));
    }
}
