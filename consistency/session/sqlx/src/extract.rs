//! The extractors of axum, and their rejection.

use axum_core::extract::FromRequestParts;
use axum_core::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use quorate_clocks::internal::HandlerDidNotRun;

use crate::error::is_temporary;
use crate::{PgSession, Reader, SessionError, Writer};

impl<S: Sync> FromRequestParts<S> for PgSession {
    type Rejection = SessionError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, SessionError> {
        session(parts).cloned()
    }
}

impl<S: Sync> FromRequestParts<S> for Reader {
    type Rejection = SessionError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, SessionError> {
        session(parts)?.reader().await.map_err(reject)
    }
}

impl<S: Sync> FromRequestParts<S> for Writer {
    type Rejection = SessionError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, SessionError> {
        session(parts)?.writer().await.map_err(reject)
    }
}

fn session(parts: &Parts) -> Result<&PgSession, SessionError> {
    parts.extensions.get().ok_or(SessionError::NoLayer)
}

/// Tells the error of an extractor from the same error of a handler, which may follow an effect.
fn reject(error: SessionError) -> SessionError {
    match error {
        // Their status 409 already frees an idempotency key.
        SessionError::Lost | SessionError::PossiblyLost => error,
        _ => SessionError::Rejected(Box::new(error)),
    }
}

impl IntoResponse for SessionError {
    fn into_response(self) -> Response {
        if let Self::Database(error) | Self::Unsupported(error) = &self {
            tracing::warn!(%error, "{self}");
        }
        let status = match self {
            Self::Lost | Self::PossiblyLost => StatusCode::CONFLICT,
            Self::NoPrimary => StatusCode::SERVICE_UNAVAILABLE,
            Self::Database(ref error) if is_temporary(error) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Database(_) | Self::Unsupported(_) => StatusCode::INTERNAL_SERVER_ERROR,
            Self::NoLayer => {
                return rejection((StatusCode::INTERNAL_SERVER_ERROR, self.to_string()));
            }
            Self::Rejected(error) => return rejection(*error),
        };
        (status, self.to_string()).into_response()
    }
}

fn rejection(answer: impl IntoResponse) -> Response {
    let mut response = answer.into_response();
    response.extensions_mut().insert(HandlerDidNotRun);
    response
}
