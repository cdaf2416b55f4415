//! Settings with which SQLite may lose committed writes.

use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_sqlite::SqliteCells;
use sqlx::sqlite::SqliteJournalMode::{Delete, Memory, Off, Wal};
use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions, SqliteSynchronous};
use sqlx::{SqlitePool, query_scalar};

use crate::file::{Database, execute};
use crate::shared::{done, finishes, refused};

/// Records the level of `synchronous` with which each cell and fence is written.
const RECORD_LEVELS: &str = "create table level (level integer); \
    create trigger cell after insert on quorate_cell begin \
    insert into level select synchronous from pragma_synchronous; end; \
    create trigger fence after insert on quorate_fence begin \
    insert into level select synchronous from pragma_synchronous; end";

fn single(options: SqliteConnectOptions) -> SqlitePool {
    let pool = SqlitePoolOptions::new().max_connections(1);
    pool.connect_lazy_with(options)
}

async fn numbers(pool: &SqlitePool, select: &'static str) -> Vec<i64> {
    query_scalar(select).fetch_all(pool).await.unwrap()
}

#[tokio::test]
async fn own_writes_are_synced_and_the_connection_keeps_its_setting() {
    for (journal, synchronous, own, durable) in [
        (Delete, SqliteSynchronous::Full, 2, 3),
        (Delete, SqliteSynchronous::Off, 0, 3),
        (Wal, SqliteSynchronous::Normal, 1, 2),
        (Wal, SqliteSynchronous::Full, 2, 2),
        (Wal, SqliteSynchronous::Extra, 3, 3),
    ] {
        let db = Database::with(journal).await;
        let pool = single(db.options.clone().synchronous(synchronous));
        execute(&pool, RECORD_LEVELS).await;
        // This table lasts only as long as the connection.
        execute(&pool, "create temporary table own (n)").await;
        let cells = SqliteCells::new(pool.clone());
        done(cells.swap(&Swap::new("key", None, "")).await);
        cells.raise_fence_for("report", 1, 1).await.unwrap();
        let daring = cells.accept_lost_writes();
        done(daring.swap(&Swap::new("other", None, "")).await);
        let levels = numbers(&pool, "select level from level order by rowid").await;
        assert_eq!(levels, [durable, durable, own], "{journal:?}");
        assert_eq!(numbers(&pool, "pragma synchronous").await, [own]);
        execute(&pool, "select * from own").await;
    }
}

#[tokio::test]
async fn a_write_that_fails_or_is_cancelled_changes_no_setting() {
    let db = Database::new().await;
    let pool = single(db.options.clone().synchronous(SqliteSynchronous::Normal));
    let cells = SqliteCells::new(pool.clone());
    for polls in 1.. {
        let swap = Swap::new(polls.to_string(), None, "");
        let finished = finishes(cells.swap(&swap), polls).await;
        assert_eq!(numbers(&pool, "pragma synchronous").await, [1]);
        if finished {
            break;
        }
    }
    execute(&pool, "pragma query_only = 1").await;
    refused(cells.swap(&Swap::new("key", None, "")).await, "readonly");
    assert_eq!(numbers(&pool, "pragma synchronous").await, [1]);
}

#[tokio::test]
async fn a_database_without_a_journal_or_a_file_is_refused_unless_the_risk_is_accepted() {
    let without_journal = Database::with(Delete).await;
    let options = &without_journal.options;
    let in_wal = |options: SqliteConnectOptions| options.journal_mode(Wal);
    for (token, options, cause) in [
        (
            1,
            options.clone().journal_mode(Off),
            "`journal_mode` is off",
        ),
        (2, options.clone().journal_mode(Memory), "is memory"),
        (3, "sqlite::memory:".parse().unwrap(), "has no file"),
        (4, options.clone().filename(""), "has no file"),
        (5, in_wal(options.clone().filename("")), "has no file"),
        (6, in_wal("sqlite::memory:".parse().unwrap()), "has no file"),
    ] {
        let pool = single(options);
        let cells = SqliteCells::new(pool.clone());
        let daring = cells.clone().accept_lost_writes();
        daring.create_tables().await.unwrap();
        let swap = Swap::new(token.to_string(), None, "");
        let refusal = cells.swap(&swap).await.unwrap_err();
        assert!(refusal.is_permanent(), "{refusal}");
        let mut tx = pool.begin().await.unwrap();
        refused(cells.swap_in(&mut *tx, &swap).await, cause);
        tx.commit().await.unwrap();
        let raise = cells.raise_fence_for("report", token, 1).await.unwrap_err();
        let start = cells.create_tables().await.unwrap_err();
        for text in [refusal.to_string(), raise.to_string(), start.to_string()] {
            assert!(text.contains(cause), "{text}");
            assert!(text.contains("accept_lost_writes()"), "{text}");
        }
        assert_eq!(cells.load(&swap.key).await.unwrap().entry, None);
        done(daring.swap(&swap).await);
        daring.raise_fence_for("report", token, 1).await.unwrap();
    }
}

/// After a read, a plain transaction neither waits for another writer nor survives its commit.
#[tokio::test]
async fn the_check_of_the_settings_takes_no_snapshot() {
    let db = Database::new().await;
    let pool = single(db.options.clone().busy_timeout(Duration::ZERO));
    let swap = Swap::new("key", None, "");
    let mut other = db.begin().await;
    execute(&mut *other, "insert into effect values (1)").await;
    let mut plain = pool.begin().await.unwrap();
    refused(db.cells.swap_in(&mut *plain, &swap).await, "locked");
    other.commit().await.unwrap();
    done(db.cells.swap_in(&mut *plain, &swap).await);
}
