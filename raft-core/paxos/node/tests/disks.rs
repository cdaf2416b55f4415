//! A member whose disk was lost or restored does not vote again.
#![allow(clippy::disallowed_methods, reason = "copies and deletes files")]

use std::fs;

use quorate_paxos_node::{Config, Expected, Failed, Fault, Node, NodeId, Read};
use quorate_test_kit::{PATIENCE, copy_directory, eventually, soon};

use crate::cluster::{Cluster, SHORT, change, create, exists, stop};

const DATABASE: &str = "registers.redb";

async fn fault_of(node: &Node) -> Fault {
    let fault = soon("the end of the node", node.failed()).await;
    fault.expect("nobody has stopped it")
}

async fn assert_lost(node: &Node) {
    let fault = fault_of(node).await;
    assert!(matches!(fault, Fault::LostDisk { .. }), "{fault}");
    assert!(fault.to_string().contains("another id"), "{fault}");
}

async fn assert_restored(node: &Node) {
    let fault = fault_of(node).await;
    assert!(matches!(fault, Fault::Restored { .. }), "{fault}");
    let stopped = node.load("owner", Read::Newest, PATIENCE).await;
    assert!(matches!(stopped, Err(Failed::Stopped)), "{stopped:?}");
}

async fn assert_no_second_owner(node: &Node) {
    let second = node.swap("owner", Expected::Missing, "second", SHORT).await;
    assert!(matches!(second, Err(Failed::NotDone { .. })), "{second:?}");
}

/// Nodes 1 and 2 choose an owner, and stop. Node 3 is down meanwhile.
async fn choose_owner(cluster: &Cluster) {
    let nodes = [cluster.open(1).await, cluster.open(2).await];
    create(&nodes[0], "owner").await;
    stop(nodes).await;
}

#[tokio::test]
async fn a_wiped_member_is_stopped() {
    let cluster = Cluster::new();
    stop(cluster.found().await).await;
    choose_owner(&cluster).await;
    fs::remove_dir_all(cluster.directory(2)).unwrap();
    let two = cluster.open(2).await;
    let three = cluster.open(3).await;
    let second = two.swap("owner", Expected::Missing, "second", PATIENCE);
    second.await.unwrap_err();
    assert_lost(&two).await;

    // The node remembers the verdict.
    stop([three]).await;
    assert_lost(&cluster.open(2).await).await;
}

#[tokio::test]
async fn a_wiped_member_does_not_make_a_second_owner() {
    let cluster = Cluster::new();
    stop(cluster.found().await).await;
    choose_owner(&cluster).await;
    fs::remove_dir_all(cluster.directory(2)).unwrap();
    let two = cluster.open(2).await;
    let three = cluster.open(3).await;
    assert_lost(&two).await;
    assert_no_second_owner(&three).await;

    // The advice of the fault works.
    let one = cluster.open(1).await;
    let four = cluster.open(4).await;
    change(&three, [1, 3, 4]).await;
    assert!(exists(&four, "owner").await);
    stop([one]).await;
    assert!(exists(&four, "owner").await);
}

#[tokio::test]
async fn a_restored_member_does_not_make_a_second_owner() {
    let cluster = Cluster::new();
    stop(cluster.found().await).await;
    let path = cluster.directory(2).join(DATABASE);
    let older = fs::read(&path).unwrap();
    choose_owner(&cluster).await;
    let newest = fs::read(&path).unwrap();
    fs::write(&path, older).unwrap();
    let three = cluster.open(3).await;
    for _ in 0..2 {
        assert_restored(&cluster.open(2).await).await;
    }
    assert_no_second_owner(&three).await;

    fs::remove_file(&path).unwrap();
    assert_restored(&cluster.open(2).await).await;
    fs::write(&path, newest).unwrap();
    assert!(exists(&cluster.open(2).await, "owner").await);
}

/// Windows does not let a second handle read the file of a running node.
#[cfg(unix)]
#[tokio::test]
async fn a_copy_from_the_last_incarnation_is_noticed_and_a_single_member_can_accept_it() {
    let cluster = Cluster::new();
    let open = || cluster.open_with(Config::new(NodeId(1), [NodeId(1)]));
    let path = cluster.directory(1).join(DATABASE);
    let node = open().await;
    create(&node, "before").await;
    let older = fs::read(&path).unwrap();
    create(&node, "after").await;
    stop([node]).await;
    fs::write(&path, older).unwrap();
    assert_restored(&open().await).await;

    fs::remove_file(cluster.directory(1).join("disk")).unwrap();
    assert!(exists(&open().await, "before").await);
}

#[tokio::test]
async fn a_database_without_the_file_disk_counts_as_wiped() {
    let cluster = Cluster::new();
    let [two, _three] = cluster.found().await;
    stop([two]).await;
    fs::remove_file(cluster.directory(2).join("disk")).unwrap();
    assert_lost(&cluster.open(2).await).await;
}

#[tokio::test]
async fn a_restored_directory_abstains_if_a_peer_remembers_a_later_start() {
    let cluster = Cluster::new();
    let [two, three] = cluster.found().await;
    stop([two]).await;
    let backup = tempfile::tempdir().unwrap();
    copy_directory(&cluster.directory(2), backup.path());
    let two = cluster.open(2).await;
    create(&two, "later").await;
    stop([two, three]).await;
    choose_owner(&cluster).await;
    copy_directory(backup.path(), &cluster.directory(2));

    let three = cluster.open(3).await;
    // A restart does not hide the gap.
    for _ in 0..2 {
        let two = cluster.open(2).await;
        let explains = async || {
            let failed = two.load("owner", Read::Newest, SHORT).await.unwrap_err();
            let says = failed.to_string().contains("n3 remembers a later start");
            says.then_some(())
        };
        eventually("the explanation", explains).await;
        assert_no_second_owner(&three).await;
        stop([two]).await;
    }
}

#[tokio::test]
async fn a_joiner_learns_the_disks_of_members_that_it_has_never_met() {
    let cluster = Cluster::new();
    let [two, three] = cluster.found().await;
    let four = cluster.open(4).await;
    change(&two, [1, 2, 3, 4]).await;
    stop([two, three]).await;
    fs::remove_dir_all(cluster.directory(1)).unwrap();
    assert_lost(&cluster.open(1).await).await;
    stop([four]).await;
}

#[tokio::test]
async fn a_wiped_joiner_is_stopped() {
    let cluster = Cluster::new();
    let [two, three] = cluster.found().await;
    let four = cluster.open(4).await;
    change(&two, [2, 4]).await;
    stop([three, four]).await;
    fs::remove_dir_all(cluster.directory(4)).unwrap();
    let four = cluster.open(4).await;
    tokio::select! {
        () = assert_lost(&four) => {}
        found = two.load("first", Read::Newest, PATIENCE) => panic!("{found:?}"),
    }
}

#[tokio::test]
async fn a_removed_member_can_be_added_again_with_a_new_disk() {
    let cluster = Cluster::new();
    let [two, three] = cluster.found().await;
    change(&three, [3]).await;
    stop([two]).await;
    fs::remove_dir_all(cluster.directory(2)).unwrap();
    let two = cluster.open(2).await;
    change(&three, [2]).await;
    stop([three]).await;
    assert!(exists(&two, "first").await);
}

#[tokio::test]
async fn a_node_of_another_cluster_ends_no_admitted_member() {
    let ours = Cluster::new();
    let theirs = Cluster::new();
    let [two, three] = ours.found().await;
    stop(theirs.found().await).await;
    copy_directory(&theirs.directory(1), &ours.directory(1));
    let stranger = ours.open(1).await;
    // Each failed read asks the others again.
    for _ in 0..3 {
        let found = stranger.load("first", Read::Newest, SHORT).await;
        found.unwrap_err();
        assert!(exists(&two, "first").await);
    }
    stop([stranger, two, three]).await;
}

#[tokio::test]
async fn a_node_of_another_cluster_with_a_later_epoch_changes_nothing() {
    for changes in [&[[3, 4, 5]][..], &[[3, 4, 5], [1, 2, 3]]] {
        let ours = Cluster::new();
        let theirs = Cluster::new();
        let [two, three] = theirs.found().await;
        let others = [
            two,
            theirs.open(1).await,
            theirs.open(4).await,
            theirs.open(5).await,
        ];
        for voters in changes {
            change(&three, *voters).await;
        }
        stop([three]).await;
        stop(others).await;

        stop(ours.found().await).await;
        choose_owner(&ours).await;
        copy_directory(&theirs.directory(3), &ours.directory(3));
        let [stranger, one, two] = [ours.open(3).await, ours.open(1).await, ours.open(2).await];
        let has_met = async || {
            let failed = stranger
                .load("owner", Read::Newest, SHORT)
                .await
                .unwrap_err();
            failed
                .to_string()
                .contains("Check the storage")
                .then_some(())
        };
        eventually("the explanation", has_met).await;
        assert!(exists(&one, "owner").await && exists(&two, "owner").await);
        stop([stranger, one, two]).await;
    }
}

#[tokio::test]
async fn the_backup_of_a_sole_voter_does_not_vote_after_the_cluster_has_grown() {
    let cluster = Cluster::new();
    let open = || cluster.open_with(Config::new(NodeId(1), [NodeId(1)]));
    let path = cluster.directory(1).join(DATABASE);
    let one = open().await;
    create(&one, "before").await;
    stop([one]).await;
    let backup = fs::read(&path).unwrap();

    let one = open().await;
    let four = cluster.open(4).await;
    let five = cluster.open(5).await;
    change(&one, [1, 4, 5]).await;
    assert!(exists(&four, "before").await && exists(&five, "before").await);
    stop([four]).await;
    create(&five, "met").await;
    let four = cluster.open(4).await;
    create(&four, "back").await;
    stop([five]).await;
    create(&one, "owner").await;
    stop([one, four]).await;

    fs::write(&path, backup).unwrap();
    fs::remove_file(cluster.directory(1).join("disk")).unwrap();
    let five = cluster.open(5).await;
    let _one = open().await;
    for _ in 0..20 {
        assert_no_second_owner(&five).await;
    }
}

#[tokio::test]
async fn a_joiner_recognises_the_older_copy_of_a_member_that_it_has_never_met() {
    let cluster = Cluster::new();
    stop(cluster.found().await).await;
    let copy = cluster.directory(9);
    copy_directory(&cluster.directory(1), &copy);
    let one = cluster.open(1).await;
    let two = cluster.open(2).await;
    create(&one, "met by 2").await;
    stop([two]).await;
    let three = cluster.open(3).await;
    create(&one, "met by 3").await;
    stop([one]).await;

    let two = cluster.open(2).await;
    let four = cluster.open(4).await;
    change(&two, [1, 2, 4]).await;
    create(&four, "joined").await;
    stop([two, three, four]).await;
    choose_owner(&cluster).await;
    copy_directory(&copy, &cluster.directory(1));
    let four = cluster.open(4).await;
    let _one = cluster.open(1).await;
    for _ in 0..20 {
        assert_no_second_owner(&four).await;
    }
}
