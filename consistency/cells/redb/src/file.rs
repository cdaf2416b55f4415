//! The redb database in its file: how it is created, checked, and opened again after a failure.

use std::borrow::Borrow;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf, absolute};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock};

use quorate_cells::{CellError, Source};
use redb::backends::FileBackend;
use redb::{Database, Error};

use crate::{checked, tables};

/// After an I/O error, redb refuses all work until the file is opened again. The next user of this
/// type does that.
pub(crate) struct CellFile {
    path: PathBuf,
    /// The file that `path` led to when it was first opened.
    id: FileId,
    /// `None` if the file could not be opened again.
    database: RwLock<Option<Database>>,
    has_failed: AtomicBool,
}

/// Tells two files apart on Unix. Elsewhere, all files have the same id.
#[derive(Default, PartialEq)]
struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    #[cfg(unix)]
    fn of(path: &Path) -> io::Result<Self> {
        use std::os::unix::fs::MetadataExt;

        let found = path.metadata()?;
        Ok(Self {
            device: found.dev(),
            inode: found.ino(),
        })
    }

    #[cfg(not(unix))]
    fn of(path: &Path) -> io::Result<Self> {
        path.metadata().map(|_| Self::default())
    }
}

impl CellFile {
    /// Opens the file at `path`, or creates it.
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        // The working directory may change before the file is opened again.
        let path = absolute(path)?;
        if !is_taken(&path) {
            create(&path)?;
        }
        // Also accepts an empty file, and a symbolic link without a target.
        if !path.try_exists()? || path.metadata()?.len() == 0 {
            create_private(&path)?;
            Database::create(&path)?;
        }
        let database = open_checked(&path)?;
        // Also if the file exists: this sync may have failed in the process that created it.
        sync_directory(path.canonicalize()?.parent().unwrap_or(&path))?;
        tables::create(&database)?;
        Ok(Self {
            id: FileId::of(&path)?,
            path,
            database: RwLock::new(Some(database)),
            has_failed: AtomicBool::new(false),
        })
    }

    /// Runs `work`, which must end its transactions.
    pub(crate) fn with<T>(
        &self,
        work: impl FnOnce(&Database) -> Result<T, Error>,
    ) -> Result<T, Error> {
        if self.has_failed.load(Ordering::Relaxed) {
            self.reopen()?;
        }
        let database = self.database.read().unwrap_or_else(PoisonError::into_inner);
        let result = work(database.as_ref().ok_or(Error::PreviousIo)?);
        // The lock is still held, so the mark belongs to the database that has failed.
        result.inspect_err(|_| self.has_failed.store(true, Ordering::Relaxed))
    }

    /// Writes to a deleted or replaced file succeed, and are lost when it is closed.
    pub(crate) fn check_name(&self) -> io::Result<()> {
        if self.path.try_exists()? && FileId::of(&self.path)? == self.id {
            return Ok(());
        }
        let what = format!(
            "{} was deleted or moved, or another file has replaced it; put it back, and open it \
             again",
            self.path.display()
        );
        Err(io::Error::new(ErrorKind::NotFound, what))
    }

    fn reopen(&self) -> Result<(), Error> {
        let database = self.database.write();
        let mut database = database.unwrap_or_else(PoisonError::into_inner);
        // Another thread may have been faster.
        if self.has_failed.load(Ordering::Relaxed) {
            self.check_name()?;
            // Frees redb's lock on the file.
            *database = None;
            *database = Some(open_checked(&self.path)?);
            self.has_failed.store(false, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// The error for a call that has written nothing.
pub(crate) fn not_done(error: impl Borrow<Error> + Into<Source>) -> CellError {
    use ErrorKind::{NotFound, PermissionDenied, ReadOnlyFilesystem};
    match error.borrow() {
        Error::Io(io) if matches!(io.kind(), NotFound | PermissionDenied | ReadOnlyFilesystem) => {
            CellError::permanent(error, "The file must exist, and allow writes")
        }
        _ => CellError::NotDone(error.into()),
    }
}

fn open_checked(path: &Path) -> Result<Database, Error> {
    let file = || File::options().read(true).write(true).open(path);
    let advice = "Check the disk, and move the file away to start without its cells";
    checked::open(|| file().map(FileBackend::new), advice)
}

/// Unlike `Path::exists`, this counts a symbolic link without a target. A rename would replace the
/// link.
fn is_taken(path: &Path) -> bool {
    path.symlink_metadata().is_ok()
}

/// redb cannot open a file whose creation was interrupted. So a new file has another name until it
/// is complete.
fn create(path: &Path) -> Result<(), Error> {
    let [lock_path, unfinished] = [".creating", ".unfinished"].map(|ending| {
        let mut name = path.as_os_str().to_owned();
        name.push(ending);
        name
    });
    // The lock keeps the rename from replacing the file of another process that was faster. A hard
    // link would do that without a lock, but some file systems have none.
    let lock = create_private(lock_path.as_ref())?;
    lock.lock().or_else(ignore_unsupported)?;
    if !is_taken(path) {
        // Empties what an interrupted creation has left.
        create_private(unfinished.as_ref())?.set_len(0)?;
        tables::create(&Database::create(&unfinished)?)?;
        fs::rename(&unfinished, path)?;
    }
    // Once the file exists, nobody needs the lock. Another process may have removed it first.
    let _ = fs::remove_file(&lock_path);
    Ok(())
}

/// An existing file keeps its content and its permissions.
fn create_private(path: &Path) -> io::Result<File> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    options.write(true).create(true).truncate(false).open(path)
}

#[cfg(not(windows))]
fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// A copy of `sync_directory` in `quorate-raft-log`, on which this crate must not depend. NTFS
/// syncs a directory. Other file systems may refuse, which is no error.
#[cfg(windows)]
fn sync_directory(path: &Path) -> io::Result<()> {
    use std::os::windows::fs::OpenOptionsExt;

    /// Lets `CreateFileW` open a directory.
    const FILE_FLAG_BACKUP_SEMANTICS: u32 = 0x0200_0000;
    /// `ERROR_INVALID_FUNCTION`, `ERROR_ACCESS_DENIED`, `ERROR_NOT_SUPPORTED` and
    /// `ERROR_INVALID_PARAMETER`.
    const REFUSALS: [i32; 4] = [1, 5, 50, 87];

    let mut options = File::options();
    // A flush needs write access.
    options.write(true).custom_flags(FILE_FLAG_BACKUP_SEMANTICS);
    match options.open(path).and_then(|opened| opened.sync_all()) {
        Err(error) if REFUSALS.map(Some).contains(&error.raw_os_error()) => Ok(()),
        synced => synced,
    }
}

/// redb also works where files have no locks.
fn ignore_unsupported(error: io::Error) -> io::Result<()> {
    match error.kind() {
        ErrorKind::Unsupported => Ok(()),
        _ => Err(error),
    }
}
