//! How long the layer keeps answers and doubts. It has other defaults than `Once`.

use std::time::Duration;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::post as route_post;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{IdempotencyLayer, Policy, Remember};
use tokio::time::sleep;

use crate::world::{Runs, layer, post, send};

const HOUR: Duration = Duration::from_secs(3_600);

/// Checks that a request with this `status` runs again after these `hours`, and not before.
async fn assert_kept(layer: &IdempotencyLayer, status: u16, hours: u32) {
    let runs = Runs::default();
    let counted = runs.clone();
    let pay = async move || {
        counted.next();
        StatusCode::from_u16(status).unwrap()
    };
    let app = Router::new().route("/pay", route_post(pay));
    let app = app.layer(layer.clone());
    for (pause, expected) in [(0, 1), (hours - 1, 1), (2, 2)] {
        sleep(pause * HOUR).await;
        send(&app, post("/pay", &status.to_string(), "")).await;
        assert_eq!(runs.count(), expected, "{status} for {hours} hours");
    }
}

fn short_lease() -> Policy {
    Policy {
        lease: Duration::from_secs(3),
        ..Policy::default()
    }
}

#[tokio::test(start_paused = true)]
async fn answers_and_doubts_are_kept_for_a_day() {
    let plain = layer(MemoryCells::new());
    let with_policy = layer(MemoryCells::new()).policy(short_lease()).unwrap();
    for layer in [plain, with_policy] {
        for status in [200, 422, 500] {
            assert_kept(&layer, status, 24).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_cells_of_answers_and_doubts_expire() {
    let cells = MemoryCells::new();
    let layer = layer(cells.clone());
    for status in [200, 422, 500] {
        assert_kept(&layer, status, 24).await;
    }
    sleep(25 * HOUR).await;
    assert!(cells.is_empty());
}

#[tokio::test(start_paused = true)]
async fn keep_for_and_policy_work_in_any_order() {
    for hours in [3, 72] {
        let new = || layer(MemoryCells::new());
        let time = hours * HOUR;
        for layer in [
            new().keep_for(time).policy(short_lease()).unwrap(),
            new().policy(short_lease()).unwrap().keep_for(time),
        ] {
            assert_kept(&layer, 200, hours).await;
            assert_kept(&layer, 500, hours).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_policy_that_keeps_no_answers_has_the_same_times() {
    let applied = |hours: u32| Policy {
        success: Remember::Applied {
            retain: hours * HOUR,
        },
        ..Policy::default()
    };
    let new = || layer(MemoryCells::new());
    for (layer, hours) in [
        (new().policy(applied(24)).unwrap(), 24),
        (new().policy(applied(72)).unwrap(), 72),
        (new().keep_for(3 * HOUR).policy(applied(24)).unwrap(), 3),
        (new().policy(applied(24)).unwrap().keep_for(3 * HOUR), 3),
    ] {
        assert_kept(&layer, 200, hours).await;
        assert_kept(&layer, 500, hours).await;
    }
}
