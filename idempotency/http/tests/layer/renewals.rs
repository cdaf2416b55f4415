//! Handlers that take longer than their lease.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post as route_post;
use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells};
use quorate_idempotency_http::{Attempt, Failure, IdempotencyLayer, Policy};
use quorate_test_kit::seeds;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::world::{Runs, Store, Transaction, layer, post, send};

const LEASE: Duration = Duration::from_secs(3);

fn short_lease(store: impl CellStore + 'static) -> IdempotencyLayer {
    let policy = Policy {
        lease: LEASE,
        ..Policy::default()
    };
    layer(store).policy(policy).unwrap()
}

/// The body of a request is the number of milliseconds that its first run takes, and the status
/// with which that run ends.
fn app(layer: IdempotencyLayer, runs: &Runs) -> Router {
    let runs = runs.clone();
    let work = async move |plan: String| {
        let (millis, status) = plan.split_once(' ').unwrap();
        let run = runs.next();
        if run > 1 {
            return (StatusCode::OK, format!("run {run}"));
        }
        sleep(Duration::from_millis(millis.parse().unwrap())).await;
        (status.parse().unwrap(), "run 1".to_owned())
    };
    Router::new().route("/pay", route_post(work)).layer(layer)
}

fn start(app: &Router, plan: &'static str) -> tokio::task::JoinHandle<u16> {
    let app = app.clone();
    tokio::spawn(async move { send(&app, post("/pay", "a", plan)).await.status.as_u16() })
}

/// Retries five times a second while the request is in progress, and returns the answer that
/// follows.
async fn retry(app: &Router, plan: &'static str) -> String {
    loop {
        sleep(Duration::from_millis(200)).await;
        let answer = send(app, post("/pay", "a", plan)).await;
        match answer.problem() {
            "InProgress" => {}
            "" => return answer.body,
            problem => return problem.to_owned(),
        }
    }
}

/// Clients that give up after a second and retry, and transactions that each need one of the
/// `connections`. Returns the numbers of runs and of commits when all clients have their answers.
async fn crowd(store: Store, clients: usize, connections: usize, work: Duration) -> (usize, usize) {
    let runs = Runs::default();
    let effects = Arc::<AtomicUsize>::default();
    let pay = {
        let store = store.clone();
        let runs = runs.clone();
        let effects = Arc::clone(&effects);
        let pool = Arc::new(Semaphore::new(connections));
        async move |attempt: Attempt| -> Result<Response, Failure> {
            runs.next();
            let _connection = pool.acquire().await?;
            let mut transaction = Transaction::default();
            transaction.effects += 1;
            sleep(work).await;
            let answer = attempt
                .record_in(&store, &mut transaction, "paid".into_response())
                .await?;
            transaction.commit(&store, &effects).await?;
            Ok(answer)
        }
    };
    let app = Router::new()
        .route("/pay", route_post(pay))
        .layer(short_lease(store).repeatable());
    let mut all = JoinSet::new();
    for client in 0..clients {
        let app = app.clone();
        all.spawn(async move {
            for _ in 0..25 {
                let sent = send(&app, post("/pay", &client.to_string(), ""));
                let answer = tokio::time::timeout(Duration::from_secs(1), sent).await;
                if answer.is_ok_and(|answer| answer.body == "paid") {
                    return;
                }
                sleep(Duration::from_millis(300)).await;
            }
            panic!("client {client} got no answer");
        });
    }
    all.join_all().await;
    (runs.count(), effects.load(Ordering::SeqCst))
}

#[tokio::test(start_paused = true)]
async fn work_that_outlasts_its_lease_runs_once_and_commits() {
    let work = Duration::from_secs(5);
    assert_eq!(crowd(Store::default(), 1, 1, work).await, (1, 1));
}

#[tokio::test(start_paused = true)]
async fn requests_that_wait_for_a_connection_keep_their_leases() {
    let work = Duration::from_millis(300);
    assert_eq!(crowd(Store::default(), 80, 4, work).await, (80, 80));
}

/// Each replacement would lengthen the queue for the connections, until no attempt gets through it
/// within its lease.
#[tokio::test(start_paused = true)]
async fn a_server_does_not_replace_its_own_requests_when_renewals_fail() {
    let store = Store::default();
    let work = Duration::from_millis(300);
    store.refuse_renewals();
    assert_eq!(crowd(store, 80, 4, work).await, (80, 80));
}

/// A request that nobody polls cannot renew its lease, like a handler that blocks its thread.
#[tokio::test(start_paused = true)]
async fn a_server_replaces_its_own_blocked_request_only_after_the_longest_run() {
    for blocks_after in [Duration::from_millis(1), LEASE] {
        let layer = short_lease(MemoryCells::new()).repeatable();
        let app = app(layer.longest_run(Duration::from_secs(20)), &Runs::default());
        let started = Instant::now();
        let mut blocked = Box::pin(send(&app, post("/pay", "a", "99000 200")));
        assert!(
            tokio::time::timeout(blocks_after, &mut blocked)
                .await
                .is_err()
        );
        assert_eq!(retry(&app, "99000 200").await, "run 2");
        assert_eq!(started.elapsed().as_secs(), 20);
    }
}

#[tokio::test(start_paused = true)]
async fn a_server_replaces_the_request_of_another_only_when_its_own_has_ended() {
    let store = Store::default();
    let runs = Runs::default();
    store.refuse_renewals();
    let here = app(short_lease(store.clone()).repeatable(), &runs);
    let started = Instant::now();
    let _first = start(&here, "20000 200");
    sleep(LEASE * 2).await;
    let hangs = route_post(std::future::pending::<()>);
    let there = Router::new().route("/pay", hangs);
    let _second = start(&there.layer(short_lease(store).repeatable()), "20000 200");
    assert_eq!(retry(&here, "20000 200").await, "run 2");
    assert_eq!(started.elapsed().as_secs(), 20);
}

#[tokio::test(start_paused = true)]
async fn another_server_finds_a_slow_request_in_progress_on_any_store_and_route() {
    let mut faults = Faults::COMMON;
    faults.longest_delay = Duration::from_millis(100);
    for seed in seeds(0..12) {
        let cells = [MemoryCells::new, MemoryCells::without_clock][seed as usize % 2]();
        let store = Arc::new(FaultyCells::new(cells, faults, seed));
        let runs = Runs::default();
        let server = || {
            let layer = short_lease(Arc::clone(&store));
            let layer = match seed % 3 {
                0 => layer,
                1 => layer.repeatable(),
                _ => layer.repeatable().wait(Duration::from_secs(60)),
            };
            app(layer, &runs)
        };
        let first = start(&server(), "20000 200");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(retry(&server(), "20000 200").await, "run 1", "seed {seed}");
        assert_eq!((first.await.unwrap(), runs.count()), (200, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_request_that_outlasts_a_third_of_its_lease_costs_more_calls() {
    for (plan, swaps) in [("990 200", 2), ("1010 200", 3), ("4500 200", 6)] {
        let store = Store::default();
        let app = app(short_lease(store.clone()), &Runs::default());
        start(&app, plan).await.unwrap();
        sleep(10 * LEASE).await;
        // The first call of a server is a load, which tells it the store's time.
        assert_eq!((store.loads(), store.swaps()), (1, swaps), "{plan}");
        sleep(Duration::from_secs(600)).await;
        assert_eq!(store.cells().len(), 1, "the heartbeat expires");
    }
}

/// The lease began when the claim was sent.
#[tokio::test(start_paused = true)]
async fn a_claim_that_was_slow_is_renewed_at_once() {
    let store = Store::default();
    let runs = Runs::default();
    let app = app(short_lease(store.clone()).repeatable(), &runs);
    store.lose_answers(true);
    let first = start(&app, "5000 200");
    sleep(Duration::from_millis(2_400)).await;
    store.lose_answers(false);
    assert_eq!(retry(&app, "5000 200").await, "run 1");
    assert_eq!(first.await.unwrap(), 200);
}

#[tokio::test(start_paused = true)]
async fn a_slow_request_that_has_failed_runs_again_at_once() {
    let app = app(
        short_lease(MemoryCells::new()).repeatable(),
        &Runs::default(),
    );
    assert_eq!(start(&app, "5000 500").await.unwrap(), 500);
    assert_eq!(
        send(&app, post("/pay", "a", "5000 500")).await.body,
        "run 2"
    );
}

#[tokio::test(start_paused = true)]
async fn a_hung_request_is_replaced_after_the_longest_run() {
    let abandoned = |seconds| Policy {
        lease: LEASE,
        abandoned: Duration::from_secs(seconds),
        ..Policy::default()
    };
    let layer = || short_lease(MemoryCells::new()).repeatable();
    for (layer, seconds) in [
        (layer(), 600),
        (layer().longest_run(Duration::from_secs(20)), 20),
        (layer().longest_run(Duration::ZERO), 0),
        (
            layer()
                .longest_run(Duration::from_secs(100))
                .policy(abandoned(40))
                .unwrap(),
            100,
        ),
    ] {
        let app = app(layer, &Runs::default());
        let started = Instant::now();
        let _hung = start(&app, "999999999 200");
        assert_eq!(retry(&app, "999999999 200").await, "run 2");
        let after = started.elapsed().as_secs();
        assert!((seconds + 2..=seconds + 3).contains(&after), "{after} s");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_whose_server_is_cut_off_is_replaced_after_one_lease() {
    let store = Store::default();
    let runs = Runs::default();
    let _first = start(&app(short_lease(store.clone()), &runs), "60000 200");
    sleep(Duration::from_millis(10_100)).await;
    store.set_down(true);
    let cut = Instant::now();
    let other = app(short_lease(store.cells().clone()).repeatable(), &runs);
    assert_eq!(retry(&other, "60000 200").await, "run 2");
    assert_eq!(cut.elapsed(), LEASE);
}

#[tokio::test(start_paused = true)]
async fn a_request_keeps_its_key_for_longer_than_answers_are_kept() {
    for keep in [LEASE / 3, LEASE, 5 * LEASE] {
        let store = Store::default();
        let runs = Runs::default();
        let server = || app(short_lease(store.clone()).keep_for(keep), &runs);
        let first = start(&server(), "400000 200");
        assert_eq!(retry(&server(), "400000 200").await, "run 1");
        assert_eq!(first.await.unwrap(), 200);
    }
}
