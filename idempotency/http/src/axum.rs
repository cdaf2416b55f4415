//! Extractors and responses for axum handlers.

use axum::extract::{FromRequestParts, OptionalFromRequestParts};
use axum::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;

use crate::{Attempt, BoxError, Problem};

impl<S: Sync> FromRequestParts<S> for Attempt {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Problem> {
        let attempt = parts.extensions.get::<Self>().cloned();
        attempt.ok_or_else(|| {
            // The layer leaves a `Problem` here if the key is missing or the store is down. Without
            // one, the route has no layer.
            let problem = parts.extensions.get::<Problem>();
            problem.copied().unwrap_or(Problem::NoLayer)
        })
    }
}

/// `None` if the request has no key, or if it runs [without
/// protection](crate::IdempotencyLayer::fail_open).
impl<S: Sync> OptionalFromRequestParts<S> for Attempt {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Option<Self>, Problem> {
        match <Self as FromRequestParts<S>>::from_request_parts(parts, state).await {
            Err(problem @ Problem::NoLayer) => Err(problem),
            attempt => Ok(attempt.ok()),
        }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        self.answer(false).into_response()
    }
}

/// Any error of a handler. It is logged, and the client gets status 500.
///
/// Lets a handler that returns `Result<Response, Failure>` use `?` on every error.
#[derive(Debug)]
pub struct Failure(BoxError);

impl<E: Into<BoxError>> From<E> for Failure {
    fn from(error: E) -> Self {
        Self(error.into())
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        tracing::error!(error = %self.0, "a request failed");
        StatusCode::INTERNAL_SERVER_ERROR.into_response()
    }
}
