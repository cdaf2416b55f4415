//! Carries the token of a session in a header or a cookie.

use std::pin::Pin;
use std::task::{Context, Poll};

use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderName, Request, Response};
use quorate_session::session::Token;
use tower_layer::Layer;
use tower_service::Service;

use crate::PgReplicas;

/// Puts a [`PgSession`](crate::PgSession) into the extensions of each request, and its token into
/// the response, whatever the status.
///
/// If a request can write (`POST`, `PUT`, `PATCH`, `DELETE`) and its handler asks for no
/// [`Writer`](crate::Writer), the layer calls [`wrote`](crate::PgSession::wrote).
#[derive(Clone, Debug)]
pub struct SessionLayer {
    replicas: PgReplicas,
    carrier: Carrier,
}

#[derive(Clone, Debug)]
enum Carrier {
    Header(HeaderName),
    Cookie(&'static str),
}

impl PgReplicas {
    /// A layer that carries the token in the header `Session-Token`.
    pub fn layer(&self) -> SessionLayer {
        SessionLayer {
            replicas: self.clone(),
            carrier: Carrier::Header(HeaderName::from_static("session-token")),
        }
    }
}

impl SessionLayer {
    /// Carries the token in this header instead.
    #[must_use]
    pub fn header(self, name: HeaderName) -> Self {
        let carrier = Carrier::Header(name);
        Self { carrier, ..self }
    }

    /// Carries the token in a cookie instead, with `Path=/; HttpOnly; SameSite=Lax`. A name that
    /// begins with `__`, such as `__Host-seen`, adds `Secure`.
    ///
    /// # Panics
    ///
    /// Panics if no cookie can have this name.
    #[must_use]
    pub fn cookie(self, name: &'static str) -> Self {
        // The names of cookies and headers have the same syntax.
        let is_valid = HeaderName::try_from(name).is_ok();
        assert!(is_valid, "{name:?} is not a valid name for a cookie");
        let carrier = Carrier::Cookie(name);
        Self { carrier, ..self }
    }
}

impl Carrier {
    fn read<'a>(&self, headers: &'a HeaderMap) -> Option<&'a [u8]> {
        match self {
            Self::Header(name) => Some(headers.get(name)?.as_bytes()),
            Self::Cookie(name) => (headers.get_all(COOKIE).iter())
                .flat_map(|line| line.as_bytes().split(|&byte| byte == b';'))
                .filter_map(|cookie| cookie.trim_ascii().strip_prefix(name.as_bytes()))
                .find_map(|rest| rest.strip_prefix(b"=")),
        }
    }

    fn write(self, headers: &mut HeaderMap, token: String, received: &str) {
        let value = |text: String| text.try_into().expect("names and tokens are ASCII");
        match self {
            Self::Header(name) => drop(headers.insert(name, value(token))),
            // The answer to a slow read must not replace the cookie of a later write.
            Self::Cookie(_) if token == received || token == Token::new().to_string() => {}
            Self::Cookie(name) => {
                let mut cookie = format!("{name}={token}; Path=/; HttpOnly; SameSite=Lax");
                cookie.extend(name.starts_with("__").then_some("; Secure"));
                headers.append(SET_COOKIE, value(cookie));
            }
        }
    }
}

impl<S> Layer<S> for SessionLayer {
    type Service = SessionService<S>;

    fn layer(&self, inner: S) -> SessionService<S> {
        let layer = self.clone();
        SessionService { inner, layer }
    }
}

/// The service of a [`SessionLayer`].
#[derive(Clone, Debug)]
pub struct SessionService<S> {
    inner: S,
    layer: SessionLayer,
}

impl<S, In, Out: Send> Service<Request<In>> for SessionService<S>
where
    S: Service<Request<In>, Response = Response<Out>, Future: Send + 'static>,
{
    type Response = Response<Out>;
    type Error = S::Error;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Out>, S::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<In>) -> Self::Future {
        let carrier = self.layer.carrier.clone();
        let received = carrier.read(request.headers()).unwrap_or_default();
        let received = String::from_utf8_lossy(received).into_owned();
        let session = self.layer.replicas.session(&received);
        request.extensions_mut().insert(session.clone());
        let can_write = !request.method().is_safe();
        let response = self.inner.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            if can_write && !session.state().await.asked_for_writer {
                session.wrote().await;
            }
            carrier.write(response.headers_mut(), session.token().await, &received);
            Ok(response)
        })
    }
}
