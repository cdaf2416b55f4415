//! A client learns from each answer whether and when to retry.

use std::time::Duration;

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post as route_post;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{IdempotencyLayer, Policy, Remember, Retry};

use crate::work::Work;
use crate::world::{Answer, Runs, layer, post, send};

fn advice(answer: &Answer) -> Retry {
    Retry::of(answer.status, &answer.headers)
}

/// A route whose first run panics.
fn panics_once(layer: IdempotencyLayer) -> Router {
    let runs = Runs::default();
    let pay = async move || assert!(runs.next() > 1, "the first run fails");
    Router::new().route("/pay", route_post(pay)).layer(layer)
}

#[tokio::test(start_paused = true)]
async fn a_request_in_progress_is_told_when_to_return() {
    let work = Work::default();
    let app = work.app().layer(layer(MemoryCells::new()));
    let first = app.clone();
    tokio::spawn(async move { send(&first, post("/pay", "a", "")).await });
    work.has_begun.notified().await;
    let answer = send(&app, post("/pay", "a", "")).await;
    assert!(matches!(advice(&answer), Retry::After(_)));
    let document: serde_json::Value = serde_json::from_str(&answer.body).unwrap();
    assert_eq!(document["problem"], "InProgress");
    assert_eq!(document["retry"], "later");
}

#[tokio::test(start_paused = true)]
async fn a_failure_asks_for_a_retry_only_if_that_would_run() {
    let with = |indeterminate| {
        let policy = Policy {
            indeterminate,
            ..Policy::default()
        };
        layer(MemoryCells::new()).policy(policy).unwrap()
    };
    let retain = Duration::from_secs(60);
    for (layer, runs_again) in [
        (with(Remember::InDoubt), false),
        (with(Remember::InDoubt).repeatable(), true),
        (with(Remember::Free), true),
        (with(Remember::Replay { retain }).repeatable(), false),
    ] {
        let app = panics_once(layer);
        let failed = send(&app, post("/pay", "a", "")).await;
        let retry = send(&app, post("/pay", "a", "")).await;
        assert_eq!(failed.headers.contains_key("retry-after"), runs_again);
        assert_eq!(retry.status.is_success(), runs_again);
        if runs_again {
            assert!(matches!(advice(&failed), Retry::After(_)));
            assert_eq!(advice(&retry), Retry::No);
        } else {
            assert_eq!([advice(&failed), advice(&retry)], [Retry::InDoubt; 2]);
        }
    }
}

#[test]
fn answers_of_handlers_and_proxies_are_judged_by_their_status() {
    let after = |millis| Retry::After(Duration::from_millis(millis));
    let date = "Fri, 31 Dec 2027 23:59:59 GMT";
    for (status, header, expected) in [
        (200, ("retry-after", "5"), Retry::No),
        (307, ("retry-after", "5"), Retry::No),
        (401, ("any", ""), Retry::No),
        (404, ("any", ""), Retry::No),
        (409, ("any", ""), Retry::No),
        (409, ("retry-after", "5"), after(5_000)),
        (409, ("retry-after", date), after(1_000)),
        (429, ("any", ""), after(1_000)),
        (500, ("idempotent-replayed", "true"), Retry::No),
        (503, ("retry-after", "-1"), after(1_000)),
        (504, ("idempotent-retry", "unknown"), after(1_000)),
        (200, ("grpc-status", "14"), after(1_000)),
        (200, ("grpc-status", "5"), Retry::No),
    ] {
        let headers =
            HeaderMap::from_iter([(header.0.parse().unwrap(), header.1.parse().unwrap())]);
        let retry = Retry::of(StatusCode::from_u16(status).unwrap(), &headers);
        assert_eq!(retry, expected, "{status} {header:?}");
    }
}
