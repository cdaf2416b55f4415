//! What each replicated state in SQLite needs. Copy this file into your program.

use std::cell::Cell;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};

use quorate_raft::{Note, Rest, StoreError};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, Params};

/// With these settings, a crash can lose the newest transactions. Then the member applies their
/// commands again.
const OPEN: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    PRAGMA wal_autocheckpoint = 0;
    CREATE TABLE IF NOT EXISTS notes (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
";

/// A sync of this transaction makes all earlier ones durable. The level cannot change inside a
/// transaction.
const SYNC: &str = "
    PRAGMA synchronous = FULL;
    PRAGMA user_version = 1;
    PRAGMA synchronous = NORMAL;
";

/// A checkpoint copies pages from the write-ahead log (WAL) to the database. A thread runs one
/// after this many transactions, which keeps the pauses short. A heavy load has large transactions,
/// and so gets few and large checkpoints, which need less of the disk's time.
pub const STEP_TRANSACTIONS: u32 = 128;

/// SQLite reuses the WAL only after a checkpoint during which nothing was written. So at this size,
/// commands wait while the remaining pages are copied.
const FULL_PAGES: i64 = 4_000;

/// At this size, commands also wait for the thread. The WAL exceeds it by at most one transaction,
/// unless a reader such as [`Database::copy`] still needs its pages.
pub const MAX_PAGES: i64 = 2 * FULL_PAGES;

/// One file in the directory of a state.
pub struct Database {
    pub connection: Connection,
    path: PathBuf,
    /// Since the last checkpoint began.
    transactions: Cell<u32>,
    checkpoint: Cell<Option<JoinHandle<Result<(), StoreError>>>>,
    /// For the thread. Closing the file releases SQLite's locks on it, so it is dropped last.
    handles: Arc<Mutex<(Connection, File)>>,
}

impl Database {
    /// Opens or creates the file, and runs the statements of `schema`.
    pub fn open(path: PathBuf, schema: &str) -> Result<Self, StoreError> {
        if rusqlite::version_number() < 3_051_003 {
            // See https://sqlite.org/wal.html#the_wal_reset_bug.
            return Err("this SQLite can lose writes in a checkpoint; use 3.51.3 or newer".into());
        }
        let connection = Connection::open(&path)?;
        connection.execute_batch(OPEN)?;
        connection.execute_batch(schema)?;
        let file = File::options().write(true).open(&path)?;
        Ok(Self {
            connection,
            transactions: Cell::new(0),
            checkpoint: Cell::new(None),
            handles: Arc::new(Mutex::new((Connection::open(&path)?, file))),
            path,
        })
    }

    /// Begins a transaction, unless one is open. End it with [`commit`](Self::commit) or
    /// [`end_transaction`](Self::end_transaction), because only they run checkpoints.
    pub fn transaction(&self) -> rusqlite::Result<&Connection> {
        if self.connection.is_autocommit() {
            // Only this kind waits if a checkpoint holds the write lock for a moment.
            let mut begin = self.connection.prepare_cached("BEGIN IMMEDIATE")?;
            begin.execute([])?;
        }
        Ok(&self.connection)
    }

    /// Runs a statement in the transaction.
    pub fn execute(&self, sql: &str, values: impl Params) -> Result<(), StoreError> {
        self.transaction()?.prepare_cached(sql)?.execute(values)?;
        Ok(())
    }

    /// For `Stored::notes`.
    pub fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let sql = "SELECT bytes FROM notes ORDER BY number";
        let mut select = self.connection.prepare(sql)?;
        let notes = select.query_map([], |row| row.get(0))?;
        Ok(notes.collect::<Result<_, _>>()?)
    }

    /// For `Stored::commit`.
    pub fn commit(&self, note: Note<'_>) -> Result<(), StoreError> {
        if note.number == 0 {
            self.execute("DELETE FROM notes", [])?;
        }
        let row = (note.number as i64, note.bytes);
        self.execute("INSERT INTO notes VALUES (?1, ?2)", row)?;
        self.end_transaction()?;
        if note.must_sync { self.sync() } else { Ok(()) }
    }

    /// Commits without a note, and begins a checkpoint if one is due. Also fails if an earlier
    /// checkpoint has failed.
    pub fn end_transaction(&self) -> Result<(), StoreError> {
        self.execute("COMMIT", [])?;
        self.transactions.update(|count| count.saturating_add(1));
        let size = "PRAGMA wal_checkpoint(NOOP)";
        let pages: i64 = self.connection.query_row(size, [], |row| row.get(1))?;
        let running = self.checkpoint.take();
        let is_busy = running.as_ref().is_some_and(|it| !it.is_finished());
        self.checkpoint.set(running);
        if is_busy && pages < MAX_PAGES {
            return Ok(());
        }
        self.finish_checkpoint()?;
        if pages >= FULL_PAGES {
            self.transactions.set(0);
            self.connection.execute_batch("PRAGMA wal_checkpoint")?;
        } else if self.transactions.get() >= STEP_TRANSACTIONS {
            self.transactions.set(0);
            self.begin_checkpoint()?;
        }
        Ok(())
    }

    fn begin_checkpoint(&self) -> Result<(), StoreError> {
        let handles = Arc::clone(&self.handles);
        let thread = thread::Builder::new().spawn(move || {
            let (connection, file) = &*handles.lock().map_err(|_| "a checkpoint panicked")?;
            connection.execute_batch("PRAGMA wal_checkpoint")?;
            // SQLite would leave this sync to the last checkpoint, for which commands wait.
            Ok(file.sync_data()?)
        })?;
        self.checkpoint.set(Some(thread));
        Ok(())
    }

    fn finish_checkpoint(&self) -> Result<(), StoreError> {
        let result = self.checkpoint.take().map_or(Ok(Ok(())), JoinHandle::join);
        result.map_err(|_| "a checkpoint panicked")?
    }

    /// Makes all committed transactions durable.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.finish_checkpoint()?;
        Ok(self.connection.execute_batch(SYNC)?)
    }

    /// Do not copy the file itself: the newest rows are in a second one, the write-ahead log.
    pub fn copy(&self, directory: &Path) -> Result<Rest, StoreError> {
        // From its first read on, this transaction sees no later changes.
        let view = Connection::open(&self.path)?;
        view.execute_batch("BEGIN; SELECT count(*) FROM notes;")?;
        let path = directory.join(self.path.file_name().ok_or("the path names no file")?);
        Ok(Rest::new(move |pace| {
            let mut copy = Connection::open(path)?;
            let backup = Backup::new(&view, &mut copy)?;
            while backup.step(256)? != StepResult::Done {
                pace.wrote(256 * 4_096)?;
            }
            Ok(())
        }))
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if let Err(error) = self.finish_checkpoint() {
            eprintln!("a checkpoint of {} failed: {error}", self.path.display());
        }
    }
}
