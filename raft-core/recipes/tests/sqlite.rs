//! The checkpoints of the recipe for SQLite.

use std::fs::File;
use std::path::{Path, PathBuf};

use quorate_raft_recipes::sqlite::{Database, MAX_PAGES, STEP_TRANSACTIONS};

const PAGE_BYTES: u32 = 4_096;
/// A page with its header in the WAL.
const FRAME_BYTES: u64 = PAGE_BYTES as u64 + 24;

fn open(directory: &Path) -> Database {
    let schema = "CREATE TABLE IF NOT EXISTS pairs (key INTEGER PRIMARY KEY, value BLOB)";
    Database::open(directory.join("db"), schema).unwrap()
}

fn wal(directory: &Path) -> PathBuf {
    directory.join("db-wal")
}

fn append(database: &Database, transactions: u32, bytes: u32) {
    for _ in 0..transactions {
        let insert = "INSERT INTO pairs (value) VALUES (zeroblob(?1))";
        database.execute(insert, [bytes]).unwrap();
        database.end_transaction().unwrap();
    }
}

#[test]
fn a_thread_copies_the_pages_long_before_the_wal_is_full() {
    let directory = tempfile::tempdir().unwrap();
    let database = open(directory.path());
    let file_bytes = || directory.path().join("db").metadata().unwrap().len();
    append(&database, STEP_TRANSACTIONS - 1, PAGE_BYTES);
    assert_eq!(file_bytes(), u64::from(PAGE_BYTES));
    append(&database, 1, PAGE_BYTES);
    database.sync().unwrap();
    assert!(file_bytes() > u64::from(STEP_TRANSACTIONS * PAGE_BYTES));
}

#[test]
fn the_wal_stays_bounded_under_constant_writes() {
    // The smaller transactions get checkpoints on the thread, and the larger ones get none.
    for pages in [10, 200] {
        let directory = tempfile::tempdir().unwrap();
        let database = open(directory.path());
        let transactions = MAX_PAGES as u32 * 3 / 2 / pages;
        append(&database, transactions, pages * PAGE_BYTES);
        // SQLite never shortens this file, so it has its greatest length.
        let frames = wal(directory.path()).metadata().unwrap().len() / FRAME_BYTES;
        assert!(frames < MAX_PAGES as u64 + 2 * u64::from(pages), "{frames}");
        drop(database);
        let connection = &open(directory.path()).connection;
        let select = "SELECT count(*), (SELECT * FROM pragma_quick_check) FROM pairs";
        let found = connection.query_row(select, [], |row| row.try_into());
        assert_eq!(found, Ok((transactions, "ok".to_owned())));
    }
}

#[test]
fn the_failure_of_a_checkpoint_fails_the_next_sync() {
    let directory = tempfile::tempdir().unwrap();
    append(&open(directory.path()), 1, 2_000 * PAGE_BYTES);
    let database = open(directory.path());
    append(&database, STEP_TRANSACTIONS - 1, 1);
    // The transactions have their pages in the WAL, so only the checkpoint notices this.
    let file = File::options()
        .write(true)
        .open(directory.path().join("db"));
    file.unwrap().set_len(PAGE_BYTES.into()).unwrap();
    append(&database, 1, 1);
    let error = database.sync().unwrap_err().to_string();
    assert!(error.contains("malformed"), "{error}");
}

#[test]
fn the_thread_ends_with_the_database() {
    let directory = tempfile::tempdir().unwrap();
    let database = open(directory.path());
    // From its first checkpoint on, the thread's connection has the WAL open.
    append(&database, STEP_TRANSACTIONS, 1);
    database.sync().unwrap();
    append(&database, STEP_TRANSACTIONS, 8 * PAGE_BYTES);
    drop(database);
    // The last connection removes the WAL when it closes.
    assert!(!wal(directory.path()).exists());
}
