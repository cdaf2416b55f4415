//! Retries that arrive while the first request runs.

use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post as route_post;
use quorate_idempotency_http::IdempotencyLayer;
use tokio::task::JoinSet;

use crate::world::{Answer, Runs, Store, layer, post, send};

/// The first run takes five seconds and fails if `first` says so.
fn app(layer: IdempotencyLayer, first: StatusCode) -> (Router, Runs) {
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move || {
            let run = runs.next();
            tokio::time::sleep(Duration::from_secs(5)).await;
            let status = if run == 1 { first } else { StatusCode::OK };
            (status, format!("run {run}"))
        }
    };
    (
        Router::new().route("/pay", route_post(run)).layer(layer),
        runs,
    )
}

async fn at_once(app: &Router, requests: usize) -> Vec<Answer> {
    let mut all = JoinSet::new();
    for _ in 0..requests {
        let app = app.clone();
        all.spawn(async move { send(&app, post("/pay", "a", "")).await });
    }
    all.join_all().await
}

#[tokio::test(start_paused = true)]
async fn retries_are_told_to_come_back_at_different_times() {
    let (app, runs) = app(layer(Store::default()), StatusCode::OK);
    let answers = at_once(&app, 100).await;
    let delays = answers
        .iter()
        .filter_map(|answer| answer.headers.get("retry-after"));
    let mut delays: Vec<_> = delays.map(|delay| delay.to_str().unwrap()).collect();
    assert_eq!((delays.len(), runs.count()), (99, 1));
    delays.sort_unstable();
    delays.dedup();
    assert!(delays.len() > 1, "all came back at once");
}

#[tokio::test(start_paused = true)]
async fn a_hundred_waiting_retries_ask_the_store_like_one() {
    let store = Store::default();
    let layer = layer(store.clone()).wait(Duration::from_secs(10));
    let (app, runs) = app(layer, StatusCode::OK);
    for answer in at_once(&app, 100).await {
        assert_eq!(answer.body, "run 1");
    }
    assert_eq!(runs.count(), 1);
    // The first one of each request, and ten a second for all.
    assert!(store.loads() < 100 + 60, "{}", store.loads());
}

#[tokio::test(start_paused = true)]
async fn one_waiting_retry_runs_if_the_first_request_had_no_effect() {
    let layer = layer(Store::default()).wait(Duration::from_secs(30));
    let (app, runs) = app(layer, StatusCode::TOO_MANY_REQUESTS);
    let answers = at_once(&app, 10).await;
    let ran = answers
        .iter()
        .filter(|answer| answer.body == "run 2")
        .count();
    assert_eq!((ran, runs.count()), (9, 2));
}

#[tokio::test(start_paused = true)]
async fn waiting_ends_in_time_and_has_a_limit() {
    let (app, _) = app(
        layer(Store::default()).wait(Duration::from_secs(1)),
        StatusCode::OK,
    );
    let started = tokio::time::Instant::now();
    let answers = at_once(&app, 1_500).await;
    let refused = answers
        .iter()
        .filter(|answer| answer.problem() == "InProgress")
        .count();
    assert_eq!(refused, 1_499);
    assert!(started.elapsed() < Duration::from_secs(6));
}

/// They asked the store one after the other, a tenth of a second each.
#[tokio::test(start_paused = true)]
async fn a_thousand_waiting_retries_hear_at_once_that_the_outcome_is_unknown() {
    let layer = layer(Store::default()).wait(Duration::MAX);
    let (app, runs) = app(layer, StatusCode::INTERNAL_SERVER_ERROR);
    let started = tokio::time::Instant::now();
    let answers = at_once(&app, 1_000).await;
    let in_doubt = answers
        .iter()
        .filter(|answer| answer.problem() == "InDoubt")
        .count();
    assert_eq!((in_doubt, runs.count()), (999, 1));
    assert!(started.elapsed() < Duration::from_secs(6));
}
