//! The replicas of the nightly job are frozen and killed while they pay.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts and kills real processes"
)]

use std::io::{BufRead as _, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::spawn;
use std::time::Duration;

use quorate_cells_sqlx::{PgCells, sql};
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::{PgPool, Row as _, raw_sql};

/// The job has 300 nights to catch up with. Each takes long enough to be interrupted.
const TABLES: &str = "
    create table account (cents bigint, nightly_interest bigint);
    insert into account values (0, 5);
    create table paid_night (day date primary key);
    insert into paid_night values (current_date - 301);
    create function wait() returns trigger language plpgsql as
        'begin perform pg_sleep(0.01); return new; end';
    create trigger slow before update on account for each row execute function wait();";

struct Replica(Child, Receiver<String>);

impl Replica {
    /// Sends `number` for each night that this replica pays.
    fn start(database: &str, number: usize, paid: Sender<usize>) -> Self {
        let mut process = Command::new(env!("CARGO_BIN_EXE_nightly_job"))
            .arg(database)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let lines = BufReader::new(process.stdout.take().unwrap()).lines();
        spawn(move || {
            for _night in lines.map_while(Result::ok) {
                // The receiver is gone at the end of the test.
                let _ = paid.send(number);
            }
        });
        let lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let (logged, log) = channel();
        spawn(move || {
            lines
                .map_while(Result::ok)
                .try_for_each(|line| logged.send(line))
        });
        Self(process, log)
    }

    fn wait_for_log(&self, text: &str) {
        while !self
            .1
            .recv_timeout(Duration::from_secs(60))
            .unwrap()
            .contains(text)
        {}
    }

    fn signal(&self, signal: &str) {
        let pid = self.0.id().to_string();
        let sent = Command::new("kill").args([signal, &pid]).status();
        assert!(sent.unwrap().success());
    }
}

impl Drop for Replica {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

/// Waits until a replica other than `last` pays.
fn next_worker(paid: &Receiver<usize>, last: Option<usize>) -> usize {
    loop {
        let worker = paid.recv_timeout(Duration::from_secs(60)).unwrap();
        if Some(worker) != last {
            return worker;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_night_is_paid_once_although_replicas_are_frozen_and_killed() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    raw_sql(TABLES).execute(&pool).await.unwrap();

    let (sender, paid) = channel();
    let mut replicas =
        [0, 1, 2].map(|number| Some(Replica::start(&postgres.url(), number, sender.clone())));
    let frozen = next_worker(&paid, None);
    replicas[frozen].as_ref().unwrap().signal("-STOP");
    let killed = next_worker(&paid, Some(frozen));
    // It wakes up in the middle of its work.
    replicas[frozen].as_ref().unwrap().signal("-CONT");
    replicas[killed] = None;
    next_worker(&paid, Some(killed));

    let unpaid = "select max(day) + 1 < current_date from paid_night";
    while sqlx::query(unpaid).fetch_one(&pool).await.unwrap().get(0) {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let balance = "select cents, (select count(*) - 1 from paid_night) from account";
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
    let (sender, paid) = channel();
    let frozen = Replica::start(&pooler.url(), 0, sender.clone());
    let waits =
        "select exists (select from pg_locks where relation = 'account'::regclass and not granted)";
    while !raw_sql(waits)
        .fetch_one(&pool)
        .await
        .unwrap()
        .get::<bool, _>(0)
    {
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    frozen.signal("-STOP");

    let successor = Replica::start(&pooler.url(), 1, sender);
    successor.wait_for_log("still waiting to raise the fence");
    lock.rollback().await.unwrap();
    for _ in 0..10 {
        assert_eq!(next_worker(&paid, None), 1);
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
    let (sender, paid) = channel();
    let mut replica = Replica::start(&postgres.url(), 0, sender);
    replica.wait_for_log(sql::ADD_GRANT_COLUMNS);
    next_worker(&paid, None);

    let cells = PgCells::new(pool);
    cells.raise_fence("interest", 1 << 62).await.unwrap();
    replica.wait_for_log("refuses token");
    assert!(!replica.0.wait().unwrap().success());
    let leases = quorate_leases_tokio::Leases::new(cells);
    assert!(leases.try_acquire("interest").await.unwrap().is_some());
}
