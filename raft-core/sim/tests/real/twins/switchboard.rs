//! A transport with addresses. Like TCP, it checks the id of the node that answers, but not its
//! cluster.

use std::collections::BTreeMap;
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use quorate_clocks::NodeId;
use quorate_raft_core::{Admission, Append, Entries};
use quorate_raft_node::Message;
use quorate_raft_sim::real::{Computer, Socket, lock};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport, Wire};

use super::{SharedTown, member, side};

/// The encoding of a tagged message begins with its tag.
const TAG_BYTES: usize = 4;

pub(super) struct Switchboard {
    computer: Computer,
    town: SharedTown,
    socket: Socket<Message>,
    /// The addresses that the protocol has named. The others are those of the own side.
    addresses: BTreeMap<NodeId, u64>,
    /// The computer at the other end of each connection.
    connected: BTreeMap<NodeId, u64>,
    /// The tag of the last message to each node, which is also that of the messages from it.
    tags: BTreeMap<NodeId, [u8; TAG_BYTES]>,
}

impl Switchboard {
    pub(super) const fn new(computer: Computer, town: SharedTown, socket: Socket<Message>) -> Self {
        Self {
            computer,
            town,
            socket,
            addresses: BTreeMap::new(),
            connected: BTreeMap::new(),
            tags: BTreeMap::new(),
        }
    }

    /// Lets the tags collide, if the town wants that. Then only the greetings keep strangers apart.
    fn collide(&mut self, from: NodeId, message: Message) -> Message {
        if let Message::Greeting(_) = message {
            self.tags.remove(&from);
        }
        let collides = matches!(message, Message::Tagged(_)) && lock(&self.town).do_tags_collide;
        let Some(tag) = self.tags.get(&from).filter(|_| collides) else {
            return message;
        };
        let mut bytes = encode(&message);
        bytes[..TAG_BYTES].copy_from_slice(tag);
        Message::decode(Message::VERSION, message.kind(), bytes.freeze()).unwrap()
    }

    /// Keeps the message from a deaf computer, and sends it the verdicts that are due.
    fn delays(&mut self, target: u64, message: &Message) -> bool {
        let mut town = lock(&self.town);
        if town.deaf != Some(target) {
            return false;
        }
        let are_due = town.are_verdicts_due;
        let delayed = town.verdicts.entry(self.computer.id().0).or_default();
        if matches!(message, Message::Greeting(said) if said.introduction.decision == Admission::Removed)
        {
            delayed.push(message.clone());
        }
        let due = if are_due {
            std::mem::take(delayed)
        } else {
            Vec::new()
        };
        drop(town);
        for message in due {
            self.computer.count("a verdict arrives late");
            let to = NodeId(target);
            let lane = Lane::Urgent;
            drop(self.socket.send(Transmit { to, lane, message }));
        }
        true
    }
}

fn encode(message: &Message) -> BytesMut {
    let mut bytes = BytesMut::new();
    message.encode(&mut bytes);
    bytes
}

/// Cuts an append short. Only its bytes can keep the tag.
fn without_entries(message: &Message) -> Message {
    let Message::Append(append) = message.clone().untagged() else {
        return message.clone();
    };
    let mut bytes = encode(message);
    let entries = Entries::default();
    let empty = Message::Append(Append { entries, ..append });
    bytes.truncate(empty.encoded_len());
    let cut = Message::decode(Message::VERSION, message.kind(), bytes.freeze()).unwrap();
    assert_eq!(cut.clone().untagged(), empty);
    cut
}

impl Transport for Switchboard {
    type Message = Message;

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        let me = self.computer.id().0;
        let to = transmit.to;
        let lane = transmit.lane;
        if let Message::Tagged(_) = transmit.message {
            let tag = *encode(&transmit.message).first_chunk().unwrap();
            self.tags.insert(to, tag);
        }
        let address = self.addresses.get(&to).copied();
        let address = address.unwrap_or_else(|| 10 * side(me) + to.0);
        let town = lock(&self.town);
        let target = town.crossed.get(&address).copied().unwrap_or(address);
        let is_off = town
            .machines
            .get(&target)
            .is_none_or(|machine| machine.is_off);
        let is_starved = town.starved.contains(&target);
        let is_cut = town.island.contains(&me) != town.island.contains(&target);
        drop(town);
        if is_off || self.connected.get(&to) != Some(&target) {
            if lane != Lane::Bulk {
                self.connected.insert(to, target);
            }
            return Err(Refused::Unreachable(transmit));
        }
        if is_cut || self.delays(target, &transmit.message) {
            return Ok(());
        }
        let message = if is_starved {
            without_entries(&transmit.message)
        } else {
            transmit.message.clone()
        };
        if side(target) != side(me) {
            self.computer.count("a message reaches a stranger");
        }
        let to = NodeId(target);
        match self.socket.send(Transmit { to, lane, message }) {
            Ok(()) => Ok(()),
            Err(Refused::Full(_)) => Err(Refused::Full(transmit)),
            Err(_) => Err(Refused::Unreachable(transmit)),
        }
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        let Received { from, message } = ready!(self.socket.poll_recv(cx));
        let from = member(from.0);
        let message = self.collide(from, message);
        Poll::Ready(Received { from, message })
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.addresses.insert(peer, address.parse().unwrap());
    }
}
