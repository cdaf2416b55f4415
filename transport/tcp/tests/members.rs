//! A protocol tells the transport where its members are, and hears nodes that are not members yet.

use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};

use bytes::{BufMut, BytesMut};
use quorate_clocks::{Incarnation, NodeId};
use quorate_tcp::TcpOptions;
use quorate_test_kit::{eventually, until};
use quorate_transport::{Lane, Refused, Transport, encode_frame};
use tokio::io::AsyncWriteExt;

use crate::common::log::Log;
use crate::common::*;

const ONE: NodeId = NodeId(1);
const TWO: NodeId = NodeId(2);
const THREE: NodeId = NodeId(3);

/// The options of node 1, without peers.
fn alone(ports: &mut Ports) -> TcpOptions {
    let mut options = ports.options(1);
    options.peers.clear();
    options
}

/// Sends until a message arrives, because messages on a connection that ends are lost.
async fn reaches(from: &mut Node, to: u64, receiver: &mut Node) {
    // Messages of an earlier call may still arrive.
    static CALLS: AtomicU64 = AtomicU64::new(1_000);
    let number = CALLS.fetch_add(1, Ordering::Relaxed);
    let mut cx = Context::from_waker(Waker::noop());
    until("a message", || {
        let _ = from.send(note(to, Lane::Log, number));
        while let Poll::Ready(received) = receiver.poll_recv(&mut cx) {
            if received.message.number == number {
                return true;
            }
        }
        false
    })
    .await;
}

#[tokio::test]
async fn a_protocol_adds_moves_and_removes_a_peer() {
    let mut ports = Ports::new(3);
    let options = alone(&mut ports);
    let mut one = bind(options).await;
    let mut two = ports.node(2).await;
    let message = note(2, Lane::Log, 7);
    let refused = one.send(message.clone());
    assert_eq!(refused, Err(Refused::UnknownPeer(message.clone())));

    one.connect(TWO, &ports.table[&TWO]);
    // The peer is known at once, and connected a little later.
    let refused = one.send(message.clone());
    assert_eq!(refused, Err(Refused::Unreachable(message.clone())));
    connected(&one, &[2]).await;
    connected(&two, &[1]).await;
    exchange((1, &mut one), (2, &mut two)).await;

    // Another process has the same id, at a new address.
    let new = ports.address(3);
    let nobody = [(ONE, nowhere())].into();
    let mut options = TcpOptions::new(TWO, CLUSTER, new, nobody);
    options.listener = Some(ports.listener(3));
    let mut moved = bind(options).await;
    one.connect(TWO, &new.to_string());
    send(&mut one, message.clone()).await;
    assert_eq!(receive(&mut moved).await.message, message.message);

    one.disconnect(TWO);
    let refused = one.send(message.clone());
    assert_eq!(refused, Err(Refused::UnknownPeer(message)));
    assert!(one.connected().is_empty());
    connected(&two, &[]).await;
}

/// This test never yields to the runtime, so the invented hosts are never looked up.
#[tokio::test]
async fn the_operator_wins_over_the_protocol_and_the_protocol_over_the_options() {
    let directory = tempfile::tempdir().unwrap();
    let start = async || {
        let mut ports = Ports::new(1);
        let mut options = ports.options(1);
        options.peers = [(TWO, "two:1".to_owned()), (THREE, "three:1".to_owned())].into();
        options.peers_file = Some(directory.path().join("peers"));
        bind(options).await
    };
    let mut node = start().await;
    let peers = node.peers();
    let of = |peer| peers.addresses().remove(&peer);
    let at = |address: &str| Some(address.to_owned());

    node.connect(TWO, "two:2");
    assert_eq!(of(TWO), at("two:2"));
    peers.set(TWO, "two:3").unwrap();
    node.connect(TWO, "two:4");
    assert_eq!(of(TWO), at("two:3"));
    node.disconnect(TWO);
    assert_eq!(of(TWO), at("two:3"));
    node.connect(TWO, "two:5");
    assert!(peers.remove(TWO));
    assert_eq!(of(TWO), at("two:5"), "the protocol decides again");
    node.disconnect(TWO);
    assert_eq!(of(TWO), None);
    assert!(!peers.remove(TWO));

    // The operator confirms the address from the options, before the protocol names an old one.
    peers.set(THREE, "three:1").unwrap();
    node.connect(THREE, "three:2");
    assert_eq!(of(THREE), at("three:1"));
    peers.set(THREE, "three:3").unwrap();
    node.connect(NodeId(4), "four:1");
    node.connect(ONE, "one:1");
    assert_eq!(peers.addresses().len(), 2, "this node is not its own peer");

    // Only the changes of the operator are saved.
    drop(node);
    let mut node = start().await;
    let peers = node.peers();
    let saved = [(TWO, "two:1".to_owned()), (THREE, "three:3".to_owned())];
    assert_eq!(peers.addresses(), saved.into());
    node.connect(THREE, "three:4");
    assert_eq!(peers.addresses()[&THREE], "three:3");
}

/// All nodes have moved, and only the options say where they are.
#[tokio::test]
async fn an_old_address_from_the_protocol_does_not_hide_the_one_from_the_options() {
    let mut ports = Ports::new(2);
    let mut one = ports.node(1).await;
    one.connect(TWO, &nowhere());
    let mut two = ports.node(2).await;
    two.connect(ONE, &nowhere());
    exchange((1, &mut one), (2, &mut two)).await;
}

#[tokio::test]
async fn an_invalid_address_from_the_protocol_is_logged_once_and_changes_nothing() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let mut one = ports.node(1).await;
    let before = one.peers().addresses();
    for _ in 0..3 {
        one.connect(TWO, "here");
    }
    log.warns(&["the address of n2 is \"here\"; it must be host:port"])
        .await;
    assert_eq!(log.text().matches("the address of n2").count(), 1);
    assert_eq!(one.peers().addresses(), before);
}

#[tokio::test]
async fn a_stranger_is_heard_and_can_be_answered_when_it_is_connected() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let options = alone(&mut ports);
    let mut one = bind(options).await;
    let mut two = ports.node(2).await;
    log.warns(&["refused a connection", "n2 is not a peer of this node"])
        .await;

    one.accept_strangers();
    for (lane, number) in Lane::ALL.into_iter().zip(0..) {
        send(&mut two, note(1, lane, number)).await;
        let received = receive(&mut one).await;
        assert_eq!((received.from, received.message.number), (TWO, number));
        let answer = note(2, lane, number);
        let refused = one.send(answer.clone());
        assert_eq!(refused, Err(Refused::UnknownPeer(answer)));
    }

    one.connect(TWO, &ports.table[&TWO]);
    reaches(&mut one, 2, &mut two).await;
    reaches(&mut two, 1, &mut one).await;

    // It becomes a stranger again.
    one.disconnect(TWO);
    let late = note(2, Lane::Log, 0);
    assert_eq!(one.send(late.clone()), Err(Refused::UnknownPeer(late)));
    reaches(&mut two, 1, &mut one).await;
}

#[tokio::test]
async fn the_number_of_strangers_is_limited() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let options = alone(&mut ports);
    let mut one = bind(options).await;
    one.accept_strangers();
    let address = one.local_addr();
    let mut strangers = Vec::new();
    for id in 100..164 {
        let (stream, answer) = knock(address, &hello(id, 1, 0)).await;
        assert!(answer.is_some(), "{id}");
        strangers.push(stream);
    }
    let (mut late, answer) = knock(address, &hello(164, 1, 0)).await;
    assert_eq!(answer, None);
    closed(&mut late).await;
    log.warns(&[
        "refused a connection",
        "n164 is not a peer of this node, and 64 other nodes that are not peers are connected",
    ])
    .await;

    // A peer always has a place.
    let mut two = ports.node(2).await;
    one.connect(TWO, &ports.table[&TWO]);
    reaches(&mut two, 1, &mut one).await;
    // The place of a stranger that has left is free.
    drop(strangers.pop());
    let answer = async || knock(address, &hello(164, 1, 0)).await.1;
    eventually("a free place", answer).await;
}

#[tokio::test]
async fn the_messages_of_a_stranger_are_limited() {
    const FIT: u64 = 2;
    const NOTES: u64 = 6;
    let mut ports = Ports::new(3);
    let options = alone(&mut ports);
    let mut one = bind(options).await;
    one.accept_strangers();
    let mut two = ports.node(2).await;
    let mut three = ports.node(3).await;
    connected(&two, &[1, 3]).await;
    for number in 0..NOTES {
        two.send(filled(1, Lane::Log, number, 200 << 10)).unwrap();
    }
    let stats = one.stats();
    let arrived = || stats.counts().frames_received;
    until("a full queue", || arrived() >= FIT).await;
    // Another stranger has its own limit.
    send(&mut three, note(1, Lane::Log, NOTES)).await;
    until("the other message", || arrived() > FIT).await;
    assert_eq!(arrived(), FIT + 1);
    for _ in 0..=NOTES {
        receive(&mut one).await;
    }

    // A message that is larger than the limit ends the connection before it arrives.
    let (mut large, answer) = knock(one.local_addr(), &hello(4, 1, 0)).await;
    assert!(answer.is_some());
    let mut frame = BytesMut::new();
    let message = filled(1, Lane::Log, 0, 600 << 10).message;
    encode_frame(&message, 1, 0, Lane::Log, 1 << 20, &mut frame).unwrap();
    frame.truncate(100);
    frame.put_slice(&[0; 8]);
    large.write_all(&frame).await.unwrap();
    closed(&mut large).await;
    until("the count of the bad frame", || {
        stats.counts().frames_bad == 1
    })
    .await;
}

/// For example, a node was removed and still runs, and a new node has its id. Its incarnation
/// starts again at 0.
#[tokio::test]
async fn a_removed_node_does_not_lock_out_a_peer_with_its_id() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let options = alone(&mut ports);
    let mut one = bind(options).await;
    one.accept_strangers();
    let address = one.local_addr();
    let (mut removed, answer) = knock(address, &hello(2, 1, 9)).await;
    assert!(answer.is_some());

    one.connect(TWO, &ports.table[&TWO]);
    closed(&mut removed).await;
    let mut two = ports.node(2).await;
    reaches(&mut two, 1, &mut one).await;

    // The removed node connects again, and is refused when the peer has answered at its address.
    let (mut removed, _) = knock(address, &hello(2, 1, 9)).await;
    closed(&mut removed).await;
    let (mut removed, answer) = knock(address, &hello(2, 1, 9)).await;
    assert_eq!(answer, None);
    closed(&mut removed).await;
    log.warns(&[
        "refused a connection",
        "n2 has incarnation 9, but another process answers at the address of n2 with 0",
    ])
    .await;
    reaches(&mut two, 1, &mut one).await;

    // The peer itself can restart with any incarnation.
    close(two).await;
    let mut options = ports.options(2);
    options.incarnation = Incarnation(9);
    let mut two = bind(options).await;
    reaches(&mut two, 1, &mut one).await;
    reaches(&mut one, 2, &mut two).await;
}

#[tokio::test]
async fn a_protocol_can_hear_of_each_new_connection() {
    let mut ports = Ports::new(2);
    let mut one = ports.node(1).await;
    one.report_new_connections();
    let two = Puppet::new(ports.listener(2));
    let message = note(2, Lane::Urgent, 7);
    let stats = one.stats();
    for incarnation in 1..=2 {
        let _both = (two.accept(incarnation).await, two.accept(incarnation).await);
        until("new connections", || {
            stats.counts().connections_opened == 2 * incarnation
        })
        .await;
        connected(&one, &[2]).await;
        assert_eq!(
            one.send(message.clone()),
            Err(Refused::Unreachable(message.clone()))
        );
        assert_eq!(one.send(message.clone()), Ok(()));
    }
}

#[tokio::test]
async fn a_peer_is_reported_as_stopped_only_when_its_port_has_closed() {
    let mut ports = Ports::new(3);
    // Node 3 never starts.
    drop(ports.listener(3));
    let mut one = ports.node(1).await;
    let two = Puppet::new(ports.listener(2));
    let stats = one.stats();
    let mut both = None;
    // The first two connections break, but the port stays open.
    for round in 1..=2 {
        drop(both.take());
        both = Some((two.accept(1).await, two.accept(1).await));
        let are_open = || stats.counts().connections_opened == 2 * round;
        until("new connections", are_open).await;
    }
    until("node 3", || stats.counts().connections_failed > 0).await;
    let cx = &mut std::task::Context::from_waker(std::task::Waker::noop());
    assert!(one.poll_stopped(cx).is_pending());

    drop((two, both));
    for _ in 0..3 {
        let stopped = std::future::poll_fn(|cx| one.poll_stopped(cx));
        assert_eq!(quorate_test_kit::soon("a hint", stopped).await, NodeId(2));
    }
}
