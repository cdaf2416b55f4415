//! Requests count like the calls of `Once`.

use std::collections::BTreeMap;

use axum::Router;
use axum::routing::post as route_post;
use metrics_util::debugging::{DebugValue, DebuggingRecorder};

use crate::world::{Store, layer, post, send};

#[tokio::test(start_paused = true)]
async fn each_request_with_a_key_counts_once() {
    let recorder = DebuggingRecorder::new();
    let _guard = metrics::set_default_local_recorder(&recorder);
    let store = Store::default();
    let layer = layer(store.clone());
    let app = Router::new().route("/pay", route_post(async || "paid"));
    let app = app.layer(layer.clone());
    for body in ["9 EUR", "9 EUR", "9 EUR", "1 EUR"] {
        send(&app, post("/pay", "a", body)).await;
    }
    store.set_down(true);
    send(&app, post("/pay", "b", "")).await;
    // The claim arrives late, and is released.
    store.set_down(false);
    layer.drain().await;

    let mut counts = BTreeMap::new();
    for (key, _, _, value) in recorder.snapshotter().snapshot().into_vec() {
        if let ("quorate_once_total", DebugValue::Counter(count)) = (key.key().name(), value) {
            counts.insert(key.key().labels().next().unwrap().value().to_owned(), count);
        }
    }
    assert_eq!(counts["in_doubt"], 0);
    counts.retain(|_, count| *count > 0);
    let expected = [
        ("mismatch", 1),
        ("ran", 1),
        ("replayed", 2),
        ("store_error", 1),
    ];
    assert_eq!(
        counts,
        expected
            .map(|(name, count)| (name.to_owned(), count))
            .into()
    );
}
