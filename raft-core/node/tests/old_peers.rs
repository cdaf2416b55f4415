//! The handshakes of a node and of a host accept 0.1.4, and refuse earlier releases with advice.

use quorate_clocks::{Incarnation, NodeId};
use quorate_raft_node::{Message, Parcel};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{nowhere, soon, until};
use quorate_transport::{HELLO_BYTES, Hello, LaneGroup, Wire};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::warnings::{listen, output};

const CLUSTER: u128 = 77;
const LOCAL: NodeId = NodeId(1);

async fn accepts_from_version_5<M: Wire + Send + 'static>(peer: NodeId) {
    let _log = listen();
    let peers = [(peer, nowhere().to_string())].into();
    let options = TcpOptions::new(LOCAL, CLUSTER, "127.0.0.1:0".parse().unwrap(), peers);
    let transport = TcpTransport::<M>::bind(options).await.unwrap();
    let greet = async |versions| {
        let hello = Hello {
            versions,
            group: LaneGroup::Prompt,
            cluster: CLUSTER,
            node: peer,
            to: LOCAL,
            incarnation: Incarnation(1),
        };
        let mut stream = TcpStream::connect(transport.local_addr()).await.unwrap();
        stream.write_all(&hello.encode()).await.unwrap();
        let mut answer = [0; HELLO_BYTES];
        let read = soon("an answer", stream.read_exact(&mut answer)).await;
        read.unwrap();
        assert_eq!(Hello::decode(&answer).unwrap().versions, 5..=6);
        stream
    };
    let counts = || transport.stats().counts();

    let mut refused = greet(1..=4).await;
    assert!(soon("the end", refused.read_u8()).await.is_err());
    let refusal = format!(
        "{peer} speaks versions 1 to 4, this node 5 to 6; it runs a release of Quorate before \
         0.1.4. Upgrade all nodes to 0.1.4 first, or stop all nodes and upgrade them together"
    );
    until("the refusal", || output().contains(&refusal)).await;
    assert_eq!(counts().connections_accepted, 0);

    let _accepted = greet(1..=5).await;
    until("a connection", || counts().connections_accepted == 1).await;
}

#[tokio::test]
async fn a_node_refuses_a_peer_before_0_1_4() {
    accepts_from_version_5::<Message>(NodeId(2)).await;
}

#[tokio::test]
async fn a_host_refuses_a_peer_before_0_1_4() {
    accepts_from_version_5::<Parcel>(NodeId(3)).await;
}
