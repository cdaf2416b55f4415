//! Writing and reading snapshots on other threads.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use quorate_raft_core::{Position, Snapshot};

use crate::disk::LockedDirectory;
use crate::files::OpenFile;
use crate::format::UNFINISHED_SUFFIX;
use crate::snapshot::{self, Origin};
use crate::{ReadError, WriteError};

/// Writes snapshots on another thread, without blocking the [`Log`](crate::Log).
///
/// It keeps the directory locked until it is dropped.
///
/// ```
/// use std::thread;
///
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{Entry, Index, Membership, Payload, Persist, Position, Snapshot, Term};
/// use quorate_raft_log::{Log, LogOptions};
///
/// let directory = tempfile::tempdir()?;
/// let (mut log, _) = Log::open(directory.path(), LogOptions::default())?;
/// let position = Position { term: Term(1), index: Index(1) };
/// let entries = vec![Entry { position, payload: Payload::Empty }].into();
/// log.write(&Persist { entries, ..Persist::default() })?;
///
/// let membership = Membership::of_voters([NodeId(1)])?;
/// let taken = Snapshot { position, membership, data: vec![7; 1 << 20].into() };
/// let writer = log.snapshot_writer();
/// let writing = thread::spawn(move || writer.write(&taken));
/// log.sync()?;
/// if let Ok(prepared) = writing.join() {
///     log.save_prepared(prepared?)?;
/// }
/// assert_eq!(log.latest_snapshot()?.map(|newest| newest.position), Some(position));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct SnapshotWriter {
    disk: Arc<LockedDirectory>,
    /// Number of snapshots begun. It makes the names of unfinished files unique.
    begun: Arc<AtomicU64>,
}

impl SnapshotWriter {
    pub(crate) fn new(disk: Arc<LockedDirectory>) -> Self {
        Self {
            disk,
            begun: Arc::default(),
        }
    }

    /// Writes and syncs a snapshot that this member has taken. Pass the result to
    /// [`Log::save_prepared`](crate::Log::save_prepared) to save it.
    ///
    /// Fails if the disk fails or is full. The log can still be used after an error.
    pub fn write(&self, snapshot: &Snapshot) -> Result<PreparedSnapshot, WriteError> {
        let number = self.begun.fetch_add(1, Ordering::Relaxed);
        let name = snapshot::name(snapshot.position);
        // Created before the file, so that dropping it after an error removes the unfinished file.
        let prepared = PreparedSnapshot {
            disk: Arc::clone(&self.disk),
            unfinished: format!("{name}.{number}{UNFINISHED_SUFFIX}"),
            position: snapshot.position,
            bytes: snapshot.data.len() as u64,
        };
        match snapshot::write(&self.disk, &prepared.unfinished, snapshot, Origin::Own) {
            Ok(()) => Ok(prepared),
            Err(source) => Err(WriteError::Io {
                doing: "write",
                path: self.disk.path(&prepared.unfinished),
                source,
            }),
        }
    }
}

/// A durable file with a snapshot, for [`Log::save_prepared`](crate::Log::save_prepared).
///
/// Dropping it removes the file. So does opening the log after a crash.
#[derive(Debug)]
#[must_use = "dropping the snapshot removes its file; pass it to `save_prepared`"]
pub struct PreparedSnapshot {
    pub(crate) disk: Arc<LockedDirectory>,
    pub(crate) unfinished: String,
    position: Position,
    bytes: u64,
}

impl PreparedSnapshot {
    /// The position of the last entry in the snapshot.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// The length of the data.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for PreparedSnapshot {
    fn drop(&mut self) {
        // Fails if the log has renamed the file. If it stays for another reason, opening the log
        // removes it.
        let _ = self.disk.remove(&self.unfinished);
    }
}

/// The open file of a snapshot. It can be read on any thread, even after a newer snapshot has
/// replaced it.
#[derive(Debug)]
pub struct SnapshotFile {
    pub(crate) file: Box<dyn OpenFile>,
    pub(crate) path: PathBuf,
    pub(crate) position: Position,
}

impl SnapshotFile {
    /// The position of the last entry in the snapshot.
    pub const fn position(&self) -> Position {
        self.position
    }

    /// Reads and checks the snapshot.
    pub fn read(&self) -> Result<Snapshot, ReadError> {
        snapshot::read_file(&*self.file, self.position).map_err(|bad| bad.at(self.path.clone()))
    }
}
