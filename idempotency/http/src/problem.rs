//! The answers of the layer itself.

use http::header::{CONTENT_TYPE, RETRY_AFTER};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::Full;
use quorate_idempotency::KeyError;
use thiserror::Error;

use crate::body::{Body, boxed};
use crate::grpc;

/// Why the layer answered in place of the handler.
///
/// The client gets it as a problem document (RFC 9457), whose `type` is the address of the variant below. Clients of gRPC
/// get a status.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum Problem {
    /// 400: the route needs a key.
    #[error(
        "send an Idempotency-Key header: a new unique value for each operation, and the same one in each retry"
    )]
    Missing,
    /// 400: the header is not a key.
    #[error(transparent)]
    Invalid(KeyError),
    /// 400: the client stopped in the middle of the request.
    #[error("the request's body ended too early; send the request again")]
    Broken,
    /// 413: the request is larger than the limit of the layer.
    #[error(
        "the request's body has more than {most} bytes, the limit for requests with an Idempotency-Key"
    )]
    #[allow(missing_docs)]
    TooLarge { most: usize },
    /// 409: the first request runs. `Retry-After` says when to try again.
    #[error("the first request with this Idempotency-Key still runs; send this one again later")]
    InProgress,
    /// 409: an earlier attempt did not report its outcome, and the route cannot be repeated.
    #[error(
        "an earlier attempt at this request may have taken effect. Check whether it did before you send a new Idempotency-Key"
    )]
    InDoubt,
    /// 422: the key belongs to another request.
    #[error(
        "this Idempotency-Key was used for another request; create a new key for each operation"
    )]
    Mismatch,
    /// 500: the layer does not know whose key this is.
    #[error(
        "the server does not know the user of this Idempotency-Key. Its IdempotencyLayer must be inside of the authentication"
    )]
    NoUser,
    /// 500: a handler wants an [`Attempt`](crate::Attempt) on a route without an
    /// [`IdempotencyLayer`](crate::IdempotencyLayer).
    #[error("the route has no IdempotencyLayer, but its handler takes an Attempt")]
    NoLayer,
    /// 500: the handler panicked, or the server shut down.
    #[error("the request failed, and may have taken effect")]
    Failed,
    /// 500: the handler answered with success, but the transaction of [`record_in`](crate::Attempt::record_in) was not
    /// committed.
    #[error("the request was not committed")]
    NotCommitted,
    /// 503: too many requests run or wait at once. Nothing was done.
    #[error("the server has too many requests with an Idempotency-Key; send this one again later")]
    Busy,
    /// 503: the store does not answer. The request did not run.
    #[error(
        "the server cannot look up the Idempotency-Key, so the request did not run; send it again later"
    )]
    StoreDown,
    /// `UNIMPLEMENTED`: the gRPC method is [bidirectional](crate::IdempotencyLayer::bidirectional). The call did not run.
    #[error("a bidirectional call cannot have an Idempotency-Key; call this method without one")]
    Bidirectional,
    /// `UNIMPLEMENTED`: the gRPC client [paused](crate::IdempotencyLayer::bidirectional) without ending its request. The call
    /// did not run.
    #[error(
        "the request paused without ending, so it did not run. Send it again without a pause, or without an Idempotency-Key if the call is bidirectional"
    )]
    Paused,
    /// `UNIMPLEMENTED`: a call of gRPC-Web reached the layer without translation. The call did not run.
    #[error(
        "the server cannot use an Idempotency-Key with gRPC-Web. Its IdempotencyLayer must be inside of the layer that translates gRPC-Web"
    )]
    GrpcWeb,
}

const DOCUMENTATION: &str =
    "https://docs.rs/quorate-idempotency-http/latest/quorate_idempotency_http/enum.Problem.html";

/// The longest `Retry-After`. Random values keep clients from coming back all at once.
const RETRY_WITHIN_SECONDS: u32 = 4;

impl Problem {
    /// The variant's name, the status, the code for gRPC (<https://grpc.io/docs/guides/status-codes/>), and the title.
    const fn parts(&self) -> (&'static str, u16, u16, &'static str) {
        match self {
            Self::Missing => ("Missing", 400, 3, "Idempotency-Key is missing"),
            Self::Invalid(_) => ("Invalid", 400, 3, "Idempotency-Key is invalid"),
            Self::Broken => ("Broken", 400, 3, "The request is incomplete"),
            Self::TooLarge { .. } => ("TooLarge", 413, 8, "The request is too large"),
            Self::InProgress => (
                "InProgress",
                409,
                10,
                "A request is outstanding for this Idempotency-Key",
            ),
            Self::InDoubt => ("InDoubt", 409, 9, "The outcome of the request is unknown"),
            Self::Mismatch => ("Mismatch", 422, 3, "Idempotency-Key is already used"),
            Self::NoUser => ("NoUser", 500, 13, "The user is unknown"),
            Self::NoLayer => ("NoLayer", 500, 13, "The route has no IdempotencyLayer"),
            Self::Failed => ("Failed", 500, 13, "The request failed"),
            Self::NotCommitted => ("NotCommitted", 500, 13, "The request was not committed"),
            Self::Busy => ("Busy", 503, 14, "The server is busy"),
            Self::StoreDown => ("StoreDown", 503, 14, "The store of keys does not answer"),
            Self::Bidirectional => ("Bidirectional", 501, 12, "The call is bidirectional"),
            Self::Paused => ("Paused", 408, 12, "The request paused"),
            Self::GrpcWeb => ("GrpcWeb", 415, 12, "gRPC-Web is not translated"),
        }
    }

    /// The status of the answer.
    pub fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.parts().1).unwrap_or_default()
    }

    /// The answer to a request. `is_grpc` if it came from a client of gRPC.
    pub(crate) fn answer(&self, is_grpc: bool) -> Response<Body> {
        let (name, _, code, title) = self.parts();
        if is_grpc {
            return grpc::status(code, &self.to_string());
        }
        let document = serde_json::json!({
            "type": format!("{DOCUMENTATION}#variant.{name}"),
            "title": title,
            "status": self.status().as_u16(),
            "detail": self.to_string(),
        });
        let mut answer = Response::new(boxed(Full::from(document.to_string())));
        *answer.status_mut() = self.status();
        let headers = answer.headers_mut();
        headers.insert(
            CONTENT_TYPE,
            HeaderValue::from_static("application/problem+json"),
        );
        if matches!(self, Self::InProgress | Self::Busy | Self::StoreDown) {
            let random = getrandom::u32().unwrap_or_default();
            headers.insert(RETRY_AFTER, (1 + random % RETRY_WITHIN_SECONDS).into());
        }
        answer
    }
}
