//! What each replicated state in SQLite needs. Copy this file into your program.

use std::path::{Path, PathBuf};

use quorate_raft::{Note, Rest, StoreError};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, Params};

/// With these settings, a crash can lose the newest transactions. Then the member applies their
/// commands again.
///
/// All commands wait while SQLite runs a checkpoint. With 100 pages instead of the default 1,000,
/// these pauses are shorter, at the cost of more syncs.
const OPEN: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    PRAGMA wal_autocheckpoint = 100;
    CREATE TABLE IF NOT EXISTS notes (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
";

/// A sync of this transaction makes all earlier ones durable. The level cannot change inside a
/// transaction.
const SYNC: &str = "
    PRAGMA synchronous = FULL;
    PRAGMA user_version = 1;
    PRAGMA synchronous = NORMAL;
";

/// One file in the directory of a state.
pub struct Database {
    pub connection: Connection,
    path: PathBuf,
}

impl Database {
    /// Opens or creates the file, and runs the statements of `schema`.
    pub fn open(path: PathBuf, schema: &str) -> Result<Self, StoreError> {
        let connection = Connection::open(&path)?;
        connection.execute_batch(OPEN)?;
        connection.execute_batch(schema)?;
        Ok(Self { connection, path })
    }

    /// Begins a transaction, unless one is open.
    pub fn transaction(&self) -> rusqlite::Result<&Connection> {
        if self.connection.is_autocommit() {
            self.connection.prepare_cached("BEGIN")?.execute([])?;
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
        self.execute("COMMIT", [])?;
        if note.must_sync { self.sync() } else { Ok(()) }
    }

    /// Makes all committed transactions durable.
    pub fn sync(&self) -> Result<(), StoreError> {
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
