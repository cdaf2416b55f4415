//! A running request, as its handler sees it.

use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Extensions, HeaderMap, HeaderName, Response};
use http_body_util::BodyExt as _;
use quorate_cells::driver::{Decision, Known, deadline_after};
use quorate_cells::{CellError, SwapIn, Swapped};
use quorate_clocks::Instant;
use quorate_idempotency::{
    AttemptToken, Claim, Class, CompleteError, Completion, Fingerprint, Key, KeyStore, Request,
};
use thiserror::Error;
use tokio::time::{self, sleep, timeout};

use crate::admission::Identity;
use crate::class::class_in_transaction;
use crate::heartbeat::Heartbeat;
use crate::keys::{KeyCell, Keys, KeysError};
use crate::{BoxError, IdempotencyLayer, grpc, recorded};

/// A request that runs under its `Idempotency-Key`.
///
/// A handler of axum takes it as an argument. Then requests without a key get status 400; take an `Option<Attempt>` to
/// allow them. Other services find it in the extensions of the request.
#[derive(Clone)]
pub struct Attempt(Arc<State>);

struct State {
    keys: Keys,
    key: Key,
    cell: KeyCell,
    fingerprint: Fingerprint,
    token: AttemptToken,
    in_doubt: bool,
    most_bytes: usize,
    own_headers: Arc<[HeaderName]>,
    /// The state of the key after the attempt was claimed.
    known: Known,
    /// When the lease began, at the earliest.
    since: time::Instant,
    /// Whether the attempt has freed its key, or has written its outcome in a transaction.
    has_ended: AtomicBool,
}

/// Marks a response that [`Attempt::record_in`] returned.
#[derive(Clone, Copy)]
pub(crate) struct RecordedIn {
    /// Whether retries get this answer after the commit. Otherwise they run again.
    pub(crate) is_final: bool,
}

/// What the store says when an outcome is reported.
pub(crate) enum Reported {
    /// The outcome is recorded.
    Now,
    /// [`Attempt::record_in`] had recorded an answer. A retry gets this.
    Before(Claim),
    /// Another attempt took over. A retry gets this.
    Superseded(Claim),
}

impl Attempt {
    pub(crate) fn new(
        layer: &IdempotencyLayer,
        identity: &Identity,
        claimed: quorate_idempotency::Attempt,
        in_doubt: bool,
        known: Known,
        since: time::Instant,
    ) -> Self {
        Self(Arc::new(State {
            keys: layer.keys.clone(),
            key: identity.key.clone(),
            cell: layer.keys.cell(&identity.key),
            fingerprint: identity.fingerprint,
            token: claimed.token,
            in_doubt,
            most_bytes: layer.room.most,
            own_headers: layer.own_headers.clone(),
            known,
            since,
            has_ended: AtomicBool::new(false),
        }))
    }

    /// The number of this attempt. Later attempts at the request have larger ones, so other services can use it to refuse
    /// an attempt that was replaced.
    pub fn token(&self) -> AttemptToken {
        self.0.token
    }

    /// Whether an earlier attempt may have taken effect. This happens only on routes that are
    /// [`repeatable`](crate::IdempotencyLayer::repeatable).
    pub fn in_doubt(&self) -> bool {
        self.0.in_doubt
    }

    /// The key. [`Key::downstream`] derives keys for calls to other services from it, which are the same in all attempts.
    pub fn key(&self) -> &Key {
        &self.0.key
    }

    /// Records the answer in a transaction of the caller, so that the work and its record become durable together. After
    /// a crash a retry either gets this answer, or runs when nothing was done.
    ///
    /// Call this last, then commit and return the response. `store` must be the layer's store, and `connection` the one
    /// with the open transaction. If the body has no known length or is larger than the
    /// [limit](crate::IdempotencyLayer::body_limit), only its status and its headers are recorded. Methods of gRPC use
    /// [`record_grpc_in`](Self::record_grpc_in).
    ///
    /// ```
    /// # #[cfg(feature = "axum")] mod example {
    /// use axum::response::{IntoResponse, Response};
    /// use quorate_cells::SwapIn;
    /// use quorate_idempotency_http::{Attempt, Failure};
    ///
    /// /// Ends the work in a `transaction`. The caller commits it and returns the answer.
    /// async fn paid<T>(
    ///     attempt: &Attempt,
    ///     cells: &impl SwapIn<T>,
    ///     transaction: &mut T,
    /// ) -> Result<Response, Failure> {
    ///     let answer = "paid".into_response();
    ///     Ok(attempt.record_in(cells, transaction, answer).await?)
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    ///
    /// Roll the transaction back then, and return the error.
    pub async fn record_in<C, B>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        response: Response<B>,
    ) -> Result<Response<B>, RecordError>
    where
        C: ?Sized,
        B: http_body::Body<Data = Bytes> + From<Bytes>,
        B::Error: Into<BoxError>,
    {
        let state = &self.0;
        let (mut parts, mut body) = response.into_parts();
        // `B` cannot be rebuilt with the trailers that have the code of a gRPC answer.
        let needs_trailers =
            grpc::is_grpc(&parts.headers) && grpc::code_of(&parts.headers, None).is_none();
        let length = body.size_hint().exact().filter(|_| !needs_trailers);
        let mut kept = None;
        if length.is_some_and(|bytes| bytes <= state.most_bytes as u64) {
            let collected = body.collect().await;
            let data = collected
                .map_err(|error| RecordError::Body(error.into()))?
                .to_bytes();
            body = data.clone().into();
            kept = Some(data);
        }
        let record = recorded::encode(&parts, kept.as_ref(), None, &state.own_headers);
        let class = class_in_transaction(&parts);
        let written = self.write_in(store, connection, class, &record).await?;
        parts.extensions.insert(written);
        Ok(Response::from_parts(parts, body))
    }

    /// Like [`record_in`](Self::record_in), for a gRPC method that succeeds with one message.
    ///
    /// `message` is the encoded message, such as the result of prost's `encode_to_vec`. Call this last, then commit, and
    /// answer with the same metadata and message. Put the returned extensions into that answer: they make the layer check
    /// that the transaction was committed.
    ///
    // The package in `grpc` compiles this example, so that the tests of this crate do not need tonic.
    /// ```ignore
    #[doc = include_str!("../docs/tonic_method.rs")]
    /// ```
    ///
    /// # Errors
    ///
    /// Roll the transaction back then, and return an error.
    pub async fn record_grpc_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        metadata: &HeaderMap,
        message: &[u8],
    ) -> Result<Extensions, RecordError> {
        let state = &self.0;
        let (mut head, ()) = Response::new(()).into_parts();
        head.headers = metadata.clone();
        head.headers.insert(CONTENT_TYPE, grpc::KIND);
        let body = grpc::body_of(message).filter(|body| body.len() <= state.most_bytes);
        let mut trailers = HeaderMap::new();
        trailers.insert(grpc::STATUS, 0.into());
        let record = recorded::encode(&head, body.as_ref(), Some(&trailers), &state.own_headers);
        let written = self.write_in(store, connection, Class::Success, &record);
        head.extensions.insert(written.await?);
        Ok(head.extensions)
    }

    /// Writes a record in a transaction, without its body if the store refuses its size.
    async fn write_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        class: Class,
        record: &Bytes,
    ) -> Result<RecordedIn, RecordError> {
        let written = self.swap_in(store, connection, class, record).await;
        if let Err(RecordError::Store(CellError::TooLarge { .. })) = written
            && let Some(shorter) = recorded::without_body(record)
        {
            return self.swap_in(store, connection, class, &shorter).await;
        }
        written
    }

    async fn swap_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        class: Class,
        record: &Bytes,
    ) -> Result<RecordedIn, RecordError> {
        let state = &self.0;
        let superseded = || RecordError::Superseded { token: state.token };
        let prepared = state
            .keys
            .driver
            .prepare(&state.cell, &state.known, |machine, time| {
                state.complete(machine, time.now, state.token, class, record)
            });
        let Ok((Ok(completion), swap)) = prepared else {
            return Err(superseded());
        };
        let seen = match store.swap_in(connection, &swap).await? {
            Swapped::Done { .. } => {
                state.has_ended.store(true, Ordering::Relaxed);
                let is_final = matches!(completion, Completion::Kept { .. });
                return Ok(RecordedIn { is_final });
            }
            Swapped::Conflict(Some(seen)) => Some(seen),
            // The open transaction may hold locks and the store's only connection, and this load only chooses the error.
            Swapped::Conflict(None) => {
                let loaded = timeout(Duration::from_millis(100), store.load(&swap.key)).await;
                loaded.ok().and_then(Result::ok)
            }
        };
        // The claim created the cell in the layer's store, and another attempt would have left it there.
        if seen.is_some_and(|seen| seen.entry.is_none()) {
            return Err(RecordError::NoClaim { token: state.token });
        }
        Err(superseded())
    }

    /// Runs `work`, and renews the lease meanwhile, until the attempt is `longest_run` old.
    pub(crate) async fn renewing(&self, longest_run: Duration, work: impl Future<Output = ()>) {
        let State {
            keys,
            cell,
            token,
            since,
            ..
        } = &*self.0;
        // After `abandoned`, the store forgets a key whose lease has expired.
        let longest_run = longest_run.min(keys.policy.abandoned);
        let end = deadline_after(longest_run.saturating_sub(since.elapsed()));
        let _listed = keys.at_work.list(cell, *token, end);
        let mut renewals = pin!(async {
            let lease = keys.policy.lease;
            sleep((lease / 3).saturating_sub(since.elapsed())).await;
            // In a box, since few requests come this far.
            Box::pin(Heartbeat::of(cell, *token).keep_up(&keys.driver, lease, end)).await;
            std::future::pending().await
        });
        let mut work = pin!(work);
        poll_fn(|context| match work.as_mut().poll(context) {
            Poll::Pending => renewals.as_mut().poll(context),
            done => done,
        })
        .await;
    }

    /// Reports the outcome, for at most the lease of the attempt.
    pub(crate) async fn report(&self, class: Class, record: Bytes) -> Result<Reported, KeysError> {
        let state = &self.0;
        let request = Request::new(&state.key, state.fingerprint);
        let change = |machine: &mut KeyStore, now| {
            let other = match state.complete(machine, now, state.token, class, &record) {
                Ok(Completion::Repeated) => Reported::Before,
                Ok(_) => return Ok(Decision::Write(Reported::Now)),
                Err(_) => Reported::Superseded,
            };
            let retry = machine.claim(now, request)?;
            // The store has lost the claim, and would let a retry run. A new claim carries the outcome.
            if let Claim::Run(again) = retry
                && !state.has_ended.load(Ordering::Relaxed)
                && state
                    .complete(machine, now, again.token, class, &record)
                    .is_ok()
            {
                return Ok(Decision::Write(Reported::Now));
            }
            Ok(Decision::Keep(other(retry)))
        };
        let changed = state.keys.change(&state.cell, &state.known, change).await;
        if let Err(KeysError::Cell(CellError::TooLarge { .. })) = changed
            && let Some(shorter) = recorded::without_body(&record)
        {
            return Box::pin(self.report(class, shorter)).await;
        }
        changed
    }

    /// Frees the key of an attempt that did not run. If the store does not answer, the lease ends.
    pub(crate) async fn release(&self) {
        let state = &self.0;
        let free = |machine: &mut KeyStore, now| {
            let failed = machine.fail(now, &state.key, state.token);
            Ok(failed.map_or(Decision::Keep(()), Decision::Write))
        };
        state.has_ended.store(true, Ordering::Relaxed);
        let freed = state.keys.change(&state.cell, &state.known, free).await;
        if let Err(error) = freed {
            let key = state.key.name();
            tracing::warn!(key, %error, "a request that did not run stays in doubt");
        }
    }
}

impl State {
    fn complete(
        &self,
        machine: &mut KeyStore,
        now: Instant,
        token: AttemptToken,
        class: Class,
        record: &Bytes,
    ) -> Result<Completion, CompleteError> {
        // A transient outcome keeps the key for the same fingerprint, but a redirected request returns with another path.
        if class == Class::Transient
            && recorded::is_redirect(record)
            && machine.fail(now, &self.key, token).is_ok()
        {
            return Ok(Completion::Freed);
        }
        machine.complete(now, &self.key, token, class, record.clone())
    }
}

impl fmt::Debug for Attempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Attempt")
            .field("key", self.key())
            .field("token", &self.token())
            .field("in_doubt", &self.in_doubt())
            .finish()
    }
}

/// Why [`Attempt::record_in`] failed. Roll the transaction back.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum RecordError {
    /// Another attempt took over because the lease of this one was not renewed, or this one has recorded an answer before.
    #[error(
        "{token} was replaced or has recorded an answer before, unless this is not the layer's store. Roll back the transaction"
    )]
    #[allow(missing_docs)]
    Superseded { token: AttemptToken },
    /// The body of the answer failed.
    #[error("cannot read the body of the answer: {0}")]
    Body(#[source] BoxError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] CellError),
    /// The store has no cell for the key. It is not the layer's store, or it has lost the claim.
    #[error(
        "this store has no claim of {token}: it is not the store of the IdempotencyLayer, or it has lost the claim. Roll back the transaction"
    )]
    #[allow(missing_docs)]
    NoClaim { token: AttemptToken },
}
