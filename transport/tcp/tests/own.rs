//! Nodes on streams of the program.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_tcp::{Connections, Origin, TcpCalls, TcpOptions};
use quorate_test_kit::until;
use quorate_transport::contract::{TransportPlan, check_transport};
use quorate_transport::{Guarantees, Lane, Received, Refused, Transmit, Transport};
use tokio::io::{BufStream, duplex};

use crate::common::*;

/// Connects pipes by the names of their ends.
#[derive(Clone, Default)]
struct Pipes(Arc<Mutex<BTreeMap<String, Connections>>>);

impl Pipes {
    /// Connections whose other ends call them `origin`, or say nothing.
    fn of(&self, origin: Option<Origin>) -> Connections {
        let pipes = self.clone();
        Connections::new(move |address| {
            let other = pipes.0.lock().unwrap().get(&address).cloned();
            async move {
                let other = other.ok_or(ErrorKind::ConnectionRefused)?;
                // Less than a message fits, and nothing arrives without a flush.
                let [near, far] = <[_; 2]>::from(duplex(100)).map(BufStream::new);
                match origin {
                    Some(origin) => other.accept_as(far, origin),
                    None => other.accept(far),
                }
                Ok(near)
            }
        })
    }

    async fn node(&self, id: u64, nodes: u64, origin: Option<Origin>) -> Node {
        let name = |id| (NodeId(id), format!("pipe-{id}:1"));
        let unused = "0.0.0.0:0".parse().unwrap();
        let peers = (1..=nodes).map(name).collect();
        let mut options = TcpOptions::new(NodeId(id), CLUSTER, unused, peers);
        let connections = self.of(origin);
        options.connections = Some(connections.clone());
        options.close_timeout = NEVER;
        self.0.lock().unwrap().insert(name(id).1, connections);
        bind(options).await
    }
}

#[tokio::test]
async fn nodes_exchange_messages_also_after_a_restart() {
    let pipes = Pipes::default();
    let mut one = pipes.node(1, 2, Some(Origin::Node)).await;
    for _ in 0..2 {
        let mut two = pipes.node(2, 2, Some(Origin::Node)).await;
        exchange((1, &mut one), (2, &mut two)).await;
        close(two).await;
        until("the end of the connection", || one.connected().is_empty()).await;
    }
}

#[tokio::test]
async fn only_a_node_may_send_messages_and_each_call_has_the_origin_of_its_stream() {
    for origin in [None, Some(Origin::Client), Some(Origin::Admin)] {
        let pipes = Pipes::default();
        let one = pipes.node(1, 2, Some(Origin::Node)).await;
        let tell = |origin, _| async move { Bytes::from(format!("{origin:?}")) };
        tokio::spawn(one.calls().serve(tell));
        let two = pipes.node(2, 2, origin).await;
        let refused = || one.stats().counts().connections_refused;
        until("some refusals", || refused() > 3).await;
        assert_eq!(two.connected(), []);

        let expected = format!("{:?}", origin.unwrap_or(Origin::Client));
        let client = TcpCalls::with_connections(CLUSTER, pipes.of(origin));
        for caller in [two.calls(), client] {
            let answer = caller.call("pipe-1:1", Bytes::new()).await;
            assert_eq!(answer.unwrap(), expected);
        }
    }
}

#[test]
fn the_transport_keeps_its_contract() {
    for seed in 0..3 {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .start_paused(true)
            .build()
            .unwrap();
        let build = |ids: &[NodeId]| {
            let pipes = Pipes::default();
            let count = ids.len() as u64;
            let node = |id: &NodeId| runtime.block_on(pipes.node(id.0, count, Some(Origin::Node)));
            let nodes = Vec::from_iter(ids.iter().map(node));
            let settle = || runtime.block_on(async { tokio::time::sleep(SETTLED).await });
            (0..2_000).for_each(|_| settle());
            let settled = |node| Settled {
                node,
                runtime: &runtime,
            };
            nodes.into_iter().map(settled).collect()
        };
        let message = |number| filled(0, Lane::Log, number, 300).message;
        let plan = TransportPlan::new(seed).once();
        let report = check_transport(&plan, build, message).unwrap();
        assert!(report.delivered > 100, "{report:?}");
        assert_eq!(report.closed, 3);
    }
}

/// With a paused clock, a sleep ends only when all other tasks wait.
const SETTLED: Duration = Duration::from_millis(1);

/// The kit runs no tasks, so this runs those of the transport after each call.
struct Settled<'a> {
    node: Node,
    runtime: &'a tokio::runtime::Runtime,
}

impl Settled<'_> {
    fn call<T>(&mut self, call: impl FnOnce(&mut Node) -> T) -> T {
        self.runtime.block_on(async {
            let result = call(&mut self.node);
            tokio::time::sleep(SETTLED).await;
            result
        })
    }
}

impl Transport for Settled<'_> {
    type Message = Note;

    const GUARANTEES: Guarantees = Node::GUARANTEES;

    fn max_message_bytes(&self) -> usize {
        self.node.max_message_bytes()
    }

    fn send(&mut self, transmit: Transmit<Note>) -> Result<(), Refused<Note>> {
        self.call(|node| node.send(transmit))
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Note>> {
        self.call(|node| node.poll_recv(cx))
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.call(|node| node.poll_close(cx))
    }
}
