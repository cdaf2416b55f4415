//! Starts and stops a node with its sockets.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::sync::Arc;

use quorate_clocks::{Incarnation, NodeId};
use quorate_raft::seam::{RaftThread, cluster_number};
use quorate_raft_core::{Membership, Message};
use quorate_raft_node::Node;
use quorate_raft_node::env::System;
use quorate_tcp::loader::Loader;
use quorate_tcp::{Certificates, TcpOptions, TcpTransport};
use tokio::task::JoinHandle;

use super::addresses::Advertised;
use super::connections::{self, max_connections};
use super::credentials::Credentials;
use super::join::{anonymous_client, join, join_again};
use super::search::{cluster_exists, follow_moves, refuse_second_cluster};
use super::start::{Prepared, recorded_contact};
use super::{
    AnyTransport, FaultSwitch, Faulty, Links, Member, MemberOptions, Replica, ServeError,
    ServeOptions, Settings,
};
use crate::client::Client;

/// A running node.
pub struct Server {
    member: Member,
    raft_address: SocketAddr,
    http_address: SocketAddr,
    credentials: Arc<Credentials>,
    http: JoinHandle<()>,
}

impl Server {
    /// Starts a node. If an address is in use, the data directory stays untouched.
    ///
    /// Call this on a tokio runtime with I/O and time enabled.
    pub async fn start(options: impl Into<MemberOptions>) -> Result<Self, ServeError> {
        let options = options.into();
        let (listen, http) = (options.serve.listen, options.serve.http);
        let raft = TcpListener::bind(listen).map_err(|source| ServeError::Listen {
            address: listen,
            source,
        })?;
        let http = TcpListener::bind(http).map_err(|source| ServeError::Http {
            address: http,
            source,
        })?;
        Self::start_on(options, raft, http).await
    }

    /// Like [`start`](Self::start), but uses sockets that already listen: for socket activation,
    /// and for tests in which the nodes must know each other's ports first.
    pub async fn start_on(
        options: impl Into<MemberOptions>,
        raft: TcpListener,
        http: TcpListener,
    ) -> Result<Self, ServeError> {
        let options = options.into();
        options.check()?;
        if let Some(tls) = &options.serve.tls {
            tls.check(options.serve.id)
                .map_err(|source| ServeError::Tls { source })?;
        }
        let address = options.serve.http;
        let unusable = |source| ServeError::Http { address, source };
        let http_address = http.local_addr().map_err(unusable)?;
        let listener = || http_listener(&http).map_err(unusable);
        let http = listener()?;
        let raft_address = raft.local_addr().map_err(|source| ServeError::Listen {
            address: options.serve.listen,
            source,
        })?;
        let mut settings = Settings::new(options, raft_address, http_address)?;
        warn_about_missing_addresses(&settings.options, &settings.own);
        warn_about_missing_tls(&settings.options);
        let credentials = settings.credentials.clone();
        if let Some(exposure) = credentials.exposure(http_address) {
            tracing::warn!("{exposure}");
        }
        if let Some(https) = &credentials.https {
            tokio::spawn(Loader::follow(Arc::downgrade(https), drop));
        }
        let current_env = || System::current().map_err(|source| ServeError::Start { source });
        let env = current_env()?;
        let mut joined = BTreeMap::new();
        let request = settings.request_to_join(&*env)?;
        if let Some(request) = &request
            && (settings.options.peers.is_empty() || cluster_exists(&settings, listener()?).await?)
        {
            joined = join(&settings, request).await?;
            settings.node.raft.founders = Membership::default();
        }
        let faults = settings.options.allow_faults.then(FaultSwitch::default);
        let mut prepared = match settings.clone().open(env.clone()) {
            Ok(prepared) => prepared,
            Err(error) => {
                let request = settings.request_to_replace(&*env, error)?;
                joined = join(&settings, &request).await?;
                settings.clone().open_empty(env)?
            }
        };
        if request.is_none()
            && joined.is_empty()
            && prepared.may_still_join()
            && (settings.options.peers.is_empty() || cluster_exists(&settings, listener()?).await?)
        {
            let founders = prepared
                .log
                .founders(settings.options.id, &Membership::default());
            let has_joined = founders.is_ok_and(|it| it.members().is_empty());
            joined = join_again(&settings, has_joined && settings.options.peers.is_empty()).await;
        }
        if joined.is_empty() {
            refuse_second_cluster(&mut prepared).await?;
        }
        let incarnation = prepared.identity.incarnation;
        let tcp_options = tcp_options(&mut prepared, joined, raft)?;
        refuse_copy(&prepared, &tcp_options).await?;
        // This reads files, which must not happen once the node runs.
        let anonymous = anonymous_client(&settings).inspect(Client::load_authorities);
        let thread = RaftThread::start().map_err(|source| ServeError::Start { source })?;
        let transport = thread
            .runtime()
            .spawn(TcpTransport::<Message>::bind(tcp_options))
            .await
            .expect("the thread waits for the node, and nothing here panics")
            .map_err(|source| ServeError::Transport { source })?;
        if let Some(certificates) = transport.certificates() {
            credentials.tls.get_or_init(|| certificates);
        }
        let max_connections = max_connections();
        let member = {
            let _raft_thread = thread.runtime().enter();
            let links = Links {
                tcp: Some(transport.stats()),
                transport: match faults.clone() {
                    Some(switch) => AnyTransport::new(Faulty::new(transport, switch)),
                    None => AnyTransport::new(transport),
                },
                faults,
                max_connections,
                // An unusable --http-ca is only a warning for a node that need not join.
                client: anonymous.as_ref().map_or_else(
                    |_| Client::new([""; 0], settings.options.request_timeout),
                    Client::clone,
                ),
            };
            Member::start(prepared, current_env()?, links)?
        };
        thread.end_with(member.node().failed());
        let moves = follow_moves(settings, anonymous, member.node().clone());
        let mut stopping = member.stopping();
        tokio::spawn(async move {
            tokio::select! {
                _ = stopping.changed() => {}
                () = moves => {}
            }
        });
        let tls = {
            let credentials = credentials.clone();
            move || credentials.acceptor()
        };
        let (router, free) = (member.router(), member.connections());
        let clients = connections::serve(http, tls, router, free, member.stopping());
        let http = tokio::spawn(clients);
        tracing::info!(
            id = member.node().id().0,
            incarnation = incarnation.0,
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
                "the HTTP address of this peer is missing. While the peer is the leader, clients may get 503 instead of a \
                 redirect. Add the address: --peer {}={},HTTP_ADDR",
                id.0,
                addresses.raft
            );
        }
    }
    if own.raft.is_empty() && !options.peers.is_empty() {
        tracing::warn!(
            listen = %options.listen,
            "only the nodes that name this one with --peer can reach it. Before others join, set --advertise HOST:PORT"
        );
    }
}

fn warn_about_missing_tls(options: &ServeOptions) {
    if options.tls.is_none() && !options.listen.ip().is_loopback() {
        tracing::warn!(
            listen = %options.listen,
            "connections between nodes are not encrypted or authenticated. Use --tls-cert on all nodes, or let only \
             the nodes reach this address"
        );
    }
}

fn http_listener(listener: &TcpListener) -> io::Result<tokio::net::TcpListener> {
    listener.set_nonblocking(true)?;
    tokio::net::TcpListener::from_std(listener.try_clone()?)
}

/// `joined` has the addresses of the members of the cluster that this node has just joined.
fn tcp_options(
    prepared: &mut Prepared,
    joined: BTreeMap<NodeId, String>,
    listener: TcpListener,
) -> Result<TcpOptions, ServeError> {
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
    let peers = joined.into_iter().chain(named).collect();
    let cluster = cluster_number(&options.cluster);
    let mut tcp = TcpOptions::new(options.id, cluster, options.listen, peers);
    tcp.listener = Some(listener);
    // With equal incarnations, a node of another cluster with the same id would keep replacing the
    // connections of this one.
    tcp.incarnation =
        Incarnation(prepared.identity.incarnation.0 << 32 | u64::from(record.disk.0 as u32));
    tcp.seed = prepared.settings.node.seed;
    tcp.tls = options.tls.clone();
    Ok(tcp)
}

/// Fails if this node has a new address, and a node with the same disk still runs at the old one.
async fn refuse_copy(prepared: &Prepared, tcp: &TcpOptions) -> Result<(), ServeError> {
    let Settings { options, own, .. } = &prepared.settings;
    let recorded = recorded_contact(&prepared.opened, options.id).map(|contact| &contact.address);
    let has_same_disk = |twin: Incarnation| twin.0 as u32 == tcp.incarnation.0 as u32;
    if let Some(address) = recorded.filter(|address| **address != own.raft)
        && tcp.twin_at(address).await.is_some_and(has_same_disk)
    {
        return Err(ServeError::Copy {
            id: options.id,
            data: options.data.clone(),
            original: address.clone(),
        });
    }
    Ok(())
}
