//! Writes delete expired cells.

use std::error::Error;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn, WriteId};
use quorate_cells_sqlx::{PgCells, sql};
use quorate_test_kit::soon;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, raw_sql};

use crate::server::{create, done, execute, in_schema, number, until_number, warnings};

const EXPIRED: &str = "select count(*) from quorate_cell where keep_until < now()";
const HOUR: Duration = Duration::from_secs(3_600);

/// A table with 200 expired cells.
async fn with_expired(name: &str) -> Option<(PgCells, PgPool)> {
    let (cells, pool) = in_schema(name).await?;
    let fill = "insert into quorate_cell select convert_to('old' || n, 'UTF8'), \
        gen_random_uuid(), '', now() - interval '1 hour' from generate_series(1, 200) as n";
    execute(&pool, fill).await;
    Some((cells, pool))
}

#[tokio::test]
async fn new_cells_replace_the_expired_ones_that_nobody_has_locked() -> sqlx::Result<()> {
    let Some((cells, pool)) = with_expired("swept").await else {
        return Ok(());
    };
    let mut frozen = pool.begin().await?;
    let revive = "update quorate_cell set keep_until = null where key = 'old1'";
    raw_sql(revive).execute(&mut *frozen).await?;
    for _ in 0..25 {
        done(soon("a write", cells.swap(&create("for ever"))).await);
        done(cells.swap(&create("for now").keep_for(HOUR)).await);
    }
    assert_eq!(number(&pool, EXPIRED).await, 1);
    frozen.commit().await?;
    assert_eq!(number(&pool, "select count(*) from quorate_cell").await, 51);
    Ok(())
}

#[tokio::test]
async fn a_role_that_may_not_delete_can_write_and_is_warned_once() {
    let Some((_, admin)) = with_expired("unswept").await else {
        return;
    };
    let grant = "create role hoarder login; grant usage on schema unswept to hoarder; \
        grant select, insert, update on quorate_cell to hoarder";
    execute(&admin, grant).await;
    let hoarder = (*admin.connect_options()).clone().username("hoarder");
    let cells = PgCells::new(PgPool::connect_lazy_with(hoarder));
    for _ in 0..40 {
        done(cells.swap(&create("value")).await);
    }
    let log = warnings();
    assert_eq!(log.matches("cannot delete expired").count(), 1, "{log}");
    assert_eq!(number(&admin, EXPIRED).await, 200);
}

/// A consumer of a queue writes only in its own transactions, here on a single connection.
#[tokio::test]
async fn cells_in_a_transaction_delete_expired_ones_outside_it() -> Result<(), Box<dyn Error>> {
    let Some((_, admin)) = with_expired("swept_beside").await else {
        return Ok(());
    };
    let pool = PgPoolOptions::new().max_connections(1);
    let pool = pool.connect_lazy_with((*admin.connect_options()).clone());
    let cells = PgCells::new(pool.clone());
    let mut tx = pool.begin().await?;
    for _ in 0..50 {
        done(cells.swap_in(&mut *tx, &create("").keep_for(HOUR)).await);
    }
    let seen = sqlx::query_scalar::<_, i64>(EXPIRED).fetch_one(&mut *tx);
    assert_eq!(seen.await?, 200);
    tx.rollback().await?;
    until_number(&admin, EXPIRED, 0).await;
    Ok(())
}

#[tokio::test]
async fn the_statements_for_other_clients_delete_expired_cells() -> sqlx::Result<()> {
    let Some((_, pool)) = with_expired("swept_by_text").await else {
        return Ok(());
    };
    let write = |id| {
        let write = WriteId(id);
        sql::swap(&Swap {
            write,
            ..create("")
        })
    };
    let mut tx = pool.begin().await?;
    for id in 0..64 {
        let write = raw_sql(sqlx::AssertSqlSafe(write(id)));
        write.execute(&mut *tx).await?;
    }
    tx.commit().await?;
    assert_eq!(number(&pool, EXPIRED).await, 200);
    for id in 0..64 {
        execute(&pool, &write(id)).await;
    }
    assert_eq!(number(&pool, EXPIRED).await, 0);
    assert_eq!(
        number(&pool, "select count(*) from quorate_cell").await,
        128
    );
    Ok(())
}
