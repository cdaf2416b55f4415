//! Peers are added, moved and removed at run time.

use quorate_clocks::{Incarnation, NodeId};
use quorate_tcp::{PeerError, TcpOptions};
use quorate_test_kit::until;
use quorate_transport::{Lane, Refused, Transport};
use tokio::runtime::Handle;

use crate::common::*;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

#[tokio::test]
async fn a_third_node_joins_two_that_run() {
    let mut ports = Ports::new(3);
    let mut nodes = Vec::new();
    for id in 1..=2 {
        let mut options = ports.options(id);
        options.peers.remove(&THREE);
        nodes.push(bind(options).await);
    }
    connected(&nodes[0], &[2]).await;
    let mut three = ports.node(3).await;
    let turned_away = || nodes[0].stats().counts().connections_refused > 0;
    until("a refused stranger", turned_away).await;
    let early = note(3, Lane::Log, 0);
    let refused = nodes[0].send(early.clone());
    assert_eq!(refused, Err(Refused::UnknownPeer(early)));

    for node in &nodes {
        let peers = node.peers();
        peers.set(THREE, ports.table[&THREE].clone()).unwrap();
        assert_eq!(peers.addresses().len(), 2);
    }
    for node in nodes.iter().chain([&three]) {
        until("all connections", || fully_connected(node) == 2).await;
    }
    for (node, id) in nodes.iter_mut().zip(1..) {
        exchange((id, node), (3, &mut three)).await;
        // The old connections are still open.
        assert_eq!(node.stats().counts().connections_opened, 4);
    }
}

/// The process at the old address still runs, and accepts all messages.
#[tokio::test]
async fn a_peer_that_moves_is_dialed_at_its_new_address_at_once() {
    let mut ports = Ports::new(3);
    let mut options = ports.options(1);
    options.peers.remove(&THREE);
    // With such a long delay, only the new address can cause a new connection.
    options.redial_base = NEVER;
    options.redial_cap = NEVER;
    let mut one = bind(options).await;
    let _old = ports.node(2).await;
    let peers = one.peers();
    let opened = || one.stats().counts().connections_opened;
    until("connections of both groups", || fully_connected(&one) == 1).await;

    peers.set(TWO, ports.table[&TWO].clone()).unwrap();
    let new = ports.address(3);
    // The new node knows no address, so it cannot announce itself.
    let nobody = [(ONE, nowhere())].into();
    let mut options = TcpOptions::new(TWO, CLUSTER, new, nobody);
    options.listener = Some(ports.listener(3));
    let mut two = bind(options).await;
    assert_eq!(opened(), 2, "it had not moved");
    peers.set(TWO, new.to_string()).unwrap();
    until("both groups move", || opened() == 4).await;
    assert_eq!(peers.addresses()[&TWO], new.to_string());
    send(&mut one, note(2, Lane::Log, 7)).await;
    assert_eq!(receive(&mut two).await.message.number, 7);
    assert_eq!(one.stats().counts().connections_opened, 4);
}

#[tokio::test]
async fn a_removed_peer_is_turned_away_and_what_waited_for_it_is_lost() {
    let mut ports = Ports::new(3);
    let mut one = ports.node(1).await;
    let mut three = ports.node(3).await;
    for node in [&one, &three] {
        until("the connections", || fully_connected(node) == 1).await;
    }
    let alone = Handle::current().metrics().num_alive_tasks();

    let mut options = ports.options(2);
    options.incarnation = Incarnation(5);
    options.receive_frames = 1;
    let two = bind(options).await;
    connected(&one, &[2, 3]).await;
    connected(&two, &[1, 3]).await;
    // Nothing is received: one message arrives, one waits behind it, and the third is too large for
    // the kernel's buffers.
    const LONG: usize = 12 << 20;
    for number in 0..3 {
        one.send(filled(2, Lane::Log, number, LONG)).unwrap();
    }
    let stats = one.stats();
    let begun = || stats.counts().bytes_sent > 2 * LONG as u64 + 1_000;
    until("the start of the third message", begun).await;
    for number in 3..6 {
        one.send(note(2, Lane::Log, number)).unwrap();
    }
    let refused = stats.counts().connections_refused;
    assert!(one.peers().remove(TWO));
    assert!(!one.peers().remove(TWO), "it is gone");
    let late = note(2, Lane::Log, 0);
    assert_eq!(one.send(late.clone()), Err(Refused::UnknownPeer(late)));
    until("4 lost messages", || stats.counts().frames_lost == 4).await;
    assert_eq!(stats.counts().frames_sent, 2);
    connected(&one, &[3]).await;
    connected(&two, &[3]).await;
    let turned_away = || stats.counts().connections_refused > refused;
    until("a refusal", turned_away).await;
    exchange((1, &mut one), (3, &mut three)).await;

    // No task of the removed peer is left. Node 3 still dials it.
    close(two).await;
    let tasks = || Handle::current().metrics().num_alive_tasks();
    until("the end of its tasks", || tasks() == alone - 2).await;

    // Removing a peer forgets its incarnation.
    one.peers().set(TWO, ports.table[&TWO].clone()).unwrap();
    let (_, answer) = knock(one.local_addr(), &hello(2, 1, 0)).await;
    assert!(answer.is_some(), "node 1 admits an older incarnation");
    let mut two = ports.node(2).await;
    connected(&one, &[2, 3]).await;
    // Node 3 remembers incarnation 5. It admits the older one when that has answered at the address
    // of node 2.
    connected(&two, &[1, 3]).await;
    exchange((1, &mut one), (2, &mut two)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_closes_while_its_peers_change() {
    let mut ports = Ports::new(2);
    let alone = Handle::current().metrics().num_alive_tasks();
    for _ in 0..20 {
        let one = ports.node(1).await;
        let peers = one.peers();
        let address = ports.table[&TWO].clone();
        let changing = tokio::task::spawn_blocking(move || {
            for id in (2..5).cycle().take(300) {
                peers.set(NodeId(id), address.clone()).unwrap();
                peers.remove(NodeId(id - 1));
            }
        });
        close(one).await;
        changing.await.unwrap();
    }
    let tasks = || Handle::current().metrics().num_alive_tasks();
    until("the end of all tasks", || tasks() == alone).await;
}

#[tokio::test]
async fn invalid_peers_are_refused_and_change_nothing() {
    let mut ports = Ports::new(1);
    let one = ports.node(1).await;
    let peers = one.peers();
    let address = nowhere();
    let error = peers.set(TWO, "here").unwrap_err();
    assert!(matches!(error, PeerError::Address { peer: TWO, .. }));
    peers.set(ONE, &address).unwrap();
    assert!(peers.addresses().is_empty(), "it is no peer of its own");

    // After the close, new peers are not dialed.
    close(one).await;
    for id in 2..4_098 {
        peers.set(NodeId(id), &address).unwrap();
    }
    let error = peers.set(NodeId(4_098), &address).unwrap_err();
    assert_eq!(
        error.to_string(),
        "cannot add n4098: the limit is 4096 peers; remove those that are gone with \
         TcpPeers::remove"
    );
    peers.set(TWO, nowhere()).unwrap();
    assert!(peers.remove(TWO));
    peers.set(NodeId(4_098), &address).unwrap();
}
