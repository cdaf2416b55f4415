//! A state of `Member` in SQLite, as in the example `sqlite_bank`. hiqlite runs the same SQL.

// The package of the recipes links another version of SQLite.
#[path = "../../../../../raft-core/recipes/src/sqlite.rs"]
mod database;

use std::path::Path;

use bytes::Bytes;
use quorate_raft::{App, Note, Rest, StoreError, Stored};

use self::database::Database;
use super::member::State;

pub const CREATE: &str = "CREATE TABLE IF NOT EXISTS pairs (key INTEGER PRIMARY KEY, value BLOB)";
pub const PUT: &str = "INSERT INTO pairs VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
pub const GET: &str = "SELECT value FROM pairs WHERE key = ?1";

pub struct Table(Database);

impl App for Table {
    type Command = (u64, Bytes);
    type Response = ();

    fn apply(&mut self, (key, value): (u64, Bytes)) -> Result<(), StoreError> {
        self.0.execute(PUT, (key as i64, &*value))
    }
}

impl State for Table {
    fn get(&self, key: u64) -> anyhow::Result<Bytes> {
        let mut select = self.0.connection.prepare_cached(GET)?;
        let value: Vec<u8> = select.query_row([key as i64], |row| row.get(0))?;
        Ok(value.into())
    }
}

impl Stored for Table {
    fn open(directory: &Path) -> Result<Self, StoreError> {
        Database::open(directory.join("pairs.db"), CREATE).map(Self)
    }

    fn notes(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        self.0.notes()
    }

    fn commit(&mut self, note: Note<'_>) -> Result<(), StoreError> {
        self.0.commit(note)
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        self.0.copy(directory)
    }
}
