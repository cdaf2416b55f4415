//! The transport that the groups of a host share.
//!
//! Thousands of groups can have a message for the same node at once, more than the queues of a
//! transport take. The rest waits here, and heartbeats go first: a lost one costs many groups their
//! leader.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::multi::{GroupId, Parcel};
use quorate_raft_core::{LinkReport, Message};
use quorate_transport::wrap::AnyTransport;
use quorate_transport::{Lane, Received, Refused, Transmit, Transport, Wire};

use crate::addresses::{AddressBook, Clue};
use crate::driver::Outlet;

/// The bytes that a message needs for its group.
pub(super) const GROUP_BYTES: usize = 8;

/// When to try again if the transport has no room.
const RETRY_AFTER: Duration = Duration::from_millis(1);

/// Maximum bytes of the messages of one kind that wait for one node.
const MAX_WAITING_BYTES: usize = 32 << 20;

pub(super) struct Switch {
    transport: AnyTransport<Parcel>,
    book: AddressBook,
    /// No queue is empty.
    backlog: BTreeMap<(Kind, NodeId), Waiting>,
}

#[derive(Default)]
struct Waiting {
    messages: VecDeque<Transmit<Parcel>>,
    bytes: usize,
}

/// In the order in which they are sent.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Kind {
    Heartbeats,
    OfGroup(Lane),
    Transfer,
}

impl Kind {
    const fn of(transmit: &Transmit<Parcel>) -> Self {
        match &transmit.message {
            Parcel::Group { message, .. } if message.is_transfer() => Self::Transfer,
            Parcel::Group {
                message: Message::LinkReport(_),
                ..
            } => Self::Heartbeats,
            Parcel::Group { .. } => Self::OfGroup(transmit.lane),
            _ => Self::Heartbeats,
        }
    }

    /// Maximum number of messages that wait for one node. Further ones are refused.
    const fn limit(self) -> usize {
        match self {
            Self::Heartbeats => 64,
            Self::OfGroup(_) => 65_536,
            // The driver keeps the message, and waits.
            Self::Transfer => 0,
        }
    }
}

impl Switch {
    pub(super) fn new(
        transport: impl Transport<Message = Parcel> + Send + 'static,
        election_timeout: Duration,
    ) -> Self {
        Self {
            transport: AnyTransport::new(transport),
            book: AddressBook::new(election_timeout),
            backlog: BTreeMap::new(),
        }
    }

    /// Only a refusal shows that a peer is silent: a greeting also gets no answer from a host that
    /// lacks the group.
    pub(super) fn send(
        &mut self,
        transmit: Transmit<Parcel>,
        now: Instant,
    ) -> Result<(), Refused<Parcel>> {
        let to = transmit.to;
        let is_beat = matches!(transmit.message, Parcel::Beats(_));
        let sent = self.send_or_queue(transmit);
        match sent {
            Err(Refused::Unreachable(_) | Refused::UnknownPeer(_)) => {
                self.note(to, Clue::Silence, now)
            }
            Ok(()) if is_beat => self.note(to, Clue::Connection, now),
            _ => {}
        }
        sent
    }

    fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant) {
        if let Some(address) = self.book.note(peer, clue, now) {
            self.transport.connect(peer, address);
        }
    }

    fn send_or_queue(&mut self, transmit: Transmit<Parcel>) -> Result<(), Refused<Parcel>> {
        let kind = Kind::of(&transmit);
        let to = transmit.to;
        let waiting = self.backlog.get(&(kind, to));
        let (count, bytes) =
            waiting.map_or((0, 0), |waiting| (waiting.messages.len(), waiting.bytes));
        let transmit = if count > 0 {
            transmit
        } else {
            match self.transport.send(transmit) {
                Err(Refused::Full(transmit)) => transmit,
                other => return other,
            }
        };
        if count >= kind.limit() || bytes >= MAX_WAITING_BYTES {
            return Err(Refused::Full(transmit));
        }
        let waiting = self.backlog.entry((kind, to)).or_default();
        waiting.bytes += transmit.message.encoded_len();
        waiting.messages.push_back(transmit);
        Ok(())
    }

    /// Sends the waiting messages for which there is room. Those that are refused for another
    /// reason are lost.
    pub(super) fn send_backlog(&mut self) {
        self.backlog.retain(|_, waiting| {
            while let Some(transmit) = waiting.messages.pop_front() {
                let bytes = transmit.message.encoded_len();
                if let Err(Refused::Full(transmit)) = self.transport.send(transmit) {
                    waiting.messages.push_front(transmit);
                    return true;
                }
                waiting.bytes -= bytes;
            }
            false
        });
    }

    /// When to call [`send_backlog`](Self::send_backlog) next.
    pub(super) fn due(&self, now: Instant) -> Option<Instant> {
        (!self.backlog.is_empty()).then(|| now + RETRY_AFTER)
    }

    pub(super) fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Parcel>> {
        self.transport.poll_recv(cx)
    }

    pub(super) fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        self.transport.poll_stopped(cx)
    }

    pub(super) fn poll_arriving(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        self.transport.poll_arriving(cx)
    }

    pub(super) fn loses_large_packets(&self, peer: NodeId) -> bool {
        self.transport.loses_large_packets(peer)
    }

    pub(super) fn has_expired_certificate(&self) -> bool {
        self.transport.has_expired_certificate()
    }

    /// The report holds for all groups, so the receiver ignores the group of its parcel.
    pub(super) fn send_report(
        &mut self,
        to: NodeId,
        report: LinkReport,
        now: Instant,
    ) -> Result<(), Refused<Parcel>> {
        let group = GroupId(0);
        let message = Message::LinkReport(report.into());
        let message = Parcel::Group { group, message };
        let lane = Lane::Urgent;
        self.send(Transmit { to, lane, message }, now)
    }

    pub(super) fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.transport.poll_close(cx)
    }
}

/// The outlet of one group, during its turn. It never disconnects a node, which other groups may
/// need.
pub(super) struct Port<'a> {
    switch: &'a mut Switch,
    group: GroupId,
}

impl<'a> Port<'a> {
    pub(super) const fn new(switch: &'a mut Switch, group: GroupId) -> Self {
        Self { switch, group }
    }
}

impl Outlet for Port<'_> {
    fn send(&mut self, transmit: Transmit<Message>, now: Instant) -> Result<(), Refused<Message>> {
        let Transmit { to, lane, message } = transmit;
        let group = self.group;
        let message = Parcel::Group { group, message };
        let sent = self.switch.send(Transmit { to, lane, message }, now);
        sent.map_err(|refused| match refused {
            Refused::Full(transmit) => Refused::Full(unpack(transmit)),
            Refused::TooLarge(transmit) => Refused::TooLarge(unpack(transmit)),
            Refused::Unsupported(transmit) => Refused::Unsupported(unpack(transmit)),
            Refused::UnknownPeer(transmit) => Refused::UnknownPeer(unpack(transmit)),
            other => Refused::Unreachable(unpack(other.into_transmit())),
        })
    }

    fn note(&mut self, peer: NodeId, clue: Clue<'_>, now: Instant) {
        self.switch.note(peer, clue, now);
    }

    fn has_expired_certificate(&self) -> bool {
        self.switch.has_expired_certificate()
    }

    fn loses_large_packets(&self, peer: NodeId) -> bool {
        self.switch.loses_large_packets(peer)
    }

    fn is_too_old(&self, peer: NodeId) -> bool {
        self.switch.transport.is_too_old(peer)
    }
}

fn unpack(transmit: Transmit<Parcel>) -> Transmit<Message> {
    let Transmit { to, lane, message } = transmit;
    let Parcel::Group { message, .. } = message else {
        unreachable!("a group sends only its own messages")
    };
    Transmit { to, lane, message }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use quorate_raft_core::{Commit, Index, ProposeRequest, Term};
    use quorate_transport::Memory;

    use super::*;

    const TO: NodeId = NodeId(2);

    fn of_group(group: u64, lane: Lane) -> Transmit<Parcel> {
        let term = Term(1);
        let commit = Index(1);
        let group = GroupId(group);
        let message = Message::Commit(Commit { term, commit });
        let message = Parcel::Group { group, message };
        Transmit {
            to: TO,
            lane,
            message,
        }
    }

    #[test]
    fn large_messages_wait_up_to_a_number_of_bytes() {
        let mut mesh = Memory::mesh([NodeId(1), TO], 1)
            .into_iter()
            .map(|transport| Switch::new(transport, Duration::ZERO));
        let mut sender = mesh.next().unwrap();
        let _receiver = mesh.next().unwrap();
        let message = Message::ProposeRequest(ProposeRequest {
            term: Term(1),
            session: 1,
            number: 1,
            command: vec![7; 1 << 20].into(),
        });
        let group = GroupId(1);
        let lane = Lane::Log;
        let large = Transmit {
            to: TO,
            lane,
            message: Parcel::Group { group, message },
        };
        let accepted = (0..99).take_while(|_| sender.send_or_queue(large.clone()).is_ok());
        assert_eq!(accepted.count(), 1 + (MAX_WAITING_BYTES >> 20));
    }

    #[test]
    fn messages_wait_in_order_behind_heartbeats_and_up_to_a_limit() {
        let mut mesh = Memory::mesh([NodeId(1), TO], 1)
            .into_iter()
            .map(|transport| Switch::new(transport, Duration::ZERO));
        let mut sender = mesh.next().unwrap();
        let mut receiver = mesh.next().unwrap();
        let lane = Lane::Urgent;
        let accepted =
            (0..).take_while(|group| sender.send_or_queue(of_group(*group, lane)).is_ok());
        let accepted = accepted.count();
        assert_eq!(accepted, 1 + Kind::OfGroup(lane).limit());
        let message = Parcel::Beats(Box::default());
        sender
            .send_or_queue(Transmit {
                to: TO,
                lane,
                message,
            })
            .unwrap();
        let mut cx = Context::from_waker(Waker::noop());
        let mut arrived = Vec::new();
        while let Poll::Ready(received) = receiver.poll_recv(&mut cx) {
            arrived.push(match received.message {
                Parcel::Group { group, .. } => Some(group.0),
                _ => None,
            });
            sender.send_backlog();
        }
        let expected = [Some(0), None]
            .into_iter()
            .chain((1..accepted as u64).map(Some));
        assert!(arrived.into_iter().eq(expected));
        assert_eq!(sender.due(Instant::ORIGIN), None);
    }
}
