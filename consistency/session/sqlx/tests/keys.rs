//! The extractors inside of `IdempotencyLayer`.

use std::time::Duration;

use axum::routing::post;
use http::Method;
use quorate_cells::MemoryCells;
use quorate_idempotency_http::IdempotencyLayer;
use quorate_session_sqlx::{PgSession, Reader, Writer};

use crate::layer::send;
use crate::*;

const KEY: &str = "idempotency-key";

/// `PUT` takes its `Writer` after its work has begun.
fn routes() -> Router {
    let late = async |session: PgSession| session.writer().await.map(drop);
    let methods = post(async |_: Writer| ()).patch(async |_: Reader| ());
    let keys = IdempotencyLayer::new(MemoryCells::new(), |_| Some("ann".to_owned()));
    let keys = keys.methods([Method::POST, Method::PATCH, Method::PUT]);
    Router::new().route("/", methods.put(late)).layer(keys)
}

pub(crate) async fn rejections_free_the_key(primary: &Postgres, standby: &Postgres) {
    let options = PgPoolOptions::new().max_connections(1);
    let options = options.acquire_timeout(Duration::from_millis(50));
    let full = options.connect_lazy(&url(primary.port())).unwrap();
    let _taken = eventually("a connection", async || full.acquire().await.ok()).await;
    let full = PgReplicas::new(full, []).with_timeout(Duration::from_millis(50));
    let healthy = replicas(primary.port(), &[]);

    for broken in [full, replicas(standby.port(), &[])] {
        for (method, expected) in [("POST", 200), ("PATCH", 200), ("PUT", 409)] {
            let routes = routes();
            let app = routes.clone().layer(broken.layer());
            assert_eq!(send(&app, method, KEY, "a").await.0, 503, "{method}");
            let (status, text, _) = send(&routes.layer(healthy.layer()), method, KEY, "a").await;
            assert_eq!(status, expected, "{method}: {text}");
        }
    }
}
