//! Claims the key of a request, and answers the requests that do not run.

use std::sync::atomic::{AtomicBool, Ordering};

use http::{HeaderValue, Response, StatusCode};
use quorate_cells::BoxFuture;
use quorate_idempotency::{Claim, Fingerprint, Key};
use quorate_idempotency_tokio::shell::{self, PATIENCE};
use quorate_idempotency_tokio::{OnceError, Run};
use tokio::time::timeout;

use crate::attempt::Attempt;
use crate::body::Body;
use crate::recorded::{IDEMPOTENT_OMITTED, IDEMPOTENT_REPLAYED};
use crate::{IdempotencyLayer, Problem, grpc, recorded};

/// The key and fingerprint of a request.
pub(crate) struct Identity {
    pub(crate) key: Key,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) is_grpc: bool,
}

pub(crate) enum Admission<'a> {
    Run(Attempt),
    /// The store is down, and the route is set to `fail_open`.
    Unprotected,
    PendingResponse(Response<Body>),
    /// The store timed out, but the claim may still succeed. The caller awaits this future, to
    /// release the key then.
    Late(BoxFuture<'a, Result<Result<Run, Claim>, OnceError>>),
}

impl IdempotencyLayer {
    /// Claims the key of a request. If another request runs, this waits for its answer as long as
    /// the layer allows.
    pub(crate) async fn admit<'a>(
        &'a self,
        identity: &'a Identity,
        has_earlier_attempt: &'a AtomicBool,
    ) -> Admission<'a> {
        let Identity {
            key, fingerprint, ..
        } = identity;
        let deadline = shell::end_of_wait(&self.once);
        let mut has_waited = false;
        loop {
            // A takeover can fail although the store works: the earlier attempt may be frozen
            // before its commit, with the key locked.
            let fails_open =
                || self.fails_open && !has_waited && !has_earlier_attempt.load(Ordering::Relaxed);
            let mut claiming: BoxFuture<'a, _> = Box::pin(async move {
                let once = self.replaying.as_ref().unwrap_or(&self.once);
                shell::claim_noting(once, key, *fingerprint, has_earlier_attempt).await
            });
            let claim = match timeout(PATIENCE, &mut claiming).await {
                Ok(Ok(Ok(run))) => return Admission::Run(Attempt::new(self, run)),
                Ok(Ok(Err(claim))) => claim,
                Err(_) if fails_open() => {
                    shell::count_store_error();
                    return Admission::Unprotected;
                }
                Ok(Err(error)) => {
                    shell::count_store_error();
                    tracing::error!(%error, "the state of an idempotency key cannot be used");
                    if fails_open() && matches!(error, OnceError::Store(_)) {
                        return Admission::Unprotected;
                    }
                    return Admission::PendingResponse(Problem::StoreDown.answer(identity.is_grpc));
                }
                Err(_) => {
                    shell::count_store_error();
                    return Admission::Late(claiming);
                }
            };
            if let Some(ended) = shell::wait(&self.once, key, *fingerprint, claim, deadline).await {
                return Admission::PendingResponse(answer(ended, identity.is_grpc));
            }
            has_waited = true;
        }
    }
}

/// The answer to a request that does not run.
pub(crate) fn answer(claim: Claim, is_grpc: bool) -> Response<Body> {
    let problem = match claim {
        Claim::Replay(record) => {
            if let Some(mut answer) = recorded::decode(&record, is_grpc) {
                mark_as_replayed(&mut answer);
                return answer;
            }
            tracing::error!("the recorded answer was written by a newer version of this program");
            Problem::StoreDown
        }
        // Only a request with a creation time can be too old, and this layer sends none.
        Claim::AlreadyApplied | Claim::TooOld { .. } => return applied(is_grpc),
        Claim::InProgress { .. } => Problem::InProgress,
        Claim::Mismatch { .. } => Problem::Mismatch,
        // An earlier attempt has ended without an answer, and this request may not repeat its work.
        Claim::Run(_) | Claim::TakeOver(_) => Problem::InDoubt,
    };
    problem.answer(is_grpc)
}

/// The answer to a retry of a request that has run, and whose answer is not kept.
fn applied(is_grpc: bool) -> Response<Body> {
    let mut answer = Response::new(Body::default());
    if is_grpc {
        grpc::set_not_kept(answer.headers_mut());
    } else {
        *answer.status_mut() = StatusCode::NO_CONTENT;
    }
    let body = HeaderValue::from_static("body");
    answer.headers_mut().insert(IDEMPOTENT_OMITTED, body);
    mark_as_replayed(&mut answer);
    answer
}

fn mark_as_replayed(answer: &mut Response<Body>) {
    let yes = HeaderValue::from_static("true");
    answer.headers_mut().insert(IDEMPOTENT_REPLAYED, yes);
}
