//! Error answers.

use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use quorate_raft_node::ReadFailed;

use crate::api::{Problem, ProblemKind};

/// The default for `Retry-After`. An election takes less.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// A [`Problem`], and the headers that go with it.
#[derive(Debug)]
pub(super) struct Failure {
    problem: Box<Problem>,
    headers: Vec<(HeaderName, HeaderValue)>,
}

impl Failure {
    pub(super) fn new(kind: ProblemKind, detail: impl Into<String>) -> Self {
        Self::of(Problem::new(kind, detail))
    }

    pub(super) fn malformed(detail: impl Into<String>) -> Self {
        Self::new(ProblemKind::MalformedRequest, detail)
    }

    pub(super) fn stopped() -> Self {
        Self::new(
            ProblemKind::Stopped,
            "this node is shutting down, or its disk has failed. Use another node",
        )
    }

    pub(super) fn from_read(failed: &ReadFailed) -> Self {
        let detail = match failed {
            ReadFailed::Stopped => return Self::stopped(),
            ReadFailed::Overloaded => "too many reads wait on this node. Retry later".to_owned(),
            other => other.to_string(),
        };
        Self::new(ProblemKind::Overloaded, detail)
    }

    pub(super) fn of(problem: Problem) -> Self {
        let mut failure = Self {
            problem: Box::new(problem),
            headers: Vec::new(),
        };
        let kind = failure.problem.kind();
        if failure.problem.status == 503 && kind.is_some_and(ProblemKind::is_worth_a_retry) {
            failure = failure.retry_after(RETRY_AFTER);
        }
        failure
    }

    /// Sets `Retry-After`, rounded up to whole seconds and at least one.
    pub(super) fn retry_after(mut self, wait: Duration) -> Self {
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        self.headers
            .retain(|(name, _)| *name != header::RETRY_AFTER);
        self.with(header::RETRY_AFTER, HeaderValue::from(seconds.max(1)))
    }

    pub(super) fn json(&self) -> String {
        // Cannot fail: a problem has only text and numbers.
        serde_json::to_string(&self.problem).unwrap_or_default()
    }

    pub(super) fn with(mut self, name: HeaderName, value: HeaderValue) -> Self {
        self.headers.push((name, value));
        self
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = Response::new(Body::from(self.json()));
        *response.status_mut() =
            StatusCode::from_u16(self.problem.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let headers = response.headers_mut();
        headers.insert(
            header::CONTENT_TYPE,
            HeaderValue::from_static(Problem::CONTENT_TYPE),
        );
        headers.extend(self.headers);
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn retry_after(failure: Failure) -> Option<String> {
        let response = failure.into_response();
        let value = response.headers().get(header::RETRY_AFTER)?;
        Some(value.to_str().unwrap().to_owned())
    }

    #[test]
    fn retry_after_is_sent_once_and_rounded_up() {
        let overloaded = || Failure::new(ProblemKind::Overloaded, "x");
        assert_eq!(retry_after(overloaded()).as_deref(), Some("1"));
        for (millis, seconds) in [
            (0, "1"),
            (1, "1"),
            (1_000, "1"),
            (1_001, "2"),
            (600_000, "600"),
        ] {
            let failure = overloaded().retry_after(Duration::from_millis(millis));
            assert_eq!(failure.headers.len(), 1);
            assert_eq!(retry_after(failure).as_deref(), Some(seconds));
        }
    }

    #[test]
    fn there_is_no_retry_after_if_a_retry_does_not_help() {
        for kind in [ProblemKind::LeaderAddressUnknown, ProblemKind::KeyReused] {
            assert_eq!(retry_after(Failure::new(kind, "x")), None);
        }
    }
}
