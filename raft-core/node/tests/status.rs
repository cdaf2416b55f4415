//! The status counts and times what a node does.

use std::sync::atomic::Ordering;

use quorate_test_kit::soon;

use crate::common::Cluster;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_step_of_a_command_is_timed() {
    let cluster = Cluster::start_with(1, |options| options.snapshot_every = 8);
    for _ in 0..20 {
        cluster.propose("a").await;
    }
    // The leader also appends its first entry, and the id of the cluster.
    let status = cluster.wait_status(0, "all durations", |status| {
        status.times.commit.count() == 22 && status.times.save.count() > 0
    });
    let status = status.await;
    let times = status.times;
    let counters = status.counters;
    assert_eq!(times.log_sync.count(), counters.log_syncs);
    assert!(times.apply.count() > 0);
    assert_eq!((counters.elections_started, counters.elections_won), (1, 1));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_entries_count_as_resent() {
    let cluster = Cluster::calm(3, |_| {}).await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.tricks.loses_entries[follower].store(true, Ordering::Relaxed);
    soon("a resend", async {
        loop {
            cluster.propose("a").await;
            let leader = cluster.leader().await;
            if cluster.node(leader).status().counters.resends > 0 {
                return;
            }
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_outline_shows_the_log_while_there_is_no_leader() {
    let cluster = Cluster::start(3);
    let written = cluster.propose("a").await.position.index;
    let status = cluster.wait_status(0, "the entry", |it| {
        it.raft.leader.is_some() && it.raft.commit >= written
    });
    assert_eq!(status.await.log_outline, []);
    cluster.cut(0);
    let status = cluster.wait_status(0, "no leader", |it| it.raft.leader.is_none());
    let status = status.await;
    assert_eq!(status.log_outline[0].index, status.raft.commit);
    assert_eq!(status.log_outline.last(), Some(&status.raft.last));
}
