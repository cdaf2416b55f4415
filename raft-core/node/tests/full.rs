//! A disk that has room for the log, but not for snapshots.

use std::os::unix::fs::symlink;

use quorate_raft_node::Position;
use quorate_test_kit::eventually;

use crate::common::{Cluster, commands};

/// The disks of all members often fill up together. If every node stopped then, the cluster would
/// be down.
#[tokio::test]
async fn a_node_runs_without_room_for_a_snapshot_and_takes_a_later_one() {
    let cluster = Cluster::start_with(1, |options| options.snapshot_every = 20);
    // These are all possible names of the first snapshot's file. Writing to them fails, as on a
    // full disk.
    for (index, term) in (1..=40).flat_map(|index| (1..=5).map(move |term| (index, term))) {
        let name = format!("snapshot-{index:020}-{term:020}.snapshot.0.tmp");
        symlink("/dev/full", cluster.log_dir(0).join(name)).unwrap();
    }
    cluster.propose_each(commands(60)).await;
    let saved = cluster.wait_status(0, "a snapshot", |status| {
        status.counters.snapshots_saved > 0
    });
    let saved = saved.await;
    assert!(saved.snapshot.0 > 20 && saved.counters.snapshots_failed > 0);
}

#[tokio::test]
async fn a_refused_snapshot_needs_attention_until_one_is_saved() {
    let cluster = Cluster::start_with(1, |options| options.snapshot_every = 0);
    let node = cluster.node(0);
    let mut attempts = 0;
    let mut refuse = async || {
        let Position { index, term } = cluster.propose("x").await.position;
        attempts += 1;
        // The name counts the attempts.
        for attempt in 0..attempts {
            let name = format!(
                "snapshot-{:020}-{:020}.snapshot.{attempt}.tmp",
                index.0, term.0
            );
            symlink("/dev/full", cluster.log_dir(0).join(name)).unwrap();
        }
        node.request_snapshot();
    };
    let findings = || node.status().verdict().findings.concat();
    // Other tests can free much space on the same volume, which also ends the finding.
    eventually("the finding", async || {
        refuse().await;
        findings().contains("is short of disk space").then_some(())
    })
    .await;
    eventually("its end", async || {
        cluster.propose("y").await;
        node.request_snapshot();
        findings().is_empty().then_some(())
    })
    .await;
}
