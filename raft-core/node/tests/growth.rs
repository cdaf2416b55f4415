//! By default, the log grows with the state.

use std::path::Path;
use std::sync::Arc;

use quorate_raft_core::Index;
use quorate_raft_node::{Durable, NodeOptions, NodeStatus};

use crate::common::{Cluster, Lines, no_elections};

/// Makes small limits the defaults.
fn small(options: &mut NodeOptions) -> &mut NodeOptions {
    no_elections(options);
    options.snapshot_every = 10;
    options.keep_entries = 2;
    options.snapshot_every_bytes = 2_000;
    options.keep_bytes = 200;
    options.grow_with_state(u64::MAX);
    options
}

/// Saves a state of 100 KB, and then writes 12 KB in 100 commands. Returns the indexes of that
/// snapshot and of the last command.
async fn write(cluster: &Cluster) -> (Index, Index) {
    cluster.elect().await;
    let large = cluster.propose(vec![7; 100_000]).await.position.index;
    cluster.propose_each(vec!["x".into(); 11]).await;
    let is_saved = |status: &NodeStatus| status.snapshot >= large;
    let saved = cluster.wait_status(0, "the first snapshot", is_saved).await;
    let last = cluster.propose_each(vec![vec![7; 100].into(); 100]).await;
    (saved.snapshot, last)
}

/// Whether the log still has the 100 commands once their snapshots are saved. `adjust` must make
/// a snapshot due at least every 11 commands.
async fn keeps_commands(adjust: fn(&mut NodeOptions)) -> bool {
    let cluster = Cluster::start_with(1, adjust);
    let (first, last) = write(&cluster).await;
    let is_saved = |status: &NodeStatus| status.snapshot.0 + 11 > last.0;
    let status = cluster.wait_status(0, "the last snapshot", is_saved).await;
    status.raft.start.index <= first
}

#[tokio::test]
async fn default_limits_grow_with_the_state_and_given_ones_hold() {
    let cluster = Cluster::start_with(1, |it| _ = small(it));
    let (first, last) = write(&cluster).await;
    let is_current = |status: &NodeStatus| status.raft.commit == last;
    let status = cluster.wait_status(0, "the last command", is_current).await;
    assert_eq!(status.snapshot, first);
    assert!(status.raft.start.index <= first);

    assert!(keeps_commands(|it| small(it).snapshot_every = 11).await);
    assert!(keeps_commands(|it| small(it).snapshot_every_bytes = 1_000).await);
    assert!(!keeps_commands(|it| (small(it).snapshot_every, it.keep_entries) = (11, 3)).await);
    assert!(!keeps_commands(|it| (small(it).snapshot_every, it.keep_bytes) = (11, 300)).await);
    assert!(!keeps_commands(|it| small(it).grow_with_state(500)).await);
}

#[tokio::test]
async fn a_member_that_has_missed_less_than_a_state_on_disk_receives_entries() {
    let state = |_| Durable::new(|place: &Path| Lines::open(place, Arc::default()));
    let mut cluster = Cluster::of(3, Box::new(|it| _ = small(it)), Box::new(state));
    cluster.elect().await;
    let mut last = cluster.propose("x".repeat(100_000)).await.position.index;
    cluster.applied(1, last).await;
    cluster.stop_node(1).await;
    while cluster.node(0).status().counters.snapshots_saved < 4 {
        last = cluster.propose("line").await.position.index;
    }
    cluster.start_node(1);
    let follower = cluster.applied(1, last).await;
    assert_eq!(follower.status().counters.snapshots_restored, 0);
}
