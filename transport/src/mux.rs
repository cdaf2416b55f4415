//! Several machines that share one transport.

mod switch;

use alloc::sync::Arc;
use core::fmt;
use core::task::{Context, Poll};

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;

use crate::{Guarantees, Pieces, Received, Refused, Transmit, Transport, Wire, WireError};
use switch::Shared;

/// Lets several machines share one transport. Each uses its own channel.
///
/// Without this, a process with many Raft groups needs a port and a set of connections for each.
/// The header of each frame contains the channel.
///
/// [`port`](Self::port) returns the [`Transport`] of one machine. A machine must use the same
/// channel on every node.
///
/// **Guarantees:** within a channel, those of the wrapped transport, except that messages which
/// arrive for a full queue are lost. Between channels:
///
/// * A slow machine does not delay the others: every channel has its own bounded queue of received
///   messages.
/// * All channels get an equal share. When the transport's queue to a peer is full, messages wait
///   in a queue of their channel, one for each peer and lane, and the channels take turns. A
///   waiting message continues with the next call of any port, because a transport does not report
///   that it has room again.
/// * A message for a channel without a port is dropped and counted. A newer node may have a machine
///   that this one does not know.
///
/// The wrapped transport is called under a lock, so a waker must not call a port of the same mux
/// directly. The wakers of async runtimes do not.
///
/// ```
/// use core::task::{Context, Poll, Waker};
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Lane, Memory, Mux, Received, Transmit, Transport};
///
/// const VOTES: u8 = 0;
/// const LEASES: u8 = 1;
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 16).into_iter();
/// let one = Mux::new(mesh.next().unwrap());
/// let two = Mux::new(mesh.next().unwrap());
/// let mut leases_of_one = one.port(LEASES, 16)?;
/// let mut votes_of_two = two.port(VOTES, 16)?;
/// let mut leases_of_two = two.port(LEASES, 16)?;
///
/// leases_of_one.send(Transmit { to: NodeId(2), lane: Lane::Log, message: "acquire" })?;
///
/// let mut cx = Context::from_waker(Waker::noop());
/// assert_eq!(votes_of_two.poll_recv(&mut cx), Poll::Pending);
/// let acquire = Received { from: NodeId(1), message: "acquire" };
/// assert_eq!(leases_of_two.poll_recv(&mut cx), Poll::Ready(acquire));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Mux<T: Transport<Message = Tagged<M>>, M>(Arc<Shared<T, M>>);

impl<T: Transport<Message = Tagged<M>>, M> Mux<T, M> {
    /// Shares `transport`. It closes with its last port, or with the last handle to it.
    pub fn new(transport: T) -> Self {
        Self(Arc::new(Shared::new(transport)))
    }

    /// Opens the port of `channel`. At most `capacity` received messages wait in it, and as many to
    /// be sent for each peer and lane. At least 1.
    ///
    /// Closing or dropping the port frees the channel.
    ///
    /// # Errors
    ///
    /// The channel is in use.
    pub fn port(&self, channel: u8, capacity: usize) -> Result<MuxPort<T, M>, ChannelTaken> {
        if self.0.lock().open(channel, capacity.max(1)) {
            Ok(MuxPort {
                shared: Arc::clone(&self.0),
                channel,
                closed: false,
            })
        } else {
            Err(ChannelTaken { channel })
        }
    }

    /// Returns how many messages were dropped.
    pub fn counts(&self) -> MuxCounts {
        self.0.lock().counts()
    }
}

impl<T: Transport<Message = Tagged<M>>, M> Clone for Mux<T, M> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Transport<Message = Tagged<M>>, M> fmt::Debug for Mux<T, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Mux")
            .field("counts", &self.counts())
            .finish_non_exhaustive()
    }
}

/// The transport of one machine that shares a [`Mux`].
///
/// [`Refused::Full`] means that the queue of this channel is full. Other channels may have room.
///
/// Closing the last port closes the shared transport.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{ChannelTaken, Memory, Mux};
///
/// let mesh = Memory::<quorate_transport::Tagged<u64>>::mesh([NodeId(1)], 1);
/// let mux = Mux::new(mesh.into_iter().next().unwrap());
/// let port = mux.port(3, 1)?;
/// assert_eq!(port.channel(), 3);
/// assert_eq!(mux.port(3, 1).unwrap_err(), ChannelTaken { channel: 3 });
/// drop(port);
/// assert!(mux.port(3, 1).is_ok());
/// # Ok::<(), ChannelTaken>(())
/// ```
pub struct MuxPort<T: Transport<Message = Tagged<M>>, M> {
    shared: Arc<Shared<T, M>>,
    channel: u8,
    closed: bool,
}

impl<T: Transport<Message = Tagged<M>>, M> MuxPort<T, M> {
    /// The channel of this port.
    pub const fn channel(&self) -> u8 {
        self.channel
    }
}

impl<T: Transport<Message = Tagged<M>>, M> Transport for MuxPort<T, M> {
    type Message = M;

    const GUARANTEES: Guarantees = T::GUARANTEES;

    fn max_message_bytes(&self) -> usize {
        self.shared.lock().max_message_bytes()
    }

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        if self.closed {
            return Err(Refused::Unreachable(transmit));
        }
        self.shared.lock().send(self.channel, transmit)
    }

    /// Applies to all ports.
    fn connect(&mut self, peer: NodeId, address: &str) {
        self.shared.lock().transport().connect(peer, address);
    }

    /// Applies to all ports.
    fn disconnect(&mut self, peer: NodeId) {
        self.shared.lock().transport().disconnect(peer);
    }

    /// Applies to all ports.
    fn accept_strangers(&mut self) {
        self.shared.lock().transport().accept_strangers();
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        if self.closed {
            return Poll::Pending;
        }
        self.shared.poll_recv(self.channel, cx)
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.closed = true;
        self.shared.poll_close(self.channel, cx)
    }
}

impl<T: Transport<Message = Tagged<M>>, M> Drop for MuxPort<T, M> {
    fn drop(&mut self) {
        if !self.closed {
            self.shared.free(self.channel);
        }
    }
}

impl<T: Transport<Message = Tagged<M>>, M> fmt::Debug for MuxPort<T, M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MuxPort")
            .field("channel", &self.channel)
            .finish_non_exhaustive()
    }
}

/// A message and its channel, for machines that share a [`Mux`].
///
/// Its encoding is that of the message. The channel is sent in the header of the frame.
///
/// ```
/// use quorate_transport::Tagged;
///
/// let tagged = Tagged { channel: 3, message: "hello" };
/// assert_eq!(tagged.message, "hello");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Tagged<M> {
    pub channel: u8,
    pub message: M,
}

impl<M: Wire> Wire for Tagged<M> {
    const VERSION: u8 = M::VERSION;
    const OLDEST: u8 = M::OLDEST;
    const UPGRADE_ADVICE: &'static str = M::UPGRADE_ADVICE;

    fn kind(&self) -> u8 {
        self.message.kind()
    }

    fn since(&self) -> u8 {
        self.message.since()
    }

    fn encoded_len(&self) -> usize {
        self.message.encoded_len()
    }

    fn encode(&self, out: &mut BytesMut) {
        self.message.encode(out);
    }

    fn encode_version(&self, version: u8, out: &mut BytesMut) {
        self.message.encode_version(version, out);
    }

    fn encode_pieces(&self, version: u8, out: &mut Pieces) {
        self.message.encode_pieces(version, out);
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        Self::decode_on(0, version, kind, body)
    }

    fn channel(&self) -> u8 {
        self.channel
    }

    fn decode_on(channel: u8, version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        let message = M::decode(version, kind, body)?;
        Ok(Self { channel, message })
    }
}

/// The channel already has a port.
///
/// ```
/// use quorate_transport::ChannelTaken;
///
/// let error = ChannelTaken { channel: 3 };
/// assert_eq!(error.to_string(), "channel 3 is in use; close its port first, or choose another channel");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[error("channel {channel} is in use; close its port first, or choose another channel")]
#[allow(missing_docs)]
pub struct ChannelTaken {
    pub channel: u8,
}

/// How many messages a [`Mux`] dropped, by reason.
///
/// ```
/// use quorate_transport::MuxCounts;
///
/// assert_eq!(MuxCounts::default().unknown, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct MuxCounts {
    /// Received for a channel without a port.
    pub unknown: u64,
    /// Received for a channel whose queue was full.
    pub overflowed: u64,
    /// Waited to be sent, until the transport refused them or their channel was closed.
    pub lost: u64,
}
