//! Searches by `POST`, busy pools, errors, lag, and what the operator is told.

use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::response::IntoResponse as _;
use axum::routing::get;
use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use quorate_session_sqlx::{PgSession, Reader};
use quorate_test_kit::{Proxy, free_address, soon};
use tokio::time::timeout;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::layer::send;
use crate::*;

const HEADER: &str = "session-token";

#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<u8>>>);

impl io::Write for Log {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Operator {
    log: Log,
    metrics: Snapshotter,
}

impl Operator {
    fn warnings(&self, text: &str) -> usize {
        let log = self.log.0.lock().unwrap();
        String::from_utf8_lossy(&log).matches(text).count()
    }

    /// The labels of the sessions' counters that have grown since the last call.
    fn counted(&self) -> Vec<String> {
        let all = self.metrics.snapshot().into_vec().into_iter();
        let ours = all.filter(|(key, ..)| key.key().name().starts_with("quorate_session_"));
        let grown = ours.filter(|(.., value)| *value != DebugValue::Counter(0));
        let labels =
            |key: &metrics::Key| Vec::from_iter(key.labels().map(|it| it.value())).join(" ");
        grown.map(|(key, ..)| labels(key.key())).collect()
    }
}

/// The cases share their servers, because a start takes longer than a case.
#[tokio::test]
async fn sessions_offload_the_primary_and_tell_the_operator_why_not() {
    // With a single subscriber, another test could disable an event by reaching it first.
    let _second = Dispatch::new(NoSubscriber::new());
    let recorder = DebuggingRecorder::new();
    let operator = Operator {
        log: Log::default(),
        metrics: recorder.snapshotter(),
    };
    let log = operator.log.clone();
    let subscriber = tracing_subscriber::fmt().with_writer(move || log.clone());
    let _subscriber = tracing::subscriber::set_default(subscriber.finish());
    let _recorder = metrics::set_default_local_recorder(&recorder);

    let Some(primary) = start().await else { return };
    let standby = primary.standby().unwrap();
    busy_pool(&primary, &standby).await;
    statuses(&primary).await;
    conflict_with_recovery(&primary, &standby).await;
    keys::rejections_free_the_key(&primary, &standby).await;
    refused_functions(&primary).await;
    paused_replay(&primary, &standby, &operator).await;
    lag(&primary, &standby, &operator).await;
    // From here on, the standby receives nothing.
    searches(&primary, &standby).await;
    losses(primary, &standby, &operator).await;
}

async fn busy_pool(primary: &Postgres, standby: &Postgres) {
    let options = PgPoolOptions::new().acquire_timeout(PATIENCE * 10);
    let busy = options
        .max_connections(1)
        .connect_lazy(&url(primary.port()));
    let busy = busy.unwrap();
    let replicas = PgReplicas::new(busy.clone(), [pool(&url(standby.port()))]);
    let patient = replicas.clone().with_timeout(PATIENCE * 10);
    let mut ann = User::named(&patient, "Ann").await;
    let taken = busy.acquire().await.unwrap();
    catch_up(standby, primary).await;
    assert_eq!(soon("a read", ann.read(&patient)).await, "Ann@standby");

    // The end of a `POST` needs no connection of that pool either.
    eventually("a recorded position", async || {
        let session = replicas.session(&ann.0);
        session.wrote().await;
        catch_up(standby, primary).await;
        let mut ann = User(session.token().await);
        let found = timeout(Duration::from_secs(2), ann.read(&patient)).await;
        found.ok().map(|found| assert_eq!(found, "Ann@standby"))
    })
    .await;

    // The connection beside the pool ends with it.
    drop(taken);
    busy.close().await;
    let connections = "select count(*) = 0 from pg_stat_activity where usename = 'app'";
    until_true(primary, connections).await;
}

async fn statuses(primary: &Postgres) {
    let status = |error: SessionError| error.into_response().status().as_u16();
    let replicas = replicas(primary.port(), &[]).with_read_only_readers();
    for (statement, expected) in [
        ("select nothing", 500),
        ("select $1", 500),
        ("select name from person where false", 500),
        ("update person set name = name returning name", 500),
        ("select pg_terminate_backend(pg_backend_pid())", 503),
        ("do $$ begin raise deadlock_detected; end $$", 503),
    ] {
        let mut reader = replicas.session("").reader().await.unwrap();
        let failed = sqlx::query(statement).fetch_one(&mut *reader).await;
        assert_eq!(status(failed.unwrap_err().into()), expected, "{statement}");
    }
    // The read-only transaction has ended with its reader.
    User::named(&replicas, "Ann").await;

    let options = PgPoolOptions::new().acquire_timeout(Duration::from_millis(50));
    let dead = options.connect_lazy(&url(free_address().port())).unwrap();
    assert_eq!(
        status(PgReplicas::new(dead, []).check().await.unwrap_err()),
        503
    );
}

async fn conflict_with_recovery(primary: &Postgres, standby: &Postgres) {
    set(standby, "max_standby_streaming_delay = 0").await;
    let replicas = replicas(primary.port(), &[standby.port()]);
    let mut reader = replicas.session("").reader().await.unwrap();
    let slow = reader.execute("select pg_sleep(600) from person");
    let (cancelled, ()) = tokio::join!(soon("a conflict", slow), async {
        let is_asleep = "select count(*) = 1 from pg_stat_activity where wait_event = 'PgSleep'";
        until_true(standby, is_asleep).await;
        sql(primary, "begin; lock table person; commit").await;
        catch_up(standby, primary).await;
    });
    let error = cancelled.unwrap_err();
    assert!(error.to_string().contains("conflict with recovery"));
    assert_eq!(SessionError::from(error).into_response().status(), 503);
}

async fn paused_replay(primary: &Postgres, standby: &Postgres, operator: &Operator) {
    let replicas = replicas(primary.port(), &[standby.port()]);
    let mut ann = User::named(&replicas, "Ann").await;
    ann.read_until(&replicas, "Ann@standby").await;
    assert_eq!(operator.warnings("replay is paused"), 0);

    sql(standby, "select pg_wal_replay_pause()").await;
    until_true(standby, "select pg_get_wal_replay_pause_state() = 'paused'").await;
    let mut ann = User::named(&replicas, "Ann").await;
    for _ in 0..3 {
        assert_eq!(ann.read(&replicas).await, "Ann@primary");
    }
    assert_eq!(operator.warnings("replay is paused"), 1);
    sql(standby, "select pg_wal_replay_resume()").await;
}

async fn refused_functions(primary: &Postgres) {
    let check = async || replicas(primary.port(), &[]).check().await;
    sql(primary, "revoke all on pg_stat_wal_receiver from public").await;
    let refused = check().await.unwrap_err();
    assert!(
        matches!(refused, SessionError::Unsupported(_)),
        "{refused:?}"
    );
    sql(primary, "grant select on pg_stat_wal_receiver to public").await;
    check().await.unwrap();
}

async fn lag(primary: &Postgres, standby: &Postgres, operator: &Operator) {
    let unlimited = replicas(primary.port(), &[standby.port()]);
    let limited = unlimited.clone().with_max_lag(Duration::from_millis(400));
    catch_up(standby, primary).await;
    User::default().read_until(&limited, "Ann@standby").await;
    let address = format!("127.0.0.1:{}", standby.port());
    assert!(operator.counted().contains(&format!("{address} caught_up")));

    set(standby, "recovery_min_apply_delay = '1h'").await;
    User::named(&unlimited, "Al").await;
    eventually("a lagging standby", async || {
        let found = User::default().read(&limited).await;
        let is_lagging = operator.counted() == ["primary lagging"];
        is_lagging.then(|| assert_eq!(found, "Al@primary"))
    })
    .await;
    assert_eq!(operator.warnings("exceeds `with_max_lag`"), 1);

    User::named(&unlimited, "Ann").await;
    set(standby, "recovery_min_apply_delay = 0").await;
    catch_up(standby, primary).await;
    disconnect(standby).await;
    let mut bob = User::named(&unlimited, "Bob").await;
    for _ in 0..3 {
        assert_eq!(bob.read(&unlimited).await, "Bob@primary");
        assert_eq!(operator.counted(), ["primary behind"]);
    }
    assert_eq!(operator.warnings("receives no log"), 1);
    assert_eq!(User::default().read(&unlimited).await, "Ann@standby");
}

async fn searches(primary: &Postgres, standby: &Postgres) {
    async fn search(session: PgSession, mut db: Reader) -> Result<String, SessionError> {
        session.wrote_nothing();
        Ok(db.fetch_one(READ).await?.get(0))
    }
    async fn write_anyway(session: PgSession) {
        session.wrote_nothing();
        drop(session.writer().await.unwrap());
    }
    let routes = Router::new().route("/", get(search).post(search).put(write_anyway));
    let closed = pool(&url(primary.port()));
    closed.close().await;
    for primary in [pool(&url(primary.port())), closed] {
        let replicas = PgReplicas::new(primary, [pool(&url(standby.port()))]);
        let app = routes
            .clone()
            .layer(replicas.with_timeout(PATIENCE).layer());
        let (_, found, headers) = send(&app, "POST", HEADER, "").await;
        assert_eq!((&*found, headers.get(HEADER)), ("Ann@standby", None));
    }

    let layer = replicas(primary.port(), &[standby.port()]).layer();
    let app = routes.layer(layer.clone());
    let (_, _, headers) = send(&app, "PUT", HEADER, "").await;
    let token = headers[HEADER].to_str().unwrap();
    assert_eq!(send(&app, "POST", HEADER, token).await.1, "Bob@primary");

    let plain = Router::new().route("/", get(async || ()));
    let (_, _, headers) = send(&plain.layer(layer), "GET", HEADER, token).await;
    assert_eq!(headers.get(HEADER), None);
    assert_eq!(headers["vary"], HEADER);
}

async fn losses(primary: Postgres, standby: &Postgres, operator: &Operator) {
    let address = Proxy::start(primary.port());
    let replicas = replicas(address.port(), &[standby.port()]);
    let mut lost = User::named(&replicas, "Cy").await;
    drop(primary);
    sql(standby, "select pg_promote()").await;
    address.move_to(standby.port());
    operator.counted();
    // A loss that is proved does not expire.
    let replicas = replicas.with_token_lifetime(Duration::ZERO);
    assert_eq!(lost.read(&replicas).await, "Lost");
    assert_eq!(operator.counted(), ["lost"]);
    assert_eq!(operator.warnings("may lack their last writes"), 1);
    lost.read(&replicas).await;
    assert_eq!(operator.counted(), ["primary foreign"]);
    assert_eq!(operator.warnings("it is promoted"), 1);
}
