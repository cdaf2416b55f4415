//! Lost answers, cancelled calls, and connections in odd states.

use quorate_cells::{CellError, CellStore, Swap, SwapIn, settle};
use quorate_cells_mysql::MySqlCells;
use quorate_leases_tokio::Leases;
use quorate_test_kit::{Cut, PATIENCE, Proxy, until};
use sqlx::MySqlPool;

use crate::server::{Database, execute, number};
use crate::shared::{done, finishes, refused};

#[tokio::test]
async fn a_write_whose_answer_was_lost_is_unknown_and_settles() {
    let Some(db) = Database::new().await else {
        return;
    };
    let proxy = Proxy::start(db.port);
    let cells = MySqlCells::new(db.single(proxy.port(), "do 0"));
    let mut version = None;
    for cut in [Cut::BeforeAnswer, Cut::BeforeRequest, Cut::WithinAnswer] {
        let swap = Swap::new("key", version, "value");
        proxy.cut("quorate_cell", cut);
        assert!(matches!(
            cells.swap(&swap).await,
            Err(CellError::Unknown(_))
        ));
        version = Some(done(settle(&cells, &swap, PATIENCE).await));
        assert_eq!(db.version("key").await, version);
    }
}

#[tokio::test]
async fn a_write_that_is_cancelled_while_it_waits_frees_the_pool_and_settles() {
    let Some(db) = Database::new().await else {
        return;
    };
    let cells = MySqlCells::new(db.single(db.port, "do 0"));
    let mut tx = db.pool.begin().await.unwrap();
    done(cells.swap_in(&mut *tx, &Swap::new("key", None, "")).await);
    let swap = Swap::new("key", None, "value");
    tokio::select! {
        answer = cells.swap(&swap) => panic!("the write did not wait: {answer:?}"),
        () = db.blocked(1) => {}
    }
    cells.load(b"key").await.unwrap();
    tx.rollback().await.unwrap();
    let version = done(settle(&cells, &swap, PATIENCE).await);
    assert_eq!(db.version("key").await, Some(version));
}

#[tokio::test]
async fn a_cancelled_call_leaves_no_transaction_in_the_pool() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "do 0");
    let cells = MySqlCells::new(pool.clone());
    let fence = cells.raise_fence_for("report", 1, 1).await.unwrap();
    for polls in 1.. {
        let calls = async {
            done(cells.swap(&Swap::new(polls.to_string(), None, "")).await);
            fence.begin().await.unwrap().commit().await.unwrap();
        };
        let finished = finishes(calls, polls).await;
        // Another connection only sees this row if it is committed.
        execute(&pool, &format!("insert into effect values ({polls})")).await;
        assert_eq!(db.effects().await, polls as i64);
        if finished {
            break;
        }
    }
}

#[tokio::test]
async fn without_autocommit_writes_are_committed_and_reads_are_current() {
    let Some(db) = Database::new().await else {
        return;
    };
    let pool = db.single(db.port, "set autocommit = 0");
    let cells = MySqlCells::new(pool.clone());
    let first = done(cells.swap(&Swap::new("key", None, "")).await);
    assert_eq!(db.version("key").await, Some(first));

    // This leaves a transaction with a snapshot in the pool.
    execute(&pool, "select * from quorate_cell").await;
    let second = done(db.cells.swap(&Swap::new("key", Some(first), "")).await);
    assert_eq!(
        cells.load(b"key").await.unwrap().entry.unwrap().version,
        second
    );

    let fence = cells.raise_fence_for("report", 2, 2).await.unwrap();
    assert!(db.cells.raise_fence_for("report", 1, 1).await.is_err());
    fence.begin().await.unwrap().commit().await.unwrap();
    let mut connection = pool.acquire().await.unwrap();
    assert_eq!(number(&mut *connection, "select @@autocommit").await, 0);
    let swap = Swap::new("other", None, "");
    refused(cells.swap_in(&mut *connection, &swap).await, "has none");
}

#[tokio::test]
async fn a_load_never_sees_an_uncommitted_write() {
    let Some(db) = Database::new().await else {
        return;
    };
    let dirty = "set session transaction isolation level read uncommitted";
    let cells = MySqlCells::new(db.single(db.port, dirty));
    let mut tx = db.pool.begin().await.unwrap();
    done(cells.swap_in(&mut *tx, &Swap::new("key", None, "")).await);
    assert_eq!(cells.load(b"key").await.unwrap().entry, None);
}

#[tokio::test]
async fn a_lock_on_the_pool_of_the_service_fails_none_of_its_statements() {
    let Some(db) = Database::new().await else {
        return;
    };
    // The pool is empty, so the renewing thread opens its first connection.
    let pool = MySqlPool::connect_lazy_with((*db.pool.connect_options()).clone());
    let cells = MySqlCells::new(pool.clone());
    let lease = Leases::new(cells).acquire("report").await.unwrap();
    until("an idle connection", || pool.num_idle() > 0).await;
    let mut request = pool.begin().await.unwrap();
    lease.release().await;
    execute(&mut *request, "insert into effect select sleep(0.1)").await;
    request.commit().await.unwrap();
    assert_eq!(db.effects().await, 1);
}
