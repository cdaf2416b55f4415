//! Runs one request with a key: claims the key, calls the handler, records its answer, and then answers.
//!
//! All this happens in a [`Task`](crate::task::Task), so it goes on when the client hangs up.

use std::future::{Future, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use http::{Request, Response};
use quorate_cells::BoxFuture;
use quorate_idempotency::Claim;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::admission::{Admission, Identity};
use crate::answer::{Answer, Read};
use crate::attempt::{Attempt, RecordedIn, Reported};
use crate::body::Body;
use crate::keys::{KeysError, PATIENCE};
use crate::{IdempotencyLayer, Problem, admission};

/// Calls the handler once.
pub(crate) type Handler<E> =
    Box<dyn FnOnce(Request<Body>) -> BoxFuture<'static, Result<Response<Body>, E>> + Send>;

pub(crate) async fn run<E>(
    layer: Arc<IdempotencyLayer>,
    handler: Handler<E>,
    mut request: Request<Body>,
    identity: Identity,
    reply: oneshot::Sender<Result<Response<Body>, E>>,
) {
    // A client that has hung up gets no answer.
    let reply = |answer| drop(reply.send(answer));
    let attempt = match layer.admit(&identity).await {
        Admission::Run(attempt) => attempt,
        Admission::Unprotected => {
            tracing::error!(
                "the store of idempotency keys does not answer; a request runs without protection"
            );
            request.extensions_mut().insert(Problem::StoreDown);
            return reply(handler(request).await);
        }
        Admission::Answer(answer) => return reply(Ok(answer)),
        Admission::Late(claiming) => {
            tracing::error!("the store of idempotency keys does not answer");
            reply(Ok(Problem::StoreDown.answer(identity.is_grpc)));
            // If the claim arrives, the request did not run. Without this, its retries would find it in doubt.
            if let Ok(_place) = layer.late.try_acquire()
                && let Ok(claimed) = claiming.await
                && let Ok(attempt) = layer.start(&identity, claimed)
            {
                attempt.release().await;
            }
            return;
        }
    };
    request.extensions_mut().insert(attempt.clone());
    let work = work(&layer, &attempt, handler, request, identity.is_grpc, reply);
    attempt.renewing(layer.longest_run, pin!(work)).await;
}

/// Calls the handler, and records its outcome.
async fn work<E>(
    layer: &IdempotencyLayer,
    attempt: &Attempt,
    handler: Handler<E>,
    request: Request<Body>,
    is_grpc: bool,
    reply: impl FnOnce(Result<Response<Body>, E>),
) {
    let work = async {
        let answer = handler(request).await?;
        Ok(Answer::read(answer, layer, is_grpc).await)
    };
    let (answer, error) = match catch_panic(work).await {
        Some(Ok(Read::Ended(answer))) => (answer, None),
        Some(Ok(Read::Begun(response, stream, finish))) => {
            reply(Ok(response));
            let answer = stream.pass_on(layer, is_grpc).await;
            let reply = |end| drop(finish.send(end));
            return record(attempt, answer, is_grpc, reply).await;
        }
        Some(Err(error)) => (Answer::failed(is_grpc), Some(error)),
        None => (Answer::failed(is_grpc), None),
    };
    let reply = |answer| reply(error.map_or(Ok(answer), Err));
    record(attempt, answer, is_grpc, reply).await;
}

/// Records an answer before it is sent. If the store does not answer in time, the client gets its answer, and this goes on
/// for the lease of the attempt.
async fn record(
    attempt: &Attempt,
    answer: Answer,
    is_grpc: bool,
    reply: impl FnOnce(Response<Body>),
) {
    let response = answer.response;
    let recorded_in = response.extensions().get::<RecordedIn>();
    let (is_recorded, is_final) = (
        recorded_in.is_some(),
        recorded_in.is_some_and(|it| it.is_final),
    );
    let not_committed = || {
        tracing::error!(
            key = attempt.key().name(),
            "the transaction of `record_in` was not committed, or the database has lost it"
        );
        Problem::NotCommitted.answer(is_grpc)
    };
    let _room = answer.room;
    let mut reporting = pin!(attempt.report(answer.class, answer.record));
    let Ok(reported) = timeout(PATIENCE, &mut reporting).await else {
        reply(response);
        if let Err(error) = reporting.await {
            log_lost(attempt, &error);
        }
        return;
    };
    reply(match reported {
        Ok(Reported::Now) if is_recorded => not_committed(),
        Ok(Reported::Superseded(Claim::Run(_) | Claim::TakeOver(_))) if is_final => not_committed(),
        Ok(Reported::Before(_)) if is_recorded => response,
        // Nobody else has an answer.
        Ok(Reported::Now | Reported::Superseded(Claim::Run(_) | Claim::TakeOver(_))) => response,
        Ok(Reported::Before(retry) | Reported::Superseded(retry)) => {
            admission::answer(retry, is_grpc)
        }
        Err(error) => {
            log_lost(attempt, &error);
            response
        }
    });
}

fn log_lost(attempt: &Attempt, error: &KeysError) {
    let key = attempt.key().name();
    tracing::error!(key, %error, "the answer to a request could not be recorded, so its retries are in doubt");
}

/// Runs a future to its end. Returns `None` if it panics.
pub(crate) async fn catch_panic<F: Future>(future: F) -> Option<F::Output> {
    let mut future = pin!(future);
    poll_fn(|context| {
        let polled = catch_unwind(AssertUnwindSafe(|| future.as_mut().poll(context)));
        polled.map_or(Poll::Ready(None), |polled| polled.map(Some))
    })
    .await
}
