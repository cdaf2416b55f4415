//! The directory of a node: its lock, and the creation and the opening of its file.

use std::cell::OnceCell;
use std::fmt::Debug;
use std::io;
use std::path::Path;
use std::rc::Rc;

use quorate_raft_log::files::{FileSystem, Mode, OpenFile};
use redb::backends::FileBackend;
use redb::{Builder, Database, Error, StorageBackend};

pub(crate) const FILE: &str = "registers.redb";

/// The machine has all records in memory, so the cache only serves writes and searches. redb's
/// default is 1 GiB.
const CACHE_BYTES: usize = 64 << 20;

/// Where redb's header has the "god byte", according to the file format in redb's `docs/design.md`.
const FLAGS_OFFSET: u64 = 9;
/// The flag "recovery required": the last process did not close the file in order.
const LEFT_OPEN: u8 = 2;

const REWRITE_STEP_BYTES: usize = 256 << 10;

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
    open_checked(files, backend, &path).map_err(|error| match error {
        Error::Corrupted(what) => Error::Corrupted(format!(
            "the file is damaged ({what}). Replace this node by a new one with another id"
        )),
        other => other,
    })
}

/// Without the check, redb trusts a file that was closed in order. A changed bit could then undo a
/// promise.
fn open_checked(
    files: &dyn FileSystem,
    backend: Backend<impl StorageBackend>,
    path: &Path,
) -> Result<Database, Error> {
    let file = files.open(path, Mode::Write)?;
    // redb would begin a new database in an empty file, without the promises of this node.
    if file.size()? <= FLAGS_OFFSET {
        return Err(Error::Corrupted("it has no header".into()));
    }
    let mut flags = [0];
    file.read_exact_at(&mut flags, FLAGS_OFFSET)?;
    let mut builder = Builder::new();
    builder.set_cache_size(CACHE_BYTES);
    builder.set_check_integrity_on_open(true);
    let rewritten = Rc::new(OnceCell::new());
    // On Windows, redb's lock keeps this second handle out of the file.
    if cfg!(unix) && flags[0] & LEFT_OPEN != 0 {
        let rewritten = Rc::clone(&rewritten);
        // redb calls this when it has locked the file, and before it builds on the last commit.
        builder.set_repair_callback(move |repair| {
            if rewritten.get_or_init(|| rewrite(&*file)).is_err() {
                repair.abort();
            }
        });
    }
    let database = builder.create_with_backend(backend(files, path)?);
    drop(builder);
    Rc::into_inner(rewritten)
        .and_then(OnceCell::into_inner)
        .transpose()?;
    Ok(database?)
}

/// Makes all bytes durable that can be read.
///
/// After a failed sync, Linux keeps the bytes in its cache, but no later sync writes them. redb
/// would find their commit intact, and the next power failure would leave holes below all later
/// commits.
fn rewrite(file: &dyn OpenFile) -> io::Result<()> {
    let size = file.size()?;
    let mut buffer = vec![0; REWRITE_STEP_BYTES];
    for offset in (0..size).step_by(REWRITE_STEP_BYTES) {
        let part = &mut buffer[..(size - offset).min(REWRITE_STEP_BYTES as u64) as usize];
        file.read_exact_at(part, offset)?;
        file.write_all_at(part, offset)?;
    }
    file.sync()
}
