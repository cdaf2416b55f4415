//! A state of `Member` in SQLite, as in the example `sqlite_bank`. hiqlite runs the same SQL.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_raft::{App, Note, Rest, StoreError, Stored};
use rusqlite::backup::{Backup, StepResult};
use rusqlite::{Connection, Params};

use super::member::State;

pub const CREATE: &str = "CREATE TABLE IF NOT EXISTS pairs (key INTEGER PRIMARY KEY, value BLOB)";
pub const PUT: &str = "INSERT INTO pairs VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
pub const GET: &str = "SELECT value FROM pairs WHERE key = ?1";

const FILE: &str = "pairs.db";
/// Checkpoints are as frequent as those of hiqlite.
const OPEN: &str = "
    PRAGMA journal_mode = WAL;
    PRAGMA synchronous = NORMAL;
    PRAGMA wal_autocheckpoint = 4000;
    CREATE TABLE IF NOT EXISTS notes (number INTEGER PRIMARY KEY, bytes BLOB NOT NULL);
";
const SYNC: &str =
    "PRAGMA synchronous = FULL; PRAGMA user_version = 1; PRAGMA synchronous = NORMAL";

pub struct Table {
    database: Connection,
    path: PathBuf,
}

impl Table {
    fn in_transaction(&self, sql: &str, values: impl Params) -> Result<(), StoreError> {
        if self.database.is_autocommit() {
            self.database.prepare_cached("BEGIN")?.execute([])?;
        }
        self.database.prepare_cached(sql)?.execute(values)?;
        Ok(())
    }
}

impl App for Table {
    type Command = (u64, Bytes);
    type Response = ();

    fn apply(&mut self, (key, value): (u64, Bytes)) -> Result<(), StoreError> {
        self.in_transaction(PUT, (key as i64, &*value))
    }
}

impl State for Table {
    fn get(&self, key: u64) -> anyhow::Result<Bytes> {
        let mut select = self.database.prepare_cached(GET)?;
        let value: Vec<u8> = select.query_row([key as i64], |row| row.get(0))?;
        Ok(value.into())
    }
}

impl Stored for Table {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        let path = directory.join(FILE);
        let database = Connection::open(&path)?;
        database.execute_batch(OPEN)?;
        database.execute_batch(CREATE)?;
        Ok(Self { database, path })
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        let mut select = self
            .database
            .prepare("SELECT bytes FROM notes ORDER BY number")?;
        let notes = select.query_map([], |row| row.get(0))?;
        Ok(notes.collect::<Result<_, _>>()?)
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        if note.number == 0 {
            self.in_transaction("DELETE FROM notes", [])?;
        }
        let row = (note.number as i64, note.bytes);
        self.in_transaction("INSERT INTO notes VALUES (?1, ?2)", row)?;
        self.in_transaction("COMMIT", [])?;
        if note.must_sync {
            self.database.execute_batch(SYNC)?;
        }
        Ok(())
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        let view = Connection::open(&self.path)?;
        view.execute_batch("BEGIN; SELECT count(*) FROM notes;")?;
        let path = directory.join(FILE);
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
