//! Starts nodes on real sockets of this host, and connects strangers to them.

pub(crate) mod log;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::net::{SocketAddr, TcpListener};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_clocks::{Incarnation, NodeId};
use quorate_tcp::{TcpOptions, TcpTransport};
pub(crate) use quorate_test_kit::nowhere;
use quorate_test_kit::{PATIENCE, free_address, soon, until};
use quorate_transport::{
    HELLO_BYTES, Hello, HelloError, Lane, LaneGroup, Received, Refused, Transmit, Transport, Wire,
    WireError,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

pub(crate) const CLUSTER: u128 = 77;

/// A timeout or a delay that no test reaches.
pub(crate) const NEVER: Duration = PATIENCE.saturating_mul(25);

/// A number, and some padding.
#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) struct Note {
    pub(crate) number: u64,
    pub(crate) filling: Bytes,
}

impl Wire for Note {
    const VERSION: u8 = 1;

    fn kind(&self) -> u8 {
        0
    }

    fn encoded_len(&self) -> usize {
        8 + self.filling.len()
    }

    fn encode(&self, out: &mut BytesMut) {
        out.put_u64_le(self.number);
        out.put_slice(&self.filling);
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        let Some(number) = body.first_chunk::<8>() else {
            return Err(WireError::Truncated {
                needed: 8,
                left: body.len(),
            });
        };
        if kind != 0 {
            return Err(WireError::UnknownKind { kind, version });
        }
        Ok(Self {
            number: u64::from_le_bytes(*number),
            filling: body.slice(8..),
        })
    }
}

pub(crate) type Node = TcpTransport<Note>;

pub(crate) fn note(to: u64, lane: Lane, number: u64) -> Transmit<Note> {
    filled(to, lane, number, 0)
}

pub(crate) fn filled(to: u64, lane: Lane, number: u64, bytes: usize) -> Transmit<Note> {
    let filling = Bytes::from(vec![0xAB; bytes]);
    Transmit {
        to: NodeId(to),
        lane,
        message: Note { number, filling },
    }
}

/// One port of this host for each node, from 1.
pub(crate) struct Ports {
    listeners: BTreeMap<u64, TcpListener>,
    pub(crate) table: BTreeMap<NodeId, String>,
}

impl Ports {
    pub(crate) fn new(nodes: u64) -> Self {
        log::prepare();
        let listeners: BTreeMap<_, _> = (1..=nodes)
            .map(|id| (id, TcpListener::bind(free_address()).unwrap()))
            .collect();
        let table = listeners
            .iter()
            .map(|(id, listener)| (NodeId(*id), listener.local_addr().unwrap().to_string()))
            .collect();
        Self { listeners, table }
    }

    pub(crate) fn address(&self, id: u64) -> SocketAddr {
        self.table[&NodeId(id)].parse().unwrap()
    }

    /// The listening socket of that node.
    pub(crate) fn listener(&mut self, id: u64) -> TcpListener {
        self.listeners.remove(&id).unwrap()
    }

    /// The timeouts are disabled, because a busy machine can reach any of them. A test of a timeout
    /// sets it.
    pub(crate) fn options(&mut self, id: u64) -> TcpOptions {
        let mut options =
            TcpOptions::new(NodeId(id), CLUSTER, self.address(id), self.table.clone());
        options.listener = self.listeners.remove(&id);
        options.handshake_timeout = NEVER;
        options.write_timeout = NEVER;
        options.close_timeout = NEVER;
        options
    }

    pub(crate) async fn node(&mut self, id: u64) -> Node {
        let options = self.options(id);
        bind(options).await
    }
}

pub(crate) async fn bind(options: TcpOptions) -> Node {
    TcpTransport::bind(options).await.unwrap()
}

/// Closes the node. Panics if that hangs.
pub(crate) async fn close<M>(node: TcpTransport<M>) {
    soon("the end of the close", node.close()).await;
}

/// Starts all nodes, and waits until both lane groups are connected.
pub(crate) async fn cluster(nodes: u64) -> (Ports, Vec<Node>) {
    let mut ports = Ports::new(nodes);
    let mut cluster = Vec::new();
    for id in 1..=nodes {
        cluster.push(ports.node(id).await);
    }
    for node in &cluster {
        let others = nodes as usize - 1;
        until("all connections", || fully_connected(node) == others).await;
    }
    (ports, cluster)
}

/// The number of peers to which both lane groups are connected.
pub(crate) fn fully_connected(node: &Node) -> usize {
    let stats = node.stats();
    let connected = stats.connected().into_iter();
    connected
        .filter(|peer| stats.is_connected(*peer, LaneGroup::Bulk))
        .count()
}

/// Waits until exactly these peers are connected. Name a state that lasts: one that passes may be
/// over before the first look.
pub(crate) async fn connected(node: &Node, peers: &[u64]) {
    let peers: Vec<_> = peers.iter().map(|peer| NodeId(*peer)).collect();
    until(&format!("connections to exactly {peers:?}"), || {
        node.connected() == peers
    })
    .await;
}

pub(crate) async fn receive<M: Wire + Send + 'static>(node: &mut TcpTransport<M>) -> Received<M> {
    soon("a message", poll_fn(|cx| node.poll_recv(cx))).await
}

/// Waits until the peer is connected and the lane has room, and sends the message.
pub(crate) async fn send<M: Wire + Clone + Send + 'static>(
    node: &mut TcpTransport<M>,
    transmit: Transmit<M>,
) {
    let is_accepted = || match node.send(transmit.clone()) {
        Ok(()) => true,
        Err(Refused::Full(_) | Refused::Unreachable(_)) => false,
        Err(refused) => panic!("{refused}"),
    };
    until("room for a message", is_accepted).await;
}

/// Exchanges one message in each direction and lane.
pub(crate) async fn exchange(one: (u64, &mut Node), other: (u64, &mut Node)) {
    let (one_id, one) = one;
    let (other_id, other) = other;
    for lane in Lane::ALL {
        let number = u64::from(lane.to_byte());
        send(one, note(other_id, lane, number)).await;
        let received = receive(other).await;
        assert_eq!(
            (received.from, received.message.number),
            (NodeId(one_id), number)
        );
        send(other, note(one_id, lane, number)).await;
        let received = receive(one).await;
        assert_eq!(
            (received.from, received.message.number),
            (NodeId(other_id), number)
        );
    }
}

/// Poses as node 2 for node 1: accepts connections and answers hellos. The test does the rest.
pub(crate) struct Puppet(tokio::net::TcpListener);

impl Puppet {
    pub(crate) fn new(listener: TcpListener) -> Self {
        listener.set_nonblocking(true).unwrap();
        Self(tokio::net::TcpListener::from_std(listener).unwrap())
    }

    /// Accepts the next connection, with that incarnation.
    pub(crate) async fn accept(&self, incarnation: u64) -> (LaneGroup, TcpStream) {
        let incarnation = Incarnation(incarnation);
        let answer = |answer| Hello {
            incarnation,
            ..answer
        };
        self.accept_as(answer).await
    }

    /// Accepts the next connection of a peer, and answers with a changed hello.
    pub(crate) async fn accept_as(
        &self,
        change: impl FnOnce(Hello) -> Hello,
    ) -> (LaneGroup, TcpStream) {
        let accepted = async {
            let (group, mut stream) = loop {
                let (mut stream, _) = self.0.accept().await.unwrap();
                let mut bytes = [0; HELLO_BYTES];
                stream.read_exact(&mut bytes).await.unwrap();
                // A node that gets no echoes checks the link with a hello for calls.
                match Hello::decode(&bytes) {
                    Err(HelloError::UnknownGroup { .. }) => {}
                    hello => break (hello.unwrap().group, stream),
                }
            };
            let answer = change(Hello {
                group: other_group(group),
                ..hello(2, 1, 0)
            });
            stream.write_all(&answer.encode()).await.unwrap();
            (group, stream)
        };
        soon("a connection from node 1", accepted).await
    }

    /// Accepts both connections, and reads neither. Only the bulk one gets echoes. Returns the
    /// other one.
    pub(crate) async fn accept_and_stall(&self) -> TcpStream {
        let mut both = [self.accept(0).await, self.accept(0).await];
        both.sort_by_key(|(group, _)| *group);
        let [(_, prompt), (_, bulk)] = both;
        tokio::spawn(send_echoes(bulk));
        prompt
    }
}

/// Keeps a connection alive without reading it.
pub(crate) async fn send_echoes(mut stream: TcpStream) {
    while stream.write_all(&[0]).await.is_ok() {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// In an answer, the other group offers probes.
pub(crate) const fn other_group(group: LaneGroup) -> LaneGroup {
    match group {
        LaneGroup::Prompt => LaneGroup::Bulk,
        LaneGroup::Bulk => LaneGroup::Prompt,
    }
}

/// A valid hello from node `from` to node `to`.
pub(crate) fn hello(from: u64, to: u64, incarnation: u64) -> Hello {
    Hello {
        versions: 1..=1,
        group: LaneGroup::Prompt,
        cluster: CLUSTER,
        node: NodeId(from),
        to: NodeId(to),
        incarnation: Incarnation(incarnation),
    }
}

/// Connects, sends a hello, and returns the answer. `None` if the connection was closed without
/// one.
pub(crate) async fn knock(address: SocketAddr, hello: &Hello) -> (TcpStream, Option<Hello>) {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(&hello.encode()).await.unwrap();
    let mut answer = [0; HELLO_BYTES];
    let read = soon("an answer or a close", stream.read_exact(&mut answer)).await;
    let heard = read.is_ok().then(|| Hello::decode(&answer).unwrap());
    (stream, heard)
}

/// Returns when the other side has closed the connection. Ignores its data.
pub(crate) async fn closed(stream: &mut TcpStream) {
    let mut skipped = [0; 256];
    let end = async { while stream.read(&mut skipped).await.is_ok_and(|read| read > 0) {} };
    soon("the end of a connection", end).await;
}
