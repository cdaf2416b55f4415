//! Jobs in real time, on a private PostgreSQL server.
#![allow(clippy::disallowed_methods, reason = "blocks a thread on purpose")]

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use quorate_cells_sqlx::PgCells;
use quorate_idempotency_tokio::{CallError, Key, Once, Policy, Schedule, Work};
use quorate_test_kit::{PATIENCE, eventually, until};
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query_scalar, raw_sql};
use tokio::runtime::Builder;

use crate::wait::until_true;

const LEASE: Duration = Duration::from_secs(2);

async fn replica(url: &str) -> (Once, PgPool) {
    let pool = PgPool::connect(url).await.unwrap();
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await.unwrap();
    let policy = Policy {
        lease: LEASE,
        ..Policy::default()
    };
    (Once::new(cells).policy(policy).unwrap(), pool)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cron_job_does_not_repeat_its_slot_after_the_store_has_lost_everything() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let (once, pool) = replica(&postgres.url()).await;
    let runs = AtomicU32::new(0);
    // Registered as of 1970, so that the first replica runs the slot of the last New Year.
    let history = "insert into quorate_cell values ('schedule-history/invoices', \
        gen_random_uuid(), '\\x0100000000000000000000000000000000'::bytea || '@yearly in utc')";
    let is_closed = "select exists (select from quorate_cell \
        where key = 'schedule/invoices' and get_byte(value, 21) = 0)";
    let is_registered = "select exists (select from quorate_cell)";
    for (setup, is_settled) in [
        (history, is_closed),
        ("truncate quorate_cell", is_registered),
    ] {
        raw_sql(setup).execute(&pool).await.unwrap();
        let yearly = Schedule::cron("@yearly", "UTC").unwrap();
        let job = once.every("invoices", yearly, Work::Repeatable, async |_| {
            runs.fetch_add(1, SeqCst);
        });
        let settled = async {
            until_true(&pool, is_settled).await;
            // A replica that does not skip the slot opens it right after its registration.
            tokio::time::sleep(Duration::from_millis(200)).await;
        };
        tokio::select! {
            ended = job => panic!("{ended:?}"),
            () = settled => assert_eq!(runs.load(SeqCst), 1),
        }
    }
}

/// The blocked process has a runtime of its own, in which nothing else happens.
#[tokio::test(flavor = "multi_thread")]
async fn work_that_blocks_its_thread_keeps_its_claim() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let url = postgres.url();
    let (other, pool) = replica(&url).await;
    for tells_tokio in [true, false] {
        let key = Key::new("#test", &tells_tokio.to_string()).unwrap();
        let mut runtime = Builder::new_multi_thread();
        let runtime = runtime.worker_threads(2).enable_all().build().unwrap();
        let (finish, finished) = mpsc::channel::<()>();
        let has_begun = Arc::new(AtomicU32::new(0));
        let own_key = key.clone();
        let own_url = url.clone();
        let begun = Arc::clone(&has_begun);
        let blocked = runtime.spawn(async move {
            let (once, _) = replica(&own_url).await;
            let work = once.call(&own_key, &(), async move |_| {
                begun.store(1, SeqCst);
                let block = || finished.recv_timeout(PATIENCE * 2);
                if tells_tokio {
                    tokio::task::block_in_place(block)
                } else {
                    block()
                }
            });
            work.await
        });
        until("the work", || has_begun.load(SeqCst) == 1).await;
        // Each heartbeat is a new version of one cell. Four of them outlast the first lease.
        let mut beats = std::collections::BTreeSet::new();
        eventually("five heartbeats", async || {
            let beat = "select write_id::text from quorate_cell where key like 'alive/%' || \
                $1::text::bytea";
            let beat = query_scalar::<_, String>(beat).bind(key.name());
            beats.extend(beat.fetch_optional(&pool).await.unwrap());
            (beats.len() >= 5).then_some(())
        })
        .await;
        let rival = other.clone().repeatable();
        let retry = rival.call(&key, &(), async |_| anyhow::Ok(())).await;
        assert!(matches!(retry, Err(CallError::Busy)), "{retry:?}");
        finish.send(()).unwrap();
        blocked.await.unwrap().unwrap();
        runtime.shutdown_background();
    }
}
