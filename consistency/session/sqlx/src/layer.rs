//! Carries the token of a session in a header or a cookie.

use std::pin::Pin;
use std::task::{Context, Poll};

use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderMap, HeaderName, HeaderValue, Request, Response};
use quorate_clocks::internal::rejection::Rejected;
use tower_layer::Layer;
use tower_service::Service;

use crate::session::Finished;
use crate::{PgReplicas, caches};

/// Ends the name of the second cookie.
const OF_WRITES: &str = ".write";

/// Puts a [`PgSession`](crate::PgSession) into the extensions of each request, and its token into
/// the response if that token has changed, whatever the status. An unchanged token is left out, so
/// that a slow read does not replace the token of a later write.
///
/// After a request that can write (`POST`, `PUT`, `PATCH`, `DELETE`) or has taken a
/// [`Writer`](crate::Writer), the layer records the primary's position. So the token also covers
/// writes on your own pool, unless the handler says that it
/// [wrote nothing](crate::PgSession::wrote_nothing). The layer [keeps tokens out of caches](crate#caches).
///
/// If the primary does not tell its position, the user's next read goes to the primary. That read
/// reports a possible loss only [after a successful write](crate#unknown-positions).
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

    /// Has no effect, because the layer always leaves out an unchanged token.
    #[deprecated(since = "0.2.0", note = "the layer always does this; delete the call")]
    #[must_use]
    pub fn only_new_tokens(self) -> Self {
        self
    }

    /// Carries the token in a cookie instead, with `Path=/; HttpOnly; SameSite=Lax`. A name that
    /// begins with `__`, such as `__Host-seen`, adds `Secure`.
    ///
    /// A second cookie, whose name ends with `.write`, keeps the token of the last write. So the
    /// answer to a slow read cannot hide that write.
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
    /// Returns the tokens of a request.
    fn read(&self, headers: &HeaderMap) -> Vec<String> {
        let tokens = match self {
            Self::Header(name) => [headers.get(name).map(HeaderValue::as_bytes), None],
            Self::Cookie(name) => ["", OF_WRITES].map(|end| cookie(headers, name, end)),
        };
        let tokens = tokens.into_iter().flatten().map(String::from_utf8_lossy);
        tokens.map(String::from).collect()
    }

    fn write(self, headers: &mut HeaderMap, finished: &Finished) {
        let value = |text: String| text.try_into().expect("names and tokens are ASCII");
        let token = &finished.token;
        let is_new = finished.is_new;
        if is_new {
            caches::forbid(headers);
        }
        match self {
            Self::Header(name) if is_new => drop(headers.insert(name, value(token.to_string()))),
            // The handler has said that this answer is the same for all sessions.
            Self::Header(_) if caches::is_shared(headers) => {}
            Self::Header(name) => caches::restrict_to_sender(headers, &name),
            Self::Cookie(name) if is_new => {
                // The first cookie always has the whole token, so it is enough by itself.
                for end in [""]
                    .into_iter()
                    .chain(finished.has_moved.then_some(OF_WRITES))
                {
                    let mut cookie = format!("{name}{end}={token}; Path=/; HttpOnly; SameSite=Lax");
                    cookie.extend(name.starts_with("__").then_some("; Secure"));
                    headers.append(SET_COOKIE, value(cookie));
                }
            }
            Self::Cookie(_) => {}
        }
    }
}

/// The value of the cookie whose name is `name` followed by `end`.
fn cookie<'a>(headers: &'a HeaderMap, name: &str, end: &str) -> Option<&'a [u8]> {
    let start = format!("{name}{end}=");
    (headers.get_all(COOKIE).iter())
        .flat_map(|line| line.as_bytes().split(|&byte| byte == b';'))
        .find_map(|cookie| cookie.trim_ascii().strip_prefix(start.as_bytes()))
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
        let session = self.layer.replicas.resume(&carrier.read(request.headers()));
        request.extensions_mut().insert(session.clone());
        request.extensions_mut().insert(Rejected::default());
        let can_write = !request.method().is_safe();
        let response = self.inner.call(request);
        Box::pin(async move {
            let mut response = response.await?;
            if response.status().as_u16() >= 400 {
                session.failed();
            }
            let finished = session.finish(can_write).await;
            carrier.write(response.headers_mut(), &finished);
            Ok(response)
        })
    }
}
