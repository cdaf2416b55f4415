//! When empty founders found a cluster, and how a late one gets its seat.

use quorate_paxos_node::{Config, Founding, Node, NodeId, Read};
use quorate_tcp::TcpTransport;
use quorate_test_kit::eventually;

use crate::cluster::{Cluster, SHORT, config, create, exists, stop};

/// Reads fail for many retries, with this explanation.
async fn assert_waits(node: &Node, words: &str) {
    let explains = async || {
        let failed = node
            .load("owner", Read::Newest, 3 * SHORT)
            .await
            .unwrap_err();
        failed.to_string().contains(words).then_some(())
    };
    eventually(words, explains).await;
}

#[tokio::test]
async fn the_default_waits_for_the_last_founder_and_then_any_two_suffice_at_new_addresses() {
    let mut cluster = Cluster::new();
    let open = async |id| {
        let transport = TcpTransport::bind(cluster.tcp(id)).await.unwrap();
        Node::open(&cluster.directory(id), config(id), transport).unwrap()
    };
    let one = open(1).await;
    let two = open(2).await;
    assert_waits(&one, "for n3 (founding: all)").await;
    let three = open(3).await;
    create(&two, "owner").await;
    stop([one, two, three]).await;
    cluster.change_addresses();
    let _two = cluster.open(2).await;
    let three = cluster.open(3).await;
    assert!(exists(&three, "owner").await);
}

#[tokio::test]
async fn never_keeps_a_sole_founder_from_beginning_again() {
    let cluster = Cluster::new();
    let open = |founding| cluster.open_founding(Config::new(NodeId(1), [NodeId(1)]), founding);
    let node = open(Founding::Never).await;
    assert_waits(&node, "founding: never").await;
    stop([node]).await;
    let node = open(Founding::Auto).await;
    create(&node, "owner").await;
    stop([node]).await;
    assert!(exists(&open(Founding::Never).await, "owner").await);
}

#[tokio::test]
async fn a_late_founder_counts_once_a_quorum_has_seated_it() {
    let cluster = Cluster::new();
    let one = cluster.open(1).await;
    let two = cluster.open(2).await;
    create(&one, "owner").await;
    stop([one]).await;
    let three = cluster.open_founding(config(3), Founding::Never).await;
    assert_waits(&three, "open seat").await;
    assert_waits(&two, "n3 have not answered").await;
    let one = cluster.open(1).await;
    assert!(exists(&three, "owner").await);
    stop([one]).await;
    create(&two, "later").await;
}
