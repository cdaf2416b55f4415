//! The layer and its settings.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::request::Parts;
use http::{HeaderName, HeaderValue, Method};
use quorate_cells::CellStore;
use quorate_idempotency::{Fingerprint, Policy, PolicyError};
use quorate_idempotency_tokio::{Once, shell};
use tokio::sync::Semaphore;
use tower_layer::Layer;

use crate::body::Room;
use crate::service::Idempotent;

type ScopeOf = dyn Fn(&Parts) -> Option<String> + Send + Sync;
pub(crate) type IdOf = dyn Fn(&Parts, &Bytes) -> Option<String> + Send + Sync;
type FingerprintOf = dyn Fn(&Parts, &Bytes) -> Fingerprint + Send + Sync;

/// Runs each request with an `Idempotency-Key` once, and gives every retry the same answer.
///
/// The layer protects each request that has the header and an unsafe [method](Self::methods). All
/// others pass. Place it inside of the authentication, of compression and of layers that limit the
/// time of a request.
///
/// If two layers are around a route, the outer one claims the keys.
///
/// Clones share the store, the limits and the running requests, so the settings can differ from
/// route to route:
///
/// ```
/// use axum::{Router, routing::post};
/// use quorate_cells::MemoryCells;
/// use quorate_idempotency_http::IdempotencyLayer;
///
/// #[derive(Clone)]
/// struct UserId(String); // the authentication puts it into the request
///
/// let once = IdempotencyLayer::new(MemoryCells::new(), |request| {
///     Some(request.extensions.get::<UserId>()?.0.clone())
/// });
/// let app: Router = Router::new()
///     .route("/payments", post(async || "paid").layer(once.clone().required()))
///     .route("/notes", post(async || "noted").layer(once));
/// ```
#[derive(Clone)]
pub struct IdempotencyLayer {
    pub(crate) once: Once,
    /// Claims keys in place of `once`. Set when the layer is applied, and its settings are final.
    pub(crate) replaying: Option<Once>,
    pub(crate) scope_of: Arc<ScopeOf>,
    pub(crate) id_of: Option<Arc<IdOf>>,
    pub(crate) fingerprint_of: Option<Arc<FingerprintOf>>,
    /// `None` unless the user has chosen the methods.
    methods: Option<Arc<[Method]>>,
    pub(crate) own_headers: Arc<[HeaderName]>,
    /// The paths of the bidirectional gRPC methods, if the user has listed them.
    pub(crate) bidirectional: Option<Arc<[String]>>,
    /// The header `Link` of problem documents.
    pub(crate) problem_link: Option<HeaderValue>,
    is_required: bool,
    pub(crate) fails_open: bool,
    /// Whether the service inside contains a router. [`Layer::layer`] sets it.
    #[cfg(feature = "axum")]
    pub(crate) has_router: bool,
    pub(crate) room: Room,
    /// Limits the claims that keep running after their clients got `StoreDown`.
    pub(crate) late: Arc<Semaphore>,
}

impl IdempotencyLayer {
    /// A layer that keeps its records in `store`.
    ///
    /// `scope` returns the user of a request, as the authentication has found it. Users never see
    /// the answers of each other. If it returns `None` or an empty text, a request with a key gets
    /// status 500, because a shared scope would show the answers of one user to another.
    pub fn new(
        store: impl CellStore + 'static,
        scope: impl Fn(&Parts) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        Self {
            once: Once::new(store),
            replaying: None,
            scope_of: Arc::new(scope),
            id_of: None,
            fingerprint_of: None,
            methods: None,
            own_headers: Arc::default(),
            bidirectional: None,
            problem_link: None,
            is_required: false,
            fails_open: false,
            #[cfg(feature = "axum")]
            has_router: false,
            room: Room::new(1 << 20),
            late: Arc::new(Semaphore::new(100)),
        }
    }

    /// Refuses requests without a key, with status 400. By default they run like without the layer.
    ///
    /// This applies to `POST` and `PATCH`, or to the [methods](Self::methods) that you have set.
    /// Health checks and reflection of gRPC always pass.
    #[must_use]
    pub fn required(mut self) -> Self {
        self.is_required = true;
        self
    }

    /// Takes the key from anywhere in a request, such as the id of a webhook's event. The header
    /// `Idempotency-Key` is then ignored.
    ///
    /// `None` or an empty text means that the request has no key. Any other text is a key: it is
    /// hashed if it is longer than 255 bytes, is not printable ASCII, or starts with `#`. The layer
    /// reads the body first, so its [limit](Self::body_limit) also applies without a key.
    ///
    /// Check the sender's signature outside of this layer, or a forged request can take the key of
    /// a real one.
    ///
    /// This layer accepts the redeliveries of a webhook, also after an error of the handler. The
    /// handler can so run again after a crash or a failure, and must allow that: see
    /// [`repeatable`](Self::repeatable). By default, a refusal such as 400, 404 or 422 is replayed.
    /// The example sets [`Policy::rejection`] so that an event which came too early is not lost.
    ///
    /// ```
    #[doc = include_str!("../docs/webhook.rs")]
    /// ```
    #[must_use]
    pub fn key_from(
        mut self,
        of: impl Fn(&Parts, &Bytes) -> Option<String> + Send + Sync + 'static,
    ) -> Self {
        self.id_of = Some(Arc::new(of));
        self
    }

    /// Sets the HTTP methods whose requests are protected. Default: all unsafe methods, such as
    /// `POST`, `PUT`, `PATCH` and `DELETE`.
    ///
    /// Requests with other methods pass, with or without a key. [`required`](Self::required)
    /// applies to all methods that you set here.
    #[must_use]
    pub fn methods(mut self, methods: impl IntoIterator<Item = Method>) -> Self {
        self.methods = Some(methods.into_iter().collect());
        self
    }

    /// Links each [problem document](crate::Problem) of the layer to the page that explains your
    /// API's keys, with the header `Link: <url>; rel="describedby"`. Default: no link.
    ///
    /// # Panics
    ///
    /// Panics if `url` is empty, or has a space, `<`, `>` or anything but printable ASCII.
    #[must_use]
    pub fn problem_docs(mut self, url: &str) -> Self {
        let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b"<>".contains(&byte);
        assert!(
            !url.is_empty() && url.bytes().all(is_allowed),
            "`problem_docs` cannot link to {url:?}; pass a percent-encoded URL"
        );
        let link = format!("<{url}>; rel=\"describedby\"");
        self.problem_link = Some(link.try_into().expect("the link is printable ASCII"));
        self
    }

    /// Sets the headers and trailers that are recorded besides the [standard
    /// ones](crate#what-a-replay-contains), such as `x-order-id`. Default: none.
    ///
    /// Their values are written to the store, unless they are
    /// [sensitive](http::HeaderValue::set_sensitive).
    #[must_use]
    pub fn keep_headers(mut self, names: impl IntoIterator<Item = HeaderName>) -> Self {
        self.own_headers = names.into_iter().collect();
        self
    }

    /// Lists all bidirectional gRPC methods of the server, by paths such as `/chat.Chat/Talk`. The
    /// list may be empty.
    ///
    /// The layer reads a request to its end before the method runs, so a bidirectional call cannot
    /// have a key. A listed method refuses calls with a key at once, and runs calls without one,
    /// also if keys are [required](Self::required). The clients of all other methods may pause for
    /// any time.
    ///
    /// By default the layer has to guess, since a request does not show its kind. A call with a key
    /// gets [`Problem::Paused`](crate::Problem::Paused) if its request stays open and silent for 3
    /// seconds after a complete message, or for 30 seconds before its first byte.
    #[must_use]
    pub fn bidirectional<'a>(mut self, paths: impl IntoIterator<Item = &'a str>) -> Self {
        self.bidirectional = Some(paths.into_iter().map(str::to_owned).collect());
        self
    }

    /// Lets a retry run the handler again if the first attempt did not report its outcome, such as
    /// after a crash or an answer with status 500. By default the retry gets status 409, and a
    /// person must [find out what happened](Self::once).
    ///
    /// Use this only if the handler may run twice: because all its work is in the transaction of
    /// [`Attempt::record_in`](crate::Attempt::record_in), or because it checks
    /// [`Attempt::in_doubt`](crate::Attempt::in_doubt).
    #[must_use]
    pub fn repeatable(mut self) -> Self {
        self.once = self.once.repeatable();
        self
    }

    /// Runs a request without protection if the store has not taken its key within 5 seconds, or
    /// refuses it for good. By default it gets status 503 and does not run.
    ///
    /// A retry may then run again, or find the key in doubt if the claim arrived late. A request
    /// still gets 503 if the store has shown an earlier attempt with its key.
    #[must_use]
    pub fn fail_open(mut self) -> Self {
        self.fails_open = true;
        self
    }

    /// Lets a retry wait for the answer of the first request, at most this long. By default it gets
    /// status 409 at once.
    #[must_use]
    pub fn wait(mut self, longest: Duration) -> Self {
        self.once = self.once.wait(longest);
        self
    }

    /// Sets for how long the lease of a running request is renewed. Default: 10 minutes. Zero
    /// disables renewals.
    ///
    /// A handler that runs longer counts as hung. It goes on, but within one more
    /// [lease](Policy::lease) its request is in doubt, and on a [`repeatable`](Self::repeatable)
    /// route a retry replaces it. A warning is logged at the limit.
    #[must_use]
    pub fn longest_run(mut self, longest: Duration) -> Self {
        self.once = self.once.longest_run(longest);
        self
    }

    /// Sets the most bytes of a request and of a recorded answer. Default: 1 MiB.
    ///
    /// A larger request gets status 413. A larger answer reaches its client, and retries get its
    /// status without the body. All requests and all answers that are being recorded take at most
    /// 64 times as much, or 64 MiB if that is more. If requests need more, they get status 503.
    #[must_use]
    pub fn body_limit(mut self, bytes: usize) -> Self {
        self.room = Room::new(bytes);
        self
    }

    /// Sets how long successful answers and keys in doubt are kept. Default: 24 hours. Choose more
    /// than the time for which senders retry. If [`policy`](Self::policy) sets a time too, the
    /// longer one counts, in any order.
    #[must_use]
    pub fn keep_for(mut self, time: Duration) -> Self {
        self.once = self.once.keep_for(time);
        self
    }

    /// Sets how long answers are kept, which ones, and how long after a crash a request counts as
    /// running.
    ///
    /// Default: success and final refusals for 24 hours, and a lease of 30 seconds. For answers
    /// that contain secrets, set [`Policy::success`] to
    /// [`Remember::Applied`](crate::Remember::Applied). If [`Policy::abandoned`] has its default,
    /// a doubt lasts at least as long as a successful answer. A retention of 24 hours counts as not
    /// set, so it leaves the time of [`keep_for`](Self::keep_for) alone.
    ///
    /// # Errors
    ///
    /// Fails if the policy would run a successful request again.
    pub fn policy(mut self, policy: Policy) -> Result<Self, PolicyError> {
        self.once = self.once.policy(policy)?;
        Ok(self)
    }

    /// Sets what tells a retry from another request with the same key, besides method, path and
    /// query. By default all bytes of the body.
    ///
    /// Use this if a retry has other bytes, such as another order of JSON fields, a boundary
    /// between parts, or a signature with a time.
    ///
    /// ```
    /// use quorate_cells::MemoryCells;
    /// use quorate_idempotency_http::{Fingerprint, IdempotencyLayer};
    /// use serde_json::Value;
    ///
    /// let layer = IdempotencyLayer::new(MemoryCells::new(), |_| Some("the only user".to_owned()))
    ///     .fingerprint(|_, body| match serde_json::from_slice::<Value>(body) {
    ///         Ok(json) => Fingerprint::of([("json", json.to_string().as_bytes())]), // sorts the fields
    ///         Err(_) => Fingerprint::of([("bytes", &body[..])]),
    ///     });
    /// # let _ = layer;
    /// ```
    #[must_use]
    pub fn fingerprint(
        mut self,
        of: impl Fn(&Parts, &Bytes) -> Fingerprint + Send + Sync + 'static,
    ) -> Self {
        self.fingerprint_of = Some(Arc::new(of));
        self
    }

    /// The [`Once`] inside of this layer, with its store and its policy. It lists and resolves the
    /// [keys in doubt](crate#keys-in-doubt).
    pub fn once(&self) -> &Once {
        &self.once
    }

    /// Waits until all running requests and their streams have ended and are recorded, of all
    /// clones of this layer. This is [`Once::drain`] of [its `Once`](Self::once), so it also waits
    /// for the work of that value, and stops its jobs.
    ///
    /// A request goes on when its client hangs up, and a server that shuts down only waits for its
    /// clients. So call this after the server has stopped, and before the program ends.
    pub async fn drain(&self) {
        self.once.drain().await;
    }

    pub(crate) fn protects(&self, method: &Method) -> bool {
        match &self.methods {
            Some(chosen) => chosen.contains(method),
            None => !method.is_safe(),
        }
    }

    /// Whether a request with a protected `method` must have a key. Clients expect to send `PUT`
    /// and `DELETE` without one, since HTTP defines them as idempotent.
    pub(crate) fn requires_key(&self, method: &Method) -> bool {
        let is_chosen = self.methods.is_some();
        self.is_required && (is_chosen || matches!(*method, Method::POST | Method::PATCH))
    }
}

impl fmt::Debug for IdempotencyLayer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IdempotencyLayer")
            .field("policy", shell::policy(&self.once))
            .finish_non_exhaustive()
    }
}

impl<S: 'static> Layer<S> for IdempotencyLayer {
    type Service = Idempotent<S>;

    fn layer(&self, inner: S) -> Idempotent<S> {
        #[cfg(feature = "axum")]
        let inner = crate::routing::look_inside(inner);
        let layer = Self {
            replaying: crate::keeping::replaying(&self.once),
            #[cfg(feature = "axum")]
            has_router: crate::routing::has_router::<S>(),
            ..self.clone()
        };
        Idempotent::new(inner, Arc::new(layer))
    }
}
