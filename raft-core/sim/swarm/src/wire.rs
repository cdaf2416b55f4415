//! A transport with the rules of the one on TCP: it dials addresses, checks the id of the node that
//! answers, and refuses a second process with one id.

use std::collections::BTreeMap;
use std::task::{Context, Poll, ready};

use quorate_raft::NodeId;
use quorate_raft_sim::real::{Computer, Network, Socket};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport};

use crate::site::State;
use crate::{Host, Site};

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
}

impl<M> Wire<M> {
    pub fn open(site: &Site, computer: &Computer, network: &Network<M>) -> Self {
        let wire = Self {
            site: site.clone(),
            computer: computer.clone(),
            socket: network.open(),
            connected: None,
        };
        site.state().serial += 1;
        let serial = site.state().serial;
        wire.change_port(|port| port.serial = Some(serial));
        wire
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
            (answers && self.are_linked(from, to)).then_some((to, serial))
        })
    }

    /// Whether one machine refuses another one, because it believes the process that answers at the
    /// address of that id.
    pub(crate) fn prefers_twin(&self, receiver: NodeId, sender: NodeId) -> bool {
        let answering = self.dial(receiver, self.machines[&sender].setup.id);
        answering.is_some_and(|(other, _)| other != sender)
    }
}

impl<M> Transport for Wire<M> {
    type Message = M;

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let from = self.computer.id();
        let peer = transmit.to;
        let state = self.site.state();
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
            let Received { from, message } = ready!(self.socket.poll_recv(cx));
            if let Some(sender) = self.site.state().machines.get(&from) {
                let from = sender.setup.id;
                return Poll::Ready(Received { from, message });
            }
        }
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        loop {
            let machine = ready!(self.socket.poll_stopped(cx));
            if let Some(stopped) = self.site.state().machines.get(&machine) {
                return Poll::Ready(stopped.setup.id);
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
