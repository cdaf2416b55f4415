//! Sends requests, and follows redirects.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, HeaderValue, LOCATION};
use hyper::http::request::Builder;
use hyper::{Method, Request, Response, StatusCode};

use super::address::{self, is_https, normalize};
use super::answer::Answer;
use super::outcome::{Failure, Outcome};
use super::pools::Pools;
use crate::api::header as names;
use crate::sync::{Lock, lock};
use crate::token::Token;

/// Maximum number of redirects for one request.
const MAX_REDIRECTS: usize = 4;

/// The node to ask. The numbers are positions in the list of [`Client::new`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Route {
    /// The last known leader.
    Leader,
    /// This node, or the node to which it redirects.
    Node(usize),
    /// Only this node. A redirect is [`Outcome::Failed`].
    Only(usize),
}

/// A session with the cluster. It sends one request at a time.
///
/// It remembers the leader, and sends the session token of each answer with the next request. So
/// reads at level `session` see all earlier writes of this client. A clone begins with what this
/// client has seen, and then has a session of its own. Clones share their connections.
///
/// A client and its clones stay with the first cluster that answers, also through its recovery.
/// Requests to a node of another cluster fail with
/// [`OtherCluster`](crate::api::ProblemKind::OtherCluster), and the next one goes to the next node.
/// A restored cluster is another cluster, and needs a new client.
///
/// ```no_run
/// use quorate::client::{Client, Route, WriteOptions};
/// use quorate_consistency::Level;
/// use std::time::Duration;
///
/// # async fn example() {
/// let mut client = Client::new(["127.0.0.1:8101", "127.0.0.1:8102"], Duration::from_secs(1));
/// let written = client.put("colour", "blue", &WriteOptions::default()).await;
/// let read = client.get("colour", Level::Session, Route::Node(1)).await;
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Client {
    pools: Pools,
    /// In normal form, unless they are invalid.
    nodes: Vec<String>,
    /// The first this many `nodes` are from the caller. The others are from redirects.
    named: usize,
    discovers_nodes: bool,
    leader: usize,
    timeout: Duration,
    session: Option<HeaderValue>,
    /// The id of the only cluster that may answer.
    pin: Arc<Lock<Option<HeaderValue>>>,
    token: Option<Token>,
    has_reached_a_node: bool,
    was_replayed: bool,
}

/// Why a [`Client`] cannot use a token, a certificate or a cluster id. Never quotes the token.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CredentialsError(String);

impl Client {
    /// A session with the nodes at these addresses. `timeout` is the maximum time for one request
    /// with its redirects.
    ///
    /// An address is `host:port`, or a URL with `http://` or `https://`, which may have the path of
    /// a proxy. HTTPS needs TLS 1.3, and trusts the authorities of the system. Requests to an
    /// invalid address fail with [`Failure::Address`].
    pub fn new<N: Into<String>>(nodes: impl IntoIterator<Item = N>, timeout: Duration) -> Self {
        let nodes = nodes.into_iter().map(Into::into);
        let nodes = nodes.map(|node: String| normalize(&node).unwrap_or(node));
        let nodes: Vec<_> = nodes.collect();
        Self {
            pools: Pools::new(timeout),
            named: nodes.len(),
            nodes,
            discovers_nodes: false,
            leader: 0,
            timeout,
            session: None,
            pin: Arc::default(),
            token: None,
            has_reached_a_node: false,
            was_replayed: false,
        }
    }

    /// Sends `Authorization: Bearer <token>` with each request. The client then follows no redirect
    /// from HTTPS to HTTP.
    ///
    /// Ignores white space around the token. Fails unless the rest is printable ASCII without
    /// spaces.
    pub fn with_token(self, token: &str) -> Result<Self, CredentialsError> {
        match Token::new(token.as_bytes()) {
            Ok(token) => Ok(self.with_bearer(token)),
            Err(error) => Err(CredentialsError(error.to_string())),
        }
    }

    pub(crate) fn with_bearer(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Also trusts the authorities in this PEM text for HTTPS. Fails if it has no certificate, or a
    /// damaged one.
    pub fn with_authorities(mut self, pem: &[u8]) -> Result<Self, CredentialsError> {
        self.pools.trust(pem).map_err(CredentialsError)?;
        Ok(self)
    }

    /// Uses only the cluster with this [id](crate::api::Members::cluster_id), in place of the first
    /// that answers. Nodes of 0.1.0 do not check it. Fails unless the id has 8 hexadecimal digits.
    pub fn with_cluster_id(mut self, id: &str) -> Result<Self, CredentialsError> {
        if id.len() != 8 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(CredentialsError(format!(
                "{id:?} is not a cluster id of 8 hexadecimal digits. `quorate status` shows the id"
            )));
        }
        self.pin = Arc::new(Lock::new(id.to_ascii_lowercase().try_into().ok()));
        Ok(self)
    }

    /// Reads the authorities of the system now, so that no request waits for a disk.
    pub(crate) fn load_authorities(&self) {
        if self.nodes.iter().any(|node| is_https(node)) {
            self.pools.https();
        }
    }

    /// Forgets the cluster. Earlier clones keep it.
    pub(crate) fn unpinned(mut self) -> Self {
        self.pin = Arc::default();
        self
    }

    /// Also follows redirects to nodes that are not in the list, and adds them to it. Use this if
    /// nodes can join the cluster.
    #[must_use = "this returns the changed client"]
    pub fn discovering_nodes(mut self) -> Self {
        self.discovers_nodes = true;
        self
    }

    /// The number of nodes.
    pub fn nodes(&self) -> usize {
        self.nodes.len()
    }

    /// The session token for the next request.
    pub fn session_token(&self) -> Option<&str> {
        self.session.as_ref()?.to_str().ok()
    }

    /// Whether the last answer was the stored one of an earlier request.
    pub(crate) fn was_replayed(&self) -> bool {
        self.was_replayed
    }

    pub(crate) fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// Whether a node of the service has answered at a route that it knows.
    pub(crate) fn has_reached_a_node(&self) -> bool {
        self.has_reached_a_node
    }

    /// A client with the same credentials for one address that the cluster has told. `None` if the
    /// address is invalid, or would take the token from HTTPS to HTTP.
    pub(crate) fn only_for(&self, address: &str) -> Option<Self> {
        let node = normalize(address).ok()?;
        let exposes_token = self.nodes.iter().any(|own| self.exposes_token(own, &node));
        (self.nodes.contains(&node) || !exposes_token).then(|| Self {
            nodes: vec![node],
            named: 1,
            leader: 0,
            ..self.clone()
        })
    }

    /// Asks the next node from now on, which knows the new leader or is it.
    pub(super) fn leave_node(&mut self) {
        self.leader = (self.leader + 1) % self.nodes.len().max(1);
    }

    /// Like [`leave_node`](Self::leave_node), if the node with this address would be asked next.
    pub(crate) fn leave_node_at(&mut self, address: &str) {
        if self
            .nodes
            .get(self.leader)
            .is_some_and(|node| node == address)
        {
            self.leave_node();
        }
    }

    /// Sends a request. The answer is a success, or [says that
    /// something is absent](Answer::is_absent).
    pub(super) async fn exchange(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        route: Route,
        add_headers: impl Fn(Builder) -> Builder,
    ) -> Outcome<Answer> {
        let outcome = tokio::time::timeout(self.timeout, async {
            let (node, response) = match self.follow(method, path, body, route, add_headers).await {
                Ok(answered) => answered,
                Err(failure) => return unanswered(failure),
            };
            Answer::collect(node, response).await.and_then(|answer| {
                if answer.status.is_success() || answer.is_absent() {
                    return Outcome::Ok(answer);
                }
                answer.error(path)
            })
        });
        let outcome = outcome.await.ok();
        self.conclude(outcome, route)
    }

    /// Sends a `GET`, and returns the address of the node with its successful answer. The timeout
    /// ends before the body.
    pub(crate) async fn open(
        &mut self,
        path: &str,
        route: Route,
    ) -> Outcome<(String, Response<Incoming>)> {
        let outcome = tokio::time::timeout(self.timeout, async {
            let answered = self.follow(Method::GET, path, Bytes::new(), route, |request| request);
            match answered.await {
                Ok((node, response)) if response.status().is_success() => {
                    Outcome::Ok((node, response))
                }
                Ok((node, response)) => {
                    let answer = Answer::collect(node, response).await;
                    answer.and_then(|answer| answer.error(path))
                }
                Err(failure) => unanswered(failure),
            }
        });
        let outcome = outcome.await.ok();
        match self.conclude(outcome, route) {
            // The request changes nothing.
            Outcome::Unknown(failure) => Outcome::Failed(failure),
            outcome => outcome,
        }
    }

    /// Switches to the next node if the leader may have failed. `outcome` is `None` after a
    /// timeout.
    fn conclude<T>(&mut self, outcome: Option<Outcome<T>>, route: Route) -> Outcome<T> {
        let outcome = outcome.unwrap_or(Outcome::Unknown(Failure::Timeout(self.timeout)));
        if route == Route::Leader && !outcome.is_definite() {
            self.leave_node();
        }
        outcome
    }

    /// Returns the first answer that is no redirect, and the address of its node.
    async fn follow(
        &mut self,
        method: Method,
        path: &str,
        body: Bytes,
        route: Route,
        add_headers: impl Fn(Builder) -> Builder,
    ) -> Result<(String, Response<Incoming>), Failure> {
        let mut at = match route {
            Route::Leader => self.leader,
            Route::Node(node) | Route::Only(node) => node,
        };
        let (mut redirects, mut redirected_by) = (0, None);
        loop {
            let node = self.nodes.get(at).cloned().unwrap_or_default();
            let mut request = add_headers(self.request(&node, path)?.method(method.clone()));
            let pinned = lock(&self.pin).clone();
            if let Some(id) = &pinned {
                request = request.header(names::CLUSTER_ID, id);
            }
            let request = request.body(Full::new(body.clone()));
            let response = self
                .pools
                .send(&node, request.map_err(Failure::Unsendable)?);
            let response = response.await?;
            let (status, headers) = (response.status(), response.headers());
            if let Some(id) = headers.get(names::CLUSTER_ID) {
                let mut pin = lock(&self.pin);
                // A clone may have met another cluster meanwhile. A paused leader answers 503.
                if *pin == pinned && status != StatusCode::SERVICE_UNAVAILABLE {
                    *pin = Some(id.clone());
                }
            }
            self.has_reached_a_node |= headers.contains_key(names::NODE)
                && (status != StatusCode::NOT_FOUND
                    || headers.contains_key(names::CONSISTENCY_SERVED));
            self.was_replayed = headers.contains_key(names::IDEMPOTENT_REPLAYED);
            if let Some(session) = headers.get(names::SESSION_TOKEN) {
                self.session = Some(session.clone());
            }
            // A proxy that the cluster advertises says nothing about the token. The leader may also
            // be among the named nodes.
            if at >= self.named
                && matches!(status.as_u16(), 401 | 403)
                && !headers.contains_key(names::NODE)
            {
                return Err(Failure::Redirect {
                    node: redirected_by.unwrap_or_else(|| node.clone()),
                    location: node,
                    detail: "a proxy denies access there; name the addresses on which all nodes listen",
                });
            }
            if status != StatusCode::TEMPORARY_REDIRECT {
                // After a failure, the next node must follow the one that was asked first.
                // Otherwise, some are never asked.
                if route == Route::Leader && !status.is_server_error() {
                    self.leader = at;
                }
                return Ok((node, response));
            }
            let location = headers.get(LOCATION).and_then(|l| l.to_str().ok());
            let location = location.unwrap_or_default().to_owned();
            // The connection can be used again only after the whole body.
            let _ = Answer::collect(node.clone(), response).await;
            let target = if matches!(route, Route::Only(_)) {
                Err("Route::Only allows no redirects")
            } else if redirects >= MAX_REDIRECTS {
                Err("there were too many redirects; retry when the cluster has a leader")
            } else {
                self.position(&node, address::of_redirect(&location, path))
            };
            redirected_by = Some(node.clone());
            at = target.map_err(|detail| Failure::Redirect {
                node,
                location,
                detail,
            })?;
            redirects += 1;
        }
    }

    fn request(&self, node: &str, path: &str) -> Result<Builder, Failure> {
        if let Err(detail) = normalize(node) {
            let node = node.to_owned();
            return Err(Failure::Address { node, detail });
        }
        let mut request = Request::builder().uri(address::url(node, path));
        if let Some(session) = &self.session {
            request = request.header(names::SESSION_TOKEN, session);
        }
        if let Some(token) = &self.token {
            request = request.header(AUTHORIZATION, token.header());
        }
        Ok(request)
    }

    /// The position of the target of a redirect in the list, or why the client does not follow.
    fn position(&mut self, from: &str, target: Option<String>) -> Result<usize, &'static str> {
        let target = target.ok_or("the location is no address of a node")?;
        if self.exposes_token(from, &target) {
            return Err(
                "the token would go from HTTPS to HTTP; give each node an https:// address with --advertise-http",
            );
        }
        if let Some(known) = self.nodes.iter().position(|node| *node == target) {
            return Ok(known);
        }
        if !self.discovers_nodes {
            return Err("the node is not in the list of Client::new");
        }
        self.nodes.push(target);
        Ok(self.nodes.len() - 1)
    }

    fn exposes_token(&self, from: &str, to: &str) -> bool {
        self.token.is_some() && is_https(from) && !is_https(to)
    }
}

/// Only a request that was sent may have run.
fn unanswered<T>(failure: Failure) -> Outcome<T> {
    match failure {
        Failure::ConnectionLost { .. } => Outcome::Unknown(failure),
        _ => Outcome::Failed(failure),
    }
}
