//! Leadership transfers to members that are not ready, not reachable or removed.

use quorate_clocks::NodeId;
use quorate_raft_core::{
    Event, Message, ProposeError, ReadError, Role, TimeoutNow, TransferError, Transition,
};

use super::kit::{answer, join, run_without, settle_without, three, told, word_to_stand};
use crate::common::{Cluster, HEARTBEAT, TIMEOUT};

const TWO: NodeId = NodeId(2);

fn transfer(cluster: &mut Cluster, to: NodeId) -> Result<(), TransferError> {
    let now = cluster.now;
    let started = cluster.raft(1).transfer_leadership(to, now);
    cluster.drain(1);
    started
}

fn is_word(message: &Message) -> bool {
    matches!(message, Message::TimeoutNow(_))
}

fn is_failed(event: &Event) -> bool {
    matches!(event, Event::TransferFailed { .. })
}

/// A learner that does not know yet that it is a voter is not asked to lead, and would
/// refuse.
///
/// Source: openraft d000ee20 (#1805).
#[test]
fn a_member_that_does_not_know_it_is_a_voter_does_not_stand() {
    let mut cluster = three();
    join(&mut cluster, 4);
    let learner = NodeId(4);
    cluster.change(1, |change| change.learner(learner)).unwrap();
    cluster.run(HEARTBEAT);
    let Message::TimeoutNow(early) = word_to_stand(&mut cluster, 1, 4) else {
        unreachable!("it is a word to stand")
    };
    // The others commit that it is a voter, but it does not learn of it.
    cluster.cut = vec![(1, 4)];
    let promotion = cluster.change(1, |change| change.voter(learner));
    cluster.settle();
    assert!(cluster.raft(1).commit() >= promotion.unwrap().index);
    assert!(cluster.raft(4).membership().is_learner(learner));
    transfer(&mut cluster, learner).unwrap();
    let mut words = 0;
    settle_without(&mut cluster, |(_, _, message)| {
        words += u32::from(is_word(message));
        false
    });
    assert_eq!(words, 0, "it lacks the entry that lets it vote");
    cluster.heal();
    let last = cluster.raft(1).status().last;
    for word in [early, TimeoutNow { last, ..early }] {
        assert_eq!(answer(&mut cluster, 1, 4, Message::TimeoutNow(word)), []);
        assert_eq!(cluster.raft(4).role(), Role::Follower);
    }
    // Once it has the entry, it is asked and leads.
    cluster.run(HEARTBEAT * 4);
    assert_eq!(cluster.leaders(), [4]);
}

/// A late transfer request deposes nobody, and there are no lease reads after it was sent.
///
/// Source: raft-rs #234; etcd #12704; etcd-raft #99; hashicorp/raft `raft.go` checks no term.
#[test]
fn a_late_transfer_request_deposes_nobody() {
    let mut cluster = three();
    transfer(&mut cluster, TWO).unwrap();
    let mut late = None;
    run_without(&mut cluster, TIMEOUT + HEARTBEAT, |sent| {
        if is_word(&sent.2) {
            late.get_or_insert_with(|| sent.clone());
        }
        is_word(&sent.2)
    });
    assert_eq!(
        (cluster.leaders(), told(&mut cluster, 1, is_failed)),
        (vec![1], 1)
    );
    let term = cluster.raft(1).term();
    // The leader, the term and the log match. The request is only too late.
    cluster.deliver(late.expect("the successor is told"));
    cluster.settle();
    assert_eq!((cluster.leaders(), cluster.raft(1).term()), (vec![1], term));
    let now = cluster.now;
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    // A recent request from another term does not count.
    let Message::TimeoutNow(word) = word_to_stand(&mut cluster, 1, 2) else {
        unreachable!("it is a word to stand")
    };
    for other in [term.0 - 1, term.0 + 1] {
        let term = quorate_raft_core::Term(other);
        answer(
            &mut cluster,
            1,
            2,
            Message::TimeoutNow(TimeoutNow { term, ..word }),
        );
        assert_eq!(cluster.raft(2).role(), Role::Follower);
    }
    answer(&mut cluster, 1, 2, Message::TimeoutNow(word));
    assert_eq!(cluster.raft(2).role(), Role::Candidate);
}

/// A successor that is behind first catches up, and new proposals do not delay it.
///
/// Source: hashicorp/raft 62eaa1c (#581); etcd-raft `raft.go`.
#[test]
fn a_successor_that_is_behind_catches_up_first() {
    let mut cluster = three();
    cluster.isolate(2);
    cluster.propose(1, "a");
    cluster.settle();
    cluster.heal();
    transfer(&mut cluster, TWO).unwrap();
    let now = cluster.now;
    let refused = cluster.raft(1).propose("b".into(), now);
    assert!(matches!(
        refused,
        Err(ProposeError::Transferring { to: TWO, .. })
    ));
    cluster.run(HEARTBEAT * 3);
    assert_eq!(cluster.leaders(), [2]);
    assert_eq!(cluster.applied(2), ["a"]);
}

/// A transfer to a member that is removed or demoted in the meantime ends at once.
///
/// Source: etcd-raft 8b0d0e9.
#[test]
fn a_successor_that_leaves_ends_the_transfer() {
    for is_demoted in [false, true] {
        let mut cluster = three();
        // 2 is a voter only until a pending joint change is committed.
        cluster.isolate(2);
        cluster.isolate(3);
        let change = cluster.change(1, |change| {
            let change = if is_demoted {
                change.learner(TWO)
            } else {
                change.remove(TWO)
            };
            change.through(Transition::Joint)
        });
        change.unwrap();
        transfer(&mut cluster, TWO).unwrap();
        assert_eq!(cluster.raft(1).transferring(), Some(TWO));
        let refused = cluster.change(1, |change| change.remove(NodeId(3)));
        assert!(refused.is_err(), "one thing at a time");
        // 3 commits the change, which removes 2.
        cluster.heal();
        cluster.isolate(2);
        let start = cluster.now;
        cluster.run(HEARTBEAT * 4);
        assert!(cluster.now.since(start) < TIMEOUT, "no time runs out");
        assert!(!cluster.raft(1).membership().is_voter(TWO));
        assert_eq!(cluster.raft(1).transferring(), None);
        assert_eq!(
            (cluster.leaders(), told(&mut cluster, 1, is_failed)),
            (vec![1], 1)
        );
        cluster.propose(1, "a");
        cluster.run(HEARTBEAT);
        assert_eq!(cluster.applied(3), ["a"]);
        let again = transfer(&mut cluster, TWO);
        assert_eq!(again, Err(TransferError::CanNotLead { to: TWO }));
    }
}
