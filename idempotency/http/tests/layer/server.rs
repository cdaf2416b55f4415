//! Real servers on loopback, whose clients hang up.

use std::time::Duration;

use axum::Router;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::routing::post as route_post;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Attempt, IDEMPOTENCY_KEY, IDEMPOTENT_REPLAYED};
use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tower_http::cors::{Any, CorsLayer};
use tracing::Instrument as _;

use crate::work::{Work, hung_up_then_retried, serve};
use crate::world::{Answer, layer, post, send};

/// dropshot #701: the handler was dropped in the middle of its work.
#[tokio::test]
async fn a_request_goes_on_when_its_client_hangs_up() {
    let work = Work::default();
    let layer = layer(MemoryCells::new());
    let app = work.app().layer(layer.clone());
    let address = serve(app.clone()).await;

    let mut connection = TcpStream::connect(address).await.unwrap();
    let request = "POST /pay HTTP/1.1\r\nhost: x\r\nuser: ann\r\nidempotency-key: \"a\"\r\n\
        content-length: 0\r\n\r\n";
    connection.write_all(request.as_bytes()).await.unwrap();
    work.has_begun.notified().await;
    drop(connection);
    hung_up_then_retried(&work, &layer, &app, "a").await;
}

#[tokio::test(start_paused = true)]
async fn a_timeout_outside_does_not_end_the_work() {
    let time_out = async |request: Request, next: Next| {
        let answer = tokio::time::timeout(Duration::from_secs(1), next.run(request)).await;
        answer.map_err(|_| StatusCode::GATEWAY_TIMEOUT)
    };
    let work = Work::default();
    let app = work
        .app()
        .layer(layer(MemoryCells::new()))
        .layer(from_fn(time_out));
    assert_eq!(send(&app, post("/pay", "a", "")).await.status, 504);
    assert_eq!(
        send(&app, post("/pay", "a", "")).await.problem(),
        "InProgress"
    );
    work.may_end.notify_one();
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 1");
}

/// The handler is cancelled in the middle of its work.
#[tokio::test(start_paused = true)]
async fn a_timeout_inside_leaves_the_request_in_doubt() {
    let time_out = async |request: Request, next: Next| {
        let answer = tokio::time::timeout(Duration::from_secs(1), next.run(request)).await;
        answer.map_err(|_| StatusCode::REQUEST_TIMEOUT)
    };
    let work = Work::default();
    let app = work
        .app()
        .layer(from_fn(time_out))
        .layer(layer(MemoryCells::new()));
    assert_eq!(send(&app, post("/pay", "a", "")).await.status, 408);
    assert_eq!(send(&app, post("/pay", "a", "")).await.problem(), "InDoubt");
    assert_eq!(work.runs.count(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_handler_stays_in_the_span_of_its_request() {
    let _guard = tracing::subscriber::set_default(tracing_subscriber::registry());
    let name = async |_: Attempt| {
        let span = tracing::Span::current();
        span.metadata().map_or("none", |metadata| metadata.name())
    };
    let app = Router::new()
        .route("/pay", route_post(name))
        .layer(layer(MemoryCells::new()));
    let span = tracing::info_span!("request 7");
    let answer = send(&app, post("/pay", "a", "")).instrument(span).await;
    assert_eq!(answer.body, "request 7");
}

/// worldmonitor #4769: browsers did not send the header.
#[tokio::test(start_paused = true)]
async fn a_browser_may_send_the_key_and_see_replays() {
    let cors = CorsLayer::new()
        .allow_origin(Any)
        .allow_methods([Method::POST])
        .allow_headers([IDEMPOTENCY_KEY])
        .expose_headers([IDEMPOTENT_REPLAYED]);
    let app = Router::new().route("/pay", route_post(async || "paid"));
    let app = app.layer(layer(MemoryCells::new())).layer(cors);
    let mut preflight = post("/pay", "a", "");
    *preflight.method_mut() = Method::OPTIONS;
    preflight.headers_mut().remove("idempotency-key");
    let preflight = send(&app, preflight).await;
    assert_eq!(
        preflight.headers["access-control-allow-headers"],
        "idempotency-key"
    );
    let answer: Answer = send(&app, post("/pay", "a", "")).await;
    assert_eq!(
        answer.headers["access-control-expose-headers"],
        "idempotent-replayed"
    );
}
