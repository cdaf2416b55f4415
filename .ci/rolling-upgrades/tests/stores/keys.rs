use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::http::{Request, StatusCode};
use axum::response::IntoResponse as _;
use axum::{Router, routing::post};
use new_cells::{BoxFuture, CellError, CellStore, MemoryCells, Seen, Swap, SwapIn, Swapped};
use tokio::time::sleep;
use tower::ServiceExt as _;

use crate::{Old, stores};

/// An old and a new server, in both orders. The body of a request says what its first run does.
fn pairs() -> Vec<(Router, Router)> {
    let servers = |cells: MemoryCells| {
        let runs = Arc::new(AtomicU32::new(0));
        let pay = async move |plan: String| {
            let run = runs.fetch_add(1, Ordering::SeqCst) + 1;
            let mut status = StatusCode::CREATED;
            match (run, &*plan) {
                (1, "fail") => status = StatusCode::INTERNAL_SERVER_ERROR,
                (1, "slow") => sleep(Duration::from_secs(25)).await,
                (1, "hang") => std::future::pending().await,
                _ => {}
            }
            (status, [("set-cookie", "a=b")], format!("run {run}"))
        };
        let app = Router::new().route("/pay", post(pay));
        let old =
            old_http::IdempotencyLayer::new(Old(Arc::new(cells.clone())), |_| Some("ann".into()));
        let new = new_http::IdempotencyLayer::new(cells, |_| Some("ann".into()));
        (
            app.clone().layer(old.repeatable()),
            app.layer(new.repeatable()),
        )
    };
    let reversed = stores().map(servers).map(|(old, new)| (new, old));
    stores().map(servers).into_iter().chain(reversed).collect()
}

async fn send(app: Router, plan: &'static str) -> (u16, String) {
    let request = Request::post("/pay").header("idempotency-key", "a");
    let answer = app
        .oneshot(request.body(Body::from(plan)).unwrap())
        .await
        .unwrap();
    let status = answer.status().as_u16();
    let body = to_bytes(answer.into_body(), usize::MAX).await.unwrap();
    (status, String::from_utf8(body.into()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn each_version_waits_for_the_other_and_replays_its_answer() {
    for (first, second) in pairs() {
        let running = tokio::spawn(send(first, "slow"));
        for _ in 0..4 {
            sleep(Duration::from_secs(6)).await;
            assert_eq!(send(second.clone(), "slow").await.0, 409);
        }
        assert_eq!(running.await.unwrap(), (201, "run 1".into()));
        assert_eq!(send(second.clone(), "slow").await, (201, "run 1".into()));
        assert_eq!(send(second, "another request").await.0, 422);
    }
}

/// Stands for a transaction that is committed at once.
struct Committing(MemoryCells);

impl CellStore for Committing {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.0.load(key)
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.0.swap(swap)
    }
}

impl SwapIn<()> for Committing {
    fn swap_in<'a>(
        &'a self,
        (): &'a mut (),
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.0.swap(swap)
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_server_replays_a_committed_answer_whatever_its_status() {
    for status in [403, 409, 429, 502] {
        let cells = MemoryCells::new();
        let old = Old(Arc::new(cells.clone()));
        let old = old_http::IdempotencyLayer::new(old, |_| Some("ann".into()));
        let new = new_http::IdempotencyLayer::new(cells.clone(), |_| Some("ann".into()));
        let pay = async move |attempt: new_http::Attempt| {
            let answer = (StatusCode::from_u16(status).unwrap(), "booked").into_response();
            let cells = Committing(cells);
            attempt.record_in(&cells, &mut (), answer).await.unwrap()
        };
        let new = Router::new().route("/pay", post(pay)).layer(new);
        let again = Router::new().route("/pay", post(async || "ran again"));
        for server in [new, again.layer(old.repeatable())] {
            assert_eq!(send(server, "").await, (status, "booked".into()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_version_takes_over_from_the_other() {
    for plan in ["fail", "hang"] {
        for (first, second) in pairs() {
            let running = tokio::spawn(send(first.clone(), plan));
            let mut answer = (409, String::new());
            for _ in 0..100 {
                sleep(Duration::from_secs(10)).await;
                answer = send(second.clone(), plan).await;
            }
            assert_eq!(answer, (201, "run 2".into()));
            assert_eq!(send(first, plan).await, answer);
            running.abort();
        }
    }
}
