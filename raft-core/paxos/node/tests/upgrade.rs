//! Nodes work together with peers that have no introductions.

use std::future::poll_fn;

use quorate_clocks::{Incarnation, Instant};
use quorate_paxos::{Message, Paxos, Recovered};
use quorate_tcp::TcpTransport;
use quorate_transport::{Machine as _, Received, Transport as _};

use crate::cluster::{Cluster, change, config, create, exists, stop};

/// Runs the bare machine as node 1, in memory. It only answers.
async fn answer(mut transport: TcpTransport<Message>) {
    let now = Instant::ORIGIN;
    let mut paxos = Paxos::new(config(1), Recovered::default(), Incarnation(1), now).unwrap();
    loop {
        let Received { from, message } = poll_fn(|cx| transport.poll_recv(cx)).await;
        paxos.handle_message(from, message, now);
        while let Some(write) = paxos.poll_write() {
            paxos.handle_written(write.receipt, now);
        }
        while let Some(transmit) = paxos.poll_transmit() {
            let _ = transport.send(transmit);
        }
    }
}

#[tokio::test]
async fn a_peer_with_another_driver_is_a_part_of_quorums() {
    let cluster = Cluster::new();
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer(transport));
    let two = cluster.open(2).await;
    let four = cluster.open(4).await;
    create(&two, "key").await;
    change(&two, [1, 4]).await;
    stop([two]).await;
    assert!(exists(&four, "key").await);
}

#[tokio::test]
async fn a_peer_without_tags_can_join_a_cluster_with_seats() {
    let cluster = Cluster::new();
    let two = cluster.open(2).await;
    let three = cluster.open(3).await;
    create(&two, "key").await;
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer(transport));
    let four = cluster.open(4).await;
    change(&two, [1, 4]).await;
    assert!(exists(&four, "key").await);
    stop([two, three]).await;
    create(&four, "later").await;
}
