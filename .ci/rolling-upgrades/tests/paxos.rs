//! Nodes of a release and of this workspace add to one number over TCP, and replace each other.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_test_kit::{PATIENCE, eventually, free_address, soon, until};
use tempfile::TempDir;

use Version::{New, Old};

#[derive(Clone, Copy)]
enum Version {
    Old,
    New,
}

enum Node {
    Old(old_paxos::Node),
    New(new_paxos::Node),
}

struct Cluster {
    directory: TempDir,
    addresses: BTreeMap<u64, SocketAddr>,
    nodes: BTreeMap<u64, Node>,
    /// Each acknowledged write: its node and its number.
    counted: Arc<Mutex<Vec<(u64, u64)>>>,
    /// While the test waits for the writes of one node, the others only read. They could starve it.
    awaited: Arc<Mutex<Option<u64>>>,
    bootstraps_by_majority: bool,
}

/// Opens a node of one version, with a client that counts until the node stops.
macro_rules! open {
    ($paxos:ident, $tcp:ident, $cluster:expr, $id:expr) => {{
        use $paxos::{Changed, Config, Expected, Failed, NodeId, Read};
        let cluster = &$cluster;
        let id = NodeId($id);
        let peers = cluster.addresses.iter();
        let peers = peers.map(|(id, at)| (NodeId(*id), at.to_string()));
        let listen = cluster.addresses[&id.0];
        let options = || $tcp::TcpOptions::new(id, 27, listen, peers.clone().collect());
        let bind = async || $tcp::TcpTransport::bind(options()).await.ok();
        let transport = eventually("the port", bind).await;
        let config = match id.0 {
            1..=3 => Config::new(id, [1, 2, 3].map(NodeId)),
            _ => Config::joining(id),
        };
        let directory = cluster.directory.path().join(id.to_string());
        let opened = if cluster.bootstraps_by_majority {
            $paxos::Node::open_with(&directory, config, transport, $paxos::Founding::Auto)
        } else {
            $paxos::Node::open(&directory, config, transport)
        };
        opened.inspect(|node| {
            let node = node.clone();
            let counted = Arc::clone(&cluster.counted);
            let awaited = Arc::clone(&cluster.awaited);
            tokio::spawn(async move {
                loop {
                    tokio::time::sleep(Duration::from_millis(20)).await;
                    let found = match node.load("count", Read::Newest, PATIENCE).await {
                        Ok(found) => found,
                        Err(Failed::Stopped) => return,
                        Err(_) => continue,
                    };
                    if awaited.lock().unwrap().is_some_and(|other| other != id.0) {
                        continue;
                    }
                    let next = 1 + found.as_ref().map_or(0, |cell| number(&cell.value));
                    let expected = Expected::same_as(&found);
                    let swap = node.swap("count", expected, next.to_string(), PATIENCE);
                    if let Ok(Changed::Applied(_)) = swap.await {
                        counted.lock().unwrap().push((id.0, next));
                    }
                }
            });
        })
    }};
}

fn number(value: &[u8]) -> u64 {
    str::from_utf8(value).unwrap().parse().unwrap()
}

impl Cluster {
    async fn found(versions: &[Version]) -> Self {
        let mut cluster = Self {
            directory: tempfile::tempdir().unwrap(),
            addresses: (1..=5).map(|id| (id, free_address())).collect(),
            nodes: BTreeMap::new(),
            counted: Arc::default(),
            awaited: Arc::default(),
            bootstraps_by_majority: versions.len() < 3,
        };
        for (id, version) in (1..).zip(versions) {
            cluster.start(id, *version).await;
        }
        cluster.all_count().await;
        cluster
    }

    async fn start(&mut self, id: u64, version: Version) {
        let node = match version {
            Old => Node::Old(open!(old_paxos, old_tcp, self, id).unwrap()),
            New => Node::New(open!(new_paxos, new_tcp, self, id).unwrap()),
        };
        self.nodes.insert(id, node);
    }

    async fn shut_down(&mut self, id: u64) {
        match self.nodes.remove(&id).unwrap() {
            Node::Old(node) => node.shutdown().await.unwrap(),
            Node::New(node) => node.shutdown().await.unwrap(),
        }
    }

    /// The others must go on.
    async fn stop(&mut self, id: u64) {
        self.shut_down(id).await;
        self.all_count().await;
    }

    async fn restart(&mut self, ids: &[u64], version: Version) {
        for &id in ids {
            self.stop(id).await;
            self.start(id, version).await;
            self.all_count().await;
        }
    }

    async fn change(&self, on: u64, voters: [u64; 3]) {
        match &self.nodes[&on] {
            Node::Old(node) => {
                let voters = old_paxos::QuorumSet::majority(voters.map(old_paxos::NodeId)).unwrap();
                node.change_members(voters, PATIENCE).await.unwrap();
            }
            Node::New(node) => {
                let voters = new_paxos::QuorumSet::majority(voters.map(new_paxos::NodeId)).unwrap();
                node.change_members(voters, PATIENCE).await.unwrap();
            }
        }
        self.all_count().await;
    }

    /// Waits for new writes of each running node. A lost write shows as a repeated number.
    async fn all_count(&self) {
        let before = self.counted.lock().unwrap().len();
        for id in self.nodes.keys() {
            *self.awaited.lock().unwrap() = Some(*id);
            let has_counted = || {
                let counted = self.counted.lock().unwrap();
                counted[before..].iter().filter(|(by, _)| by == id).count() >= 3
            };
            until(&format!("writes of n{id}"), has_counted).await;
        }
        *self.awaited.lock().unwrap() = None;
        let mut numbers = BTreeSet::new();
        for (_, number) in self.counted.lock().unwrap().iter() {
            assert!(
                numbers.insert(*number),
                "two writes have counted to {number}"
            );
        }
    }
}

#[tokio::test]
async fn a_cluster_rolls_back_at_any_time_and_remembers_its_disks() {
    let mut cluster = Cluster::found(&[Old; 3]).await;
    cluster.restart(&[1, 2], New).await;
    cluster.restart(&[2, 1], Old).await;
    cluster.restart(&[3, 2, 1], New).await;
    cluster.restart(&[1, 2, 3], New).await;

    cluster.restart(&[1, 2, 3], Old).await;
    cluster.restart(&[1, 2], New).await;
    cluster.stop(3).await;
    std::fs::remove_dir_all(cluster.directory.path().join("n3")).unwrap();
    let wiped = open!(old_paxos, old_tcp, cluster, 3).unwrap();
    let fault = soon("the end of the node", wiped.failed()).await;
    assert!(
        matches!(fault, Some(old_paxos::Fault::LostDisk { .. })),
        "{fault:?}"
    );
}

#[tokio::test]
async fn both_versions_found_a_cluster_together() {
    for versions in [[New, Old, New], [Old, New, Old]] {
        let mut with_defaults = Cluster::found(&versions).await;
        for id in 1..=3 {
            with_defaults.shut_down(id).await;
        }
    }
    let mut cluster = Cluster::found(&[New, Old]).await;
    cluster.start(3, New).await;
    cluster.all_count().await;
    cluster.restart(&[1, 3], Old).await;
}

#[tokio::test]
async fn old_nodes_join_a_cluster_with_an_id_and_change_its_members() {
    let mut cluster = Cluster::found(&[New, New]).await;
    cluster.start(3, Old).await;
    cluster.all_count().await;
    cluster.restart(&[1], New).await;
    cluster.start(4, New).await;
    cluster.change(3, [2, 3, 4]).await;
    cluster.stop(1).await;
    cluster.restart(&[2, 3, 4], New).await;
    cluster.start(5, Old).await;
    cluster.change(4, [3, 4, 5]).await;
    cluster.stop(2).await;
    cluster.restart(&[3, 5, 4], New).await;
}
