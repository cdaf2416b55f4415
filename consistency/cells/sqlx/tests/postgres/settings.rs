//! Servers and connections with unusual settings.

use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, Swapped, settle};
use quorate_cells_sqlx::{PgCells, sql};
use quorate_test_kit::PATIENCE;
use quorate_test_servers::Postgres;
use sqlx::raw_sql;
use tokio::task::JoinSet;

use crate::server::{SERVER, cells, cells_at, create, done, empty_schema, execute, pool};

#[tokio::test(flavor = "multi_thread")]
async fn instances_that_start_together_all_create_the_tables() {
    let Some(server) = SERVER.as_ref() else {
        return;
    };
    let cells = cells_at(&server.url()).await;
    execute(&cells_pool(server).await, "create schema together").await;
    let mut instances = JoinSet::new();
    for _ in 0..8 {
        let pool = pool(&server.url(), &[("search_path", "together")]).await;
        instances.spawn(async move { PgCells::new(pool).create_tables().await });
    }
    for created in instances.join_all().await {
        created.expect("another instance is no obstacle");
    }
    drop(cells);
}

#[tokio::test]
async fn a_start_works_if_its_snapshot_is_older_than_the_tables() -> sqlx::Result<()> {
    let Some(pool) = empty_schema("snapshot").await else {
        return Ok(());
    };
    let begin = "begin isolation level repeatable read; select 1";
    let mut late = pool.begin_with(begin).await?;
    execute(&pool, sql::CREATE_TABLES).await;
    raw_sql(sql::CREATE_TABLES).execute(&mut *late).await?;
    Ok(())
}

async fn cells_pool(server: &Postgres) -> sqlx::PgPool {
    pool(&server.url(), &[]).await
}

/// Text formats, string syntax and time zones do not matter. Under a stricter isolation level a
/// lost race is an error that [`settle`] resolves.
#[tokio::test(flavor = "multi_thread")]
async fn settings_of_the_connection_change_no_answer() {
    let Some(_) = cells().await else { return };
    let settings = [
        ("bytea_output", "escape"),
        ("standard_conforming_strings", "off"),
        ("TimeZone", "Asia/Kathmandu"),
        ("DateStyle", "German"),
        ("extra_float_digits", "-10"),
        ("default_transaction_isolation", "serializable"),
    ];
    let url = SERVER.as_ref().expect("it runs").url();
    let cells = PgCells::new(pool(&url, &settings).await);
    let first = create("\\'\0").keep_for(Duration::MAX);
    let version = done(cells.swap(&first).await);
    let mut writers = JoinSet::new();
    for _ in 0..16 {
        let cells = cells.clone();
        let key = first.key.clone();
        writers.spawn(async move {
            let swap = Swap::new(key, Some(version), "next");
            settle(&cells, &swap, PATIENCE).await.expect("it settles")
        });
    }
    let answers = writers.join_all().await;
    let done = |answer: &&Swapped| matches!(answer, Swapped::Done { .. });
    assert_eq!(answers.iter().filter(done).count(), 1);

    let missing = Swap::new(create("").key, Some(version), "next");
    let answer = settle(&cells, &missing, PATIENCE).await;
    assert!(
        matches!(&answer, Ok(Swapped::Conflict(Some(seen))) if seen.entry.is_none()),
        "{answer:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standby_refuses_reads_and_writes() {
    let Some(server) = SERVER.as_ref() else {
        return;
    };
    cells_at(&server.url()).await;
    let standby = server.standby().expect("it comes with the server");
    let cells = PgCells::new(pool(&standby.url(), &[]).await);
    let read = cells.load(b"key").await;
    let error = read.expect_err("the standby may be behind").to_string();
    assert!(error.contains("connect to the primary"), "{error}");
    let write = cells.swap(&create("value")).await;
    assert!(matches!(write, Err(CellError::NotDone(_))), "{write:?}");
}

/// The row is committed on the primary, but the server does not answer until a standby has it.
/// `statement_timeout` does not end this wait.
#[tokio::test(flavor = "multi_thread")]
async fn a_write_that_waits_for_a_standby_is_unknown_and_then_done() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let cells = cells_at(&server.url()).await;
    let admin = cells_pool(&server).await;
    let wait_for = async |standby: &str| {
        let names = format!("alter system set synchronous_standby_names = '{standby}'");
        execute(&admin, &names).await;
        execute(&admin, "select pg_reload_conf()").await;
    };
    wait_for("missing").await;
    let mut swap = create("value");
    // The servers see their new settings a moment later.
    let error = loop {
        match settle(&cells, &swap, Duration::from_millis(500)).await {
            Ok(_) => swap = create("value"),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, CellError::Unknown(_)), "{error}");
    wait_for("").await;
    done(settle(&cells, &swap, PATIENCE).await);
}
