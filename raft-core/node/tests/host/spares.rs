//! A busy host reuses its files.
#![cfg(unix)]

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;

use quorate_raft_node::{GroupId, Node};
use quorate_test_kit::{eventually, soon, until};

use super::cluster::{Cluster, SPARE};
use crate::common::Ledger;

async fn sole_member(cluster: &Cluster) -> Node<Ledger> {
    let host = cluster.host(SPARE);
    let member = host.group(GroupId(1), [SPARE], Ledger::default()).unwrap();
    soon("a leader", member.leader()).await.unwrap();
    member
}

/// Returns the name of the snapshot's folder.
async fn write_and_save(member: &Node<Ledger>, bytes: usize) -> String {
    let last = member
        .propose(vec![7; bytes].into())
        .await
        .unwrap()
        .position;
    until("the command", || member.status().applied >= last.index).await;
    member.request_snapshot();
    until("a snapshot", || member.status().snapshot >= last.index).await;
    format!("{:020}-{:020}", member.status().snapshot.0, last.term.0)
}

#[tokio::test]
async fn the_third_snapshot_of_a_group_has_the_file_of_the_first() {
    let cluster = Cluster::start(|_| {});
    let member = sole_member(&cluster).await;
    let folder = cluster.path(SPARE).join("groups/1/snapshots");
    let spare = folder.join(format!("unfinished-{0:020}-{0:020}", 0));
    member.propose(vec![7; 700_000].into()).await.unwrap();
    // While a file is open, no other one gets its inode.
    let mut files = Vec::new();
    for round in 0..3 {
        let name = write_and_save(&member, 700_000).await;
        files.push(File::open(folder.join(name).join("state")).unwrap());
        until("a spare", || round == 0 || spare.exists()).await;
    }
    let inode = |at: usize| files[at].metadata().unwrap().ino();
    assert_eq!(inode(0), inode(2));
}

#[tokio::test]
async fn a_busy_host_keeps_all_purged_segments() {
    let cluster = Cluster::start(|options| {
        options.log.segment_bytes = 4 << 10;
        options.groups.keep_entries = 0;
    });
    let member = sole_member(&cluster).await;
    eventually("many spare segments", async || {
        for _ in 0..20 {
            member.propose(vec![7; 4 << 10].into()).await.unwrap();
        }
        write_and_save(&member, 1).await;
        let files = fs::read_dir(cluster.path(SPARE)).unwrap().flatten();
        let spares = files.filter(|it| it.file_name().to_string_lossy().starts_with("spare-"));
        (spares.count() > 4).then_some(())
    })
    .await;
}
