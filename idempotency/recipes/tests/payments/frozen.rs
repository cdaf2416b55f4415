//! A server that freezes between `record_in` and the commit.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode};
use axum::response::IntoResponse as _;
use axum::{Router, routing::post};
use quorate_cells_sqlx::PgCells;
use quorate_idempotency_http::{Attempt, IdempotencyLayer, Policy};
use quorate_test_kit::soon;
use quorate_test_servers::{PgBouncer, Postgres};
use sqlx::PgPool;
use tokio::sync::{Mutex, mpsc};
use tokio::task::JoinSet;
use tower::ServiceExt as _;

const STUCK: usize = 50;
const LEASE: Duration = Duration::from_secs(2);

fn layer(cells: PgCells) -> IdempotencyLayer {
    IdempotencyLayer::new(cells, |_| Some("ann".into())).repeatable()
}

async fn pay(app: Router, key: usize) -> StatusCode {
    let request = Request::post("/").header("idempotency-key", key);
    app.oneshot(request.body(Body::empty()).unwrap())
        .await
        .unwrap()
        .status()
}

#[tokio::test]
async fn locked_keys_get_409_and_new_keys_are_served() {
    let Some(server) = Postgres::start() else {
        return;
    };
    let Some(pooler) = PgBouncer::start(&server) else {
        return;
    };
    let pool = PgPool::connect(&server.url()).await.unwrap();
    let cells = PgCells::new(pool.clone());
    cells.create_tables().await.unwrap();

    let policy = Policy {
        lease: LEASE,
        ..Policy::default()
    };
    let without_renewals = layer(cells.clone()).longest_run(Duration::ZERO);
    let transaction = Arc::new(Mutex::new(pool.begin().await.unwrap()));
    let shared = transaction.clone();
    let (recorded, mut records) = mpsc::unbounded_channel();
    let freeze = async move |attempt: Attempt| {
        let mut open = shared.lock().await;
        let answer = attempt.record_in(&cells, &mut **open, ().into_response());
        recorded.send(answer.await.is_ok()).unwrap();
        drop(open);
        std::future::pending::<()>().await;
    };
    let frozen = Router::new()
        .route("/", post(freeze))
        .layer(without_renewals.policy(policy).unwrap());
    for key in 0..STUCK {
        tokio::spawn(pay(frozen.clone(), key));
        assert_eq!(soon("a record", records.recv()).await, Some(true));
    }
    tokio::time::sleep(LEASE).await;

    let healthy = [server.url(), pooler.url()].map(|url| {
        let cells = PgCells::new(PgPool::connect_lazy(&url).unwrap());
        // The extractor refuses a request that runs without protection.
        let handler = post(async |_: Attempt| StatusCode::CREATED);
        Router::new()
            .route("/", handler)
            .layer(layer(cells).fail_open())
    });
    // The pooler has only two connections to the server.
    for (app, keys) in healthy.iter().zip([STUCK, 12]) {
        let retries: JoinSet<_> = (0..keys).map(|key| pay(app.clone(), key)).collect();
        assert_eq!(pay(app.clone(), STUCK + keys).await, 201);
        assert_eq!(retries.join_all().await, vec![409; keys]);
    }
    let mut open = transaction.lock().await;
    sqlx::raw_sql("commit").execute(&mut **open).await.unwrap();
    assert_eq!(pay(healthy[0].clone(), 0).await, 200);
}
