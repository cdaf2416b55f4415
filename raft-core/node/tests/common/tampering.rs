//! A transport that delays snapshots, lowers acknowledgements, and drops votes and entries.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use quorate_clocks::NodeId;
use quorate_raft_core::{AppendOutcome, Message, Payload};
use quorate_test_kit::Cable;
use quorate_transport::bulk::{BulkMessage, TransferId};
use quorate_transport::{Memory, Received, Refused, Transmit, Transport, Wire};

pub(crate) const LATE_OFFERS: [TransferId; 2] = [TransferId(10), TransferId(11)];

/// Every append with this command is lost.
pub(crate) const NEVER_ARRIVES: Bytes = Bytes::from_static(b"never arrives");

/// How the messages of a cluster are tampered with. The lists have one item for each node.
pub(crate) struct Tricks {
    /// The number of snapshot chunks that may still arrive.
    pub(crate) chunks: Vec<AtomicUsize>,
    /// The highest index that a follower can acknowledge. A higher one is lowered to this.
    pub(crate) acknowledged: AtomicU64,
    pub(crate) loses_votes: Vec<AtomicBool>,
    pub(crate) loses_entries: Vec<AtomicBool>,
    /// The nodes with this flag get no messages from each other.
    pub(crate) is_estranged: Vec<AtomicBool>,
    pub(crate) has_expired_certificate: Vec<AtomicBool>,
    /// The others take a stopped node with this flag for one that runs an old release.
    pub(crate) is_too_old: Vec<AtomicBool>,
    /// The transports of the nodes with this flag report that about each other.
    pub(crate) loses_large_packets: Vec<AtomicBool>,
    /// The next offer of a snapshot arrives between late offers of the snapshots at
    /// [`LATE_OFFERS`].
    pub(crate) has_late_offers: Vec<AtomicBool>,
    /// The first transfer that the node has refused.
    pub(crate) first_refused: Vec<OnceLock<TransferId>>,
}

impl Tricks {
    pub(super) fn none(size: usize) -> Self {
        Self {
            chunks: (0..size).map(|_| usize::MAX.into()).collect(),
            acknowledged: u64::MAX.into(),
            loses_votes: (0..size).map(|_| false.into()).collect(),
            loses_entries: (0..size).map(|_| false.into()).collect(),
            is_estranged: (0..size).map(|_| false.into()).collect(),
            has_expired_certificate: (0..size).map(|_| false.into()).collect(),
            is_too_old: (0..size).map(|_| false.into()).collect(),
            loses_large_packets: (0..size).map(|_| false.into()).collect(),
            has_late_offers: (0..size).map(|_| false.into()).collect(),
            first_refused: vec![OnceLock::new(); size],
        }
    }
}

pub(super) struct Tampering {
    pub(super) inner: Cable<Memory<Message>>,
    pub(super) tricks: Arc<Tricks>,
    /// The number of this node.
    pub(super) at: usize,
    /// Chunks and offers that may not arrive yet. They are checked again with the next message.
    pub(super) late: VecDeque<Received<Message>>,
}

impl Tampering {
    fn takes_chunk(&self) -> bool {
        let one_less = |left: usize| left.checked_sub(1);
        let chunks = &self.tricks.chunks[self.at];
        chunks.try_update(Relaxed, Relaxed, one_less).is_ok()
    }
}

impl Transport for Tampering {
    type Message = Message;

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        if let Message::Transfer(message) = &transmit.message.clone().untagged()
            && let BulkMessage::Refusal { id, .. } = **message
        {
            self.tricks.first_refused[self.at].get_or_init(|| id);
        }
        let is_estranged =
            |at| (self.tricks.is_estranged.get(at)).is_some_and(|it: &AtomicBool| it.load(Relaxed));
        if is_estranged(self.at) && is_estranged(transmit.to.0 as usize) {
            return Ok(());
        }
        self.inner.send(transmit)
    }

    fn loses_large_packets(&self, peer: NodeId) -> bool {
        let has_flag = |at| {
            self.tricks
                .loses_large_packets
                .get(at)
                .is_some_and(|it: &AtomicBool| it.load(Relaxed))
        };
        has_flag(self.at) && has_flag(peer.0 as usize)
    }

    fn is_too_old(&self, peer: NodeId) -> bool {
        let flag = self.tricks.is_too_old.get(peer.0 as usize);
        flag.is_some_and(|it| it.load(Relaxed))
    }

    fn has_expired_certificate(&self) -> bool {
        self.tricks.has_expired_certificate[self.at].load(Relaxed)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        if !self.late.is_empty()
            && self.takes_chunk()
            && let Some(chunk) = self.late.pop_front()
        {
            return Poll::Ready(chunk);
        }
        loop {
            let mut received = ready!(self.inner.poll_recv(cx));
            let mut content = received.message.clone().untagged();
            if let Message::AppendReply(reply) = &mut content
                && let AppendOutcome::Matched { index } = &mut reply.outcome
            {
                index.0 = index.0.min(self.tricks.acknowledged.load(Relaxed));
                received.message = with_tag_of(&received.message, &content);
            }
            if let [Some(before), Some(after)] = LATE_OFFERS.map(|id| offer_of(id, &received))
                && self.tricks.has_late_offers[self.at].swap(false, Relaxed)
            {
                self.late.extend([received, after]);
                return Poll::Ready(before);
            }
            let is_chunk = match &content {
                Message::SnapshotChunk(_) => true,
                Message::Transfer(message) => matches!(**message, BulkMessage::Chunk { .. }),
                _ => false,
            };
            let is_lost = match &content {
                Message::VoteReply(_) => self.tricks.loses_votes[self.at].load(Relaxed),
                Message::Append(append) => {
                    self.tricks.loses_entries[self.at].load(Relaxed)
                        || append
                            .entries
                            .iter()
                            .any(|entry| *entry.payload == Payload::Command(NEVER_ARRIVES))
                }
                _ => false,
            };
            if is_chunk && !self.takes_chunk() {
                self.late.push_back(received);
            } else if !is_lost {
                return Poll::Ready(received);
            }
        }
    }
}

/// The same offer for another snapshot. `None` for other messages.
fn offer_of(id: TransferId, received: &Received<Message>) -> Option<Received<Message>> {
    let Message::Transfer(mut message) = received.message.clone().untagged() else {
        return None;
    };
    let BulkMessage::Offer { manifest, .. } = &mut *message else {
        return None;
    };
    manifest.id = id;
    Some(Received {
        from: received.from,
        message: with_tag_of(&received.message, &Message::Transfer(message)),
    })
}

/// Replaces the content of a tagged message by another one of its kind.
fn with_tag_of(original: &Message, content: &Message) -> Message {
    let mut bytes = BytesMut::new();
    original.encode(&mut bytes);
    bytes.truncate(size_of::<u32>());
    content.encode(&mut bytes);
    Message::decode(Message::VERSION, original.kind(), bytes.freeze()).unwrap()
}
