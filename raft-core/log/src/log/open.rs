//! Locks a directory, and makes a log of what the recovery finds there.

use std::path::Path;
use std::sync::{Arc, OnceLock};

use bytes::BytesMut;

use crate::disk::LockedDirectory;
use crate::files::{FileSystem, System};
use crate::recovered::recovered;
use crate::recovery::{Visitor, recover};
use crate::spares::Spares;
use crate::{Log, LogOptions, LogStats, OpenError, Opened, SnapshotWriter, directories};

/// # Open
impl Log {
    /// Opens the log in `directory` and locks it. Creates the directory and its parents if they do
    /// not exist.
    ///
    /// Reads and checks the whole log. A torn end is removed and reported. Damage is an error, and
    /// leaves the files unchanged: see [`repair`](Self::repair).
    pub fn open(directory: &Path, options: LogOptions) -> Result<(Self, Opened), OpenError> {
        Self::open_in(Arc::new(System), directory, options)
    }

    /// Like [`open`](Self::open), on the given file system.
    #[doc(hidden)]
    pub fn open_in(
        files: Arc<dyn FileSystem>,
        directory: &Path,
        options: LogOptions,
    ) -> Result<(Self, Opened), OpenError> {
        Self::open_locked(Self::lock(files, directory, &options)?, options)
    }

    pub(crate) fn lock(
        files: Arc<dyn FileSystem>,
        directory: &Path,
        options: &LogOptions,
    ) -> Result<Arc<LockedDirectory>, OpenError> {
        if options.must_exist && directories::is_bare(&*files, directory) {
            // Check this before the directory and its lock file are created.
            let path = directory.to_path_buf();
            return Err(OpenError::Missing { path });
        }
        LockedDirectory::lock(files, directory).map(Arc::new)
    }

    pub(crate) fn open_locked(
        disk: Arc<LockedDirectory>,
        options: LogOptions,
    ) -> Result<(Self, Opened), OpenError> {
        Self::open_visiting(disk, options, &mut |_, _, _| {})
    }

    pub(crate) fn open_visiting(
        disk: Arc<LockedDirectory>,
        options: LogOptions,
        visit: Visitor<'_>,
    ) -> Result<(Self, Opened), OpenError> {
        let options = options.bounded();
        let recovery = recover(&disk, &options, visit)?;
        let snapshot = recovery.snapshot.as_ref().map(|found| found.position);
        let opened = Opened {
            recovered: recovered(
                recovery.hard_state,
                recovery.snapshot.as_ref(),
                &recovery.index,
                recovery.tail,
            ),
            snapshot: recovery.snapshot,
            torn_bytes: recovery.torn_bytes,
            damaged_snapshots: recovery.damaged_snapshots,
        };
        let log = Self {
            end: recovery.end,
            has_end: recovery.has_end,
            has_promise: false,
            repaired: None,
            snapshot_writer: SnapshotWriter::new(Arc::clone(&disk)),
            disk,
            options,
            owner: recovery.owner,
            disk_record: recovery.disk_record,
            hard_state: recovery.hard_state,
            index: recovery.index,
            snapshot,
            buffered_snapshot: None,
            snapshots: recovery.snapshots,
            damaged_snapshot: OnceLock::new(),
            segments: recovery.segments,
            active: recovery.active,
            spares: Spares::new(recovery.spares),
            kept: recovery.kept,
            buffer: BytesMut::new(),
            sequence: recovery.sequence,
            batch: recovery.sequence,
            poison: None,
            stats: LogStats::default(),
        };
        Ok((log, opened))
    }
}
