//! Accepts incoming connections, and runs their handshakes.

use std::fmt;
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use quorate_transport::{Hello, Wire};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tracing::{debug, info, warn};

use crate::caller::Caller;
use crate::calls::CallHello;
use crate::counters::count;
use crate::handshake::{HandshakeError, read_hello};
use crate::inbox::Arrivals;
use crate::own::OwnStream;
use crate::panics::{survive, task};
use crate::peer::Known;
use crate::registry::{Admission, NotAdmitted};
use crate::seldom::seldom;
use crate::setup::{Setup, closed};
use crate::socket;
use crate::stream::Stream;

/// The pause when the system cannot accept connections, for example without free file descriptors.
/// Retrying at once would spin, because the connection stays in the backlog.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Listens, and runs one task for each incoming connection.
pub(crate) struct Acceptor<M> {
    pub(crate) listener: Listener,
    pub(crate) handshakes: Arc<Semaphore>,
    pub(crate) inbound: Arc<Inbound<M>>,
}

/// Where connections come from.
pub(crate) enum Listener {
    Port(TcpListener),
    Own(mpsc::Receiver<OwnStream>),
}

/// A connection before its handshake.
enum Arrival {
    Socket(TcpStream),
    Own(OwnStream),
}

/// The other end of a connection, for log lines.
#[derive(Clone, Copy)]
enum Remote {
    At(SocketAddr),
    Own,
}

impl Listener {
    async fn accept(&mut self) -> io::Result<(Arrival, Remote)> {
        match self {
            Self::Port(port) => {
                let (socket, address) = port.accept().await?;
                Ok((Arrival::Socket(socket), Remote::At(address)))
            }
            Self::Own(streams) => match streams.recv().await {
                Some(stream) => Ok((Arrival::Own(stream), Remote::Own)),
                // The transport's own clone of the connections keeps the sender.
                None => pending().await,
            },
        }
    }
}

impl fmt::Display for Remote {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::At(address) => address.fmt(f),
            Self::Own => f.write_str("unknown"),
        }
    }
}

/// The state that all incoming connections share.
pub(crate) struct Inbound<M> {
    pub(crate) setup: Arc<Setup>,
    pub(crate) known: watch::Receiver<Known>,
    pub(crate) prompt: Arrivals<M>,
    pub(crate) bulk: Arrivals<M>,
}

/// Whether the error concerns only one connection, so that the next one can be accepted at once.
fn is_connection_error(error: &io::Error) -> bool {
    use io::ErrorKind::{
        ConnectionAborted, ConnectionRefused, ConnectionReset, HostUnreachable, Interrupted,
        NetworkDown, NetworkUnreachable, TimedOut,
    };
    // Linux reports earlier errors of the new connection: see accept(2).
    matches!(
        error.kind(),
        ConnectionAborted
            | ConnectionRefused
            | ConnectionReset
            | HostUnreachable
            | Interrupted
            | NetworkDown
            | NetworkUnreachable
            | TimedOut
    )
}

impl<M: Wire + Send + 'static> Acceptor<M> {
    pub(crate) async fn run(mut self) {
        while survive("the listener", self.accept()).await.is_none() {
            sleep(ACCEPT_PAUSE).await;
        }
    }

    async fn accept(&mut self) {
        let mut closing = self.inbound.setup.closing.clone();
        // Dropping this ends all connections.
        let mut connections = JoinSet::new();
        loop {
            let (stream, address) = tokio::select! {
                biased;
                () = closed(&mut closing) => return,
                Some(_) = connections.join_next() => continue,
                accepted = self.listener.accept() => match accepted {
                    Ok(accepted) => accepted,
                    Err(error) if is_connection_error(&error) => {
                        debug!(%error, "an incoming connection ended before it was accepted");
                        continue;
                    }
                    Err(error) => {
                        warn!(
                            %error,
                            "cannot accept connections, retrying; if there are too many open \
                             files, raise the limit (ulimit -n)"
                        );
                        sleep(ACCEPT_PAUSE).await;
                        continue;
                    }
                },
            };
            let Ok(permit) = Arc::clone(&self.handshakes).try_acquire_owned() else {
                count(&self.inbound.setup.counters.connections_refused, 1);
                warn!(
                    %address,
                    "refused a connection: too many others are in their handshake; they connect \
                     again, so check who else connects to this port"
                );
                continue;
            };
            let inbound = Arc::clone(&self.inbound);
            connections.spawn(task("an incoming connection", async move {
                let limit = inbound.setup.handshake_timeout;
                let greeted = timeout(limit, inbound.greet(stream))
                    .await
                    .unwrap_or(Err(HandshakeError::Timeout(limit)));
                drop(permit);
                match greeted {
                    Ok(Some(greeted)) => inbound.serve(address, greeted).await,
                    Ok(None) => {}
                    Err(error @ HandshakeError::PeerChanged(_)) => {
                        debug!(%address, %error, "refused a connection");
                    }
                    Err(error) => {
                        count(&inbound.setup.counters.connections_refused, 1);
                        warn!(%address, %error, "refused a connection");
                    }
                }
            }));
        }
    }
}

/// A connection that passed the handshake.
struct Greeted {
    stream: Stream,
    hello: Hello,
    caller: Arc<Caller>,
    admission: Admission,
}

impl<M: Wire> Inbound<M> {
    /// Returns `None` for a connection for calls, which runs elsewhere, and for a health check or
    /// an inquiry.
    async fn greet(&self, arrival: Arrival) -> Result<Option<Greeted>, HandshakeError> {
        let setup = &*self.setup;
        let mut stream = match arrival {
            Arrival::Own(stream) => Stream::Own(stream),
            Arrival::Socket(socket) => {
                // Health checks connect, and then close or reset the connection without a byte.
                if socket.peek(&mut [0]).await.unwrap_or(0) == 0 {
                    return Ok(None);
                }
                socket::prepare(&socket, setup.write_timeout).map_err(HandshakeError::Io)?;
                setup.security.accept(socket).await?
            }
        };
        let bytes = read_hello(&mut stream).await?;
        if let Some(hello) = CallHello::decode(&bytes) {
            setup.call_listener.admit(setup, stream, hello).await?;
            return Ok(None);
        }
        let hello = Hello::decode(&bytes)?;
        if crate::inquiry::is_inquiry(&hello) {
            setup.identity.answer(&mut stream, &hello).await?;
            return Ok(None);
        }
        setup.identity.check(&mut stream, &hello).await?;
        let node = hello.node;
        let found = hello.incarnation;
        // Check the certificate before storing anything about the claimed node.
        setup.security.prove(&stream, node)?;
        let caller = setup.strangers.caller(node, &self.known)?;
        let heard = caller.heard.count();
        let admitted = caller.registry.admit(found, hello.group, heard);
        if admitted.is_err() {
            // It may be the peer, while another process has its place. Only its address can tell.
            caller.presence.knocked();
        }
        let admission = admitted.map_err(|refused| match refused {
            NotAdmitted::Removed => HandshakeError::PeerChanged(node),
            NotAdmitted::Older { known } => HandshakeError::OldIncarnation { node, found, known },
            NotAdmitted::Elsewhere { known } => HandshakeError::Elsewhere { node, found, known },
        })?;
        setup.identity.answer(&mut stream, &hello).await?;
        count(&setup.counters.connections_accepted, 1);
        caller.presence.greeted(found);
        Ok(Some(Greeted {
            stream,
            hello,
            caller,
            admission,
        }))
    }

    async fn serve(
        &self,
        address: Remote,
        Greeted {
            stream,
            hello,
            caller,
            mut admission,
        }: Greeted,
    ) {
        let group = hello.group;
        let end = tokio::select! {
            biased;
            end = seldom(admission.ended()) => Ok(end),
            end = self.receive(stream, &caller, group) => end,
        };
        let peer = caller.id;
        match end {
            Ok(end) => info!(%peer, %group, %address, "an incoming connection ended: {end}"),
            Err(error) => {
                count(&self.setup.counters.frames_bad, 1);
                warn!(
                    %peer,
                    %group,
                    %address,
                    %error,
                    "closed an incoming connection that sent invalid data"
                );
            }
        }
    }
}

#[cfg(all(test, unix))]
mod tests {
    use rustix::io::Errno;

    use super::*;

    #[test]
    fn accepting_pauses_only_if_the_system_lacks_resources() {
        let of_one = |errno: Errno| is_connection_error(&errno.into());
        for errno in [
            Errno::CONNABORTED,
            Errno::CONNRESET,
            Errno::INTR,
            Errno::HOSTUNREACH,
            Errno::NETUNREACH,
            Errno::NETDOWN,
            Errno::TIMEDOUT,
        ] {
            assert!(of_one(errno), "{errno}");
        }
        for errno in [
            Errno::MFILE,
            Errno::NFILE,
            Errno::NOBUFS,
            Errno::NOMEM,
            // These may persist, so retrying at once would spin.
            Errno::ACCESS,
            Errno::INVAL,
        ] {
            assert!(!of_one(errno), "{errno}");
        }
    }
}
