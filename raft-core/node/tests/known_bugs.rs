//! A known bug of another implementation that concerns the driver. `raft-core/tests/known_bugs` has
//! the others.

use quorate_test_kit::soon;
use tokio::task::JoinSet;

use crate::common::{Cluster, commands};

/// If a snapshot becomes due while another is being saved, the node takes it afterwards,
/// without another proposal.
///
/// Source: openraft d0e245a2 (#1829).
#[tokio::test]
async fn a_snapshot_that_becomes_due_during_another_is_taken_afterwards() {
    let every = 10;
    let cluster = Cluster::start_with(1, |options| {
        options.snapshot_every = 10;
        options.keep_entries = 0;
        // Applies the entries in many small batches while the first snapshot is saved.
        options.raft.max_committed_bytes = 1;
    });
    cluster.leader().await;
    for round in 1..=5 {
        let mut proposals = JoinSet::new();
        for command in commands(100) {
            proposals.spawn(cluster.node(0).propose(command));
        }
        let answers = soon("the proposals", proposals.join_all()).await;
        let last = answers
            .into_iter()
            .map(|answer| answer.unwrap().position.index);
        let last = last.max().unwrap();
        let status = cluster.wait_status(0, "the newest snapshot", |status| {
            status.snapshot.0 + every > last.0
        });
        let status = status.await;
        assert!(status.counters.snapshots_saved >= round, "{status:?}");
        assert!(status.snapshot <= status.applied);
    }
}
