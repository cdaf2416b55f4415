use std::sync::Arc;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, Swapped, contract, settle};
use quorate_cells_sqlite::SqliteCells;
use quorate_test_kit::PATIENCE;
use sqlx::SqlitePool;
use sqlx::sqlite::SqliteJournalMode;

use crate::file::{Database, execute};
use crate::shared::{done, finishes, refused};

#[tokio::test(flavor = "multi_thread")]
async fn cells_keep_the_contract() {
    let db = Database::new().await;
    let other = db.other(PATIENCE);
    let clean_up = async || {
        other.delete_expired().await.unwrap();
    };
    let store = Arc::new(db.cells.clone());
    contract::check(store.clone(), SqliteCells::MAX_VALUE_BYTES, clean_up)
        .await
        .unwrap();
    contract::check_listing(store).await.unwrap();
}

#[tokio::test]
async fn of_two_pools_on_one_file_one_wins_each_race() {
    for journal in [SqliteJournalMode::Wal, SqliteJournalMode::Delete] {
        let db = Database::with(journal).await;
        let other = db.other(PATIENCE);
        for _ in 0..20 {
            let version = db.version("key").await;
            let swaps = [(); 2].map(|()| Swap::new("key", version, ""));
            let (here, there) = tokio::join!(db.cells.swap(&swaps[0]), other.swap(&swaps[1]));
            let [here, there] =
                [here, there].map(|answer| matches!(answer.unwrap(), Swapped::Done { .. }));
            assert_ne!(here, there);
        }
    }
}

/// Without a write-ahead log, a reader lets the statement return its row, and makes the commit
/// fail.
#[tokio::test]
async fn a_write_whose_commit_fails_is_not_done() {
    let db = Database::with(SqliteJournalMode::Delete).await;
    let mut reader = db.pool.begin().await.unwrap();
    execute(&mut *reader, "select * from effect").await;
    let cells = db.other(Duration::ZERO);
    let swap = Swap::new("key", None, "");
    refused(cells.swap(&swap).await, "locked");
    reader.commit().await.unwrap();
    assert_eq!(db.version("key").await, None);
    assert_eq!(Some(done(cells.swap(&swap).await)), db.version("key").await);
}

#[tokio::test]
async fn a_read_only_pool_refuses_writes() {
    let db = Database::new().await;
    let pool = SqlitePool::connect_lazy_with(db.options.clone().read_only(true));
    refused(
        SqliteCells::new(pool)
            .swap(&Swap::new("key", None, ""))
            .await,
        "readonly",
    );
}

#[tokio::test]
async fn expired_cells_are_deleted_in_batches() {
    let db = Database::new().await;
    done(
        db.cells
            .swap(&Swap::new("key", None, "").keep_for(Duration::MAX))
            .await,
    );
    let fill = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 2500) \
        insert into quorate_cell select cast(i as blob), randomblob(16), x'', 1 from n";
    execute(&db.pool, fill).await;
    assert_eq!(db.cells.delete_expired().await.unwrap(), 2_500);
}

#[tokio::test]
async fn a_cancelled_call_settles_and_leaves_no_transaction_in_the_pool() {
    let db = Database::new().await;
    let cells = db.other(PATIENCE);
    let fence = cells.raise_fence_for("report", 1, 1).await.unwrap();
    let mut version = None;
    for polls in 1.. {
        let swap = Swap::new("key", version, "");
        let calls = async {
            done(cells.swap(&swap).await);
            fence.begin().await.unwrap().commit().await.unwrap();
        };
        let finished = finishes(calls, polls).await;
        version = Some(done(settle(&cells, &swap, PATIENCE).await));
        // The other pool only sees a write that is committed, and only gets a lock that is free.
        assert_eq!(db.version("key").await, version);
        db.begin().await.commit().await.unwrap();
        if finished {
            break;
        }
    }
}

#[tokio::test]
async fn a_missing_table_or_a_read_only_file_is_permanent_and_a_busy_file_is_not() {
    let db = Database::new().await;
    let open = |options| {
        quorate_cells_sqlite::SqliteCells::new(sqlx::SqlitePool::connect_lazy_with(options))
    };
    let read_only = open(db.options.clone().read_only(true));
    read_only.create_tables().await.unwrap();
    let other = db
        .options
        .clone()
        .filename(db.options.get_filename().with_extension("other"));
    let swap = Swap::new("key", None, "");
    for (cells, advice) in [
        (read_only, "Allow writes"),
        (
            open(other.clone().create_if_missing(false)),
            "Check the path",
        ),
        (open(other), "create_tables"),
    ] {
        let error = cells.swap(&swap).await.unwrap_err();
        assert!(
            error.is_permanent() && error.to_string().contains(advice),
            "{error}"
        );
    }
    let _writing = db.begin().await;
    let busy = db.other(Duration::ZERO).swap(&swap).await.unwrap_err();
    assert!(!busy.is_permanent(), "{busy}");
}
