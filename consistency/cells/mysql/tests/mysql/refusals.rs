//! Locked cells, and errors that no retry mends.

use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_mysql::MySqlCells;
use quorate_idempotency_tokio::{CallError, Key, Mark, Once, OnceError, Policy};
use quorate_test_kit::soon;
use sqlx::MySqlPool;
use tokio::task::JoinSet;

use crate::server::{Database, execute, number};
use crate::shared::done;

fn key(number: u32) -> Key {
    Key::new("#orders", &number.to_string()).unwrap()
}

/// Returns whether this call has run the work.
async fn run(once: Once, number: u32) -> Result<bool, CallError<&'static str>> {
    let mut has_run = false;
    let work = |_| {
        has_run = true;
        async { Ok(()) }
    };
    once.call(&key(number), &(), work).await?;
    Ok(has_run)
}

#[tokio::test(flavor = "multi_thread")]
async fn locked_keys_are_busy_and_keep_no_connection() {
    let Some(db) = Database::new().await else {
        return;
    };
    let single = db.single(db.port, "do 1");
    let connection = number(&single, "select connection_id()").await;
    let once = Once::new(MySqlCells::new(single.clone())).repeatable();
    let mut frozen = db.pool.begin().await.unwrap();
    for number in 0..50 {
        let key = key(number);
        let failed = once.call(&key, &(), async |_| Err::<(), _>("lost"));
        failed.await.unwrap_err();
        let lock = format!(
            "select * from quorate_cell where cell_key = 'idempotency/7/#orders/{number}' for \
             update"
        );
        execute(&mut *frozen, &lock).await;
    }
    let retries: JoinSet<_> = (0..50).map(|number| run(once.clone(), number)).collect();
    assert!(run(once.clone(), 50).await.unwrap());
    for retry in retries.join_all().await {
        assert!(matches!(retry, Err(CallError::Busy)), "{retry:?}");
    }
    assert_eq!(number(&single, "select connection_id()").await, connection);
    assert_eq!(
        number(&single, "select @@innodb_lock_wait_timeout").await,
        50
    );
    frozen.rollback().await.unwrap();
    assert!(run(once, 0).await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_duplicate_gives_up_on_a_frozen_mark() {
    let Some(db) = Database::new().await else {
        return;
    };
    let once = Once::new(db.cells.clone());
    let key = Key::new("#a", "b").unwrap();
    let mut frozen = db.pool.begin().await.unwrap();
    let mark = once.admit_in(&db.cells, &mut *frozen, &key).await;
    assert_eq!(mark.unwrap(), Mark::New);
    // The second duplicate would exceed its limit if it waited like the first.
    for limit in [
        "set max_statement_time = 30",
        "set max_statement_time = 1.9",
    ] {
        let mut duplicate = db.single(db.port, limit).begin().await.unwrap();
        let error = once.admit_in(&db.cells, &mut *duplicate, &key).await;
        assert!(
            matches!(&error, Err(OnceError::Store(it)) if it.is_locked()),
            "{error:?}"
        );
    }
    let mut patient = db
        .single(db.port, "set max_statement_time = 0.3")
        .begin()
        .await
        .unwrap();
    let mark = Swap::new("done/2/#a/b", None, "");
    let error = db.cells.swap_in(&mut *patient, &mark).await.unwrap_err();
    assert!(error.to_string().contains("max_statement_time"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sweep_skips_a_locked_cell() {
    let Some(db) = Database::new().await else {
        return;
    };
    // The first write sweeps, and the next ones do not.
    done(db.cells.swap(&Swap::new("first", None, "")).await);
    let expired = |key| Swap::new(key, None, "").keep_for(Duration::ZERO);
    done(db.cells.swap(&expired("a")).await);
    let version = done(db.cells.swap(&expired("b")).await);
    done(db.cells.swap(&expired("c")).await);
    let mut frozen = db.pool.begin().await.unwrap();
    done(
        db.cells
            .swap_in(&mut *frozen, &Swap::new("b", Some(version), ""))
            .await,
    );
    assert_eq!(
        soon("the sweep", db.cells.delete_expired()).await.unwrap(),
        2
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn four_rights_suffice_and_a_wrong_setup_ends_a_call_at_once() {
    let Some(db) = Database::new().await else {
        return;
    };
    let root = (*db.pool.connect_options()).clone();
    for (user, rights) in [
        ("writer", "select, insert, update, delete"),
        ("reader", "select"),
    ] {
        let grant = format!(
            "create user {user}; grant {rights} on quorate_cell to {user}; grant {rights} on \
             quorate_fence to {user}"
        );
        execute(&db.pool, &grant).await;
    }
    let cells = |options| MySqlCells::new(MySqlPool::connect_lazy_with(options));
    let writer = cells(root.clone().username("writer"));
    writer.create_tables().await.unwrap();
    assert!(run(Once::new(writer.clone()), 0).await.unwrap());
    execute(
        &db.pool,
        "insert into quorate_cell values ('old', '', '', 1)",
    )
    .await;
    assert_eq!(writer.delete_expired().await.unwrap(), 1);
    for (options, advice) in [
        (root.clone().username("reader"), "Grant"),
        (root.clone().password("wrong"), "Check the user"),
        (root.clone().database("unknown"), "database's name"),
        (root.database("test"), "create_tables"),
    ] {
        let forever = Policy {
            lease: Duration::from_secs(3_600),
            ..Policy::default()
        };
        let once = Once::new(cells(options)).policy(forever).unwrap();
        let error = soon("the error", run(once, 1)).await.unwrap_err();
        assert!(error.to_string().contains(advice), "{error}");
    }
}

/// A trigger imitates servers that speak the protocol of MySQL, but not all of its language.
#[tokio::test(flavor = "multi_thread")]
async fn a_statement_that_the_server_does_not_understand_is_permanent() {
    let Some(db) = Database::new().await else {
        return;
    };
    for (number, message, is_permanent) in [
        (1064, "You have an error in your SQL syntax", true),
        (1105, "syntax error at position 20 near chain", true),
        (1235, "VT12001: unsupported: this statement", true),
        (1105, "no healthy tablet available", false),
    ] {
        let refuse = format!(
            "create or replace trigger refuse before insert on quorate_cell for each row signal \
             sqlstate 'HY000' set mysql_errno = {number}, message_text = '{message}'"
        );
        execute(&db.pool, &refuse).await;
        let swap = Swap::new("key", None, "");
        let error = db.cells.swap(&swap).await.unwrap_err();
        assert_eq!(error.is_permanent(), is_permanent, "{error}");
        assert!(error.to_string().contains(message), "{error}");
    }
    execute(&db.pool, "alter table quorate_cell drop column value").await;
    let error = db.cells.load(b"key").await.unwrap_err();
    assert!(error.is_permanent(), "{error}");
}
