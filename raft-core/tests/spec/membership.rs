//! Membership changes. `tests/known_bugs` has the bugs of other implementations.

use crate::common::ANY_DISK;
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT};
use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    ChangeError, Config, Event, Index, Membership, MembershipChange, MembershipError, Payload,
    ProposeError, QuorumSet, Raft, Role, StartError, Transition,
};

/// A cluster of three with leader 1.
fn three() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster
}

/// Starts a node that will join.
fn join(cluster: &mut Cluster, id: u64) {
    cluster.boot(id, Disk::default());
}

fn set(ids: &[u64]) -> QuorumSet {
    QuorumSet::majority(ids.iter().copied().map(NodeId)).unwrap()
}

fn told(cluster: &mut Cluster, id: u64, is_it: impl Fn(&Event) -> bool) -> usize {
    cluster
        .node(id)
        .events
        .iter()
        .filter(|event| is_it(event))
        .count()
}

#[test]
fn a_learner_catches_up_and_becomes_a_voter() {
    let mut cluster = three();
    cluster.propose(1, "a");
    cluster.settle();
    join(&mut cluster, 4);
    let position = cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(HEARTBEAT * 3);
    assert_eq!(cluster.applied(4), ["a"]);
    for id in cluster.ids() {
        assert_eq!(cluster.members(id), "voters n1 n2 n3, learners n4");
        assert_eq!(cluster.raft(id).membership_index(), position.index);
    }
    cluster.change(1, |change| change.voter(NodeId(4))).unwrap();
    cluster.run(HEARTBEAT * 3);
    for id in cluster.ids() {
        assert_eq!(cluster.members(id), "voters n1 n2 n3 n4");
        assert_eq!(
            told(&mut cluster, id, |event| matches!(
                event,
                Event::MembershipChanged { .. }
            )),
            2
        );
    }
    // It is a voter, and can lead.
    cluster.crash(1);
    cluster.elect(4);
}

#[test]
fn learners_do_not_count_for_commits() {
    let mut cluster = three();
    join(&mut cluster, 4);
    cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(HEARTBEAT * 3);
    cluster.crash(2);
    cluster.crash(3);
    let commit = cluster.raft(1).commit();
    cluster.propose(1, "a");
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.raft(4).status().last.index, commit.next());
    assert_eq!(cluster.raft(1).commit(), commit);
    // Its answer does not confirm a read or keep a leader either.
    let now = cluster.now;
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    let lost =
        |event: &Event| matches!(event, Event::ReadLost { ticket: lost, .. } if *lost == ticket);
    assert_eq!(told(&mut cluster, 1, lost), 1);
}

#[test]
fn a_new_voter_must_have_caught_up() {
    let mut cluster = Cluster::with(3, |config| config.max_promotion_lag = 2);
    cluster.elect(1);
    for _ in 0..5 {
        cluster.propose(1, "a");
    }
    cluster.settle();
    let matched = Index::ZERO;
    let last = Index(6);
    assert_eq!(
        cluster.change(1, |change| change.voter(NodeId(4))),
        Err(ChangeError::NotCaughtUp {
            id: NodeId(4),
            matched,
            last
        })
    );
    assert!(
        cluster
            .change(1, |change| change.voter(NodeId(4)).even_if_behind())
            .is_ok()
    );
}

/// Otherwise the only member of a cluster would wait forever for a mistyped name.
#[test]
fn a_voter_that_never_answered_is_refused() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    let voter = |change: quorate_raft_core::MembershipChange| change.voter(NodeId(4));
    let matched = Index::ZERO;
    let last = Index(1);
    let id = NodeId(4);
    let behind = ChangeError::NotCaughtUp { id, matched, last };
    assert_eq!(cluster.change(1, voter), Err(behind));
    cluster.change(1, |change| change.learner(id)).unwrap();
    cluster.settle();
    let last = Index(2);
    let behind = ChangeError::NotCaughtUp { id, matched, last };
    assert_eq!(cluster.change(1, voter), Err(behind));
    cluster.boot(4, crate::common::Disk::default());
    cluster.run(HEARTBEAT * 4);
    cluster.change(1, voter).unwrap();
    cluster.settle();
    assert_eq!(cluster.members(4), "voters n1 n4");
}

#[test]
fn changes_are_made_one_at_a_time_from_the_newest_members() {
    let mut cluster = Cluster::new(3);
    assert_eq!(
        cluster.change(1, |change| change.remove(NodeId(3))),
        Err(ChangeError::NotLeader { leader: None })
    );
    // Not before an entry of its own term is committed.
    cluster.pass(TIMEOUT * 2);
    cluster.tick(1);
    while cluster.raft(1).role() != Role::Leader {
        let next = cluster.network.pop_front().unwrap();
        cluster.deliver(next);
    }
    assert_eq!(
        cluster.change(1, |change| change.remove(NodeId(3))),
        Err(ChangeError::NotReady)
    );
    cluster.settle();
    let seen = cluster.raft(1).change();
    let now = cluster.now;
    let index = cluster
        .change(1, |change| change.remove(NodeId(3)))
        .unwrap()
        .index;
    assert_eq!(
        cluster.change(1, |change| change.remove(NodeId(2))),
        Err(ChangeError::Pending { index })
    );
    cluster.settle();
    let stale = cluster
        .raft(1)
        .change_membership(&seen.remove(NodeId(2)), now);
    let base = Index::ZERO;
    assert_eq!(
        stale,
        Err(ChangeError::Stale {
            base,
            newest: index
        })
    );
    assert_eq!(
        cluster.change(1, |change| change.voter(NodeId(2))),
        Err(ChangeError::NothingChanges)
    );
}

#[test]
fn a_joint_membership_is_left_by_itself_or_on_request() {
    for (transition, is_joint) in [
        (Transition::Shortest, false),
        (Transition::Joint, false),
        (Transition::JointUntilLeft, true),
    ] {
        let mut cluster = three();
        join(&mut cluster, 4);
        join(&mut cluster, 5);
        let change = cluster.change(1, |change| {
            let change = change.voters(set(&[1, 4, 5])).even_if_behind();
            change.through(transition)
        });
        change.unwrap();
        assert!(cluster.raft(1).membership().is_joint());
        cluster.run(HEARTBEAT * 4);
        assert_eq!(cluster.raft(1).membership().is_joint(), is_joint);
        if is_joint {
            assert_eq!(
                cluster.change(1, |change| change.remove(NodeId(4))),
                Err(ChangeError::Joint)
            );
            let now = cluster.now;
            cluster.raft(1).leave_joint(now).unwrap();
            cluster.run(HEARTBEAT * 4);
        }
        for id in [1, 4, 5] {
            assert_eq!(cluster.members(id), "voters n1 n4 n5");
        }
        // The removed members were told, and disturb nobody.
        for id in [2, 3] {
            assert_eq!(cluster.members(id), "voters n1 n4 n5");
        }
        let term = cluster.raft(1).term();
        cluster.run(TIMEOUT * 6);
        assert_eq!((cluster.leaders(), cluster.raft(1).term()), (vec![1], term));
    }
}

#[test]
fn a_read_that_waits_is_confirmed_when_one_voter_is_left() {
    let mut cluster = Cluster::new(2);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster
        .change(1, |change| change.remove(NodeId(2)))
        .unwrap();
    let now = cluster.now;
    cluster.raft(1).read(now).unwrap();
    cluster.settle();
    let ready = |event: &Event| matches!(event, Event::ReadReady { .. });
    assert_eq!(told(&mut cluster, 1, ready), 1);
    assert_eq!(cluster.members(1), "voters n1");
}

#[test]
fn a_witness_votes_and_counts_but_gets_no_commands() {
    let mut cluster = Cluster::new(2);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    join(&mut cluster, 3);
    cluster
        .change(1, |change| change.witness(NodeId(3)))
        .unwrap();
    cluster.run(HEARTBEAT * 3);
    assert_eq!(cluster.members(3), "voters n1 n2 n3, witnesses n3");
    cluster.crash(2);
    cluster.propose(1, "secret");
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.applied(1), ["secret"]);
    let has_command = |disk: &Disk| {
        let mut entries = disk.entries.iter();
        entries.any(|entry| matches!(entry.payload, Payload::Command(_)))
    };
    assert!(!has_command(&cluster.node(3).disk) && has_command(&cluster.node(1).disk));
    assert_eq!(cluster.raft(3).applied(), cluster.raft(1).applied());
    // An entry that a witness helped to commit is not lost: the witness does not vote for
    // candidates without it.
    cluster.crash(1);
    cluster.restart(2);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.leaders(), Vec::<u64>::new());
    cluster.restart(1);
    cluster.crash(2);
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.leaders(), [1]);
    assert_eq!(cluster.applied(1), ["secret"]);
}

#[test]
fn a_witness_behind_the_log_gets_a_snapshot_without_a_state() {
    let mut cluster = Cluster::new(2);
    cluster.elect(1);
    for _ in 0..4 {
        cluster.propose(1, "a");
    }
    cluster.settle();
    cluster.node(1).compact();
    join(&mut cluster, 3);
    cluster
        .change(1, |change| change.witness(NodeId(3)))
        .unwrap();
    cluster.run(HEARTBEAT * 4);
    let snapshot = cluster.node(3).disk.snapshot.clone().unwrap();
    assert_eq!(
        (snapshot.position.index, snapshot.data),
        (Index(5), Bytes::new())
    );
    assert_eq!(cluster.members(3), "voters n1 n2 n3, witnesses n3");
    assert_eq!(
        told(&mut cluster, 1, |event| matches!(
            event,
            Event::SnapshotWanted { .. }
        )),
        0
    );
}

#[test]
fn a_member_cannot_become_a_witness() {
    let mut cluster = three();
    let two = NodeId(2);
    let witness = cluster.change(1, |change| change.remove(two).witness(two));
    assert_eq!(witness, Err(ChangeError::WitnessForGood { id: two }));
}

#[test]
fn a_change_survives_restarts() {
    let mut cluster = three();
    cluster
        .change(1, |change| change.remove(NodeId(3)))
        .unwrap();
    cluster.settle();
    for id in cluster.ids() {
        cluster.restart(id);
        assert_eq!(cluster.members(id), "voters n1 n2");
    }
    cluster.run(TIMEOUT * 6);
    assert_eq!(cluster.leaders().len(), 1);
    assert_ne!(cluster.leaders(), [3]);
}

#[test]
fn two_of_three_zones_decide() {
    let zone = |from: u64| set(&[from, from + 1, from + 2]);
    let zones = QuorumSet::majority_of([zone(1), zone(4), zone(7)]).unwrap();
    let mut cluster = Cluster::new(9);
    cluster.config.founders = Membership::new(zones);
    for id in 1..=9 {
        cluster.boot(id, Disk::default());
    }
    cluster.elect(1);
    // Five of nine are down, but two zones have a majority each.
    for id in [3, 6, 7, 8, 9] {
        cluster.crash(id);
    }
    cluster.propose(1, "a");
    cluster.run(TIMEOUT * 3);
    assert_eq!(
        (cluster.leaders(), cluster.applied(5)),
        (vec![1], vec!["a".to_owned()])
    );
    // A second zone loses its majority. Six members run, but decide nothing.
    for id in [7, 8, 9, 3] {
        cluster.restart(id);
    }
    cluster.crash(5);
    cluster.crash(7);
    cluster.crash(8);
    cluster.run(TIMEOUT * 3);
    assert_eq!(cluster.leaders(), Vec::<u64>::new());
}

#[test]
fn a_joining_member_has_no_rights_until_its_log_names_it() {
    let start = |config: Config, disk: Disk| {
        Raft::new(config, disk.recover(true), ANY_DISK, 0, Instant::ORIGIN).map(|raft| raft.role())
    };
    let mut joining = Raft::new(
        Config::joining(NodeId(4)),
        Default::default(),
        ANY_DISK,
        0,
        Instant::ORIGIN,
    )
    .unwrap();
    joining.handle_timeout(joining.poll_timeout().unwrap());
    assert_eq!(joining.role(), Role::Follower);
    let founders = [1, 2].map(NodeId);
    assert_eq!(
        start(Config::new(NodeId(4), founders), Disk::default()),
        Err(StartError::NotAMember { id: NodeId(4) })
    );
    // Later, its own log names the members, and it may be one of them.
    let mut cluster = three();
    join(&mut cluster, 4);
    cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(HEARTBEAT * 2);
    let disk = cluster.node(4).disk.clone();
    assert_eq!(
        start(Config::new(NodeId(4), founders), disk),
        Ok(Role::Follower)
    );
}

#[test]
fn proposals_are_refused_during_a_transfer() {
    let mut cluster = three();
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    let refused = cluster.raft(1).propose(Bytes::from("a"), now);
    assert!(matches!(
        refused,
        Err(ProposeError::Transferring { to: NodeId(2), .. })
    ));
    assert_eq!(
        cluster.change(1, |change| change.remove(NodeId(3))),
        Err(ChangeError::Transferring { to: NodeId(2) })
    );
}

/// A busy leader that is removed waits until its successor has the whole log.
#[test]
fn a_busy_removed_leader_transfers_to_the_member_with_the_longest_log() {
    let mut cluster = three();
    cluster.run(HEARTBEAT);
    let term = cluster.raft(1).term();
    cluster
        .change(1, |change| change.remove(NodeId(1)))
        .unwrap();
    cluster.drain(1);
    // n2 has none of it yet, and n3 has all but the entries after the change.
    cluster.cut = vec![(1, 2)];
    cluster.propose(1, "a");
    cluster.drain(1);
    cluster.cut = vec![(1, 3), (1, 2)];
    cluster.propose(1, "b");
    cluster.drain(1);
    cluster.cut.clear();
    cluster.settle();
    cluster.run(HEARTBEAT * 6);
    let leaders = cluster.leaders();
    assert!(leaders == [2] || leaders == [3], "{leaders:?}");
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    // It was told to, without a timeout, so no accepted proposal is lost.
    let leader = leaders[0];
    assert_eq!(cluster.raft(leader).term(), term.next());
    assert_eq!(cluster.applied(leader), ["a", "b"]);
}

/// Thesis §4.2.2: a leader has appended its own removal and lost its leadership before another
/// member had the entry. Only its log can win.
#[test]
fn a_removed_member_can_stand_until_its_removal_is_committed() {
    for stays_as_learner in [false, true] {
        let mut cluster = Cluster::new(2);
        cluster.elect(1);
        cluster.run(HEARTBEAT);
        cluster.isolate(1);
        let leave = |change: MembershipChange| {
            if stays_as_learner {
                change.learner(NodeId(1))
            } else {
                change.remove(NodeId(1))
            }
        };
        cluster.change(1, leave).unwrap();
        cluster.run(TIMEOUT * 3);
        assert_eq!(cluster.leaders(), Vec::<u64>::new());
        // n2 needs the vote of n1, which has the longer log.
        cluster.heal();
        cluster.run(TIMEOUT * 8);
        assert_eq!(cluster.leaders(), [2]);
        let expected = if stays_as_learner {
            "voters n2, learners n1"
        } else {
            "voters n2"
        };
        assert_eq!(cluster.members(2), expected);
    }
}

/// A joint membership contains the old and the new members. If no member could decode it, the log
/// would be lost.
#[test]
fn a_joint_membership_with_too_many_members_is_refused() {
    let most = Membership::MAX_MEMBERS as u64;
    let mut cluster = Cluster::with(1, |config| {
        let learners = (2..=most).map(NodeId);
        config.founders = config.founders.with_learners(learners).unwrap();
    });
    cluster.elect(1);
    let replace = |change: MembershipChange| {
        let change = change.voter(NodeId(2)).remove(NodeId(1)).even_if_behind();
        change.learner(NodeId(most + 1))
    };
    assert_eq!(
        cluster.change(1, replace),
        Err(ChangeError::Invalid(MembershipError::TooMany))
    );
}

#[test]
fn a_promotion_from_before_a_learner_became_a_read_replica_is_stale() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let id = NodeId(3);
    cluster.change(1, |change| change.learner(id)).unwrap();
    cluster.settle();
    let promotion = cluster.raft(1).change().voter(id);
    cluster.change(1, |change| change.read_replica(id)).unwrap();
    cluster.settle();
    assert!(cluster.raft(3).membership().is_read_replica(id));
    let now = cluster.now;
    let stale = cluster.raft(1).change_membership(&promotion, now);
    assert!(matches!(stale, Err(ChangeError::Stale { .. })), "{stale:?}");
    let again = cluster.change(1, |change| change.read_replica(id));
    assert_eq!(again, Err(ChangeError::NothingChanges));
    cluster.change(1, |change| change.voter(id)).unwrap();
    assert!(!cluster.raft(1).membership().is_read_replica(id));
}
