//! A state of `Member` on the unchanged recipe for SQLite. hiqlite runs the same SQL.

// The package of the recipes links another version of SQLite.
#[path = "../../../../../../raft-core/recipes/src/sqlite.rs"]
mod database;

use std::path::Path;

use anyhow::bail;
use bytes::Bytes;
use quorate_compare_member::{State, start};
use quorate_compare_system::Place;
use quorate_compare_system::harness::{self, Part};
use quorate_raft::{App, Note, Rest, StoreError, Stored};

use self::database::Database;
pub use quorate_compare_member::timeouts;

pub const CREATE: &str = "CREATE TABLE IF NOT EXISTS pairs (key INTEGER PRIMARY KEY, value BLOB)";
pub const PUT: &str = "INSERT INTO pairs VALUES (?1, ?2) ON CONFLICT DO UPDATE SET value = ?2";
pub const GET: &str = "SELECT value FROM pairs WHERE key = ?1";

pub fn run(place: &Place) -> anyhow::Result<()> {
    match place.part {
        Part::Node => harness::run(place, start::<Table>),
        other => bail!("a member on SQLite cannot run as {other:?}"),
    }
}

struct Table(Database);

impl App for Table {
    type Command = (u64, Bytes);
    type Response = ();

    fn apply(&mut self, (key, value): (u64, Bytes)) -> Result<(), StoreError> {
        self.0.execute(PUT, (key as i64, &*value))
    }
}

impl State for Table {
    const CAN_BLOCK: bool = true;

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
