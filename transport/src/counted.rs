//! A transport wrapper that counts messages and bytes.

use alloc::collections::BTreeMap;
use core::fmt;
use core::task::{Context, Poll};

use quorate_clocks::NodeId;

use crate::transport::ByLane;
use crate::{FRAME_HEADER_BYTES, Guarantees, Lane, Received, Refused, Transmit, Transport, Wire};

/// Counts the messages and bytes that pass through a transport, by peer and lane.
///
/// Use it to find out who fills a link. [`Counted::new`] counts the bytes of the encoded messages;
/// [`Counted::measured_by`] takes a function of yours.
///
/// **Guarantees:** those of the wrapped transport. Messages are not changed, delayed or copied.
///
/// Received messages are counted by peer only, because [`Received`] does not contain the lane.
/// Messages to unknown nodes have no entry, and neither have messages from more than 4,096 nodes,
/// so the memory is bounded.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Count, Counted, Lane, Memory, Transmit, Transport};
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 1).into_iter();
/// let mut one = Counted::measured_by(mesh.next().unwrap(), |text: &&str| text.len());
///
/// let hello = Transmit { to: NodeId(2), lane: Lane::Log, message: "hello" };
/// one.send(hello.clone())?;
/// assert!(one.send(hello).is_err(), "there is room for one");
///
/// let counts = one.counts();
/// assert_eq!(counts.sent(NodeId(2), Lane::Log), Count { messages: 1, bytes: 5 });
/// assert_eq!(counts.refused(NodeId(2), Lane::Log), Count { messages: 1, bytes: 5 });
/// assert_eq!(counts.sent(NodeId(2), Lane::Bulk), Count::default());
/// # Ok::<(), quorate_transport::Refused<&str>>(())
/// ```
pub struct Counted<T: Transport> {
    inner: T,
    measure: fn(&T::Message) -> usize,
    counts: Counts,
}

/// More than any cluster needs.
const PEERS_MAX: usize = 4_096;

impl<T: Transport<Message: Wire>> Counted<T> {
    /// Counts the bytes of the frames, headers included, in the newest version of the encoding.
    pub fn new(inner: T) -> Self {
        Self::measured_by(inner, |message| message.encoded_len() + FRAME_HEADER_BYTES)
    }
}

impl<T: Transport> Counted<T> {
    /// Counts the bytes that `measure` returns for each message.
    pub const fn measured_by(inner: T, measure: fn(&T::Message) -> usize) -> Self {
        Self {
            inner,
            measure,
            counts: Counts {
                peers: BTreeMap::new(),
                strangers: Count {
                    messages: 0,
                    bytes: 0,
                },
            },
        }
    }

    /// Returns the counts.
    pub const fn counts(&self) -> &Counts {
        &self.counts
    }

    /// Returns the counts, and starts again from zero.
    pub fn take_counts(&mut self) -> Counts {
        core::mem::take(&mut self.counts)
    }

    /// Returns the wrapped transport.
    pub const fn inner(&self) -> &T {
        &self.inner
    }

    /// Returns the wrapped transport and drops the counts.
    pub fn into_inner(self) -> T {
        self.inner
    }
}

impl<T: Transport> Transport for Counted<T> {
    type Message = T::Message;

    const GUARANTEES: Guarantees = T::GUARANTEES;

    crate::forward_to!(inner);

    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        let bytes = (self.measure)(&transmit.message);
        let to = transmit.to;
        let lane = transmit.lane;
        let result = self.inner.send(transmit);
        // An entry for each unknown node would let the map grow without limit.
        if let Err(Refused::UnknownPeer(_)) = result {
            self.counts.strangers.add(bytes);
            return result;
        }
        let peer = self.counts.peers.entry(to).or_default();
        let counts = if result.is_ok() {
            &mut peer.sent
        } else {
            &mut peer.refused
        };
        counts.get_mut(lane).add(bytes);
        result
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        let polled = self.inner.poll_recv(cx);
        if let Poll::Ready(received) = &polled {
            let bytes = (self.measure)(&received.message);
            let peers = &mut self.counts.peers;
            // Strangers may come with ever new ids.
            if peers.len() < PEERS_MAX || peers.contains_key(&received.from) {
                peers.entry(received.from).or_default().received.add(bytes);
            }
        }
        polled
    }
}

impl<T: Transport + fmt::Debug> fmt::Debug for Counted<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Counted")
            .field("inner", &self.inner)
            .field("counts", &self.counts)
            .finish_non_exhaustive()
    }
}

/// The counts of a [`Counted`] transport.
///
/// ```
/// use quorate_transport::{Count, Counts};
///
/// let counts = Counts::default();
/// assert_eq!(counts.peers().count(), 0);
/// assert_eq!(counts.strangers(), Count::default());
/// ```
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Counts {
    peers: BTreeMap<NodeId, PeerCounts>,
    strangers: Count,
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
struct PeerCounts {
    sent: ByLane<Count>,
    refused: ByLane<Count>,
    received: Count,
}

impl Counts {
    /// Messages that the transport accepted for `peer`. Some of them may not have arrived.
    pub fn sent(&self, peer: NodeId, lane: Lane) -> Count {
        self.of(peer, |peer| *peer.sent.get(lane))
    }

    /// Messages to `peer` that the transport refused.
    pub fn refused(&self, peer: NodeId, lane: Lane) -> Count {
        self.of(peer, |peer| *peer.refused.get(lane))
    }

    /// Messages that arrived from `peer`, in all lanes.
    pub fn received(&self, peer: NodeId) -> Count {
        self.of(peer, |peer| peer.received)
    }

    /// Messages that were refused because they were for an unknown node.
    pub const fn strangers(&self) -> Count {
        self.strangers
    }

    /// The peers with counts, ordered by id.
    pub fn peers(&self) -> impl Iterator<Item = NodeId> {
        self.peers.keys().copied()
    }

    fn of(&self, peer: NodeId, count: impl Fn(&PeerCounts) -> Count) -> Count {
        self.peers.get(&peer).map(count).unwrap_or_default()
    }
}

/// A number of messages, and their size.
///
/// ```
/// use quorate_transport::Count;
///
/// let count = Count { messages: 2, bytes: 512 };
/// assert_eq!(count.to_string(), "2 messages of 512 bytes");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct Count {
    pub messages: u64,
    /// The size of all messages together.
    pub bytes: u64,
}

impl Count {
    const fn add(&mut self, bytes: usize) {
        self.messages = self.messages.saturating_add(1);
        self.bytes = self.bytes.saturating_add(bytes as u64);
    }
}

impl fmt::Display for Count {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} messages of {} bytes", self.messages, self.bytes)
    }
}
