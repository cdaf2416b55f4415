//! The service that the layer wraps around another one. Decides which requests have a key, and
//! reads their bodies.

use std::future::{poll_fn, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Request, Response};
use http_body::Body as _;
use quorate_cells::BoxFuture;
use quorate_idempotency::{Fingerprint, Key};
use quorate_idempotency_tokio::shell;
use tokio::sync::oneshot;
use tower_service::Service;
use tracing::{Instrument as _, Span};

use crate::admission::Identity;
use crate::attempt::Attempt;
use crate::body::{Body, Buffer, End, boxed};
use crate::layer::IdOf;
use crate::run::{Handler, run};
use crate::task::Task;
use crate::{BoxError, IdempotencyLayer, Problem, grpc, problem};

/// The request header with the key. Browsers send it to other origins only if CORS allows it.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// The memory that a running request is charged for, in addition to its body.
const TASK_BYTES: usize = 4 << 10;

/// A service with an [`IdempotencyLayer`].
///
/// It is ready when the inner service is. A request with a key gives that capacity back while its
/// body arrives and while it waits for its key. If it runs, it waits for the inner service again.
/// So a layer that sheds load belongs inside of this one: outside, it does not see the requests
/// that wait.
#[derive(Clone, Debug)]
pub struct Idempotent<S> {
    handler: S,
    layer: Arc<IdempotencyLayer>,
}

enum KeySource {
    Header(Key),
    /// The function of [`IdempotencyLayer::key_from`], which needs the body.
    Chosen(Arc<IdOf>),
}

impl<S> Idempotent<S> {
    pub(crate) fn new(handler: S, layer: Arc<IdempotencyLayer>) -> Self {
        Self { handler, layer }
    }
}

impl<S, A, B> Service<Request<A>> for Idempotent<S>
where
    S: Service<Request<Body>, Response = Response<B>> + Clone + Send + 'static,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
    A: http_body::Body<Data = Bytes> + Send + 'static,
    A::Error: Into<BoxError>,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    type Response = Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Response<Body>, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.handler.poll_ready(context)
    }

    fn call(&mut self, request: Request<A>) -> Self::Future {
        // The clone may not be ready, so this request takes the service that is.
        let clone = self.handler.clone();
        let mut handler = std::mem::replace(&mut self.handler, clone);
        let (mut parts, body) = request.map(boxed).into_parts();
        // An outer layer has claimed the key.
        if parts.extensions.get::<Attempt>().is_some() {
            return boxed_answer(handler.call(Request::from_parts(parts, body)));
        }
        let answer: Self::Future = match self.layer.key_of(&parts) {
            Ok(Some(key)) => {
                // Dropping the ready service frees the capacity that it has reserved.
                let later = self.handler.clone();
                let handler = Box::new(move |request: Request<Body>| {
                    let attempt = request.extensions().get().cloned();
                    boxed_answer(call_when_ready(later, request, attempt))
                });
                Box::pin(serve(self.layer.clone(), handler, key, parts, body))
            }
            Ok(None) => {
                parts.extensions.insert(Problem::Missing);
                boxed_answer(handler.call(Request::from_parts(parts, body)))
            }
            Err(problem) => {
                let mut answer = problem.answer(grpc::is_grpc(&parts.headers));
                if grpc::is_web(&parts.headers) {
                    let kind = parts.headers[CONTENT_TYPE].clone();
                    answer.headers_mut().insert(CONTENT_TYPE, kind);
                }
                Box::pin(ready(Ok(answer)))
            }
        };
        // Added here, so that the rejection of the extractor `Attempt` gets the link too.
        let Some(link) = self.layer.problem_link.clone() else {
            return answer;
        };
        Box::pin(async move {
            let mut answer = answer.await?;
            problem::add_link(answer.headers_mut(), link);
            Ok(answer)
        })
    }
}

/// Waits until the service is ready, and then calls it.
///
/// The type of the request is a parameter, because with `Request<Body>` the compiler cannot prove
/// that the future is `Send`.
fn call_when_ready<S, R>(
    mut service: S,
    request: R,
    attempt: Option<Attempt>,
) -> BoxFuture<'static, Result<S::Response, S::Error>>
where
    S: Service<R> + Send + 'static,
    S::Future: Send,
    S::Error: Send,
    R: Send + 'static,
{
    Box::pin(async move {
        if let Err(error) = poll_fn(|context| service.poll_ready(context)).await {
            // The request did not run, so its retry may.
            if let Some(attempt) = attempt {
                shell::release(&attempt.run).await;
            }
            return Err(error);
        }
        service.call(request).await
    })
}

fn boxed_answer<F, B, E>(answer: F) -> BoxFuture<'static, Result<Response<Body>, E>>
where
    F: Future<Output = Result<Response<B>, E>> + Send + 'static,
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError>,
{
    Box::pin(async { answer.await.map(|answer| answer.map(boxed)) })
}

async fn serve<E: Send + 'static>(
    layer: Arc<IdempotencyLayer>,
    handler: Handler<E>,
    key: KeySource,
    mut parts: Parts,
    body: Body,
) -> Result<Response<Body>, E> {
    let is_grpc = grpc::is_grpc(&parts.headers);
    let Some(place) = layer.room.take(TASK_BYTES) else {
        return Ok(Problem::Busy.answer(is_grpc));
    };
    // The key is claimed when the body is complete, or a slow client would use up the lease.
    let body = match layer.read(body, is_grpc).await {
        Ok(body) => body,
        Err(problem) => return Ok(problem.answer(is_grpc)),
    };
    let key = match layer.key_in(key, &parts, &body.data) {
        Ok(key) => key,
        Err(Problem::NoId) if !layer.requires_key(&parts.method) => {
            parts.extensions.insert(Problem::NoId);
            return handler(Request::from_parts(parts, body.followed_by(None))).await;
        }
        Err(problem) => return Ok(problem.answer(is_grpc)),
    };
    let identity = Identity {
        fingerprint: layer.fingerprint_request(&parts, &body.data),
        key,
        is_grpc,
    };
    let request = Request::from_parts(parts, body.followed_by(None));
    let (reply, answer) = oneshot::channel();
    // In a box, so that the wrappers below do not copy it.
    let task = Box::pin(run(layer.clone(), handler, request, identity, reply));
    let tracked = shell::track(&layer.once);
    let task = async move {
        task.await;
        drop((place, tracked));
    };
    let task = task.instrument(Span::current());
    // The task always answers before it ends.
    Task::new(task)
        .until(answer)
        .await
        .unwrap_or_else(|_| Ok(Problem::Failed.answer_of(&layer, is_grpc)))
}

impl IdempotencyLayer {
    /// The source of a request's key, or `None` if the request bypasses the layer.
    fn key_of(&self, request: &Parts) -> Result<Option<KeySource>, Problem> {
        let is_grpc = grpc::is_grpc(&request.headers);
        let path = request.uri.path();
        if !self.protects(&request.method) || (is_grpc && grpc::is_standard_service(path)) {
            return Ok(None);
        }
        let mut listed = self.bidirectional.iter().flat_map(|paths| paths.iter());
        let is_bidirectional = is_grpc && listed.any(|listed| listed == path);
        let values = request.headers.get_all(IDEMPOTENCY_KEY);
        let may_have_key = match self.id_of {
            Some(_) => !is_bidirectional,
            None => values.iter().next().is_some(),
        };
        if !may_have_key {
            return if self.requires_key(&request.method) && !is_bidirectional {
                Err(Problem::Missing)
            } else {
                Ok(None)
            };
        }
        if is_bidirectional {
            return Err(Problem::Bidirectional);
        }
        // The code of a gRPC-Web answer is inside of its body, where the layer does not look.
        if grpc::is_web(&request.headers) {
            tracing::error!("{}", Problem::GrpcWeb);
            return Err(Problem::GrpcWeb);
        }
        if let Some(id_of) = &self.id_of {
            return Ok(Some(KeySource::Chosen(id_of.clone())));
        }
        let values = values.iter().map(HeaderValue::as_bytes);
        let key = Key::parse_headers(&self.scope(request)?, values).map_err(Problem::Invalid)?;
        Ok(key.map(KeySource::Header))
    }

    fn key_in(&self, source: KeySource, request: &Parts, body: &Bytes) -> Result<Key, Problem> {
        let id = match source {
            KeySource::Header(key) => return Ok(key),
            KeySource::Chosen(id_of) => id_of(request, body).filter(|id| !id.is_empty()),
        };
        let name = part_of_key(id.ok_or(Problem::NoId)?);
        Key::new(&self.scope(request)?, &name).map_err(Problem::Invalid)
    }

    fn scope(&self, request: &Parts) -> Result<String, Problem> {
        let user = (self.scope_of)(request).filter(|user| !user.is_empty());
        let Some(user) = user else {
            tracing::error!("{}", Problem::NoUser);
            return Err(Problem::NoUser);
        };
        Ok(part_of_key(user))
    }

    async fn read(&self, mut body: Body, is_grpc: bool) -> Result<Buffer, Problem> {
        let most = self.room.most;
        if body.size_hint().lower() > most as u64 {
            return Err(Problem::TooLarge { most });
        }
        let mut buffer = Buffer::default();
        let end = if is_grpc && self.bidirectional.is_none() {
            let filled = grpc::fill_unless_paused(&mut buffer, &mut body, &self.room).await;
            filled.ok_or_else(|| {
                tracing::warn!(
                    "refused a gRPC call that may be bidirectional. To let other calls pause, \
                     call `IdempotencyLayer::bidirectional`"
                );
                Problem::Paused
            })?
        } else {
            buffer.fill(&mut body, &self.room).await
        };
        match end {
            End::Complete => Ok(buffer),
            End::TooLarge => Err(Problem::TooLarge { most }),
            End::NoRoom => Err(Problem::Busy),
            End::Broken => Err(Problem::Broken),
        }
    }

    fn fingerprint_request(&self, request: &Parts, body: &Bytes) -> Fingerprint {
        let uri = &request.uri;
        // A nested router has cut the front of the path off.
        #[cfg(feature = "axum")]
        let uri = request
            .extensions
            .get::<axum::extract::OriginalUri>()
            .map_or(uri, |original| &original.0);
        let chosen = self.fingerprint_of.as_ref();
        let chosen = chosen.map(|of| of(request, body).0.to_le_bytes());
        Fingerprint::of([
            ("method", request.method.as_str().as_bytes()),
            ("path", uri.path().as_bytes()),
            ("query", uri.query().unwrap_or_default().as_bytes()),
            match &chosen {
                Some(chosen) => ("chosen", chosen),
                None => ("body", body),
            },
        ])
    }
}

/// The scope for a user, or the name for an id. Both are short and printable ASCII, so other texts
/// are hashed.
fn part_of_key(text: String) -> String {
    let is_plain = !text.starts_with('#') && Key::new(&text, "any").is_ok();
    if is_plain {
        text
    } else {
        format!("#{}", Fingerprint::of([("user", text.as_bytes())]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_user_has_a_scope_of_his_own() {
        assert_eq!(part_of_key("tenant-7".to_owned()), "tenant-7");
        let hashed = part_of_key("José".to_owned());
        let users = ["José", "Jose", &"x".repeat(300), &"x".repeat(301), &hashed];
        let scopes = users.map(|user| part_of_key(user.to_owned()));
        for (at, scope) in scopes.iter().enumerate() {
            assert!(Key::new(scope, "any").is_ok());
            assert!(!scopes[..at].contains(scope), "{scope}");
        }
    }
}
