//! An operator lists and resolves the keys that failed requests have left in doubt.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::routing::post as route_post;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::{Failure, Once, Resolution};

use crate::world::{layer, post, send};

#[tokio::test(start_paused = true)]
async fn keys_that_a_burst_of_timeouts_left_in_doubt_are_listed_and_resolved() {
    let cells = MemoryCells::new();
    let is_overloaded = Arc::new(AtomicBool::new(false));
    let overloaded = Arc::clone(&is_overloaded);
    let pay = async move || -> Result<&str, Failure> {
        if overloaded.load(Ordering::SeqCst) {
            return Err("the pool timed out".into());
        }
        Ok("paid")
    };
    let layer = layer(cells.clone());
    let app = Router::new()
        .route("/pay", route_post(pay))
        .layer(layer.clone());
    let pay = async |number: u32| send(&app, post("/pay", &number.to_string(), "")).await;
    for number in 0..100 {
        is_overloaded.store(number < 60, Ordering::SeqCst);
        pay(number).await;
    }
    assert_eq!(pay(0).await.problem(), "InDoubt");

    let tool = Once::new(cells.clone());
    let mut listed = Vec::new();
    let mut doubts = layer.once().in_doubt(&cells);
    while let Some((key, token)) = doubts.next().await.unwrap() {
        assert_eq!(key.scope(), "ann");
        let number: u32 = key.name().parse().unwrap();
        let resolution = if number < 10 {
            Resolution::Done
        } else {
            Resolution::NotDone
        };
        tool.resolve(&key, token, resolution).await.unwrap();
        listed.push(number);
    }
    listed.sort_unstable();
    assert_eq!(listed, Vec::from_iter(0..60));
    assert_eq!(tool.in_doubt(&cells).next().await.unwrap(), None);

    for number in 0..100 {
        let answer = pay(number).await;
        let expected = match number {
            0..10 => (204, true),
            10..60 => (200, false),
            _ => (200, true),
        };
        assert_eq!((answer.status.as_u16(), answer.is_replayed()), expected);
    }
}
