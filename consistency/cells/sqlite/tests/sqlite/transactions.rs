//! Cells in the user's transaction.

use std::time::Duration;

use quorate_cells::{CellStore, ListCells, Swap, SwapIn};
use quorate_cells_sqlite::SqliteCells;
use sqlx::sqlite::SqlitePoolOptions;

use crate::file::{Database, execute};
use crate::shared::{done, refused};

#[tokio::test]
async fn a_connection_without_a_transaction_is_refused() {
    let db = Database::new().await;
    let swap = Swap::new("key", None, "");
    let mut connection = db.pool.acquire().await.unwrap();
    refused(db.cells.swap_in(&mut *connection, &swap).await, "has none");
    let mut tx = db.begin().await;
    let fails = sqlx::raw_sql("insert or rollback into effect values (1), (1)");
    fails.execute(&mut *tx).await.unwrap_err();
    refused(db.cells.swap_in(&mut *tx, &swap).await, "has none");
    assert_eq!(db.version("key").await, None);
}

#[tokio::test]
async fn a_deferred_transaction_fails_after_any_other_write() {
    let db = Database::new().await;
    let mut tx = db.pool.begin().await.unwrap();
    execute(&mut *tx, "select * from effect").await;
    done(db.cells.swap(&Swap::new("other", None, "")).await);
    refused(
        db.cells
            .swap_in(&mut *tx, &Swap::new("key", None, ""))
            .await,
        "517",
    );
}

#[tokio::test]
async fn an_open_transaction_blocks_all_other_writes() {
    let db = Database::new().await;
    let cells = db.other(Duration::ZERO);
    let _tx = db.begin().await;
    cells.create_tables().await.unwrap();
    cells.load(b"key").await.unwrap();
    refused(cells.swap(&Swap::new("key", None, "")).await, "locked");
}

#[tokio::test]
async fn a_transaction_that_was_left_in_the_pool_is_rolled_back() {
    let db = Database::new().await;
    let pool = SqlitePoolOptions::new().max_connections(1);
    let pool = pool.connect_lazy_with(db.options.clone());
    let cells = SqliteCells::new(pool.clone());
    let write = "begin immediate; insert into effect default values";
    let read = "begin; select * from effect";

    execute(&pool, write).await;
    let version = done(cells.swap(&Swap::new("key", None, "")).await);
    assert_eq!(db.version("key").await, Some(version));

    execute(&pool, write).await;
    cells.raise_fence_for("report", 2, 2).await.unwrap();
    let older = db.cells.raise_fence_for("report", 1, 1).await;
    assert!(matches!(
        older,
        Err(quorate_cells_sqlite::FenceError::Stale { .. })
    ));
    assert_eq!(db.effects().await, 0);

    execute(&pool, read).await;
    done(db.cells.swap(&Swap::new("loaded", None, "")).await);
    assert!(cells.load(b"loaded").await.unwrap().entry.is_some());

    execute(&pool, read).await;
    done(db.cells.swap(&Swap::new("listed", None, "")).await);
    assert_eq!(cells.list(b"listed", None).await.unwrap().cells.len(), 1);
}
