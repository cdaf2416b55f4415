//! Nodes in one process, which a test starts and stops. Nodes 1 to 3 are the founders.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use quorate_paxos_node::{
    Changed, Config, Expected, Founding, Message, Node, NodeId, QuorumSet, Read,
};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{PATIENCE, free_address};
use tempfile::TempDir;

/// The deadline of operations that must fail.
pub(crate) const SHORT: Duration = Duration::from_millis(100);

pub(crate) struct Cluster {
    directory: TempDir,
    addresses: BTreeMap<NodeId, SocketAddr>,
}

impl Cluster {
    pub(crate) fn new() -> Self {
        Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: (1..=5).map(|id| (NodeId(id), free_address())).collect(),
        }
    }

    pub(crate) fn change_addresses(&mut self) {
        self.addresses
            .values_mut()
            .for_each(|at| *at = free_address());
    }

    pub(crate) fn directory(&self, id: u64) -> PathBuf {
        self.directory.path().join(id.to_string())
    }

    pub(crate) fn tcp(&self, id: u64) -> TcpOptions {
        let peers = self.addresses.iter().map(|(id, at)| (*id, at.to_string()));
        TcpOptions::new(NodeId(id), 27, self.addresses[&NodeId(id)], peers.collect())
    }

    pub(crate) async fn open(&self, id: u64) -> Node {
        self.open_with(config(id)).await
    }

    pub(crate) async fn open_with(&self, config: Config) -> Node {
        self.open_founding(config, Founding::Auto).await
    }

    pub(crate) async fn open_founding(&self, config: Config, founding: Founding) -> Node {
        let id = config.id.0;
        // A child process of another test holds the sockets of this one until it has started.
        let bind = async || TcpTransport::<Message>::bind(self.tcp(id)).await.ok();
        let transport = quorate_test_kit::eventually("the port", bind).await;
        Node::open_with(&self.directory(id), config, transport, founding).unwrap()
    }

    /// Starts the founders so that each remembers the disks of the others. Returns nodes 2 and 3;
    /// node 1 is down.
    pub(crate) async fn found(&self) -> [Node; 2] {
        let one = self.open(1).await;
        let two = self.open(2).await;
        create(&one, "first").await;
        let three = self.open(3).await;
        // Node 3 needs both others to take its seat.
        assert!(exists(&three, "first").await);
        two.shutdown().await.unwrap();
        create(&three, "second").await;
        one.shutdown().await.unwrap();
        let two = self.open(2).await;
        create(&two, "third").await;
        [two, three]
    }
}

pub(crate) fn config(id: u64) -> Config {
    let mut config = if id <= 3 {
        Config::new(NodeId(id), [1, 2, 3].map(NodeId))
    } else {
        Config::joining(NodeId(id))
    };
    config.retry_interval = Duration::from_millis(20);
    config
}

pub(crate) async fn create(node: &Node, key: &'static str) {
    let created = node.swap(key, Expected::Missing, "", PATIENCE).await;
    assert!(matches!(created, Ok(Changed::Applied(_))), "{created:?}");
}

pub(crate) async fn exists(node: &Node, key: &'static str) -> bool {
    let found = node.load(key, Read::Newest, PATIENCE).await;
    found.unwrap().is_some()
}

pub(crate) async fn change<const N: usize>(node: &Node, voters: [u64; N]) {
    let voters = QuorumSet::majority(voters.map(NodeId)).unwrap();
    node.change_members(voters, PATIENCE).await.unwrap();
}

pub(crate) async fn stop<const N: usize>(nodes: [Node; N]) {
    for node in nodes {
        node.shutdown().await.unwrap();
    }
}
