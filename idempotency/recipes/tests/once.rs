//! The three programs on `Once`. Two of them are killed after each of their requests to the
//! database.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::Duration;

use quorate_cells::{CellStore as _, Faults, FaultyCells, Swap};
use quorate_cells_sqlx::{PgCells, sql};
use quorate_idempotency_tokio::{CallError, Key, Once, Policy, Work};
use quorate_leases_tokio::Leases;
use quorate_test_kit::{Process, Signal, soon};
use quorate_test_servers::Postgres;
use sqlx::{PgPool, query, raw_sql};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::wait::until_true;

const CONSUMER: &str = env!("CARGO_BIN_EXE_consumer");
const JOB: &str = env!("CARGO_BIN_EXE_scheduled_job");
/// Seconds between two slots of the job: so many that a test stays in one slot.
const PERIOD: &str = "1700000000";
const IS_DONE: &str = "select exists (select from quorate_cell where key = 'schedule/report' and get_byte(value, 21) = 0)";
const TWICE: &str = "select from report group by slot having count(*) > 1";

async fn database() -> Option<(Postgres, PgPool)> {
    let postgres = Postgres::start()?;
    let pool = PgPool::connect(&postgres.url()).await.unwrap();
    let tables = "create table shipment (id text); create table report (slot text)";
    raw_sql(tables).execute(&pool).await.unwrap();
    raw_sql(sql::CREATE_TABLES).execute(&pool).await.unwrap();
    Some((postgres, pool))
}

fn start<const N: usize>(program: &str, arguments: [&str; N], input: &str) -> Process {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::piped());
    let mut process = Process::start(command.stdout(Stdio::piped()));
    let mut stdin = process.child().stdin.take().unwrap();
    stdin.write_all(input.as_bytes()).unwrap();
    process
}

/// Waits until the program has ended by itself, and returns its lines.
fn lines(mut process: Process) -> Vec<String> {
    let lines = std::iter::from_fn(|| process.line()).collect();
    assert!(process.wait().success());
    lines
}

/// Passes `steps` requests of a program to the database, and then kills the program. Returns
/// whether it had printed a line.
async fn kill_after(steps: usize, postgres: &Postgres, program: &str, input: &str) -> bool {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let [own, server] = [listener.local_addr().unwrap().port(), postgres.port()];
    let url = (postgres.url()).replace(&format!(":{server}/"), &format!(":{own}/"));
    let mut process = start(program, [&url, PERIOD], input);
    let left = watch::Sender::new(steps);
    let mut relays = JoinSet::new();
    let run = async {
        while *left.borrow() > 0 && process.status().is_none() {
            let accept = tokio::time::timeout(Duration::from_millis(5), listener.accept());
            if let Ok(accepted) = accept.await {
                relays.spawn(relay(accepted.unwrap().0, server, left.clone()));
            }
        }
    };
    soon("the last request", run).await;
    process.child().kill().unwrap();
    relays.join_all().await;
    process.line().is_some()
}

/// Ends when the server has handled all requests that passed, and has closed the connection.
async fn relay(client: TcpStream, port: u16, left: watch::Sender<usize>) {
    let server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
    let [(mut requests, mut to_client), (mut answers, mut to_server)] =
        [client, server].map(|stream| {
            stream.set_nodelay(true).unwrap();
            stream.into_split()
        });
    let take_one = |left: &mut usize| left.checked_sub(1).map(|less| *left = less).is_some();
    let forward = async move {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(size @ 1..) = requests.read(&mut buffer).await {
            if left.send_if_modified(take_one) {
                let _ = to_server.write_all(&buffer[..size]).await;
            }
        }
    };
    let backward = async {
        let _ = tokio::io::copy(&mut answers, &mut to_client).await;
        let _ = tokio::io::copy(&mut answers, &mut tokio::io::sink()).await;
    };
    tokio::join!(forward, backward);
}

async fn count(pool: &PgPool, rows: &'static str) -> usize {
    query(rows).fetch_all(pool).await.unwrap().len()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_shipped_once_wherever_its_consumer_is_killed() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    for steps in 1.. {
        let order = format!("order-{steps}\n");
        let is_acknowledged = kill_after(steps, &postgres, CONSUMER, &order).await;
        if is_acknowledged {
            assert_eq!(count(&pool, "select from shipment").await, steps);
        }
        let again = [(); 2].map(|()| start(CONSUMER, [&postgres.url()], &order));
        assert_eq!(
            again.map(lines).concat(),
            vec![format!("ack order-{steps}"); 2]
        );
        assert_eq!(count(&pool, "select from shipment").await, steps);
        if is_acknowledged {
            return assert!(steps > 5);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slot_has_one_report_wherever_its_replica_is_killed() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let cells = PgCells::new(pool.clone());
    let mut finished_by_successor = 0;
    for steps in 1.. {
        let has_finished = kill_after(steps, &postgres, JOB, "").await;
        finished_by_successor += 1 - count(&pool, "select from report").await;
        // For the successor, the lease of the killed replica has ended.
        let later = FaultyCells::new(cells.clone(), Faults::NONE, 0);
        later.move_clock_forward(Duration::from_secs(60));
        // The successor watches the store for its own lease before it takes over.
        let policy = Policy {
            lease: Duration::from_secs(2),
            ..Policy::default()
        };
        let once = Once::new(later).policy(policy).unwrap();
        let period = PERIOD.parse().unwrap();
        let successor = once.every(
            "report",
            Duration::from_secs(period),
            Work::Repeatable,
            async |_| {
                let report = query("insert into report values ('late')");
                report.execute(&pool).await.map(drop)
            },
        );
        tokio::select! {
            ended = successor => panic!("{ended:?}"),
            () = until_true(&pool, IS_DONE) => {}
        }
        assert_eq!(count(&pool, "select from report").await, 1, "{steps} steps");
        let clear = "delete from report; delete from quorate_cell";
        raw_sql(clear).execute(&pool).await.unwrap();
        if has_finished {
            return assert!((8..steps).contains(&finished_by_successor));
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_replicas_write_one_report_in_each_slot() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let _replicas = [(); 3].map(|()| start(JOB, [&postgres.url(), "0.1"], ""));
    until_true(&pool, "select count(*) >= 8 from report").await;
    assert_eq!(count(&pool, TWICE).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_finishes_its_report_after_sigterm() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let mut lock = pool.begin().await.unwrap();
    let lock_table = raw_sql("lock report in share mode");
    lock_table.execute(&mut *lock).await.unwrap();
    // The shell sends the log to the pipe, too.
    let mut replica = start(
        "sh",
        ["-c", r#"exec "$0" "$@" 2>&1"#, JOB, &postgres.url(), PERIOD],
        "",
    );
    until_true(&pool, "select count(*) > 0 from pg_locks where not granted").await;
    replica.signal(Signal::TERM);
    while replica.line().unwrap() != "stopping" {}
    drop(lock);
    assert!(lines(replica).contains(&format!("report@{PERIOD}")));
    assert_eq!(count(&pool, "select from report").await, 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn slow_the_report_of_the_night_is_written_once_through_a_deploy_and_a_failover() {
    let Some((primary, pool)) = database().await else {
        return;
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let [own, server] = [listener.local_addr().unwrap().port(), primary.port()];
    let url = (primary.url()).replace(&format!(":{server}/"), &format!(":{own}/"));
    let (fail_over, port) = watch::channel(server);
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(
                client,
                *port.borrow(),
                watch::Sender::new(usize::MAX),
            ));
        }
    });
    let mut lock = pool.begin().await.unwrap();
    raw_sql("lock report in share mode")
        .execute(&mut *lock)
        .await
        .unwrap();
    // The job has had this schedule since 1970, so it has missed the slot of the last night.
    let history = [&[1][..], &[0; 16], b"0 3 * * * in europe/berlin"].concat();
    let history = Swap::new("schedule-history/report", None, history);
    let _ = PgCells::new(pool.clone()).swap(&history).await.unwrap();
    let old = [(); 3].map(|()| start(JOB, [&url], ""));
    let is_at_work =
        "select exists (select from pg_locks where not granted and relation = 'report'::regclass)";
    until_true(&pool, is_at_work).await;
    let _new = [(); 3].map(|()| start(JOB, [&url], ""));
    drop((old, lock));

    let standby = primary.standby().unwrap();
    let next = PgPool::connect(&standby.url()).await.unwrap();
    let have_looked = "select count(*) >= 3 from pg_stat_activity where state = 'idle' and query \
        ~* '^\\s*select.*quorate_cell'";
    until_true(&pool, have_looked).await;
    fail_over.send_replace(standby.port());
    drop((pool, primary));
    raw_sql("select pg_promote()").execute(&next).await.unwrap();
    until_true(&next, IS_DONE).await;
    let at_three = "select from report where (to_timestamp(substr(slot, 8)::bigint) at time zone \
        'Europe/Berlin')::time = '03:00'";
    assert_ne!(count(&next, at_three).await, 0);
    assert_eq!(count(&next, TWICE).await, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_sees_and_frees_locks_and_keys() {
    let Some((postgres, pool)) = database().await else {
        return;
    };
    let operator = |name: &str, token: u64| {
        let arguments = [&postgres.url(), name, &token.to_string()];
        lines(start(env!("CARGO_BIN_EXE_operator"), arguments, ""))
    };
    let cells = PgCells::new(pool);
    let leases = Leases::new(cells.clone()).with_ttl(Duration::from_secs(600));
    let lease = leases.with_owner("web-1").acquire("report").await.unwrap();
    let once = Once::new(cells.clone());
    let key = Key::new("#orders", "7").unwrap();
    let failed = once.call(&key, &(), async |_| Err::<String, _>("timeout"));
    assert!(failed.await.is_err());
    let retry = || once.call(&key, &(), async |_| anyhow::Ok("paid".to_owned()));
    assert!(matches!(retry().await, Err(CallError::InDoubt)));

    let (_, attempt) = once.in_doubt(&cells).next().await.unwrap().unwrap();

    operator("7", attempt.0 + 1);
    let seen = operator("report", lease.token().0);
    assert!(seen[0].starts_with(r#"report: "web-1""#), "{seen:?}");
    assert_eq!(seen[1..], [format!("in doubt: 7 of #orders, {attempt}")]);
    assert!(operator("7", attempt.0)[0].contains("(revoked)"));
    assert_eq!(operator("", 0).len(), 1);
    assert_eq!(retry().await.unwrap(), "paid");
}
