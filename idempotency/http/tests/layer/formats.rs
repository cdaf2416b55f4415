//! Commit 30c7e66 wrote `running.bin` and `answered.bin`, while the store's clock showed [`EPOCH`].
//! Servers of that release share their cells with today's.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post as route_post;
use bytes::Bytes;
use quorate_cells::{CellStore, Faults, FaultyCells, MemoryCells, Swap, Swapped};
use quorate_clocks::WallTime;
use quorate_idempotency::{AttemptToken, KeyStore, Limits};
use quorate_idempotency_http::Attempt;
use tokio::time::sleep;

use crate::world::{Answer, layer, post, send};

const RUNNING: &[u8] = include_bytes!("../cells/running.bin");
const ANSWERED: &[u8] = include_bytes!("../cells/answered.bin");
/// Version 1, written ten seconds after [`EPOCH`], and lasting for thirty.
const HEARTBEAT: &[u8] = include_bytes!("../cells/heartbeat.bin");
const EPOCH: WallTime = WallTime::from_millis(1_800_000_000_000);
const TOKEN: AttemptToken = AttemptToken(1_800_000_000_000_001);
const CELL: &str = "idempotency/3/ann/order-4711";
const ALIVE: &str = "alive/1800000000000001/idempotency/3/ann/order-4711";

type Cells = Arc<FaultyCells<MemoryCells>>;

/// A store whose clock shows [`EPOCH`].
async fn store_with(cells: &[(&'static str, &[u8])]) -> Cells {
    let store = FaultyCells::new(MemoryCells::new(), Faults::NONE, 0);
    let now = store.load(b"any").await.unwrap().time.unwrap();
    store.move_clock_forward(EPOCH.since(now));
    store.move_clock_back(now.since(EPOCH));
    for (key, value) in cells {
        let swapped = store
            .swap(&Swap::new(*key, None, value.to_vec()))
            .await
            .unwrap();
        assert!(matches!(swapped, Swapped::Done { .. }));
    }
    Arc::new(store)
}

/// A store in which the next attempt gets [`TOKEN`].
async fn unused_store() -> Cells {
    let unused = KeyStore::with_tokens_after(Limits::default(), AttemptToken(TOKEN.0 - 1));
    store_with(&[(CELL, &unused.snapshot_without_settings())]).await
}

async fn value(store: &Cells, key: &str) -> Bytes {
    store
        .load(key.as_bytes())
        .await
        .unwrap()
        .entry
        .unwrap()
        .value
}

async fn pay(store: &Cells, body: &'static str, route: axum::routing::MethodRouter) -> Answer {
    let app = Router::new()
        .route("/pay", route)
        .layer(layer(Arc::clone(store)).repeatable());
    send(&app, post("/pay", "order-4711", body)).await
}

async fn retry(store: &Cells) -> Answer {
    let describe =
        async |attempt: Attempt| format!("{} {}", attempt.in_doubt(), attempt.token() > TOKEN);
    pay(store, "900 EUR", route_post(describe)).await
}

#[tokio::test(start_paused = true)]
async fn an_answer_of_the_release_is_replayed_for_a_day() {
    let store = store_with(&[(CELL, ANSWERED)]).await;
    sleep(Duration::from_secs(86_399)).await;
    let answer = retry(&store).await;
    assert_eq!((answer.status.as_u16(), &*answer.body), (201, "paid"));
    assert_eq!(answer.headers["content-type"], "text/plain; charset=utf-8");
    assert_eq!(
        pay(&store, "1 EUR", route_post(async || ()))
            .await
            .problem(),
        "Mismatch"
    );
    sleep(Duration::from_secs(1)).await;
    assert_eq!(retry(&store).await.body, "false true");
}

#[tokio::test(start_paused = true)]
async fn a_stored_attempt_is_in_progress_until_its_lease_and_its_heartbeat_have_ended() {
    for (cells, seconds) in [
        (&[(CELL, RUNNING)][..], 30),
        (&[(CELL, RUNNING), (ALIVE, HEARTBEAT)], 40),
    ] {
        let store = store_with(cells).await;
        sleep(Duration::from_secs(seconds - 1)).await;
        assert_eq!(retry(&store).await.problem(), "InProgress");
        sleep(Duration::from_secs(1)).await;
        assert_eq!(retry(&store).await.body, "true true");
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_of_a_newer_version_is_no_permission_to_run() {
    let store = store_with(&[(CELL, RUNNING), (ALIVE, &[2; 17])]).await;
    sleep(Duration::from_secs(30)).await;
    assert_eq!(retry(&store).await.problem(), "StoreDown");
}

#[tokio::test(start_paused = true)]
async fn todays_cells_have_the_stored_bytes() {
    let store = unused_store().await;
    let cells = Arc::clone(&store);
    let quick = async move || {
        assert_eq!(value(&cells, CELL).await, RUNNING);
        (StatusCode::CREATED, "paid")
    };
    assert_eq!(pay(&store, "900 EUR", route_post(quick)).await.status, 201);
    assert_eq!(value(&store, CELL).await, ANSWERED);

    let store = unused_store().await;
    pay(
        &store,
        "900 EUR",
        route_post(|| sleep(Duration::from_secs(15))),
    )
    .await;
    assert_eq!(value(&store, ALIVE).await, HEARTBEAT);
}
