//! The contract of a transport: it carries messages between nodes and promises little.

use core::fmt;
use core::task::{Context, Poll};

use quorate_clocks::NodeId;

use crate::Transmit;

/// Carries messages between known nodes.
///
/// A message may be lost, delayed, reordered or delivered twice. It is never altered or invented,
/// and `from` is the node that really sent it. No call blocks, and every queue has a limit: a
/// message that does not fit is returned at once.
///
/// A machine must work with exactly these promises. Then it works with every transport.
///
/// Only [`send`](Self::send) and [`poll_recv`](Self::poll_recv) are required.
/// [`check_transport`](crate::contract::check_transport) tests an implementation.
#[cfg_attr(
    feature = "std",
    doc = "A plain thread receives with a [`Waiter`](crate::Waiter)."
)]
pub trait Transport {
    /// The type of the messages.
    type Message;

    /// What this transport promises beyond the rules above. Nothing by default.
    /// [`check_transport`](crate::contract::check_transport) tests it.
    const GUARANTEES: Guarantees = Guarantees::NONE;

    /// The largest message in bytes, measured by [`Wire::encoded_len`](crate::Wire::encoded_len).
    /// No limit by default.
    ///
    /// Larger messages always fail with [`Refused::TooLarge`]. So check at the start that your
    /// machine makes none.
    fn max_message_bytes(&self) -> usize {
        usize::MAX
    }

    /// Queues a message, or returns it at once with the reason.
    fn send(&mut self, transmit: Transmit<Self::Message>) -> Result<(), Refused<Self::Message>>;

    /// Returns the next message that has arrived. If there is none, the next one wakes `cx`.
    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Self::Message>>;

    /// Adds a peer, or moves it to a new address. A protocol calls this when it learns where its
    /// members are.
    ///
    /// Does nothing by default, for transports that know all addresses from the start.
    fn connect(&mut self, peer: NodeId, address: &str) {
        let _ = (peer, address);
    }

    /// Forgets a peer that has left for good. Does nothing by default.
    fn disconnect(&mut self, peer: NodeId) {
        let _ = peer;
    }

    /// From now on, also receives messages from nodes that are not peers, so that they can
    /// introduce themselves. Nothing can be sent to them until [`connect`](Self::connect) adds
    /// them. Does nothing by default.
    fn accept_strangers(&mut self) {}

    /// From now on, refuses at least one message as [`Refused::Unreachable`] before it sends
    /// anything over a new connection, except in [`Lane::Bulk`]. So a protocol can check who
    /// answers at the peer's address. Does nothing by default, and on the ports of a `Mux`, which
    /// share their connections.
    fn report_new_connections(&mut self) {}

    /// Returns a peer whose process seems to have stopped, for example because its connection has
    /// ended and its port refuses a new one. If there is none, the next one wakes `cx`.
    ///
    /// This is only a hint. A firewall or a proxy also refuses while the peer runs, and a dead
    /// machine refuses nothing. Receive the messages that have arrived before you poll this.
    ///
    /// Never ready by default, and on the ports of a `Mux`.
    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        let _ = cx;
        Poll::Pending
    }

    /// Returns a peer of which a large message is arriving slowly, so that its other messages may
    /// wait behind that one. If there is none, the next one wakes `cx`.
    ///
    /// This is only a hint. Repeat it several times a second while the message makes progress. A
    /// protocol can then tell a thin link from a peer that has failed.
    ///
    /// Never ready by default, and on the ports of a `Mux`.
    fn poll_arriving(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        let _ = cx;
        Poll::Pending
    }

    /// Whether the certificate of this node has expired. Its open connections may go on, but others
    /// refuse each new one. False by default, and on the ports of a `Mux`.
    fn has_expired_certificate(&self) -> bool {
        false
    }

    /// Whether `peer` answered the last attempt to connect, but was refused because its version is
    /// too old. Such a peer is unreachable, and yet it runs. False by default, and on the ports of
    /// a `Mux`.
    fn is_too_old(&self, peer: NodeId) -> bool {
        let _ = peer;
        false
    }

    /// Whether large packets to `peer` get lost while small ones arrive, as with a wrong MTU. Such
    /// a link carries heartbeats, and fails at the first large message. False by default, and on
    /// the ports of a `Mux`.
    fn loses_large_packets(&self, peer: NodeId) -> bool {
        let _ = peer;
        false
    }

    /// Sends what it still can, then frees its resources, such as a port. Becomes ready within a
    /// bounded time. After the first call, nothing more is accepted, and nothing more arrives.
    ///
    /// Dropping a transport closes it too, but does not tell when its resources are free.
    ///
    /// The default is ready at once and closes nothing: such a transport works until it is dropped.
    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        crate::contract::closing::report_default(cx);
        Poll::Ready(())
    }
}

/// What a transport promises beyond the rules of [`Transport`].
///
/// No machine may rely on this. It tells a test which faults to expect.
///
/// ```
/// use quorate_transport::{Faulty, Guarantees, Memory, Transport};
///
/// const IN_ONE_PROCESS: Guarantees = <Memory<u64> as Transport>::GUARANTEES;
/// assert!(IN_ONE_PROCESS.once && IN_ONE_PROCESS.ordered);
/// assert_eq!(<Faulty<Memory<u64>> as Transport>::GUARANTEES, Guarantees::NONE);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Guarantees {
    /// Each message arrives at most once.
    pub once: bool,
    /// Messages from one sender in one lane arrive in the order in which they were sent.
    pub ordered: bool,
}

impl Guarantees {
    /// Only the rules of [`Transport`].
    pub const NONE: Self = Self {
        once: false,
        ordered: false,
    };
}

/// A message that arrived.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Received<M> {
    /// The sender, as the transport verified it. Trust this, not a field of the message.
    pub from: NodeId,
    pub message: M,
}

/// Why a message was not accepted. Contains the message.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Refused<M> {
    /// The queue to that peer in that lane is full. Retry later.
    #[error("the {} queue to {} is full; retry later", .0.lane, .0.to)]
    Full(Transmit<M>),
    /// The message is larger than [`Transport::max_message_bytes`]. A retry fails again.
    #[error(
        "the {} message to {} is larger than the transport allows (max_message_bytes); send less \
         at once, or raise the limit",
        .0.lane,
        .0.to
    )]
    TooLarge(Transmit<M>),
    /// There is no connection to that peer. Retry later.
    #[error("there is no connection to {}; retry later", .0.to)]
    Unreachable(Transmit<M>),
    /// The peer runs an older version, which does not have this message. A retry fails until the
    /// peer is upgraded.
    #[error("{} runs an older version, which does not know this message; upgrade it", .0.to)]
    Unsupported(Transmit<M>),
    /// The transport does not know that node. A retry fails until the node is added.
    #[error("{} is not a peer of this transport; add it to the transport's peers", .0.to)]
    UnknownPeer(Transmit<M>),
}

impl<M> Refused<M> {
    /// Returns the message.
    pub fn into_transmit(self) -> Transmit<M> {
        match self {
            Self::Full(transmit)
            | Self::TooLarge(transmit)
            | Self::Unreachable(transmit)
            | Self::Unsupported(transmit)
            | Self::UnknownPeer(transmit) => transmit,
        }
    }
}

/// The priority of a message. Messages in different lanes do not wait for each other.
///
/// Otherwise a snapshot of a gigabyte delays the heartbeats behind it, and the followers start an
/// election, as happened to etcd.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Lane {
    /// Small and urgent: heartbeats, votes, acknowledgements.
    Urgent,
    /// Regular traffic: log entries.
    Log,
    /// Large and patient: snapshots.
    Bulk,
}

impl Lane {
    /// Every lane, most urgent first.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Log, Self::Bulk];

    /// The number of the lane in a frame.
    pub const fn to_byte(self) -> u8 {
        match self {
            Self::Urgent => 0,
            Self::Log => 1,
            Self::Bulk => 2,
        }
    }

    /// The lane with that number in a frame.
    pub const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            0 => Some(Self::Urgent),
            1 => Some(Self::Log),
            2 => Some(Self::Bulk),
            _ => None,
        }
    }
}

impl fmt::Display for Lane {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Urgent => "urgent",
            Self::Log => "log",
            Self::Bulk => "bulk",
        })
    }
}

/// One value for each lane.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct ByLane<T> {
    urgent: T,
    log: T,
    bulk: T,
}

impl<T> ByLane<T> {
    pub(crate) const fn get(&self, lane: Lane) -> &T {
        match lane {
            Lane::Urgent => &self.urgent,
            Lane::Log => &self.log,
            Lane::Bulk => &self.bulk,
        }
    }

    pub(crate) const fn get_mut(&mut self, lane: Lane) -> &mut T {
        match lane {
            Lane::Urgent => &mut self.urgent,
            Lane::Log => &mut self.log,
            Lane::Bulk => &mut self.bulk,
        }
    }
}
