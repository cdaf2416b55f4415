//! The service that the layer wraps around another one. Decides which requests have a key, and reads their bodies.

use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method, Request, Response};
use http_body::Body as _;
use quorate_cells::BoxFuture;
use quorate_idempotency::{Fingerprint, Key};
use tokio::sync::oneshot;
use tower_service::Service;
use tracing::{Instrument as _, Span};

use crate::admission::Identity;
use crate::attempt::Attempt;
use crate::body::{Body, Buffer, End, boxed};
use crate::run::{Handler, run};
use crate::task::Task;
use crate::{BoxError, IdempotencyLayer, Problem};

/// The request header with the key. Browsers send it to other origins only if CORS allows it.
pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// Is `true` in an answer that was recorded earlier. Scripts in browsers see it only if CORS exposes it.
pub const IDEMPOTENT_REPLAYED: HeaderName = HeaderName::from_static("idempotent-replayed");

/// What a running request takes of the room for bodies, besides its body.
const TASK_BYTES: usize = 4 << 10;

/// A service with an [`IdempotencyLayer`].
#[derive(Clone, Debug)]
pub struct Idempotent<S> {
    handler: S,
    layer: Arc<IdempotencyLayer>,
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
        let mut ready = std::mem::replace(&mut self.handler, clone);
        let handler = Box::new(move |request| boxed_answer(ready.call(request)));
        Box::pin(serve(self.layer.clone(), handler, request.map(boxed)))
    }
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
    request: Request<Body>,
) -> Result<Response<Body>, E> {
    let (mut parts, body) = request.into_parts();
    let kind = parts.headers.get(http::header::CONTENT_TYPE);
    let is_grpc = kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
    if parts.extensions.get::<Attempt>().is_some() {
        return handler(Request::from_parts(parts, body)).await;
    }
    let key = match layer.key_of(&parts) {
        Ok(Some(key)) => key,
        Ok(None) => {
            parts.extensions.insert(Problem::Missing);
            return handler(Request::from_parts(parts, body)).await;
        }
        Err(problem) => return Ok(problem.answer(is_grpc)),
    };
    let Some(place) = layer.room.take(TASK_BYTES) else {
        return Ok(Problem::Busy.answer(is_grpc));
    };
    // The key is claimed when the body is complete, or a slow client would use up the lease.
    let body = match layer.read(body).await {
        Ok(body) => body,
        Err(problem) => return Ok(problem.answer(is_grpc)),
    };
    let identity = Identity {
        fingerprint: layer.tell_apart(&parts, &body.data),
        key,
        is_grpc,
    };
    let request = Request::from_parts(parts, body.followed_by(None));
    let (reply, answer) = oneshot::channel();
    // In a box, so that the wrappers below do not copy it.
    let task = Box::pin(run(layer.clone(), handler, request, identity, reply));
    let task = async move {
        task.await;
        drop(place);
    };
    let task = layer.tasks.track_future(task.instrument(Span::current()));
    // The task always answers before it ends.
    Task::new(task)
        .until(answer)
        .await
        .unwrap_or_else(|_| Ok(Problem::Failed.answer(is_grpc)))
}

impl IdempotencyLayer {
    /// The key of a request, or `None` if the request passes.
    fn key_of(&self, request: &Parts) -> Result<Option<Key>, Problem> {
        if !matches!(request.method, Method::POST | Method::PATCH) {
            return Ok(None);
        }
        let values = request.headers.get_all(IDEMPOTENCY_KEY);
        if values.iter().next().is_none() {
            return if self.is_required {
                Err(Problem::Missing)
            } else {
                Ok(None)
            };
        }
        let user = (self.scope_of)(request).filter(|user| !user.is_empty());
        let Some(user) = user else {
            tracing::error!("{}", Problem::NoUser);
            return Err(Problem::NoUser);
        };
        let values = values.iter().map(HeaderValue::as_bytes);
        Key::parse_headers(&scope_named(user), values).map_err(Problem::Invalid)
    }

    async fn read(&self, mut body: Body) -> Result<Buffer, Problem> {
        let most = self.room.most;
        if body.size_hint().lower() > most as u64 {
            return Err(Problem::TooLarge { most });
        }
        let mut buffer = Buffer::default();
        match buffer.fill(&mut body, &self.room).await {
            End::Complete => Ok(buffer),
            End::TooLarge => Err(Problem::TooLarge { most }),
            End::NoRoom => Err(Problem::Busy),
            End::Broken => Err(Problem::Broken),
        }
    }

    fn tell_apart(&self, request: &Parts, body: &Bytes) -> Fingerprint {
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

/// The scope for a user. The scope of a key is short and printable ASCII, so other names are hashed.
fn scope_named(user: String) -> String {
    let is_plain = !user.starts_with('#') && Key::new(&user, "any").is_ok();
    if is_plain {
        user
    } else {
        format!("#{}", Fingerprint::of([("user", user.as_bytes())]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_user_has_a_scope_of_his_own() {
        assert_eq!(scope_named("tenant-7".to_owned()), "tenant-7");
        let hashed = scope_named("José".to_owned());
        let users = ["José", "Jose", &"x".repeat(300), &"x".repeat(301), &hashed];
        let scopes = users.map(|user| scope_named(user.to_owned()));
        for (at, scope) in scopes.iter().enumerate() {
            assert!(Key::new(scope, "any").is_ok());
            assert!(!scopes[..at].contains(scope), "{scope}");
        }
    }
}
