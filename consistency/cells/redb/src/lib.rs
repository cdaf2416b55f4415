// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//!
#![doc = include_str!("../README.md")]
//!
//! ## When the disk fails
//!
//! - `open` reads the whole file and verifies redb's checksums, so a start takes longer as the file
//!   grows. It refuses a damaged file. Damage that happens while the file is open is not noticed
//!   until the next `open`, and can be returned or copied before.
//! - After a crash, damage in the newest commit looks like an interrupted write, and redb goes back
//!   to the commit before it. That [loses writes][lost writes], as does a file from a backup.
//! - An I/O error, such as a full disk, fails the calls that are under way. The next call opens and
//!   checks the file again.
//! - After such an error or a crash, the whole file is also written once more, except on Windows: a
//!   failed fsync can leave data only in the cache of the operating system. That fills the holes of
//!   the file, as far as there is room.
//! - If the file is deleted or moved, or on Unix replaced, calls fail from the next write on. For
//!   `open`, a missing or empty file is a new one.
//! - While the disk hangs, calls wait, and so does the drop of the last clone. At most 1,280 writes
//!   are queued. A read that needs the disk keeps one of tokio's blocking threads, also after its
//!   caller has given up.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "writes to a file, in a thread of its own"
)]

#[doc(hidden)]
pub mod checked;
mod clock;
mod file;
mod tables;
mod writer;

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};

use quorate_cells::{
    BoxFuture, CellError, CellStore, ListCells, Page, Seen, Swap, Swapped, check_key,
};
use quorate_clocks::WallTime;
use redb::{ReadTransaction, ReadableDatabase};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;

use clock::Clock;
use file::CellFile;
use writer::Request;

/// How many writes may wait. Further ones wait for their turn in the queue.
const MAX_WAITING: usize = 1_024;

/// Cells in a file of this machine. Clones share the file.
///
/// A write is on the disk before it is reported as done. Writes that come together share one flush
/// of the disk.
#[derive(Clone)]
pub struct RedbCells {
    file: Arc<OpenFile>,
}

struct OpenFile {
    database: Arc<CellFile>,
    clock: Clock,
    writer: Option<(mpsc::Sender<Request>, JoinHandle<()>)>,
}

impl RedbCells {
    /// The largest value of a cell.
    pub const MAX_VALUE_BYTES: usize = 4 << 20;

    /// Opens the file at `path`, or creates it. Reads the whole file to check it, and blocks
    /// meanwhile. On Unix, only its owner can read a new file.
    ///
    /// # Errors
    ///
    /// Fails if the file is already open, in this process or in another one, if it is damaged, or
    /// if it is something else than a file of cells.
    pub fn open(path: impl AsRef<Path>) -> io::Result<Self> {
        let path = path.as_ref();
        let database = CellFile::open(path).map_err(|error| {
            io::Error::other(format!("cannot open {}: {error}", path.display()))
        })?;
        let clock = Clock::new();
        let database = Arc::new(database);
        let (requests, waiting) = mpsc::channel(MAX_WAITING);
        let writer = thread::Builder::new().name("cells-writer".into()).spawn({
            let database = database.clone();
            move || writer::run(&database, clock, waiting)
        })?;
        let file = OpenFile {
            database,
            clock,
            writer: Some((requests, writer)),
        };
        Ok(Self { file: file.into() })
    }

    async fn load_cell(&self, key: &[u8]) -> Result<Seen, CellError> {
        check_key(key)?;
        let key = key.to_vec();
        self.read(move |transaction, time| {
            let entry = tables::load(transaction, &key, time)?;
            let time = Some(time);
            Ok(Seen { entry, time })
        })
        .await
    }

    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&ReadTransaction, WallTime) -> Result<T, redb::Error> + Send + 'static,
    ) -> Result<T, CellError> {
        let file = self.file.clone();
        let read = move || {
            file.database.with(|database| {
                let time = file.clock.now();
                read(&database.begin_read()?, time)
            })
        };
        let read = spawn_blocking(read).await;
        let read = read.map_err(|error| CellError::NotDone(error.into()))?;
        read.map_err(file::not_done)
    }

    async fn swap_cell(&self, swap: &Swap) -> Result<Swapped, CellError> {
        swap.check(Self::MAX_VALUE_BYTES)?;
        let (answer, answered) = oneshot::channel();
        let swap = swap.clone();
        let (requests, _) = self.file.writer.as_ref().expect("it runs until the drop");
        let sent = requests.send(Request { swap, answer }).await;
        sent.map_err(|_| CellError::NotDone("the writing thread has panicked".into()))?;
        answered
            .await
            .unwrap_or_else(|lost| Err(CellError::Unknown(lost.into())))
    }
}

impl CellStore for RedbCells {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        Box::pin(self.load_cell(key))
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(self.swap_cell(swap))
    }
}

impl ListCells for RedbCells {
    fn list<'a>(
        &'a self,
        prefix: &'a [u8],
        cursor: Option<&'a [u8]>,
    ) -> BoxFuture<'a, Result<Page, CellError>> {
        let (from, below) = Page::range(prefix, cursor);
        Box::pin(self.read(move |transaction, time| tables::list(transaction, &from, &below, time)))
    }
}

impl fmt::Debug for RedbCells {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RedbCells").finish_non_exhaustive()
    }
}

/// Waits for the writer, so that the file can be opened again at once.
impl Drop for OpenFile {
    fn drop(&mut self) {
        if let Some((requests, writer)) = self.writer.take() {
            drop(requests);
            let _ = writer.join();
        }
    }
}
