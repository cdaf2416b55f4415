//! A running node without its sockets: the Raft node, the routes and the background tasks.

use std::future::pending;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use quorate_clocks::Incarnation;
use quorate_raft::seam::handle::{hand_over, removed};
use quorate_raft::seam::start::Gate;
use quorate_raft::seam::steps::promote_learners;
use quorate_raft_core::{Membership, Message, Rejection};
use quorate_raft_log::SnapshotWriter;
use quorate_raft_node::env::Env;
use quorate_raft_node::{Fault, Node};
use quorate_tcp::TcpStats;
use quorate_transport::wrap::AnyTransport;
use tokio::sync::{Semaphore, watch};

use super::addresses::Addresses;
use super::app::App;
use super::backup::track_versions;
use super::changes::Archive;
use super::connections::Routes;
use super::directory::Prepared;
use super::permits::Permits;
use super::router::router;
use super::start::{Decided, Follower};
use super::unsent::Unsent;
use super::watch::check_age;
use super::write::tick;
use super::{FaultSwitch, LOG_DIRECTORY, Replica, ServeError};
use crate::api::MAX_VALUE_BYTES;
use crate::service::StampClock;

/// How long running requests may take to finish when the node stops.
const GRACE: Duration = Duration::from_secs(5);

/// What connects a node to the other nodes and to its clients.
pub(crate) struct Links {
    pub(crate) transport: AnyTransport<Message>,
    /// `None` if the transport is not TCP.
    pub(crate) tcp: Option<TcpStats>,
    /// `None` without `--allow-faults`.
    pub(crate) faults: Option<FaultSwitch>,
    /// Maximum number of connections of clients.
    pub(crate) max_connections: usize,
    /// Has a permit for each further client that may connect.
    pub(crate) connections: Arc<Semaphore>,
    /// Becomes true when the node must accept no more requests.
    pub(crate) stop: watch::Sender<bool>,
}

/// A running node. Its background tasks end when it is dropped.
pub(crate) struct Member {
    app: Arc<App>,
    data: PathBuf,
    stop: watch::Sender<bool>,
    /// Keeps the directory locked after a fault of the Raft node, for the files of the watches.
    _lock: SnapshotWriter,
}

impl Member {
    /// The Raft node runs in `node_env`, which must have the same files as the `Env` of `decided`.
    /// Blocks until the state is restored.
    pub(crate) fn start(
        decided: Decided,
        node_env: Arc<dyn Env>,
        links: Links,
    ) -> Result<Self, ServeError> {
        let Prepared {
            env,
            settings,
            log,
            opened,
            identity,
        } = decided.prepared;
        let gate = Gate::new(!decided.role.is_gated);
        let log_clock = Arc::new(StampClock::default());
        let replica = Replica::with_limits(log_clock.clone(), settings.changes);
        let changes = Archive::new(
            replica.shared_changes(),
            env.clone(),
            &settings.options.data,
        );
        let lock = log.snapshot_writer();
        let node = Node::start_in(
            node_env,
            settings.node.clone(),
            log,
            opened,
            gate.around(links.transport),
            replica,
        )
        .map_err(|source| ServeError::Start { source })?;
        decided.desk.watch(node.subscribe());
        let follower = Follower {
            settings: settings.clone(),
            env: env.clone(),
            node: node.clone(),
            gate,
            desk: decided.desk.clone(),
            peers: decided.peers,
        };
        let options = settings.options;
        for (id, peer) in &options.peers {
            node.suggest_address(*id, peer.raft.clone());
        }
        // The other connections are for requests.
        let max_watchers = links.max_connections / 4;
        let app = Arc::new(App {
            id: options.id,
            id_header: options.id.0.into(),
            cluster_header: Default::default(),
            incarnation: identity.incarnation,
            cluster: options.cluster,
            statuses: node.subscribe(),
            node,
            log_clock,
            env,
            addresses: Addresses {
                id: options.id,
                own: settings.own,
                peers: options.peers,
                is_https: settings.credentials.https.is_some(),
            },
            hints: settings.hints,
            desk: decided.desk,
            credentials: settings.credentials,
            client: follower.peers.anonymous.clone(),
            is_stopping: AtomicBool::new(false),
            stopping: links.stop.subscribe(),
            running_keys: Default::default(),
            request_timeout: options.request_timeout,
            election_timeout: options.election_timeout,
            session_wait: options.session_wait,
            faults: links.faults,
            latencies: Default::default(),
            tcp: links.tcp,
            requests: Permits::new(options.max_requests),
            bodies: Permits::new(options.max_bodies.saturating_mul(MAX_VALUE_BYTES)),
            unsent: Unsent::new(),
            changes,
            checked: Default::default(),
            wanted_limits: settings.wanted_limits,
            backup: Arc::new(Semaphore::new(1)),
            upgraded: Default::default(),
            tokens_started: Default::default(),
            watchers: Arc::new(Semaphore::new(max_watchers)),
            max_watchers,
            connections: links.connections,
            max_connections: links.max_connections,
            usage: Default::default(),
            page: Default::default(),
        });
        let work = Box::pin(work_until_stop(app.clone(), follower));
        app.env.spawn(app.node.supervise(work));
        let data = options.data;
        Ok(Self {
            app,
            data,
            stop: links.stop,
            _lock: lock,
        })
    }

    pub(crate) fn node(&self) -> &Node<Replica> {
        &self.app.node
    }

    pub(super) fn incarnation(&self) -> Incarnation {
        self.app.incarnation
    }

    /// Answers the requests of clients.
    pub(crate) fn router(&self) -> Routes {
        router(self.app.clone())
    }

    /// Waits until the node fails, is removed from the cluster, or was given up by a recovery.
    pub(crate) async fn failed(&self) -> ServeError {
        tokio::select! {
            biased;
            fault = self.app.node.failed() => match fault {
                _ if self.app.desk.is_superseded() => ServeError::Superseded {
                    data: self.data.clone(),
                },
                Some(source) => self.fault(source),
                None => pending().await,
            },
            () = removed(&self.app.node) => self.fault(Fault::Rejected(Rejection::Removed { by: self.app.id })),
        }
    }

    /// The first step of a shutdown: transfers the leadership, sets [`Links::stop`],
    /// and waits up to 5 s for `requests`, the end of the running requests.
    pub(crate) async fn drain(&self, requests: impl Future) {
        self.app.is_stopping.store(true, Ordering::Release);
        hand_over(&self.app.node).await;
        let _ = self.stop.send(true);
        if self.app.env.timeout(GRACE, requests).await.is_err() {
            tracing::warn!(
                grace_ms = GRACE.as_millis() as u64,
                "some requests did not finish in time. Their clients get no answer"
            );
        }
    }

    /// The second step of a shutdown: stops the Raft node, and unlocks the data directory.
    pub(crate) async fn stop(self) -> Result<(), ServeError> {
        // The next owner of the data directory uses the same file names.
        self.app.changes.wait_for_files().await;
        let stopped = self.app.node.shutdown().await;
        stopped.map_err(|source| self.fault(source))
    }

    fn fault(&self, source: Fault) -> ServeError {
        match source {
            Fault::Rejected(source) => ServeError::Rejected {
                id: self.app.id,
                data: self.data.clone(),
                source,
            },
            source => ServeError::Failed { source },
        }
    }
}

async fn work_until_stop(app: Arc<App>, follower: Follower) {
    let follow = async {
        follower.run().await;
        pending().await
    };
    let stop_if_superseded = async {
        let log = follower.settings.options.data.join(LOG_DIRECTORY);
        let addresses_of = |members: &Membership, id| app.addresses.for_cards(members, id);
        let peers = &follower.peers;
        app.desk.await_successor(peers, &log, &addresses_of).await;
        // `Member::failed` reports the cause.
        let _ = app.node.shutdown().await;
    };
    let mut stopping = app.stopping.clone();
    tokio::select! {
        biased;
        // It fails if the member was dropped, which is a stop, too.
        _ = stopping.wait_for(|stop| *stop) => {}
        () = tick(&app) => {}
        () = check_age(&app) => {}
        () = track_versions(&app) => {}
        () = app.changes.maintain() => {}
        () = promote_learners(&app.node) => {}
        () = follow => {}
        () = stop_if_superseded => {}
    }
}
