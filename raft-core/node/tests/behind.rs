//! Members that catch up while the others write.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::sync::atomic::Ordering;
use std::time::Duration;

use quorate_raft_core::Index;
use quorate_raft_node::NodeStatus;
use quorate_test_kit::{soon, until};

use crate::common::{Cluster, commands};

/// While the member receives the snapshot, the leader takes newer ones.
#[tokio::test]
async fn one_snapshot_is_enough_to_catch_up_under_steady_writes() {
    // A new leader would send the snapshot from the start.
    let mut cluster = Cluster::calm(3, |options| {
        options.snapshot_every = 20;
        options.snapshot_every_bytes = 64 << 10;
        options.keep_entries = 5;
        options.keep_bytes_for_followers = 64 << 10;
        options.raft.snapshot_chunk_bytes = 40_000;
    })
    .await;
    cluster.propose("before").await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.stop_node(away).await;
    // Write more than the log keeps for followers.
    let written = cluster.propose_each(vec![vec![7; 4_000].into(); 40]).await;
    // After an older snapshot, the member would need more entries than the log keeps for it.
    cluster.compact(leader, written, Index(11)).await;
    cluster.tricks.chunks[away].store(1, Ordering::Relaxed);
    cluster.start_node(away);
    let has_begun = || cluster.tricks.chunks[away].load(Ordering::Relaxed) == 0;
    until("the first chunk", has_begun).await;
    // The transfer waits for three newer snapshots. Their entries are fewer than the log keeps for
    // followers.
    for _ in 0..3 {
        let before = cluster.propose("meanwhile").await.position.index;
        cluster.propose_each(commands(25)).await;
        let is_newer = |status: &NodeStatus| status.snapshot >= before;
        cluster
            .wait_status(leader, "a newer snapshot", is_newer)
            .await;
    }
    assert_eq!(cluster.node(away).status().counters.snapshots_restored, 0);
    cluster.tricks.chunks[away].store(usize::MAX, Ordering::Relaxed);
    let last = cluster.propose("last").await;
    let ledger = cluster.ledger(away, last.position.index).await;
    assert_eq!(ledger.len(), last.response);
    let status = soon("a status", cluster.node(away).fresh_status()).await;
    assert_eq!(status.unwrap().counters.snapshots_restored, 1);
    // The member has caught up, so the log keeps no entries for it.
    cluster
        .wait_status(leader, "the log to be compacted again", |status| {
            status.raft.start.index.0 + 5 >= status.snapshot.0
        })
        .await;
}

/// The state machine still has the state, so the node can write a new snapshot. After a restart, it
/// could not.
#[tokio::test]
async fn a_damaged_snapshot_is_replaced_when_a_follower_needs_it() {
    let mut cluster = Cluster::start_with(3, |options| {
        options.snapshot_every = 200;
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    });
    cluster.propose("before").await;
    let away = (cluster.leader().await + 1) % 3;
    cluster.stop_node(away).await;
    cluster.propose_each(commands(250)).await;
    for at in (0..3).filter(|&at| at != away) {
        let compacted = |status: &NodeStatus| status.raft.start.index.0 > 10;
        cluster.wait_status(at, "a compacted log", compacted).await;
        for file in fs::read_dir(cluster.log_dir(at)).unwrap() {
            let path = file.unwrap().path();
            if path.extension().is_some_and(|end| end == "snapshot") {
                let file = File::options().write(true).open(path).unwrap();
                file.write_all_at(b"damaged", 60).unwrap();
            }
        }
    }
    cluster.start_node(away);
    // A new snapshot needs a new entry. These are too few to trigger a regular snapshot.
    soon("a restored snapshot", async {
        while cluster.node(away).status().counters.snapshots_restored == 0 {
            cluster.propose("more").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    let last = cluster.propose("last").await;
    let ledger = cluster.ledger(away, last.position.index).await;
    assert_eq!(ledger.len(), last.response);
    let has_kept = |at| cluster.log_dir(at).join("damaged-1").exists();
    quorate_test_kit::until("the kept file", || (0..3).any(has_kept)).await;
}
