//! The port of a member or a host.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::Incarnation;
use quorate_raft_node::env::{Env, System};
use quorate_tcp::{TcpCalls, TcpOptions, TcpTransport};
use quorate_transport::Transport as _;
use quorate_transport::Wire;
use tokio::net::TcpListener;

use crate::address::cluster_number;
use crate::calls::Link;
use crate::raft_thread::RaftThread;
use crate::{Error, Settings};

/// A transport that listens, on a thread of its own.
pub(crate) struct Port<M> {
    pub(crate) thread: RaftThread,
    /// The node's environment, which spawns its tasks on that thread.
    pub(crate) node_env: Arc<dyn Env>,
    pub(crate) transport: TcpTransport<M>,
    pub(crate) calls: TcpCalls,
    /// Uses the caller's runtime.
    pub(crate) link: Link,
}

/// Replaces the port 0 in the own addresses. Changes nothing on disk.
pub(crate) async fn bind<M: Wire + Send + 'static>(
    settings: &mut Settings,
) -> Result<Port<M>, Error> {
    let env = System::current().map_err(Error::of_start)?;
    if !settings.listen.ends_with(":0") {
        settings.address()?;
    }
    let listen = &settings.listen.clone();
    let failed = |error| Error::Start(format!("cannot listen on {listen}: {error}"));
    let listener = listen_on(listen, &env).await.map_err(failed)?;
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
    settings.address()?;
    let cluster = cluster_number(&settings.cluster);
    let mut options = TcpOptions::new(settings.id, cluster, local, settings.founders.clone());
    #[cfg(feature = "tls-no-provider")]
    let has_tls = {
        options.tls.clone_from(&settings.tls);
        options.tls.is_some()
    };
    #[cfg(not(feature = "tls-no-provider"))]
    let has_tls = false;
    if !has_tls && !local.ip().is_loopback() {
        tracing::warn!(%local, "connections are not encrypted or authenticated. Set `Settings::tls`, or protect this port");
    }
    options.listener = Some(listener.into_std().map_err(failed)?);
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
        calls: Arc::new(calls.clone()),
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

/// Retries for a second. After a start has failed, its thread closes the port a moment later.
async fn listen_on(address: &str, env: &Arc<dyn Env>) -> io::Result<TcpListener> {
    for _ in 0..20 {
        match TcpListener::bind(address).await {
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            bound => return bound,
        }
        env.sleep(Duration::from_millis(50)).await;
    }
    TcpListener::bind(address).await
}
