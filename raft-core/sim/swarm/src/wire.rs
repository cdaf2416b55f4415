//! A transport with the rules of the one on TCP: it dials addresses, checks the id of the node that
//! answers, and refuses a second process with one id. A thin link delivers one message at a time.

use std::collections::{BTreeMap, VecDeque};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_clocks::Instant;
use quorate_raft::NodeId;
use quorate_raft_node::env::{Env, Timer};
use quorate_raft_sim::real::{Computer, Network, Socket};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport};

use crate::site::State;
use crate::{Host, Site};

/// The time for one byte on a thin link, which so carries 8 kB in a second.
const THIN_BYTE: Duration = Duration::from_micros(125);
/// How often a message that is still arriving is reported.
const HINT_EVERY: Duration = Duration::from_millis(100);

/// The messages on a thin link, each with the time at which it is complete.
struct Queue<M> {
    messages: VecDeque<(Instant, M)>,
    hint_at: Instant,
}

#[derive(Default)]
pub(crate) struct Port {
    /// Identifies the transport that listens.
    serial: Option<u64>,
    /// The addresses from [`Transport::connect`]. Those of the settings are dialled if they fail.
    named: BTreeMap<NodeId, Host>,
}

pub struct Wire<M> {
    site: Site,
    computer: Computer,
    socket: Socket<M>,
    /// The transport at the other end of each connection, if new connections are reported.
    connected: Option<BTreeMap<NodeId, u64>>,
    serial: u64,
    /// By the machine of the sender. No queue is empty.
    thin: BTreeMap<NodeId, Queue<M>>,
    timer: Box<dyn Timer>,
}

impl<M> Wire<M> {
    pub fn open(site: &Site, computer: &Computer, network: &Network<M>) -> Self {
        site.state().serial += 1;
        let serial = site.state().serial;
        let wire = Self {
            site: site.clone(),
            computer: computer.clone(),
            socket: network.open(),
            connected: None,
            serial,
            thin: BTreeMap::new(),
            timer: computer.timer(),
        };
        wire.change_port(|port| port.serial = Some(serial));
        wire
    }

    fn id_of(&self, machine: NodeId) -> Option<NodeId> {
        Some(self.site.state().machines.get(&machine)?.setup.id)
    }

    fn is_thin(&self, from: NodeId) -> bool {
        let state = self.site.state();
        let mut ends = [from, self.computer.id()].into_iter();
        ends.any(|it| state.machines.get(&it).is_some_and(|it| it.has_thin_link))
    }

    /// The next message that has crossed its thin link, with the machine of its sender.
    fn take_complete(&mut self) -> Option<(NodeId, M)> {
        let now = self.computer.now();
        let is_complete = |(from, queue): &(&NodeId, &Queue<M>)| {
            queue.messages.front().is_some_and(|(at, _)| *at <= now) || !self.is_thin(**from)
        };
        let from = *self.thin.iter().find(is_complete)?.0;
        let queue = self.thin.get_mut(&from)?;
        let (_, message) = queue.messages.pop_front()?;
        queue.hint_at = now + HINT_EVERY;
        self.thin.retain(|_, it| !it.messages.is_empty());
        Some((from, message))
    }

    fn wake_when_due(&mut self, cx: &mut Context<'_>) {
        let due = |it: &Queue<M>| Some(it.messages.front()?.0.min(it.hint_at));
        self.timer.set(self.thin.values().filter_map(due).min());
        if self.timer.is_due(cx) {
            cx.waker().wake_by_ref();
        }
    }

    fn change_port(&self, change: impl FnOnce(&mut Port)) {
        if !self.computer.is_dead()
            && let Some(process) = &mut self.site.state().machine(self.computer.id()).process
        {
            change(&mut process.port);
        }
    }
}

impl State {
    fn addresses(&self, from: NodeId, peer: NodeId) -> impl Iterator<Item = Host> {
        let machine = self.machines.get(&from);
        let named = machine.and_then(|it| it.running()?.port.named.get(&peer));
        let configured = machine.and_then(|it| it.setup.founders.get(&peer));
        named.into_iter().chain(configured).copied()
    }

    /// The machine and the transport that answer when the machine `from` dials a peer.
    fn dial(&self, from: NodeId, peer: NodeId) -> Option<(NodeId, u64)> {
        self.addresses(from, peer).find_map(|host| {
            let (to, machine) = self.at(host)?;
            let serial = machine.running()?.port.serial?;
            let answers = machine.setup.id == peer && !machine.is_firewalled;
            let connects = self.are_linked(from, to) && self.is_connected(from, to);
            (answers && connects).then_some((to, serial))
        })
    }

    /// Whether the certificates let two machines talk, at least over an open connection.
    pub(crate) fn is_connected(&self, one: NodeId, other: NodeId) -> bool {
        let serial = |it| self.machines.get(&it)?.running()?.port.serial;
        let ends = serial(one).zip(serial(other));
        self.may_connect(one, other) || ends.is_some_and(|it| self.connections.contains(&it))
    }

    /// Whether two nodes run on machines without a fault, and each dials the other.
    pub(crate) fn work_together(&self, one: NodeId, other: NodeId) -> bool {
        let reaches = |from, to| {
            let receiver = &self.machines[&to];
            let dialed = self.dial(from, receiver.setup.id);
            receiver.is_well()
                && receiver.status().is_some()
                && dialed.is_some_and(|(machine, _)| machine == to)
        };
        reaches(one, other) && reaches(other, one)
    }

    /// Whether one machine refuses another one, because it believes the process that answers at the
    /// address of that id.
    pub(crate) fn prefers_twin(&self, receiver: NodeId, sender: NodeId) -> bool {
        let answering = self.dial(receiver, self.machines[&sender].setup.id);
        answering.is_some_and(|(other, _)| other != sender)
    }
}

impl<M: quorate_transport::Wire> Transport for Wire<M> {
    type Message = M;

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let from = self.computer.id();
        let peer = transmit.to;
        let mut state = self.site.state();
        state.note_membership(from);
        if state.addresses(from, peer).next().is_none() {
            return Err(Refused::UnknownPeer(transmit));
        }
        let Some((to, serial)) = state.dial(from, peer) else {
            return Err(Refused::Unreachable(transmit));
        };
        if state.prefers_twin(to, from) {
            self.computer
                .count("a second process with one id is refused");
            return Err(Refused::Unreachable(transmit));
        }
        (state.connections).extend([(self.serial, serial), (serial, self.serial)]);
        if let Some(connected) = &mut self.connected
            && transmit.lane != Lane::Bulk
            && connected.insert(peer, serial) != Some(serial)
        {
            return Err(Refused::Unreachable(transmit));
        }
        self.socket
            .send(Transmit { to, ..transmit })
            .map_err(|refused| match refused {
                Refused::Full(it) => Refused::Full(Transmit { to: peer, ..it }),
                other => Refused::Unreachable(Transmit {
                    to: peer,
                    ..other.into_transmit()
                }),
            })
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        loop {
            let (from, message) = match self.take_complete() {
                Some(complete) => complete,
                None => {
                    let Poll::Ready(Received { from, message }) = self.socket.poll_recv(cx) else {
                        self.wake_when_due(cx);
                        return Poll::Pending;
                    };
                    if self.is_thin(from) {
                        let now = self.computer.now();
                        let queue = self.thin.entry(from).or_insert_with(|| Queue {
                            messages: VecDeque::new(),
                            hint_at: now + HINT_EVERY,
                        });
                        let begins = queue.messages.back().map_or(now, |(at, _)| *at);
                        let takes = THIN_BYTE * message.encoded_len() as u32;
                        queue.messages.push_back((begins + takes, message));
                        continue;
                    }
                    (from, message)
                }
            };
            if let Some(from) = self.id_of(from) {
                return Poll::Ready(Received { from, message });
            }
        }
    }

    fn poll_arriving(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        let now = self.computer.now();
        while let Some((&from, queue)) = self.thin.iter_mut().find(|(_, it)| it.hint_at <= now) {
            queue.hint_at = now + HINT_EVERY;
            if let Some(id) = self.id_of(from) {
                self.computer.count("a message arrives slowly");
                return Poll::Ready(id);
            }
        }
        self.wake_when_due(cx);
        Poll::Pending
    }

    fn has_expired_certificate(&self) -> bool {
        let state = self.site.state();
        let machine = state.machines.get(&self.computer.id());
        machine.is_some_and(|it| it.has_expired_certificate)
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        loop {
            let machine = ready!(self.socket.poll_stopped(cx));
            if let Some(id) = self.id_of(machine) {
                return Poll::Ready(id);
            }
        }
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.computer.note(|| format!("dials {peer} at {address}"));
        self.change_port(|port| {
            port.named
                .extend(Host::of(address).map(|host| (peer, host)))
        });
    }

    fn disconnect(&mut self, peer: NodeId) {
        self.change_port(|port| _ = port.named.remove(&peer));
    }

    fn report_new_connections(&mut self) {
        self.connected.get_or_insert_default();
    }
}
