//! A port beyond loopback needs TLS or a trusted network.

use std::net::{SocketAddr, TcpListener};

use quorate_clocks::NodeId;
use quorate_tcp::{BindError, TcpOptions};
use quorate_test_kit::{has_own_network, until};

use crate::common::{CLUSTER, Node, bind};

fn options(id: u64, listen: &str) -> TcpOptions {
    TcpOptions::new(NodeId(id), CLUSTER, listen.parse().unwrap(), [].into())
}

async fn refused_address(options: TcpOptions) -> SocketAddr {
    let error = Node::bind(options).await.unwrap_err();
    let said = error.to_string();
    for way in ["TcpOptions::tls", "quorate certs", "::trusted_network"] {
        assert!(said.contains(way), "{said}");
    }
    let BindError::Unprotected { address } = error else {
        panic!("{said}");
    };
    address
}

#[tokio::test]
async fn an_unprotected_port_is_refused() {
    if !has_own_network("ports::an_unprotected_port_is_refused", &[]) {
        return;
    }
    let directory = tempfile::tempdir().unwrap();
    // The system would refuse the last two, so the rule applies before the socket is opened.
    for listen in ["0.0.0.0:0", "[::]:7", "10.1.0.1:7", "[::ffff:10.1.0.1]:7"] {
        let mut options = options(1, listen);
        options.peers_file = Some(directory.path().join("peers"));
        assert_eq!(refused_address(options).await.to_string(), listen);
    }
    assert_eq!(directory.path().read_dir().unwrap().count(), 0);
}

#[tokio::test]
async fn a_listener_counts_in_place_of_the_address() {
    if !has_own_network("ports::a_listener_counts_in_place_of_the_address", &[]) {
        return;
    }
    let mut open = options(1, "127.0.0.1:0");
    open.listener = Some(TcpListener::bind("0.0.0.0:7001").unwrap());
    assert_eq!(refused_address(open).await.to_string(), "0.0.0.0:7001");

    let mut local = options(1, "0.0.0.0:0");
    local.listener = Some(TcpListener::bind("127.0.0.2:7002").unwrap());
    assert_eq!(bind(local).await.local_addr().to_string(), "127.0.0.2:7002");
}

#[tokio::test]
async fn nodes_connect_on_a_trusted_network() {
    if !has_own_network("ports::nodes_connect_on_a_trusted_network", &[]) {
        return;
    }
    let [one, two] = [1, 2].map(|id| {
        let mut options = options(id, &format!("0.0.0.0:700{id}"));
        options.peers = [1, 2]
            .map(|id| (NodeId(id), format!("127.0.0.1:700{id}")))
            .into();
        options.trusted_network = true;
        options
    });
    let one = bind(one).await;
    let _two = bind(two).await;
    until("a connection", || one.connected() == [NodeId(2)]).await;
}
