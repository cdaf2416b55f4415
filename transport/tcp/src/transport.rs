//! The transport: queues, and the tasks around them.

use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_transport::{Guarantees, LaneGroup, Received, Refused, Transmit, Transport, Wire};
use tokio::net::TcpListener;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::{Sleep, sleep};
use tracing::warn;

use crate::accept::{Acceptor, Inbound, Listener};
use crate::calls::{CallListener, Limits};
use crate::counters::count;
use crate::handshake::Identity;
use crate::inbox::{Inbox, inbox};
use crate::panics::Task;
use crate::peer::{Known, Peer};
use crate::peers_file::PeersFile;
use crate::security::Security;
use crate::setup::Setup;
use crate::strangers::Strangers;
#[cfg(feature = "tls-no-provider")]
use crate::tls::{Certificates, Current};
use crate::{BindError, PeerError, TcpCalls, TcpOptions, TcpPeers, TcpStats};

/// After this many messages of the prompt lanes in a row, a bulk message has its turn.
const PROMPT_RUN: u32 = 32;
/// Further hints of one kind are dropped until these are polled.
const MAX_HINTS: usize = 64;

/// A [`Transport`] over TCP. The [crate's front page](crate) has an example.
///
/// [`send`](Transport::send) never waits and works outside of a runtime: a background task writes
/// the messages. On a single-threaded runtime without TLS, `send` also passes each 64 KiB of copied
/// messages to the socket. It fails with
///
/// * [`Refused::Unreachable`] while there is no connection to the peer,
/// * [`Refused::Full`] if the queue of that lane is full,
/// * [`Refused::TooLarge`] above [`TcpOptions::max_frame_bytes`],
/// * [`Refused::Unsupported`] if the peer runs an older version, which does not know the message,
/// * [`Refused::UnknownPeer`] if the node is not one of the [`peers`](Self::peers), or is this
///   node.
///
/// [`close`](Self::close) writes the queued messages first. Dropping the transport stops it at
/// once.
///
/// On a single-threaded runtime without TLS, each outgoing connection uses two file descriptors.
pub struct TcpTransport<M> {
    local_addr: SocketAddr,
    setup: Arc<Setup>,
    peers: TcpPeers,
    calls: TcpCalls,
    /// A copy of the peers, which saves `send` one pointer for each message.
    known: BTreeMap<NodeId, Arc<Peer>>,
    changes: watch::Receiver<Known>,
    /// The last error of `connect`, to log it only once.
    not_connected: Option<PeerError>,
    prompt: Inbox<M>,
    bulk: Inbox<M>,
    prompt_run: u32,
    stopped: mpsc::Receiver<NodeId>,
    arriving: mpsc::Receiver<NodeId>,
    reports_new_connections: bool,
    close_timeout: Duration,
    /// The deadline of a close that has begun.
    close_by: Option<Pin<Box<Sleep>>>,
    closing: watch::Sender<bool>,
    /// All tasks but those that dial, which belong to `peers`.
    tasks: JoinSet<()>,
}

impl<M: Wire + Send + 'static> TcpTransport<M> {
    /// Starts to listen, and to dial the peers. They need not be up.
    ///
    /// Must be called within a tokio runtime with I/O and time enabled.
    ///
    /// # Errors
    ///
    /// An option is invalid, the system refuses the address, or the port would be
    /// [unprotected](BindError::Unprotected).
    pub async fn bind(options: TcpOptions) -> Result<Self, BindError> {
        options.check()?;
        let TcpOptions {
            id,
            incarnation,
            cluster,
            listen,
            listener,
            peers,
            peers_file,
            max_frame_bytes,
            queue_frames,
            receive_frames,
            receive_bytes,
            handshake_timeout,
            max_handshakes,
            write_timeout,
            redial_base,
            redial_cap,
            max_client_connections: client_connections,
            close_timeout,
            seed,
            #[cfg(feature = "tls-no-provider")]
            tls,
            trusted_network: _,
            connections,
        } = options;
        let peers_file = peers_file.map(PeersFile::open).transpose()?;
        #[cfg(feature = "tls-no-provider")]
        let tls = match tls {
            Some(options) => Some(Arc::new(Current::read(Some(id), options)?)),
            None => None,
        };

        let refused = |source| BindError::Listen {
            address: listen,
            source,
        };
        let listener = match (&connections, listener) {
            (Some(connections), _) => Listener::Own(connections.listen()),
            (None, Some(listener)) => {
                listener.set_nonblocking(true).map_err(refused)?;
                Listener::Port(TcpListener::from_std(listener).map_err(refused)?)
            }
            (None, None) => Listener::Port(TcpListener::bind(listen).await.map_err(refused)?),
        };
        let local_addr = match &listener {
            Listener::Port(port) => port.local_addr().map_err(refused)?,
            Listener::Own(_) => listen,
        };

        let (closing, watch_closing) = watch::channel(false);
        let (hints, stopped) = mpsc::channel(MAX_HINTS);
        let (slow_senders, arriving) = mpsc::channel(MAX_HINTS);
        let setup = Arc::new(Setup {
            identity: Identity {
                versions: M::OLDEST..=M::VERSION,
                upgrade_advice: M::UPGRADE_ADVICE,
                cluster,
                id,
                incarnation,
            },
            security: Security {
                #[cfg(feature = "tls-no-provider")]
                tls,
                own: connections,
            },
            closing: watch_closing,
            counters: Arc::default(),
            strangers: Strangers::default(),
            call_listener: CallListener::default(),
            max_frame_bytes,
            queue_frames,
            receive_bytes,
            handshake_timeout,
            write_timeout,
            redial_base,
            redial_cap,
            seed,
            stopped: hints,
            arriving: slow_senders,
        });
        let (prompt_arrivals, prompt) = inbox(receive_frames, Arc::clone(&setup.counters));
        let (bulk_arrivals, bulk) = inbox(receive_frames, Arc::clone(&setup.counters));
        let known = TcpPeers::new(Arc::clone(&setup), peers, peers_file)?;
        let acceptor = Acceptor {
            listener,
            handshakes: Arc::new(Semaphore::new(max_handshakes)),
            inbound: Arc::new(Inbound {
                setup: Arc::clone(&setup),
                known: known.subscribe(),
                prompt: prompt_arrivals,
                bulk: bulk_arrivals,
            }),
        };
        let mut tasks = JoinSet::new();
        tasks.spawn::<Task>(Box::pin(acceptor.run()));
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = setup.security.tls.clone() {
            let follow = tls.follow(Arc::clone(&setup));
            tasks.spawn(crate::panics::task("the reloading of certificates", follow));
        }

        let limits = Limits {
            client_connections,
            handshake_timeout,
            write_timeout,
            ..Limits::DEFAULT
        };
        Ok(Self {
            local_addr,
            calls: TcpCalls::of(&setup, limits),
            setup,
            changes: known.subscribe(),
            known: BTreeMap::clone(&known.known()),
            peers: known,
            not_connected: None,
            prompt,
            bulk,
            prompt_run: 0,
            stopped,
            arriving,
            reports_new_connections: false,
            close_timeout,
            close_by: None,
            closing,
            tasks,
        })
    }
}

impl<M> TcpTransport<M> {
    /// The address on which it listens, with the real port.
    pub const fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The connected peers, ordered by id. Ignores the connections for the bulk lane.
    pub fn connected(&self) -> Vec<NodeId> {
        self.stats().connected()
    }

    /// Returns a handle to the counters. Keep it when the transport moves into its driver.
    pub fn stats(&self) -> TcpStats {
        TcpStats {
            counters: Arc::clone(&self.setup.counters),
            known: self.changes.clone(),
            setup: Arc::downgrade(&self.setup),
        }
    }

    /// Returns a handle to the peers. Keep it when the transport moves into its driver.
    pub fn peers(&self) -> TcpPeers {
        self.peers.clone()
    }

    /// Returns a handle that calls other nodes, and answers calls on this port. Keep it when the
    /// transport moves into its driver.
    pub fn calls(&self) -> TcpCalls {
        self.calls.clone()
    }

    /// Returns a handle to the certificates, or `None` without [`TcpOptions::tls`]. Keep it when
    /// the transport moves into its driver.
    #[cfg(feature = "tls-no-provider")]
    pub fn certificates(&self) -> Option<Certificates> {
        self.setup.security.tls.clone().map(Certificates)
    }

    /// Stops listening, writes the queued messages, and closes all connections.
    ///
    /// Takes at most [`TcpOptions::close_timeout`]. Messages that have not arrived by then may be
    /// lost.
    pub async fn close(mut self) {
        poll_fn(|cx| self.poll_end(cx)).await;
    }

    #[cold]
    fn copy_peers(&mut self) {
        self.known = BTreeMap::clone(&self.changes.borrow_and_update());
    }

    fn poll_end(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let timeout = self.close_timeout;
        let closing = &self.closing;
        let deadline = self.close_by.get_or_insert_with(|| {
            closing.send_replace(true);
            Box::pin(sleep(timeout))
        });
        if deadline.as_mut().poll(cx).is_ready() {
            // An aborted task may still hold a port, so wait for its end.
            self.tasks.abort_all();
            self.peers.abort();
        }
        while ready!(self.tasks.poll_join_next(cx)).is_some() {}
        self.peers.poll_end(cx)
    }
}

impl<M> Drop for TcpTransport<M> {
    fn drop(&mut self) {
        // Handles to the peers may outlive the transport, so dropping `peers` is not enough.
        self.peers.abort();
    }
}

impl<M: Wire + Send + 'static> Transport for TcpTransport<M> {
    type Message = M;

    /// No message is ever sent twice. Their order may change when a connection is replaced.
    const GUARANTEES: Guarantees = Guarantees {
        once: true,
        ordered: false,
    };

    fn max_message_bytes(&self) -> usize {
        self.setup.max_frame_bytes
    }

    #[inline]
    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        // An atomic read. Peers change rarely.
        if self.changes.has_changed().unwrap_or(false) {
            self.copy_peers();
        }
        let result = match self.known.get(&transmit.to) {
            None => Err(Refused::UnknownPeer(transmit)),
            Some(peer) => {
                let group = LaneGroup::of(transmit.lane);
                let reports_new = self.reports_new_connections && group == LaneGroup::Prompt;
                peer.outbox(group).push(transmit, reports_new)
            }
        };
        if result.is_err() {
            count(&self.setup.counters.frames_refused, 1);
        }
        result
    }

    /// Dials the peer at once. `address` is `host:port`. The host is looked up for each connection.
    ///
    /// An address from [`TcpPeers::set`] wins over this one, and this one wins over
    /// [`TcpOptions::peers`]. It is not saved. An invalid address is logged and changes nothing.
    fn connect(&mut self, peer: NodeId, address: &str) {
        let Err(error) = self.peers.connect(peer, address) else {
            return;
        };
        if self.not_connected.as_ref() != Some(&error) {
            warn!(%peer, address, %error, "cannot connect a peer that the protocol named");
            self.not_connected = Some(error);
        }
    }

    /// Ends the connections with the peer. A peer from [`TcpPeers::set`] stays.
    fn disconnect(&mut self, peer: NodeId) {
        self.peers.disconnect(peer);
    }

    /// Accepts up to 64 strangers at once. With TLS, each must prove its id.
    ///
    /// Up to 512 KiB of received messages may wait for each stranger, counted separately for the
    /// bulk lane and for the two other lanes. A larger message ends the connection.
    ///
    /// When a stranger becomes a peer, its connections end, and it connects again.
    fn accept_strangers(&mut self) {
        self.setup.strangers.accept();
    }

    fn report_new_connections(&mut self) {
        self.reports_new_connections = true;
    }

    /// When a connection to a peer has ended, reports the peer for each of the next three attempts
    /// to connect that fail.
    ///
    /// If the peer then returns with the same [incarnation](TcpOptions::incarnation), the report
    /// was wrong, and that process is not reported for a minute. This needs an incarnation above 0.
    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        ready!(self.stopped.poll_recv(cx)).map_or(Poll::Pending, Poll::Ready)
    }

    /// While a message outside of the bulk lane is incomplete, reports its sender for each further
    /// 4 KiB, at most every 50 ms.
    fn poll_arriving(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        ready!(self.arriving.poll_recv(cx)).map_or(Poll::Pending, Poll::Ready)
    }

    fn loses_large_packets(&self, peer: NodeId) -> bool {
        let peer = self.known.get(&peer);
        peer.is_some_and(|peer| peer.stalls.loses_large_packets())
    }

    fn is_too_old(&self, peer: NodeId) -> bool {
        let peer = self.known.get(&peer);
        peer.is_some_and(|peer| peer.is_too_old.load(Relaxed))
    }

    #[cfg(feature = "tls-no-provider")]
    fn has_expired_certificate(&self) -> bool {
        self.certificates()
            .is_some_and(|it| it.health().has_expired())
    }

    #[inline]
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        let is_bulks_turn = self.prompt_run >= PROMPT_RUN;
        if is_bulks_turn {
            self.prompt_run = 0;
        }
        let inbox = if is_bulks_turn && self.bulk.has_next(cx) {
            &mut self.bulk
        } else if self.prompt.has_next(cx) {
            self.prompt_run += 1;
            &mut self.prompt
        } else {
            self.prompt_run = 0;
            if !self.bulk.has_next(cx) {
                return Poll::Pending;
            }
            &mut self.bulk
        };
        inbox.next().map_or(Poll::Pending, Poll::Ready)
    }

    /// Does the same as [`TcpTransport::close`].
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll_end(cx)
    }
}

impl<M> fmt::Debug for TcpTransport<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpTransport")
            .field("local_addr", &self.local_addr)
            .field("connected", &self.connected())
            .finish_non_exhaustive()
    }
}
