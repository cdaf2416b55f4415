//! A disk that has room for the log, but not for snapshots.

use std::os::unix::fs::symlink;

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
    for command in commands(60) {
        cluster.propose(command).await;
    }
    let saved = cluster.wait_status(0, "a snapshot", |status| {
        status.counters.snapshots_saved > 0
    });
    let saved = saved.await;
    assert!(saved.snapshot.0 > 20 && saved.counters.snapshots_failed > 0);
}
