//! The release 0.1.0 (commit 616a96d9) wrote three clusters of n1, n2 and n3. They are in
//! `format-0.1.0`, and never change.
//!
//! | cluster | started by |
//! |---|---|
//! | `memory` | `Member::<InMemory>::start` |
//! | `stored` | `Member::<OnDisk>::start` |
//! | `groups` | `Groups::<OnDisk>::open`, and `create` of group 7 with the sum 10,000 |
//!
//! Each has the four writes of the parent module, by `Client::write` and `Member::write`. All
//! members restarted before and after their snapshots. n3 was shut down before the last write. The
//! host n1 has also created and deleted group 8.

use std::fs;

use quorate_raft::{Member, NodeId};
use quorate_test_kit::{eventually, soon};

use super::cluster::{Cluster, IDS, check_hosts, check_members};
use super::{InMemory, OnDisk};

#[tokio::test]
async fn members_keep_their_states_in_memory_sessions_and_ids() {
    let ids = ("7585d699", ["331690cb", "334cdc2f", "634e1525"]);
    check_members(
        &Cluster::copy_of("0.1.0", "memory"),
        ids,
        |state: &InMemory| state.sum,
    )
    .await;
}

#[tokio::test]
async fn members_keep_their_states_on_disk_sessions_and_ids() {
    let ids = ("21fd51b8", ["519e02fd", "cd72d7cb", "51698b59"]);
    check_members(
        &Cluster::copy_of("0.1.0", "stored"),
        ids,
        |disk: &OnDisk| disk.state.sum,
    )
    .await;
}

#[tokio::test]
async fn two_members_are_a_quorum_and_remember_the_disk_of_the_third() {
    let cluster = Cluster::copy_of("0.1.0", "memory");
    let start = async |id| {
        Member::<InMemory>::start(cluster.settings(NodeId(id)))
            .await
            .unwrap()
    };
    let members = [start(1).await, start(3).await];
    cluster.check(&members, 0, |state| state.sum).await;

    fs::remove_dir_all(cluster.settings(NodeId(2)).data).unwrap();
    let _wiped = start(2).await;
    let conflict = eventually("a conflict", async || {
        (members.iter()).find_map(|member| member.status().raft.conflicts.pop())
    });
    let conflict = conflict.await.to_string();
    assert!(conflict.contains("on disk 334cdc2f"), "{conflict}");
    for member in members {
        soon("a shutdown", member.shutdown()).await.unwrap();
    }
}

#[tokio::test]
async fn hosts_keep_their_groups_sessions_and_ids() {
    let ids = ("a9bda973", ["3b734a82", "9ef94996", "10c9a38a"]);
    check_hosts(&Cluster::copy_of("0.1.0", "groups"), ids).await;
}

#[tokio::test]
async fn an_admin_switches_the_encoding() {
    let cluster = Cluster::copy_of("0.1.0", "memory");
    let mut members = Vec::new();
    for id in IDS {
        members.push(
            Member::<InMemory>::start(cluster.settings(id))
                .await
                .unwrap(),
        );
    }
    let mut settings = quorate_raft::ClientSettings::new(cluster.addresses.values());
    settings.cluster = cluster.name.to_owned();
    let admin = quorate_raft::Admin::new(settings).unwrap();
    let encoding = async || admin.status().await.unwrap().encoding;
    members[0].ready().await.unwrap();
    assert_eq!(eventually("the encoding", encoding).await, 1);
    admin.upgrade_encoding().await.unwrap();
    members[0].ready().await.unwrap();
    assert_eq!(eventually("the encoding", encoding).await, 2);
}
