//! A transport that reaches a peer only at its current address, as TCP does.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use quorate_clocks::NodeId;
use quorate_raft_sim::real::{Computer, Network, Socket, lock};
use quorate_transport::{Lane, Received, Refused, Transmit, Transport};

/// The true addresses of all computers. Clones are the same.
#[derive(Clone, Default)]
pub(super) struct Addresses(Arc<Mutex<BTreeMap<NodeId, Port>>>);

#[derive(Default)]
struct Port {
    moves: u64,
    /// The number of the last transport that has listened here.
    opened: u64,
    /// `None` while connections are refused.
    listens_at: Option<String>,
    is_blocked: bool,
}

impl Addresses {
    pub(super) fn of(&self, id: NodeId) -> String {
        format!(
            "{id}:{}",
            7_000 + lock(&self.0).entry(id).or_default().moves
        )
    }

    pub(super) fn table(&self, ids: impl IntoIterator<Item = NodeId>) -> BTreeMap<NodeId, String> {
        ids.into_iter().map(|id| (id, self.of(id))).collect()
    }

    /// The computers whose address has ever changed.
    pub(super) fn moved(&self) -> Vec<NodeId> {
        let ports = lock(&self.0);
        let moved = ports.iter().filter(|(_, port)| port.moves > 0);
        moved.map(|(id, _)| *id).collect()
    }

    /// The computer has a new address from its next start on.
    pub(super) fn change(&self, id: NodeId) {
        lock(&self.0).entry(id).or_default().moves += 1;
    }

    /// While a computer is blocked, its transport gets no messages. Calls still reach it.
    pub(super) fn set_blocked(&self, id: NodeId, is_blocked: bool) {
        lock(&self.0).entry(id).or_default().is_blocked = is_blocked;
    }

    /// Opens a transport whose settings have these addresses.
    pub(super) fn listen<M>(
        &self,
        computer: &Computer,
        network: &Network<M>,
        configured: BTreeMap<NodeId, String>,
    ) -> Dialer<M> {
        let address = self.of(computer.id());
        let mut ports = lock(&self.0);
        let port = ports.entry(computer.id()).or_default();
        port.opened += 1;
        port.listens_at = Some(address);
        Dialer {
            computer: computer.clone(),
            addresses: self.clone(),
            socket: network.open(),
            number: port.opened,
            configured,
            named: BTreeMap::new(),
            connected: None,
        }
    }
}

pub(super) struct Dialer<M> {
    computer: Computer,
    addresses: Addresses,
    socket: Socket<M>,
    number: u64,
    /// The addresses from the settings. They are dialled if the named ones fail.
    configured: BTreeMap<NodeId, String>,
    /// The addresses from [`Transport::connect`].
    named: BTreeMap<NodeId, String>,
    /// The transport at the other end of each connection, if new connections are reported.
    connected: Option<BTreeMap<NodeId, u64>>,
}

impl<M> Transport for Dialer<M> {
    type Message = M;

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let to = transmit.to;
        let dialled = [self.named.get(&to), self.configured.get(&to)];
        if dialled == [None, None] {
            return Err(Refused::UnknownPeer(transmit));
        }
        let answers =
            |port: &&Port| port.listens_at.is_some() && dialled.contains(&port.listens_at.as_ref());
        let peer = lock(&self.addresses.0)
            .get(&to)
            .filter(|port| answers(port) && !port.is_blocked)
            .map(|port| port.opened);
        let Some(peer) = peer else {
            return Err(Refused::Unreachable(transmit));
        };
        if let Some(connected) = &mut self.connected
            && transmit.lane != Lane::Bulk
            && connected.insert(to, peer) != Some(peer)
        {
            return Err(Refused::Unreachable(transmit));
        }
        self.socket.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        self.socket.poll_recv(cx)
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        let peer = ready!(self.socket.poll_stopped(cx));
        self.computer.count("a peer seems to have stopped");
        Poll::Ready(peer)
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.computer.note(|| format!("dials {peer} at {address}"));
        self.named.insert(peer, address.to_owned());
    }

    fn disconnect(&mut self, peer: NodeId) {
        self.named.remove(&peer);
    }

    fn report_new_connections(&mut self) {
        self.connected.get_or_insert_default();
    }
}

/// Every second transport ends unnoticed, as in a power failure.
impl<M> Drop for Dialer<M> {
    fn drop(&mut self) {
        let mut ports = lock(&self.addresses.0);
        let port = ports.entry(self.computer.id()).or_default();
        if port.opened == self.number && self.number.is_multiple_of(2) {
            port.listens_at = None;
        }
    }
}
