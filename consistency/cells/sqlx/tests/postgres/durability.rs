//! Servers and connections that could forget a write.

use std::error::Error;
use std::time::Duration;

use quorate_cells::{CellStore, Swap, SwapIn};
use quorate_cells_sqlx::{PgCells, sql};
use quorate_test_kit::until;
use quorate_test_servers::Postgres;
use sqlx::postgres::PgPoolOptions;
use sqlx::{PgPool, query_scalar, raw_sql};

use crate::server::{create, done, execute, in_schema, number, pool, until_number};

type Outcome = Result<(), Box<dyn Error>>;

/// A pool of one connection, with the settings of `pool`.
fn single(pool: &PgPool) -> PgPool {
    let single = PgPoolOptions::new().max_connections(1);
    single.connect_lazy_with((*pool.connect_options()).clone())
}

/// Expects that each write is refused for `cause`, until the program accepts the risk.
async fn assert_refused(pool: &PgPool, cause: &str) -> Outcome {
    let cells = PgCells::new(pool.clone());
    let swap = create("value");
    let own = cells.swap(&swap).await.unwrap_err();
    let mut tx = pool.begin().await?;
    let within = cells.swap_in(&mut *tx, &swap).await.unwrap_err();
    tx.commit().await?;
    assert!(own.is_permanent() && within.is_permanent());
    let start = cells.create_tables().await.unwrap_err();
    let raise = cells.raise_fence_for("job", 1, 1).await.unwrap_err();
    for error in [&own as &dyn Error, &within, &start, &raise] {
        let message = error.to_string();
        assert!(message.contains(cause), "{message}");
        assert!(message.contains("accept_lost_writes()"), "{message}");
    }
    assert_eq!(cells.load(&swap.key).await?.entry, None);

    let cells = cells.accept_lost_writes();
    cells.create_tables().await?;
    done(cells.swap(&swap).await);
    cells.raise_fence_for("job", 1, 1).await?;
    Ok(())
}

#[tokio::test]
async fn a_server_without_fsync_is_refused() -> Outcome {
    let Some(server) = Postgres::start() else {
        return Ok(());
    };
    let admin = single(&pool(&server.url(), &[]).await);
    let running = PgCells::new(admin.clone());
    running.create_tables().await?;
    done(running.swap(&create("value")).await);
    execute(&admin, "alter system set fsync = off").await;
    execute(&admin, "select pg_reload_conf()").await;
    let applied = "select count(*) where current_setting('fsync') = 'off'";
    until_number(&admin, applied, 1).await;
    assert_refused(&admin, "`fsync`").await?;

    // A program that started earlier notices it after a minute.
    until("an idle connection", || admin.num_idle() > 0).await;
    tokio::time::pause();
    tokio::time::advance(Duration::from_secs(60)).await;
    tokio::time::resume();
    assert!(running.swap(&create("")).await.unwrap_err().is_permanent());
    Ok(())
}

#[tokio::test]
async fn only_unlogged_tables_of_cells_and_fences_are_refused() -> Outcome {
    let Some((cells, pool)) = in_schema("unlogged").await else {
        return Ok(());
    };
    execute(&pool, "create unlogged table cache ()").await;
    cells.create_tables().await?;
    for table in ["quorate_cell", "quorate_fence"] {
        execute(&pool, &format!("alter table {table} set unlogged")).await;
        assert_refused(&pool, &format!("{table} is unlogged")).await?;
        execute(&pool, &format!("alter table {table} set logged")).await;
    }
    Ok(cells.create_tables().await?)
}

#[tokio::test]
async fn synchronous_commit_is_raised_only_from_off_and_only_for_own_writes() -> Outcome {
    let Some((_, admin)) = in_schema("commits").await else {
        return Ok(());
    };
    // The triggers run at the commit.
    let watch = "create table seen (id serial, level text); create function note() returns trigger \
        language plpgsql as $$ begin insert into seen (level) values \
        (current_setting('synchronous_commit')); return null; end $$; create constraint trigger \
        note after insert or update on quorate_cell initially deferred for each row execute \
        function note(); create constraint trigger note after insert on quorate_fence initially \
        deferred for each row execute function note()";
    execute(&admin, watch).await;
    for change in ["", "drop function quorate_cell_2"] {
        execute(&admin, change).await;
        for (level, own) in [
            ("off", "on"),
            ("local", "local"),
            ("remote_apply", "remote_apply"),
        ] {
            let options = (*admin.connect_options()).clone();
            let options = options.options([("synchronous_commit", level)]);
            let pool = single(&PgPool::connect_lazy_with(options));
            execute(&admin, "delete from seen; delete from quorate_fence").await;
            let cells = PgCells::new(pool.clone());
            let first = create("value");
            let version = done(cells.swap_unless_locked(&first).await);
            done(cells.swap(&Swap::new(first.key, Some(version), "")).await);
            execute(&pool, &sql::swap(&create("value"))).await;
            let mut tx = cells.raise_fence_for("job", 1, 1).await?.begin().await?;
            done(cells.swap_in(&mut *tx, &create("value")).await);
            tx.commit().await?;
            let seen = query_scalar::<_, String>("select level from seen order by id");
            assert_eq!(seen.fetch_all(&admin).await?, [own, own, own, own, level]);
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_transaction_that_was_left_in_the_pool_swallows_no_write() -> Outcome {
    let Some((observer, admin)) = in_schema("left_open").await else {
        return Ok(());
    };
    execute(&admin, "create table half_done (step int)").await;
    let pool = single(&admin);
    let leave_open = async || {
        let begin = "begin isolation level repeatable read; insert into half_done values (1)";
        execute(&pool, begin).await;
    };
    let mut token = 0;
    for change in ["", "drop function quorate_cell_2"] {
        execute(&admin, change).await;
        let cells = PgCells::new(pool.clone());
        // The first call of a store takes another path than later ones.
        for _ in 0..2 {
            leave_open().await;
            let ours = create("value");
            done(cells.swap(&ours).await);
            assert!(observer.load(&ours.key).await?.entry.is_some());

            leave_open().await;
            let theirs = create("value");
            done(observer.swap(&theirs).await);
            assert!(cells.load(&theirs.key).await?.entry.is_some());

            leave_open().await;
            token += 1;
            let fence = cells.raise_fence_for("job", token, 1).await?;
            let newest = number(&admin, "select newest from quorate_fence").await;
            assert_eq!(newest, token as i64);
            leave_open().await;
            fence.begin().await?.commit().await?;
        }
        // A failed transaction costs one attempt, and then its connection is gone.
        raw_sql("begin; select 1 / 0")
            .execute(&pool)
            .await
            .unwrap_err();
        let swap = create("value");
        assert!(cells.swap(&swap).await.is_err());
        done(cells.swap(&swap).await);
    }
    assert_eq!(number(&admin, "select count(*) from half_done").await, 0);
    Ok(())
}
