//! The release 0.1.3 (commit 13be6e4a) wrote the clusters in `format-0.1.3`, which never change.
//!
//! In `starts`, writer 1 added 10. Then n3 restarted twice, and writer 2 added 1,000. Beside the
//! directories of the three members, there are three more with the id of n3:
//!
//! | directory | origin |
//! |---|---|
//! | `n3-older` | a copy from before the second restart |
//! | `n3-recognised` | the same copy, after it has met n1 without a leader |
//! | `n3-duplicate` | an empty node that has asked for the place of the running n3 |

use std::fs;

use quorate_raft::{Error, GroupId, Groups, Member, NodeId, ReadLevel, Settings};
use quorate_raft_node::health::Condition;
use quorate_test_kit::{eventually, nowhere, soon, until};

use super::cluster::{Cluster, IDS};
use super::subfolders::{self, InFolder};
use super::{GROUP, InMemory, copy_of, settings};

const N1: NodeId = IDS[0];
const N2: NodeId = IDS[1];
const N3: NodeId = IDS[2];

fn n3_on(cluster: &Cluster, directory: &str) -> Settings {
    let mut settings = cluster.settings(N3);
    settings.data.set_file_name(directory);
    settings
}

fn joining(mut settings: Settings) -> Settings {
    settings.join = settings.founders.values().cloned().collect();
    settings.founders.clear();
    settings
}

async fn start(settings: Settings) -> Member<InMemory> {
    soon("a start", Member::start(settings)).await.unwrap()
}

/// Why a member does not become ready.
async fn refusal(mut settings: Settings) -> String {
    // A refused start may close its port only later.
    settings.advertise = Some(settings.listen);
    settings.listen = nowhere();
    let attempt = async {
        let member = Member::<InMemory>::start(settings).await?;
        let ready = member.ready().await;
        let _ = member.shutdown().await;
        ready
    };
    match soon("a refusal", attempt).await {
        Err(Error::Start(why)) => why,
        other => panic!("{other:?}"),
    }
}

async fn sum(member: &Member<InMemory>) -> u64 {
    let sum = member.read(ReadLevel::Linearizable, |state, _| state.sum);
    sum.await.unwrap()
}

fn is_older_copy(member: &Member<InMemory>) -> bool {
    let conditions = member.status().conditions(member.id());
    conditions.contains(Condition::OlderCopy)
}

/// An older copy does not vote, so these two would have no majority with one.
#[tokio::test]
async fn the_counts_of_starts_accept_the_newest_directory() {
    let cluster = Cluster::copy_of("0.1.3", "starts");
    // The second start reads what the first has written.
    for _ in 0..2 {
        let one = start(cluster.settings(N1)).await;
        let three = start(cluster.settings(N3)).await;
        assert_eq!(sum(&three).await, 1_010);
        for member in [one, three] {
            soon("a shutdown", member.shutdown()).await.unwrap();
        }
    }
}

#[tokio::test]
async fn the_counts_of_starts_reveal_an_older_copy() {
    let cluster = Cluster::copy_of("0.1.3", "starts");
    let copy = start(n3_on(&cluster, "n3-older")).await;
    assert!(!is_older_copy(&copy));
    let _one = start(cluster.settings(N1)).await;
    until("a recognised copy", || is_older_copy(&copy)).await;
}

#[tokio::test]
async fn a_recognised_copy_stays_one_until_it_is_repaired() {
    let cluster = Cluster::copy_of("0.1.3", "starts");
    // The member runs alone, so only its file can tell it that it is a copy.
    let copy = start(n3_on(&cluster, "n3-recognised")).await;
    until("a recognised copy", || is_older_copy(&copy)).await;

    let _one = start(cluster.settings(N1)).await;
    let _two = start(cluster.settings(N2)).await;
    until("the repair", || !is_older_copy(&copy)).await;
    assert_eq!(sum(&copy).await, 1_010);
}

#[tokio::test]
async fn a_duplicate_replaces_the_stopped_member_only_without_its_file() {
    let cluster = Cluster::copy_of("0.1.3", "starts");
    let _one = start(cluster.settings(N1)).await;
    let _two = start(cluster.settings(N2)).await;
    let mut settings = joining(n3_on(&cluster, "n3-duplicate"));
    settings.replaces_itself = true;
    let why = refusal(settings.clone()).await;
    assert!(why.contains("at an earlier start"), "{why}");

    fs::remove_file(settings.data.join("duplicate-3")).unwrap();
    let successor = start(settings).await;
    successor.ready().await.unwrap();
    assert_eq!(sum(&successor).await, 1_010);
}

/// Writer 1 added 10. Then n3 recovered the cluster alone, and the other two came back.
#[tokio::test]
async fn superseded_members_start_only_without_their_files() {
    let cluster = Cluster::copy_of("0.1.3", "superseded");
    for id in [N1, N2] {
        let why = refusal(cluster.settings(id)).await;
        assert!(why.contains("undo-recovery"), "{why}");
        fs::remove_file(cluster.settings(id).data.join("superseded")).unwrap();
    }
    let one = start(cluster.settings(N1)).await;
    let _two = start(cluster.settings(N2)).await;
    assert_eq!(sum(&one).await, 10);
}

/// n2 recovered group 7 without n1, which then came back. Group 8 is on n1 alone, with the sum 8.
#[tokio::test]
async fn a_host_stops_only_its_superseded_group() {
    let cluster = Cluster::copy_of("0.1.3", "groups");
    for _ in 0..2 {
        let host = Groups::<InMemory>::open(cluster.settings(N1))
            .await
            .unwrap();
        let (group, why) = eventually("the end of a group", async || {
            let (group, member) = host.next_event().await.unwrap();
            Some((group, member.err()?.to_string()))
        })
        .await;
        assert_eq!(group, GROUP);
        assert!(why.contains("undo-recovery"), "{why}");
        assert_eq!(sum(&host.get(GroupId(8)).unwrap()).await, 8);
        soon("a shutdown", host.shutdown()).await;
    }
}

/// n1 began with a first state of 10,000, which n2 and n3 received when they joined. Then writer 1
/// added 10. The repository cannot hold the empty folder of the state.
#[tokio::test]
async fn members_that_have_received_a_copy_with_subfolders_keep_their_state() {
    let cluster = Cluster::copy_of("0.1.3", "subfolders");
    for _ in 0..2 {
        let mut members = Vec::new();
        for id in [N2, N3] {
            let settings = joining(cluster.settings(id));
            members.push(Member::<InFolder>::start(settings).await.unwrap());
        }
        for member in &members {
            let repeated = member.write(subfolders::FIRST).await;
            assert_eq!(repeated.unwrap(), 10_010);
            let sum = member.read(ReadLevel::Linearizable, |it, _| it.inner.state.sum);
            assert_eq!(sum.await.unwrap(), 10_010);
        }
        for member in members {
            soon("a shutdown", member.shutdown()).await.unwrap();
        }
    }
}

/// n2 saved the backup after the write.
#[tokio::test]
async fn a_backup_with_subfolders_is_restored() {
    let directory = copy_of("format-0.1.3/subfolders");
    let mut settings = settings(directory.path());
    settings.restore = Some(directory.path().join("backup"));
    settings.restore_after = Some(1 << 60);
    let has_empty_folder = subfolders::check(settings).await;
    assert!(has_empty_folder);
}
