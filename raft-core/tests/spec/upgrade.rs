//! A cluster whose drivers keep no record gets records, one member after the other.
//! `.ci/rolling-upgrades` does that with the code of the last release.

use quorate_raft_core::{
    Append, Conflict, Entries, Event, Founding, Identity, Index, Message, NodeId, Position, Raft,
    Role, Term,
};

use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};

/// Voters without records, and a learner, which sends nothing by itself.
fn old_cluster(voters: u64) -> Cluster {
    let mut cluster = Cluster::new(voters);
    cluster.has_identities = true;
    cluster.bare = (1..=voters + 1).collect();
    cluster.elect(1);
    cluster.boot(voters + 1, Disk::default());
    let learner = NodeId(voters + 1);
    cluster.change(1, |change| change.learner(learner)).unwrap();
    assert_commits(&mut cluster);
    cluster
}

fn upgrade(cluster: &mut Cluster, id: u64) {
    cluster.bare.retain(|bare| *bare != id);
    cluster.restart(id);
    if cluster.node(id).disk.record.is_none() {
        cluster.node(id).raft = declared(cluster, id);
    }
}

/// The member as it starts if its driver declares data from before records.
fn declared(cluster: &mut Cluster, id: u64) -> Raft {
    let now = cluster.now;
    let seed = cluster.seed;
    let node = cluster.node(id);
    let config = node.raft.config().clone();
    let identity = Identity::before_records();
    Raft::new(config, node.disk.recover(true), identity, seed, now).unwrap()
}

fn roll_back(cluster: &mut Cluster, id: u64) {
    cluster.bare.push(id);
    cluster.restart(id);
    let now = cluster.now;
    for other in cluster.ids() {
        cluster.raft(other).handle_unreachable(NodeId(id), now);
    }
}

/// Checks that a command reaches every running member, and returns the leader.
#[track_caller]
fn assert_commits(cluster: &mut Cluster) -> u64 {
    cluster.run(TIMEOUT * 6);
    let [leader] = cluster.leaders()[..] else {
        panic!("the leaders are {:?}", cluster.leaders());
    };
    let index = cluster.propose(leader, "x").index;
    cluster.run(HEARTBEAT * 2);
    for (id, node) in cluster.nodes.iter().filter(|(_, node)| node.up) {
        assert!(node.raft.applied() >= index, "n{id} lags");
    }
    leader
}

fn hand_over(cluster: &mut Cluster, to: u64) {
    let leader = assert_commits(cluster);
    let now = cluster.now;
    if leader != to {
        let raft = cluster.raft(leader);
        raft.transfer_leadership(NodeId(to), now).unwrap();
    }
    assert_eq!(assert_commits(cluster), to);
}

fn has_id(cluster: &mut Cluster, id: u64) -> bool {
    cluster.raft(id).status().cluster.is_some()
}

#[test]
fn every_voter_can_lead_at_every_step_and_the_last_upgrade_brings_the_id() {
    for order in [[1, 2, 3, 4], [4, 3, 2, 1], [2, 4, 1, 3]] {
        let mut cluster = old_cluster(3);
        for id in order {
            assert!(!(1..=4).any(|id| has_id(&mut cluster, id)));
            upgrade(&mut cluster, id);
            (1..=3).for_each(|to| hand_over(&mut cluster, to));
        }
        assert!((1..=4).all(|id| has_id(&mut cluster, id)));
    }
}

#[test]
fn restarted_voters_find_a_learner_without_a_record() {
    let mut cluster = old_cluster(3);
    (1..=3).for_each(|id| upgrade(&mut cluster, id));
    assert_commits(&mut cluster);
    (1..=3).for_each(|id| cluster.restart(id));
    assert_commits(&mut cluster);
}

#[test]
fn a_member_without_a_record_completes_a_quorum() {
    for lost in 1..=3 {
        let mut cluster = old_cluster(3);
        upgrade(&mut cluster, 1);
        upgrade(&mut cluster, 2);
        cluster.crash(lost);
        assert_commits(&mut cluster);
    }
}

#[test]
fn members_go_back_and_forth_until_the_last_one_is_upgraded() {
    let mut cluster = old_cluster(3);
    [1, 2, 4]
        .into_iter()
        .for_each(|id| upgrade(&mut cluster, id));
    hand_over(&mut cluster, 1);
    for id in [4, 2] {
        roll_back(&mut cluster, id);
        assert_eq!(assert_commits(&mut cluster), 1);
    }
    // The leader has met all members now, but two of them have gone back.
    upgrade(&mut cluster, 3);
    assert_commits(&mut cluster);
    assert!(!has_id(&mut cluster, 1));
    [2, 4].into_iter().for_each(|id| upgrade(&mut cluster, id));
    assert_commits(&mut cluster);
    assert!(has_id(&mut cluster, 1));
}

#[test]
fn a_member_without_a_record_does_not_count_once_the_cluster_has_an_id() {
    let mut cluster = old_cluster(3);
    (1..=4).for_each(|id| upgrade(&mut cluster, id));
    hand_over(&mut cluster, 1);
    cluster.crash(2);
    roll_back(&mut cluster, 3);
    cluster.run(TIMEOUT * 10);
    assert_eq!(cluster.leaders(), [0; 0]);
    let conflict = Event::Conflict(Conflict::OldVersion { peer: NodeId(3) });
    assert!(cluster.node(1).events.contains(&conflict));
}

/// n1 and n2 have a command that n3 lacks. n2 loses its disk, and n1 is cut off.
#[test]
fn an_empty_disk_does_not_vote_for_a_member_without_a_record() {
    for is_declared in [false, true] {
        let mut cluster = old_cluster(3);
        hand_over(&mut cluster, 1);
        cluster.isolate(3);
        cluster.propose(1, "kept");
        cluster.settle();
        cluster.heal();
        cluster.isolate(1);
        cluster.bare.retain(|id| *id != 2);
        cluster.boot(2, Disk::default());
        if is_declared {
            cluster.node(2).raft = declared(&mut cluster, 2);
        }
        cluster.run(TIMEOUT * 20);
        assert_eq!(cluster.leaders(), [0; 0]);
        cluster.heal();
        assert_commits(&mut cluster);
        assert!(cluster.applied(3).contains(&"kept".to_owned()));
    }
}

#[test]
fn two_empty_disks_bootstrap_nothing_beside_a_member_without_a_record() {
    let mut cluster = old_cluster(3);
    hand_over(&mut cluster, 1);
    cluster.bare = vec![3, 4];
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 30);
    assert_eq!(cluster.leaders(), [0; 0]);
    assert!(!cluster.raft(1).is_admitted());
}

#[test]
fn a_new_member_joins_a_leader_without_a_record() {
    let mut cluster = old_cluster(3);
    cluster.boot(5, Disk::default());
    cluster.change(1, |it| it.learner(NodeId(5))).unwrap();
    assert_commits(&mut cluster);
    assert!(cluster.raft(5).disk_record().is_some());
}

#[test]
fn empty_members_of_both_kinds_bootstrap_one_cluster() {
    let kinds = [vec![1], vec![3], vec![1, 2]];
    let cases = kinds
        .iter()
        .flat_map(|it| [(it, Founding::Auto), (it, Founding::All)]);
    for (bare, founding) in cases {
        let mut cluster = Cluster::with_identities(3, |it| it.founding = founding);
        cluster.bare.clone_from(bare);
        (1..=3).for_each(|id| cluster.boot(id, Disk::default()));
        cluster.run(TIMEOUT * 12);
        assert_commits(&mut cluster);
    }
}

#[test]
fn a_backup_without_its_record_is_a_new_disk_even_if_it_is_declared() {
    let mut cluster = old_cluster(3);
    (1..=4).for_each(|id| upgrade(&mut cluster, id));
    assert_commits(&mut cluster);
    cluster.node(2).disk.record = None;
    let restored = declared(&mut cluster, 2);
    assert!(restored.last().index > Index::ZERO);
    assert!(!restored.is_admitted());
    assert_eq!(restored.role(), Role::Follower);
}

/// What a leader without a record sends first.
fn untagged_append() -> Message {
    Message::Append(Append {
        term: Term(1),
        previous: Position::ZERO,
        commit: Index::ZERO,
        entries: Entries::new(),
    })
}

#[test]
fn a_late_message_admits_no_empty_disk_to_a_cluster_that_has_an_id() {
    for has_greeted in [false, true] {
        let mut cluster = old_cluster(3);
        (1..=4).for_each(|id| upgrade(&mut cluster, id));
        hand_over(&mut cluster, 1);
        cluster.config.waits_for_seat = true;
        // Only n1 is left to tell the id.
        cluster.crash(3);
        cluster.crash(4);
        cluster.boot(2, Disk::default());
        if has_greeted {
            cluster.run(TIMEOUT * 12);
        }
        cluster.deliver((1, 2, untagged_append()));
        assert!(!cluster.raft(2).is_admitted());
    }
}

#[test]
fn a_stray_process_without_a_record_delays_no_bootstrap() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (1..=3).for_each(|id| cluster.boot(id, Disk::default()));
    (1..=3).for_each(|id| cluster.deliver((9, id, untagged_append())));
    let leader = assert_commits(&mut cluster);
    assert!(has_id(&mut cluster, leader));
}

/// Followers exchange no messages, so n1 still has the greeting from before the rollback.
#[test]
fn an_old_greeting_does_not_bring_the_id() {
    let mut cluster = old_cluster(3);
    [4, 2, 1]
        .into_iter()
        .for_each(|id| upgrade(&mut cluster, id));
    hand_over(&mut cluster, 3);
    cluster.crash(2);
    upgrade(&mut cluster, 3);
    hand_over(&mut cluster, 1);
    assert!(!has_id(&mut cluster, 1));
    roll_back(&mut cluster, 2);
    assert_commits(&mut cluster);
}
