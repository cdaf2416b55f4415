//! Nodes beside pure machines, also beside those that have no introductions.

use std::future::poll_fn;

use quorate_clocks::Instant;
use quorate_paxos::{Identity, Message, Paxos, Recovered};
use quorate_paxos_node::{Failed, Node, NodeId, Read};
use quorate_tcp::TcpTransport;
use quorate_transport::{Received, Transport as _};
use tokio::time::timeout;

use crate::cluster::{Cluster, SHORT, change, config, create, exists, stop};

/// Runs a pure machine as node 1, in memory.
async fn answer(mut transport: TcpTransport<Message>, identity: Identity) {
    let mut now = Instant::ORIGIN;
    let mut paxos = Paxos::new(config(1), Recovered::default(), identity, 1, now).unwrap();
    loop {
        while let Some(write) = paxos.poll_write() {
            paxos.handle_written(write.receipt, now);
        }
        while let Some(transmit) = paxos.poll_transmit() {
            let _ = transport.send(transmit);
        }
        let pause = config(1).retry_interval;
        match timeout(pause, poll_fn(|cx| transport.poll_recv(cx))).await {
            Ok(Received { from, message }) => {
                now = now + pause / 10;
                paxos.handle_message(from, message, now);
            }
            Err(_) => now = now + pause,
        }
        paxos.handle_timeout(now);
    }
}

#[tokio::test]
async fn a_peer_with_another_driver_is_a_part_of_quorums() {
    let cluster = Cluster::new();
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer(transport, Identity::trusting_any_disk()));
    let two = cluster.open(2).await;
    let four = cluster.open(4).await;
    create(&two, "key").await;
    change(&two, [1, 4]).await;
    stop([two]).await;
    assert!(exists(&four, "key").await);
}

/// Nodes 2 and 3 bootstrap a cluster, and node 1 comes later.
async fn with_late_machine(cluster: &Cluster, identity: Identity) -> [Node; 2] {
    let two = cluster.open(2).await;
    let three = cluster.open(3).await;
    create(&two, "key").await;
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer(transport, identity));
    [two, three]
}

#[tokio::test]
async fn a_pure_machine_can_join_a_cluster_with_seats() {
    let cluster = Cluster::new();
    let [two, three] = with_late_machine(&cluster, None.into()).await;
    let four = cluster.open(4).await;
    change(&two, [1, 4]).await;
    assert_eq!(two.members().all(), [1, 4].map(NodeId));
    assert!(exists(&four, "key").await);
    stop([two, three]).await;
    create(&four, "later").await;
    assert_eq!(four.members().all(), [1, 4].map(NodeId));
}

#[tokio::test]
async fn a_peer_without_tags_does_not_count_in_a_cluster_with_seats() {
    let cluster = Cluster::new();
    let [two, three] = with_late_machine(&cluster, Identity::trusting_any_disk()).await;
    stop([three]).await;
    let names_it = async || match two.load("key", Read::Newest, SHORT).await {
        Err(Failed::NotDone { why }) => why.contains("Upgrade n1").then_some(()),
        other => panic!("{other:?}"),
    };
    quorate_test_kit::eventually("an error that names node 1", names_it).await;
    let read = two.load("key", Read::Newest, SHORT).await;
    assert!(matches!(read, Err(Failed::NotDone { .. })), "{read:?}");
}
