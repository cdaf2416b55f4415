//! A transport with addresses. Like TCP, it checks the id of the node that answers, but not its
//! cluster.

use std::collections::BTreeMap;
use std::task::{Context, Poll};

use bytes::BytesMut;
use quorate_clocks::NodeId;
use quorate_raft_core::{Admission, Append, Entries};
use quorate_raft_node::{Message, Payload};
use quorate_raft_sim::real::{Computer, Socket, lock};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport, Wire};

use super::{SharedTown, member, side};

pub(super) struct Switchboard {
    computer: Computer,
    town: SharedTown,
    socket: Socket<Message>,
    /// The addresses that the protocol has named. The others are those of the own side.
    addresses: BTreeMap<NodeId, u64>,
    /// The computer at the other end of each connection.
    connected: BTreeMap<NodeId, u64>,
}

impl Switchboard {
    pub(super) const fn new(computer: Computer, town: SharedTown, socket: Socket<Message>) -> Self {
        Self {
            computer,
            town,
            socket,
            addresses: BTreeMap::new(),
            connected: BTreeMap::new(),
        }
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

    /// The message as a node of an earlier version gets it.
    fn for_old_node(&self, version: u8, message: &Message) -> Message {
        let has_id = |payload: &Payload| matches!(payload, Payload::Membership(members) if members.cluster().is_some());
        if version == 2
            && matches!(message, Message::Append(append) if append.entries.iter().any(|entry| has_id(entry.payload)))
        {
            self.computer
                .fail("unreadable: a node of version 2 gets the id of its cluster");
        }
        let mut bytes = BytesMut::new();
        message.encode_version(version, &mut bytes);
        Message::decode(version, message.kind(), bytes.freeze()).unwrap()
    }
}

/// Cuts an append short. Only its bytes can keep the tag.
fn without_entries(message: &Message) -> Message {
    let Message::Append(append) = message.clone().untagged() else {
        return message.clone();
    };
    let mut bytes = BytesMut::new();
    let entries = Entries::default();
    let empty = Message::Append(Append { entries, ..append });
    message.encode(&mut bytes);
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
        let address = self.addresses.get(&to).copied();
        let address = address.unwrap_or_else(|| 10 * side(me) + to.0);
        let town = lock(&self.town);
        let target = town.crossed.get(&address).copied().unwrap_or(address);
        let is_off = town
            .machines
            .get(&target)
            .is_none_or(|machine| machine.is_off);
        let is_old = [me, target]
            .iter()
            .any(|end| town.machines.get(end).is_some_and(|machine| machine.is_old));
        let version = if is_old { 2 } else { 3 };
        let is_old = is_old || town.lacks_tags;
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
        let message = match &transmit.message {
            message if is_starved => without_entries(message),
            message if is_old && message.since() > version => {
                return Err(Refused::Unsupported(transmit));
            }
            message if is_old => self.for_old_node(version, message),
            message => message.clone(),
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
        self.socket
            .poll_recv(cx)
            .map(|Received { from, message }| Received {
                from: member(from.0),
                message,
            })
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.addresses.insert(peer, address.parse().unwrap());
    }
}
