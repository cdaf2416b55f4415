//! Requests and leases of Quorate in any store of cells.

use std::convert::Infallible;
use std::fmt::Debug;
use std::future::ready;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use quorate_cells::{CellStore, Swap, Swapped, Version};
use quorate_clocks::Instant;
use quorate_idempotency_http::{Body, IdempotencyLayer};
use quorate_leases::{FencingToken, LeaseTable, Limits};
use tower::util::BoxCloneService;
use tower::{Layer as _, Service, ServiceExt as _, service_fn};

/// The handler behind each layer.
pub(crate) fn handler<B: 'static>() -> BoxCloneService<Request<B>, Response<Full<Bytes>>, Infallible>
{
    BoxCloneService::new(service_fn(|_| ready(Ok(Response::new(Full::from("paid"))))))
}

/// Sends a request with this key through a layer. Returns whether the answer was recorded before.
pub(crate) async fn pay<S, B>(service: &S, key: &str) -> bool
where
    S: Service<Request<Full<Bytes>>, Response = Response<B>, Error = Infallible> + Clone,
    B: BodyExt<Error: Debug>,
{
    let request = Request::post("/payments").header("idempotency-key", key);
    let request = request.body(Full::from("900 EUR"));
    let request = request.expect("a valid request");
    let Ok(answer) = service.clone().oneshot(request).await;
    assert_eq!(answer.status(), 200);
    let is_replayed = answer.headers().contains_key("idempotent-replayed");
    let body = answer.into_body().collect().await;
    assert_eq!(body.expect("the body is in memory").to_bytes(), "paid");
    is_replayed
}

/// The handler behind Quorate's layer.
pub(crate) fn layer(
    store: Arc<dyn CellStore>,
) -> impl Service<Request<Full<Bytes>>, Response = Response<Body>, Error = Infallible> + Clone {
    IdempotencyLayer::new(store, |_| Some("ann".to_owned())).layer(handler())
}

/// A lease that is held. Renews it like `quorate-leases-tokio`.
pub(crate) struct Held {
    store: Arc<dyn CellStore>,
    token: FencingToken,
    record: Bytes,
    version: Version,
    seconds: u64,
}

const NAME: &str = "report";
const TTL: Duration = Duration::from_secs(10);

impl Held {
    pub(crate) async fn acquire(store: Arc<dyn CellStore>) -> Self {
        let mut table = LeaseTable::new(Limits::default());
        let grant = table.acquire(Instant::from_millis(0), NAME, "ann", TTL);
        let record = Bytes::from(table.snapshot_without_limits());
        Self {
            version: write(&*store, None, &record).await,
            store,
            token: grant.expect("the lease is free").token,
            record,
            seconds: 0,
        }
    }

    pub(crate) async fn renew(&mut self) {
        self.seconds += 1;
        let now = Instant::from_millis(1_000 * self.seconds);
        let table = LeaseTable::restore_assuming(&self.record, Limits::default());
        let mut table = table.expect("this program wrote it");
        let renewed = table.renew(now, NAME, self.token, TTL);
        renewed.expect("the lease is held");
        self.record = table.snapshot_without_limits().into();
        self.version = write(&*self.store, Some(self.version), &self.record).await;
    }
}

async fn write(store: &dyn CellStore, expected: Option<Version>, record: &Bytes) -> Version {
    let swap = Swap::new("lease/report", expected, record.clone());
    match store.swap(&swap).await {
        Ok(Swapped::Done { version, .. }) => version,
        other => panic!("nobody else writes the cell: {other:?}"),
    }
}
