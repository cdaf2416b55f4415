//! Successful answers, and how the outcome of a write becomes an answer.

use axum::body::Body;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Serialize;

use super::Failure;
use crate::api::{
    CounterValue, Deleted, LeaseGranted, LeaseReleased, Problem, ProblemKind, Written,
    header as names,
};
use crate::service::{Guard, Outcome, Service};

pub(super) type Answered = Result<Response, Failure>;

pub(super) fn typed(content_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    let headers = response.headers_mut();
    // Most answers have at most this many headers, so the map does not grow.
    headers.reserve(12);
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

pub(super) fn json(body: &impl Serialize) -> Response {
    // Cannot fail: the bodies have only text, numbers, and maps with simple keys.
    let body = serde_json::to_vec(body).unwrap_or_default();
    typed("application/json", body)
}

/// Adds `Revision` and `ETag`.
pub(super) fn at_revision(revision: u64, mut response: Response) -> Response {
    let headers = response.headers_mut();
    set_revision(headers, revision);
    if let Ok(tag) = HeaderValue::try_from(format!("\"{revision}\"")) {
        headers.insert(header::ETAG, tag);
    }
    response
}

pub(super) fn set_revision(headers: &mut HeaderMap, revision: u64) {
    headers.insert(
        const { HeaderName::from_static(names::REVISION) },
        HeaderValue::from(revision),
    );
}

/// The answer to a write. It depends on the outcome alone, so a retry gets the same bytes.
pub(super) fn from_outcome(outcome: Outcome) -> Answered {
    let problem = match outcome {
        Outcome::Written { revision } => {
            return Ok(at_revision(revision, json(&Written { revision })));
        }
        Outcome::Deleted { revision, existed } => {
            let body = Deleted { revision, existed };
            return Ok(at_revision(revision, json(&body)));
        }
        Outcome::Added { value, revision } => {
            let body = CounterValue { value, revision };
            return Ok(at_revision(revision, json(&body)));
        }
        Outcome::Granted {
            name,
            owner,
            token,
            ttl_ms,
            revision,
        } => {
            let mut body = LeaseGranted::default();
            body.name = name;
            body.owner = owner;
            body.token = token;
            body.ttl_ms = ttl_ms;
            body.revision = revision;
            return Ok(at_revision(revision, json(&body)));
        }
        Outcome::Released {
            name,
            token,
            revision,
        } => {
            let body = LeaseReleased {
                name,
                token,
                revision,
            };
            return Ok(at_revision(revision, json(&body)));
        }
        // Only the node itself proposes ticks.
        Outcome::Ticked => return Ok(StatusCode::NO_CONTENT.into_response()),
        Outcome::RevisionMismatch { revision } => return Err(revision_mismatch(revision)),
        Outcome::StaleToken { newest } => {
            let mut problem = Problem::new(
                ProblemKind::StaleToken,
                format!(
                    "the fencing token is too old: the lease or the key has seen token {newest}. \
                     Stop all work under the old token"
                ),
            );
            problem.newest_token = Some(newest);
            problem
        }
        Outcome::UnknownToken { newest } => {
            let mut problem = Problem::new(
                ProblemKind::UnknownToken,
                format!(
                    "the fencing token was never granted; the newest one is {newest}. Send the \
                     token that you got with the lease"
                ),
            );
            problem.newest_token = Some(newest);
            problem
        }
        Outcome::UnknownGrant => Problem::new(
            ProblemKind::UnknownToken,
            "the fencing token does not belong to a lease of this name, or the lease ended long \
             ago. Check the name, or acquire the lease again",
        ),
        Outcome::ForgottenFence { floor } => {
            let mut problem = Problem::new(
                ProblemKind::StaleToken,
                format!(
                    "the fencing token is too old for this key: the key may have seen a newer \
                     one, up to {floor}. Acquire the lease again, and use its new token"
                ),
            );
            problem.newest_token = Some(floor);
            problem
        }
        Outcome::Held {
            holder,
            remaining_ms,
        } => {
            let detail =
                format!("{holder:?} holds the lease for another {remaining_ms} ms. Retry later");
            let mut problem = Problem::new(ProblemKind::LeaseHeld, detail);
            problem.holder = Some(holder);
            problem.remaining_ms = Some(remaining_ms);
            problem
        }
        Outcome::Lost => Problem::new(
            ProblemKind::LeaseLost,
            "no lease of this name has this token: it expired, was released, or was never \
             granted. Stop all work under it, and acquire the lease again",
        ),
        Outcome::Overflow => Problem::new(
            ProblemKind::CounterOverflow,
            "the sum does not fit 64 bits. The counter is unchanged",
        ),
        // The caller names the limit: see `App::storage_full`.
        Outcome::Full => Problem::new(
            ProblemKind::StorageFull,
            "a limit of the service is reached",
        ),
    };
    Err(Failure::of(problem))
}

/// The refusal of a write whose lease was not granted again, but whose key has seen the token
/// `newest` of another lease. `None` if the lease was granted again.
pub(super) fn fenced_by_other(service: &Service, guard: &Guard, newest: u64) -> Option<Failure> {
    if !service.is_newest(guard) {
        return None;
    }
    let other = match service.lease_with(newest) {
        Some(name) => format!("the lease {name:?}"),
        None => "another lease".to_owned(),
    };
    let Guard { lease, token } = guard;
    let detail = format!(
        "the key was written under {other} with token {newest}, so it refuses the older token \
         {token} of the lease {lease:?}. Nobody else got {lease:?}. Write each key under one lease \
         only, or acquire {lease:?} again for a newer token"
    );
    let mut problem = Problem::new(ProblemKind::StaleToken, detail);
    problem.newest_token = Some(newest);
    Some(Failure::of(problem))
}

/// `revision` is 0 if the key or counter does not exist.
pub(super) fn revision_mismatch(revision: u64) -> Failure {
    let detail = if revision == 0 {
        "If-Match requires a revision, but there is none: the key or counter does not exist"
            .to_owned()
    } else {
        format!(
            "the current revision is {revision}, which If-Match or If-None-Match excludes. Read \
             the current value before you retry"
        )
    };
    let mut problem = Problem::new(ProblemKind::RevisionMismatch, detail);
    problem.revision = Some(revision);
    Failure::of(problem)
}
