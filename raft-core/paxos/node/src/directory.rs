//! The directory of a node: its lock, and the creation of its file.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use quorate_raft_log::files::{FileSystem, Mode};
use redb::backends::FileBackend;
use redb::{Builder, Database, Error, StorageBackend};

pub(crate) const FILE: &str = "registers.redb";

/// The machine has all records in memory, so the cache only serves writes and searches. redb's default is 1 GiB.
const CACHE_BYTES: usize = 64 << 20;

/// Opens an existing file for redb.
pub(crate) type Backend<B> = fn(&dyn FileSystem, &Path) -> io::Result<B>;

/// redb's own backend, whose locks keep other programs that use redb out of the file.
#[allow(clippy::disallowed_types, reason = "opens a real file")]
pub(crate) fn system_backend(_: &dyn FileSystem, path: &Path) -> io::Result<FileBackend> {
    let file = std::fs::File::options().read(true).write(true).open(path)?;
    Ok(FileBackend::new(file))
}

/// Creates the directory durably if it does not exist. Keeps other processes out of it, until the result is dropped.
pub(crate) fn lock(
    files: &(dyn FileSystem + 'static),
    directory: &Path,
) -> io::Result<Box<dyn Debug + Send + Sync>> {
    files.establish(directory)?;
    files.lock(&directory.join("lock")).map_err(|error| {
        if error.kind() == io::ErrorKind::WouldBlock {
            io::Error::other("another process has it open")
        } else {
            error
        }
    })
}

/// Opens the file in a locked directory. Creates the file if it does not exist.
pub(crate) fn open(
    files: &dyn FileSystem,
    backend: Backend<impl StorageBackend>,
    directory: &Path,
) -> Result<Database, Error> {
    let path = directory.join(FILE);
    if files.kind(&path)?.is_none() {
        // redb cannot open a file whose creation was interrupted, so the file gets its name when it is complete.
        let unfinished = directory.join("unfinished");
        files.open(&unfinished, Mode::Create)?;
        drop(Builder::new().create_with_backend(backend(files, &unfinished)?)?);
        files.rename(&unfinished, &path)?;
    }
    // Also if the file exists: an earlier process may have died before this sync.
    files.sync_directory(directory)?;
    open_checked(backend(files, &path)?).map_err(|error| match error {
        Error::Corrupted(what) => Error::Corrupted(format!(
            "the file is damaged ({what}). Replace this node by a new one with another id"
        )),
        other => other,
    })
}

/// Without the check, redb trusts a file that was closed in order. A changed bit could then undo a promise.
fn open_checked(file: impl StorageBackend) -> Result<Database, Error> {
    // redb would begin a new database, without the promises of this node.
    if file.len()? == 0 {
        return Err(Error::Corrupted("it is empty".into()));
    }
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder.set_check_integrity_on_open(true);
    Ok(builder.create_with_backend(file)?)
}
