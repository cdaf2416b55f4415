//! The directory of a node: its lock, and the creation and the opening of its file.

use std::fmt::Debug;
use std::io;
use std::path::Path;

use quorate_cells_redb::checked;
use quorate_raft_log::files::{FileSystem, Mode};
use redb::backends::FileBackend;
use redb::{Builder, Database, Error, StorageBackend};

pub(crate) const FILE: &str = "registers.redb";

/// The advice for all damage. Nothing bounds the promises that a damaged store has lost.
pub(crate) const REPLACE: &str = "Replace this node by a new one with another id";

/// Opens an existing file for redb.
pub(crate) type Backend<B> = fn(&dyn FileSystem, &Path) -> io::Result<B>;

/// redb's own backend, whose locks keep other programs that use redb out of the file.
#[allow(clippy::disallowed_types, reason = "opens a real file")]
pub(crate) fn system_backend(_: &dyn FileSystem, path: &Path) -> io::Result<FileBackend> {
    let file = std::fs::File::options().read(true).write(true).open(path)?;
    Ok(FileBackend::new(file))
}

/// Creates the directory durably if it does not exist. Keeps other processes out of it, until the
/// result is dropped.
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
        // redb cannot open a file whose creation was interrupted, so the file gets its name when it
        // is complete.
        let unfinished = directory.join("unfinished");
        files.open(&unfinished, Mode::Create)?;
        drop(Builder::new().create_with_backend(backend(files, &unfinished)?)?);
        files.rename(&unfinished, &path)?;
    }
    // Also if the file exists: an earlier process may have died before this sync. The file `disk`
    // must never exist without this one.
    files.sync_directory(directory)?;
    checked::open(|| backend(files, &path), REPLACE)
}
