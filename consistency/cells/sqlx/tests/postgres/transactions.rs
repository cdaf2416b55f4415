//! Cells in the user's own transactions, and beside them.

use std::time::Duration;

use quorate_cells::{CellError, CellStore, Swap, SwapIn, Swapped, settle};
use quorate_cells_sqlx::PgCells;

use crate::server::{SERVER, cells, create, done, execute, number, pool};

#[tokio::test]
async fn a_cell_and_other_tables_change_together_or_not_at_all() -> sqlx::Result<()> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    execute(&pool, "create table payment (amount bigint)").await;
    let record = create("paid");
    for commits in [false, true] {
        let mut tx = pool.begin().await?;
        sqlx::query("insert into payment values (900)")
            .execute(&mut *tx)
            .await?;
        done(cells.swap_in(&mut *tx, &record).await);
        if commits {
            tx.commit().await?;
        } else {
            tx.rollback().await?;
        }
        let recorded = cells.load(&record.key).await.expect("the server is up");
        assert_eq!(recorded.entry.is_some(), commits);
        let payments = number(&pool, "select count(*) from payment").await;
        assert_eq!(payments, i64::from(commits));
    }

    // The answer to the commit was lost, so the client repeats the transaction. It must not pay
    // again.
    let mut tx = pool.begin().await?;
    let repeated = cells.swap_in(&mut *tx, &record).await;
    assert!(matches!(repeated, Ok(Swapped::Conflict(_))), "{repeated:?}");
    Ok(())
}

#[tokio::test]
async fn a_lost_race_under_repeatable_read_is_an_error_that_did_nothing() -> sqlx::Result<()> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let first = create("first");
    let version = done(cells.swap(&first).await);
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    let mut tx = pool
        .begin_with("begin isolation level repeatable read")
        .await?;
    sqlx::query("select 1").execute(&mut *tx).await?;
    let winner = Swap::new(first.key.clone(), Some(version), "winner");
    done(cells.swap(&winner).await);
    let late = Swap::new(first.key, Some(version), "late");
    let lost = cells.swap_in(&mut *tx, &late).await;
    assert!(matches!(lost, Err(CellError::NotDone(_))), "{lost:?}");
    Ok(())
}

/// A claim must commit by itself, because it waits for every open transaction that writes the same
/// key.
#[tokio::test]
async fn a_write_waits_for_an_open_transaction_until_the_lock_timeout() -> sqlx::Result<()> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let url = SERVER.as_ref().expect("it runs").url();
    let pool_in_a_hurry = pool(&url, &[("lock_timeout", "50ms")]).await;
    let mut tx = pool_in_a_hurry.begin().await?;
    // The first write may have to wait for other tests, which share the table.
    let no_hurry = sqlx::query("set local lock_timeout = 0");
    no_hurry.execute(&mut *tx).await?;
    let first = create("first");
    done(cells.swap_in(&mut *tx, &first).await);

    let hurried = PgCells::new(pool_in_a_hurry);
    let second = Swap::new(first.key.clone(), None, "second");
    let refused = hurried.swap(&second).await;
    assert!(matches!(refused, Err(CellError::NotDone(_))), "{refused:?}");

    let patient = tokio::spawn(async move { cells.swap(&second).await });
    tx.commit().await?;
    let conflict = patient.await.expect("no panic");
    let Ok(Swapped::Conflict(Some(seen))) = &conflict else {
        panic!("{conflict:?}");
    };
    assert_eq!(seen.entry.as_ref().expect("it exists").value, "first");
    Ok(())
}

/// `now()` would stand still.
#[tokio::test]
async fn the_time_moves_within_a_transaction() -> sqlx::Result<()> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    let mut tx = pool.begin().await?;
    let mut times = Vec::new();
    for _ in 0..2 {
        let Ok(Swapped::Done { time, .. }) = cells.swap_in(&mut *tx, &create("value")).await else {
            panic!("nobody else writes this cell");
        };
        times.push(time.expect("PostgreSQL has a clock"));
        sqlx::query("select pg_sleep(0.001)")
            .execute(&mut *tx)
            .await?;
    }
    assert!(times[0] < times[1], "{times:?}");
    Ok(())
}

#[tokio::test]
async fn only_cells_whose_time_is_over_are_deleted() {
    let Some(cells) = cells().await else { return };
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    execute(
        &pool,
        "insert into quorate_cell \
         select convert_to('old' || n, 'UTF8'), gen_random_uuid(), '', now() - interval '1 hour' \
         from generate_series(1, 2500) as n",
    )
    .await;
    let kept = [
        create("a"),
        create("b").keep_for(Duration::from_secs(3_600)),
    ];
    for swap in &kept {
        done(cells.swap(swap).await);
    }
    // Another test may delete some of them at the same time.
    cells.delete_expired().await.expect("the server is up");
    let old = "select count(*) from quorate_cell where keep_until < now() - interval '1 minute'";
    while number(&pool, old).await > 0 {
        tokio::task::yield_now().await;
    }
    for swap in &kept {
        let seen = cells.load(&swap.key).await.expect("the server is up");
        assert!(seen.entry.is_some());
    }
}

/// An unchanged expiry lets PostgreSQL update the row without its indexes.
#[tokio::test]
async fn the_expiry_changes_only_if_it_is_too_early_or_much_too_late() -> sqlx::Result<()> {
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    let key = create("").key;
    let mut version = None;
    let mut before = None;
    for (keep, changes) in [
        (Some(100_000), true),
        (Some(100_000), false),
        (Some(99_000), false),
        (Some(102_100), true),
        (Some(90_000), true),
        (None, true),
        (Some(90_000), true),
    ] {
        let mut swap = Swap::new(key.clone(), version, "value");
        swap.keep = keep.map(Duration::from_secs);
        version = Some(done(cells.swap(&swap).await));
        let read = "select keep_until::text, date_part('epoch', keep_until - now()) from \
            quorate_cell where key = $1";
        let read = sqlx::query_as(read).bind(&key[..]).fetch_one(&pool);
        let (until, left): (Option<String>, Option<f64>) = read.await?;
        assert_eq!(until != before, changes, "{keep:?}");
        assert!(left >= keep.map(|keep| keep as f64), "{keep:?}: {left:?}");
        before = until;
    }
    Ok(())
}

/// The future of a write is dropped at different moments. The write may be done or not, and the
/// connection stays usable.
#[tokio::test]
async fn a_cancelled_write_can_be_settled() {
    let Some(cells) = cells().await else { return };
    for delay in 0..40 {
        let swap = create("value");
        let limit = Duration::from_micros(delay * 25);
        let _ = tokio::time::timeout(limit, cells.swap(&swap)).await;
        done(settle(&cells, &swap, Duration::from_secs(60)).await);
    }
}

#[tokio::test]
async fn a_write_for_a_transaction_is_refused_without_one() -> Result<(), Box<dyn std::error::Error>>
{
    let Some(cells) = cells().await else {
        return Ok(());
    };
    let pool = pool(&SERVER.as_ref().expect("it runs").url(), &[]).await;
    let mut connection = pool.acquire().await?;
    let record = create("paid");
    let refused = cells.swap_in(&mut *connection, &record).await;
    let Err(CellError::NotDone(error)) = refused else {
        panic!("{refused:?}");
    };
    assert!(error.to_string().contains("Call `begin` first"), "{error}");
    assert_eq!(cells.load(&record.key).await?.entry, None);

    // sqlx does not know that this transaction has ended.
    let mut ended = sqlx::Connection::begin(&mut *connection).await?;
    sqlx::raw_sql("rollback").execute(&mut *ended).await?;
    let error = cells.swap_in(&mut *ended, &record).await.unwrap_err();
    assert!(error.to_string().contains("Call `begin` first"), "{error}");
    assert_eq!(cells.load(&record.key).await?.entry, None);
    ended.rollback().await?;

    // sqlx does not know of this transaction.
    sqlx::raw_sql("begin").execute(&mut *connection).await?;
    done(cells.swap_in(&mut *connection, &record).await);
    assert_eq!(cells.load(&record.key).await?.entry, None);
    sqlx::raw_sql("commit").execute(&mut *connection).await?;
    assert!(cells.load(&record.key).await?.entry.is_some());
    Ok(())
}
