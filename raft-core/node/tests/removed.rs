//! Removed leaders no longer hear from the cluster, but all their callers still get an answer.

use std::sync::atomic::Ordering;

use quorate_clocks::NodeId;
use quorate_raft_core::Position;
use quorate_raft_node::{ChangeFailed, Node, ProposeFailed, TransferFailed};
use quorate_test_kit::soon;

use crate::common::{Cluster, Ledger};

/// Removes the leader of three members, and calls `ask` on it immediately afterwards. Returns both
/// results.
async fn remove_leader<R>(
    prepare: impl AsyncFn(&Cluster, usize),
    ask: impl AsyncFn(&Node<Ledger>) -> R,
) -> (Result<Position, ChangeFailed>, R) {
    loop {
        let cluster = Cluster::start(3);
        cluster.propose("a").await;
        let leader = cluster.leader().await;
        prepare(&cluster, leader).await;
        let node = cluster.node(leader);
        let remove = node.change().remove(NodeId(leader as u64));
        let both = async { tokio::join!(node.change_membership(remove), ask(node)) };
        let (removed, asked) = soon("both results", both).await;
        // Start over if there was an election before the removal.
        if !matches!(removed, Err(ChangeFailed::Refused(_))) {
            return (removed, asked);
        }
    }
}

async fn propose(node: &Node<Ledger>) -> Result<usize, ProposeFailed> {
    let applied = node.propose("b".into()).await;
    applied.map(|applied| applied.response)
}

#[tokio::test]
async fn proposals_end_as_unknown_if_a_removed_leader_cannot_see_them_committed() {
    let only_the_removal = async |cluster: &Cluster, leader: usize| {
        let status = soon("a status", cluster.node(leader).fresh_status()).await;
        let removal = status.unwrap().raft.last.index.next();
        cluster
            .tricks
            .acknowledged
            .store(removal.0, Ordering::Relaxed);
    };
    let (removed, proposed) = remove_leader(only_the_removal, propose).await;
    assert!(removed.is_ok(), "{removed:?}");
    assert_eq!(proposed, Err(ProposeFailed::Unknown));
}

/// The others may have committed the removal, and do not tell the removed member.
#[tokio::test]
async fn a_leader_that_is_cut_off_during_its_removal_answers_all_callers() {
    let cut = async |cluster: &Cluster, leader: usize| cluster.cut(leader);
    let (removed, proposed) = remove_leader(cut, propose).await;
    assert_eq!(removed, Err(ChangeFailed::Unknown));
    assert_eq!(proposed, Err(ProposeFailed::Unknown));
}

#[tokio::test]
async fn a_transfer_ends_as_unknown_if_the_leader_is_removed() {
    let nothing = async |_: &Cluster, _: usize| {};
    let hand_over = async |node: &Node<Ledger>| {
        let next = NodeId((node.id().0 + 1) % 3);
        node.transfer_leadership(next).await
    };
    let (removed, handed_over) = remove_leader(nothing, hand_over).await;
    // The result depends on whether the leader saw its removal committed before it stepped down.
    assert!(
        matches!(removed, Ok(_) | Err(ChangeFailed::Unknown)),
        "{removed:?}"
    );
    assert_eq!(handed_over, Err(TransferFailed::Unknown));
}
