//! A voter counts only while it could do its job.

use std::sync::atomic::Ordering::Relaxed;

use quorate_raft_node::{NodeId, NodeStatus, Role, TransferFailed};
use quorate_test_kit::eventually;

use crate::common::Cluster;

/// Also returns the leader, and the followers with the one that would win a tie first.
async fn three() -> (Cluster, usize, [usize; 2]) {
    let cluster = Cluster::start(3);
    cluster.propose("first").await;
    let leader = cluster.leader().await;
    let mut followers = [(leader + 1) % 3, (leader + 2) % 3];
    followers.sort_unstable();
    (cluster, leader, followers)
}

/// Waits until some leader has this tolerance, and one finding with `words`, or none.
async fn verdict(cluster: &Cluster, tolerance: usize, words: Option<&str>) {
    let fits = |status: NodeStatus| {
        let verdict = status.verdict();
        let is_found = match words {
            Some(words) => verdict.findings.iter().any(|it| it.contains(words)),
            None => verdict.findings.is_empty(),
        };
        status.raft.role == Role::Leader && verdict.failure_tolerance == Some(tolerance) && is_found
    };
    eventually(&format!("{tolerance} and {words:?}"), async || {
        let mut nodes = cluster.running();
        nodes.any(|(_, node)| fits(node.status())).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_voter_that_answers_but_lacks_older_entries_does_not_count() {
    let (cluster, _, [slow, _]) = three().await;
    cluster.tricks.loses_entries[slow].store(true, Relaxed);
    cluster.propose("second").await;
    verdict(&cluster, 0, Some(&format!("node {slow} lags"))).await;
    cluster.tricks.loses_entries[slow].store(false, Relaxed);
    verdict(&cluster, 1, None).await;
}

#[tokio::test]
async fn followers_that_cannot_reach_each_other_leave_no_tolerance() {
    let (cluster, _, followers) = three().await;
    let [one, other] = followers;
    let cut = |is_cut| followers.map(|at| cluster.tricks.is_estranged[at].store(is_cut, Relaxed));
    cut(true);
    let words = format!("nodes {one} and {other} cannot reach each other");
    verdict(&cluster, 0, Some(&words)).await;
    cut(false);
    verdict(&cluster, 1, None).await;
}

#[tokio::test]
async fn a_link_that_loses_large_packets_leaves_no_tolerance_also_at_the_leader() {
    let (cluster, leader, [one, other]) = three().await;
    for ends in [[one, other], [leader.min(one), leader.max(one)]] {
        let set =
            |loses| ends.map(|at| cluster.tricks.loses_large_packets[at].store(loses, Relaxed));
        set(true);
        let words = format!("nodes {} and {} cannot reach each other", ends[0], ends[1]);
        verdict(&cluster, 0, Some(&words)).await;
        set(false);
        verdict(&cluster, 1, None).await;
    }
}

#[tokio::test]
async fn a_voter_with_an_expired_certificate_does_not_take_over() {
    let (cluster, leader, [expired, sound]) = three().await;
    cluster.tricks.has_expired_certificate[expired].store(true, Relaxed);
    let words = format!("node {expired} has an expired certificate");
    verdict(&cluster, 0, Some(&words)).await;
    let leader = cluster.node(leader);
    let refused = leader.transfer_leadership(NodeId(expired as u64)).await;
    assert!(
        matches!(refused, Err(TransferFailed::Unfit { .. })),
        "{refused:?}"
    );
    assert_eq!(leader.hand_over().await, Ok(NodeId(sound as u64)));
}

#[tokio::test]
async fn a_leader_with_an_expired_certificate_hands_over_only_to_a_valid_one() {
    let (cluster, leader, [first, second]) = three().await;
    let expire = |at: usize| cluster.tricks.has_expired_certificate[at].store(true, Relaxed);
    expire(first);
    verdict(&cluster, 0, Some("expired")).await;
    expire(leader);
    let leads = |it: &NodeStatus| it.raft.role == Role::Leader;
    let led = cluster.wait_status(second, "the hand-over", leads).await;

    expire(second);
    verdict(&cluster, 0, Some(&format!("node {second} has an expired"))).await;
    // Lag shows only after the leader has reviewed its voters twice.
    cluster.tricks.loses_entries[first].store(true, Relaxed);
    cluster.propose("second").await;
    verdict(&cluster, 0, Some("lags")).await;
    assert_eq!(cluster.node(second).status().raft.term, led.raft.term);
}
