//! A store that is down, slow, or loses answers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use axum::Router;
use axum::routing::post as route_post;
use quorate_cells::{
    BoxFuture, CellError, CellStore, Faults, FaultyCells, MemoryCells, Seen, Swap, Swapped,
};
use quorate_idempotency_http::{Attempt, IdempotencyLayer, Policy};
use quorate_test_kit::seeds;
use tokio::task::JoinSet;

use crate::world::{Runs, Store, layer, post, send};

fn app(layer: IdempotencyLayer, work: Duration) -> (Router, Runs) {
    let runs = Runs::default();
    let run = {
        let runs = runs.clone();
        async move || {
            let run = runs.next();
            tokio::time::sleep(work).await;
            format!("run {run}")
        }
    };
    (
        Router::new().route("/pay", route_post(run)).layer(layer),
        runs,
    )
}

/// paySphere #1919: salaries were paid twice while the store was down.
#[tokio::test(start_paused = true)]
async fn nothing_runs_while_the_store_is_down() {
    let store = Store::default();
    store.set_down(true);
    let (app, runs) = app(layer(store.clone()), Duration::ZERO);
    let answer = send(&app, post("/pay", "a", "")).await;
    assert_eq!(
        (answer.status.as_u16(), answer.problem()),
        (503, "StoreDown")
    );
    let seconds: u32 = answer.headers["retry-after"]
        .to_str()
        .unwrap()
        .parse()
        .unwrap();
    assert!((1..=4).contains(&seconds));
    assert_eq!(runs.count(), 0);
    store.set_down(false);
    assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 1");
}

#[tokio::test(start_paused = true)]
async fn a_route_can_run_without_protection_while_the_store_is_down() {
    for seconds in [1, 30] {
        let store = Store::default();
        store.set_down(true);
        let policy = Policy {
            lease: Duration::from_secs(seconds),
            ..Policy::default()
        };
        let maybe = async |attempt: Option<Attempt>| attempt.is_some().to_string();
        let app = Router::new()
            .route("/pay", route_post(maybe))
            .layer(layer(store.clone()).policy(policy).unwrap().fail_open());
        assert_eq!(send(&app, post("/pay", "a", "")).await.body, "false");
        store.set_down(false);
        assert_eq!(send(&app, post("/pay", "a", "")).await.body, "true");
    }
}

#[tokio::test(start_paused = true)]
async fn the_log_has_the_cause_of_an_outage() {
    let (reader, writer) = std::io::pipe().unwrap();
    let log = tracing_subscriber::fmt().with_writer(Arc::new(writer));
    // With a single subscriber, a test on another thread can disable the event for all threads.
    let _second = tracing::Dispatch::new(tracing_subscriber::registry());
    let guard = tracing::subscriber::set_default(log.finish());
    let store = Store::default();
    store.set_down(true);
    let (app, _) = app(layer(store), Duration::ZERO);
    send(&app, post("/pay", "a", "")).await;
    tokio::time::sleep(Duration::from_secs(30)).await;
    drop(guard);
    let log = std::io::read_to_string(reader).unwrap();
    assert!(log.contains("the connection was refused"), "{log}");
}

/// Loses the answer to the first write, and then finds every cell locked.
struct LostThenLocked(MemoryCells, AtomicBool);

impl CellStore for LostThenLocked {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.0.load(key)
    }

    fn swap<'a>(&'a self, _: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        let error = if self.1.swap(true, Ordering::SeqCst) {
            CellError::locked("lock timeout")
        } else {
            CellError::Unknown("the connection broke".into())
        };
        Box::pin(async { Err(error) })
    }
}

/// The first attempt is frozen before its commit, and may still commit.
#[tokio::test(start_paused = true)]
async fn a_takeover_that_fails_does_not_run_without_protection() {
    // The claim ends before the client's patience, or after it.
    for seconds in [1, 30] {
        let cells = MemoryCells::new();
        let without_renewals = layer(cells.clone()).longest_run(Duration::ZERO);
        let (frozen, _) = app(without_renewals, Duration::from_secs(3_600));
        tokio::spawn(async move { send(&frozen, post("/pay", "a", "")).await });
        tokio::time::sleep(Duration::from_secs(60)).await;
        let policy = Policy {
            lease: Duration::from_secs(seconds),
            ..Policy::default()
        };
        let layer = layer(LostThenLocked(cells, AtomicBool::new(false)));
        let layer = layer.policy(policy).unwrap().repeatable().fail_open();
        let (app, runs) = app(layer, Duration::ZERO);
        for status in [503, 409] {
            let answer = send(&app, post("/pay", "a", "")).await;
            assert_eq!((answer.status.as_u16(), runs.count()), (status, 0));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_retry_that_has_waited_does_not_run_without_protection() {
    /// Its later writes hang.
    struct WritesOnce(MemoryCells, AtomicBool);

    impl CellStore for WritesOnce {
        fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
            self.0.load(key)
        }

        fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
            if self.1.swap(true, Ordering::SeqCst) {
                return Box::pin(std::future::pending());
            }
            self.0.swap(swap)
        }
    }

    let cells = MemoryCells::new();
    let long = Duration::from_secs(3_600);
    let (frozen, _) = app(layer(cells.clone()).longest_run(Duration::ZERO), long);
    tokio::spawn(async move { send(&frozen, post("/pay", "a", "")).await });
    tokio::time::sleep(Duration::from_millis(100)).await;
    let layer = layer(WritesOnce(cells, AtomicBool::new(false))).wait(long);
    let (app, runs) = app(layer.repeatable().fail_open(), Duration::ZERO);
    let answer = send(&app, post("/pay", "a", "")).await;
    assert_eq!((answer.status.as_u16(), runs.count()), (503, 0));
}

/// Five requests a second, each with a key of its own, and each repeated until it is answered.
#[tokio::test(start_paused = true)]
async fn every_request_runs_once_after_a_minute_without_the_store() {
    let store = Store::default();
    let layer = layer(store.clone());
    let (app, runs) = app(layer.clone(), Duration::ZERO);
    send(&app, post("/pay", "teaches-the-time-of-the-store", "")).await;
    store.set_down(true);
    let mut clients = JoinSet::new();
    for number in 0..300 {
        let app = app.clone();
        clients.spawn(async move {
            tokio::time::sleep(Duration::from_millis(200 * number)).await;
            while send(&app, post("/pay", &number.to_string(), ""))
                .await
                .status
                != 200
            {
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        });
    }
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(runs.count(), 1);
    store.set_down(false);
    clients.join_all().await;
    layer.drain().await;
    assert_eq!(runs.count(), 301);
}

/// The layer goes on with some claims after their clients were told that the store is down.
#[tokio::test(start_paused = true)]
async fn claims_that_nobody_waits_for_are_limited() {
    let store = Store::default();
    let (app, _) = app(layer(store.clone()), Duration::ZERO);
    send(&app, post("/pay", "teaches-the-time-of-the-store", "")).await;
    store.set_down(true);
    let mut clients = JoinSet::new();
    for number in 0..1_000 {
        let app = app.clone();
        clients.spawn(async move { send(&app, post("/pay", &number.to_string(), "")).await });
    }
    for answer in clients.join_all().await {
        assert_eq!(answer.problem(), "StoreDown");
    }
    let swaps = store.swaps();
    tokio::time::sleep(Duration::from_secs(10)).await;
    // A hundred claims, each sent again after a quarter of a second on average.
    let swaps = store.swaps() - swaps;
    assert!((2_000..6_000).contains(&swaps), "{swaps}");
}

#[tokio::test(start_paused = true)]
async fn a_client_gets_its_answer_although_the_store_went_down() {
    let store = Store::default();
    let (app, runs) = app(layer(store.clone()), Duration::from_secs(2));
    let first = tokio::spawn({
        let app = app.clone();
        async move { send(&app, post("/pay", "a", "")).await }
    });
    tokio::time::sleep(Duration::from_secs(1)).await;
    store.set_down(true);
    assert_eq!(first.await.unwrap().body, "run 1");
    // The layer goes on trying to record the answer.
    tokio::time::sleep(Duration::from_secs(10)).await;
    store.set_down(false);
    tokio::time::sleep(Duration::from_secs(1)).await;
    let retry = send(&app, post("/pay", "a", "")).await;
    assert_eq!((&*retry.body, runs.count()), ("run 1", 1));
}

/// A request must not run if nobody knows whether its claim is written. Its retries must not find
/// it in doubt.
#[tokio::test(start_paused = true)]
async fn a_claim_without_an_answer_does_not_run_and_is_given_back() {
    let store = Store::default();
    let (app, runs) = app(layer(store.clone()), Duration::ZERO);
    store.lose_answers(true);
    let answer = send(&app, post("/pay", "a", "")).await;
    assert_eq!((answer.problem(), runs.count()), ("StoreDown", 0));
    assert_eq!(store.cells().len(), 1);
    store.lose_answers(false);
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 1");
}

/// mastodon #21840 and others: the answer left before its record was written, and a fast retry ran
/// again.
#[tokio::test(start_paused = true)]
async fn an_answer_is_recorded_before_it_is_sent() {
    for seed in seeds(0..200) {
        let mut faults = Faults::COMMON;
        faults.longest_delay = Duration::from_millis(300);
        let cells = FaultyCells::new(MemoryCells::new(), faults, seed);
        let (app, runs) = app(layer(cells), Duration::ZERO);
        let mut answers = Vec::new();
        while answers.len() < 5 {
            let answer = send(&app, post("/pay", "a", "")).await;
            if answer.status != 503 {
                answers.push(answer.body);
            }
        }
        assert_eq!(answers, ["run 1"; 5], "seed {seed}");
        assert_eq!(runs.count(), 1, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_run_takes_two_writes_and_a_replay_none() {
    let store = Store::default();
    let (app, _) = app(layer(store.clone()), Duration::ZERO);
    send(&app, post("/pay", "teaches-the-time-of-the-store", "")).await;
    let loads = store.loads();
    let swaps = store.swaps();
    send(&app, post("/pay", "a", "")).await;
    assert_eq!((store.loads() - loads, store.swaps() - swaps), (0, 2));
    send(&app, post("/pay", "a", "")).await;
    // The attempt to create the cell brings its content.
    assert_eq!((store.loads() - loads, store.swaps() - swaps), (0, 3));
}

/// An instance of an older version runs beside a newer one during a deployment.
#[tokio::test(start_paused = true)]
async fn a_record_of_a_newer_version_is_not_taken_for_a_new_key() {
    let cells = MemoryCells::new();
    let newer = Swap::new("idempotency/3/ann/a", None, &b"\xff"[..]);
    assert!(matches!(
        cells.swap(&newer).await.unwrap(),
        Swapped::Done { .. }
    ));
    let (app, runs) = app(layer(cells).fail_open(), Duration::ZERO);
    assert_eq!(send(&app, post("/pay", "a", "")).await.status, 503);
    assert_eq!(runs.count(), 0);
}

/// Without a clock in the store, each instance counts from the moment when it first sees an
/// attempt.
#[tokio::test(start_paused = true)]
async fn an_attempt_is_taken_over_after_its_lease() {
    for cells in [MemoryCells::new(), MemoryCells::without_clock()] {
        let without_renewals = layer(cells.clone()).longest_run(Duration::ZERO);
        let (stuck, _) = app(without_renewals, Duration::from_secs(3_600));
        let stuck = tokio::spawn(async move { send(&stuck, post("/pay", "a", "")).await });
        tokio::time::sleep(Duration::from_secs(1)).await;
        let (app, runs) = app(layer(cells).repeatable(), Duration::ZERO);
        assert_eq!(
            send(&app, post("/pay", "a", "")).await.problem(),
            "InProgress"
        );
        tokio::time::sleep(Duration::from_secs(28)).await;
        assert_eq!(
            send(&app, post("/pay", "a", "")).await.problem(),
            "InProgress"
        );
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(send(&app, post("/pay", "a", "")).await.body, "run 1");
        // The slow attempt gets the answer that counts.
        let late = stuck.await.unwrap();
        assert_eq!((&*late.body, late.is_replayed()), ("run 1", true));
        assert_eq!(runs.count(), 1);
    }
}
