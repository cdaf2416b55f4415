//! Users of a primary and a standby that lags, and then takes over without the last change.

use std::process::{Command, Stdio};

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use quorate_test_kit::Process;
use quorate_test_servers::Postgres;
use sqlx::{PgPool, raw_sql};

use crate::wait::until_true;

struct Server {
    _process: Process,
    address: String,
}

impl Server {
    fn start(primary: &Postgres, standby: &Postgres) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_read_your_writes"));
        command.args([&primary.url(), &standby.url(), "127.0.0.1:0"]);
        let process = Process::start(command.stdout(Stdio::piped()));
        Self {
            address: process.line().expect("the server prints its address"),
            _process: process,
        }
    }

    /// Sends a request with a token, if there is one. Returns the status, the new token and the
    /// text.
    async fn request(&self, method: &str, token: &str, name: &str) -> (u16, String, String) {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("http://{}/name", self.address));
        if !token.is_empty() {
            request = request.header("session-token", token);
        }
        let request = request.body(Body::from(name.to_owned())).unwrap();
        let client = Client::builder(TokioExecutor::new()).build_http();
        let answer = client.request(request).await.unwrap();
        let status = answer.status().as_u16();
        let token = answer.headers().get("session-token").cloned();
        let body = answer.into_body().collect().await.unwrap().to_bytes();
        let token = token.map_or_else(String::new, |token| token.to_str().unwrap().to_owned());
        (status, token, String::from_utf8(body.to_vec()).unwrap())
    }

    async fn write(&self, token: &str, name: &str) -> String {
        let (status, token, text) = self.request("PUT", token, name).await;
        assert_eq!(status, 200, "{text}");
        token
    }

    async fn read(&self, token: &str) -> (u16, String, String) {
        self.request("GET", token, "").await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn users_see_their_changes_or_learn_that_they_are_lost() {
    let Some(primary) = Postgres::start() else {
        return;
    };
    let pool = PgPool::connect(&primary.url()).await.unwrap();
    let table = "create table person (name text); insert into person values ('nobody')";
    raw_sql(table).execute(&pool).await.unwrap();
    let standby = primary.standby().unwrap();
    let standby_pool = PgPool::connect(&standby.url()).await.unwrap();
    let server = Server::start(&primary, &standby);

    // A standby that lags.
    let on_standby = async |statement: &'static str| {
        raw_sql(statement).execute(&standby_pool).await.unwrap();
    };
    on_standby("select pg_wal_replay_pause()").await;
    until_true(
        &standby_pool,
        "select pg_get_wal_replay_pause_state() = 'paused'",
    )
    .await;
    let first = server.write("", "Ann").await;
    assert_eq!(server.read(&first).await.2, "Ann");
    // Users who have seen nothing read from the standby.
    let (_, old, name) = server.read("").await;
    assert_eq!(name, "nobody");
    assert_eq!(server.read(&old).await.2, "nobody");
    on_standby("select pg_wal_replay_resume()").await;
    // The token can include records that only a later commit sends to the standby.
    raw_sql("create table later ()")
        .execute(&pool)
        .await
        .unwrap();
    until_true(&standby_pool, "select to_regclass('later') is not null").await;

    // The primary crashes with a change that the standby never received.
    on_standby("alter system set primary_conninfo = ''").await;
    on_standby("select pg_reload_conf()").await;
    until_true(
        &standby_pool,
        "select count(*) = 0 from pg_stat_wal_receiver",
    )
    .await;
    let lost = server.write(&first, "Anna").await;
    drop((pool, primary));
    assert_eq!(server.read(&first).await.2, "Ann");
    assert_eq!(server.read(&lost).await.0, 503);

    on_standby("select pg_promote()").await;
    let server = Server::start(&standby, &standby);
    assert_eq!(server.read(&first).await.2, "Ann");
    let (status, token, text) = server.read(&lost).await;
    assert_eq!(status, 409, "{text}");
    assert_eq!(server.read(&token).await.2, "Ann");

    // A new standby follows the new primary.
    let next = standby.standby().unwrap();
    let token = server.write(&token, "Anne").await;
    let server = Server::start(&standby, &next);
    assert_eq!(server.read(&token).await.2, "Anne");
    assert_eq!(server.read(&lost).await.0, 409);
    drop(next);
    assert_eq!(server.read(&token).await.2, "Anne");
}
