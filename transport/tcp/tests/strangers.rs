//! Strangers and faulty peers connect. In each test, the correct nodes must not be disturbed.

use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use quorate_clocks::{Incarnation, NodeId};
use quorate_test_kit::{soon, until};
use quorate_transport::{Frame, Hello, Lane, LaneGroup, Refused, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::common::log::Log;
use crate::common::*;

#[tokio::test]
async fn a_node_of_another_cluster_is_turned_away_by_both_sides() {
    let mut ports = Ports::new(3);
    let mut one = ports.node(1).await;
    let mut two = ports.node(2).await;
    let mut options = ports.options(3);
    options.cluster = CLUSTER + 1;
    let three = bind(options).await;

    connected(&one, &[2]).await;
    connected(&two, &[1]).await;
    let stats = three.stats();
    until("a refusal", || stats.counts().connections_refused > 4).await;
    exchange((1, &mut one), (2, &mut two)).await;
    assert!(three.connected().is_empty());
    let counts = stats.counts();
    assert_eq!(
        (counts.connections_opened, counts.connections_accepted),
        (0, 0)
    );
}

/// The log says who was refused, why, and what to do.
#[tokio::test]
async fn the_log_says_who_was_turned_away_and_why() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let one = ports.node(1).await;
    let address = one.local_addr();

    let (_living, answer) = knock(address, &hello(2, 1, 5)).await;
    assert!(answer.is_some());
    let other_cluster = Hello {
        cluster: 78,
        ..hello(2, 1, 5)
    };
    for (hello, line) in [
        (
            other_cluster,
            "the peer belongs to cluster 0x4e, this node to 0x4d",
        ),
        (hello(2, 7, 5), "n2 wants to reach n7, but this is n1"),
        (hello(9, 1, 5), "n9 is not a peer of this node"),
        (hello(1, 1, 5), "two nodes with the same id"),
        (
            hello(2, 1, 4),
            "n2 has incarnation 4, but was already here with 5",
        ),
    ] {
        let (mut stream, _) = knock(address, &hello).await;
        let from = format!("address={}", stream.local_addr().unwrap());
        log.warns(&["refused a connection", &from, line]).await;
        closed(&mut stream).await;
    }
    let mut options = Ports::new(1).options(1);
    options.handshake_timeout = Duration::from_millis(300);
    let impatient = bind(options).await;
    for (address, said, line) in [
        (
            address,
            &b"GET / HTTP/1.1\r\n"[..],
            "the other side is not a Quorate node: it sent \"GET / HT\"",
        ),
        (impatient.local_addr(), b"", "no handshake within 300ms"),
    ] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let from = format!("address={}", stream.local_addr().unwrap());
        stream.write_all(said).await.unwrap();
        log.warns(&["refused a connection", &from, line]).await;
    }
}

#[tokio::test]
async fn a_node_at_the_address_of_another_is_not_taken_for_it() {
    let mut ports = Ports::new(3);
    let mut options = ports.options(1);
    // Node 3 answers at the address that node 1 has for node 2.
    let wrong = ports.table[&NodeId(3)].clone();
    options.peers.insert(NodeId(2), wrong);
    let mut one = bind(options).await;
    let mut two = ports.node(2).await;
    let mut three = ports.node(3).await;

    connected(&one, &[3]).await;
    connected(&two, &[1, 3]).await;
    let stats = three.stats();
    until("a refusal", || stats.counts().connections_refused > 0).await;
    let meant_for_two = note(2, Lane::Log, 1);
    assert_eq!(
        one.send(meant_for_two.clone()),
        Err(Refused::Unreachable(meant_for_two))
    );
    exchange((2, &mut two), (3, &mut three)).await;
    exchange((1, &mut one), (3, &mut three)).await;
}

#[tokio::test]
async fn the_dialed_side_names_itself_even_when_it_refuses() {
    let mut ports = Ports::new(2);
    let one = ports.node(1).await;
    let wrong_node = hello(2, 5, 0);
    let (mut stream, answer) = knock(one.local_addr(), &wrong_node).await;
    assert_eq!(answer.unwrap().node, NodeId(1));
    closed(&mut stream).await;

    let newer = Hello {
        versions: 2..=9,
        ..hello(2, 1, 0)
    };
    let (mut stream, answer) = knock(one.local_addr(), &newer).await;
    assert_eq!(answer.unwrap().versions, 1..=1);
    closed(&mut stream).await;

    // The node is not a peer. It gets no answer, so it does not believe that it is connected.
    let (mut stream, answer) = knock(one.local_addr(), &hello(9, 1, 0)).await;
    assert_eq!(answer, None);
    closed(&mut stream).await;
}

#[tokio::test]
async fn garbage_is_turned_away_before_the_timeout() {
    let mut ports = Ports::new(2);
    let mut one = ports.node(1).await;
    let mut two = ports.node(2).await;
    for garbage in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 8], &[0xFF; 4_096]] {
        let mut stranger = TcpStream::connect(one.local_addr()).await.unwrap();
        stranger.write_all(garbage).await.unwrap();
        closed(&mut stranger).await;
    }
    connected(&one, &[2]).await;
    connected(&two, &[1]).await;
    exchange((1, &mut one), (2, &mut two)).await;
    assert_eq!(one.stats().counts().connections_refused, 3);
}

#[tokio::test]
async fn a_probe_without_a_byte_is_no_refusal() {
    let one = Ports::new(1).node(1).await;
    for sent in [&b""[..], b"q"] {
        let mut probe = TcpStream::connect(one.local_addr()).await.unwrap();
        probe.write_all(sent).await.unwrap();
        probe.shutdown().await.unwrap();
        closed(&mut probe).await;
        assert_eq!(one.stats().counts().connections_refused, sent.len() as u64);
    }
}

#[tokio::test]
async fn the_silent_and_the_slow_are_closed_at_the_handshake_timeout() {
    let mut ports = Ports::new(2);
    let mut options = ports.options(1);
    options.handshake_timeout = Duration::from_millis(300);
    let mut one = bind(options).await;
    let mut two = ports.node(2).await;

    let start = Instant::now();
    let mut silent = TcpStream::connect(one.local_addr()).await.unwrap();
    let (mut slow_reader, mut slow_writer) = TcpStream::connect(one.local_addr())
        .await
        .unwrap()
        .into_split();
    let slow = tokio::spawn(async move {
        for byte in hello(2, 1, 0).encode() {
            if slow_writer.write_all(&[byte]).await.is_err() {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        slow_writer
    });
    closed(&mut silent).await;
    assert!(start.elapsed() >= Duration::from_millis(300));
    // One byte every 50 ms would take 2.8 s for a hello.
    assert_eq!(slow_reader.read(&mut [0; 1]).await.unwrap_or(0), 0);
    slow.await.unwrap();

    connected(&one, &[2]).await;
    exchange((1, &mut one), (2, &mut two)).await;
}

#[tokio::test]
async fn a_crowd_of_silent_connections_is_bounded() {
    let mut ports = Ports::new(2);
    let mut options = ports.options(1);
    options.max_handshakes = 4;
    let mut one = bind(options).await;

    let mut crowd = Vec::new();
    for _ in 0..10 {
        crowd.push(TcpStream::connect(one.local_addr()).await.unwrap());
    }
    // The first four wait for their handshake. The others are closed long before the timeout.
    for late in &mut crowd[4..] {
        closed(late).await;
    }
    assert_eq!(one.stats().counts().connections_refused, 6);
    crowd.clear();
    let mut two = ports.node(2).await;
    connected(&two, &[1]).await;
    exchange((1, &mut one), (2, &mut two)).await;
}

/// A peer that sends invalid data after the handshake loses only its own connection.
#[tokio::test]
async fn a_bad_frame_closes_its_connection_only() {
    let mut ports = Ports::new(3);
    let mut one = ports.node(1).await;
    let mut two = ports.node(2).await;
    connected(&one, &[2]).await;
    connected(&two, &[1]).await;

    let good = Frame {
        version: 1,
        channel: 0,
        lane: Lane::Log,
        kind: 0,
        body: Bytes::from_static(&[9; 8]),
    };
    let encoded = |frame: &Frame| {
        let mut bytes = BytesMut::new();
        frame.encode(1 << 20, &mut bytes).unwrap();
        bytes
    };
    let mut flipped = encoded(&good);
    flipped[15] ^= 1;
    let bad_frames = [
        BytesMut::from(&[0xFF; 64][..]),
        flipped,
        encoded(&Frame {
            kind: 7,
            ..good.clone()
        }),
        encoded(&Frame {
            lane: Lane::Bulk,
            ..good.clone()
        }),
        encoded(&Frame {
            body: Bytes::from_static(&[9; 7]),
            ..good.clone()
        }),
    ];
    for (bad, count) in bad_frames.into_iter().zip(1..) {
        let (mut three, answer) = knock(one.local_addr(), &hello(3, 1, 0)).await;
        assert!(answer.is_some());
        // Valid messages before the bad frame arrive. Those for an unknown machine do not count as
        // bad.
        let of_another_machine = Frame {
            channel: 1,
            ..good.clone()
        };
        three
            .write_all(&encoded(&of_another_machine))
            .await
            .unwrap();
        three.write_all(&encoded(&good)).await.unwrap();
        let received = receive(&mut one).await;
        assert_eq!(received.from, NodeId(3));
        three.write_all(&bad).await.unwrap();
        closed(&mut three).await;
        let stats = one.stats();
        until("the count of the bad frame", || {
            stats.counts().frames_bad == count
        })
        .await;
        assert_eq!(stats.counts().frames_unknown, count);
    }
    exchange((1, &mut one), (2, &mut two)).await;
    assert_eq!(
        two.stats().counts().connections_opened,
        2,
        "never reconnected"
    );
}

#[tokio::test]
async fn a_new_incarnation_of_a_peer_replaces_the_old_one_and_a_ghost_is_refused() {
    let mut ports = Ports::new(2);
    let one = ports.node(1).await;
    let address = one.local_addr();
    let bulk = Hello {
        group: LaneGroup::Bulk,
        ..hello(2, 1, 5)
    };
    let (mut old_bulk, answer) = knock(address, &bulk).await;
    assert!(answer.is_some());
    let (mut old, answer) = knock(address, &hello(2, 1, 5)).await;
    assert_eq!(answer.unwrap().incarnation, Incarnation(0));

    let (mut ghost, answer) = knock(address, &hello(2, 1, 4)).await;
    assert_eq!(answer, None);
    closed(&mut ghost).await;

    let (new, answer) = knock(address, &hello(2, 1, 6)).await;
    assert!(answer.is_some());
    closed(&mut old).await;
    closed(&mut old_bulk).await;

    // With the same incarnation, the newer connection wins, because the older one may be dead.
    let (_newer, answer) = knock(address, &hello(2, 1, 6)).await;
    assert!(answer.is_some());
    let mut new = new;
    closed(&mut new).await;
}

/// A crashed host does not close its connections, so they look alive. The first hello after its
/// restart replaces them.
#[tokio::test]
async fn a_new_incarnation_of_a_peer_is_dialed_at_once() {
    let mut ports = Ports::new(2);
    let peer = Puppet::new(ports.listener(2));
    let mut options = ports.options(1);
    options.redial_base = NEVER;
    options.redial_cap = NEVER;
    let one = bind(options).await;
    let mut dead = [peer.accept(5).await, peer.accept(5).await];
    connected(&one, &[2]).await;

    // Another connection with the same incarnation changes nothing.
    let (_same, answer) = knock(one.local_addr(), &hello(2, 1, 5)).await;
    assert!(answer.is_some());
    let (_new, answer) = knock(one.local_addr(), &hello(2, 1, 6)).await;
    assert!(answer.is_some());
    for (_, stream) in &mut dead {
        closed(stream).await;
    }
    let _living = [peer.accept(6).await, peer.accept(6).await];
    until("connections of both groups", || fully_connected(&one) == 1).await;
    assert_eq!(one.stats().counts().connections_opened, 4);
}

/// A stopped process keeps its sockets open, and the kernel accepts bytes until its buffers are
/// full.
#[tokio::test]
async fn a_peer_that_stops_reading_is_given_up() {
    let mut ports = Ports::new(2);
    let stopped = Puppet::new(ports.listener(2));
    let mut options = ports.options(1);
    options.write_timeout = Duration::from_millis(200);
    let mut one = bind(options).await;

    // Answers both hellos, and then reads nothing.
    let _held = stopped.accept_and_stall().await;
    until("connections of both groups", || fully_connected(&one) == 1).await;
    // Too large for the kernel's buffers.
    one.send(filled(2, Lane::Log, 0, 15 << 20)).unwrap();
    connected(&one, &[]).await;
    assert!(one.stats().counts().frames_lost > 0);
    let message = note(2, Lane::Urgent, 0);
    assert_eq!(
        one.send(message.clone()),
        Err(Refused::Unreachable(message))
    );
    // The bulk connection gets echoes, so it stays open.
    assert!(one.stats().is_connected(NodeId(2), LaneGroup::Bulk));
}

/// A few bytes always fit into the kernel's send buffer, whether or not the peer accepts them.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_peer_that_acknowledges_nothing_is_given_up_even_if_little_is_written() {
    use rustix::net::sockopt;

    let mut ports = Ports::new(2);
    let stopped = ports.listener(2);
    // The smallest buffer, so that the peer's window closes long before the writer's buffer is
    // full.
    sockopt::set_socket_recv_buffer_size(&stopped, 1).unwrap();
    let stopped = Puppet::new(stopped);
    let mut options = ports.options(1);
    options.write_timeout = Duration::from_millis(200);
    let mut one = bind(options).await;
    // With echoes on both connections, only the kernel can give one up.
    tokio::spawn(send_echoes(stopped.accept_and_stall().await));
    until("connections of both groups", || fully_connected(&one) == 1).await;

    let notes = 64;
    for number in 0..notes {
        one.send(filled(2, Lane::Log, number, 1_000)).unwrap();
    }
    let stats = one.stats();
    until("the kernel accept all messages", || {
        stats.counts().frames_sent == notes
    })
    .await;
    connected(&one, &[]).await;
    assert!(stats.is_connected(NodeId(2), LaneGroup::Bulk));
}

/// Nothing is written on an idle connection, so only the kernel can find out that the peer is dead.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn an_idle_connection_is_watched_by_both_sides() {
    let mut ports = Ports::new(2);
    let one = ports.node(1).await;
    let two = ports.node(2).await;
    connected(&one, &[2]).await;
    connected(&two, &[1]).await;
    let listening = [one.local_addr(), two.local_addr()];
    let watched = || {
        // Each row has a number, both addresses, the state, the queues, and the timer. Timer 02 is
        // keepalive.
        let table = std::fs::read_to_string("/proc/net/tcp").unwrap();
        let address = |text: &str| {
            let (ip, port) = text.split_once(':').unwrap();
            let ip = u32::from_str_radix(ip, 16).unwrap().to_ne_bytes();
            std::net::SocketAddr::from((ip, u16::from_str_radix(port, 16).unwrap()))
        };
        let mut accepted = 0;
        let mut dialed = 0;
        for row in table.lines().skip(1) {
            let fields: Vec<_> = row.split_whitespace().collect();
            if fields[3] == "01" && fields[5].starts_with("02:") {
                accepted += u32::from(listening.contains(&address(fields[1])));
                dialed += u32::from(listening.contains(&address(fields[2])));
            }
        }
        (accepted, dialed) == (4, 4)
    };
    until("keepalive on all ends", watched).await;
}

#[tokio::test]
async fn a_peer_that_sends_on_an_outgoing_connection_is_dialed_again() {
    let mut ports = Ports::new(2);
    let rude = Puppet::new(ports.listener(2));
    let one = ports.node(1).await;
    for _ in 0..4 {
        let (_, mut stream) = rude.accept(0).await;
        stream.write_all(b"hey").await.unwrap();
        closed(&mut stream).await;
    }
    assert!(one.stats().counts().connections_opened >= 3);
}

#[tokio::test]
async fn the_bytes_of_an_offer_a_probe_and_an_echo_never_change() {
    let one = Ports::new(2).node(1).await;
    let (mut stream, answer) = knock(one.local_addr(), &hello(2, 1, 0)).await;
    assert_eq!(answer.unwrap().group, LaneGroup::Bulk);
    stream
        .write_all(b"\0\0\0\0\xeb\xbd\x14\x57\0\0\x02\0")
        .await
        .unwrap();
    assert_eq!(soon("an echo", stream.read_u8()).await.unwrap(), 0);
}
