//! Dials a peer: one task for each peer and lane group.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use quorate_transport::{Backoff, LaneGroup};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::{Instant, sleep, timeout};
use tracing::{debug, info, warn};

use crate::connection::{Connection, End};
use crate::counters::count;
use crate::handshake::HandshakeError;
use crate::peer::Peer;
use crate::setup::{Setup, closed};
use crate::socket;

/// Keeps a connection to one peer, for the lanes of one group.
pub(crate) struct Dialer {
    setup: Arc<Setup>,
    peer: Arc<Peer>,
    group: LaneGroup,
    backoff: Backoff,
}

impl Dialer {
    pub(crate) fn new(setup: Arc<Setup>, peer: Arc<Peer>, group: LaneGroup) -> Self {
        // Different for each pair of nodes and each group, so that they do not retry at the same
        // time.
        let seed = setup
            .seed
            .rotate_left(32)
            .wrapping_add(peer.id.0 << 1)
            .wrapping_add(u64::from(group.to_byte()));
        Self {
            backoff: Backoff::new(setup.redial_base, setup.redial_cap, seed),
            setup,
            peer,
            group,
        }
    }

    /// Ends when the transport closes, or the peer is removed or moved.
    pub(crate) async fn run(mut self) {
        let peer = Arc::clone(&self.peer);
        tokio::select! {
            biased;
            // This drops the connection.
            () = peer.dismissed() => {}
            () = self.dial(look_up) => {}
        }
    }

    /// Connects again and again, until the transport closes. `look_up` resolves `host:port`.
    async fn dial<F: Future<Output = Resolved>>(&mut self, look_up: fn(String) -> F) {
        let peer = self.peer.id;
        let group = self.group;
        let presence = &self.peer.caller.presence;
        let mut closing = self.setup.closing.clone();
        loop {
            // Created before the attempt, so that a peer which starts during it is noticed.
            let mut peer_connected = pin!(presence.connected());
            let restarts = presence.restarts();
            let (address, _) = self.peer.address_for(self.backoff.attempts());
            let connected = tokio::select! {
                biased;
                () = closed(&mut closing) => return,
                connected = self.connect(look_up) => connected,
            };
            match connected {
                Ok(connection) => {
                    let since = Instant::now();
                    count(&self.setup.counters.connections_opened, 1);
                    self.peer.caller.registry.answered(connection.incarnation);
                    info!(%peer, %group, address, version = connection.version, "connected");
                    let outbox = self.peer.outbox(group);
                    let end = connection
                        .carry(outbox, &self.setup, restarts, &mut closing)
                        .await;
                    // A handshake alone is no success: it also works if two nodes share an id and
                    // replace each other's connections, or if the peer refuses this node's
                    // messages.
                    if since.elapsed() >= self.setup.redial_cap {
                        self.backoff.reset();
                    }
                    // Forget that the peer connected in the meantime.
                    peer_connected.set(presence.connected());
                    match end {
                        End::Closing => return,
                        End::Spoke | End::Stuck(_) => {
                            warn!(%peer, %group, "closed an outgoing connection: {end}");
                        }
                        _ => info!(%peer, %group, "an outgoing connection ended: {end}"),
                    }
                    // A peer that restarted is up, so dial it at once.
                    if matches!(end, End::Restarted) {
                        continue;
                    }
                }
                Err(error) => {
                    count(&self.setup.counters.connections_failed, 1);
                    // Warn once, not for each retry.
                    if self.backoff.attempts() == 0 {
                        warn!(%peer, %group, address, %error, "cannot connect, retrying");
                    } else {
                        debug!(%peer, %group, address, %error, "cannot connect, retrying");
                    }
                }
            }
            let delay = self.backoff.next_delay();
            tokio::select! {
                biased;
                () = closed(&mut closing) => return,
                () = peer_connected => {}
                () = sleep(delay) => {}
            }
        }
    }

    async fn connect<F: Future<Output = Resolved>>(
        &self,
        look_up: fn(String) -> F,
    ) -> Result<Connection, HandshakeError> {
        let setup = &self.setup;
        let peer = self.peer.id;
        let attempt = async {
            // The host may have moved since the last attempt.
            let (address, attempts) = self.peer.address_for(self.backoff.attempts());
            let mut stream = match setup.security.dial_own(address).await? {
                Some(stream) => stream,
                None => {
                    let addresses = look_up(address.to_owned()).await?;
                    let socket = open(addresses, attempts, setup.write_timeout).await?;
                    setup.security.dial(socket, peer).await?
                }
            };
            let (version, incarnation) = setup
                .identity
                .introduce(&mut stream, peer, self.group)
                .await?;
            Ok(Connection {
                stream,
                version,
                incarnation,
            })
        };
        timeout(setup.handshake_timeout, attempt)
            .await
            .unwrap_or(Err(HandshakeError::Timeout(setup.handshake_timeout)))
    }
}

type Resolved = Result<Vec<SocketAddr>, HandshakeError>;

pub(crate) async fn look_up(address: String) -> Resolved {
    let found = lookup_host(address).await;
    Ok(found.map_err(HandshakeError::Io)?.collect())
}

/// Connects to one of `addresses`, and sets the options of the socket.
pub(crate) async fn open(
    addresses: Vec<SocketAddr>,
    attempts: u32,
    write_timeout: Duration,
) -> Result<TcpStream, HandshakeError> {
    let stream = reach(addresses, attempts)
        .await
        .map_err(HandshakeError::Io)?;
    socket::prepare(&stream, write_timeout).map_err(HandshakeError::Io)?;
    Ok(stream)
}

/// Connects to one of the addresses of a host.
///
/// Each attempt starts with the next address. If a firewall drops the packets to the first one, the
/// attempt times out before it gets to another.
async fn reach(mut addresses: Vec<SocketAddr>, attempts: u32) -> io::Result<TcpStream> {
    let first = attempts as usize % addresses.len().max(1);
    addresses.rotate_left(first);
    TcpStream::connect(&*addresses).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use quorate_clocks::NodeId;
    use quorate_transport::{HELLO_BYTES, Hello};
    use tokio::io::AsyncReadExt;
    use tokio::net::TcpListener;

    use super::*;
    use crate::stream::Stream;

    thread_local! {
        /// Where the host `moving` is.
        static MOVING: Cell<Option<SocketAddr>> = const { Cell::new(None) };
    }

    #[tokio::test]
    async fn a_host_is_looked_up_for_each_connection() {
        let (setup, close) = Setup::of(NodeId(1));
        let peer = Peer::new(&setup, NodeId(2), "moving:1".to_owned(), None);
        let mut dialer = Dialer::new(Arc::new(setup), Arc::new(peer), LaneGroup::Prompt);
        let moves = async {
            for _ in 0..3 {
                let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
                MOVING.set(Some(listener.local_addr().unwrap()));
                let dialed = timeout(Duration::from_secs(30), listener.accept()).await;
                dialed.expect("the new address is dialed").unwrap();
            }
            close.send_replace(true);
        };
        let look_up = |_| std::future::ready(Ok(MOVING.get().into_iter().collect()));
        tokio::join!(dialer.dial(look_up), moves);
    }

    /// For example a host whose IPv6 address is not reachable.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn an_address_that_swallows_everything_does_not_hide_the_next_one() {
        let bind = || std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let hole = bind();
        let open = bind();
        let addresses = [&hole, &open].map(|listener| listener.local_addr().unwrap());
        // The backlog has room for one connection. The packets of the next one are dropped.
        rustix::net::listen(&hole, 0).unwrap();
        let _queued = TcpStream::connect(addresses[0]).await.unwrap();
        let swallowed = reach(addresses.into(), 0);
        let reached = reach(addresses.into(), 1);
        let reached = async { timeout(Duration::from_secs(30), reached).await.unwrap() };
        tokio::select! {
            biased;
            swallowed = swallowed => panic!("{swallowed:?}"),
            reached = reached => assert_eq!(reached.unwrap().peer_addr().unwrap(), addresses[1]),
        }
    }

    const CONNECTIONS: u32 = 8;

    /// Connects to a peer that closes each connection after the handshake. Returns the number of
    /// delays without a reset.
    async fn waits_drawn(redial_cap: Duration) -> u32 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let (mut setup, close) = Setup::of(NodeId(1));
        setup.redial_cap = redial_cap;
        let (other, _) = Setup::of(NodeId(2));
        let peer = Peer::new(&setup, NodeId(2), address, None);
        let mut dialer = Dialer::new(Arc::new(setup), Arc::new(peer), LaneGroup::Prompt);
        let answer = async {
            for _ in 0..CONNECTIONS {
                let (stream, _) = listener.accept().await.unwrap();
                let mut stream = Stream::Plain(stream);
                let mut hello = [0; HELLO_BYTES];
                stream.read_exact(&mut hello).await.unwrap();
                let hello = Hello::decode(&hello).unwrap();
                other.identity.answer(&mut stream, &hello).await.unwrap();
            }
            // The dialer has noticed the end of the last connection when it dials again.
            let _connection = listener.accept().await.unwrap();
            close.send_replace(true);
        };
        tokio::join!(dialer.dial(look_up), answer);
        dialer.backoff.attempts()
    }

    #[tokio::test]
    async fn connections_that_break_at_once_are_dialed_ever_more_slowly() {
        assert_eq!(waits_drawn(Duration::from_secs(3_600)).await, CONNECTIONS);
    }

    #[tokio::test]
    async fn a_connection_that_has_settled_starts_the_waits_over() {
        assert_eq!(waits_drawn(Duration::ZERO).await, 1);
    }
}
