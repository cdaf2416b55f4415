//! Two servers are killed again and again while clients pay.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "starts and kills real processes"
)]

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use http_body_util::BodyExt as _;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use quorate_test_kit::{Process, soon};
use quorate_test_servers::Postgres;
use sqlx::{PgPool, Row as _};
use tokio::task::{JoinSet, block_in_place};
use tokio::time::{sleep, timeout};

const CLIENTS: usize = 8;
const ORDERS: usize = 15;
/// The number of payments between two kills.
const KILL_EVERY: usize = 5;

/// A server in a process of its own, which is killed when this is dropped.
struct Server {
    _process: Process,
    address: String,
}

impl Server {
    fn start(database: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_quorate-payments"));
        command.args([database, "127.0.0.1:0"]);
        let process = Process::start(command.stdout(Stdio::piped()).stderr(Stdio::null()));
        Self {
            address: process.line().expect("the server prints its address"),
            _process: process,
        }
    }
}

/// Sends an order once. `None` if there is no answer, or another one than success.
async fn pay(client: &Client<HttpConnector, Body>, address: &str, order: &str) -> Option<String> {
    let request = Request::post(format!("http://{address}/payments"))
        .header("authorization", "ann")
        .header("idempotency-key", order)
        .body(Body::from(order.to_owned()))
        .unwrap();
    let answer = timeout(Duration::from_secs(10), client.request(request)).await;
    let answer = answer.ok()?.ok()?;
    if answer.status() != 201 {
        return None;
    }
    let body = answer.into_body().collect().await.ok()?.to_bytes();
    Some(String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn each_order_is_paid_once_although_servers_are_killed() {
    let Some(postgres) = Postgres::start() else {
        return;
    };
    let database = postgres.url();
    let pool = PgPool::connect(&database).await.unwrap();
    let table = "create table payment (number bigserial primary key, payer text, what text)";
    sqlx::query(table).execute(&pool).await.unwrap();

    let servers = [(); 2].map(|()| Mutex::new(Server::start(&database)));
    let servers = Arc::new(servers);
    let paid = Arc::new(AtomicUsize::new(0));
    let mut clients = JoinSet::new();
    for number in 0..CLIENTS {
        let servers = Arc::clone(&servers);
        let paid = Arc::clone(&paid);
        let database = database.clone();
        clients.spawn(async move {
            let client = Client::builder(TokioExecutor::new()).build_http();
            let mut tries = number;
            let mut pay_until_success = async |order: &str| loop {
                tries += 1;
                let address = servers[tries % 2].lock().unwrap().address.clone();
                if let Some(answer) = pay(&client, &address, order).await {
                    return answer;
                }
                sleep(Duration::from_millis(50)).await;
            };
            for order in 0..ORDERS {
                let order = format!("{number}-{order}");
                let answer = soon("a payment", pay_until_success(&order)).await;
                // The other clients are in the middle of their requests.
                let all_paid = paid.fetch_add(1, Ordering::SeqCst) + 1;
                if all_paid.is_multiple_of(KILL_EVERY) {
                    let killed = &servers[all_paid / KILL_EVERY % 2];
                    let restarted = block_in_place(|| Server::start(&database));
                    *killed.lock().unwrap() = restarted;
                }
                let replay = soon("a replay", pay_until_success(&order)).await;
                assert_eq!(replay, answer);
            }
        });
    }
    clients.join_all().await;

    let counted = "select count(*), count(distinct what) from payment";
    let row = sqlx::query(counted).fetch_one(&pool).await.unwrap();
    let (payments, orders): (i64, i64) = (row.get(0), row.get(1));
    assert_eq!(
        (payments, orders),
        ((CLIENTS * ORDERS) as i64, (CLIENTS * ORDERS) as i64)
    );
}
