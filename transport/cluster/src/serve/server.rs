//! Starts and stops a node with its sockets.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use quorate_clocks::{Incarnation, NodeId};
use quorate_raft::seam::start::blocking;
use quorate_raft::seam::{Boxed, RaftThread, cluster_number, ipv4_fallback};
use quorate_raft_core::Message;
use quorate_raft_node::Node;
use quorate_raft_node::env::{Env, System};
use quorate_tcp::loader::Loader;
use quorate_tcp::{Certificates, TcpOptions, TcpTransport};
use quorate_transport::Transport as _;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;

use super::addresses::Advertised;
use super::connections::{self, max_connections};
use super::credentials::Credentials;
use super::https::WithHttps;
use super::join::anonymous_client;
use super::start::Decided;
use super::{
    AnyTransport, FaultSwitch, Faulty, Front, Links, Member, Replica, ServeError, ServeOptions,
    Settings, cluster_in, decide, exposure,
};

/// A running node.
pub struct Server {
    member: Member,
    raft_address: SocketAddr,
    http_address: SocketAddr,
    credentials: Arc<Credentials>,
    http: JoinHandle<()>,
}

impl Server {
    /// Starts a node. If an address is in use, or lacks the protection that
    /// [`ServeOptions::trusted_network`] describes, the data directory stays untouched.
    ///
    /// Call this on a tokio runtime with I/O and time enabled. The node answers `/healthz` before
    /// this returns, while it loads its data or waits for its cluster.
    pub async fn start(options: ServeOptions) -> Result<Self, ServeError> {
        let listen = options.listen;
        let http = options.http;
        // An unprotected port must not open even for a moment.
        options.check()?;
        exposure::check(&options, listen, http)?;
        let bind = |address: SocketAddr| {
            TcpListener::bind(address)
                .or_else(|error| TcpListener::bind(ipv4_fallback(address, &error).ok_or(error)?))
        };
        let raft = bind(listen).map_err(|source| ServeError::Listen {
            address: listen,
            source,
        })?;
        let http = bind(http).map_err(|source| ServeError::Http {
            address: http,
            source,
        })?;
        Self::start_on(options, raft, http).await
    }

    /// Like [`start`](Self::start), but uses sockets that already listen: for socket activation,
    /// and for tests in which the nodes must know each other's ports first.
    pub async fn start_on(
        options: ServeOptions,
        raft: TcpListener,
        http: TcpListener,
    ) -> Result<Self, ServeError> {
        options.check()?;
        if let Some(tls) = &options.tls {
            tls.check(options.id)
                .map_err(|source| ServeError::Tls { source })?;
        }
        let address = options.http;
        let unusable = |source| ServeError::Http { address, source };
        let http_address = http.local_addr().map_err(unusable)?;
        let http = http_listener(http).map_err(unusable)?;
        let raft_address = raft.local_addr().map_err(|source| ServeError::Listen {
            address: options.listen,
            source,
        })?;
        exposure::check(&options, raft_address, http_address)?;
        let settings = Settings::new(options, raft_address, http_address)?;
        warn_about_missing_addresses(&settings.options, &settings.own);
        let credentials = settings.credentials.clone();
        if let Some(https) = &credentials.https {
            tokio::spawn(Loader::follow(Arc::downgrade(https), drop));
        }
        let env = current_env()?;
        let front = Front::new(&settings, &env);
        let max_connections = max_connections(settings.max_connections);
        let connections = Arc::new(Semaphore::new(max_connections));
        let (stop, stopping) = watch::channel(false);
        let tls = {
            let credentials = credentials.clone();
            move || credentials.acceptor()
        };
        // Probes and other nodes get an answer while this one loads its data, or waits.
        let buffer_bytes = connections::buffer_bytes(settings.max_connections);
        let free = connections.clone();
        let clients = connections::serve(http, tls, front.routes(), free, buffer_bytes, stopping);
        let http = tokio::spawn(clients);
        let member = match start_member(settings, env, &front, raft, connections, stop).await {
            Ok(member) => member,
            Err(error) => {
                // The caller may use the port again at once.
                http.abort();
                let _ = http.await;
                return Err(error);
            }
        };
        front.hand_over(member.router());
        tracing::info!(
            id = member.node().id().0,
            incarnation = member.incarnation().0,
            raft = %raft_address,
            http = %http_address,
            max_connections,
            "ready"
        );
        Ok(Self {
            member,
            raft_address,
            http_address,
            credentials,
            http,
        })
    }

    /// The id of this node.
    pub fn id(&self) -> NodeId {
        self.node().id()
    }

    /// The address for other nodes.
    pub fn raft_address(&self) -> SocketAddr {
        self.raft_address
    }

    /// The address for clients.
    pub fn http_address(&self) -> SocketAddr {
        self.http_address
    }

    /// The certificates for other nodes. `None` without TLS.
    pub fn certificates(&self) -> Option<&Certificates> {
        self.credentials.tls.get()
    }

    /// Reads the files of all certificates and tokens again, as `quorate serve` does at SIGHUP. If
    /// a file cannot be used, this logs an error, and the node keeps the old content. Reads from
    /// disk, so it may block for a moment.
    pub fn reload(&self) {
        self.reloader()();
    }

    /// [`reload`](Self::reload) for another thread.
    pub(super) fn reloader(&self) -> impl Fn() + Clone + Send + use<> {
        let credentials = self.credentials.clone();
        move || credentials.reload()
    }

    /// The Raft node.
    pub fn node(&self) -> &Node<Replica> {
        self.member.node()
    }

    /// Waits until the node fails, or is removed from the cluster.
    pub async fn failed(&mut self) -> ServeError {
        tokio::select! {
            biased;
            error = self.member.failed() => error,
            ended = &mut self.http => ServeError::HttpFailed {
                source: match ended {
                    Ok(()) => io::Error::other("it stopped unexpectedly"),
                    Err(error) => io::Error::other(error),
                },
            },
        }
    }

    /// Transfers the leadership if this node leads, answers running requests for up to 5 s, and
    /// stops the node.
    ///
    /// Until another node leads, this one serves requests. From then on, it redirects them.
    pub async fn shutdown(mut self) -> Result<(), ServeError> {
        let requests = async {
            // It has ended already if it has failed.
            if !self.http.is_finished() {
                let _ = (&mut self.http).await;
            }
        };
        self.member.drain(requests).await;
        self.http.abort();
        self.member.stop().await
    }
}

fn warn_about_missing_addresses(options: &ServeOptions, own: &Advertised) {
    for (id, addresses) in &options.peers {
        if addresses.http.is_none() {
            tracing::warn!(
                peer = id.0,
                "the HTTP address of this peer is missing. While the peer is the leader, clients \
                 may get 503 instead of a redirect. Add the address: --peer {}={},HTTP_ADDR",
                id.0,
                addresses.raft
            );
        }
    }
    if own.raft.is_empty() && !options.peers.is_empty() {
        tracing::warn!(
            listen = %options.listen,
            "only the nodes that name this one with --peer can reach it. Before others join, set \
             --advertise HOST:PORT"
        );
    }
}

fn http_listener(listener: TcpListener) -> io::Result<tokio::net::TcpListener> {
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener)
}

fn current_env() -> Result<Arc<dyn Env>, ServeError> {
    System::current().map_err(|source| ServeError::Start { source })
}

/// Runs the start machine, and then the Raft node on the socket `raft`.
async fn start_member(
    settings: Settings,
    env: Arc<dyn Env>,
    front: &Front,
    raft: TcpListener,
    connections: Arc<Semaphore>,
    stop: watch::Sender<bool>,
) -> Result<Member, ServeError> {
    if let Err(error) = settings.credentials.read_http_ca() {
        let options = &settings.options;
        if !settings.hints.joined_through.is_empty() && cluster_in(&options.data).is_none() {
            return Err(error);
        }
        tracing::warn!(%error, "cannot ask for new addresses of the members");
    }
    let client = anonymous_client(&settings);
    // This blocks, which must not happen once the node runs.
    client.load_authorities();
    let credentials = settings.credentials.clone();
    let faults = settings.options.allow_faults.then(FaultSwitch::default);
    let find_twin = twin_finder(settings.options.clone());
    let mut decided = decide(settings, env.clone(), front, client, &find_twin).await?;
    let tcp_options = tcp_options(&mut decided, raft)?;
    let thread = RaftThread::start().map_err(|source| ServeError::Start { source })?;
    let bind = async {
        let mut transport = TcpTransport::<Message>::bind(tcp_options).await?;
        // Members connect while this one loads its state. A refusal would log wrong advice.
        transport.accept_strangers();
        Ok(transport)
    };
    let transport = thread
        .runtime()
        .spawn(bind)
        .await
        .expect("the thread waits for the node, and nothing here panics")
        .map_err(|source| ServeError::Transport { source })?;
    if let Some(certificates) = transport.certificates() {
        credentials.tls.get_or_init(|| certificates);
    }
    let start = move || {
        let member = {
            let _raft_thread = thread.runtime().enter();
            let tcp = Some(transport.stats());
            let https = credentials.https.clone();
            let transport = WithHttps { transport, https };
            let links = Links {
                tcp,
                transport: match faults.clone() {
                    Some(switch) => AnyTransport::new(Faulty::new(transport, switch)),
                    None => AnyTransport::new(transport),
                },
                faults,
                max_connections: max_connections(decided.prepared.settings.max_connections),
                connections,
                stop,
            };
            Member::start(decided, current_env()?, links)?
        };
        thread.end_with(member.node().failed());
        Ok(member)
    };
    blocking(&env, start).await
}

pub(super) fn plain_tcp_options(
    options: &ServeOptions,
    peers: BTreeMap<NodeId, String>,
) -> TcpOptions {
    let cluster = cluster_number(&options.cluster);
    let mut tcp = TcpOptions::new(options.id, cluster, options.listen, peers);
    tcp.tls.clone_from(&options.tls);
    tcp.trusted_network = options.trusted_network.raft;
    tcp
}

fn tcp_options(decided: &mut Decided, listener: TcpListener) -> Result<TcpOptions, ServeError> {
    let prepared = &mut decided.prepared;
    let options = &prepared.settings.options;
    let record = prepared
        .log
        .disk_record()
        .map_err(|source| ServeError::Begin {
            dir: prepared.log.directory(),
            source,
        })?;
    let named = options.peers.iter();
    let named = named.map(|(id, addresses)| (*id, addresses.raft.clone()));
    let peers = decided.joined.clone().into_iter().chain(named).collect();
    let mut tcp = plain_tcp_options(options, peers);
    tcp.listener = Some(listener);
    // With equal incarnations, a node of another cluster with the same id would keep replacing the
    // connections of this one. The low bits also tell a copy of this disk.
    tcp.incarnation =
        Incarnation(prepared.identity.incarnation.0 << 32 | u64::from(record.disk.0 as u32));
    tcp.seed = prepared.settings.node.seed;
    Ok(tcp)
}

fn twin_finder(options: ServeOptions) -> impl Fn(String) -> Boxed<'static, Option<u32>> {
    move |address| {
        let tcp = plain_tcp_options(&options, BTreeMap::new());
        Box::pin(async move { Some(tcp.twin_at(&address).await?.0 as u32) })
    }
}
