//! The replicas of the leader are stopped, frozen and killed, and their database fails over.

use std::iter::from_fn;
use std::process::{Command, Stdio};

use quorate_cells_sqlx::{PgCells, sql};
use quorate_leases_tokio::Leases;
use quorate_test_kit::{Process, Proxy, Signal, block_for, block_until};
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::{PgPool, query_as, raw_sql};

use crate::wait::until_true;

/// Each write takes long enough to be interrupted.
const TABLES: &str = "
    create table journal (line bigint, token bigint);
    create function wait() returns trigger language plpgsql as
        'begin perform pg_sleep(0.05); return new; end';
    create trigger slow before insert on journal for each row execute function wait();";

/// Starts a replica whose lines are its writes and its log.
fn start_replica(database: &str) -> Process {
    let mut command = Command::new(env!("CARGO_BIN_EXE_leader"));
    command.arg(database).env("RUST_LOG", "info");
    Process::start(command.stdout(Stdio::piped()))
}

/// Reads the lines that have arrived, up to the first one with `text`.
fn has_said(replica: &Process, text: &str) -> bool {
    from_fn(|| replica.try_line()).any(|line| line.contains(text))
}

fn wait_for_line(replica: &Process, text: &str) {
    block_until(&format!("a line with {text:?}"), || has_said(replica, text));
}

/// Waits until one of the replicas writes, and returns its index.
fn next_worker(replicas: &[Process]) -> usize {
    let writes = |replica| has_said(replica, "wrote ");
    block_for("a write", || replicas.iter().position(writes))
}

/// Checks that each line was written once, and that no leader wrote after its successor.
async fn count_terms(pool: &PgPool) -> usize {
    let journal = query_as("select line, token from journal order by line");
    let journal: Vec<(i64, i64)> = journal.fetch_all(pool).await.unwrap();
    assert!(journal.iter().zip(1..).all(|(row, line)| row.0 == line));
    assert!(journal.is_sorted_by_key(|row| row.1), "{journal:?}");
    journal.chunk_by(|a, b| a.1 == b.1).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn leaders_write_in_turn_although_they_are_frozen_and_killed() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    raw_sql(TABLES).execute(&pool).await.unwrap();

    let mut replicas = Vec::from([(); 3].map(|()| start_replica(&postgres.url())));
    let mut frozen = replicas.remove(next_worker(&replicas));
    frozen.signal(Signal::STOP);
    let killed = replicas.remove(next_worker(&replicas));
    // It wakes up in the middle of its work.
    frozen.signal(Signal::CONT);
    wait_for_line(&frozen, "lost the lease");
    replicas.push(frozen);
    drop(killed);
    until_true(&pool, "select count(distinct token) >= 3 from journal").await;
    assert!(count_terms(&pool).await >= 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_outlast_a_failover_that_loses_a_term_and_release_at_sigterm() {
    let Some(primary) = Postgres::start() else {
        return;
    };
    database(&primary).await;
    let proxy = Proxy::start(primary.port());
    let url = format!("postgres://postgres@127.0.0.1:{}/postgres", proxy.port());
    let mut replicas = Vec::from([(); 2].map(|()| start_replica(&url)));
    let mut first = replicas.remove(next_worker(&replicas));
    let standby = primary.standby().expect("it comes with the server");
    let pool = PgPool::connect(&standby.url()).await.unwrap();
    raw_sql("select pg_promote()").execute(&pool).await.unwrap();
    let terms = count_terms(&pool).await;

    // Only the old primary knows the next term.
    first.signal(Signal::TERM);
    assert!(first.wait().success());
    let mut second = replicas.remove(next_worker(&replicas));
    drop(primary);
    proxy.move_to(standby.port());
    let has_written = async || (count_terms(&pool).await > terms).then_some(());
    quorate_test_kit::eventually("a new term", has_written).await;

    second.signal(Signal::TERM);
    assert!(second.wait().success());
    let leases = Leases::new(PgCells::new(pool));
    assert_eq!(leases.holder("journal").await.unwrap(), None);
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
    raw_sql("lock journal").execute(&mut *lock).await.unwrap();
    let mut frozen = start_replica(&pooler.url());
    let waits =
        "select exists (select from pg_locks where relation = 'journal'::regclass and not granted)";
    until_true(&pool, waits).await;
    frozen.signal(Signal::STOP);

    let successor = start_replica(&pooler.url());
    wait_for_line(&successor, "still waiting to raise the fence");
    lock.rollback().await.unwrap();
    let replicas = [frozen, successor];
    for _ in 0..10 {
        assert_eq!(next_worker(&replicas), 1);
    }
    count_terms(&pool).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_names_a_missing_migration_and_releases_the_lease_after_a_refusal() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = database(&postgres).await;
    let earlier = "alter table quorate_fence drop grant_id, drop grant_token";
    raw_sql(earlier).execute(&pool).await.unwrap();
    let replica = start_replica(&postgres.url());
    wait_for_line(&replica, sql::ADD_GRANT_COLUMNS);
    raw_sql(sql::ADD_GRANT_COLUMNS)
        .execute(&pool)
        .await
        .unwrap();
    wait_for_line(&replica, "wrote ");

    let cells = PgCells::new(pool);
    cells.raise_fence_for("journal", 1 << 62, 1).await.unwrap();
    wait_for_line(&replica, "refuses token");
    wait_for_line(&replica, "released the lease");
    let leases = Leases::new(cells);
    assert!(
        quorate_test_kit::soon("the lease", leases.acquire("journal"))
            .await
            .is_ok()
    );
}
