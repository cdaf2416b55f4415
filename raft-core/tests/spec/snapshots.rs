//! Snapshots that do not come from the leader.

use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};
use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Index, InstallError, Snapshot, Term};

/// A cluster whose node 3 needs a snapshot that leader 1 does not provide, and the snapshot of
/// node 2.
fn wanting() -> (Cluster, Snapshot) {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.isolate(3);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
        cluster.settle();
    }
    cluster.run(HEARTBEAT * 2);
    cluster.node(1).compact();
    cluster.node(2).compact();
    cluster.node(1).withholds = true;
    cluster.heal();
    cluster.run(HEARTBEAT * 10);
    assert_eq!(questions(&mut cluster), 1);
    let snapshot = cluster.node(2).disk.snapshot.clone().unwrap();
    (cluster, snapshot)
}

fn questions(cluster: &mut Cluster) -> usize {
    let wanted = Event::SnapshotWanted { to: NodeId(3) };
    let events = cluster.node(1).events.iter();
    events.filter(|event| **event == wanted).count()
}

#[test]
fn another_member_can_send_the_snapshot() {
    let (mut cluster, snapshot) = wanting();
    let now = cluster.now;
    cluster.raft(3).install_snapshot(snapshot, now).unwrap();
    cluster.settle();
    assert_eq!(cluster.applied(3), ["a", "b", "c"]);
    // The leader continues after it. Only 3 has told the leader.
    cluster.propose(1, "d");
    cluster.settle();
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(3), ["a", "b", "c", "d"]);
    assert_eq!(cluster.raft(1).counters().snapshots_sent, 0);
}

#[test]
fn the_snapshot_is_requested_again_if_none_arrives() {
    let (mut cluster, _) = wanting();
    cluster.run(HEARTBEAT * 40);
    assert_eq!(questions(&mut cluster), 2);
    cluster.node(1).withholds = false;
    cluster.run(HEARTBEAT * 40);
    assert_eq!(cluster.applied(3), ["a", "b", "c"]);
}

#[test]
fn a_refused_snapshot_changes_nothing() {
    let (mut cluster, snapshot) = wanting();
    let now = cluster.now;
    let leads = cluster.raft(1).install_snapshot(snapshot.clone(), now);
    assert_eq!(leads, Err(InstallError::NotFollower));
    let mut later = snapshot.clone();
    later.position.term = Term(9);
    let newest = cluster.raft(3).term();
    let found = Term(9);
    let unknown = cluster.raft(3).install_snapshot(later, now);
    assert_eq!(unknown, Err(InstallError::UnknownTerm { newest, found }));
    assert_eq!(cluster.raft(3).last().index, Index(1));
    let raft = cluster.raft(3);
    raft.install_snapshot(snapshot.clone(), now).unwrap();
    let again = raft.install_snapshot(snapshot.clone(), now);
    assert_eq!(again, Err(InstallError::Busy));
    cluster.settle();
    // A snapshot of existing entries changes nothing.
    cluster.raft(3).install_snapshot(snapshot, now).unwrap();
    cluster.settle();
    assert_eq!(cluster.raft(3).counters().snapshots_installed, 1);
}

/// The log does not contain the founders. A member that joined later does not know them, so it
/// cannot take a snapshot at an entry before the first membership.
#[test]
fn a_joining_member_takes_no_snapshot_before_it_knows_the_members() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.settle();
    cluster.boot(4, Disk::default());
    let now = cluster.now;
    let change = cluster.raft(1).change().learner(NodeId(4));
    cluster.raft(1).change_membership(&change, now).unwrap();
    cluster.settle();
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.applied(4), ["a"]);
    let told = cluster.raft(4).membership_index();
    let before = Index(told.0 - 1);
    assert!(cluster.raft(4).position_at(before).is_some());
    assert_eq!(cluster.raft(4).membership_at(before), None);
    let members = cluster.raft(1).membership().clone();
    assert_eq!(cluster.raft(4).membership_at(told), Some(&members));
    // A founder knows them.
    let founders = cluster.config.founders.clone();
    assert_eq!(cluster.raft(2).membership_at(before), Some(&founders));
}

/// A snapshot helps only while the log has the entries after it.
#[test]
fn passed_by_says_how_far_to_compact() {
    let (mut cluster, _) = wanting();
    let passed = |cluster: &mut Cluster| cluster.raft(1).passed_by(NodeId(3));
    let snapshot = cluster.node(1).disk.snapshot.clone();
    for command in ["d", "e"] {
        cluster.propose(1, command);
        cluster.settle();
    }
    // Neither beyond the one that the driver is loading, nor beyond the one that is being sent.
    assert_eq!(passed(&mut cluster), Some(Index(4)));
    let now = cluster.now;
    let leader = cluster.raft(1);
    leader.provide_snapshot(NodeId(3), snapshot, now);
    let mut past = leader.clone();
    assert_eq!(passed(&mut cluster), Some(Index(4)));
    // If the log does not continue the snapshot, there is no reason to keep entries.
    past.compact(Index(5));
    assert_eq!(past.passed_by(NodeId(3)), None);
    cluster.settle();
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(3), ["a", "b", "c", "d", "e"]);
    assert_eq!(passed(&mut cluster), Some(Index(6)));
    assert_eq!(cluster.raft(1).counters().snapshots_sent, 1);
    // A follower knows nothing about others.
    assert_eq!(cluster.raft(2).passed_by(NodeId(3)), None);
}

#[test]
fn no_entries_are_kept_for_a_stopped_follower() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(3);
    cluster.propose(1, "a");
    cluster.settle();
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.raft(1).passed_by(NodeId(3)), Some(Index(1)));
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.raft(1).passed_by(NodeId(3)), None);
    assert_eq!(cluster.raft(1).passed_by(NodeId(2)), Some(Index(2)));
}

/// If the log does not continue a snapshot, the follower would need another one.
#[test]
fn a_returning_follower_is_not_sent_an_outdated_snapshot() {
    let (mut cluster, _) = wanting();
    cluster.isolate(3);
    let now = cluster.now;
    let old = cluster.node(1).disk.snapshot.clone();
    cluster.raft(1).provide_snapshot(NodeId(3), old, now);
    cluster.propose(1, "d");
    cluster.settle();
    cluster.node(1).compact();
    cluster.node(1).withholds = false;
    cluster.heal();
    cluster.run(HEARTBEAT * 40);
    assert_eq!(cluster.applied(3), ["a", "b", "c", "d"]);
    assert_eq!(cluster.raft(3).counters().snapshots_installed, 1);
}

#[test]
fn a_new_address_in_a_snapshot_is_reported() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.isolate(3);
    let moved = cluster.change(1, |change| change.at(NodeId(2), "new"));
    moved.unwrap();
    cluster.run(HEARTBEAT * 2);
    cluster.node(1).compact();
    cluster.heal();
    cluster.run(HEARTBEAT * 40);
    assert_eq!(cluster.raft(3).counters().snapshots_installed, 1);
    let reported = cluster.node(3).events.iter().find_map(|event| match event {
        Event::MembershipChanged { membership, .. } => membership.contact(NodeId(2)),
        _ => None,
    });
    assert_eq!(reported.expect("the driver must connect").address, "new");
}

#[test]
fn an_own_snapshot_never_replaces_the_one_that_is_being_restored() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let old = cluster.propose(1, "a").index;
    cluster.run(HEARTBEAT * 2);
    cluster.isolate(3);
    let new = cluster.propose(1, "b").index;
    cluster.run(HEARTBEAT * 2);
    cluster.node(1).compact();
    let newer = cluster.node(1).disk.snapshot.clone().unwrap();
    let now = cluster.now;
    // The disk is slow, and the state is still at the old entry, before and after the restore.
    for saves_first in [false, true] {
        let mut raft = cluster.raft(3).clone();
        let mut disk = cluster.node(3).disk.clone();
        assert!(!saves_first || raft.save_snapshot(old, "old".into(), now));
        raft.install_snapshot(newer.clone(), now).unwrap();
        assert!(!raft.save_snapshot(old, "old".into(), now));
        assert!(!raft.save_snapshot(new, "old".into(), now));
        while let Some(write) = raft.poll_write() {
            disk.save(write.what);
            raft.handle_written(write.receipt, now);
            assert!(!raft.save_snapshot(old, "old".into(), now));
        }
        assert_eq!(disk.snapshot.as_ref(), Some(&newer));
    }
}

#[test]
fn an_own_snapshot_follows_the_earlier_writes_and_keeps_the_later_entries() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    let applied = cluster.propose(1, "a");
    let now = cluster.now;
    let raft = cluster.raft(1);
    let open = raft.propose("b".into(), now).unwrap();
    assert!(!raft.save_snapshot(open.index, "early".into(), now));
    assert!(raft.save_snapshot(applied.index, "state".into(), now));
    assert_eq!(raft.status().start, applied);
    cluster.drain(1);
    let disk = &cluster.node(1).disk;
    assert_eq!(disk.snapshot.as_ref().unwrap().position, applied);
    assert_eq!(
        Vec::from_iter(disk.entries.iter().map(|it| it.position)),
        [open]
    );
}
