//! Joint memberships: who decides, who can lead, and when they end.

use quorate_clocks::NodeId;
use quorate_raft_core::{ChangeError, Message, Payload, Transition};

use super::kit::{join, run_without, set, settle_without, three, until_leading};
use crate::common::{Cluster, HEARTBEAT, TIMEOUT};

/// The member with the longest log can win, even if only other members know that a joint
/// membership is committed.
///
/// Source: etcd #12359.
#[test]
fn the_member_with_the_longest_log_leads_a_joint_membership() {
    let mut cluster = three();
    join(&mut cluster, 4);
    cluster
        .change(1, |change| change.learner(NodeId(4)))
        .unwrap();
    cluster.run(HEARTBEAT);
    let joint = cluster.change(1, |change| {
        change
            .voters(set(&[1, 2, 4]))
            .through(Transition::JointUntilLeft)
    });
    let joint = joint.unwrap().index;
    cluster.propose(1, "a");
    // Only 3 learns that it is committed, and only 4 gets the next entry.
    settle_without(&mut cluster, |(_, to, message)| match message {
        Message::Append(append) => *to != 4 && append.previous.index >= joint,
        Message::Commit(_) => *to != 3,
        _ => false,
    });
    let last = |cluster: &mut Cluster, id| cluster.raft(id).status().last.index;
    assert_eq!(
        [2, 3, 4].map(|id| last(&mut cluster, id)),
        [joint, joint, joint.next()]
    );
    assert!(cluster.raft(3).commit() >= joint && cluster.raft(4).commit() < joint);
    cluster.crash(1);
    cluster.heal();
    cluster.run(TIMEOUT * 12);
    assert_eq!(cluster.leaders(), [4]);
    let now = cluster.now;
    cluster.raft(4).leave_joint(now).unwrap();
    cluster.run(HEARTBEAT * 2);
    for id in [2, 4] {
        assert_eq!(cluster.members(id), "voters n1 n2 n4");
        assert_eq!(cluster.applied(id), ["a"]);
    }
}

/// If the leader that started a joint change stops, the next leader completes it.
///
/// Source: etcd #12136; etcd-raft 477ebd8, bd3c759, a8de18f and 8fda0c0; openraft's test t99.
#[test]
fn the_next_leader_leaves_the_joint_membership() {
    // It is committed on the first leader or not, and the next leader knows that or not.
    for (has_committed, is_known) in [(false, false), (true, false), (true, true)] {
        let mut cluster = three();
        join(&mut cluster, 4);
        cluster
            .change(1, |change| change.learner(NodeId(4)))
            .unwrap();
        cluster.run(HEARTBEAT * 2);
        // Either its answers get lost, or the entries after it.
        if !has_committed {
            cluster.cut = [2, 3, 4].map(|id| (id, 1)).to_vec();
        }
        let change = cluster.change(1, |change| {
            change.voter(NodeId(4)).through(Transition::Joint)
        });
        let index = change.unwrap().index;
        settle_without(&mut cluster, |(_, _, message)| leaves_joint(message));
        if is_known {
            run_without(&mut cluster, HEARTBEAT * 2, |(_, _, message)| {
                leaves_joint(message)
            });
        }
        for id in [2, 3, 4] {
            assert!(cluster.raft(id).membership().is_joint());
        }
        assert_eq!(cluster.raft(1).commit() >= index, has_committed);
        assert_eq!(cluster.raft(2).commit() >= index, is_known);
        cluster.crash(1);
        cluster.heal();
        cluster.elect(2);
        cluster.run(HEARTBEAT * 3);
        for id in [2, 3, 4] {
            assert_eq!(cluster.members(id), "voters n1 n2 n3 n4");
        }
    }
    is_left_after_a_transfer();
}

fn leaves_joint(message: &Message) -> bool {
    let Message::Append(append) = message else {
        return false;
    };
    append.entries.iter().any(|entry| match entry.payload {
        Payload::Membership(membership) => !membership.is_joint(),
        _ => false,
    })
}

/// A leader that finds a joint membership in its log leaves it once that is committed, not
/// earlier.
///
/// Source: camunda #61854.
#[test]
fn a_joint_membership_is_not_left_before_it_is_committed() {
    // Neither a majority of the new voters alone nor one of the old voters alone commits it.
    for silent in [[2, 3], [2, 4]] {
        let mut cluster = three();
        join(&mut cluster, 4);
        cluster
            .change(1, |change| change.learner(NodeId(4)))
            .unwrap();
        cluster.run(HEARTBEAT * 2);
        cluster.isolate(1);
        let joint = cluster.change(1, |change| {
            let change = change.voters(set(&[1, 2, 4]));
            change.through(Transition::Joint)
        });
        let joint = joint.unwrap().index;
        cluster.network.clear();
        cluster.restart(1);
        cluster.heal();
        // All voters elect it again, but none has the joint entry yet.
        until_leading(&mut cluster, 1);
        assert!(cluster.raft(1).membership().is_joint());
        let now = cluster.now;
        let early = cluster.raft(1).leave_joint(now);
        assert_eq!(early, Err(ChangeError::NotReady));
        let mut is_left = false;
        run_without(&mut cluster, HEARTBEAT * 4, |(from, _, message)| {
            is_left |= leaves_joint(message);
            matches!(message, Message::AppendReply(_)) && silent.contains(from)
        });
        assert!(!is_left && cluster.raft(1).commit() < joint);
        assert_eq!(cluster.leaders(), [1]);
        cluster.run(HEARTBEAT * 4);
        for id in [1, 2, 4] {
            assert_eq!(cluster.members(id), "voters n1 n2 n4");
        }
    }
}

/// A failed transfer does not stop the leader from leaving a joint membership, even without new
/// proposals.
fn is_left_after_a_transfer() {
    let mut cluster = three();
    cluster.cut = vec![(1, 2), (2, 1)];
    let change = |change: quorate_raft_core::MembershipChange| {
        change.learner(NodeId(3)).through(Transition::Joint)
    };
    cluster.change(1, change).unwrap();
    let now = cluster.now;
    let voter = NodeId(2);
    cluster.raft(1).transfer_leadership(voter, now).unwrap();
    cluster.run(HEARTBEAT);
    assert!(cluster.raft(1).membership().is_joint());
    cluster.heal();
    cluster.run(TIMEOUT * 4);
    for id in [1, 2, 3] {
        assert_eq!(cluster.members(id), "voters n1 n2, learners n3");
    }
}

/// When one voter becomes three, the joint entry also needs a majority of the three.
///
/// Source: openraft beb0302b and 6c0ccaf3; etcd-raft 77ae04b.
#[test]
fn a_joint_change_needs_both_majorities() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    let change = cluster.change(1, |change| change.voters(set(&[1, 2, 3])).even_if_behind());
    let index = change.unwrap().index;
    cluster.run(HEARTBEAT * 2);
    assert!(cluster.raft(1).commit() < index);
    join(&mut cluster, 2);
    cluster.run(HEARTBEAT * 4);
    assert!(cluster.raft(1).commit() > index);
    assert_eq!(cluster.members(1), "voters n1 n2 n3");
    assert_eq!(cluster.members(2), "voters n1 n2 n3");
}
