//! Clusters with real logs: proposals, restarts, snapshots and blocked state machines.

use quorate_clocks::NodeId;
use quorate_raft_node::{NodeOptions, ProposeFailed, ReadFailed, ReadLevel};
use quorate_test_kit::soon;
use tokio::task::JoinSet;

use crate::common::{Cluster, commands};

#[tokio::test]
async fn every_node_applies_all_commands_in_the_same_order() {
    let cluster = Cluster::start(3);
    let mut last = None;
    for (count, command) in commands(20).into_iter().enumerate() {
        let applied = cluster.propose(command).await;
        assert_eq!(applied.response, count + 1);
        assert!(last < Some(applied.position.index));
        last = Some(applied.position.index);
    }
    for at in 0..3 {
        assert_eq!(cluster.ledger(at, last.unwrap()).await, commands(20));
    }
}

#[tokio::test]
async fn a_follower_refuses_requests_and_names_the_leader() {
    let cluster = Cluster::calm(3, |_| {}).await;
    cluster.propose("first").await;
    let follower = cluster.node(1);
    assert_eq!(soon("the leader", follower.leader()).await, Ok(NodeId(0)));
    let leader = Some(NodeId(0));
    let answer = soon("a refusal", follower.propose("x".into())).await;
    assert_eq!(answer, Err(ProposeFailed::NotLeader { leader }));
    let read = soon(
        "a refusal",
        follower.read(ReadLevel::Linearizable, |_, _| ()),
    )
    .await;
    assert_eq!(read, Err(ReadFailed::NotLeader { leader }));
}

#[tokio::test]
async fn a_command_that_is_too_large_is_refused_with_the_limit() {
    let cluster = Cluster::start_with(1, |options| options.raft.max_command_bytes = 10);
    let leader = cluster.leader().await;
    let answer = soon(
        "a refusal",
        cluster.node(leader).propose("01234567890".into()),
    )
    .await;
    let limits = ProposeFailed::TooLarge {
        bytes: 11,
        limit_bytes: 10,
    };
    assert_eq!(answer, Err(limits));
}

#[tokio::test]
async fn a_new_leader_has_all_commands() {
    let mut cluster = Cluster::start(3);
    cluster.propose_each(commands(10)).await;
    let first = cluster.leader().await;
    cluster.stop_node(first).await;
    let applied = cluster.propose("after").await;
    assert_eq!(applied.response, 11);
    let second = cluster.leader().await;
    assert_ne!(first, second);
    // The old leader restarts and catches up.
    cluster.start_node(first);
    let ledger = cluster.ledger(first, applied.position.index).await;
    assert_eq!(ledger.len(), 11);
}

#[tokio::test]
async fn all_commands_survive_a_restart_of_all_nodes() {
    let mut cluster = Cluster::start(3);
    let mut last = cluster.propose("zeroth").await;
    for command in commands(30) {
        last = cluster.propose(command).await;
    }
    for at in 0..3 {
        cluster.stop_node(at).await;
    }
    for at in 0..3 {
        cluster.start_node(at);
    }
    let applied = cluster.propose("last").await;
    assert_eq!(applied.response, 32);
    assert!(applied.position > last.position);
    for at in 0..3 {
        let ledger = cluster.ledger(at, applied.position.index).await;
        assert_eq!(ledger[1..31], commands(30));
    }
}

#[tokio::test]
async fn a_node_that_is_far_behind_receives_a_snapshot() {
    check_snapshot_for_late_node(Cluster::start_with(3, short_log)).await;
}

#[tokio::test]
async fn a_state_machine_on_the_runtime_restores_a_snapshot() {
    let cluster = Cluster::start_with(3, |options| {
        short_log(options);
        options.apply_on_runtime = true;
    });
    check_snapshot_for_late_node(cluster).await;
}

fn short_log(options: &mut NodeOptions) {
    options.snapshot_every = 20;
    options.keep_entries = 5;
    options.raft.snapshot_chunk_bytes = 1_000;
}

async fn check_snapshot_for_late_node(mut cluster: Cluster) {
    cluster.propose("before").await;
    let away = (cluster.leader().await + 1) % 3;
    cluster.stop_node(away).await;
    let mut last = None;
    for command in commands(200) {
        last = Some(cluster.propose(command).await);
    }
    let leader = cluster.leader().await;
    let compacted = cluster.wait_status(leader, "a compacted log", |status| {
        status.snapshot.0 > 20 && status.raft.start.index.0 > 10
    });
    assert!(compacted.await.counters.snapshots_saved > 0);
    cluster.start_node(away);
    let ledger = cluster.ledger(away, last.unwrap().position.index).await;
    assert_eq!(ledger[1..], commands(200));
    let restored = cluster.wait_status(away, "a restored snapshot", |status| {
        status.counters.snapshots_restored > 0
    });
    restored.await;
    // The node has saved the snapshot, and restores it after a restart.
    cluster.stop_node(away).await;
    cluster.start_node(away);
    let applied = cluster.propose("after").await;
    let ledger = cluster.ledger(away, applied.position.index).await;
    assert_eq!(ledger.len(), 202);
}

#[tokio::test]
async fn a_few_large_commands_also_trigger_a_snapshot() {
    let cluster = Cluster::start_with(1, |options| {
        options.snapshot_every = 0;
        options.snapshot_every_bytes = 20_000;
        options.keep_bytes = 5_000;
    });
    for _ in 0..100 {
        cluster.propose(vec![7; 1_000]).await;
    }
    let compacted = cluster.wait_status(0, "a compacted log", |status| {
        let is_second = status.counters.snapshots_saved >= 2 && status.snapshot.0 > 20;
        is_second && status.raft.start.index.0 > status.snapshot.0 - 10
    });
    let saved = compacted.await.counters.snapshots_saved;
    assert!(saved <= 10, "{saved}");
}

#[tokio::test]
async fn entries_that_are_not_in_memory_are_read_from_the_log() {
    let mut cluster = Cluster::start_with(3, |options| {
        options.snapshot_every = 0;
        options.snapshot_every_bytes = 0;
        options.raft.window_bytes = 0;
        options.raft.max_append_bytes = 200;
        options.raft.max_committed_bytes = 100;
    });
    cluster.propose("before").await;
    let away = (cluster.leader().await + 1) % 3;
    cluster.stop_node(away).await;
    let mut last = None;
    for command in commands(200) {
        last = Some(cluster.propose(command).await);
    }
    cluster.start_node(away);
    let ledger = cluster.ledger(away, last.unwrap().position.index).await;
    assert_eq!(ledger[1..], commands(200));
    assert_eq!(cluster.node(away).status().counters.snapshots_restored, 0);
    // After a restart with no entries in memory, each node must read its own log.
    cluster.log_options.tail_bytes = 0;
    for at in 0..3 {
        cluster.stop_node(at).await;
        cluster.start_node(at);
    }
    let applied = cluster.propose("after").await;
    for at in 0..3 {
        assert_eq!(cluster.ledger(at, applied.position.index).await.len(), 202);
    }
}

/// A blocked state machine delays only its own node's answers and reads. The node still
/// acknowledges entries, and its queue is bounded.
#[tokio::test]
async fn a_blocked_state_machine_does_not_stop_the_cluster() {
    let cluster = Cluster::calm(3, |options| options.raft.max_committed_bytes = 1).await;
    cluster.propose("before").await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let (go, wait) = std::sync::mpsc::channel::<()>();
    let blocked = cluster.node(follower).read(ReadLevel::Local, move |_, _| {
        let _ = wait.recv();
    });
    let blocked = tokio::spawn(blocked);
    let last = cluster.propose_each(commands(100)).await;
    // The follower acknowledges entries that it cannot apply yet.
    cluster
        .wait_status(follower, "the log", |status| status.raft.durable >= last)
        .await;
    let status = cluster.node(follower).status();
    assert!(status.applied < last);
    assert!(status.raft.applied.0 <= status.applied.0 + 9, "{status:?}");
    drop(go);
    soon("the closure", blocked).await.unwrap().unwrap();
    let ledger = cluster.ledger(follower, last).await;
    assert_eq!(ledger[1..], commands(100));
}

#[tokio::test]
async fn a_leader_with_a_blocked_state_machine_still_sends_entries() {
    let mut cluster = Cluster::calm(3, |options| {
        options.raft.max_committed_bytes = 1;
        // The leader must read old entries from the disk.
        options.raft.window_bytes = 0;
    })
    .await;
    cluster.propose("before").await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.stop_node(away).await;
    let (go, wait) = std::sync::mpsc::channel::<()>();
    let blocked = cluster.node(leader).read(ReadLevel::Local, move |_, _| {
        let _ = wait.recv();
    });
    let blocked = tokio::spawn(blocked);
    let node = cluster.node(leader).clone();
    let proposals: Vec<_> = commands(100)
        .into_iter()
        .map(|command| tokio::spawn(node.propose(command)))
        .collect();
    let committed = |status: &quorate_raft_node::NodeStatus| status.raft.commit.0 >= 101;
    let last = cluster.wait_status(leader, "a commit", committed).await;
    cluster.start_node(away);
    cluster
        .wait_status(away, "the log", |status| {
            status.raft.durable >= last.raft.commit
        })
        .await;
    assert!(cluster.node(leader).status().applied.0 <= 12);
    drop(go);
    soon("the closure", blocked).await.unwrap().unwrap();
    for proposal in proposals {
        soon("an answer", proposal).await.unwrap().unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_proposals_share_syncs() {
    let cluster = Cluster::calm(3, |_| {}).await;
    cluster.propose("first").await;
    let leader = cluster.node(cluster.leader().await).clone();
    let before = soon("a status", leader.fresh_status())
        .await
        .unwrap()
        .counters;
    let mut proposers = JoinSet::new();
    for proposer in 0..64 {
        let leader = leader.clone();
        proposers.spawn(async move {
            for round in 0..20 {
                let command = format!("{proposer} {round}").into();
                leader.propose(command).await.unwrap();
            }
        });
    }
    soon("64 proposers", proposers.join_all()).await;
    // The leader can answer before its own sync. Its published status can be older than `before`.
    let has_written = || leader.status().counters.log_entries >= before.log_entries + 64 * 20;
    quorate_test_kit::until("the leader's own writes", has_written).await;
    let after = leader.status().counters;
    let entries = after.log_entries - before.log_entries;
    let syncs = after.log_syncs - before.log_syncs;
    assert!(syncs * 2 < entries, "{syncs} syncs of {entries} entries");
    println!("{syncs} syncs of {entries} entries");
}

#[tokio::test]
async fn a_new_subscriber_sees_no_change_until_the_next_status() {
    let cluster = Cluster::start(1);
    cluster.leader().await;
    let node = cluster.node(0);
    // The node runs on this thread, so it cannot publish a status between the two calls.
    assert!(!node.subscribe().has_changed().unwrap());
}

#[tokio::test]
async fn a_command_for_an_earlier_term_of_the_leader_is_lost() {
    let cluster = Cluster::calm(2, |_| {}).await;
    let earlier = cluster.propose("a").await.position.term;
    for (from, to) in [(0, 1), (1, 0)] {
        let transfer = cluster.node(from).transfer_leadership(NodeId(to));
        soon("a transfer", transfer).await.unwrap();
    }
    let term = cluster.propose("b").await.position.term;
    let lost = cluster.node(0).propose_in_term(earlier, "c".into());
    assert_eq!(lost.await.unwrap_err(), ProposeFailed::Lost);
    let applied = cluster.node(0).propose_in_term(term, "d".into());
    assert_eq!(applied.await.unwrap().response, 3);
}
