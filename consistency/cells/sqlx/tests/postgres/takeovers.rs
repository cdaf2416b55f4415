//! A successor ends the transactions of an earlier holder that is frozen, and no others.

use std::error::Error;
use std::time::Duration;

use quorate_cells::MemoryCells;
use quorate_cells_sqlx::{FencedTransaction, PgCells, sql};
use quorate_leases_tokio::{Lease, Leases};
use quorate_test_kit::{eventually, soon};
use quorate_test_servers::PgBouncer;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, PgPool, query_as, query_scalar, raw_sql};
use tokio::time::Instant;

use crate::server::{
    SERVER, cells_at, execute, in_schema, number, pool, until_number, until_waiting,
};

type Outcome<T = ()> = Result<T, Box<dyn Error>>;

async fn lease(name: &str) -> Outcome<Lease> {
    lease_for(name, Duration::from_secs(1)).await
}

async fn lease_for(name: &str, ttl: Duration) -> Outcome<Lease> {
    let leases = Leases::new(MemoryCells::new()).with_ttl(ttl);
    Ok(leases.acquire(name).await?)
}

/// The open transaction of a holder with the oldest token.
async fn frozen(cells: &PgCells, resource: &str) -> Outcome<FencedTransaction> {
    Ok(cells.raise_fence_for(resource, 1, 1).await?.begin().await?)
}

/// Waits until a raise in the pool's schema begins another wait, two times to live after the first.
async fn long_after_the_ttl(pool: &PgPool) {
    let waiting_since = async || {
        let since = "select date_part('epoch', query_start) from pg_stat_activity where \
            wait_event_type = 'Lock' and application_name = current_setting('application_name')";
        let since = query_scalar::<_, f64>(since).fetch_optional(pool).await;
        since.expect("the server is up")
    };
    let first = eventually("a wait", waiting_since).await;
    let later = async || waiting_since().await.filter(|since| *since > first + 2.0);
    eventually("a later wait", later).await;
}

#[tokio::test]
async fn a_successor_ends_only_the_transactions_of_its_fence() -> Outcome {
    let Some((cells, pool)) = in_schema("takeover").await else {
        return Ok(());
    };
    execute(&pool, "create table report (line text)").await;
    let mut idle = frozen(&cells, "job").await?;
    let insert = raw_sql("insert into report values ('late')");
    insert.execute(&mut *idle).await?;
    let mut deaf = frozen(&cells, "job").await?;
    let large = "select repeat('x', 100000) from generate_series(1, 10000)";
    let mut rows = raw_sql(large).fetch(&mut *deaf);
    std::future::poll_fn(|context| rows.as_mut().poll_next(context)).await;
    let without_successor = frozen(&cells, "other job").await?;
    let mut reader = pool.begin().await?;
    raw_sql("table quorate_fence").execute(&mut *reader).await?;

    // The successor needs no second connection, and outlasts the timeouts of its pool.
    let options = (*pool.connect_options()).clone();
    let options = options.options([("lock_timeout", "500"), ("statement_timeout", "1500")]);
    let single = PgPoolOptions::new().max_connections(1);
    let successor = PgCells::new(single.connect_with(options).await?);
    let ttl = Duration::from_secs(8);
    let lease = lease_for("job", ttl).await?;
    let began = Instant::now();
    let fence = soon("the takeover", successor.fence(&lease)).await?;
    assert!(began.elapsed() >= ttl, "the holder was ended too early");
    fence.begin().await?.commit().await?;

    assert!(idle.commit().await.is_err());
    assert_eq!(number(&pool, "select count(*) from report").await, 0);
    without_successor.commit().await?;
    reader.commit().await?;
    Ok(())
}

#[tokio::test]
async fn a_successor_ends_a_frozen_holder_behind_a_pooler() -> Outcome {
    let Some(pooler) = SERVER.as_ref().and_then(PgBouncer::start) else {
        return Ok(());
    };
    let cells = cells_at(&pooler.url()).await;
    let frozen = frozen(&cells, "pooled takeover").await?;
    let lease = lease("pooled takeover").await?;
    soon("the takeover", cells.fence(&lease)).await?;
    assert!(frozen.commit().await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_successor_that_has_given_up_ends_nobody() -> Outcome {
    let Some((cells, pool)) = in_schema("given_up").await else {
        return Ok(());
    };
    let slow = frozen(&cells, "job").await?;
    let lease = lease_for("job", Duration::from_secs(20)).await?;
    let for_a_fifth = "select count(*) from pg_stat_activity where wait_event_type = 'Lock' and \
        application_name = 'given_up' and query ~ 'lock_timeout = 4000;'";
    tokio::select! {
        raised = cells.fence(&lease) => panic!("a transaction is open: {raised:?}"),
        () = until_number(&pool, for_a_fifth, 1) => {}
    }
    until_waiting(&pool, 0).await;
    Ok(slow.commit().await?)
}

#[tokio::test]
async fn a_successor_names_the_permission_that_it_lacks() -> Outcome {
    let Some((_, admin)) = in_schema("roles").await else {
        return Ok(());
    };
    let roles = "create role blue login; create role green login; grant usage on schema roles to \
        blue, green; grant all on quorate_cell, quorate_fence to blue, green";
    execute(&admin, roles).await;
    let connect = async |role| {
        let url = format!("{}?user={role}", SERVER.as_ref().expect("it runs").url());
        PgCells::new(pool(&url, &[("search_path", "roles")]).await)
    };
    let mut frozen = frozen(&connect("blue").await, "job").await?;
    let successor = connect("green").await;
    let lease = lease("job").await?;
    let refused = soon("the refusal", successor.fence(&lease)).await;
    let message = refused.expect_err("the roles differ").to_string();
    assert!(message.contains("Grant `pg_signal_backend`"), "{message}");
    raw_sql("select 1").execute(&mut *frozen).await?;

    execute(&admin, "grant pg_signal_backend to green").await;
    soon("the takeover", successor.fence(&lease)).await?;
    assert!(frozen.commit().await.is_err());
    Ok(())
}

/// The advisory lock of a fence has only 32 bits of its name.
#[tokio::test]
async fn a_holder_of_another_fence_with_the_same_lock_is_not_ended() -> Outcome {
    let Some((cells, pool)) = in_schema("collision").await else {
        return Ok(());
    };
    let twins = "select min(n)::text, max(n)::text from generate_series(1, 300000) as n \
        group by hashtext(n::text) having count(*) > 1 limit 1";
    let (ours, theirs): (String, String) = query_as(twins).fetch_one(&pool).await?;
    cells.raise_fence_for(&ours, 1, 1).await?;
    let unrelated = frozen(&cells, &theirs).await?;
    let lease = lease(&ours).await?;
    let (raised, committed) = tokio::join!(cells.fence(&lease), async {
        long_after_the_ttl(&pool).await;
        unrelated.commit().await
    });
    raised?;
    Ok(committed?)
}

#[tokio::test]
async fn a_session_that_only_locks_the_row_is_not_ended() -> Outcome {
    let Some((cells, admin)) = in_schema("operator").await else {
        return Ok(());
    };
    cells.raise_fence_for("job", 1, 1).await?;
    let lock = "begin; select from quorate_fence for update";
    let operator = admin.begin_with(lock).await?;
    let lease = lease("job").await?;
    let hurried = (*admin.connect_options()).clone();
    let hurried = hurried.options([("lock_timeout", "500")]);
    let hurried = PgCells::new(PgPool::connect_with(hurried).await?);
    let error = soon("the timeout of the pool", hurried.fence(&lease)).await;
    let error = error.expect_err("the row is locked").to_string();
    assert!(error.contains("lock timeout"), "{error}");

    let (raised, committed) = tokio::join!(cells.fence(&lease), async {
        long_after_the_ttl(&admin).await;
        operator.commit().await
    });
    raised?;
    Ok(committed?)
}

/// Another successor can raise the fence and begin a transaction right after a wait of this one.
#[tokio::test]
async fn a_holder_of_an_equal_or_newer_token_is_not_ended() -> Outcome {
    let Some((cells, pool)) = in_schema("overtaken").await else {
        return Ok(());
    };
    let mut holder = cells.raise_fence_for("job", 5, 1).await?.begin().await?;
    for (token, ended) in [(4, 0), (5, 0), (6, 1)] {
        raw_sql("select 1").execute(&mut *holder).await?;
        let end = raw_sql(AssertSqlSafe(sql::end_older_holders("job", token)));
        assert_eq!(end.fetch_all(&pool).await?.len(), ended, "{token}");
    }
    Ok(())
}
