//! A request that runs until the test ends it, and a real server for it. The tests of gRPC use this
//! file, too.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::routing::post as route_post;
use quorate_idempotency_http::IdempotencyLayer;
use tokio::net::TcpListener;
use tokio::sync::Notify;

use crate::world::{Runs, post, send};

/// A route whose first run waits until it may go on.
#[derive(Clone, Default)]
pub(crate) struct Work {
    pub(crate) runs: Runs,
    pub(crate) has_begun: Arc<Notify>,
    pub(crate) may_end: Arc<Notify>,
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

    pub(crate) fn app(&self) -> Router {
        let work = self.clone();
        Router::new().route("/pay", route_post(async move || work.run().await))
    }
}

pub(crate) async fn serve(app: Router) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(listener, app).await });
    address
}

/// `drain` waits for the work, and a retry gets its answer.
pub(crate) async fn hung_up_then_retried(
    work: &Work,
    layer: &IdempotencyLayer,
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
