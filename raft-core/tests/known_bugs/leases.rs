//! Lease reads: how long a lease lasts, what it relies on, and what ends it.

use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Message, ReadError, Role, Term};

use super::kit::{answer, at, request, run_without, settle_without, three};
use crate::common::{Cluster, HEARTBEAT, TIMEOUT};

/// A cluster whose leader 1 has just received promises, and has given no permit yet.
fn leased() -> Cluster {
    let mut cluster = three();
    cluster.pass(HEARTBEAT);
    let now = cluster.now;
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    cluster.tick(1);
    cluster.settle();
    cluster
}

/// A lease starts when its request was sent, not when the leader last checked its quorum. It
/// ends before the others elect another leader.
///
/// Source: etcd-raft #166; sofa-jraft #34.
#[test]
fn the_lease_counts_from_the_sending_of_the_answered_request() {
    let mut cluster = three();
    cluster.pass(HEARTBEAT);
    let sent_at = cluster.now;
    cluster.raft(1).lease_read(sent_at).unwrap_err();
    cluster.tick(1);
    // The answers take almost as long as the lease lasts.
    cluster.pass(TIMEOUT - HEARTBEAT * 2);
    cluster.settle();
    let now = cluster.now;
    assert!(cluster.raft(1).lease_read(now).unwrap().until < sent_at + TIMEOUT);
    let after = sent_at + TIMEOUT;
    assert_eq!(cluster.raft(1).lease_read(after), Err(ReadError::NoLease));

    // Whenever the leader is cut off between two quorum checks, its lease ends before another node
    // leads.
    for steps in 0..24_u32 {
        let mut cluster = leased();
        cluster.run(HEARTBEAT / 2 * steps);
        cluster.lease(1);
        cluster.isolate(1);
        for _ in 0..TIMEOUT.as_millis() * 3 / 25 {
            cluster.run(HEARTBEAT / 4);
            let others = cluster.leaders().iter().any(|&id| id != 1);
            let now = cluster.now;
            let is_leased = cluster.raft(1).lease_read(now).is_ok();
            assert!(!(others && is_leased), "{steps}: two may be read from");
        }
        let [leader] = cluster.leaders()[..] else {
            panic!("leaders: {:?}", cluster.leaders())
        };
        assert_ne!(leader, 1);
    }
}

/// A restarted follower still does not vote while a leader may hold a lease that relies on
/// it.
///
/// Source: tikv #15035; braft #276.
#[test]
fn a_restarted_follower_gives_no_vote_at_once() {
    let mut cluster = leased();
    let now = cluster.now;
    assert!(cluster.raft(1).lease_read(now).is_ok());
    cluster.crash(3);
    cluster.restart(3);
    let next = cluster.raft(1).term().0 + 1;
    let request = request(next, at(99, 99));
    let is_granted = |replies: Vec<Message>| {
        replies.iter().any(|reply| match reply {
            Message::VoteReply(reply) | Message::PreVoteReply(reply) => reply.granted,
            _ => false,
        })
    };
    for message in [Message::Vote(request), Message::PreVote(request)] {
        assert!(!is_granted(answer(&mut cluster, 2, 3, message)));
    }
    cluster.pass(TIMEOUT);
    assert!(is_granted(answer(
        &mut cluster,
        2,
        3,
        Message::Vote(request)
    )));
    // The leader can have leases although this member has none. A new cluster has not given any.
    for (leases, has_log) in [(false, true), (true, false)] {
        let mut cluster = Cluster::with(3, |config| config.leases = leases);
        if has_log {
            cluster.elect(1);
            cluster.crash(3);
            cluster.restart(3);
        }
        let replies = answer(&mut cluster, 2, 3, Message::Vote(request));
        assert_eq!(is_granted(replies), !has_log);
    }
}

/// A permit contains its end on the reader's clock, and nobody else leads before. So a leader
/// that was paused can see that the permit has expired.
///
/// Source: tikv #964 and #1301.
#[test]
fn a_permit_runs_out_before_another_leads() {
    let mut cluster = leased();
    let now = cluster.now;
    let permit = cluster.raft(1).lease_read(now).unwrap();
    // The leader is paused: it gets no calls.
    cluster.isolate(1);
    while cluster.leaders() == [1] {
        cluster.pass(HEARTBEAT / 4);
        for id in [2, 3] {
            cluster.tick(id);
        }
        cluster.settle();
        assert!(cluster.now < permit.until + TIMEOUT * 12, "another leads");
    }
    assert!(cluster.now >= permit.until);
    // It continues, and passes the current time.
    let now = cluster.now;
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    // A clock that then goes back does not renew the lease.
    cluster.raft(1).handle_timeout(now);
    let earlier = permit.until.saturating_sub(HEARTBEAT);
    assert!(cluster.raft(1).lease_read(earlier).is_err());
}

/// There are no lease reads during a leadership transfer, because the successor does not wait
/// for a timeout. Reads with earlier permits are correct.
///
/// Source: openraft 1ef3e574 (#1747).
#[test]
fn no_lease_reads_while_the_leadership_changes_hands() {
    let mut cluster = leased();
    let now = cluster.now;
    let permit = cluster.raft(1).lease_read(now).unwrap();
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    let mut first_word = None;
    while cluster.leaders() == [1] {
        cluster.pass(HEARTBEAT / 4);
        for id in cluster.ids() {
            cluster.tick(id);
        }
        let now = cluster.now;
        settle_without(&mut cluster, |(_, _, message)| {
            if matches!(message, Message::TimeoutNow(_)) {
                first_word.get_or_insert(now);
            }
            false
        });
        assert_eq!(cluster.raft(1).lease_read(now).ok(), None);
        assert!(now < permit.until + TIMEOUT, "it is handed over");
    }
    assert!(first_word.is_some_and(|at| at >= permit.until));
    assert_eq!(cluster.leaders(), [2]);
    // If no permit was given, nothing waits.
    let mut cluster = leased();
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [2]);
    // After a failed transfer there are no leases either, because the request to the successor may
    // arrive late.
    let mut cluster = leased();
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    run_without(&mut cluster, TIMEOUT * 2, |(_, _, message)| {
        matches!(message, Message::TimeoutNow(_))
    });
    let failed = |event: &Event| matches!(event, Event::TransferFailed { .. });
    assert_eq!(super::kit::told(&mut cluster, 1, failed), 1);
    assert_eq!(
        (cluster.leaders(), cluster.raft(1).term()),
        (vec![1], Term(1))
    );
    let now = cluster.now;
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
}
