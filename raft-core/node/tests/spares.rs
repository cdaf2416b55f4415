//! A snapshot overwrites the file of an older one.
#![cfg(unix)]

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quorate_test_kit::until;

use crate::common::Cluster;

#[tokio::test]
async fn the_third_snapshot_has_the_file_of_the_first() {
    let mut cluster = Cluster::calm(1, |_| {}).await;
    for _ in 0..3 {
        cluster.propose(vec![7; 500_000]).await;
    }
    let folder = cluster.log_dir(0).join("snapshots");
    let spare = folder.join(format!("unfinished-{0:020}-{0:020}", 0));
    // While a file is open, no other one gets its inode.
    let mut files = Vec::new();
    for round in 0..3 {
        let last = cluster.propose("a").await.position;
        let is_applied = |it: &quorate_raft_node::NodeStatus| it.applied >= last.index;
        cluster.wait_status(0, "the command", is_applied).await;
        cluster.node(0).request_snapshot();
        let saved = cluster.wait_status(0, "a snapshot", |it| it.snapshot >= last.index);
        let name = format!("{:020}-{:020}", saved.await.snapshot.0, last.term.0);
        files.push(File::open(folder.join(name).join("state")).unwrap());
        if round > 0 {
            until("a spare", || spare.exists()).await;
        }
        if round == 1 {
            // The next snapshot is shorter than the spare.
            fs::write(spare.join("state"), vec![1; 3_000_000]).unwrap();
        }
    }
    let [first, _, third] = [0, 1, 2].map(|at| files[at].metadata().unwrap());
    assert_eq!(first.ino(), third.ino());
    assert!(third.len() < 2_000_000);

    let index = cluster.node(0).status().snapshot;
    cluster.stop_node(0).await;
    cluster.start_node(0);
    assert_eq!(cluster.ledger(0, index).await.len(), 6);
}

#[tokio::test]
async fn a_snapshot_with_a_second_link_is_not_overwritten() {
    let mut cluster = Cluster::calm(1, |_| {}).await;
    for _ in 0..3 {
        cluster.propose(vec![7; 500_000]).await;
    }
    let spare = format!("snapshots/unfinished-{0:020}-{0:020}/state", 0);
    let spare = cluster.log_dir(0).join(spare);
    let copy = cluster.log_dir(0).join("copy");
    let mut before = Vec::new();
    for round in 0..3 {
        let last = cluster.propose("a").await.position.index;
        cluster
            .wait_status(0, "the command", |it| it.applied >= last)
            .await;
        cluster.node(0).request_snapshot();
        cluster
            .wait_status(0, "a snapshot", |it| it.snapshot >= last)
            .await;
        if round == 1 {
            until("a spare", || spare.exists()).await;
            fs::hard_link(&spare, &copy).unwrap();
            before = fs::read(&copy).unwrap();
        }
    }
    assert!(fs::read(&copy).unwrap() == before);
    cluster.stop_node(0).await;
}
