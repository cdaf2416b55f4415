//! What the nodes and the clients of a run share: the settings, the way from a client to a node,
//! and the records.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::MutexGuard;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::Response;
use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::body::Body as _;
use quorate_clocks::{NodeId, SplitMix64};
use quorate_raft_node::Node;
use quorate_raft_sim::Plan;
use quorate_raft_sim::real::Computer;
use quorate_sim::Fault;
use tokio::sync::{mpsc, oneshot};

use super::observations::Observations;
use crate::serve::{PeerAddresses, Replica, Routes, ServeError, ServeOptions, Settings};
use crate::sync::{Lock, lock};

pub(super) const DATA: &str = "/data";
/// A request that takes longer is answered with an error.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

pub(super) struct Cluster {
    pub(super) seed: u64,
    pub(super) founders: u64,
    /// The number of entries between two snapshots.
    pub(super) snapshot_every: u64,
    /// The longest pause of a client between two operations.
    pub(super) pause: Duration,
    /// Whether leases and the bounds of staleness must hold.
    pub(super) has_steady_clocks: bool,
    listeners: Lock<BTreeMap<NodeId, Listener>>,
    observations: Lock<Observations>,
}

/// A node that accepts requests.
#[derive(Clone)]
pub(super) struct Listener {
    pub(super) computer: Computer,
    /// `None` while it starts.
    pub(super) node: Option<Node<Replica>>,
    router: Routes,
    pub(super) orders: mpsc::UnboundedSender<Order>,
    /// Each running request has a clone.
    running: mpsc::Sender<Infallible>,
}

/// What an operator does on the computer of a node.
#[derive(Clone, Copy, Debug)]
pub(super) enum Order {
    Restart,
    HandOver,
    StartTwice,
}

/// The node accepts requests until this is dropped.
pub(super) struct Listening<'a> {
    cluster: &'a Cluster,
    id: NodeId,
}

/// An answer with its whole body, or with the pieces of a stream. The node sends the next piece
/// only after the client has taken the one before.
pub(super) type Answer = Response<(Bytes, mpsc::Receiver<Bytes>)>;

impl Cluster {
    pub(super) fn new(seed: u64, plan: &Plan) -> Self {
        let mut random = SplitMix64::new(seed.rotate_left(32));
        let unsteady = [
            Fault::ClockSteps,
            Fault::BackwardClocks,
            Fault::ClockFreezes,
        ];
        Self {
            seed,
            founders: plan.nodes,
            snapshot_every: pick(&mut random, &[4, 10, 20]),
            pause: Duration::from_millis(pick(&mut random, &[200, 400, 800])),
            has_steady_clocks: !unsteady.iter().any(|fault| plan.faults.has(*fault)),
            listeners: Lock::default(),
            observations: Lock::new(Observations::new(plan.nodes)),
        }
    }

    /// The settings of `quorate serve`, with limits so small that a short run reaches them. All
    /// nodes draw the same.
    pub(super) fn settings(&self, id: NodeId) -> Result<Settings, ServeError> {
        let random = &mut SplitMix64::new(!self.seed);
        let mut options = ServeOptions {
            election_timeout: Duration::from_millis(400),
            request_timeout: REQUEST_TIMEOUT,
            session_wait: Duration::from_millis(300),
            snapshot_every: self.snapshot_every,
            max_requests: pick(random, &[2, 100, 100]),
            ..ServeOptions::new(id.0, DATA)
        };
        options.max_data = pick(random, &[Some(400), None, None, None]);
        options.max_leases = pick(random, &[Some(1), None, None, None]);
        options.max_idempotency_keys = pick(random, &[Some(40), None, None, None]);
        options.replaces_itself = self.observations().beyond_repair == Some(id);
        if id.0 > self.founders || self.observations().has_given_seeds {
            let mut seeds = self.observations().computers.clone();
            seeds.remove(&id);
            // The last node keeps the seed with which it has joined.
            if seeds.is_empty() {
                seeds.insert(NodeId(1));
            }
            let seeds = seeds.into_iter().map(|seed| http_address(seed).to_string());
            options.join = Some(Vec::from_iter(seeds).join(","));
        } else {
            let peers = (1..=self.founders).map(NodeId).filter(|peer| *peer != id);
            let addresses = |peer| PeerAddresses {
                raft: raft_address(peer).to_string(),
                http: Some(http_address(peer).to_string()),
            };
            options.peers = peers.map(|peer| (peer, addresses(peer))).collect();
        }
        let mut settings = Settings::new(options, raft_address(id), http_address(id))?;
        settings.node.digest_every = pick(random, &[3, 16]);
        settings.node.raft.snapshot_chunk_bytes = pick(random, &[500, 4_000]);
        settings.node.raft.max_append_bytes = pick(random, &[100, 4_000]);
        settings.node.raft.window_bytes = pick(random, &[500, 1 << 20]);
        settings.log.segment_bytes = 4 << 10;
        settings.changes.kept = pick(random, &[3, 10, 1_000]);
        settings.changes.kept_bytes = pick(random, &[40, 10_000]);
        settings.changes.piece = pick(random, &[1, 3, 100]);
        settings.changes.piece_bytes = pick(random, &[1, 15, 10_000]);
        settings.changes.small_bytes = pick(random, &[0, 0, 2, 64]);
        Ok(settings)
    }

    pub(super) fn observations(&self) -> MutexGuard<'_, Observations> {
        lock(&self.observations)
    }

    pub(super) fn listen(&self, listener: Listener) -> Listening<'_> {
        let id = listener.computer.id();
        lock(&self.listeners).insert(id, listener);
        Listening { cluster: self, id }
    }

    /// `None` if the node does not accept requests.
    pub(super) fn listener(&self, id: NodeId) -> Option<Listener> {
        lock(&self.listeners).get(&id).cloned()
    }
}

impl Listening<'_> {
    /// The Raft node has started.
    pub(super) fn show(&self, node: Node<Replica>) {
        if let Some(listener) = lock(&self.cluster.listeners).get_mut(&self.id) {
            listener.node = Some(node);
        }
    }
}

impl Drop for Listening<'_> {
    fn drop(&mut self) {
        lock(&self.cluster.listeners).remove(&self.id);
    }
}

impl Listener {
    /// Also returns the orders, and a channel that closes after the listener and its last request.
    pub(super) fn new(
        computer: &Computer,
        router: Routes,
    ) -> (
        Self,
        mpsc::UnboundedReceiver<Order>,
        mpsc::Receiver<Infallible>,
    ) {
        let (orders, ordered) = mpsc::unbounded_channel();
        let (running, requests) = mpsc::channel(1);
        let listener = Self {
            computer: computer.clone(),
            node: None,
            router,
            orders,
            running,
        };
        (listener, ordered, requests)
    }

    /// Runs a request as a task of the node. Like a closed connection, dropping the result or the
    /// stream drops the request.
    pub(super) fn send(self, request: Request) -> oneshot::Receiver<Answer> {
        let (mut reply, answer) = oneshot::channel();
        let answering = (self.router)(request);
        let running = self.running;
        self.computer.spawn(async move {
            let _until_the_end = running;
            tokio::select! {
                biased;
                () = reply.closed() => {}
                response = answering => deliver(response, reply).await,
            }
        });
        answer
    }
}

async fn deliver(response: Response<Body>, reply: oneshot::Sender<Answer>) {
    let (head, mut body) = response.into_parts();
    let (pieces, stream) = mpsc::channel(1);
    let whole = match body.size_hint().exact() {
        Some(_) => next_piece(&mut body).await.unwrap_or_default(),
        None => Bytes::new(),
    };
    let _ = reply.send(Answer::from_parts(head, (whole, stream)));
    while let Ok(room) = pieces.reserve().await {
        tokio::select! {
            biased;
            () = pieces.closed() => return,
            piece = next_piece(&mut body) => match piece {
                Some(piece) => room.send(piece),
                None => return,
            },
        }
    }
}

async fn next_piece(body: &mut Body) -> Option<Bytes> {
    body.frame().await?.ok()?.into_data().ok()
}

/// No socket has these addresses.
pub(super) fn http_address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 8100 + id.0 as u16))
}

pub(super) fn node_at(http_address: &str) -> NodeId {
    let address: SocketAddr = http_address
        .parse()
        .expect("nodes tell only these addresses");
    NodeId(u64::from(address.port()) - 8100)
}

fn raft_address(id: NodeId) -> SocketAddr {
    SocketAddr::from(([127, 0, 0, 1], 7100 + id.0 as u16))
}

fn pick<T: Copy>(random: &mut SplitMix64, choices: &[T]) -> T {
    choices[random.below(choices.len() as u64) as usize]
}
