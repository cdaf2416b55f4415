//! Sessions of an ordinary role on private PostgreSQL servers.
#![allow(clippy::disallowed_types, reason = "uses sockets and processes")]

mod browsers;
mod failovers;
mod keys;
mod layer;
mod losses;
mod outages;
mod production;
mod standbys;
mod switchovers;
mod visitors;

use std::process::Command;

use axum::Router;
use axum::body::{Body, to_bytes};
use http::Request;
use quorate_session_sqlx::{PgReplicas, SessionError};
use quorate_test_kit::{PATIENCE, eventually};
use quorate_test_servers::Postgres;
use sqlx::postgres::PgPoolOptions;
use sqlx::{AssertSqlSafe, Connection, Executor, PgConnection, PgPool, Row};
use tower_service::Service;

const TABLE: &str = "create table person as select 'nobody' as name; grant all on person to app";
const READ: &str =
    "select name || case when pg_is_in_recovery() then '@standby' else '@primary' end from person";

async fn start() -> Option<Postgres> {
    let primary = Postgres::start()?;
    set(&primary, "autovacuum = off").await;
    set(&primary, "wal_keep_size = '1GB'").await;
    set(&primary, "wal_retrieve_retry_interval = '20ms'").await;
    sql(&primary, &format!("create role app login; {TABLE}")).await;
    Some(primary)
}

fn url(port: u16) -> String {
    format!("postgres://app@127.0.0.1:{port}/postgres")
}

/// With one connection, each read meets the state that the last one left.
fn pool(url: &str) -> PgPool {
    PgPoolOptions::new()
        .max_connections(1)
        .connect_lazy(url)
        .unwrap()
}

fn replicas(primary: u16, standbys: &[u16]) -> PgReplicas {
    let standbys = standbys.iter().map(|&port| pool(&url(port)));
    PgReplicas::new(pool(&url(primary)), standbys).with_timeout(PATIENCE)
}

async fn superuser(server: &Postgres) -> PgConnection {
    eventually("a connection", async || {
        PgConnection::connect(&server.url()).await.ok()
    })
    .await
}

/// Returns the first value of the last row, as text.
async fn sql(server: &Postgres, statements: &str) -> String {
    let rows = superuser(server)
        .await
        .fetch_all(AssertSqlSafe(statements))
        .await
        .unwrap();
    rows.last()
        .map(|row| row.get_unchecked(0))
        .unwrap_or_default()
}

async fn until_true(server: &Postgres, condition: &str) {
    eventually(condition, async || {
        (sql(server, condition).await == "t").then_some(())
    })
    .await;
}

async fn set(server: &Postgres, setting: &str) {
    sql(server, &format!("alter system set {setting}")).await;
    sql(server, "select pg_reload_conf()").await;
}

/// Flushes the whole log of the primary, and waits until the standby has replayed it.
async fn catch_up(standby: &Postgres, primary: &Postgres) {
    sql(primary, "select pg_logical_emit_message(true, '', '')").await;
    let end = sql(primary, "select pg_current_wal_flush_lsn()").await;
    until_true(
        standby,
        &format!("select pg_last_wal_replay_lsn() >= '{end}'"),
    )
    .await;
}

async fn disconnect(standby: &Postgres) {
    set(standby, "primary_conninfo = ''").await;
    until_true(standby, "select count(*) = 0 from pg_stat_wal_receiver").await;
}

/// Kills one process of the server. The server then ends the others, and recovers from its disk.
async fn crash(server: &Postgres) {
    let mut victim = superuser(server).await;
    let mut witness = superuser(server).await;
    let id: String = victim
        .fetch_one("select pg_backend_pid()::text")
        .await
        .unwrap()
        .get(0);
    let mut kill = Command::new("sh");
    assert!(
        kill.args(["-c", &format!("kill -9 {id}")])
            .status()
            .unwrap()
            .success()
    );
    eventually("the crash", async || witness.ping().await.err()).await;
    superuser(server).await;
}

/// Has the token of its last request.
#[derive(Clone, Default)]
struct User(String);

impl User {
    async fn named(replicas: &PgReplicas, name: &str) -> Self {
        let mut user = Self::default();
        user.run(replicas, &format!("update person set name = '{name}'"))
            .await
            .unwrap();
        user
    }

    async fn run(&mut self, replicas: &PgReplicas, statements: &str) -> Result<(), SessionError> {
        let session = replicas.session(&self.0);
        let result = async {
            session
                .writer()
                .await?
                .execute(AssertSqlSafe(statements))
                .await?;
            Ok(())
        };
        let result = result.await;
        self.0 = session.token().await;
        result
    }

    /// Returns the name with the kind of server, or the error.
    async fn read(&mut self, replicas: &PgReplicas) -> String {
        let session = replicas.session(&self.0);
        let found = match session.reader().await {
            Ok(mut reader) => reader.fetch_one(READ).await.unwrap().get(0),
            Err(error) => format!("{error:?}"),
        };
        self.0 = session.token().await;
        found
    }

    /// Sends a request through the layer, and returns the status and the body. `line` has the
    /// method and the path.
    async fn send(&mut self, app: &Router, line: &str) -> (u16, String) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(path);
        let request = request.header("session-token", &self.0).body(Body::empty());
        let response = app.clone().call(request.unwrap()).await;
        let (head, body) = response.unwrap().into_parts();
        if let Some(token) = head.headers.get("session-token") {
            token.to_str().unwrap().clone_into(&mut self.0);
        }
        let text = String::from_utf8(to_bytes(body, 1_000).await.unwrap().into()).unwrap();
        (head.status.as_u16(), text)
    }

    async fn read_until(&mut self, replicas: &PgReplicas, expected: &str) {
        eventually(expected, async || {
            (self.read(replicas).await == expected).then_some(())
        })
        .await;
    }
}
