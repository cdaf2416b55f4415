//! Senders that retry and hang up, servers that are killed, and a failover that loses a payment.

use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_test_kit::{Process, Signal, eventually, soon};
use quorate_test_servers::Postgres;
use sqlx::{PgPool, PgTransaction, query_scalar, raw_sql};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::wait::until_true;

/// The advisory lock 1 stops a payment before its insert, and 2 inside of its commit.
const TABLE: &str = "
    create table payment (cents bigint check (cents > 0), receipt bigserial);
    create function pause() returns trigger language plpgsql as
        'begin perform pg_advisory_xact_lock_shared(tg_argv[0]::int); return new; end';
    create trigger early before insert on payment for each row execute function pause(1);
    create constraint trigger late after insert on payment initially deferred
        for each row execute function pause(2)";
const BEFORE_INSERT: &str = "select pg_advisory_xact_lock(1)";
const IN_COMMIT: &str = "select pg_advisory_xact_lock(2)";

/// Dropping the server kills it.
struct Server {
    address: String,
    process: Process,
}

impl Server {
    fn start(postgres: &Postgres) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_webhook"));
        command.args([&postgres.url(), "127.0.0.1:0"]);
        let process = Process::start(command.stdout(Stdio::piped()));
        Self {
            address: process.line().unwrap(),
            process,
        }
    }

    async fn send(&self, id: &str, cents: i64) -> TcpStream {
        let event = format!(r#"{{"id":"{id}","cents":{cents}}}"#);
        let head = "POST / HTTP/1.1\r\nconnection: close\r\ncontent-type: application/json";
        let request = format!("{head}\r\ncontent-length: {}\r\n\r\n{event}", event.len());
        let mut stream = TcpStream::connect(&self.address).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }

    /// The receipt, or else the status.
    async fn post(&self, id: &str, cents: i64) -> Result<i64, u16> {
        let answer = rest_of(self.send(id, cents).await).await;
        match answer[9..12].parse().unwrap() {
            200 => Ok(answer.lines().last().unwrap().parse().unwrap()),
            status => Err(status),
        }
    }

    /// Sends an event whose work waits at `lock` until the transaction is dropped.
    async fn stop_at(
        &self,
        pool: &PgPool,
        lock: &'static str,
        id: &str,
        cents: i64,
    ) -> (TcpStream, PgTransaction<'static>) {
        let mut transaction = pool.begin().await.unwrap();
        raw_sql(lock).execute(&mut *transaction).await.unwrap();
        let sender = self.send(id, cents).await;
        until_true(pool, "select count(*) > 0 from pg_locks where not granted").await;
        (sender, transaction)
    }

    /// Retries until there is a receipt, which must be the only one for this amount.
    async fn books_once(&self, pool: &PgPool, id: &str, cents: i64) {
        let receipt = eventually("a receipt", async || self.post(id, cents).await.ok()).await;
        let booked = query_scalar("select receipt from payment where cents = $1").bind(cents);
        let booked: Vec<i64> = booked.fetch_all(pool).await.unwrap();
        assert_eq!(booked, [receipt], "{id}");
    }
}

async fn rest_of(mut stream: TcpStream) -> String {
    let mut text = String::new();
    soon("the answer", stream.read_to_string(&mut text))
        .await
        .unwrap();
    text
}

async fn database() -> Option<(Postgres, PgPool)> {
    let postgres = Postgres::start()?;
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    raw_sql(TABLE).execute(&pool).await.unwrap();
    Some((postgres, pool))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_is_booked_once_through_a_hang_up_a_kill_and_a_failover() {
    let Some((primary, pool)) = database().await else {
        return;
    };
    let [first, second] = [(); 2].map(|()| Server::start(&primary));
    tokio::join!(
        first.books_once(&pool, "plain", 1),
        second.books_once(&pool, "plain", 1)
    );
    assert_eq!(second.post("plain", 9).await, Err(422));
    assert_eq!(second.post("", 9).await, Err(400));
    assert_eq!(second.post("negative", -9).await, Err(500));

    let (mut sender, lock) = first.stop_at(&pool, BEFORE_INSERT, "hung up", 2).await;
    sender.shutdown().await.unwrap();
    assert_eq!(rest_of(sender).await, "");
    assert_eq!(second.post("hung up", 2).await, Err(409));
    drop(lock);
    until_true(&pool, "select count(*) = 2 from payment").await;

    let stopped = first.stop_at(&pool, IN_COMMIT, "killed", 3).await;
    drop((first, stopped));
    second.books_once(&pool, "killed", 3).await;

    let standby = primary.standby().unwrap();
    let next = PgPool::connect(&standby.url()).await.unwrap();
    for cut in [
        "alter system set primary_conninfo = ''",
        "select pg_reload_conf()",
    ] {
        raw_sql(cut).execute(&next).await.unwrap();
    }
    until_true(&next, "select count(*) = 0 from pg_stat_wal_receiver").await;
    second.books_once(&pool, "lost", 4).await;
    drop((second, pool, primary));
    raw_sql("select pg_promote()").execute(&next).await.unwrap();
    until_true(&next, "select count(*) = 3 from payment").await;
    let third = Server::start(&standby);
    for (id, cents) in [("plain", 1), ("hung up", 2), ("killed", 3), ("lost", 4)] {
        third.books_once(&next, id, cents).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_whose_sender_has_hung_up_is_booked_after_sigterm() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let mut server = Server::start(&postgres);
    let (mut sender, lock) = server.stop_at(&pool, BEFORE_INSERT, "late", 1).await;
    sender.shutdown().await.unwrap();
    assert_eq!(rest_of(sender).await, "");
    server.process.signal(Signal::TERM);
    let connect = async || TcpStream::connect(&server.address).await.err();
    eventually("a closed port", connect).await;
    lock.rollback().await.unwrap();
    assert!(server.process.wait().success());
    assert_eq!(Server::start(&postgres).post("late", 1).await, Ok(1));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_a_payment_is_taken_over_after_a_kill_before_its_commit() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let [first, second] = [(); 2].map(|()| Server::start(&postgres));
    let stopped = first.stop_at(&pool, BEFORE_INSERT, "killed", 1).await;
    drop((first, stopped));
    assert_eq!(second.post("killed", 1).await, Err(409));
    let lease = Duration::from_secs(30);
    tokio::time::sleep(lease).await;
    second.books_once(&pool, "killed", 1).await;
}
