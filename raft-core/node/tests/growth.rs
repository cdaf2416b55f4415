//! By default, the log grows with the state.

use std::path::Path;
use std::sync::Arc;

use quorate_raft_node::{Durable, NodeOptions};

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

/// Writes a state of 100 KB, and then 12 KB in 100 commands. Returns the snapshots during these
/// commands, and whether the log still has all of them.
async fn write(adjust: fn(&mut NodeOptions)) -> (u64, bool) {
    let cluster = Cluster::start_with(1, adjust);
    cluster.elect().await;
    let large = cluster.propose(vec![7; 100_000]).await.position.index;
    while cluster.node(0).status().snapshot < large {
        cluster.propose("x").await;
    }
    let before = cluster.node(0).status();
    for _ in 0..100 {
        cluster.propose(vec![7; 100]).await;
    }
    let after = cluster.node(0).status();
    let saved = after.counters.snapshots_saved - before.counters.snapshots_saved;
    (saved, after.raft.start.index <= before.snapshot)
}

#[tokio::test]
async fn default_limits_grow_with_the_state_and_given_ones_hold() {
    assert_eq!(write(|it| _ = small(it)).await, (0, true));
    let triggers: [fn(&mut NodeOptions); 2] = [
        |it| small(it).snapshot_every = 11,
        |it| small(it).snapshot_every_bytes = 1_000,
    ];
    for given in triggers {
        assert!(matches!(write(given).await, (1.., true)));
    }
    let tails: [fn(&mut NodeOptions); 3] = [
        |it| (small(it).snapshot_every, it.keep_entries) = (11, 3),
        |it| (small(it).snapshot_every, it.keep_bytes) = (11, 300),
        |it| small(it).grow_with_state(500),
    ];
    for given in tails {
        assert!(matches!(write(given).await, (1.., false)));
    }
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
