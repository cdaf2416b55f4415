//! Real servers on loopback, whose clients hang up.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::routing::post as route_post;
use hyper_util::rt::{TokioExecutor, TokioIo};
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Attempt, IDEMPOTENCY_KEY, IDEMPOTENT_REPLAYED};
use tokio::io::AsyncWriteExt as _;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tower_http::cors::{Any, CorsLayer};
use tracing::Instrument as _;

use crate::world::{Answer, Runs, layer, post, send};

/// A route whose first run waits until it may go on.
#[derive(Clone, Default)]
struct Work {
    runs: Runs,
    has_begun: Arc<Notify>,
    may_end: Arc<Notify>,
}

impl Work {
    async fn run(self) -> String {
        let run = self.runs.next();
        self.has_begun.notify_one();
        if run == 1 {
            self.may_end.notified().await;
        }
        format!("run {run}")
    }

    fn app(&self) -> Router {
        let work = self.clone();
        Router::new().route("/pay", route_post(async move || work.run().await))
    }
}

async fn serve(app: Router) -> std::net::SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

/// dropshot #701: the handler was dropped in the middle of its work.
#[tokio::test]
async fn a_request_goes_on_when_its_client_hangs_up() {
    let (work, layer) = (Work::default(), layer(MemoryCells::new()));
    let app = work.app().layer(layer.clone());
    let address = serve(app.clone()).await;

    let mut connection = TcpStream::connect(address).await.unwrap();
    let request = "POST /pay HTTP/1.1\r\nhost: x\r\nuser: ann\r\nidempotency-key: \"a\"\r\ncontent-length: 0\r\n\r\n";
    connection.write_all(request.as_bytes()).await.unwrap();
    work.has_begun.notified().await;
    drop(connection);
    hung_up_then_retried(&work, &layer, &app, "a").await;
}

#[tokio::test]
async fn a_request_goes_on_when_its_http_2_stream_is_reset() {
    let (work, layer) = (Work::default(), layer(MemoryCells::new()));
    let app = work.app().layer(layer.clone());
    let mut client = http_2(serve(app.clone()).await).await;
    let response = tokio::spawn(client.send_request(to_server("/pay", "a", Body::empty())));
    work.has_begun.notified().await;
    response.abort();
    hung_up_then_retried(&work, &layer, &app, "a").await;
}

/// `drain` waits for the work, and a retry gets its answer.
async fn hung_up_then_retried(
    work: &Work,
    layer: &quorate_idempotency_http::IdempotencyLayer,
    app: &Router,
    key: &str,
) {
    let in_progress = send(app, post("/pay", key, "")).await;
    assert_eq!(in_progress.problem(), "InProgress");
    let drained = tokio::time::timeout(Duration::from_millis(50), layer.drain()).await;
    assert!(drained.is_err(), "the request had not ended");
    work.may_end.notify_one();
    layer.drain().await;
    let retry = send(app, post("/pay", key, "")).await;
    assert_eq!((&*retry.body, retry.is_replayed()), ("run 1", true));
    assert_eq!(work.runs.count(), 1);
}

async fn http_2(address: std::net::SocketAddr) -> hyper::client::conn::http2::SendRequest<Body> {
    let connection = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let handshake = hyper::client::conn::http2::handshake(TokioExecutor::new(), connection);
    let (client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    client
}

fn to_server(path: &str, key: &str, body: Body) -> Request {
    post(&format!("http://localhost{path}"), key, body)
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
