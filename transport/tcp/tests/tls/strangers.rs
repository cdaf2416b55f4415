//! Nodes without a valid certificate are refused with a warning, and disturb nobody.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_test_kit::{soon, until};
use quorate_transport::{HELLO_BYTES, Refused, Transport};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::rustls::pki_types::ServerName;

use super::authority::{Authority, Certified, DOMAIN, Files};
use crate::common::log::Log;
use crate::common::*;

/// Claims over TLS to be node 2, and returns whether node 1 answered.
async fn knock_as_two(
    address: SocketAddr,
    authority: &Authority,
    shown: Option<&Certified>,
) -> bool {
    let attempt = async {
        let stream = TcpStream::connect(address).await?;
        let name = ServerName::try_from(format!("node-1.{DOMAIN}")).unwrap();
        let mut stream = authority.connector(shown).connect(name, stream).await?;
        stream.write_all(&hello(2, 1, 9).encode()).await?;
        stream.read_exact(&mut [0; HELLO_BYTES]).await
    };
    soon("an answer or a close", attempt).await.is_ok()
}

#[tokio::test]
async fn strangers_without_a_valid_certificate_are_refused() {
    let log = Log::capture();
    let mut ports = Ports::new(3);
    let files = Files::new();
    let authority = Authority::new("one");
    let other = Authority::new("other");
    let mut nodes = Vec::new();
    for id in [1, 3] {
        let mut options = ports.options(id);
        options.tls = Some(files.node(id, &authority));
        nodes.push(bind(options).await);
    }
    let mut three = nodes.pop().unwrap();
    let mut one = nodes.pop().unwrap();
    connected(&one, &[3]).await;
    connected(&three, &[1]).await;
    let address = one.local_addr();

    let name = format!("node-2.{DOMAIN}");
    let strangers = [
        (None, "the peer sent no certificate"),
        (
            Some(other.certify(&name)),
            "no authority that this node trusts has signed the certificate",
        ),
        (
            Some(authority.certify_until(&name, 2_001)),
            " days ago; renew it",
        ),
        (
            Some(authority.certify(&format!("node-3.{DOMAIN}"))),
            "the peer claims to be n2, but does not prove it: certificate not valid for name \
             \"node-2.test.example\"; certificate is only valid for \
             DnsName(\"node-3.test.example\")",
        ),
        (
            Some(authority.certify("node-2.other.example")),
            "the peer claims to be n2, but does not prove it",
        ),
    ];
    for (shown, line) in &strangers {
        assert!(
            !knock_as_two(address, &authority, shown.as_ref()).await,
            "{line}"
        );
        log.warns(&["refused a connection", "address=127.", line])
            .await;
    }

    // Strangers that do not speak TLS.
    for first in [&hello(2, 1, 9).encode()[..], b"GET / HTTP/1.1\r\n\r\n"] {
        let before = log.text().matches("the peer does not speak TLS").count();
        let mut plain = TcpStream::connect(address).await.unwrap();
        plain.write_all(first).await.unwrap();
        closed(&mut plain).await;
        until("the warning", || {
            log.text().matches("the peer does not speak TLS").count() > before
        })
        .await;
    }
    assert_eq!(one.stats().counts().connections_refused, 7);

    // Their claimed incarnations were ignored, and the correct nodes were not disturbed.
    let good = authority.certify(&name);
    assert!(knock_as_two(address, &authority, Some(&good)).await);
    exchange((1, &mut one), (3, &mut three)).await;
    assert_eq!(three.stats().counts().connections_opened, 2);
    assert_eq!(one.stats().counts().connections_opened, 2);
}

/// A node that accepts strangers does not accept a claimed id.
#[tokio::test]
async fn a_node_that_is_not_a_peer_must_prove_its_id_too() {
    let log = Log::capture();
    let mut ports = Ports::new(1);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut options = ports.options(1);
    options.tls = Some(files.node(1, &authority));
    let mut one = bind(options).await;
    one.accept_strangers();
    let knocks = async |id: u64| {
        let shown = authority.certify(&format!("node-{id}.{DOMAIN}"));
        knock_as_two(one.local_addr(), &authority, Some(&shown)).await
    };
    assert!(!knocks(3).await);
    log.warns(&[
        "refused a connection",
        "the peer claims to be n2, but does not prove it",
    ])
    .await;
    assert!(knocks(2).await);
}

/// Connections that start a TLS handshake and then stall occupy a place only until the timeout.
#[tokio::test]
async fn silent_and_slow_connections_are_closed_at_the_timeout() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut options = ports.options(1);
    options.tls = Some(files.node(1, &authority));
    options.max_handshakes = 8;
    options.handshake_timeout = Duration::from_millis(1_000);
    let mut one = bind(options).await;

    let mut crowd = Vec::new();
    for number in 0..40 {
        let mut stream = TcpStream::connect(one.local_addr()).await.unwrap();
        // The first bytes of a TLS handshake.
        let first = [0x16, 3, 1, 2, 0, 1].get(..number % 7).unwrap();
        let _ = stream.write_all(first).await;
        crowd.push(stream);
    }
    let slow = async {
        while !crowd.is_empty() {
            for mut stream in std::mem::take(&mut crowd) {
                if stream.write_all(&[0]).await.is_ok() {
                    crowd.push(stream);
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon("the end of all connections", slow).await;
    log.warns(&["too many others are in their handshake"]).await;
    log.warns(&["no handshake within 1s"]).await;

    let mut options = ports.options(2);
    options.tls = Some(files.node(2, &authority));
    let mut two = bind(options).await;
    connected(&two, &[1]).await;
    connected(&one, &[2]).await;
    exchange((1, &mut one), (2, &mut two)).await;
}

/// Only one of two nodes uses TLS. Both logs report it, for both directions.
#[tokio::test]
async fn a_node_with_tls_and_one_without_tell_their_operators() {
    let log = Log::capture();
    let mut ports = Ports::new(2);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut options = ports.options(1);
    options.tls = Some(files.node(1, &authority));
    let mut one = bind(options).await;
    let mut two = ports.node(2).await;

    // Node 2 dials node 1.
    log.warns(&[
        "refused a connection",
        "the peer does not speak TLS; give certificates to all",
    ])
    .await;
    log.warns(&[
        "cannot connect",
        "peer=n1",
        "the peer uses TLS, and this node does not",
    ])
    .await;
    // Node 1 dials node 2.
    log.warns(&[
        "refused a connection",
        "the peer uses TLS, and this node does not",
    ])
    .await;
    log.warns(&[
        "cannot connect",
        "peer=n2",
        "the peer closed the connection during the TLS handshake",
    ])
    .await;
    for (node, peer) in [(&mut one, 2), (&mut two, 1)] {
        let message = note(peer, quorate_transport::Lane::Log, 0);
        assert_eq!(
            node.send(message.clone()),
            Err(Refused::Unreachable(message))
        );
    }
}

/// At the address of node 2 there is node 3, with a valid certificate of its own.
#[tokio::test]
async fn a_node_at_the_address_of_another_is_not_told_anything() {
    let log = Log::capture();
    let mut ports = Ports::new(3);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut options = ports.options(3);
    options.tls = Some(files.node(3, &authority));
    let three = bind(options).await;
    let mut options = ports.options(1);
    options.tls = Some(files.node(1, &authority));
    let wrong = ports.table[&quorate_clocks::NodeId(3)].clone();
    options.peers.insert(quorate_clocks::NodeId(2), wrong);
    let one = bind(options).await;
    connected(&one, &[3]).await;
    log.warns(&[
        "cannot connect",
        "peer=n2",
        "certificate is only valid for DnsName(\"node-3.test.example\")",
    ])
    .await;
    log.warns(&[
        "refused a connection",
        "the peer refuses this node's certificate",
    ])
    .await;
    until("a refusal", || {
        three.stats().counts().connections_refused > 0
    })
    .await;
}
