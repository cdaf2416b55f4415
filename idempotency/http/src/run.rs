//! Runs one request with a key: claims the key, calls the handler, records its answer, and then
//! answers.
//!
//! All this happens in a [`Task`](crate::task::Task), so it goes on when the client hangs up.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use http::{Request, Response};
use quorate_cells::BoxFuture;
use quorate_clocks::internal::catch_panic;
use quorate_clocks::internal::rejection::{FromExtractorError, Rejected};
use quorate_idempotency::{Claim, Class};
use quorate_idempotency_tokio::shell::{self, PATIENCE, Reported};
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::admission::{Admission, Identity};
use crate::answer::{PendingResponse, Read};
use crate::attempt::{Attempt, RecordedIn};
use crate::body::Body;
use crate::{IdempotencyLayer, Problem, admission, keeping};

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
    let has_earlier_attempt = AtomicBool::new(false);
    let attempt = match layer.admit(&identity, &has_earlier_attempt).await {
        Admission::Run(attempt) => attempt,
        Admission::Unprotected => {
            tracing::error!(
                "the store of idempotency keys does not answer; a request runs without protection"
            );
            request.extensions_mut().insert(Problem::StoreDown);
            return reply(handler(request).await);
        }
        Admission::PendingResponse(answer) => return reply(Ok(answer)),
        Admission::Late(claiming) => {
            tracing::error!("the store of idempotency keys does not answer");
            reply(Ok(Problem::StoreDown.answer(identity.is_grpc)));
            // The claim may still succeed, although the request will not run. Release the key then,
            // or retries would find it in doubt.
            if let Ok(_place) = layer.late.try_acquire() {
                match claiming.await {
                    Ok(Ok(run)) => shell::release(&run).await,
                    Ok(Err(_)) => {}
                    Err(error) => tracing::error!(%error, "cannot claim an idempotency key"),
                }
            }
            return;
        }
    };
    request.extensions_mut().insert(attempt.clone());
    let work = work(&layer, &attempt, handler, request, identity.is_grpc, reply);
    shell::renewing(&attempt.run, pin!(work)).await;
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
        #[cfg(feature = "axum")]
        let routing = crate::routing::Routing::of(request.extensions(), layer.has_router);
        let answer = call(handler, request).await?;
        #[cfg(feature = "axum")]
        let answer = routing.classify(answer);
        Ok(PendingResponse::read(answer, layer, is_grpc).await)
    };
    let failed = || PendingResponse {
        response: Problem::Failed.answer_of(layer, is_grpc),
        ..PendingResponse::failed(is_grpc)
    };
    let (answer, error) = match catch_panic(work).await {
        Ok(Ok(Read::Ended(answer))) => (answer, None),
        Ok(Ok(Read::Begun(response, stream, finish))) => {
            reply(Ok(response));
            let answer = stream.pass_on(layer, is_grpc).await;
            let reply = |end| drop(finish.send(end));
            return record(layer, attempt, answer, is_grpc, reply).await;
        }
        Ok(Err(error)) => (failed(), Some(error)),
        Err(_) => (failed(), None),
    };
    let reply = |answer| reply(error.map_or(Ok(answer), Err));
    record(layer, attempt, answer, is_grpc, reply).await;
}

/// Calls the handler. The answer is transient if an extractor of sessions has rejected the request.
///
/// A handler can take the `Result` of an extractor, have an effect, and fail with the same type of
/// error. So a rejection counts only if the answer follows in the same poll.
async fn call<E>(handler: Handler<E>, request: Request<Body>) -> Result<Response<Body>, E> {
    let rejected = request.extensions().get::<Rejected>().cloned();
    let mut answering = handler(request);
    let mut is_rejected = false;
    let answer = poll_fn(|context| {
        let polled = answering.as_mut().poll(context);
        is_rejected = rejected.as_ref().is_some_and(Rejected::take);
        polled
    });
    let mut answer = answer.await?;
    let extensions = answer.extensions_mut();
    if is_rejected && extensions.get::<FromExtractorError>().is_some() {
        extensions.get_or_insert(Class::Transient);
    }
    Ok(answer)
}

/// Records an answer before it is sent. If the store does not answer in time, the client gets its
/// answer, and the report goes on for the lease of the attempt.
///
/// If the handler called `record_in`, its transaction should have stored the answer. The report is
/// then that of a failure (see [`PendingResponse::read`]). It finds out whether the transaction was
/// committed, and otherwise makes sure that it never will be.
///
/// | the report finds | the client gets | with `record_in` |
/// |---|---|---|
/// | no outcome, and writes this one (`Now`) | the response | `NotCommitted` |
/// | an outcome of this attempt (`Before`) | what a retry gets | the response |
/// | the key lost, and a retry would run or take over | the response | `NotCommitted` |
/// | the key lost, and a retry would not run | what a retry gets | what a retry gets |
/// | no answer of the store | the response | the response |
async fn record(
    layer: &IdempotencyLayer,
    attempt: &Attempt,
    answer: PendingResponse,
    is_grpc: bool,
    reply: impl FnOnce(Response<Body>),
) {
    let response = answer.response;
    let is_recorded = response.extensions().get::<RecordedIn>().is_some();
    let not_committed = || {
        tracing::error!(
            scope = attempt.key().scope(),
            key = attempt.key().name(),
            "the transaction of `record_in` was not committed, or the database has lost it"
        );
        Problem::NotCommitted.answer_of(layer, is_grpc)
    };
    // The record counts against the memory limit until it is written.
    let _room = answer.room;
    let ending = keeping::outcome(&attempt.policy, answer.class, answer.record);
    let mut reporting = pin!(shell::report(&attempt.run, ending));
    let Ok(reported) = timeout(PATIENCE, &mut reporting).await else {
        reply(response);
        // The report logs its own failure.
        let _ = reporting.await;
        return;
    };
    reply(match reported {
        Ok(Reported::Before(_)) if is_recorded => response,
        // No other attempt has an answer that this one could contradict.
        Ok(Reported::Now | Reported::Superseded(Claim::Run(_) | Claim::TakeOver(_))) => {
            if is_recorded {
                not_committed()
            } else {
                response
            }
        }
        Ok(Reported::Before(retry) | Reported::Superseded(retry)) => {
            admission::answer(retry, is_grpc)
        }
        Err(_) => response,
    });
}
