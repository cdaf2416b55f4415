//! The exchange of hellos at the start of a connection.

use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use quorate_clocks::{Incarnation, NodeId};
use quorate_transport::{Expected, HELLO_BYTES, Hello, HelloError, LaneGroup, OLD_RELEASE_ADVICE};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::attempt::Attempt;
use crate::connection::Connection;
use crate::probe;
use crate::stream::Stream;

/// What this node says in its hello.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) versions: RangeInclusive<u8>,
    /// For a peer with only older versions.
    pub(crate) upgrade_advice: &'static str,
    pub(crate) cluster: u128,
    pub(crate) id: NodeId,
    pub(crate) incarnation: Incarnation,
}

impl Identity {
    pub(crate) fn hello(&self, to: NodeId, group: LaneGroup) -> Hello {
        Hello {
            versions: self.versions.clone(),
            group,
            cluster: self.cluster,
            node: self.id,
            to,
            incarnation: self.incarnation,
        }
    }

    /// Returns the newest message version that both sides support.
    fn verify(&self, hello: &Hello, peer: Option<NodeId>) -> Result<u8, HandshakeError> {
        let expected = Expected {
            versions: self.versions.clone(),
            cluster: self.cluster,
            local: self.id,
            peer,
        };
        hello.verify(&expected).map_err(|error| match error {
            HelloError::NoCommonVersion { ours, theirs } if theirs.end() < ours.start() => {
                HandshakeError::OldVersions {
                    node: hello.node,
                    ours,
                    theirs,
                    advice: self.upgrade_advice,
                }
            }
            other => other.into(),
        })
    }

    /// For the dialing side. Connects, and checks that `peer` answers.
    pub(crate) async fn introduce(
        &self,
        attempt: Attempt<'_>,
        peer: NodeId,
        group: LaneGroup,
    ) -> Result<Connection, HandshakeError> {
        let (stream, answer) = attempt.greet(&self.hello(peer, group).encode()).await?;
        let answer = Hello::decode(&answer)?;
        let version = self.verify(&answer, Some(peer))?;
        if answer.group != probe::offer(group) {
            return Err(HandshakeError::NoProbes);
        }
        Ok(Connection {
            stream,
            group,
            version,
            incarnation: answer.incarnation,
        })
    }

    /// For the dialed side. Checks the hello of the dialing node. Call [`answer`](Self::answer)
    /// next.
    pub(crate) async fn check(
        &self,
        stream: &mut Stream,
        hello: &Hello,
    ) -> Result<(), HandshakeError> {
        if let Err(error) = self.verify(hello, None) {
            // With this node's hello, the peer finds the same mismatch and logs it too.
            let _ = self.answer(stream, hello).await;
            return Err(error);
        }
        Ok(())
    }

    /// For the dialed side. Accepts the connection.
    pub(crate) async fn answer(
        &self,
        stream: &mut Stream,
        hello: &Hello,
    ) -> Result<(), HandshakeError> {
        let answer = self.hello(hello.node, probe::offer(hello.group));
        write_hello(stream, &answer.encode()).await
    }
}

/// Why there is no connection.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HandshakeError {
    #[error("{}{}", .0, network_advice(.0))]
    Io(io::Error),
    #[error(
        "the peer closed the connection after {0} of {HELLO_BYTES} bytes of its hello; its log \
         says why"
    )]
    Closed(usize),
    #[error("{0}")]
    Hello(#[from] HelloError),
    #[error(
        "{node} speaks versions {} to {}, this node {} to {}; {advice}",
        theirs.start(), theirs.end(), ours.start(), ours.end()
    )]
    OldVersions {
        node: NodeId,
        ours: RangeInclusive<u8>,
        theirs: RangeInclusive<u8>,
        advice: &'static str,
    },
    #[error("the peer accepts no probes; {OLD_RELEASE_ADVICE}")]
    NoProbes,
    #[error("this client runs a release of Quorate before 0.1.4; upgrade the client")]
    OldClient,
    #[error("{0} is not a peer of this node; add it to the peers, or stop it")]
    UnknownPeer(NodeId),
    #[error("{0} was added, moved or removed during the handshake; it connects again by itself")]
    PeerChanged(NodeId),
    #[error(
        "{node} is not a peer of this node, and {limit} other nodes that are not peers are \
         connected; retry when they are gone"
    )]
    TooManyStrangers { node: NodeId, limit: usize },
    #[error(
        "{node} has incarnation {}, but was already here with {}; it is admitted when it answers \
         at the address of {node}. That is normal after a replacement, but if it lasts, correct \
         that address on this node",
        found.0, known.0
    )]
    OldIncarnation {
        node: NodeId,
        found: Incarnation,
        known: Incarnation,
    },
    #[error(
        "{node} has incarnation {}, but another process answers at the address of {node} with {}; \
         stop one of them, or correct the address of {node} on this node",
        found.0, known.0
    )]
    Elsewhere {
        node: NodeId,
        found: Incarnation,
        known: Incarnation,
    },
    #[error(
        "the peer uses TLS, and this node does not; give certificates to all nodes, or to none"
    )]
    SpeaksTls,
    #[cfg(feature = "tls-no-provider")]
    #[error("{0}")]
    Tls(String),
    #[cfg(feature = "tls-no-provider")]
    #[error(
        "the peer closed the connection during the TLS handshake; see its log, or check that a \
         node with TLS runs there"
    )]
    TlsClosed,
    #[cfg(feature = "tls-no-provider")]
    #[error("the peer claims to be {node}, but does not prove it: {reason}")]
    Impostor { node: NodeId, reason: String },
    #[error(
        "the peer claims to be {0}, but the program has not accepted its stream as \
         `Origin::Node`; check its credentials"
    )]
    NoNode(NodeId),
    #[error("no handshake within {0:?}; check the network, and whether the peer is overloaded")]
    Timeout(Duration),
    #[error("cannot resolve the name within {0:?}; check the name servers")]
    SlowLookup(Duration),
}

fn network_advice(error: &io::Error) -> &'static str {
    use io::ErrorKind::{ConnectionRefused, HostUnreachable, NetworkUnreachable, TimedOut};
    match error.kind() {
        ConnectionRefused => "; nothing listens there: start the node, or correct its address",
        HostUnreachable | NetworkUnreachable | TimedOut => {
            "; check the network and the firewalls, or correct the address"
        }
        _ => "",
    }
}

impl HandshakeError {
    /// Whether the peer needs an upgrade.
    pub(crate) const fn is_peer_too_old(&self) -> bool {
        matches!(self, Self::OldVersions { .. } | Self::NoProbes)
    }

    /// Explains an error of a stream, which may come from the system or from TLS.
    pub(crate) fn from_io(error: io::Error) -> Self {
        #[cfg(feature = "tls-no-provider")]
        if let Some(fault) = crate::tls::fault(&error) {
            return Self::Tls(fault);
        }
        Self::Io(error)
    }
}

pub(crate) async fn write_hello(
    stream: &mut Stream,
    hello: &[u8; HELLO_BYTES],
) -> Result<(), HandshakeError> {
    stream
        .write_all(hello)
        .await
        .map_err(HandshakeError::from_io)?;
    stream.flush().await.map_err(HandshakeError::from_io)
}

/// The first bytes of TLS: a handshake record, or an alert in answer to a plain hello.
const TLS_RECORDS: [[u8; 2]; 2] = [[0x16, 3], [0x15, 3]];

pub(crate) async fn read_hello(stream: &mut Stream) -> Result<[u8; HELLO_BYTES], HandshakeError> {
    let mut bytes = [0; HELLO_BYTES];
    let mut filled = 0;
    while let Some(rest) = bytes.get_mut(filled..)
        && !rest.is_empty()
    {
        match stream.read(rest).await.map_err(HandshakeError::from_io)? {
            0 => return Err(HandshakeError::Closed(filled)),
            read => filled += read,
        }
        if filled >= 2 && TLS_RECORDS.iter().any(|record| bytes.starts_with(record)) {
            return Err(HandshakeError::SpeaksTls);
        }
        // Another protocol may send less than a hello and then wait, so check the magic number as
        // soon as it is there. The other errors mean nothing while bytes are missing.
        if filled >= 8
            && let Err(error @ HelloError::NotAHello { .. }) = Hello::decode(&bytes)
        {
            return Err(error.into());
        }
    }
    Ok(bytes)
}
