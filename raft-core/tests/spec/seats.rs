//! Slips of operators: old disks return, volumes are empty, and a founder never runs.

use bytes::BytesMut;
use quorate_clocks::NodeId;
use quorate_raft_core::{
    ChangeError, DiskRecord, Founding, Index, Membership, Message, Position, ProposeError,
    ReadError, Rejection, Role, Snapshot, Term,
};

use super::admission::{conflicts, leader, others, rejection, three};
use super::clusters::id;
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, disk, encode_state};

/// Removes a member, and adds it again on an empty disk. Returns its old disk.
fn replace(cluster: &mut Cluster, member: u64) -> Disk {
    let leader = leader(cluster);
    let id = NodeId(member);
    cluster.crash(member);
    let old = cluster.node(member).disk.clone();
    cluster.change(leader, |change| change.remove(id)).unwrap();
    cluster.run(HEARTBEAT);
    cluster.change(leader, |change| change.learner(id)).unwrap();
    cluster.boot(member, Disk::default());
    cluster.run(TIMEOUT);
    cluster.change(leader, |change| change.voter(id)).unwrap();
    cluster.run(TIMEOUT);
    old
}

#[test]
fn a_replaced_disk_makes_no_majority_after_all_have_restarted() {
    let mut cluster = three();
    let [member, _] = others(leader(&cluster));
    // The second disk was admitted after the last entry that a restarted node knows as
    // committed.
    replace(&mut cluster, member);
    let old = replace(&mut cluster, member);
    (1..=3).for_each(|id| cluster.restart(id));
    cluster.boot(member, old);
    let [first, second] = others(member);
    cluster.run(HEARTBEAT);
    cluster.elect(first);
    cluster.crash(second);
    let written = cluster.propose(first, "a");
    cluster.run(TIMEOUT * 5);
    assert!(cluster.raft(first).commit() < written.index);
    assert_eq!(cluster.leaders(), [0; 0]);

    cluster.restart(second);
    cluster.run(TIMEOUT * 6);
    assert!(matches!(
        rejection(&mut cluster, member),
        Some(Rejection::OtherDisk { .. })
    ));
}

#[test]
fn a_founder_that_has_never_run_is_no_spare() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    cluster.crash(1);
    cluster.run(TIMEOUT * 3);
    cluster.boot(3, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders(), [0; 0]);
    assert_eq!(cluster.raft(2).unaware_founders(), [NodeId(3)]);

    let now = cluster.now;
    cluster
        .raft(2)
        .recover(Some(vec![NodeId(1)]), None, now)
        .unwrap();
    cluster.run(TIMEOUT * 8);
    cluster.propose(2, "a");
    cluster.run(TIMEOUT);
    assert_eq!(cluster.applied(3), ["a"]);
}

/// The founders 1 and 2 start on empty disks while 3 is down.
fn two_empty_volumes(founding: Founding) -> Cluster {
    let mut cluster = three();
    cluster.propose(leader(&cluster), "a");
    cluster.run(HEARTBEAT);
    cluster.crash(3);
    cluster.config.founding = founding;
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    cluster
}

#[test]
fn two_empty_founders_wait_unless_founding_is_automatic() {
    for founding in [Founding::All, Founding::Never] {
        let mut cluster = two_empty_volumes(founding);
        assert_eq!([1, 2].map(|member| id(&mut cluster, member)), [None; 2]);
        cluster.restart(3);
        cluster.run(TIMEOUT);
        assert!(matches!(
            rejection(&mut cluster, 1),
            Some(Rejection::OtherDisk { .. })
        ));
    }
}

#[test]
fn a_second_cluster_pauses_until_the_third_founder_stops_or_is_removed() {
    for is_removed in [false, true] {
        let mut cluster = two_empty_volumes(Founding::Auto);
        let leader = leader(&cluster);
        let before = cluster.node(3).disk.entries.clone();
        cluster.restart(3);
        cluster.run(TIMEOUT * 20);
        let now = cluster.now;
        let raft = cluster.raft(leader);
        assert_eq!(raft.status().paused_by, Some(NodeId(3)));
        assert!(matches!(
            raft.propose("b".into(), now),
            Err(ProposeError::NotLeader { leader: None, .. })
        ));
        assert_eq!(raft.read(now), Err(ReadError::NotLeader { leader: None }));
        assert!(raft.lease_read(now).is_err());
        let why = raft.explain(now).to_string();
        assert!(
            why.contains("reads: n3 belongs to another cluster"),
            "{why}"
        );

        if is_removed {
            cluster
                .change(leader, |change| change.remove(NodeId(3)))
                .unwrap();
        } else {
            cluster.crash(3);
        }
        cluster.run(TIMEOUT * 10);
        cluster.propose(leader, "b");
        cluster.settle();
        assert_eq!(cluster.applied(leader), ["b"]);
        assert_eq!(cluster.node(3).disk.entries, before);
        assert_eq!(rejection(&mut cluster, 3), None);
    }
}

/// The cluster of the sole founder 1, after 2 and 3 have joined.
fn grown_to_three() -> Cluster {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 5);
    for member in [2, 3] {
        cluster.boot(member, Disk::default());
        cluster.change(1, |it| it.learner(NodeId(member))).unwrap();
        cluster.run(TIMEOUT);
        cluster.change(1, |it| it.voter(NodeId(member))).unwrap();
        cluster.run(TIMEOUT);
    }
    cluster
}

/// Stops all three members. Then 1 bootstraps a second cluster alone on `disk`.
fn bootstrap_again(cluster: &mut Cluster, founders: &[u64], disk: Disk) {
    (1..=3).for_each(|id| cluster.crash(id));
    let founders = Membership::of_voters(founders.iter().copied().map(NodeId)).unwrap();
    let original = std::mem::replace(&mut cluster.config.founders, founders);
    cluster.boot(1, disk);
    cluster.config.founders = original;
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders(), [1]);
}

#[test]
fn a_sole_member_pauses_while_a_cluster_that_seats_its_id_answers() {
    for (mut cluster, founders, disk) in [
        (grown_to_three(), &[1][..], Disk::default()),
        (grown_to_three(), &[1], with_first_state()),
        (three(), &[1], with_first_state()),
        (three(), &[1, 2, 3], with_first_state()),
    ] {
        bootstrap_again(&mut cluster, founders, disk);
        cluster.restart(2);
        for _ in 0..20 {
            cluster.run(TIMEOUT);
            assert_eq!(cluster.raft(1).status().paused_by, Some(NodeId(2)));
        }
        let now = cluster.now;
        let raft = cluster.raft(1);
        assert!(raft.propose("b".into(), now).is_err());
        assert!(raft.read(now).is_err() && raft.lease_read(now).is_err());
        let why = raft.explain(now).to_string();
        assert!(why.contains("n2 belongs to another cluster"), "{why}");
        // A second member would end the pause.
        let added = cluster.change(1, |it| it.learner(NodeId(3)));
        assert_eq!(added, Err(ChangeError::NotLeader { leader: None }));

        cluster.crash(2);
        cluster.run(TIMEOUT * 10);
        cluster.propose(1, "b");
        cluster.settle();
        assert_eq!(cluster.applied(1).last().unwrap(), "b");
    }
}

#[test]
fn a_stray_volume_pauses_no_cluster_that_has_had_a_second_member() {
    for is_removed in [false, true] {
        let mut cluster = grown_to_three();
        bootstrap_again(&mut cluster, &[1], Disk::default());
        cluster.boot(4, Disk::default());
        cluster.change(1, |it| it.learner(NodeId(4))).unwrap();
        cluster.run(TIMEOUT);
        if is_removed {
            cluster.change(1, |it| it.remove(NodeId(4))).unwrap();
        }
        cluster.restart(2);
        cluster.run(TIMEOUT * 5);
        assert_eq!(conflicts(&mut cluster, 1).len(), 1);
        cluster.propose(1, "b");
    }
}

#[test]
fn a_cluster_without_a_seat_for_its_id_pauses_no_sole_member() {
    let mut cluster = grown_to_three();
    cluster.change(1, |it| it.remove(NodeId(1))).unwrap();
    cluster.run(TIMEOUT * 5);
    // The id is added again, but no disk takes the seat.
    cluster.crash(1);
    let leader = leader(&cluster);
    cluster.change(leader, |it| it.learner(NodeId(1))).unwrap();
    cluster.run(TIMEOUT);
    bootstrap_again(&mut cluster, &[1], Disk::default());
    cluster.restart(2);
    cluster.run(TIMEOUT * 5);
    assert_eq!(conflicts(&mut cluster, 1).len(), 1);
    cluster.propose(1, "b");
}

#[test]
fn a_founder_that_never_founds_takes_its_open_seat() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (2..=3).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.config.founding = Founding::Never;
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 5);
    assert!(id(&mut cluster, 1).is_some());
    assert_eq!(cluster.raft(2).unaware_founders(), []);
}

#[test]
fn founders_follow_their_choice_and_begin_again_if_its_disk_is_lost() {
    for is_lost in [false, true] {
        let mut cluster = Cluster::with_identities(3, |_| {});
        (2..=3).for_each(|id| cluster.boot(id, Disk::default()));
        cluster.run(TIMEOUT);
        // 3 backs 2, which does not hear of that.
        cluster.isolate(3);
        cluster.run(TIMEOUT * 11);
        let record = cluster.node(3).disk.record.clone().unwrap();
        let mut bytes = BytesMut::new();
        record.encode(&mut bytes);
        assert_eq!(DiskRecord::decode(&mut bytes.freeze()), Ok(record));

        cluster.config.founding = Founding::All;
        cluster.boot(1, Disk::default());
        if is_lost {
            cluster.boot(2, Disk::default());
        }
        cluster.run(TIMEOUT);
        cluster.heal();
        cluster.run(TIMEOUT * 4);
        assert_eq!(cluster.leaders().len(), 1);
        assert_eq!(cluster.raft(1).unaware_founders(), []);
    }
}

/// No peer has seen a later start. That is a limit: the copy elects a leader that lacks "a".
#[test]
fn a_snapshot_of_a_running_disk_loses_a_command_unless_it_lacks_its_record() {
    for has_record in [true, false] {
        let mut cluster = three();
        let first = leader(&cluster);
        let [copied, behind] = others(first);
        let mut copy = cluster.node(copied).disk.clone();
        copy.record = copy.record.filter(|_| has_record);
        cluster.crash(behind);
        cluster.propose(first, "a");
        cluster.run(HEARTBEAT);
        assert_eq!(cluster.applied(first), ["a"]);
        cluster.crash(first);
        cluster.boot(copied, copy);
        cluster.restart(behind);
        cluster.run(TIMEOUT * 10);
        if has_record {
            assert_eq!(cluster.applied(leader(&cluster)), [""; 0]);
        } else {
            assert_eq!(cluster.leaders(), [0; 0]);
            cluster.restart(first);
            cluster.run(TIMEOUT * 10);
            assert_eq!(cluster.applied(behind), ["a"]);
        }
    }
}

#[test]
fn a_late_greeting_of_a_missed_start_is_no_conflict() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    cluster.crash(2);
    cluster.run(TIMEOUT * 3);
    // Two starts of 3 answer the same question of 1. The answers arrive in reverse order.
    cluster.elsewhere = vec![1];
    cluster.boot(3, Disk::default());
    cluster.run(TIMEOUT * 2);
    let earlier = cluster.escaped.pop().unwrap();
    cluster.restart(3);
    cluster.run(TIMEOUT * 2);
    let later = cluster.escaped.pop().unwrap();
    cluster.elsewhere.clear();
    cluster.deliver(later);
    cluster.deliver(earlier);
    assert_eq!(conflicts(&mut cluster, 1), []);

    cluster.restart(2);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.raft(1).unaware_founders(), []);
}

#[test]
fn a_late_acknowledgement_of_a_replaced_disk_promotes_no_learner() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [member, _] = others(leader);
    let id = NodeId(member);
    cluster.elsewhere = vec![leader];
    cluster.propose(leader, "a");
    cluster.settle();
    cluster.elsewhere.clear();
    cluster.crash(member);
    cluster.change(leader, |it| it.remove(id)).unwrap();
    cluster.run(TIMEOUT);
    cluster.change(leader, |it| it.learner(id)).unwrap();
    cluster.run(HEARTBEAT);
    for late in std::mem::take(&mut cluster.escaped) {
        cluster.deliver(late);
    }
    let refused = cluster.change(leader, |it| it.voter(id));
    assert!(
        matches!(refused, Err(ChangeError::NotCaughtUp { .. })),
        "{refused:?}"
    );

    cluster.boot(member, Disk::default());
    cluster.run(TIMEOUT);
    cluster.change(leader, |it| it.voter(id)).unwrap();
}

#[test]
fn a_sole_founder_continues_on_a_backup_as_another_cluster() {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    cluster.propose(1, "a");
    let before = id(&mut cluster, 1);
    let mut backup = cluster.node(1).disk.clone();
    backup.record = None;
    cluster.boot(1, backup);
    cluster.run(TIMEOUT * 4);
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    assert_eq!(cluster.applied(1), ["a"]);
    assert_ne!(id(&mut cluster, 1), before);
}

/// A new disk of the founder 1, with a snapshot that names only that member.
fn with_first_state() -> Disk {
    let term = Term(1);
    let index = Index(7);
    let snapshot = Some(Snapshot {
        position: Position { term, index },
        membership: Membership::of_voters([NodeId(1)]).unwrap(),
        data: encode_state(&[(index, "first".into())]),
    });
    Disk {
        snapshot,
        ..disk(1, &[])
    }
}

#[test]
fn a_founder_with_a_first_state_founds_alone_once_it_is_allowed() {
    // With a vote, the log is the copy of a member that has run.
    for (vote, leaders) in [(None, &[1][..]), (Some(NodeId(1)), &[])] {
        let mut cluster = Cluster::with_identities(3, |it| it.founding = Founding::Never);
        let mut first = with_first_state();
        first.hard_state.vote = vote;
        cluster.boot(1, first);
        cluster.run(TIMEOUT * 15);
        assert_eq!(cluster.leaders(), [0; 0]);
        let now = cluster.now;
        cluster.raft(1).set_founding(Founding::All, now);
        cluster.run(TIMEOUT * 4);
        assert_eq!(cluster.leaders(), leaders);
    }
}

#[test]
fn a_first_state_takes_no_open_seat_of_another_cluster() {
    let mut cluster = Cluster::with_identities(3, |it| it.founding = Founding::Never);
    for id in [2, 3] {
        cluster.boot(id, Disk::default());
        let now = cluster.now;
        cluster.raft(id).set_founding(Founding::Auto, now);
    }
    cluster.run(TIMEOUT * 15);
    let leader = leader(&cluster);
    cluster.boot(1, with_first_state());
    cluster.run(TIMEOUT * 15);
    assert!(!cluster.raft(1).status().is_admitted);
    assert_eq!(cluster.leaders(), [leader]);
}

/// Members of different builds must compute the same tag.
#[test]
fn the_tag_of_two_disks_never_changes() {
    let mut cluster = three();
    cluster.propose(leader(&cluster), "a");
    let (.., message) = cluster.network.pop_front().unwrap();
    let tagged = cluster.raft(1).seal(NodeId(2), message.untagged());
    assert!(matches!(tagged, Message::Tagged(_)));
    let mut bytes = BytesMut::new();
    quorate_transport::Wire::encode(&tagged, &mut bytes);
    assert_eq!(bytes[..4], [146, 23, 1, 119]);
}

#[test]
fn one_voter_adds_four_that_start_at_different_times() {
    let mut cluster = Cluster::with_identities(1, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 3);
    cluster
        .change(1, |change| {
            (2..=5)
                .fold(change, |it, id| it.voter(NodeId(id)))
                .even_if_behind()
        })
        .unwrap();
    cluster.run(TIMEOUT * 5);
    (3..=5).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 8);
    assert_eq!(cluster.members(5), "voters n1 n2 n3 n4 n5");
}

#[test]
fn running_newcomers_replace_all_voters_in_one_change() {
    let mut cluster = three();
    (4..=6).for_each(|id| cluster.boot(id, Disk::default()));
    cluster
        .change(leader(&cluster), |change| {
            (1..=3)
                .fold(change, |it, id| it.remove(NodeId(id)).voter(NodeId(id + 3)))
                .even_if_behind()
        })
        .unwrap();
    cluster.run(TIMEOUT * 8);
    assert_eq!(cluster.members(leader(&cluster)), "voters n4 n5 n6");
}

#[test]
fn a_running_witness_replaces_two_voters_in_one_change() {
    let mut cluster = three();
    let leader = leader(&cluster);
    let [first, second] = others(leader).map(NodeId);
    cluster.boot(4, Disk::default());
    cluster
        .change(leader, |it| {
            it.remove(first).remove(second).witness(NodeId(4))
        })
        .unwrap();
    cluster.run(TIMEOUT * 4);
    let members = cluster.raft(leader).membership().members();
    assert_eq!(members, [leader, 4].map(NodeId));
}

#[test]
fn a_leader_does_not_leave_the_cluster_to_a_founder_that_has_never_run() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    let leader = leader(&cluster);
    for refused in [
        cluster.change(leader, |change| change.remove(NodeId(leader))),
        cluster.change(leader, |change| change.witness(NodeId(4))),
    ] {
        assert!(matches!(
            refused,
            Err(ChangeError::NotCaughtUp { id: NodeId(3), .. })
        ));
    }
}

#[test]
fn two_late_founders_do_not_wait_for_each_other() {
    let mut cluster = Cluster::with_identities(5, |_| {});
    (3..=5).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 3);
    (4..=5).for_each(|id| cluster.crash(id));
    cluster.run(TIMEOUT * 6);
    cluster.propose(leader(&cluster), "a");
    cluster.run(HEARTBEAT);
    assert_eq!([cluster.applied(1), cluster.applied(2)], [["a"]; 2]);
}

/// After a restart, it does not know that the earlier voter's removal is committed.
#[test]
fn a_witness_with_the_id_of_an_earlier_voter_never_stands() {
    let mut bare = Cluster::new(3);
    bare.elect(1);
    for mut cluster in [bare, three()] {
        let leader = leader(&cluster);
        let [member, _] = others(leader);
        cluster.crash(member);
        cluster
            .change(leader, |it| it.remove(NodeId(member)))
            .unwrap();
        cluster.run(HEARTBEAT);
        cluster
            .change(leader, |it| it.witness(NodeId(member)))
            .unwrap();
        cluster.boot(member, Disk::default());
        cluster.run(TIMEOUT * 2);
        cluster.restart(member);
        cluster.isolate(member);
        cluster.run(TIMEOUT * 4);
        assert!(cluster.raft(member).membership().is_witness(NodeId(member)));
        assert_eq!(cluster.raft(member).role(), Role::Follower);
    }
}

/// A crash would lose the id, and a client that has pinned it would refuse the next one.
#[test]
fn a_founder_shows_no_cluster_id_before_it_is_durable() {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    let now = cluster.now;
    cluster.raft(1).campaign(now).unwrap();
    assert!(cluster.raft(1).disk_record().unwrap().cluster().is_some());
    assert_eq!(cluster.raft(1).status().cluster, None);
    cluster.settle();
    assert!(cluster.raft(1).status().cluster.is_some());
}

#[test]
fn a_founder_names_no_cluster_id_in_a_conflict_before_it_is_durable() {
    let mut cluster = grown_from_a_lost_founder();
    let now = cluster.now;
    let (from, _, greeting) = cluster.escaped.pop().unwrap();
    cluster.raft(1).campaign(now).unwrap();
    cluster.raft(1).handle_message(NodeId(from), greeting, now);
    assert_eq!(cluster.raft(1).status().conflicts, []);
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.raft(1).status().conflicts.len(), 1);
}

#[test]
fn a_founder_that_was_paused_listens_before_it_founds() {
    let mut cluster = grown_from_a_lost_founder();
    cluster.pass(TIMEOUT * 20);
    let now = cluster.now;
    cluster.raft(1).set_founding(Founding::Auto, now);
    cluster.tick(1);
    cluster.run(TIMEOUT * 5);
    assert_eq!(cluster.raft(1).status().cluster, None);
}

/// The sole founder 1 has just started on an empty disk. Greetings of 2 are in `escaped`.
fn grown_from_a_lost_founder() -> Cluster {
    let mut cluster = Cluster::with_identities(1, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 3);
    cluster.change(1, |it| it.learner(NodeId(2))).unwrap();
    cluster.run(TIMEOUT);
    cluster.crash(1);
    cluster.elsewhere = vec![1];
    cluster.run(TIMEOUT * 4);
    cluster.elsewhere.clear();
    cluster.boot(1, Disk::default());
    cluster
}

#[test]
fn the_only_seated_voter_leads_again_after_it_has_lost_that_change() {
    let mut cluster = Cluster::with_identities(3, |_| {});
    (1..=2).for_each(|id| cluster.boot(id, Disk::default()));
    cluster.run(TIMEOUT * 15);
    let leader = leader(&cluster);
    let other = NodeId(3 - leader);
    let before = cluster.node(leader).disk.clone();
    cluster.sync_at_once = false;
    cluster.change(leader, |it| it.learner(other)).unwrap();
    cluster.settle();
    cluster.boot(leader, before);
    cluster.sync_at_once = true;
    cluster.boot(3, Disk::default());
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders().len(), 1);
}

#[test]
fn the_only_seated_voter_leads_again_after_it_has_lost_a_later_entry() {
    let mut cluster = Cluster::with_identities(1, |_| {});
    cluster.boot(1, Disk::default());
    cluster.run(TIMEOUT * 3);
    let added = cluster.change(1, |it| it.voter(NodeId(2)).even_if_behind());
    let last = added.unwrap().index;
    cluster.restart(1);
    cluster.boot(2, Disk::default());
    // The disk of 1 hangs from its election on.
    cluster.sync_at_once = false;
    for _ in 0..200 {
        cluster.run(HEARTBEAT / 4);
        let now = cluster.now;
        cluster.node(2).sync(now);
        if cluster.raft(1).status().last.index == last {
            cluster.node(1).sync(now);
        }
    }
    assert_eq!(cluster.raft(1).status().last.index, last.next());
    cluster.restart(1);
    cluster.sync_at_once = true;
    cluster.run(TIMEOUT * 15);
    assert_eq!(cluster.leaders(), [1]);
}
