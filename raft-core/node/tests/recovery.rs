//! The id of a cluster, the end of a removed member, and going on without a majority.

use quorate_raft_node::{Fault, NodeId, RecoverError, RecoverFailed, Rejection};
use quorate_test_kit::soon;

use crate::common::Cluster;

fn with_addresses() -> Cluster {
    Cluster::start_with(3, |options| {
        options.client_address = format!("clients of {}", options.raft.id)
    })
}

#[tokio::test]
async fn the_members_of_a_new_cluster_know_its_id_and_each_others_addresses() {
    let cluster = with_addresses();
    for at in 0..3 {
        let status = cluster
            .wait_status(at, "an id", |status| {
                status.raft.membership.cluster().is_some()
            })
            .await;
        let contacts = status.raft.membership.contacts().iter();
        let addresses = Vec::from_iter(contacts.map(|(_, contact)| &contact.client_address));
        assert_eq!(
            addresses,
            ["clients of n0", "clients of n1", "clients of n2"]
        );
    }
}

#[tokio::test]
async fn a_running_member_ends_when_it_is_removed() {
    let cluster = with_addresses();
    cluster
        .wait_status(2, "an id", |status| status.raft.cluster.is_some())
        .await;
    while cluster.node(0).status().raft.membership.contains(NodeId(2)) {
        let leader = cluster.node(cluster.leader().await);
        let _ = soon(
            "a change",
            leader.change_membership(leader.change().remove(NodeId(2))),
        )
        .await;
    }
    let fault = soon("the end", cluster.node(2).failed()).await;
    assert!(
        matches!(fault, Some(Fault::Rejected(Rejection::Removed { .. }))),
        "{fault:?}"
    );
}

#[tokio::test]
async fn the_newer_of_two_survivors_recovers_the_cluster() {
    let mut cluster = Cluster::start(5);
    cluster.propose("a").await;
    cluster.stop_node(0).await;
    let last = cluster.propose("b").await.position.index;
    cluster.applied(1, last).await;
    for at in 1..5 {
        cluster.stop_node(at).await;
    }
    (0..2).for_each(|at| cluster.start_node(at));
    let lost = [2, 3, 4].map(NodeId);
    // On a busy machine, a survivor can seem silent.
    let recover = async |at: usize| loop {
        match soon("a recovery", cluster.node(at).recover(&lost)).await {
            Err(RecoverFailed::Refused(
                RecoverError::OthersAreSilent { .. }
                | RecoverError::HasLeader { .. }
                | RecoverError::Interrupted,
            )) => {}
            result => break result,
        }
    };
    assert_eq!(
        recover(0).await,
        Err(RecoverError::Behind { newer: NodeId(1) }.into())
    );
    assert_eq!(recover(1).await.unwrap().lost, lost);
    let last = cluster.propose("c").await.position.index;
    let mut ledger = cluster.ledger(0, last).await;
    ledger.dedup();
    assert_eq!(ledger, ["a", "b", "c"]);
}
