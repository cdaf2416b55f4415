//! The settings of a client, and what it knows about the cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use hyper::header::HeaderValue;
use quorate_tcp::TlsError;
use quorate_tcp::loader::Authorities;
use quorate_tcp::secrets::without_credentials;
use quorate_transport::TrustedNetwork;
use tokio::sync::watch;

use crate::address::{is_https, normalize};
use crate::env::{Env, Observer, Pending};
use crate::outcome::Failure;
use crate::pools::Pools;
use crate::scheme::Schemes;
use crate::token::Token;
use crate::trust::Trust;

/// The node to ask. The numbers are positions in the list of [`Client::new`].
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Route {
    /// The last known leader.
    Leader,
    /// This node, or the node to which it redirects.
    Node(usize),
    /// Only this node. A redirect is [`Failed`](crate::Outcome::Failed).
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
/// It sends each request once, unless it has [`with_retries`](Self::with_retries). A request
/// that times out before it has a connection is [`Failed`](crate::Outcome::Failed).
///
/// The first request looks up the names of all nodes. While the name servers are slow or down, the
/// client uses the last known addresses. If a node answers nothing at all while a request times
/// out, the client replaces its idle connections to each node that was silent meanwhile.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) pools: Pools,
    #[doc(hidden)]
    pub env: Arc<dyn Env>,
    #[doc(hidden)]
    pub observer: Option<Arc<dyn Observer>>,
    /// The time for one attempt with its redirects.
    #[doc(hidden)]
    pub timeout: Duration,
    /// How long a request is retried. `None` disables retries.
    #[doc(hidden)]
    pub patience: Option<Duration>,
    /// A shorter patience while no node has ever accepted a connection.
    #[doc(hidden)]
    pub startup_patience: Option<Duration>,
    /// Extends the patience if a lookup is slow. It must be far below the lifetime of an
    /// idempotency key.
    #[doc(hidden)]
    pub lookup_grace: Duration,
    /// How long a request for one certain node may wait for a lookup, despite its timeout.
    #[doc(hidden)]
    pub lookup_patience: Duration,
    /// Whether a read goes on after its deadline while its answer arrives.
    #[doc(hidden)]
    pub finishes_downloads: bool,
    /// Whether the last answer was the stored one of an earlier request.
    #[doc(hidden)]
    pub was_replayed: bool,
    /// In normal form, unless they are invalid.
    pub(crate) nodes: Vec<String>,
    pub(crate) schemes: Schemes,
    /// The first this many `nodes` are from the caller. The others are from the cluster.
    pub(crate) named: usize,
    /// The addresses that [`learn_members`](Self::learn_members) has reached, and whether they
    /// are still members.
    pub(crate) learned: Option<watch::Receiver<BTreeMap<String, bool>>>,
    pub(crate) discovers_nodes: bool,
    pub(crate) leader: usize,
    pub(crate) session: Option<HeaderValue>,
    /// The id of the only cluster that may answer. Clones share it.
    pub(crate) pin: watch::Sender<Option<HeaderValue>>,
    pub(crate) token: Option<Token>,
    pub(crate) token_file: Option<PathBuf>,
    /// Whether a node of the service has answered at a route that it knows.
    pub(crate) has_reached_a_node: bool,
    /// Whether the service has ever accepted the token.
    pub(crate) was_admitted: bool,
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
    /// a proxy. Without a scheme, it means HTTP, unless the client has a [token](Self::with_token).
    /// HTTPS needs TLS 1.3, and trusts the certificate authorities (CAs) of the system.
    /// Requests to an invalid address fail with [`Failure::Address`].
    pub fn new<N: Into<String>>(nodes: impl IntoIterator<Item = N>, timeout: Duration) -> Self {
        let nodes = nodes.into_iter().map(Into::into);
        let nodes = nodes
            .map(|node: String| normalize(&node).unwrap_or_else(|_| without_credentials(&node)));
        let nodes: Vec<_> = nodes.collect();
        let pools = Pools::new(timeout);
        Self {
            env: Arc::new(pools.clone()),
            pools,
            observer: None,
            patience: None,
            startup_patience: None,
            lookup_grace: Duration::ZERO,
            lookup_patience: Duration::ZERO,
            finishes_downloads: false,
            learned: None,
            token_file: None,
            was_admitted: false,
            named: nodes.len(),
            schemes: Schemes::new(&nodes),
            nodes,
            discovers_nodes: false,
            leader: 0,
            timeout,
            session: None,
            pin: watch::Sender::default(),
            token: None,
            has_reached_a_node: false,
            was_replayed: false,
        }
    }

    /// Retries each request for the leader at one node after another, for about `total`. The
    /// timeout of [`new`](Self::new) is then for one attempt, and doubles when all nodes miss it.
    ///
    /// An attempt whose answer is arriving goes on until nothing has arrived for that timeout, or
    /// until `total` has passed. If the answer is too slow to be complete by then, a client with
    /// several nodes asks the next one.
    ///
    /// A write that may have run is repeated only if that is harmless, or if it has an
    /// [idempotency key](crate::WriteOptions::idempotency_key). The outcome covers all attempts: it
    /// is `Unknown` while any of them can still run, even if a later one was refused.
    #[must_use = "this returns the changed client"]
    pub fn with_retries(mut self, total: Duration) -> Self {
        self.patience = Some(total);
        self
    }

    /// Sends `Authorization: Bearer <token>` with each request.
    ///
    /// An address without a scheme then means HTTPS, unless its host is `localhost` or a loopback
    /// address. The token leaves the machine over plain HTTP only if [`new`](Self::new) has an
    /// address beyond loopback with `http://`, or the network is
    /// [trusted](Self::with_trusted_network). No redirect takes it from HTTPS to HTTP. A request
    /// that would break these rules fails with [`Failure::Unencrypted`].
    ///
    /// Ignores white space around the token. Fails unless the rest is printable ASCII without
    /// spaces.
    pub fn with_token(self, token: &str) -> Result<Self, CredentialsError> {
        match Token::new(token.as_bytes()) {
            Ok(token) => Ok(self.with_bearer(token)),
            Err(error) => Err(CredentialsError(error.to_string())),
        }
    }

    /// Like [`with_token`](Self::with_token), with the first token in a file. The client reads the
    /// file again whenever a node denies access.
    pub fn with_token_file(self, path: impl Into<PathBuf>) -> Result<Self, CredentialsError> {
        let path = path.into();
        let token = Token::read(&path).map_err(|error| CredentialsError(error.to_string()))?;
        let mut client = self.with_bearer(token);
        client.token_file = Some(path);
        Ok(client)
    }

    /// With [`http`](TrustedNetwork::http), something else protects the network, such as a service
    /// mesh. An address without a scheme then means HTTP, also with a [token](Self::with_token).
    /// Default: no port is trusted. The client reads no environment variable.
    #[must_use = "this returns the changed client"]
    pub fn with_trusted_network(mut self, trusted: TrustedNetwork) -> Self {
        self.schemes.is_trusted = trusted.http;
        self
    }

    /// Also trusts the certificate authorities (CAs) in this PEM text for HTTPS. Fails if it has no
    /// certificate, or a damaged one.
    pub fn with_authorities(self, pem: &[u8]) -> Result<Self, CredentialsError> {
        let trust = self.pools.trust.with_pem(pem).map_err(CredentialsError)?;
        Ok(self.trusting(trust))
    }

    /// Like [`with_authorities`](Self::with_authorities), with the text of a file. The client reads
    /// the file again for each new connection, and keeps the old CAs while the file is unusable. A
    /// second call replaces the file.
    pub fn with_authorities_file(self, path: impl Into<PathBuf>) -> Result<Self, CredentialsError> {
        let file = Authorities::unread(path.into());
        match file.reload() {
            Ok(()) => Ok(self.with_loader(file)),
            Err(TlsError::File { reason, .. }) => Err(CredentialsError(reason)),
            Err(error) => Err(CredentialsError(error.to_string())),
        }
    }

    /// Uses only the cluster with this [id](crate::api::Members::cluster_id), in place of the first
    /// that answers. Fails unless the id has 8 hexadecimal digits.
    pub fn with_cluster_id(mut self, id: &str) -> Result<Self, CredentialsError> {
        if id.len() != 8 || !id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(CredentialsError(format!(
                "{id:?} is not a cluster id of 8 hexadecimal digits. `quorate status` shows the id"
            )));
        }
        self.pin = watch::Sender::new(id.to_ascii_lowercase().try_into().ok());
        Ok(self)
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

    fn trusting(mut self, trust: Trust) -> Self {
        self.pools = self.pools.trusting(trust);
        self.env = Arc::new(self.pools.clone());
        self
    }

    /// Returns whether the file has another token now.
    pub(crate) fn reload_token(&mut self) -> bool {
        // A pipe can be read only once. A file may be empty while it is replaced.
        let file = self.token_file.as_deref().filter(|path| path.is_file());
        let new = file.and_then(|path| Token::read(path).ok());
        let new = new.filter(|new| Some(new.header()) != self.token.as_ref().map(Token::header));
        new.map(|new| self.token = Some(new)).is_some()
    }

    /// Fails if the token must not follow from one address in normal form to another.
    pub(crate) fn check_step(&self, from: &str, to: &str) -> Result<(), Failure> {
        let schemes = &self.schemes;
        match self.token {
            Some(_) => schemes.check_step(&schemes.endpoint(from), &schemes.endpoint(to)),
            None => Ok(()),
        }
    }

    /// The position of a node in the list, which may have it with or without its scheme.
    pub(crate) fn find(&self, node: &str) -> Option<usize> {
        let endpoint = self.schemes.endpoint(node);
        let mut nodes = self.nodes.iter();
        nodes.position(|known| self.schemes.endpoint(known) == endpoint)
    }

    /// The position of a node in the list. Adds the node if it is new.
    pub(crate) fn position(&mut self, node: String) -> usize {
        let known = self.find(&node);
        known.unwrap_or_else(|| {
            self.nodes.push(node);
            self.nodes.len() - 1
        })
    }
}

/// For the crate `quorate`.
#[doc(hidden)]
impl Client {
    pub fn with_bearer(mut self, token: Token) -> Self {
        self.schemes.protects_token = true;
        self.token = Some(token);
        self.token_file = None;
        self
    }

    pub fn with_loader(self, file: Arc<Authorities>) -> Self {
        let trust = self.pools.trust.with_file(file);
        self.trusting(trust)
    }

    /// The addresses keep the schemes that they have with the token.
    pub fn without_token(mut self) -> Self {
        self.token = None;
        self.token_file = None;
        self
    }

    /// A client with the same credentials and connections for other addresses in normal form.
    pub fn for_nodes(&self, nodes: &[String]) -> Self {
        Self {
            nodes: nodes.to_vec(),
            named: nodes.len(),
            leader: 0,
            learned: None,
            ..self.clone().unpinned()
        }
    }

    /// Reads the certificate authorities (CAs) of the system now, so that no request waits for a
    /// disk.
    pub fn load_authorities(&self) {
        let mut nodes = self.nodes.iter();
        if nodes.any(|node| is_https(&self.schemes.endpoint(node))) {
            // The request reports an error.
            let _ = self.pools.trust.config();
        }
    }

    /// Forgets the cluster. Earlier clones keep it.
    pub fn unpinned(mut self) -> Self {
        self.pin = watch::Sender::default();
        self
    }

    /// Like [`Env::resolve`], for an address in normal form. The results keep its scheme.
    pub fn resolve(&self, address: &str) -> Pending<'_, Vec<String>> {
        self.env.resolve(self.schemes.endpoint(address))
    }

    /// Like [`try_only_for`](Self::try_only_for), without the reason.
    pub fn only_for(&self, address: &str) -> Option<Self> {
        self.try_only_for(address).ok()
    }

    /// A client with the same credentials for one of its own addresses, or for one that the cluster
    /// has told. Fails if the address is invalid, or if the token must not go there.
    pub fn try_only_for(&self, address: &str) -> Result<Self, Failure> {
        let node = normalize(address).map_err(|detail| Failure::Address {
            node: without_credentials(address),
            detail,
        })?;
        if self.find(&node).is_none() {
            (self.nodes.iter()).try_for_each(|own| self.check_step(own, &node))?;
        }
        Ok(Self {
            nodes: vec![node],
            named: 1,
            leader: 0,
            learned: None,
            ..self.clone()
        })
    }

    /// Takes this node for the leader, and returns its position.
    pub fn turn_to(&mut self, node: String) -> usize {
        self.leader = self.position(node);
        self.leader
    }

    /// Asks the next node from now on, which knows the new leader or is it.
    pub fn leave_node(&mut self) {
        if let (Some(learned), Some(current)) = (&self.learned, self.nodes.get(self.leader)) {
            let learned = learned.borrow().clone();
            let current = current.clone();
            for (node, is_member) in learned {
                let is_current = node == current;
                let position = self.position(node);
                if !is_member && !is_current && position >= self.named {
                    self.nodes.remove(position);
                }
            }
            self.turn_to(current);
        }
        self.leader = (self.leader + 1) % self.nodes.len().max(1);
    }
}
