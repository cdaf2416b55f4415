//! The extractors of axum, and their rejection.

use axum_core::extract::FromRequestParts;
use axum_core::response::{IntoResponse, Response};
use http::StatusCode;
use http::request::Parts;
use quorate_clocks::internal::rejection::{FromExtractorError, Rejected};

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
        let reader = session(parts)?.reader().await;
        reader.inspect_err(|_| note_rejection(parts))
    }
}

impl<S: Sync> FromRequestParts<S> for Writer {
    type Rejection = SessionError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, SessionError> {
        let writer = session(parts)?.writer().await;
        writer.inspect_err(|_| note_rejection(parts))
    }
}

fn session(parts: &Parts) -> Result<&PgSession, SessionError> {
    parts.extensions.get().ok_or(SessionError::NoLayer)
}

fn note_rejection(parts: &Parts) {
    if let Some(rejected) = parts.extensions.get::<Rejected>() {
        rejected.set();
    }
}

impl IntoResponse for SessionError {
    fn into_response(self) -> Response {
        if let Self::Database(error) | Self::Unsupported(error) = &self {
            tracing::warn!(%error, "{self}");
        }
        let status = match &self {
            Self::Lost | Self::PossiblyLost => StatusCode::CONFLICT,
            Self::NoPrimary => StatusCode::SERVICE_UNAVAILABLE,
            Self::Database(error) if is_temporary(error) => StatusCode::SERVICE_UNAVAILABLE,
            Self::Database(_) | Self::NoLayer | Self::Unsupported(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        let mut response = (status, self.to_string()).into_response();
        response.extensions_mut().insert(FromExtractorError);
        response
    }
}
