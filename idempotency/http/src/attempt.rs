//! A running request, as its handler sees it.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Extensions, HeaderMap, HeaderName, Response};
use http_body_util::BodyExt as _;
use quorate_cells::{CellError, SwapIn};
use quorate_idempotency::{AttemptToken, Class, Key, Policy};
use quorate_idempotency_tokio::{OnceError, Run, shell};
use thiserror::Error;

use crate::class::class_of;
use crate::{BoxError, IdempotencyLayer, grpc, keeping, recorded};

/// A request that runs under its `Idempotency-Key`.
///
/// A handler of axum takes it as an argument. Then requests without a key get status 400; take an
/// `Option<Attempt>` to allow them. Other services find it in the extensions of the request.
#[derive(Clone)]
pub struct Attempt {
    pub(crate) run: Run,
    /// The policy as the user has set it, which can differ from that of `run`.
    pub(crate) policy: Policy,
    most_bytes: usize,
    own_headers: Arc<[HeaderName]>,
}

/// Marks a response that [`Attempt::record_in`] returned.
#[derive(Clone, Copy)]
pub(crate) struct RecordedIn;

impl Attempt {
    pub(crate) fn new(layer: &IdempotencyLayer, run: Run) -> Self {
        Self {
            run,
            policy: *shell::policy(&layer.once),
            most_bytes: layer.room.most,
            own_headers: layer.own_headers.clone(),
        }
    }

    /// The number of this attempt. Later attempts at the request have larger ones, so other
    /// services can use it to refuse an attempt that was replaced.
    pub fn token(&self) -> AttemptToken {
        self.run.token()
    }

    /// Whether an earlier attempt may have taken effect. This happens only on routes that are
    /// [`repeatable`](crate::IdempotencyLayer::repeatable).
    pub fn in_doubt(&self) -> bool {
        self.run.in_doubt()
    }

    /// The key. [`Key::downstream`] derives keys for calls to other services from it, which are the
    /// same in all attempts.
    pub fn key(&self) -> &Key {
        self.run.key()
    }

    /// Records the answer in a transaction of the caller, so that the work and its record become
    /// durable together. After a crash a retry either gets this answer, or runs when nothing was
    /// done.
    ///
    /// A committed answer is final, whatever its status or its [`Class`], and is kept as long as a
    /// success. To let a retry run, roll back, and return an answer that was not recorded.
    ///
    /// Call this last, then commit and return the response. `store` must be the layer's store, and
    /// `connection` the one with the open transaction. If the body has no known length or is larger
    /// than the [limit](crate::IdempotencyLayer::body_limit), only its status and its headers are
    /// recorded. Methods of gRPC use [`record_grpc_in`](Self::record_grpc_in).
    ///
    /// A process that freezes before its commit keeps this key locked. Retries get 409 until the
    /// database ends the transaction: see `PgCells::with_stall_timeout`. SQLite blocks all keys.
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
        let (mut parts, mut body) = response.into_parts();
        // `B` cannot be rebuilt with the trailers that have the code of a gRPC answer.
        let needs_trailers =
            grpc::is_grpc(&parts.headers) && grpc::code_of(&parts.headers, None).is_none();
        let length = body.size_hint().exact().filter(|_| !needs_trailers);
        let mut kept = None;
        if length.is_some_and(|bytes| bytes <= self.most_bytes as u64) {
            let collected = body.collect().await;
            let data = collected
                .map_err(|error| RecordError::Body(error.into()))?
                .to_bytes();
            body = data.clone().into();
            kept = Some(data);
        }
        let record = recorded::encode(&parts, kept.as_ref(), None, &self.own_headers);
        let class = class_of(&parts, None, false);
        let written = self.write_in(store, connection, class, record).await?;
        parts.extensions.insert(written);
        Ok(Response::from_parts(parts, body))
    }

    /// Like [`record_in`](Self::record_in), for a gRPC method that succeeds with one message.
    ///
    /// `message` is the encoded message, such as the result of prost's `encode_to_vec`. Call this
    /// last, then commit, and answer with the same metadata and message. Put the returned
    /// extensions into that answer: they make the layer check that the transaction was committed.
    ///
    // The package in `grpc` compiles this example, so that the tests of this crate do not need
    // tonic.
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
        let (mut head, ()) = Response::new(()).into_parts();
        head.headers = metadata.clone();
        head.headers.insert(CONTENT_TYPE, grpc::KIND);
        let body = grpc::body_of(message).filter(|body| body.len() <= self.most_bytes);
        let mut trailers = HeaderMap::new();
        trailers.insert(grpc::STATUS, 0.into());
        let record = recorded::encode(&head, body.as_ref(), Some(&trailers), &self.own_headers);
        let written = self.write_in(store, connection, Class::Success, record);
        head.extensions.insert(written.await?);
        Ok(head.extensions)
    }

    async fn write_in<C: ?Sized>(
        &self,
        store: &impl SwapIn<C>,
        connection: &mut C,
        class: Class,
        record: Bytes,
    ) -> Result<RecordedIn, RecordError> {
        let ending = keeping::committed(&self.policy, class, record);
        match shell::write_in(&self.run, store, connection, ending).await {
            Ok(_) => Ok(RecordedIn),
            Err(OnceError::Store(error)) => Err(RecordError::Store(error)),
            Err(OnceError::NoClaim { token }) => Err(RecordError::NoClaim { token }),
            Err(_) => Err(RecordError::Superseded {
                token: self.token(),
            }),
        }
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
    /// Another attempt took over because the lease of this one was not renewed, or this one has
    /// recorded an answer before.
    #[error(
        "{token} was replaced or has recorded an answer before, unless this is not the layer's \
         store. Roll back the transaction. If the handler ran for longer than `longest_run`, \
         raise that limit"
    )]
    #[allow(missing_docs)]
    Superseded { token: AttemptToken },
    /// The body of the answer failed.
    #[error("cannot read the body of the answer: {0}")]
    Body(BoxError),
    /// The store failed.
    #[error(transparent)]
    Store(#[from] CellError),
    /// The store has no cell for the key. It is not the layer's store, or it has lost the claim.
    #[error(
        "this store has no claim of {token}: it is not the store of the IdempotencyLayer, or it \
         has lost the claim. Roll back the transaction"
    )]
    #[allow(missing_docs)]
    NoClaim { token: AttemptToken },
}
