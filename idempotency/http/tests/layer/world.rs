//! What the tests share: a store that can fail, requests, and handlers that count how often they
//! run. The tests of gRPC use this file, too.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use axum::http::{HeaderMap, Request, Response, StatusCode};
use bytes::Bytes;
use http_body::Frame;
use http_body_util::BodyExt as _;
use http_body_util::channel::Channel;
use quorate_cells::{BoxFuture, CellError, CellStore, MemoryCells, Seen, Swap, SwapIn, Swapped};
use quorate_idempotency_http::IdempotencyLayer;
use tower::ServiceExt as _;

/// Cells in memory, in a server that can go down.
#[derive(Clone, Default)]
pub(crate) struct Store(Arc<Inner>);

#[derive(Default)]
struct Inner {
    cells: MemoryCells,
    is_down: AtomicBool,
    loses_answers: AtomicBool,
    refuses_renewals: AtomicBool,
    loads: AtomicUsize,
    swaps: AtomicUsize,
    most_bytes: Mutex<Option<usize>>,
}

impl Store {
    pub(crate) fn set_down(&self, is_down: bool) {
        self.0.is_down.store(is_down, Ordering::SeqCst);
    }

    /// Does from now on what it is asked, without saying so.
    pub(crate) fn lose_answers(&self, loses_answers: bool) {
        self.0.loses_answers.store(loses_answers, Ordering::SeqCst);
    }

    /// Writes no heartbeats from now on, like a store that is too slow for their deadlines.
    pub(crate) fn refuse_renewals(&self) {
        self.0.refuses_renewals.store(true, Ordering::SeqCst);
    }

    /// Refuses larger values from now on.
    pub(crate) fn refuse_above(&self, bytes: usize) {
        *self.0.most_bytes.lock().unwrap() = Some(bytes);
    }

    pub(crate) fn cells(&self) -> &MemoryCells {
        &self.0.cells
    }

    pub(crate) fn loads(&self) -> usize {
        self.0.loads.load(Ordering::SeqCst)
    }

    pub(crate) fn swaps(&self) -> usize {
        self.0.swaps.load(Ordering::SeqCst)
    }

    fn check(&self) -> Result<(), CellError> {
        if self.0.is_down.load(Ordering::SeqCst) {
            return Err(CellError::NotDone("the connection was refused".into()));
        }
        Ok(())
    }

    fn check_size(&self, swap: &Swap) -> Result<(), CellError> {
        let size = swap.value.len();
        let most = *self.0.most_bytes.lock().unwrap();
        match most {
            Some(most) if size > most => Err(CellError::TooLarge { size, most }),
            _ => Ok(()),
        }
    }
}

impl CellStore for Store {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        self.0.loads.fetch_add(1, Ordering::SeqCst);
        Box::pin(async {
            self.check()?;
            self.0.cells.load(key).await
        })
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.0.swaps.fetch_add(1, Ordering::SeqCst);
        Box::pin(async {
            self.check()?;
            self.check_size(swap)?;
            if self.0.refuses_renewals.load(Ordering::SeqCst) && swap.key.starts_with(b"alive/") {
                return Err(CellError::NotDone("all connections are busy".into()));
            }
            let swapped = self.0.cells.swap(swap).await;
            if self.0.loses_answers.load(Ordering::SeqCst) {
                return Err(CellError::Unknown("the connection broke".into()));
            }
            swapped
        })
    }
}

/// A transaction of a database that has the cells, too. Dropping it rolls it back.
#[derive(Default)]
pub(crate) struct Transaction {
    pub(crate) effects: usize,
    pub(crate) swaps: Vec<Swap>,
}

impl Transaction {
    /// Makes the effects and the cells durable together. Fails if a cell was changed meanwhile.
    pub(crate) async fn commit(
        self,
        store: &Store,
        effects: &AtomicUsize,
    ) -> Result<(), CellError> {
        for swap in &self.swaps {
            let Swapped::Done { .. } = store.cells().swap(swap).await? else {
                return Err(CellError::NotDone("the transaction has a conflict".into()));
            };
        }
        effects.fetch_add(self.effects, Ordering::SeqCst);
        Ok(())
    }
}

impl SwapIn<Transaction> for Store {
    fn swap_in<'a>(
        &'a self,
        transaction: &'a mut Transaction,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        Box::pin(async {
            self.check_size(swap)?;
            let seen = self.cells().load(&swap.key).await?;
            if seen.entry.as_ref().map(|entry| entry.version) != swap.expected {
                return Ok(Swapped::Conflict(Some(seen)));
            }
            transaction.swaps.push(swap.clone());
            let version = quorate_cells::Version(swap.write.0);
            Ok(Swapped::Done {
                version,
                time: seen.time,
            })
        })
    }
}

/// The user is in a header. Real servers take him from the authentication.
pub(crate) fn layer(store: impl CellStore + 'static) -> IdempotencyLayer {
    IdempotencyLayer::new(store, |request| {
        Some(request.headers.get("user")?.to_str().ok()?.to_owned())
    })
}

/// Counts how often a handler runs.
#[derive(Clone, Default)]
pub(crate) struct Runs(Arc<AtomicUsize>);

impl Runs {
    pub(crate) fn next(&self) -> usize {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn count(&self) -> usize {
        self.0.load(Ordering::SeqCst)
    }
}

pub(crate) fn post(path: &str, key: &str, body: impl Into<Body>) -> Request<Body> {
    let request = Request::post(path).header("user", "ann");
    let request = request.header("idempotency-key", key);
    request.body(body.into()).unwrap()
}

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) async fn of(response: Response<Body>) -> Self {
        let (parts, body) = response.into_parts();
        let body = body.collect().await.unwrap().to_bytes();
        Self {
            status: parts.status,
            headers: parts.headers,
            body: String::from_utf8(body.to_vec()).unwrap(),
        }
    }

    pub(crate) fn is_replayed(&self) -> bool {
        self.headers
            .get("idempotent-replayed")
            .is_some_and(|value| value == "true")
    }

    /// The last part of the problem's type.
    pub(crate) fn problem(&self) -> &str {
        let (_, name) = self.body.split_once("#variant.").unwrap_or_default();
        name.split('"').next().unwrap_or_default()
    }
}

pub(crate) async fn send(app: &Router, request: Request<Body>) -> Answer {
    Answer::of(app.clone().oneshot(request).await.unwrap()).await
}

/// A body of unknown length.
pub(crate) fn streamed(chunks: &[&[u8]]) -> Body {
    let (mut sender, body) = Channel::<Bytes>::new(chunks.len());
    for chunk in chunks {
        let chunk = Frame::data(Bytes::copy_from_slice(chunk));
        assert!(sender.try_send(chunk).is_ok());
    }
    Body::new(body)
}
