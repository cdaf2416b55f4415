//! A majority comes back on older copies of its directories.

use quorate_raft_node::{Fault, NodeStatus};
use quorate_test_kit::{copy_directory, soon};

use crate::common::Cluster;

#[tokio::test]
async fn a_node_stops_if_its_snapshot_has_entries_that_the_leader_has_lost() {
    let mut cluster = Cluster::start_with(3, |options| {
        options.snapshot_every = 8;
        options.keep_entries = 0;
    });
    for at in 0..3 {
        let is_founded = |it: &NodeStatus| it.raft.unaware_founders.is_empty();
        cluster.wait_status(at, "the founding", is_founded).await;
    }
    let first = cluster.propose("old").await.position.index;
    for at in 0..3 {
        cluster.applied(at, first).await;
    }
    // The counts of starts do not reveal a copy that is made while the node runs.
    let copies = [0, 1].map(|at| cluster.log_dir(at).with_extension("copy"));
    for (at, copy) in copies.iter().enumerate() {
        copy_directory(&cluster.log_dir(at), copy);
    }
    soon("a compacted log", async {
        while cluster.node(2).status().raft.start.index.0 < 40 {
            cluster.propose("lost").await;
        }
    })
    .await;
    cluster.cut(2);
    let term = cluster.node(2).fresh_status().await.unwrap().raft.term;

    for (at, copy) in copies.iter().enumerate() {
        cluster.stop_node(at).await;
        copy_directory(copy, &cluster.log_dir(at));
    }
    (0..2).for_each(|at| cluster.start_node(at));
    while cluster.propose("new").await.position.term <= term {
        let leader = cluster.leader().await;
        cluster.stop_node(leader).await;
        cluster.start_node(leader);
    }
    cluster.mend(2);
    let fault = soon("the end", cluster.node(2).failed()).await;
    let is_in_snapshot = matches!(fault, Some(Fault::LogsDiverged { committed, theirs, .. })
        if theirs.index < committed.index);
    assert!(is_in_snapshot, "{fault:?}");
}
