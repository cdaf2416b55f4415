//! Members are replaced over TCP, while the cluster goes on.

use std::path::Path;
use std::time::Duration;

use quorate_paxos_node::{
    ChangeFailed, Changed, Config, Expected, Message, Node, NodeId, QuorumSet, Read,
};
use quorate_tcp::{TcpOptions, TcpPeers, TcpTransport};
use quorate_test_kit::PATIENCE;

use crate::cluster::{Cluster, change, create, exists, stop};

struct Member {
    node: Node,
    address: String,
    peers: TcpPeers,
}

/// Starts a node on a free port, and introduces it to the others and them to it.
async fn start(directory: &Path, config: Config, others: &[Member]) -> Member {
    let id = config.id;
    let known = others
        .iter()
        .map(|other| (other.node.id(), other.address.clone()));
    let listen = "127.0.0.1:0".parse().unwrap();
    let options = TcpOptions::new(id, 27, listen, known.collect());
    let transport = TcpTransport::<Message>::bind(options).await.unwrap();
    let address = transport.local_addr().to_string();
    let peers = transport.peers();
    for other in others {
        other.peers.set(id, &address[..]).unwrap();
    }
    let node = Node::open(&directory.join(id.to_string()), config, transport).unwrap();
    Member {
        node,
        address,
        peers,
    }
}

fn voters<const N: usize>(ids: [u64; N]) -> QuorumSet {
    QuorumSet::majority(ids.map(NodeId)).unwrap()
}

#[tokio::test]
async fn all_members_can_be_replaced_one_after_the_other() {
    let directory = tempfile::tempdir().unwrap();
    let mut members = Vec::new();
    for id in 1..=3 {
        let config = Config::new(NodeId(id), [1, 2, 3].map(NodeId));
        members.push(start(directory.path(), config, &members).await);
    }
    for key in 0..20 {
        let created = members[0]
            .node
            .swap(key.to_string(), Expected::Missing, "old", PATIENCE);
        assert!(matches!(created.await, Ok(Changed::Applied(_))));
    }
    for new in 4..=6 {
        let joining = Config::joining(NodeId(new));
        members.push(start(directory.path(), joining, &members).await);
        let next = voters([new - 2, new - 1, new]);
        members[1]
            .node
            .change_members(next, PATIENCE)
            .await
            .unwrap();
        for member in &members {
            assert!(exists(&member.node, "0").await);
        }
        let old = members.remove(0);
        old.node.shutdown().await.unwrap();
        for member in &members {
            member.peers.remove(old.node.id());
        }
    }
    let [four, five, six] = &members[..] else {
        panic!("three members are left");
    };
    five.node.shutdown().await.unwrap();
    for key in 0..20 {
        let found = six.node.load(key.to_string(), Read::Newest, PATIENCE);
        let found = found.await.unwrap().expect("it was written before");
        let version = Expected::Version(found.version);
        let written = four.node.swap(key.to_string(), version, "new", PATIENCE);
        assert!(matches!(written.await, Ok(Changed::Applied(_))));
    }
}

#[tokio::test]
async fn a_change_without_a_quorum_can_be_completed_later() {
    let directory = tempfile::tempdir().unwrap();
    let config = Config::new(NodeId(1), [NodeId(1)]);
    let mut members = vec![start(directory.path(), config, &[]).await];
    let change = |within| members[0].node.change_members(voters([2]), within);
    let none = members[0]
        .node
        .change_members(QuorumSet::default(), PATIENCE)
        .await;
    assert!(matches!(none, Err(ChangeFailed::Refused(_))), "{none:?}");
    let late = change(Duration::from_millis(50)).await;
    assert!(matches!(late, Err(ChangeFailed::Incomplete)), "{late:?}");
    let new = start(directory.path(), Config::joining(NodeId(2)), &members).await;
    change(PATIENCE).await.unwrap();
    members.clear();
    assert_eq!(
        new.node.load("key", Read::Newest, PATIENCE).await.unwrap(),
        None
    );
}

/// Node 3 knows only the founders, and node 4 has no operation that would tell it more.
#[tokio::test]
async fn a_member_that_missed_a_change_works() {
    let cluster = Cluster::new();
    stop(cluster.found().await).await;
    let founders = [cluster.open(1).await, cluster.open(2).await];
    let four = cluster.open(4).await;
    create(&founders[0], "owner").await;
    change(&founders[0], [1, 3, 4]).await;
    stop(founders).await;
    assert!(exists(&cluster.open(3).await, "owner").await);
    stop([four]).await;
}
