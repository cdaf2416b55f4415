//! Values stay out of the logs of sqlx and of the server.

use std::error::Error;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_sqlx::PgCells;
use quorate_test_kit::until;
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::postgres::PgConnectOptions;
use sqlx::{ConnectOptions, PgPool, raw_sql};

use crate::server::{cells_at, create, done, execute, number, pool, warnings};

const SECRET: &str = "card 4242";

/// Writes the secret in every way: at once, after a wait, and with a refusal.
async fn contend(server: &Postgres, pool: &PgPool, admin: &PgPool) -> Result<(), Box<dyn Error>> {
    let cells = PgCells::new(pool.clone());
    let first = create(SECRET);
    let mut version = done(cells.swap_unless_locked(&first).await);
    let next = |version| Swap::new(first.key.clone(), Some(version), SECRET);

    for lock in ["select from quorate_cell for update", "lock quorate_cell"] {
        let mut frozen = admin.begin().await?;
        raw_sql(lock).execute(&mut *frozen).await?;
        let swap = next(version);
        let refused = cells.swap_unless_locked(&swap).await;
        assert!(refused.unwrap_err().is_locked());
        let mut tx = pool.begin_with("begin; set local lock_timeout = 1").await?;
        let refused = cells.swap_in(&mut *tx, &swap).await;
        assert!(refused.unwrap_err().is_locked());
        tx.rollback().await?;

        let waits = || server.log().matches("still waiting").count();
        let before = waits();
        let (written, ended) = tokio::join!(cells.swap(&swap), async {
            until("a logged wait", || waits() > before).await;
            frozen.rollback().await
        });
        ended?;
        version = done(written);
    }

    let begin = "begin isolation level repeatable read; select 1";
    let mut late = pool.begin_with(begin).await?;
    let mut winner = pool.begin().await?;
    done(cells.swap_in(&mut *winner, &next(version)).await);
    done(cells.swap_in(&mut *winner, &create(SECRET)).await);
    winner.commit().await?;
    let lost = cells.swap_in(&mut *late, &next(version)).await;
    assert!(lost.unwrap_err().to_string().contains("serialize"));
    late.rollback().await?;

    let stored = cells.load(&first.key).await?.entry;
    assert_eq!(stored.expect("it was written").value, SECRET);
    Ok(())
}

#[tokio::test]
async fn slow_and_contended_writes_log_no_value() -> Result<(), Box<dyn Error>> {
    let Some(server) = Postgres::start() else {
        return Ok(());
    };
    let Some(pooler) = PgBouncer::start(&server) else {
        return Ok(());
    };
    let admin = pool(&server.url(), &[]).await;
    execute(&admin, "alter role postgres set log_lock_waits = on").await;
    execute(&admin, "alter role postgres set deadlock_timeout = 500").await;
    let mut pools = Vec::new();
    for url in [server.url(), pooler.url()] {
        // For sqlx, each statement is slow.
        let options: PgConnectOptions = url.parse()?;
        let level = "warn".parse().expect("it is a level");
        let options = options.log_slow_statements(level, Duration::ZERO);
        pools.push(PgPool::connect_with(options).await?);
    }
    cells_at(&server.url()).await;
    for change in ["", "drop function quorate_cell_2"] {
        execute(&admin, change).await;
        for pool in &pools {
            contend(&server, pool, &admin).await?;
        }
    }
    execute(&pools[0], "select 'of the user'").await;

    let of_sqlx = warnings();
    assert!(of_sqlx.contains("of the user"), "{of_sqlx}");
    for log in [of_sqlx, server.log()] {
        for trace in [SECRET, &hex::encode(SECRET)] {
            assert!(!log.contains(trace), "{log}");
        }
    }
    Ok(())
}

/// An entry for each write would push the user's statements out of the statistics.
#[tokio::test]
async fn writes_share_their_entries_in_pg_stat_statements() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let preload = "alter system set shared_preload_libraries = pg_stat_statements";
    execute(&pool(&server.url(), &[]).await, preload).await;
    let server = server.shut_down().start();
    let admin = pool(&server.url(), &[]).await;
    execute(&admin, "create extension pg_stat_statements").await;
    let cells = cells_at(&server.url()).await;
    for change in ["", "drop function quorate_cell_2"] {
        execute(&admin, change).await;
        for _ in 0..50 {
            done(cells.swap(&create(SECRET)).await);
        }
    }
    let entries = number(&admin, "select count(*) from pg_stat_statements").await;
    assert!(entries < 40, "{entries}");
    let with_value = "select count(*) from pg_stat_statements \
        where query like '%' || encode('card 4242', 'hex') || '%'";
    assert_eq!(number(&admin, with_value).await, 0);
}
