//! Members that move between hosts, with their snapshots, and the files that they leave.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use quorate_raft_node::{
    Durable, Fault, GroupId, HostOptions, Membership, MembershipChange, Node, ReadLevel, Rejection,
    Replicated, StartError,
};
use quorate_test_kit::{soon, until};

use super::cluster::{Cluster, FOUNDERS, SPARE, commands, propose};
use crate::common::{Ledger, Lines, leader};
use crate::kills::ledger as durable;

fn short_logs(options: &mut HostOptions) {
    options.groups.snapshot_every = 8;
    options.groups.keep_entries = 0;
}

/// Repeats a change until the leader has committed members that are as wanted.
async fn change<S: Replicated>(
    members: &[Node<S>],
    change: impl Fn(MembershipChange) -> MembershipChange,
    is_done: impl Fn(&Membership) -> bool,
) {
    soon("a change", async {
        loop {
            let leader = leader(members).await;
            let status = leader.status().raft;
            if !is_done(&status.membership) {
                let _ = leader.change_membership(change(leader.change())).await;
            } else if status.membership_index <= status.commit {
                return;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// Proposes commands until no log has the first entry any more.
async fn fill<S: Replicated>(members: &[Node<S>], command: &str) {
    while members
        .iter()
        .any(|node| node.status().raft.start.index.0 < 2)
    {
        propose(members, command).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_state_on_disk_moves_away_and_back() {
    let cluster = Cluster::start(short_logs);
    let group = GroupId(7);
    let state = || Durable::new(durable::Ledger::open);
    let mut members = cluster.group_of(group.0, state);
    for (from, to) in [(FOUNDERS[0], SPARE), (SPARE, FOUNDERS[0])] {
        fill(&members, "x").await;
        let new = cluster.host(to).group(group, [], state()).unwrap();
        members.push(new.clone());
        change(
            &members,
            |change| change.learner(to).at(to, to.to_string()),
            |now| now.contains(to),
        )
        .await;
        change(
            &members,
            |change| change.voter(to).remove(from),
            |now| !now.contains(from),
        )
        .await;
        let old = members.remove(members.iter().position(|node| node.id() == from).unwrap());
        let _ = soon("a shutdown", old.shutdown()).await;
        let files = cluster.path(from).join("groups/7");
        assert!(files.exists());
        cluster.host(from).remove(group).unwrap();
        assert!(!files.exists() && cluster.host(from).groups().is_empty());

        let last = propose(&members, "moved").await;
        soon("the last command", new.wait_applied(last.position.index))
            .await
            .unwrap();
        let count = new.read(ReadLevel::Local, |ledger, _| ledger.commands.len());
        assert_eq!(count.await, Ok(last.response));
        assert!(
            new.fresh_status()
                .await
                .unwrap()
                .counters
                .snapshots_restored
                > 0
        );
    }
}

/// Founds a group with `first`, and returns a member that joins later.
async fn later_member<S: Replicated>(first: S::View, state: impl Fn() -> S) -> (Cluster, Node<S>) {
    let mut cluster = Cluster::start(|_| {});
    let group = GroupId(7);
    let id = FOUNDERS[0];
    cluster.host(id).found(group, first, state()).unwrap();
    soon("a shutdown", cluster.host(id).shutdown()).await;
    cluster.open(id);
    let founder = [cluster.host(id).group(group, [], state()).unwrap()];
    let later = cluster.host(SPARE).group(group, [], state()).unwrap();
    change(
        &founder,
        |change| change.learner(SPARE).at(SPARE, "n4"),
        |now| now.contains(SPARE),
    )
    .await;
    let last = propose(&founder, "next").await.position.index;
    soon("a command", later.wait_applied(last)).await.unwrap();
    (cluster, later)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_member_gets_the_first_state_from_memory() {
    for first in ["small".to_owned(), "x".repeat(3 << 20)] {
        let state = Ledger(vec![first.clone().into()]);
        let (_cluster, later) = later_member(state, Ledger::default).await;
        let found = later.read(ReadLevel::Local, |ledger, _| ledger.0.clone());
        assert!(found.await.unwrap() == [&first, "next"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_later_member_gets_the_first_state_from_disk() {
    let open = |directory: &Path| Lines::open(directory, Arc::default());
    let directory = tempfile::tempdir().unwrap();
    // A copy of another group's state has a position already.
    fs::write(directory.path().join("lines"), "5 70\nfirst").unwrap();
    fs::write(directory.path().join("name"), "lines").unwrap();
    let first = open(directory.path()).unwrap();
    let (_cluster, later) = later_member(first, || Durable::new(open)).await;
    let found = later.read(ReadLevel::Local, |state, _| state.lines.clone());
    assert_eq!(found.await.unwrap(), ["first", "next"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn more_large_states_than_may_travel_at_once_reach_one_host() {
    let cluster = Cluster::start(short_logs);
    let large = "x".repeat(600_000);
    let groups = cluster.groups(8);
    for members in &groups {
        propose(members, &large).await;
        propose(members, &large).await;
        fill(members, "small").await;
        change(
            members,
            |change| change.learner(SPARE).at(SPARE, "n4"),
            |now| now.contains(SPARE),
        )
        .await;
    }
    let join = |group| {
        cluster
            .host(SPARE)
            .group(GroupId(group), [], Ledger::default())
    };
    let joined: Vec<_> = (0..8).map(join).collect();
    for (group, (members, new)) in groups.iter().zip(joined).enumerate() {
        let last = propose(members, "small").await;
        assert!(commands(&new.unwrap(), &last).await == [&large, "small"]);
        assert!(
            cluster
                .path(SPARE)
                .join(format!("groups/{group}/snapshots"))
                .exists()
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_starts_late_joins_an_unused_group() {
    let mut cluster = Cluster::start(|_| {});
    cluster.host(SPARE).shutdown().await;
    let members = cluster.group_of(7, Ledger::default);
    let last = propose(&members, "x").await;
    change(
        &members,
        |change| change.learner(SPARE).at(SPARE, "n4"),
        |now| now.contains(SPARE),
    )
    .await;
    // Long enough for any other group to become idle.
    cluster.outlast(&members, 5).await;
    cluster.open(SPARE);
    let new = cluster.host(SPARE).group(GroupId(7), [], Ledger::default());
    assert_eq!(commands(&new.unwrap(), &last).await, ["x"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_keeps_its_addresses_and_tells_a_removed_member() {
    let mut cluster = Cluster::start(|_| {});
    let mut members = cluster.group_of(7, Ledger::default);
    let knows_all = |node: &Node<Ledger>| node.status().raft.unaware_founders.is_empty();
    until("the founding", || members.iter().all(knows_all)).await;
    let removed = members.remove(2).id();
    soon("a shutdown", cluster.host(removed).shutdown()).await;
    change(
        &members,
        |change| change.remove(removed),
        |now| !now.contains(removed),
    )
    .await;
    cluster.wait_idle(&members).await;
    for member in &members {
        let membership = member.fresh_status().await.unwrap().raft.membership;
        assert_eq!(membership.removed(), [removed]);
        assert_eq!(membership.contact(FOUNDERS[0]).unwrap().address, "n1");
    }
    cluster.open(removed);
    let back = cluster
        .host(removed)
        .group(GroupId(7), [], Ledger::default());
    let fault = soon("a rejection", back.unwrap().failed()).await;
    assert!(
        matches!(fault, Some(Fault::Rejected(Rejection::Removed { .. }))),
        "{fault:?}"
    );
}

/// The two hosts are a majority of the founders, so they could found a second group with the same
/// id.
#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_rejects_two_founders_that_it_has_left() {
    let mut cluster = Cluster::start(|_| {});
    let group = GroupId(7);
    let mut members = cluster.group_of(group.0, Ledger::default);
    let knows_all = |node: &Node<Ledger>| node.status().raft.unaware_founders.is_empty();
    until("the founding", || members.iter().all(knows_all)).await;
    let new = cluster.host(SPARE).group(group, [], Ledger::default());
    members.push(new.unwrap());
    change(
        &members,
        |change| change.learner(SPARE).at(SPARE, "n4"),
        |now| now.contains(SPARE),
    )
    .await;
    let left = [FOUNDERS[0], FOUNDERS[1]];
    change(
        &members,
        |change| change.voter(SPARE).remove(left[0]).remove(left[1]),
        |now| now.members() == [FOUNDERS[2], SPARE],
    )
    .await;
    for old in members.drain(..2) {
        let _ = soon("a shutdown", old.shutdown()).await;
        soon("a shutdown", cluster.host(old.id()).shutdown()).await;
        // An empty disk has no tombstones either.
        fs::remove_dir_all(cluster.path(old.id())).unwrap();
    }
    propose(&members, "x").await;
    cluster.wait_idle(&members).await;

    left.into_iter().for_each(|id| cluster.open(id));
    for again in left.map(|id| cluster.host(id).group(group, FOUNDERS, Ledger::default())) {
        let fault = soon("a rejection", again.unwrap().failed()).await;
        assert!(
            matches!(fault, Some(Fault::Rejected(Rejection::Removed { .. }))),
            "{fault:?}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_founder_on_an_empty_disk_cannot_vote_again() {
    let mut cluster = Cluster::start(|_| {});
    let members = cluster.group_of(7, Ledger::default);
    let knows_all = |node: &Node<Ledger>| node.status().raft.unaware_founders.is_empty();
    until("the founding", || members.iter().all(knows_all)).await;
    // The others must also know it when they are idle.
    cluster.wait_idle(&members).await;
    cluster.host(FOUNDERS[0]).shutdown().await;
    fs::remove_dir_all(cluster.path(FOUNDERS[0])).unwrap();
    cluster.open(FOUNDERS[0]);
    let host = cluster.host(FOUNDERS[0]);
    let again = host.group(GroupId(7), FOUNDERS, Ledger::default()).unwrap();
    let fault = soon("a rejection", again.failed()).await;
    assert!(
        matches!(fault, Some(Fault::Rejected(Rejection::OtherDisk { .. }))),
        "{fault:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_that_a_crash_has_interrupted_is_finished() {
    let mut cluster = Cluster::start(|_| {});
    let start = |cluster: &Cluster, group| {
        let state = Durable::new(durable::Ledger::open);
        [cluster
            .host(SPARE)
            .group(GroupId(group), [SPARE], state)
            .unwrap()]
    };
    for group in [1, 2] {
        assert_eq!(propose(&start(&cluster, group), "x").await.response, 1);
    }
    cluster.host(SPARE).shutdown().await;
    let path = cluster.path(SPARE);
    fs::create_dir(path.join("removed")).unwrap();
    fs::rename(path.join("groups/1"), path.join("removed/1")).unwrap();
    cluster.open(SPARE);
    assert_eq!(cluster.host(SPARE).groups(), [GroupId(2)]);
    assert!(!path.join("removed/1").exists());
    let again = cluster
        .host(SPARE)
        .group(GroupId(1), [SPARE], Ledger::default());
    assert!(matches!(again, Err(StartError::Removed { .. })));
    assert_eq!(propose(&start(&cluster, 2), "x").await.response, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn one_snapshot_frees_all_files_before_it() {
    let cluster = Cluster::start(|options| {
        options.groups.snapshot_every = 40;
        options.groups.keep_entries = 0;
        options.log.segment_bytes = 1 << 20;
    });
    let group = cluster
        .host(SPARE)
        .group(GroupId(1), [SPARE], Ledger::default());
    let group = [group.unwrap()];
    for _ in 0..40 {
        propose(&group, &"x".repeat(1 << 20)).await;
    }
    // The snapshot comes after at least 30 entries, and each fills a file.
    let old = cluster.path(SPARE).join("segment-00000000000000000020.log");
    until("the old files to go", || !old.exists()).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_group_does_not_keep_the_files_of_a_busy_one() {
    let mut cluster = Cluster::start(|options| {
        short_logs(options);
        options.log.segment_bytes = 4 << 10;
    });
    let host = cluster.host(SPARE);
    let idle = [host.group(GroupId(1), [SPARE], Ledger::default()).unwrap()];
    let last = propose(&idle, "old").await;
    let busy = [host
        .group(GroupId(2), [SPARE], Durable::new(durable::Ledger::open))
        .unwrap()];
    let first = cluster.path(SPARE).join("segment-00000000000000000001.log");
    assert!(first.exists());
    soon("the first file to go", async {
        while first.exists() {
            propose(&busy, &"x".repeat(500)).await;
        }
    })
    .await;
    host.shutdown().await;
    cluster.open(SPARE);
    let idle = cluster.host(SPARE).group(GroupId(1), [], Ledger::default());
    assert_eq!(commands(&idle.unwrap(), &last).await, ["old"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_group_that_gives_up_a_snapshot_keeps_its_state_on_disk() {
    let open = |directory: &Path| Lines::open(directory, Arc::default());
    let directory = tempfile::tempdir().unwrap();
    let first = open(directory.path()).unwrap();
    let (mut cluster, _) = later_member(first, || Durable::new(open)).await;
    for id in [SPARE, FOUNDERS[0]] {
        soon("a shutdown", cluster.host(id).shutdown()).await;
    }
    // The state has another origin, and the files of the snapshot in the log are gone.
    let states = cluster.path(SPARE).join("groups/7/states");
    let state = fs::read_dir(&states).unwrap().next().unwrap().unwrap();
    fs::rename(state.path(), states.join(format!("{0:020}-{0:020}", 0))).unwrap();

    cluster.open(SPARE);
    let repaired = cluster
        .host(SPARE)
        .group(GroupId(7), [], Durable::new(open));
    let repaired = repaired.unwrap();
    assert!(repaired.status().raft.lost.is_some());
    let found = repaired.read(ReadLevel::Local, |state, _| state.lines.clone());
    assert_eq!(found.await.unwrap(), ["next"]);
}
