//! The port of a member or a host.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Incarnation;
use quorate_raft_log::files::{FileSystem, Kind};
use quorate_raft_node::StartError;
use quorate_raft_node::env::{Env, System};
use quorate_tcp::{TcpCalls, TcpOptions, TcpTransport};
use quorate_transport::Transport as _;
use quorate_transport::Wire;
use tokio::net::{TcpListener, lookup_host};
use tokio::runtime::Handle;

use crate::address::{cluster_number, ipv4_fallback};
use crate::backup::blocking;
use crate::calls::{self, Link};
use crate::raft_thread::RaftThread;
use crate::{Error, Settings, standby};

/// A transport that listens, on a thread of its own.
pub(crate) struct Port<M> {
    pub(crate) thread: RaftThread,
    /// The node's environment, which spawns its tasks on that thread.
    pub(crate) node_env: Arc<dyn Env>,
    pub(crate) transport: TcpTransport<M>,
    pub(crate) calls: TcpCalls,
    /// Spawns its tasks on the caller's runtime.
    pub(crate) link: Link,
}

/// Changes nothing on disk.
pub(crate) async fn bind<M: Wire + Send + 'static>(
    settings: &mut Settings,
) -> Result<Port<M>, Error> {
    let runtime = Handle::try_current().map_err(|_| Error::of_start(StartError::NoRuntime))?;
    let env = standby::env(Some(runtime));
    await_unlock(&settings.data, &env).await;
    let cluster = cluster_number(&settings.cluster);
    let unused = (Ipv4Addr::UNSPECIFIED, 0).into();
    let mut options = TcpOptions::new(settings.id, cluster, unused, BTreeMap::new());
    options.max_client_connections = settings.max_client_connections;
    options.connections.clone_from(&settings.connections);
    #[cfg(feature = "tls-no-provider")]
    options.tls.clone_from(&settings.tls);
    options.trusted_network = settings.trusted_network;
    if settings.connections.is_none() {
        options.listener = Some(open_port(settings, &options, &env).await?);
    }
    settings.address()?;
    options.peers.clone_from(&settings.founders);
    // The incarnation grows with each start, so that the peers drop the connections of the previous
    // one at once.
    options.incarnation = Incarnation(env.wall().as_nanos());

    let thread = RaftThread::start().map_err(Error::of_start)?;
    let bound = thread.runtime().spawn(async {
        let transport = TcpTransport::bind(options).await;
        let mut transport = transport.map_err(|error| Error::Start(error.to_string()))?;
        // Members connect while this one loads its state. A refusal would log wrong advice.
        transport.accept_strangers();
        Ok((transport, System::current().map_err(Error::of_start)?))
    });
    let bound: Result<_, Error> = bound
        .await
        .map_err(|error| Error::Start(error.to_string()))?;
    let (transport, node_env) = bound?;
    let calls = transport.calls();
    let link = Link {
        env,
        calls: calls::shared(calls.clone(), settings.connections.as_ref()),
        group: None,
        timeout: settings.timeout,
    };
    Ok(Port {
        thread,
        node_env,
        transport,
        calls,
        link,
    })
}

/// Listens if `options` protect the port. Replaces the port 0 in this member's own addresses.
#[allow(clippy::disallowed_types, reason = "the port moves to the Raft thread")]
async fn open_port(
    settings: &mut Settings,
    options: &TcpOptions,
    env: &Arc<dyn Env>,
) -> Result<std::net::TcpListener, Error> {
    if !settings.listen.ends_with(":0") {
        settings.address()?;
    }
    let listen = &settings.listen.clone();
    let failed = |error| Error::Start(format!("cannot listen on {listen}: {error}"));
    // The name is looked up once, so the socket gets one of the addresses that were checked.
    let addresses = Vec::from_iter(lookup_host(listen).await.map_err(failed)?);
    let is_unprotected = |address: &&SocketAddr| options.check_port(**address).is_err();
    if let Some(&address) = addresses.iter().find(is_unprotected) {
        return Err(unprotected(address));
    }
    let mut bound = listen_on(&addresses, env).await;
    if let (Ok(address), Err(error)) = (listen.parse(), &bound)
        && let Some(fallback) = ipv4_fallback(address, error)
    {
        bound = listen_on(&[fallback], env).await;
    }
    let listener = bound.map_err(failed)?;
    let local = listener.local_addr().map_err(failed)?;
    let own = settings.founders.get_mut(&settings.id);
    for address in [Some(&mut settings.listen), settings.advertise.as_mut(), own]
        .into_iter()
        .flatten()
    {
        if let Some(host) = address.strip_suffix(":0") {
            *address = format!("{host}:{}", local.port());
        }
    }
    listener.into_std().map_err(failed)
}

/// The transport's refusal, in the terms of [`Settings`].
fn unprotected(address: SocketAddr) -> Error {
    let set = if cfg!(feature = "tls-no-provider") {
        "Set"
    } else {
        "Enable the feature `tls` of quorate-raft, and set"
    };
    Error::Start(format!(
        "refusing to listen on {address} without TLS, because anybody who reaches the port could \
         read and change the state. {set} `tls` (QUORATE_TLS_*) to certificates from `quorate \
         certs`. If something else protects the port, such as a service mesh, or if the cluster \
         already runs without TLS, set `trusted_network` (QUORATE_TRUSTED_NETWORK=raft) instead"
    ))
}

/// Waits up to 5 s while the directory is locked. A member that was dropped, or whose start was
/// cancelled, unlocks it only when its threads have ended. Opening the log reports any error.
async fn await_unlock(data: &Path, env: &Arc<dyn Env>) {
    fn is_locked(files: &dyn FileSystem, lock: &Path) -> bool {
        files.kind(lock).is_ok_and(|it| it == Some(Kind::File))
            && (files.lock(lock)).is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }
    for _ in 0..100 {
        let files = Arc::clone(env.files());
        let lock = data.join("lock");
        if !blocking(env, move || is_locked(&*files, &lock)).await {
            return;
        }
        env.sleep(Duration::from_millis(50)).await;
    }
}

/// Retries for a second. After a start has failed, its thread closes the port a moment later.
async fn listen_on(addresses: &[SocketAddr], env: &Arc<dyn Env>) -> io::Result<TcpListener> {
    for _ in 0..20 {
        match TcpListener::bind(addresses).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            bound => return bound,
        }
        env.sleep(Duration::from_millis(50)).await;
    }
    TcpListener::bind(addresses).await
}
