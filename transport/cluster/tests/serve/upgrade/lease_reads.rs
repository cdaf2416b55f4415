//! Lease reads while both programs run.

use super::nodes::Program::{self, New, Old};
use crate::serve::processes::put;
use crate::serve::proxied::{Proxied, Start};
use crate::serve::support::STEADY;

fn start((program, read_leases): (Program, bool)) -> Start {
    let mut start = Start::with(STEADY);
    start.read_leases = read_leases;
    if program == Old {
        start.program = |command| Old.with_arguments_of(&command);
    }
    start
}

/// Each node has a program and its `--read-leases`. The first one leads, and serves lease reads at
/// `level` until it is cut off.
async fn check(nodes: [(Program, bool); 3], level: &str) {
    eprintln!("The nodes are {nodes:?}.");
    let mut cluster = Proxied::start(nodes.map(start)).await;
    cluster.await_level(level).await;
    if level == "linearizable" {
        for _ in 0..10 {
            let answer = cluster.lease_read().await;
            assert_ne!(answer.header("consistency-served"), "lease");
        }
    }
    cluster.assert_no_stale_read().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn new_followers_keep_the_lease_of_an_old_leader() {
    for follower in [(New, true), (New, false)] {
        check([(Old, true), follower, follower], "lease").await;
    }
    check([(Old, false), (New, true), (New, true)], "linearizable").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn a_new_leader_takes_no_lease_on_old_followers() {
    for follower in [(Old, true), (Old, false)] {
        for leader in [(New, true), (New, false)] {
            check([leader, follower, follower], "linearizable").await;
        }
    }
    check([(New, true), (New, true), (Old, false)], "lease").await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the last release in QUORATE_OLD_PROGRAM; run `.ci/release upgrade`"]
async fn the_old_program_opens_a_directory_with_the_length_of_promises() {
    let mut cluster = Proxied::start([start((New, true)); 3]).await;
    cluster.await_level("lease").await;
    for at in [1, 2] {
        cluster.restart(at, start((Old, true))).await;
    }
    // The two old nodes make a quorum, so neither counts as a lost disk or an older copy.
    cluster.cut_off(0).await;
    put(&[&cluster.nodes[1], &cluster.nodes[2]], "rolled back").await;
    cluster.reconnect(0).await;

    for at in [1, 2] {
        cluster.restart(at, start((New, true))).await;
    }
    cluster.await_level("lease").await;
    cluster.assert_no_stale_read().await;
}
