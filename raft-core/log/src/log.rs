//! Writing, syncing, saving snapshots and purging.

// The reference page of `Log` begins with these modules, in this order.
mod open;

pub(crate) mod drive;

use std::collections::VecDeque;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;
use quorate_raft_core::{DiskRecord, HardState, Index, Persist, Position, Recovered, Snapshot};

use crate::disk::LockedDirectory;
use crate::end::{self, End, EndFile};
use crate::format::{UNFINISHED_SUFFIX, segment_name, spare_name};
use crate::index::{LogIndex, OutOfOrder, follow};
use crate::kept::Kept;
use crate::owner::Owner;
use crate::record::Draft;
use crate::segment::{Active, LARGE_BATCH_BYTES, Opening, PAGE_BYTES, Segment, begin};
use crate::snapshot::{self, Origin};
use crate::spares::Spares;
use crate::{
    LogOptions, LogStats, PreparedSnapshot, ReadError, Repair, SnapshotFile, SnapshotWriter,
    WriteError,
};

/// A larger buffer is freed after a sync.
const KEPT_BUFFER_BYTES: usize = 4 << 20;

/// The vote, the entries and the snapshots of a Raft member, in one directory.
///
/// Dropping it discards writes that are not synced, and unlocks the directory when the last
/// [`SnapshotWriter`] is dropped, too.
///
/// The [crate docs](crate) have an example.
pub struct Log {
    /// Before `disk`, because it is synced when it is dropped.
    pub(crate) end: EndFile,
    /// Whether the active segment says that there is a file `end`. Older versions do not.
    has_end: bool,
    /// Whether the buffer has a term or a vote.
    has_promise: bool,
    pub(crate) repaired: Option<Repair>,
    pub(crate) disk: Arc<LockedDirectory>,
    snapshot_writer: SnapshotWriter,
    pub(crate) options: LogOptions,
    /// `None` until a member claims the log.
    pub(crate) owner: Option<Owner>,
    /// `None` until [`disk_record`](Self::disk_record) has made it.
    pub(crate) disk_record: Option<DiskRecord>,
    hard_state: HardState,
    pub(crate) index: LogIndex,
    /// The newest durable snapshot.
    pub(crate) snapshot: Option<Position>,
    /// A snapshot from the leader. Its file is durable, but the record that names it is still in
    /// the buffer.
    pub(crate) buffered_snapshot: Option<Position>,
    /// All snapshots with a file.
    pub(crate) snapshots: Vec<Position>,
    /// The snapshot that a read has found damaged. Its file is kept.
    damaged_snapshot: OnceLock<Position>,
    /// Never empty; the last one is the active one.
    pub(crate) segments: VecDeque<Segment>,
    pub(crate) active: Active,
    pub(crate) spares: Spares,
    pub(crate) kept: Kept,
    /// Records to write at the end of the active segment.
    pub(crate) buffer: BytesMut,
    /// The sequence number of the next record.
    sequence: u64,
    /// The sequence number of the first record in the buffer, or of the next record.
    batch: u64,
    /// The failure after which the content of the disk is unknown.
    pub(crate) poison: Option<String>,
    stats: LogStats,
}

/// The content of a log when it was opened.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Opened {
    /// The argument for [`Raft::start`](quorate_raft_core::Raft::start). `applied` is the index of
    /// the snapshot, or zero. Raise it if the application stores its own state durably.
    pub recovered: Recovered,
    /// The newest snapshot. Restore the application's state from it.
    pub snapshot: Option<Snapshot>,
    /// Bytes of torn records that were removed from the end of the log. They were never
    /// acknowledged. In a reused file, the number can be too low.
    pub torn_bytes: u64,
    /// Damaged snapshots that are not needed, because the log still has their entries.
    pub damaged_snapshots: Vec<PathBuf>,
}

/// # Write
impl Log {
    /// Adds a write to the buffer. The next [`sync`](Self::sync) makes it durable, completely or
    /// not at all.
    ///
    /// The entries replace all entries of the log from the first one's index on. A snapshot
    /// replaces the whole log; its file is written immediately.
    pub fn write(&mut self, persist: &Persist) -> Result<(), WriteError> {
        self.check_health()?;
        if *persist == Persist::default() {
            return Ok(());
        }
        // All checks come before the first change, so a refused write leaves the log usable.
        let previous = self.check(persist)?;
        let draft = Draft {
            hard_state: persist.hard_state,
            opening: None,
            snapshot: persist.snapshot.as_ref().map(|taken| taken.position),
            previous,
            entries: &persist.entries,
        };
        let bytes = draft.body_len();
        let limit = self.options.max_record_bytes;
        if bytes > limit {
            return Err(WriteError::TooLarge { bytes, limit });
        }
        // A segment ends only between two batches. So all segments but the last are durable, and
        // recovery treats any bad record in them as damage.
        let segment = self.segment();
        let is_due = segment.end >= segment.full_bytes(&self.options) || !self.has_end;
        if self.buffer.is_empty() && is_due {
            self.begin_segment()?;
        }
        if let Some(taken) = &persist.snapshot {
            // The file is durable before the record that names it. Until that record is durable,
            // recovery uses the old log and the old snapshot.
            self.write_snapshot(taken, Origin::Installed)?;
            self.buffered_snapshot = Some(taken.position);
            self.index.restart(taken.position);
        }
        let segment = self.segment();
        debug_assert_eq!(self.buffer.is_empty(), self.batch == self.sequence);
        let offset = segment.end + self.buffer.len() as u64;
        // One record with one checksum holds the whole write, which makes the write atomic. The
        // record also names its batch: see `torn_bytes` in `recovery.rs`.
        draft.encode(segment.salt, self.sequence, self.batch, &mut self.buffer);
        self.sequence = self.sequence.saturating_add(1);
        self.hard_state = persist.hard_state.unwrap_or(self.hard_state);
        self.index.append(&persist.entries, segment.number, offset);
        self.has_promise |= persist.hard_state.is_some();
        self.stats.records += 1;
        Ok(())
    }

    /// Makes all writes since the last call durable, with one `fdatasync`. A new term or vote takes
    /// a second one.
    ///
    /// Fails if the name of the active segment no longer leads to the file that has the writes,
    /// because somebody has deleted, moved or replaced it. Windows notices only a missing name.
    ///
    /// After an error, the log refuses all further calls: the operating system may have dropped the
    /// data, and could report success for a second sync.
    pub fn sync(&mut self) -> Result<(), WriteError> {
        self.check_health()?;
        if self.buffer.is_empty() {
            return Ok(());
        }
        let segment = self.segment();
        debug_assert!(self.batch < self.sequence, "the buffer has no record");
        debug_assert!(segment.end <= self.active.room);
        let batch_bytes = self.buffer.len();
        let end = segment.end + batch_bytes as u64;
        // Zeros follow the batch in the same write. In a new file, they make room for the next
        // batches. Otherwise they complete the page, which the system would have to read first.
        let is_growing = end > self.active.room && (batch_bytes as u64) < LARGE_BATCH_BYTES;
        let wanted = if is_growing {
            segment.end_of_step(end, &self.options)
        } else {
            end.next_multiple_of(self.options.scaled(PAGE_BYTES))
        };
        let most = self.options.segment_bytes.max(self.active.room).max(end);
        let padded = wanted.min(most);
        let ahead = usize::try_from(padded - end).unwrap_or(0);
        self.buffer.resize(batch_bytes + ahead, 0);
        self.active.room = self.active.room.max(padded);
        // The batch goes after the last durable record, and overwrites none. If either call fails,
        // `done` poisons the log: a second sync could succeed without saving the data (Rebello and
        // others, ATC 2020).
        let written = self.active.file.write_all_at(&self.buffer, segment.end);
        if written.is_err() {
            self.done("write", &segment_name(segment.number), written)?;
        }
        let synced = self.active.file.sync();
        if synced.is_err() {
            self.done("sync", &segment_name(segment.number), synced)?;
        }
        // After the sync, so that the batch was durable in a file that the next start reads.
        self.check_active_name()?;
        self.note_end()?;
        // The batch is durable. Only now may the member send the votes and acknowledgements that
        // depend on it (Raft figure 2), and may the next batch begin.
        self.stats.syncs += 1;
        self.stats.written_bytes += self.buffer.len() as u64;
        self.buffer.clear();
        if self.buffer.capacity() > KEPT_BUFFER_BYTES {
            self.buffer = BytesMut::new();
        }
        self.batch = self.sequence;
        if let Some(active) = self.segments.back_mut() {
            active.end = end;
        }
        // The record of the leader's snapshot is durable, so no recovery needs an older snapshot.
        if let Some(taken) = self.buffered_snapshot.take() {
            self.snapshot = Some(taken);
            self.remove_old_snapshots(taken)?;
        }
        Ok(())
    }

    /// An error of the lookup proves nothing, and is ignored.
    pub(crate) fn check_active_name(&mut self) -> Result<(), WriteError> {
        if matches!(self.active.file.is_at(&self.active.path), Ok(false)) {
            return self.miss_segment(&segment_name(self.segment().number));
        }
        Ok(())
    }

    pub(crate) fn miss_segment(&mut self, name: &str) -> Result<(), WriteError> {
        let gone = io::Error::new(io::ErrorKind::NotFound, "it was deleted, moved or replaced");
        self.done("find", name, Err(gone))
    }

    fn note_end(&mut self) -> Result<(), WriteError> {
        let mut noted = self.end.write(End {
            sequence: self.sequence,
            last: self.index.last(),
            term: self.hard_state.term,
        });
        if std::mem::take(&mut self.has_promise) {
            noted = noted.and_then(|()| self.end.sync());
        }
        self.done("write", end::FILE.name, noted)
    }
}

/// # Snapshots and compaction
impl Log {
    /// Saves a snapshot that this member has taken, and syncs all earlier writes.
    /// [`purge`](Self::purge) removes the entries.
    ///
    /// Does nothing if the log has a snapshot that is as new.
    ///
    /// The log cannot sync anything else meanwhile. For large snapshots, use
    /// [`snapshot_writer`](Self::snapshot_writer).
    pub fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), WriteError> {
        // Sync first: recovery takes an own snapshot beyond the end of the log as proof of damage.
        self.sync()?;
        if !self.lacks_snapshot(snapshot.position)? {
            return Ok(());
        }
        // The new file and its name are durable before an older snapshot is removed, and before
        // `purge` can see the new position (Raft §7). No record in a segment is needed.
        self.write_snapshot(snapshot, Origin::Own)?;
        self.snapshot = Some(snapshot.position);
        self.remove_old_snapshots(snapshot.position)
    }

    /// Returns a writer that writes snapshots on another thread, without blocking the log.
    pub fn snapshot_writer(&self) -> SnapshotWriter {
        self.snapshot_writer.clone()
    }

    /// Like [`save_snapshot`](Self::save_snapshot), for a snapshot that a [`SnapshotWriter`] has
    /// written. This only renames its file.
    pub fn save_prepared(&mut self, prepared: PreparedSnapshot) -> Result<(), WriteError> {
        self.sync()?;
        let position = prepared.position();
        if !Arc::ptr_eq(&self.disk, &prepared.disk) {
            return Err(self.outside_log(position));
        }
        if !self.lacks_snapshot(position)? {
            return Ok(());
        }
        let finished = snapshot::finish(&self.disk, &prepared.unfinished, position);
        self.done("finish", &snapshot::name(position), finished)?;
        self.note_snapshot(position, prepared.bytes());
        self.snapshot = Some(position);
        self.remove_old_snapshots(position)
    }

    /// The newest durable snapshot, read from its file and checked.
    pub fn latest_snapshot(&self) -> Result<Option<Snapshot>, ReadError> {
        let Some(file) = self.snapshot_file()? else {
            return Ok(None);
        };
        let read = file.read();
        if matches!(read, Err(ReadError::Corrupt { .. })) {
            self.damaged_snapshot.get_or_init(|| file.position);
        }
        read.map(Some)
    }

    /// The file of the newest durable snapshot, to be read on another thread.
    pub fn snapshot_file(&self) -> Result<Option<SnapshotFile>, ReadError> {
        self.check_readable()?;
        let Some(position) = self.snapshot else {
            return Ok(None);
        };
        let name = snapshot::name(position);
        let path = self.disk.path(&name);
        match self.disk.open(&name) {
            Ok(file) => Ok(Some(SnapshotFile {
                file,
                path,
                position,
            })),
            Err(source) => Err(ReadError::Io {
                doing: "open",
                path,
                source,
            }),
        }
    }

    /// Removes entries up to `through`, but never beyond the newest durable snapshot. Syncs all
    /// earlier writes.
    ///
    /// Removes whole segments, so some entries before `through` can stay.
    ///
    /// ```
    /// use quorate_clocks::NodeId;
    /// use quorate_raft_core::{Entry, Index, Membership, Payload, Persist, Position, Snapshot, Term};
    /// use quorate_raft_log::{Log, LogOptions};
    ///
    /// let directory = tempfile::tempdir()?;
    /// let (mut log, _) = Log::open(directory.path(), LogOptions::default())?;
    /// let position = |index| Position { term: Term(1), index: Index(index) };
    /// let entries = (1..=3).map(|index| Entry { position: position(index), payload: Payload::Empty });
    /// log.write(&Persist { entries: entries.collect(), ..Persist::default() })?;
    ///
    /// // The application has applied two entries.
    /// let membership = Membership::of_voters([NodeId(1), NodeId(2), NodeId(3)])?;
    /// log.save_snapshot(&Snapshot { position: position(2), membership, data: "x = 1".into() })?;
    /// log.purge(Index(2))?;
    ///
    /// drop(log);
    /// let (log, opened) = Log::open(directory.path(), LogOptions::default())?;
    /// assert_eq!(opened.snapshot.map(|snapshot| snapshot.position), Some(position(2)));
    /// assert_eq!(opened.recovered.last, Index(3));
    /// // The only segment is in use, so it stays.
    /// assert_eq!(log.entries(Index(1), Index(3), 1 << 20)?.len(), 3);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn purge(&mut self, through: Index) -> Result<(), WriteError> {
        // The index already shows the buffered writes. If one has overwritten entries, their
        // segment looks unneeded, but a crash could undo that write. So sync first.
        self.sync()?;
        while self.remove_oldest_segment(through)? {}
        Ok(())
    }

    /// Removes the oldest segment. Returns false if it is in use, or has entries after `through` or
    /// after the newest durable snapshot.
    pub(crate) fn remove_oldest_segment(&mut self, through: Index) -> Result<bool, WriteError> {
        debug_assert!(self.poison.is_none() && self.buffered_snapshot.is_none());
        // Invariant: each entry is in a segment or in a durable snapshot.
        let through = through.min(self.snapshot.unwrap_or_default().index);
        let oldest = self.segments.front().copied();
        let Some(oldest) = oldest.filter(|_| self.segments.len() > 1) else {
            return Ok(false);
        };
        // The hard state is safe, because the first record of each segment repeats it.
        if self.index.last_in(oldest.number) > through {
            return Ok(false);
        }
        let name = segment_name(oldest.number);
        let reuse =
            self.spares.has_room() && oldest.end <= self.options.segment_bytes.saturating_mul(2);
        if reuse {
            let spare = spare_name(oldest.number);
            let renamed = self.disk.rename(&name, &spare);
            self.done("rename", &name, renamed)?;
            self.spares.add(spare);
        } else {
            let removed = self.disk.remove(&name);
            self.done("remove", &name, removed)?;
        }
        // Sync after each segment, so that a crash cannot leave a gap in the numbers.
        let synced = self.disk.sync_names();
        self.done("sync the directory of", &name, synced)?;
        self.index.forget(oldest.number);
        self.segments.pop_front();
        debug_assert!(
            self.index.start().index <= self.snapshot_index(),
            "no snapshot has the removed entries"
        );
        Ok(true)
    }
}

/// # Inspect
impl Log {
    /// The term and the vote, durable or buffered.
    pub const fn hard_state(&self) -> HardState {
        self.hard_state
    }

    /// The last entry before the log. Only a snapshot contains it.
    pub const fn start(&self) -> Position {
        self.index.start()
    }

    /// The last entry, durable or buffered.
    pub fn last(&self) -> Position {
        self.index.last()
    }

    /// The maximum encoded size of one [`write`](Self::write), in bytes.
    pub const fn max_record_bytes(&self) -> usize {
        self.options.max_record_bytes
    }

    /// The directory.
    pub fn directory(&self) -> PathBuf {
        self.disk.path("")
    }

    /// The path of the active segment.
    pub fn last_file(&self) -> PathBuf {
        self.disk.path(&segment_name(self.segment().number))
    }

    /// Counters and the current size.
    pub fn stats(&self) -> LogStats {
        LogStats {
            segments: self.segments.len() as u64,
            log_bytes: self.segments.iter().map(|segment| segment.end).sum(),
            ..self.stats
        }
    }

    /// How many bytes of further records need neither a longer file nor a new segment.
    pub(crate) fn allocated_room(&self) -> u64 {
        if !self.has_end {
            // The next write begins a segment.
            return 0;
        }
        // A sync completes its last page with zeros, so only whole pages count.
        let pages = self.active.room - self.active.room % self.options.scaled(PAGE_BYTES);
        let segment = self.segment();
        let used = segment.end + self.buffer.len() as u64;
        let full = segment.full_bytes(&self.options);
        pages.min(full).saturating_sub(used)
    }

    /// Whether every write is durable.
    fn is_synced(&self) -> bool {
        self.poison.is_none() && self.buffer.is_empty() && self.buffered_snapshot.is_none()
    }

    fn segment(&self) -> Segment {
        debug_assert!(!self.segments.is_empty());
        self.segments.back().copied().unwrap_or_default()
    }

    fn snapshot_index(&self) -> Index {
        let newest = self.buffered_snapshot.or(self.snapshot);
        newest.map_or(Index::ZERO, |position| position.index)
    }

    /// Checks that a write continues the log. Returns the position before its first entry.
    fn check(&self, persist: &Persist) -> Result<Position, WriteError> {
        let refuse =
            |OutOfOrder { after, found, what }| WriteError::OutOfOrder { after, found, what };
        let newest = self.buffered_snapshot.or(self.snapshot).unwrap_or_default();
        if let Some(taken) = &persist.snapshot {
            let position = taken.position;
            if position.index <= newest.index {
                let what = "a newer snapshot exists";
                return Err(WriteError::OutOfOrder {
                    after: newest,
                    found: position,
                    what,
                });
            }
            return follow(position, &persist.entries)
                .map(|()| position)
                .map_err(refuse);
        }
        if let Some(first) = persist.entries.first()
            && first.position.index <= newest.index
        {
            let what = "it would replace an entry of a snapshot";
            return Err(WriteError::OutOfOrder {
                after: newest,
                found: first.position,
                what,
            });
        }
        self.index.check(&persist.entries).map_err(refuse)
    }

    fn begin_segment(&mut self) -> Result<(), WriteError> {
        debug_assert!(
            self.is_synced(),
            "only the last segment may have a torn end"
        );
        let opening = Opening {
            number: self.segment().number.saturating_add(1),
            sequence: self.sequence,
            hard_state: self.hard_state,
            last: self.index.last(),
        };
        let spare = self.spares.take();
        let begun = begin(&self.disk, opening, spare.as_deref());
        let (segment, active) = self.done("begin", &segment_name(opening.number), begun)?;
        self.segments.push_back(segment);
        self.active = active;
        self.has_end = true;
        self.sequence = self.sequence.saturating_add(1);
        self.batch = self.sequence;
        Ok(())
    }

    /// Whether a snapshot at `position` is newer than all others. Fails if the log does not have
    /// that position.
    fn lacks_snapshot(&self, position: Position) -> Result<bool, WriteError> {
        debug_assert!(
            self.is_synced(),
            "an own snapshot proves that its entries are durable"
        );
        if position.index <= self.snapshot_index() {
            return Ok(false);
        }
        if self.index.holds(position) {
            Ok(true)
        } else {
            Err(self.outside_log(position))
        }
    }

    fn outside_log(&self, position: Position) -> WriteError {
        WriteError::SnapshotOutsideLog {
            position,
            start: self.index.start(),
            last: self.index.last(),
        }
    }

    fn write_snapshot(&mut self, taken: &Snapshot, origin: Origin) -> Result<(), WriteError> {
        let name = snapshot::name(taken.position);
        let unfinished = format!("{name}{UNFINISHED_SUFFIX}");
        let written = snapshot::write(&self.disk, &unfinished, taken, origin)
            .and_then(|()| snapshot::finish(&self.disk, &unfinished, taken.position));
        self.done("write", &name, written)?;
        self.note_snapshot(taken.position, taken.data.len() as u64);
        Ok(())
    }

    fn note_snapshot(&mut self, position: Position, bytes: u64) {
        self.snapshots.retain(|&found| found != position);
        self.snapshots.push(position);
        self.stats.snapshots += 1;
        self.stats.written_bytes += bytes;
    }

    /// Does not sync the directory: if a removed file reappears after a crash, opening the log
    /// removes it.
    fn remove_old_snapshots(&mut self, newest: Position) -> Result<(), WriteError> {
        debug_assert!(self.is_synced() && self.snapshot == Some(newest));
        debug_assert!(self.snapshots.contains(&newest), "{newest} has no file");
        let damaged = self.damaged_snapshot.take();
        for old in std::mem::replace(&mut self.snapshots, vec![newest]) {
            if old != newest {
                let name = snapshot::name(old);
                let removed = if damaged == Some(old) {
                    self.disk.keep(std::slice::from_ref(&name)).map(drop)
                } else {
                    self.disk.remove(&name)
                };
                self.done("remove", &name, removed)?;
            }
        }
        Ok(())
    }

    /// Adds the file to an error of the operating system, and makes the log refuse further calls.
    pub(crate) fn done<T>(
        &mut self,
        doing: &'static str,
        name: &str,
        result: io::Result<T>,
    ) -> Result<T, WriteError> {
        result.map_err(|source| {
            let path = self.disk.path(name);
            let error = WriteError::Io {
                doing,
                path,
                source,
            };
            self.poison = Some(error.to_string());
            error
        })
    }

    pub(crate) fn check_health(&self) -> Result<(), WriteError> {
        match &self.poison {
            Some(first) => Err(WriteError::Poisoned {
                first: first.clone(),
            }),
            None => Ok(()),
        }
    }

    pub(crate) fn check_readable(&self) -> Result<(), ReadError> {
        match &self.poison {
            Some(first) => Err(ReadError::Poisoned {
                first: first.clone(),
            }),
            None => Ok(()),
        }
    }
}

impl fmt::Debug for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Log")
            .field("directory", &self.disk.path(""))
            .field("hard_state", &self.hard_state)
            .field("start", &self.index.start())
            .field("last", &self.index.last())
            .field("snapshot", &self.snapshot)
            .field("stats", &self.stats())
            .finish_non_exhaustive()
    }
}
