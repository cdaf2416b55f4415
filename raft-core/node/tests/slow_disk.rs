//! A leader whose own syncs hang or crawl.
#![allow(clippy::await_holding_lock, reason = "it holds up the disk")]

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft_node::{Durable, Index, NodeOptions, ProposeFailed, Role};
use quorate_test_kit::{eventually, soon, until};

use crate::common::{Cluster, Ledger, Lines, commands, no_elections};

fn without_hand_over(options: &mut NodeOptions) {
    no_elections(options);
    options.raft.stall_timeout = Duration::ZERO;
}

#[tokio::test]
async fn a_leader_answers_before_its_own_sync_and_its_snapshot_waits_for_that() {
    let mut cluster = Cluster::start_with(3, without_hand_over);
    let brakes = cluster.restart_with_brakes(0, Ledger::default()).await;
    cluster.elect().await;
    cluster.propose("first").await;

    let held = brakes.hold_syncs();
    // More writes than the queue to the disk takes, so a record could overtake some.
    cluster.propose_each(commands(40)).await;
    cluster.node(0).request_snapshot();
    let is_written = || cluster.node(0).status().times.save.count() > 0;
    until("a written state", is_written).await;
    let status = cluster.node(0).fresh_status().await.unwrap();
    assert!(status.raft.durable.0 + 40 <= status.applied.0);
    assert_eq!(status.snapshot, Index::ZERO);

    drop(held);
    let is_saved = || cluster.node(0).status().snapshot >= status.applied;
    until("the record of the snapshot", is_saved).await;
    cluster.stop_node(0).await;
    cluster.start_node(0);
    assert_eq!(cluster.ledger(0, status.applied).await.len(), 41);
}

#[tokio::test]
async fn a_state_on_disk_waits_for_the_own_sync() {
    let lines = |_| Durable::new(|place: &Path| Lines::open(place, Arc::default()));
    let mut cluster = Cluster::of(3, Box::new(without_hand_over), Box::new(lines));
    let brakes = cluster.restart_with_brakes(0, lines(0)).await;
    cluster.elect().await;
    let first = cluster.propose("first").await.position.index;

    let held = brakes.hold_syncs();
    let caller = tokio::spawn(cluster.node(0).propose("second".into()));
    let is_ahead = |it: &quorate_raft_node::NodeStatus| {
        it.raft.commit == it.raft.last.index && it.raft.commit > it.raft.durable.max(first)
    };
    let status = cluster.wait_status(0, "a commit", is_ahead).await;
    assert!(status.raft.applied <= status.raft.durable);
    drop(held);
    soon("an answer", caller).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_slow_disk_is_reported_and_a_state_in_memory_goes_on() {
    let mut cluster = Cluster::start_with(3, no_elections);
    let brakes = cluster.restart_with_brakes(0, Ledger::default()).await;
    cluster.elect().await;
    brakes.sync_millis.store(300, Ordering::Relaxed);
    let slow = async || {
        cluster.propose("a").await;
        let status = cluster.node(0).status();
        status.slow_sync.map(|_| status)
    };
    let status = eventually("the report", slow).await;
    assert!(status.slow_sync >= Some(Duration::from_millis(300)));
    assert_eq!(status.raft.role, Role::Leader);
    assert_eq!(cluster.node(0).status().counters.elections_won, 1);

    brakes.sync_millis.store(0, Ordering::Relaxed);
    let fast = async || {
        cluster.propose("b").await;
        cluster.node(0).status().slow_sync.is_none().then_some(())
    };
    eventually("the end of the report", fast).await;
}

#[tokio::test]
async fn the_report_of_a_slow_disk_ends_on_an_idle_node() {
    let mut cluster = Cluster::start_with(1, |options| {
        options.raft.stall_timeout = Duration::from_millis(100);
    });
    let brakes = cluster.restart_with_brakes(0, Ledger::default()).await;
    cluster.elect().await;
    brakes.sync_millis.store(50, Ordering::Relaxed);
    let slow = async || {
        cluster.propose("a").await;
        cluster.node(0).status().slow_sync
    };
    eventually("the report", slow).await;
    let has_ended = || cluster.node(0).status().slow_sync.is_none();
    until("the end of the report", has_ended).await;
}

#[tokio::test]
async fn a_leader_that_falls_behind_its_followers_hands_over_and_refuses_no_lone_caller() {
    let mut cluster = Cluster::start_with(3, |options| {
        no_elections(options);
        options.raft.max_command_bytes = 1_000;
        options.raft.max_uncommitted_bytes = 8_000;
    });
    let brakes = cluster.restart_with_brakes(0, Ledger::default()).await;
    cluster.elect().await;
    brakes.sync_millis.store(400, Ordering::Relaxed);
    let until_it_fails = async {
        loop {
            if let Err(failed) = cluster.node(0).propose(vec![b'a'; 500].into()).await {
                return failed;
            }
        }
    };
    let failed = soon("a hand-over", until_it_fails).await;
    assert_ne!(failed, ProposeFailed::Overloaded);
    let has_handed_over = || cluster.node(0).status().raft.role == Role::Follower;
    until("another leader", has_handed_over).await;
}
