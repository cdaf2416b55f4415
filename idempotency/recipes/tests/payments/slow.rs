//! Handlers that take longer than their lease, in real transactions.

use std::time::Duration;

use axum::body::Body;
use axum::http::Request;
use axum::response::{IntoResponse as _, Response};
use axum::{Router, routing::post};
use quorate_cells_sqlx::PgCells;
use quorate_idempotency_http::{Attempt, Failure, IdempotencyLayer, Policy};
use quorate_test_kit::soon;
use quorate_test_servers::Postgres;
use sqlx::PgPool;
use sqlx::postgres::PgPoolOptions;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tower::ServiceExt as _;

async fn pool(server: &Postgres) -> PgPool {
    let options = PgPoolOptions::new().max_connections(4);
    options.connect(&server.url()).await.unwrap()
}

/// Each client gives up after a second, and retries with more patience until its payment is made.
/// Returns the number of payments.
///
/// The number of runs is checked with paused time, in the tests of the layer: on a busy machine, a
/// renewal can be late.
async fn pay_all(server: &Postgres, clients: usize, work: Duration) -> i64 {
    let cells = PgCells::new(pool(server).await);
    let pool = pool(server).await;
    cells.create_tables().await.unwrap();
    let table = sqlx::query("create table payment ()");
    table.execute(&pool).await.unwrap();
    let policy = Policy {
        lease: Duration::from_secs(3),
        ..Policy::default()
    };
    let once = IdempotencyLayer::new(cells.clone(), |_| Some("ann".into()));
    let database = pool.clone();
    let pay = async move |attempt: Attempt| -> Result<Response, Failure> {
        // At this level, a renewal in the cell of the key would make `record_in` fail.
        let mut transaction = database
            .begin_with("begin isolation level repeatable read")
            .await?;
        sqlx::query("insert into payment default values")
            .execute(&mut *transaction)
            .await?;
        sleep(work).await;
        let answer = attempt
            .record_in(&cells, &mut *transaction, "paid".into_response())
            .await?;
        transaction.commit().await?;
        Ok(answer)
    };
    let app = Router::new()
        .route("/pay", post(pay))
        .layer(once.repeatable().policy(policy).unwrap());

    let mut all = JoinSet::new();
    for client in 0..clients {
        let app = app.clone();
        all.spawn(async move {
            for patience in (1..).map(Duration::from_secs) {
                let request = Request::post("/pay").header("idempotency-key", client);
                let sent = app.clone().oneshot(request.body(Body::empty()).unwrap());
                let answer = timeout(patience, sent).await;
                if answer.is_ok_and(|answer| answer.unwrap().status() == 200) {
                    return;
                }
                sleep(patience / 2).await;
            }
        });
    }
    // A busy machine needs long for all of them, so only a standstill fails the test.
    while let Some(client) = soon("the answer for another client", all.join_next()).await {
        client.unwrap();
    }
    let count = sqlx::query_scalar("select count(*) from payment");
    count.fetch_one(&pool).await.unwrap()
}

#[tokio::test]
async fn work_that_outlasts_its_lease_commits_once() {
    let Some(server) = Postgres::start() else {
        return;
    };
    assert_eq!(pay_all(&server, 1, Duration::from_secs(5)).await, 1);
}

#[tokio::test]
async fn eighty_clients_on_four_connections_are_all_answered() {
    let Some(server) = Postgres::start() else {
        return;
    };
    assert_eq!(pay_all(&server, 80, Duration::from_millis(300)).await, 80);
}
