//! Nodes work together with peers that have no introductions.

use std::future::poll_fn;

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Incarnation, Instant};
use quorate_paxos::{Message, Paxos, Recovered};
use quorate_tcp::TcpTransport;
use quorate_transport::{Machine as _, Received, Transmit, Transport as _, Wire, WireError};

use crate::cluster::{Cluster, change, config, create, exists, stop};

/// A message of a program whose newest version of the wire format is `NEWEST`.
#[derive(Debug)]
struct Limited<const NEWEST: u8>(Message);

impl<const NEWEST: u8> Wire for Limited<NEWEST> {
    const VERSION: u8 = NEWEST;

    fn kind(&self) -> u8 {
        self.0.kind()
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn encode(&self, out: &mut BytesMut) {
        self.0.encode(out);
    }

    fn decode(version: u8, kind: u8, body: Bytes) -> Result<Self, WireError> {
        Message::decode(version, kind, body).map(Self)
    }
}

/// Runs the bare machine as node 1, in memory. It only answers.
async fn answer<const NEWEST: u8>(mut transport: TcpTransport<Limited<NEWEST>>) {
    let now = Instant::ORIGIN;
    let mut paxos = Paxos::new(config(1), Recovered::default(), Incarnation(1), now).unwrap();
    loop {
        let Received { from, message } = poll_fn(|cx| transport.poll_recv(cx)).await;
        paxos.handle_message(from, message.0, now);
        while let Some(write) = paxos.poll_write() {
            paxos.handle_written(write.receipt, now);
        }
        while let Some(Transmit { to, lane, message }) = paxos.poll_transmit() {
            let message = Limited(message);
            let _ = transport.send(Transmit { to, lane, message });
        }
    }
}

async fn found_and_join_with<const NEWEST: u8>() {
    let cluster = Cluster::new();
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer::<NEWEST>(transport));
    let two = cluster.open(2).await;
    let four = cluster.open(4).await;
    create(&two, "key").await;
    change(&two, [1, 4]).await;
    stop([two]).await;
    assert!(exists(&four, "key").await);
}

#[tokio::test]
async fn a_peer_of_version_1_is_a_part_of_quorums() {
    found_and_join_with::<1>().await;
}

#[tokio::test]
async fn a_peer_with_another_driver_is_a_part_of_quorums() {
    found_and_join_with::<2>().await;
    found_and_join_with::<3>().await;
}

#[tokio::test]
async fn a_peer_without_tags_can_join_a_cluster_with_seats() {
    let cluster = Cluster::new();
    let two = cluster.open(2).await;
    let three = cluster.open(3).await;
    create(&two, "key").await;
    let transport = TcpTransport::bind(cluster.tcp(1)).await.unwrap();
    tokio::spawn(answer::<2>(transport));
    let four = cluster.open(4).await;
    change(&two, [1, 4]).await;
    assert!(exists(&four, "key").await);
    stop([two, three]).await;
    create(&four, "later").await;
}
