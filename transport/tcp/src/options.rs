//! The settings of a transport.

use std::collections::BTreeMap;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Duration;

use quorate_clocks::{Incarnation, NodeId};
use quorate_transport::{FRAME_BODY_LIMIT_BYTES, TrustedNetwork};

use crate::PeersFileError;
use crate::peers::{self, PeerError};

/// The settings of a [`TcpTransport`](crate::TcpTransport).
///
/// ```
/// use std::time::Duration;
///
/// use quorate_clocks::{Incarnation, NodeId};
/// use quorate_tcp::TcpOptions;
///
/// let peers = [(2, "quorate-2.internal:4000"), (3, "quorate-3.internal:4000")]
///     .map(|(id, address)| (NodeId(id), address.to_owned()));
/// let mut options = TcpOptions::new(NodeId(1), 77, "0.0.0.0:4000".parse()?, peers.into());
/// // A service mesh protects the port. Otherwise set `tls`.
/// options.trusted_network = true;
/// options.incarnation = Incarnation(5);
/// options.redial_cap = Duration::from_secs(5);
/// # Ok::<(), std::net::AddrParseError>(())
/// ```
#[derive(Debug)]
#[non_exhaustive]
pub struct TcpOptions {
    /// This node.
    pub id: NodeId,
    /// Grows with each start of this node: 0 by default. If it grows, the peers drop the
    /// connections of the earlier process at once. If it is smaller than before, a peer refuses
    /// this node until it has dialed this node's address.
    ///
    /// Without TLS, anybody who reaches the port can claim a peer's id with the greatest
    /// incarnation. Then this node refuses the real peer, until it has dialed the peer's address.
    pub incarnation: Incarnation,
    /// The cluster. Nodes of other clusters are refused. Not a secret.
    pub cluster: u128,
    /// The address to listen on. With port 0 the system chooses one:
    /// [`TcpTransport::local_addr`](crate::TcpTransport::local_addr) returns it.
    ///
    /// An address beyond loopback, also `0.0.0.0` and `[::]`, needs `tls` or
    /// [`trusted_network`](Self::trusted_network).
    pub listen: SocketAddr,
    /// A socket to use in place of [`listen`](Self::listen), for socket activation, and for tests
    /// that must know all ports before they start a node. `None` by default. Beyond loopback, it
    /// needs the same protection.
    pub listener: Option<TcpListener>,
    /// The address of each peer at the start, as `host:port`. The protocol can change them later,
    /// such as `quorate-raft-node`, and so can you with
    /// [`TcpTransport::peers`](crate::TcpTransport::peers).
    ///
    /// All nodes may have the same table: the entry of this node is ignored. A host name is
    /// resolved for each connection, and its addresses are tried in turn.
    pub peers: BTreeMap<NodeId, String>,
    /// The file that saves the changes made with
    /// [`TcpTransport::peers`](crate::TcpTransport::peers). `None` by default: then a restarted
    /// node forgets them. Each node needs its own file, in a directory that exists.
    ///
    /// **The file overrides** [`peers`](Self::peers). If a peer was ever set or removed at run
    /// time, a new address in the table has no effect: set the peer again.
    ///
    /// It is a text file with one line for each peer. Each change replaces it atomically and is
    /// durable when the call returns.
    pub peers_file: Option<PathBuf>,
    /// The largest message in bytes: 16 MiB by default. From 1 to 1 GiB. Must be equal on all
    /// nodes, or a node may refuse the messages of another.
    pub max_frame_bytes: usize,
    /// How many messages may wait to be sent, per peer and lane: 1,024 by default. At least 1.
    pub queue_frames: usize,
    /// How many received messages may wait: 1,024 by default. At least 1. Counted separately for
    /// the bulk lane and for the two other lanes.
    pub receive_frames: usize,
    /// How many bytes of received messages may wait, per peer: 32 MiB by default. From 1 byte to 4
    /// GiB - 1. Counted separately for the bulk lane and for the two other lanes. A larger message
    /// is accepted if no other one waits.
    ///
    /// Each connection also buffers the message that is arriving. So a node needs at most
    /// `2 * (receive_bytes + 2 * max_frame_bytes)` per peer, and some memory for each read.
    pub receive_bytes: usize,
    /// The time limit to establish a connection, with its handshake: 3 s by default. An attempt
    /// also waits this long for the first lookup of a host name.
    pub handshake_timeout: Duration,
    /// How many incoming connections may be in their handshake at once: 64 by default. At least 1.
    /// Others are refused.
    pub max_handshakes: usize,
    /// How many clients may have a connection for [calls](crate#calls) at once: 512 by default. At
    /// least 1. Each takes a file descriptor. Others are refused, with a warning in the log.
    pub max_client_connections: usize,
    /// A connection ends after this time without a sign of life from the peer: 5 s by default.
    ///
    /// A silence must last at least 2 s. On Linux, a socket also ends if the peer accepts or
    /// acknowledges no data for this time. See [dead links](crate#dead-links).
    pub write_timeout: Duration,
    /// The longest delay before the first retry of a failed connection: 20 ms by default. Doubles
    /// with each retry.
    pub redial_base: Duration,
    /// The longest delay between two retries: 1 s by default. A connection that lasts this long
    /// counts as a success, and makes the delays short again.
    pub redial_cap: Duration,
    /// How long [`close`](crate::TcpTransport::close) may take to write the queued messages: 1 s by
    /// default.
    pub close_timeout: Duration,
    /// The seed for the random delays between retries: the node's id by default.
    pub seed: u64,
    /// The certificates for encryption and authentication. `None` by default.
    #[cfg(feature = "tls-no-provider")]
    pub tls: Option<crate::TlsOptions>,
    /// Whether the transport may listen beyond loopback without TLS: false by default. Set it only
    /// if something else protects the port, such as a service mesh. Anybody who reaches the port
    /// can read all messages and can claim to be a peer.
    ///
    /// The transport reads no environment variable. [`TrustedNetwork`] parses the usual one.
    pub trusted_network: bool,
    /// Streams of the program in place of sockets. They exclude `listener` and `tls`, and `listen`
    /// is not used. `None` by default.
    pub connections: Option<crate::Connections>,
}

impl TcpOptions {
    /// Options with the defaults that each field names.
    pub const fn new(
        id: NodeId,
        cluster: u128,
        listen: SocketAddr,
        peers: BTreeMap<NodeId, String>,
    ) -> Self {
        Self {
            id,
            incarnation: Incarnation(0),
            cluster,
            listen,
            listener: None,
            peers,
            peers_file: None,
            max_frame_bytes: 16 << 20,
            queue_frames: 1_024,
            receive_frames: 1_024,
            receive_bytes: 32 << 20,
            handshake_timeout: Duration::from_secs(3),
            max_handshakes: 64,
            max_client_connections: 512,
            write_timeout: Duration::from_secs(5),
            redial_base: Duration::from_millis(20),
            redial_cap: Duration::from_secs(1),
            close_timeout: Duration::from_secs(1),
            seed: id.0,
            #[cfg(feature = "tls-no-provider")]
            tls: None,
            trusted_network: false,
            connections: None,
        }
    }

    /// Checks the options before a socket is opened.
    pub(crate) fn check(&self) -> Result<(), BindError> {
        let bounds = [
            (
                "max_frame_bytes",
                self.max_frame_bytes,
                FRAME_BODY_LIMIT_BYTES,
            ),
            ("queue_frames", self.queue_frames, MAX_QUEUE_FRAMES),
            ("receive_frames", self.receive_frames, MAX_QUEUE_FRAMES),
            ("receive_bytes", self.receive_bytes, MAX_RECEIVE_BYTES),
            ("max_handshakes", self.max_handshakes, MAX_QUEUE_FRAMES),
            (
                "max_client_connections",
                self.max_client_connections,
                MAX_QUEUE_FRAMES,
            ),
        ];
        for (option, value, max) in bounds {
            if !(1..=max).contains(&value) {
                return Err(BindError::OutOfRange { option, value, max });
            }
        }
        if self.connections.is_some() && self.listener.is_some() {
            return Err(BindError::BesideConnections { option: "listener" });
        }
        #[cfg(feature = "tls-no-provider")]
        if self.connections.is_some() && self.tls.is_some() {
            return Err(BindError::BesideConnections { option: "tls" });
        }
        for (peer, address) in &self.peers {
            peers::check(*peer, address)?;
        }
        let address = self.listen;
        let of_listener = self.listener.as_ref().map(TcpListener::local_addr);
        let local = of_listener.unwrap_or(Ok(address));
        self.check_port(local.map_err(|source| BindError::Listen { address, source })?)
    }

    /// Fails with [`BindError::Unprotected`] if these options do not protect a port at `address`.
    /// For callers that open the `listener` themselves, so that they refuse before it listens.
    #[doc(hidden)]
    pub fn check_port(&self, address: SocketAddr) -> Result<(), BindError> {
        #[cfg(feature = "tls-no-provider")]
        if self.tls.is_some() {
            return Ok(());
        }
        // With the program's own connections, the transport has no port.
        if self.connections.is_some() || TrustedNetwork::permits(self.trusted_network, address.ip())
        {
            Ok(())
        } else {
            Err(BindError::Unprotected { address })
        }
    }
}

/// Below the sizes at which tokio's channels and semaphores panic.
const MAX_QUEUE_FRAMES: usize = 1 << 24;

/// Maximum number of permits that can be acquired from a semaphore at once.
const MAX_RECEIVE_BYTES: usize = u32::MAX as usize;

const USE_TLS: &str = if cfg!(feature = "tls-no-provider") {
    "Set"
} else {
    "Enable the feature `tls` of quorate-tcp, and set"
};

/// Why [`TcpTransport::bind`](crate::TcpTransport::bind) failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum BindError {
    /// The system refused the address.
    #[error("cannot listen on {address}: {source}{}", listen_advice(source))]
    Listen {
        address: SocketAddr,
        source: io::Error,
    },
    /// The address is beyond loopback, and neither TLS nor [`TcpOptions::trusted_network`] is set.
    #[error(
        "refusing to listen on {address} without TLS, because anybody who reaches the port could \
         act as a node. {USE_TLS} `TcpOptions::tls` to certificates from `quorate certs`. If \
         something else protects the port, such as a service mesh, or if the cluster already \
         runs without TLS, set `TcpOptions::trusted_network` instead"
    )]
    Unprotected { address: SocketAddr },
    /// A peer in [`TcpOptions::peers`] is invalid.
    #[error(transparent)]
    Peer(#[from] PeerError),
    /// The [`TcpOptions::peers_file`] cannot be used.
    #[error(transparent)]
    PeersFile(#[from] PeersFileError),
    /// The certificates cannot be used.
    #[cfg(feature = "tls-no-provider")]
    #[error(transparent)]
    Tls(#[from] crate::TlsError),
    /// An option is zero or too large.
    #[error("{option} is {value}; it must be between 1 and {max}")]
    OutOfRange {
        /// The field of [`TcpOptions`].
        option: &'static str,
        value: usize,
        max: usize,
    },
    /// An option for sockets is set beside [`TcpOptions::connections`].
    #[error("`{option}` has no effect on the program's own `connections`; unset one of them")]
    BesideConnections { option: &'static str },
}

fn listen_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; stop the process that uses it, or choose another port",
        io::ErrorKind::AddrNotAvailable => "; choose an address of this host, such as 0.0.0.0",
        io::ErrorKind::PermissionDenied => "; choose a port above 1023",
        _ => "",
    }
}
