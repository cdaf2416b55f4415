//! The replicas of the nightly job are frozen and killed while they pay.

use std::iter::from_fn;
use std::process::{Command, Stdio};

use quorate_cells_sqlx::{PgCells, sql};
use quorate_test_kit::{Process, Signal, block_for, block_until};
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::{PgPool, Row as _, raw_sql};

use crate::until_true;

/// The job has more nights to catch up with than it can pay during a test. Each takes long enough
/// to be interrupted.
const TABLES: &str = "
    create table account (cents bigint, nightly_interest bigint);
    insert into account values (0, 5);
    create table paid_night (day date primary key);
    insert into paid_night values (current_date - 100000);
    create function wait() returns trigger language plpgsql as
        'begin perform pg_sleep(0.01); return new; end';
    create trigger slow before update on account for each row execute function wait();";

/// Starts a replica whose lines are its payments and its log.
fn start_replica(database: &str) -> Process {
    let mut command = Command::new("sh");
    let program = env!("CARGO_BIN_EXE_nightly_job");
    command.args(["-c", r#"exec "$0" "$@" 2>&1"#, program, database]);
    Process::start(command.stdout(Stdio::piped()))
}

/// Reads the lines that have arrived, up to the first one with `text`.
fn has_said(replica: &Process, text: &str) -> bool {
    from_fn(|| replica.try_line()).any(|line| line.contains(text))
}

fn wait_for_line(replica: &Process, text: &str) {
    block_until(&format!("a line with {text:?}"), || has_said(replica, text));
}

/// Waits until one of the replicas pays a night, and returns its index.
fn next_worker(replicas: &[Process]) -> usize {
    let pays = |replica| has_said(replica, "paid ");
    block_for("a payment", || replicas.iter().position(pays))
}

#[tokio::test(flavor = "multi_thread")]
async fn each_night_is_paid_once_although_replicas_are_frozen_and_killed() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    raw_sql(TABLES).execute(&pool).await.unwrap();

    let mut replicas = Vec::from([(); 3].map(|()| start_replica(&postgres.url())));
    let mut frozen = replicas.remove(next_worker(&replicas));
    frozen.signal(Signal::STOP);
    let killed = replicas.remove(next_worker(&replicas));
    // Only its later payments count for `next_worker`.
    while frozen.try_line().is_some() {}
    // It wakes up in the middle of its work.
    frozen.signal(Signal::CONT);
    replicas.push(frozen);
    drop(killed);
    next_worker(&replicas);

    // Leaves 300 nights to pay.
    let skip = "insert into paid_night values (current_date - 301)";
    raw_sql(skip).execute(&pool).await.unwrap();
    until_true(&pool, "select max(day) + 1 >= current_date from paid_night").await;
    let balance = "select cents, (select count(*) - 2 from paid_night) from account";
    let row = sqlx::query(balance).fetch_one(&pool).await.unwrap();
    let (cents, nights): (i64, i64) = (row.get(0), row.get(1));
    assert_eq!(cents, nights * 5);
    assert!(nights >= 300);
}

/// A database with the tables of the job and of the cells.
async fn database(postgres: &Postgres) -> PgPool {
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    raw_sql(TABLES).execute(&pool).await.unwrap();
    raw_sql(sql::CREATE_TABLES).execute(&pool).await.unwrap();
    pool
}

#[tokio::test(flavor = "multi_thread")]
async fn behind_a_pooler_a_frozen_holder_blocks_its_successor_only_for_a_while() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let Some(pooler) = PgBouncer::start(&postgres) else {
        return;
    };
    let pool = database(&postgres).await;
    // This lock keeps the first holder in its transaction.
    let mut lock = pool.begin().await.unwrap();
    raw_sql("lock account").execute(&mut *lock).await.unwrap();
    let mut frozen = start_replica(&pooler.url());
    let waits =
        "select exists (select from pg_locks where relation = 'account'::regclass and not granted)";
    until_true(&pool, waits).await;
    frozen.signal(Signal::STOP);

    let successor = start_replica(&pooler.url());
    wait_for_line(&successor, "still waiting to raise the fence");
    lock.rollback().await.unwrap();
    let replicas = [frozen, successor];
    for _ in 0..10 {
        assert_eq!(next_worker(&replicas), 1);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_migration_the_job_works_and_after_a_refusal_it_releases_the_lease() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = database(&postgres).await;
    let earlier = "alter table quorate_fence drop grant_id, drop grant_token";
    raw_sql(earlier).execute(&pool).await.unwrap();
    let mut replica = start_replica(&postgres.url());
    wait_for_line(&replica, sql::ADD_GRANT_COLUMNS);
    wait_for_line(&replica, "paid ");

    let cells = PgCells::new(pool);
    cells.raise_fence("interest", 1 << 62).await.unwrap();
    wait_for_line(&replica, "refuses token");
    assert!(!replica.wait().success());
    let leases = quorate_leases_tokio::Leases::new(cells);
    assert!(leases.try_acquire("interest").await.unwrap().is_some());
}
