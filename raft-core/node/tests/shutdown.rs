//! A leader hands over before it stops. Most of these clusters have an election timeout that no
//! test waits for.

use std::sync::atomic::Ordering;

use quorate_clocks::NodeId;
use quorate_raft_core::{Role, TransferError};
use quorate_raft_node::{NodeOptions, NodeStatus, ProposeFailed, TransferFailed};
use quorate_test_kit::soon;
use tokio::task::JoinSet;

use crate::common::{Cluster, commands};

/// A cluster without elections by timeout, after its first command.
async fn calm(size: usize, adjust: fn(&mut NodeOptions)) -> Cluster {
    let cluster = Cluster::calm(size, adjust).await;
    cluster.propose("first").await;
    cluster
}

#[tokio::test]
async fn writes_go_on_while_each_member_is_restarted() {
    let mut cluster = calm(3, |_| {}).await;
    let mut count = 1;
    for _ in 0..2 {
        for at in 0..3 {
            // Always restart a leader.
            let leader = cluster.leader().await;
            if leader != at {
                let to = NodeId(at as u64);
                let moved = cluster.node(leader).transfer_leadership(to);
                assert_eq!(soon("a transfer", moved).await, Ok(to));
            }
            cluster.stop_node(at).await;
            count += 1;
            assert_eq!(cluster.propose("between").await.response, count);
            cluster.start_node(at);
            // The others can only spare the next one when this one has caught up.
            count += 1;
            let applied = cluster.propose("after").await;
            assert_eq!(applied.response, count);
            cluster.ledger(at, applied.position.index).await;
        }
    }
}

/// The leader has accepted them, and waits for their results. Later ones are told whom to ask.
#[tokio::test]
async fn a_leader_that_stops_answers_its_open_proposals() {
    let cluster = calm(3, |_| {}).await;
    let leader = cluster.leader().await;
    let node = cluster.node(leader).clone();
    let mut proposals = JoinSet::new();
    let stopping = tokio::spawn({
        let node = node.clone();
        async move { node.shutdown().await }
    });
    for command in commands(200) {
        proposals.spawn(node.propose(command));
        tokio::task::yield_now().await;
    }
    soon("a shutdown", stopping).await.unwrap().unwrap();
    for ended in soon("answers", proposals.join_all()).await {
        match ended {
            Ok(_) | Err(ProposeFailed::Stopped) => {}
            Err(
                ProposeFailed::NotLeader { leader: Some(next) }
                | ProposeFailed::Transferring { to: next },
            ) => assert_ne!(next, node.id()),
            // Between the leaders.
            Err(ProposeFailed::NotLeader { leader: None }) => {}
            Err(other) => panic!("{other}"),
        }
    }
}

#[tokio::test]
async fn a_leader_without_another_voter_stops_at_once() {
    let one_founder = |options: &mut NodeOptions| {
        options.raft.founders = quorate_raft_core::Membership::default();
        if options.raft.id == NodeId(0) {
            options.raft.founders = quorate_raft_core::Membership::of_voters([NodeId(0)]).unwrap();
        }
    };
    let cluster = calm(2, one_founder).await;
    let node = cluster.node(0);
    let learner = node.change().learner(NodeId(1));
    let position = soon("a learner", node.change_membership(learner)).await;
    cluster.ledger(1, position.unwrap().index).await;
    assert_eq!(
        soon("a refusal", node.hand_over()).await,
        Err(TransferFailed::NoSuccessor)
    );
    soon("a shutdown", node.shutdown()).await.unwrap();
}

#[tokio::test]
async fn a_leader_can_hand_over_and_go_on() {
    let cluster = calm(3, |_| {}).await;
    let old = cluster.leader().await;
    let handed = soon("a transfer", cluster.node(old).hand_over()).await;
    let next = handed.unwrap();
    assert_ne!(next, NodeId(old as u64));
    let again = soon("a refusal", cluster.node(old).hand_over()).await;
    let leader = Some(next);
    let refused = TransferError::NotLeader { leader };
    assert_eq!(again, Err(TransferFailed::Refused(refused)));
    assert_eq!(cluster.propose("second").await.response, 2);
}

#[tokio::test]
async fn all_members_can_stop_at_once() {
    for count in 0..5 {
        let cluster = Cluster::start(3);
        cluster.propose("a").await;
        let mut ends = JoinSet::new();
        for (at, node) in cluster.running() {
            let node = node.clone();
            let others: Vec<_> = (0..3).map(NodeId).filter(|id| id.0 != at as u64).collect();
            ends.spawn(async move {
                if count % 2 == 1 {
                    // The successor may stop before it leads.
                    let _ = node.transfer_leadership(others[count / 2]).await;
                }
                node.shutdown().await
            });
        }
        for ended in soon("all shutdowns", ends.join_all()).await {
            ended.unwrap();
        }
    }
}

#[tokio::test]
async fn a_transfer_ends_although_nobody_leads_afterwards() {
    let cluster = Cluster::start(2);
    cluster.propose("a").await;
    let leader = cluster.leader().await;
    for loses in &cluster.tricks.loses_votes {
        loses.store(true, Ordering::Relaxed);
    }
    let to = NodeId(1 - leader as u64);
    let moved = cluster.node(leader).transfer_leadership(to);
    assert_eq!(
        soon("the end of a transfer", moved).await,
        Err(TransferFailed::NoLeader)
    );
    let follows = |status: &NodeStatus| status.raft.role != Role::Leader;
    cluster.wait_status(leader, "no leader", follows).await;
}
