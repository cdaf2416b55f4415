//! Claims the key of a request, and answers the requests that do not run.

use http::{HeaderValue, Response, StatusCode};
use quorate_cells::BoxFuture;
use quorate_cells::driver::deadline_after;
use quorate_idempotency::{Claim, Fingerprint, Key, Request};
use tokio::time::{timeout, timeout_at};

use crate::attempt::Attempt;
use crate::body::Body;
use crate::keys::{Claimed, KeysError, PATIENCE};
use crate::service::{IDEMPOTENT_OMITTED, IDEMPOTENT_REPLAYED};
use crate::{IdempotencyLayer, Problem, grpc, recorded};

/// What tells requests apart.
pub(crate) struct Identity {
    pub(crate) key: Key,
    pub(crate) fingerprint: Fingerprint,
    pub(crate) is_grpc: bool,
}

pub(crate) enum Admission<'a> {
    Run(Attempt),
    /// The store is down, and the route runs its requests all the same.
    Unprotected,
    Answer(Response<Body>),
    /// The store does not say whether the key is claimed. This future goes on trying.
    Late(BoxFuture<'a, Result<Claimed, KeysError>>),
}

impl IdempotencyLayer {
    /// Claims the key of a request. If another request runs, this waits for its answer as long as the layer allows.
    pub(crate) async fn admit<'a>(&'a self, identity: &'a Identity) -> Admission<'a> {
        let Identity {
            key, fingerprint, ..
        } = identity;
        let deadline = deadline_after(self.longest_wait);
        loop {
            let claiming = self
                .keys
                .claim(Request::new(key, *fingerprint), self.is_repeatable);
            let mut claiming: BoxFuture<'a, _> = Box::pin(claiming);
            let claimed = match timeout(PATIENCE, &mut claiming).await {
                // The lease ends the claim, too, and can be shorter than the patience.
                Ok(Err(KeysError::Cell(_))) | Err(_) if self.fails_open => {
                    return Admission::Unprotected;
                }
                Ok(claimed) => claimed,
                Err(_) => return Admission::Late(claiming),
            };
            let claimed = match claimed {
                Ok(claimed) => claimed,
                Err(error) => {
                    tracing::error!(%error, "the state of an idempotency key cannot be used");
                    return Admission::Answer(Problem::StoreDown.answer(identity.is_grpc));
                }
            };
            let claim = match self.start(identity, claimed) {
                Ok(attempt) => return Admission::Run(attempt),
                Err(claim) => claim,
            };
            let ended = match claim {
                Claim::InProgress { .. } if !self.longest_wait.is_zero() => {
                    let running = claim.clone();
                    let waiting = self.waiting.wait(
                        &self.keys,
                        key,
                        *fingerprint,
                        self.is_repeatable,
                        running,
                    );
                    timeout_at(deadline, waiting).await.unwrap_or(Some(claim))
                }
                _ => Some(claim),
            };
            if let Some(ended) = ended {
                return Admission::Answer(answer(ended, identity.is_grpc));
            }
        }
    }

    /// The attempt that was claimed. Returns the claim if the request does not run.
    pub(crate) fn start(&self, identity: &Identity, claimed: Claimed) -> Result<Attempt, Claim> {
        let Claimed {
            claim,
            known,
            since,
        } = claimed;
        let (claimed, in_doubt) = match claim {
            Claim::Run(claimed) => (claimed, false),
            Claim::TakeOver(in_doubt) if self.is_repeatable => (in_doubt.accept(), true),
            Claim::TakeOver(_) => {
                let key = identity.key.name();
                tracing::warn!(
                    key,
                    "a request is in doubt; find out whether it took effect"
                );
                return Err(claim);
            }
            _ => return Err(claim),
        };
        Ok(Attempt::new(
            self, identity, claimed, in_doubt, known, since,
        ))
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
