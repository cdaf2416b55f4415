//! Fences: what an old lease holder can still do.

use std::time::Duration;

use quorate_cells_sqlx::{FenceError, PgCells, sql};
use quorate_test_kit::soon;
use quorate_test_servers::PgBouncer;
use sqlx::{AssertSqlSafe, Connection, PgPool, Row, raw_sql};

use crate::server::{
    Patient, SERVER, cells, cells_at, execute, in_schema, number, pool, stale, until_waiting,
};

const STALL: Duration = Duration::from_secs(2);

async fn setup(table: &str) -> Option<(PgCells, PgPool)> {
    let cells = cells().await?;
    let pool = pool(&SERVER.as_ref()?.url(), &[]).await;
    execute(&pool, &format!("create table {table} (holder bigint)")).await;
    Some((cells, pool))
}

#[tokio::test]
async fn only_the_newest_token_begins_transactions() -> Result<(), FenceError> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let old = cells.raise_fence_for("order", 33, 1).await?;
    old.begin().await?.commit().await?;
    let new = cells.raise_fence_for("order", 34, 1).await?;
    stale(old.begin().await);
    let open = new.begin().await?;
    cells.raise_fence_for("order", 34, 1).await?;
    stale(cells.raise_fence_for("order", 33, 1).await);
    open.commit().await?;
    cells.raise_fence_for("another resource", 1, 1).await?;
    assert!(cells.raise_fence_for("order", 0, 1).await.is_err());
    assert!(cells.raise_fence_for("order", u64::MAX, 1).await.is_err());
    Ok(())
}

/// The successor's first read must see everything that its predecessor wrote.
#[tokio::test]
async fn a_successor_waits_for_open_transactions() -> Result<(), FenceError> {
    let Some((cells, pool)) = in_schema("successor").await else {
        return Ok(());
    };
    execute(&pool, "create table report (holder bigint)").await;
    let old = cells.raise_fence_for("report", 1, 1).await?;
    // Transactions of one holder do not block each other.
    let mut first = old.begin().await?;
    let second = old.begin().await?;
    let successor = tokio::spawn({
        let cells = cells.clone();
        let pool = pool.clone();
        async move {
            cells.fence(&Patient("report", 2)).await?;
            Ok::<_, FenceError>(number(&pool, "select count(*) from report").await)
        }
    });
    until_waiting(&pool, 1).await;
    sqlx::query("insert into report values (1)")
        .execute(&mut *first)
        .await?;
    second.rollback().await?;
    assert!(!successor.is_finished());
    first.commit().await?;
    assert_eq!(successor.await.expect("no panic")?, 1);
    stale(old.begin().await);
    Ok(())
}

#[tokio::test]
async fn a_holder_that_hangs_in_a_transaction_is_ended_by_the_server() -> Result<(), FenceError> {
    let Some((cells, pool)) = setup("hanging").await else {
        return Ok(());
    };
    let mut hanging = cells
        .raise_fence_for("hanging", 1, 1)
        .await?
        .begin()
        .await?;
    sqlx::query("insert into hanging values (1)")
        .execute(&mut *hanging)
        .await?;
    sqlx::query("set idle_in_transaction_session_timeout = '100ms'")
        .execute(&mut *hanging)
        .await?;
    soon("the end of the raise", cells.fence(&Patient("hanging", 2))).await?;
    assert!(hanging.commit().await.is_err());
    assert_eq!(number(&pool, "select count(*) from hanging").await, 0);
    Ok(())
}

/// sqlx reports success when it commits such a transaction, and PostgreSQL stores nothing.
#[tokio::test]
async fn a_commit_after_an_ignored_error_fails() -> Result<(), FenceError> {
    let Some((cells, pool)) = setup("ignored").await else {
        return Ok(());
    };
    let fence = cells.raise_fence_for("ignored", 1, 1).await?;
    let mut tx = fence.begin().await?;
    sqlx::query("insert into ignored values (1)")
        .execute(&mut *tx)
        .await?;
    let _ = sqlx::query("select 1 / 0").execute(&mut *tx).await;
    assert!(tx.commit().await.is_err());
    assert_eq!(number(&pool, "select count(*) from ignored").await, 0);
    Ok(())
}

/// The README shows this statement.
#[tokio::test]
async fn a_row_with_its_own_fence_refuses_old_tokens() {
    let Some((_, pool)) = setup("fenced_row").await else {
        return;
    };
    execute(
        &pool,
        "alter table fenced_row add fence bigint not null default 0; insert into fenced_row \
         values (0)",
    )
    .await;
    let write = async |token: i64| {
        let guarded = "update fenced_row set holder = $1, fence = $1 where fence <= $1";
        let written = sqlx::query(guarded).bind(token).execute(&pool).await;
        written.expect("valid SQL").rows_affected()
    };
    assert_eq!(write(33).await, 1);
    assert_eq!(write(34).await, 1);
    assert_eq!(write(34).await, 1);
    assert_eq!(write(33).await, 0, "an old holder wrote the row");
}

/// Otherwise a holder whose transactions overlap keeps its successor waiting for ever.
#[tokio::test]
async fn a_waiting_successor_comes_before_later_transactions() -> Result<(), FenceError> {
    let Some((cells, pool)) = in_schema("fair").await else {
        return Ok(());
    };
    for (token, begin) in [(1, "begin"), (3, "begin isolation level serializable")] {
        let old = cells.raise_fence_for("job", token, 1).await?;
        let open = old.begin().await?;
        // The two holders need not agree on how they find the table.
        let named = cells.clone().with_schema("fair").expect("a valid name");
        let successor = tokio::spawn(async move { named.fence(&Patient("job", token + 1)).await });
        until_waiting(&pool, 1).await;
        let later = tokio::spawn(async move { old.begin_with(begin).await });
        until_waiting(&pool, 2).await;
        let unrelated = soon(
            "the end of the raise",
            cells.raise_fence_for("other job", token, 1),
        )
        .await?;
        soon("a transaction behind another fence", unrelated.begin())
            .await?
            .commit()
            .await?;
        open.commit().await?;
        successor.await.expect("no panic")?;
        stale(later.await.expect("no panic"));
    }
    Ok(())
}

#[tokio::test]
async fn a_fenced_transaction_can_choose_its_isolation_level() -> Result<(), FenceError> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let fence = cells.raise_fence_for("isolation", 1, 1).await?;
    let fence = fence.with_stall_timeout(Duration::MAX);
    let begin = "begin isolation level serializable; -- a comment";
    let mut tx = fence.begin_with(begin).await?;
    let level = raw_sql("show transaction_isolation").fetch_one(&mut *tx);
    assert_eq!(level.await?.get::<&str, _>(0), "serializable");
    tx.commit().await?;
    let no_transaction = fence.begin_with("select 1").await;
    assert!(matches!(no_transaction, Err(FenceError::Sql(_))));
    Ok(())
}

#[tokio::test]
async fn dropping_a_fenced_transaction_also_undoes_its_savepoints() -> Result<(), FenceError> {
    let Some((cells, pool)) = setup("nested").await else {
        return Ok(());
    };
    let mut tx = cells.raise_fence_for("nested", 1, 1).await?.begin().await?;
    let mut inner = tx.begin().await?;
    raw_sql("insert into nested values (1)")
        .execute(&mut *inner)
        .await?;
    inner.commit().await?;
    drop(tx);
    soon("the end of the raise", cells.fence(&Patient("nested", 2))).await?;
    assert_eq!(number(&pool, "select count(*) from nested").await, 0);
    Ok(())
}

#[tokio::test]
async fn the_stall_timeout_ends_a_holder_that_is_idle() -> Result<(), FenceError> {
    let Some(server) = SERVER.as_ref() else {
        return Ok(());
    };
    let Some(pooler) = PgBouncer::start(server) else {
        return Ok(());
    };
    let stall = async |resource: &str, url: String| {
        let cells = cells_at(&url).await;
        let fence = cells.raise_fence_for(resource, 1, 1).await?;
        let idle = fence.with_stall_timeout(STALL).begin().await?;
        soon("the end of the raise", cells.fence(&Patient(resource, 2))).await?;
        assert!(idle.commit().await.is_err());
        Ok(())
    };
    let direct = stall("idle", server.url());
    tokio::try_join!(direct, stall("idle behind a pooler", pooler.url())).map(drop)
}

/// Other systems ignore `tcp_user_timeout`.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_stall_timeout_ends_a_holder_that_stops_reading() -> Result<(), FenceError> {
    let Some((cells, _)) = in_schema("stalled").await else {
        return Ok(());
    };
    let fence = cells.raise_fence_for("job", 2, 1).await?;
    let mut frozen = fence.with_stall_timeout(STALL).begin().await?;
    let large = "select repeat('x', 100000) from generate_series(1, 10000)";
    let mut rows = raw_sql(large).fetch(&mut *frozen);
    let first = std::future::poll_fn(|context| rows.as_mut().poll_next(context)).await;
    first.expect("there are rows")?;
    soon("the end of the raise", cells.fence(&Patient("job", 3))).await?;
    Ok(())
}

#[tokio::test]
async fn a_fence_is_found_by_the_index() -> sqlx::Result<()> {
    let Some((_, pool)) = in_schema("indexed").await else {
        return Ok(());
    };
    let fill = "insert into quorate_fence select n::text, 1 from generate_series(1, 5000) as n; \
        analyze quorate_fence";
    execute(&pool, fill).await;
    let explain = AssertSqlSafe(format!("explain {}", sql::check_fence_for("7", 1, 1)));
    let plan = raw_sql(explain).fetch_all(&pool).await?;
    let plan: String = plan.iter().map(|row| row.get::<&str, _>(0)).collect();
    assert!(plan.contains("Index Scan"), "{plan}");
    Ok(())
}
