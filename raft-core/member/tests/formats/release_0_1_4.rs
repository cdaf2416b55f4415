//! The release 0.1.4 (commit 9e6d4f55) wrote the clusters in `format-0.1.4`, which never change.
//!
//! `memory`, `stored` and `groups` had the same calls as [those of 0.1.1](super::release_0_1_1),
//! but no member restarted. `upgrade_encoding` caused their snapshots. The clients sent their
//! writes in bundles.
//!
//! In `tie`, and in group 7 of `group-tie`, writer 1 added 10. The program of each member also
//! added its own id, so `Member::verify` found no quorum. These logs have no later snapshot, so the
//! program here replays them to equal states.

use quorate_raft::{GroupId, Groups, Member, ReadLevel};
use quorate_raft_node::health::Condition;
use quorate_test_kit::{soon, until};

use super::cluster::{Cluster, IDS, check_hosts, check_members};
use super::release_0_1_1::check_backup;
use super::{Add, GROUP, InMemory, OnDisk};

#[tokio::test]
async fn members_keep_their_states_in_memory_sessions_and_ids() {
    let cluster = Cluster::copy_of("0.1.4", "memory");
    let ids = ("177e8d60", ["066eab6c", "af4b9728", "6bd58476"]);
    check_members(&cluster, ids, |state: &InMemory| state.sum).await;
}

#[tokio::test]
async fn members_keep_their_states_on_disk_sessions_and_ids() {
    let cluster = Cluster::copy_of("0.1.4", "stored");
    let ids = ("a50c342d", ["6cb25674", "fa3fb5e7", "e3f456bf"]);
    check_members(&cluster, ids, |disk: &OnDisk| disk.state.sum).await;
}

#[tokio::test]
async fn hosts_keep_their_groups_sessions_and_ids() {
    let ids = ("93b4db60", ["2e782156", "80123e5b", "9c325c19"]);
    check_hosts(&Cluster::copy_of("0.1.4", "groups"), ids).await;
}

#[tokio::test]
async fn backups_keep_their_states_and_numbers() {
    check_backup("format-0.1.4/memory", |state: &InMemory| state.sum).await;
    check_backup("format-0.1.4/stored", |disk: &OnDisk| disk.state.sum).await;
}

/// The host n1 made group 7 with `restore` of `stored/backup`, and its writer 3 added 5. It made
/// group 8 with `create_empty`, and its writer 1 added 8.
#[tokio::test]
async fn a_host_keeps_a_restored_group_and_one_that_began_empty() {
    let cluster = Cluster::copy_of("0.1.4", "restored");
    // The second start reads what the first has written.
    for _ in 0..2 {
        let host = Groups::<OnDisk>::open(cluster.settings(IDS[0]));
        let host = host.await.unwrap();
        assert_eq!(host.ids(), [GROUP, GroupId(8)]);
        for (group, more, writer, response, expected_sum) in [
            (GROUP, 10, 1, 11, 1_116),
            (GROUP, 5, 3, 1_116, 1_116),
            (GroupId(8), 8, 1, 8, 8),
        ] {
            let member = host.get(group).unwrap();
            let writer = Some(writer);
            assert_eq!(member.write(Add { more, writer }).await.unwrap(), response);
            let sum = member.read(ReadLevel::Linearizable, |disk, _| disk.state.sum);
            assert_eq!(sum.await.unwrap(), expected_sum);
        }
        soon("a shutdown", host.shutdown()).await;
    }
}

/// The states are equal, so only the file `tie` can tell the members of the tie.
async fn check_tie(cluster: &Cluster, members: &[Member<InMemory>], file: &str) {
    let is_tied = |member: &Member<InMemory>| {
        let conditions = member.status().conditions(member.id());
        conditions.contains(Condition::Tied)
    };
    for member in members {
        let sum = member.read(ReadLevel::Linearizable, |state, _| state.sum);
        assert_eq!(sum.await.unwrap(), 10);
        assert_eq!(member.status().mark(), None);
    }
    until("reports of the tie", || members.iter().all(is_tied)).await;

    assert_eq!(members[0].verify().await.unwrap(), []);
    let has_file = |id| cluster.settings(id).data.join(file).exists();
    until("the end of the tie", || {
        !members.iter().any(is_tied) && !IDS.into_iter().any(has_file)
    })
    .await;
}

#[tokio::test]
async fn members_report_their_tie_until_they_agree() {
    let cluster = Cluster::copy_of("0.1.4", "tie");
    let mut members = Vec::new();
    for id in IDS {
        members.push(Member::start(cluster.settings(id)).await.unwrap());
    }
    check_tie(&cluster, &members, "tie").await;
}

#[tokio::test]
async fn the_copies_of_a_group_report_their_tie_until_they_agree() {
    let cluster = Cluster::copy_of("0.1.4", "group-tie");
    let mut hosts = Vec::new();
    for id in IDS {
        hosts.push(Groups::open(cluster.settings(id)).await.unwrap());
    }
    let members = Vec::from_iter(hosts.iter().map(|host| host.get(GROUP).unwrap()));
    check_tie(&cluster, &members, "groups/7/tie").await;
}
