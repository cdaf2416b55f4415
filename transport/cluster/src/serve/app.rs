//! What all request handlers share.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, header};
use bytes::Bytes;
use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_consistency::session::Session;
use quorate_raft::seam::start::Desk;
use quorate_raft_core::ClusterId;
use quorate_raft_node::env::Env;
use quorate_raft_node::{Applied, Index, Node, NodeStatus, ProposeFailed, ReadAt, ReadLevel, Term};
use quorate_tcp::TcpStats;
use tokio::sync::{Mutex, OnceCell, Semaphore, watch};

use super::addresses::{Addresses, Hints};
use super::changes::Archive;
use super::credentials::Credentials;
use super::faults::FaultSwitch;
use super::latencies::Latencies;
use super::options::WantedLimits;
use super::permits::{Permit, Permits, RunningKeys};
use super::unsent::Unsent;
use super::{Failure, Replica};
use crate::api::{Faults, Problem, ProblemKind, header as names};
use crate::client::Client;
use crate::service::{Answer, Command, Limits, Operation, Service, Sizes, StampClock};
use crate::sync::Lock;

/// The only shard in session tokens: the cluster is one Raft group.
pub(super) const SHARD: u64 = 0;
/// Maximum length of a session token in an answer. Many servers and proxies accept only 8 KiB of
/// headers.
const MAX_TOKEN_BYTES: usize = 4 << 10;
/// How long [`App::read_local`] waits on a node that stalls.
const STALLED_WAIT: Duration = Duration::from_millis(250);

pub(super) struct App {
    pub(super) id: NodeId,
    pub(super) id_header: HeaderValue,
    /// The last id of the cluster, with its text.
    pub(super) cluster_header: Lock<Option<(ClusterId, HeaderValue)>>,
    pub(super) incarnation: Incarnation,
    pub(super) cluster: String,
    pub(super) node: Node<Replica>,
    /// The status of `node`, for a look without a copy.
    pub(super) statuses: watch::Receiver<NodeStatus>,
    /// The last answer of the state machine. It is shown while the state machine is stuck.
    pub(super) usage: Lock<Usage>,
    pub(super) log_clock: Arc<StampClock>,
    /// The only way to clocks, timers and tasks, so that a simulation can replace them.
    pub(super) env: Arc<dyn Env>,
    pub(super) addresses: Addresses,
    pub(super) hints: Hints,
    pub(super) desk: Arc<Desk>,
    pub(super) credentials: Arc<Credentials>,
    /// For calls to other nodes. It has no token.
    pub(super) client: Client,
    /// Whether the node is shutting down.
    pub(super) is_stopping: AtomicBool,
    /// Is true when the last requests should end.
    pub(super) stopping: watch::Receiver<bool>,
    pub(super) running_keys: RunningKeys,
    pub(super) request_timeout: Duration,
    pub(super) election_timeout: Duration,
    pub(super) session_wait: Duration,
    /// `None` without `--allow-faults`.
    pub(super) faults: Option<FaultSwitch>,
    pub(super) latencies: Latencies,
    pub(super) tcp: Option<TcpStats>,
    /// Limits the open reads and writes. The requests of operators need no permit.
    pub(super) requests: Permits,
    /// Limits the bytes of bodies that are still arriving. A slow client takes only room for what
    /// it has sent.
    pub(super) bodies: Permits,
    pub(super) unsent: Unsent,
    pub(super) changes: Archive,
    /// The revision that this node had applied at the last check for watchers. It can be beyond the
    /// last change of a key. Watchers are notified only if the state is too old.
    pub(super) checked: watch::Sender<u64>,
    pub(super) watchers: Arc<Semaphore>,
    pub(super) max_watchers: usize,
    /// Limits the connections of clients.
    pub(super) connections: Arc<Semaphore>,
    pub(super) max_connections: usize,
    pub(super) page: Mutex<Option<CachedPage>>,
    pub(super) wanted_limits: WantedLimits,
    /// Allows one backup at a time.
    pub(super) backup: Arc<Semaphore>,
    /// Whether each other member restored the newest version of backups when it last answered.
    pub(super) upgraded: Lock<BTreeMap<NodeId, bool>>,
    /// Is set when [`start_tokens`](Self::start_tokens) has succeeded.
    pub(super) tokens_started: OnceCell<()>,
}

/// How much the state holds at an index, and may hold.
#[derive(Clone, Copy, Default)]
pub(super) struct Usage {
    pub(super) applied: Index,
    pub(super) sizes: Sizes,
    pub(super) limits: Limits,
    pub(super) waiters: u64,
}

/// The last answer to `GET /v1/live`.
pub(super) struct CachedPage {
    pub(super) made: Instant,
    /// The faults in the cached answer. A change of them invalidates the cache, so that the page
    /// shows it at once.
    pub(super) faults: Option<Faults>,
    pub(super) body: Bytes,
}

impl App {
    /// Unlike `Node::status`, this is current. Fails if the Raft node has stopped.
    pub(super) async fn fresh_status(&self) -> Result<NodeStatus, Failure> {
        self.node
            .fresh_status()
            .await
            .map_err(|_| Failure::stopped())
    }

    /// Starts a read or write. Call this when the whole request has arrived, so that a slow client
    /// does not keep a permit.
    pub(super) fn admit(&self) -> Result<Permit<'_>, Failure> {
        self.requests.take().ok_or_else(|| {
            let max = self.requests.max();
            Failure::new(
                ProblemKind::Overloaded,
                format!("this node is already working on {max} requests, the limit. Retry later"),
            )
        })
    }

    /// Reads the state of this node, with its index. Gives up soon on a node that stalls, so that
    /// the node can still report the stall.
    pub(super) async fn read_local<R: Send + 'static>(
        &self,
        view: impl FnOnce(&Service, Index) -> R + Send + 'static,
    ) -> Result<R, Failure> {
        let view = |replica: &Replica, at: ReadAt| view(replica.service(), at.applied);
        let mut statuses = self.statuses.clone();
        let stalled = async {
            drop(statuses.wait_for(|node| node.stall.is_some()).await);
            self.env.sleep(STALLED_WAIT).await;
        };
        let stuck = "the state machine of this node does not answer. Use another node";
        tokio::select! {
            biased;
            read = self.node.read(ReadLevel::Local, view) => read.map_err(|failed| Failure::from_read(&failed)),
            () = stalled => Err(Failure::new(ProblemKind::NotReady, stuck)),
        }
    }

    /// Stamps a command, and proposes it in `term` only. In a later term, the stamp could end
    /// leases early.
    pub(super) fn propose(
        &self,
        term: Term,
        operation: Operation,
        idempotency_key: Option<String>,
    ) -> impl Future<Output = Result<Applied<Answer>, ProposeFailed>> + use<> {
        let command = Command {
            stamp: self.log_clock.stamp_by(term.0, || self.env.now()),
            idempotency_key,
            operation,
        };
        self.node.propose_in_term(term, command.encode())
    }

    /// The error if [`bodies`](Self::bodies) has no room.
    pub(super) fn too_many_bodies(&self) -> Failure {
        let max = self.bodies.max();
        Failure::new(
            ProblemKind::Overloaded,
            format!(
                "this node already holds {max} bytes of incomplete request bodies, the limit. \
                 Retry later, or raise --max-uploads"
            ),
        )
    }

    /// The answer of a leader whose cluster is paused.
    pub(super) fn pause(&self) -> Option<Failure> {
        let status = self.statuses.borrow();
        let NodeId(by) = status.raft.paused_by?;
        let otherwise = if status.raft.membership.contains(NodeId(by)) {
            format!("stop node {by}, or run: quorate members remove {by}")
        } else {
            "stop the nodes of the other cluster".to_owned()
        };
        let detail = format!(
            "this cluster is paused, because node {by} belongs to another cluster. If the data is \
             there, stop the nodes of this cluster, and check their volumes. Otherwise {otherwise}"
        );
        Some(Failure::new(ProblemKind::NotReady, detail))
    }

    /// Redirects the client to the leader, or asks it to retry if no leader is known.
    pub(super) fn redirect(&self, leader: Option<NodeId>, uri: &Uri) -> Failure {
        let Some(leader) = leader.filter(|leader| *leader != self.id) else {
            let unknown = || {
                let why = self.desk.absent_founders();
                let why = why.as_deref().unwrap_or("no leader is known. Retry later");
                Failure::new(ProblemKind::NoLeader, why)
            };
            return self.pause().unwrap_or_else(unknown);
        };
        let path = uri.path_and_query().map_or("/", |path| path.as_str());
        let members = self.node.status().raft.membership;
        if self.addresses.is_stranger(&members, leader) {
            let detail = format!(
                "node {} is the leader, but this node has not received its address yet. Retry \
                 later",
                leader.0
            );
            return Failure::new(ProblemKind::NoLeader, detail);
        }
        let url = self.addresses.url(&members, leader);
        // The client would send its token and its data unencrypted.
        let is_downgrade = |url: &String| self.addresses.is_https && url.starts_with("http://");
        let location = url.as_ref().filter(|url| !is_downgrade(url));
        // A path can have UTF-8, which a header takes only as bytes.
        let location = location.map(|url| format!("{url}{path}").into_bytes());
        let location = location.and_then(|bytes| HeaderValue::try_from(bytes).ok());
        let (kind, detail) = if location.is_some() {
            (
                ProblemKind::NotLeader,
                format!(
                    "node {} is the leader. Send the request to the address in the Location header",
                    leader.0
                ),
            )
        } else if let Some(url) = url.filter(is_downgrade) {
            (
                ProblemKind::LeaderAddressUnknown,
                format!(
                    "node {0} is the leader, but its address {url} has no HTTPS. Restart node {0} \
                     with --http-cert",
                    leader.0
                ),
            )
        } else {
            (
                ProblemKind::LeaderAddressUnknown,
                format!(
                    "node {0} is the leader, but this node does not know its HTTP address. Send \
                     the request to node {0}, or restart node {0} with --advertise-http HOST:PORT",
                    leader.0
                ),
            )
        };
        let mut problem = Problem::new(kind, detail);
        problem.leader = Some(leader.0);
        let failure = Failure::of(problem);
        match location {
            Some(location) => failure.with(header::LOCATION, location),
            None => failure,
        }
    }
}

/// Tells the client what its session has seen.
pub(super) fn set_session(headers: &mut HeaderMap, session: Session) {
    let mut token = session.into_token();
    let mut text = token.to_string();
    // This cluster needs a few bytes of the token. The rest is what the client has seen of other
    // services.
    if text.len() > MAX_TOKEN_BYTES {
        let _ = token.fit_text(MAX_TOKEN_BYTES);
        text = token.to_string();
    }
    // A token is always visible ASCII.
    if let Ok(token) = HeaderValue::try_from(text) {
        headers.insert(
            const { HeaderName::from_static(names::SESSION_TOKEN) },
            token,
        );
    }
}
