//! Correct nodes exchange messages, renew their certificates, and report wrong files at the start.

use std::fs;

use quorate_clocks::{Incarnation, NodeId};
use quorate_tcp::{BindError, TcpTransport, TlsError};
use quorate_test_kit::until;
use quorate_transport::Lane;
use rcgen::ExtendedKeyUsagePurpose;

use super::authority::{Authority, Files};
use crate::common::*;

#[tokio::test]
async fn everyone_reaches_everyone_in_every_lane() {
    let mut ports = Ports::new(3);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut nodes = Vec::new();
    for id in 1..=3 {
        let mut options = ports.options(id);
        options.tls = Some(files.node(id, &authority));
        nodes.push(bind(options).await);
    }
    for node in &nodes {
        until("all connections", || fully_connected(node) == 2).await;
    }
    for one in 0..3 {
        for other in one + 1..3 {
            let (left, right) = nodes.split_at_mut(other);
            let ids = (one as u64 + 1, other as u64 + 1);
            exchange((ids.0, &mut left[one]), (ids.1, &mut right[0])).await;
        }
    }
    // More than a TLS record, more than a batch, and more than TLS buffers for the socket.
    for (number, bytes) in [20_000, 200_000, 5 << 20].into_iter().enumerate() {
        let sent = filled(2, Lane::Log, number as u64, bytes);
        send(&mut nodes[0], sent.clone()).await;
        assert!(receive(&mut nodes[1]).await.message == sent.message);
    }
    // Messages that are queued at the close still arrive.
    let mut one = nodes.remove(0);
    for number in 0..500 {
        send(&mut one, note(2, Lane::Log, number)).await;
    }
    close(one).await;
    for number in 0..500 {
        assert_eq!(receive(&mut nodes[0]).await.message.number, number);
    }
    connected(&nodes[0], &[3]).await;
}

/// A peer that is added later needs a certificate too, and a valid certificate alone is not enough.
#[tokio::test]
async fn a_peer_comes_and_goes_with_its_certificate() {
    let mut ports = Ports::new(2);
    let files = Files::new();
    let authority = Authority::new("one");
    let mut options = ports.options(1);
    options.peers.clear();
    options.tls = Some(files.node(1, &authority));
    let mut one = bind(options).await;
    let mut options = ports.options(2);
    options.tls = Some(files.node(2, &authority));
    let mut two = bind(options).await;
    let refused = || one.stats().counts().connections_refused;
    until("a refusal", || refused() > 0).await;

    let peers = one.peers();
    let address = ports.table[&NodeId(2)].clone();
    peers.set(NodeId(2), address).unwrap();
    connected(&one, &[2]).await;
    connected(&two, &[1]).await;
    exchange((1, &mut one), (2, &mut two)).await;

    let before = one.stats().counts().connections_refused;
    assert!(peers.remove(NodeId(2)));
    connected(&two, &[]).await;
    let refused = || one.stats().counts().connections_refused;
    until("another refusal", || refused() > before).await;
}

/// Replaces the authority while the nodes run: trust both, renew the certificates, then remove the
/// old one.
#[tokio::test]
async fn an_authority_is_replaced_without_a_restart() {
    let mut ports = Ports::new(3);
    let files = Files::new();
    let old = Authority::new("old");
    let new = Authority::new("new");
    let mut nodes = Vec::new();
    for id in 1..=2 {
        let mut options = ports.options(id);
        options.tls = Some(files.node(id, &old));
        nodes.push(bind(options).await);
    }
    connected(&nodes[0], &[2]).await;
    connected(&nodes[1], &[1]).await;

    let both = old.pem() + &new.pem();
    for authorities in [both.clone(), both, new.pem()] {
        for (node, id) in nodes.iter().zip(1..) {
            let certified = new.certify(&format!("node-{id}.test.example"));
            files.write(id, &certified, &authorities);
            node.certificates().unwrap().reload().unwrap();
        }
    }
    // Old connections stay open. New ones use the new certificates.
    let mut two = nodes.pop().unwrap();
    let mut one = nodes.pop().unwrap();
    exchange((1, &mut one), (2, &mut two)).await;
    assert_eq!(one.stats().counts().connections_opened, 2);
    let mut options = ports.options(3);
    options.tls = Some(files.node(3, &new));
    let mut three = bind(options).await;
    connected(&three, &[1, 2]).await;
    connected(&one, &[2, 3]).await;
    exchange((1, &mut one), (3, &mut three)).await;
    close(three).await;

    // An invalid file changes nothing.
    fs::write(files.path().join("node-1.pem"), "gone").unwrap();
    let error = one.certificates().unwrap().reload().unwrap_err();
    assert!(matches!(error, TlsError::File { .. }), "{error}");
    let mut options = ports.options(3);
    options.incarnation = Incarnation(1);
    options.tls = Some(files.node(3, &new));
    let mut three = bind(options).await;
    connected(&three, &[1, 2]).await;
    connected(&one, &[2, 3]).await;
    exchange((1, &mut one), (3, &mut three)).await;

    let mut options = ports.options(2);
    options.listener = None;
    options.listen.set_port(0);
    let plain = TcpTransport::<Note>::bind(options).await.unwrap();
    assert!(plain.certificates().is_none());
}

/// A certificate that every peer would refuse is reported at the start, with its file and the
/// reason.
#[tokio::test]
async fn invalid_certificates_are_reported_at_the_start() {
    let mut ports = Ports::new(1);
    let files = Files::new();
    let authority = Authority::new("one");
    let other = Authority::new("other");
    let path = |kind: &str| {
        files
            .path()
            .join(format!("node-1.{kind}"))
            .display()
            .to_string()
    };
    let pem = path("pem");
    let key = path("key");
    let ca = path("ca");
    let mine = "node-1.test.example";
    let unproved = format!(
        "the certificate in {pem} does not prove to the authorities in {ca} that this is {mine}: "
    );

    let good = || files.node(1, &authority);
    let mut refused = async |tls| {
        let mut options = ports.options(1);
        options.listener = None;
        options.listen.set_port(0);
        options.tls = Some(tls);
        let error = TcpTransport::<Note>::bind(options).await.unwrap_err();
        assert!(matches!(error, BindError::Tls(_)));
        error.to_string()
    };

    let another = authority.certify("node-2.test.example");
    let error = refused(files.write(1, &another, &authority.pem())).await;
    assert!(error.starts_with(&unproved), "{error}");
    assert!(
        error.contains("only valid for DnsName(\"node-2.test.example\")"),
        "{error}"
    );

    let expired = authority.certify_until(mine, 2_001);
    let error = refused(files.write(1, &expired, &authority.pem())).await;
    assert!(
        error.starts_with(&unproved) && error.ends_with(" days ago; renew it"),
        "{error}"
    );

    // Many authorities issue such certificates by default.
    for usage in [
        ExtendedKeyUsagePurpose::ServerAuth,
        ExtendedKeyUsagePurpose::ClientAuth,
    ] {
        let half = authority.certify_for(mine, 4_000, vec![usage]);
        let error = refused(files.write(1, &half, &authority.pem())).await;
        assert!(
            error.starts_with(&unproved) && error.contains("extended key usage"),
            "{error}"
        );
    }

    let foreign = other.certify(mine);
    let error = refused(files.write(1, &foreign, &authority.pem())).await;
    let cause = "no authority that this node trusts has signed the certificate; check this node's \
        file of authorities";
    assert_eq!(error, unproved + cause);

    let mut tls = good();
    fs::write(&key, other.certify(mine).key.serialize_pem()).unwrap();
    let error = refused(tls.clone()).await;
    let start = format!("the key in {key} does not belong to the certificate in {pem}: ");
    assert!(error.starts_with(&start), "{error}");

    fs::write(&key, "").unwrap();
    assert_eq!(
        refused(tls).await,
        format!("cannot read a private key from {key}: the file contains none in PEM format")
    );
    tls = good();
    fs::remove_file(&ca).unwrap();
    let error = refused(tls).await;
    let start = format!("cannot read the authorities' certificates from {ca}: ");
    assert!(error.starts_with(&start), "{error}");

    tls = good();
    tls.domain = "our cluster".to_owned();
    assert_eq!(
        refused(tls.clone()).await,
        "the TLS domain is \"our cluster\"; it must be a DNS name such as prod.example"
    );
    assert_eq!(tls.name_of(NodeId(7)), "node-7.our cluster");
}
