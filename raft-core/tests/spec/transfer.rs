//! Leadership transfers, and elections on request.

use std::time::Duration;

use crate::common::{Cluster, HEARTBEAT, TIMEOUT};
use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Index, Message, ReadError, Role, TransferError};
use quorate_test_kit::seeds;

const TWO: NodeId = NodeId(2);

fn three() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster
}

fn transfer(cluster: &mut Cluster, to: NodeId) -> Result<(), TransferError> {
    let now = cluster.now;
    let started = cluster.raft(1).transfer_leadership(to, now);
    cluster.drain(1);
    started
}

fn failed(cluster: &mut Cluster) -> usize {
    let events = &cluster.node(1).events;
    let failed = |event: &&Event| matches!(event, Event::TransferFailed { .. });
    events.iter().filter(failed).count()
}

/// Removes the transfer request from the network.
fn intercept(cluster: &mut Cluster) -> (u64, u64, Message) {
    let mut kept = None;
    cluster.drain_all();
    while let Some(next) = cluster.network.pop_front() {
        if matches!(next.2, Message::TimeoutNow(_)) {
            kept = Some(next);
        } else {
            cluster.deliver(next);
        }
    }
    kept.expect("the successor is told")
}

#[test]
fn the_successor_leads_at_once() {
    let mut cluster = three();
    let term = cluster.raft(1).term();
    transfer(&mut cluster, TWO).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [2]);
    assert_eq!(cluster.raft(2).term(), term.next());
    assert_eq!(cluster.raft(1).leader(), Some(TWO));
    assert_eq!(failed(&mut cluster), 0);
    cluster.propose(2, "a");
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(1), ["a"]);
}

#[test]
fn transfers_to_members_that_cannot_lead_are_refused() {
    let mut cluster = three();
    assert_eq!(
        transfer(&mut cluster, NodeId(1)),
        Err(TransferError::LeadsAlready)
    );
    let to = NodeId(9);
    assert_eq!(
        transfer(&mut cluster, to),
        Err(TransferError::CanNotLead { to })
    );
    cluster.isolate(2);
    transfer(&mut cluster, TWO).unwrap();
    let to = TWO;
    assert_eq!(
        transfer(&mut cluster, NodeId(3)),
        Err(TransferError::Transferring { to })
    );
    let now = cluster.now;
    let leader = Some(NodeId(1));
    assert_eq!(
        cluster.raft(3).transfer_leadership(TWO, now),
        Err(TransferError::NotLeader { leader })
    );
}

#[test]
fn a_transfer_to_an_unreachable_member_times_out() {
    let mut cluster = three();
    cluster.isolate(2);
    transfer(&mut cluster, TWO).unwrap();
    assert_eq!(cluster.raft(1).status().transferring, Some(TWO));
    cluster.run(TIMEOUT + HEARTBEAT);
    assert_eq!(
        (cluster.raft(1).role(), failed(&mut cluster)),
        (Role::Leader, 1)
    );
    cluster.propose(1, "a");
    cluster.run(HEARTBEAT);
    assert_eq!(cluster.applied(1), ["a"]);
    // It is known to be silent by now, so writes do not stop for it again.
    let silent = Err(TransferError::Silent { to: TWO });
    assert_eq!(transfer(&mut cluster, TWO), silent);
    cluster.heal();
    cluster.run(TIMEOUT);
    transfer(&mut cluster, TWO).unwrap();
}

/// The request is valid only for the log and the leader that it names.
#[test]
fn a_transfer_request_is_valid_for_one_log_and_one_term() {
    let mut cluster = three();
    transfer(&mut cluster, TWO).unwrap();
    let (from, to, message) = intercept(&mut cluster);
    let Message::TimeoutNow(word) = message else {
        unreachable!()
    };
    let mut other_log = word;
    other_log.last.index = Index(99);
    let mut other_term = word;
    other_term.term = word.term.next();
    let mut other_mark = word;
    other_mark.mark ^= 1;
    for wrong in [other_log, other_term, other_mark] {
        let dropped = cluster.raft(2).status().dropped_messages;
        cluster.deliver((from, to, Message::TimeoutNow(wrong)));
        assert_eq!(cluster.raft(2).role(), Role::Follower);
        assert_eq!(cluster.raft(2).status().dropped_messages, dropped + 1);
    }
    cluster.deliver((3, to, Message::TimeoutNow(word)));
    assert_eq!(cluster.raft(2).role(), Role::Follower);
    cluster.deliver((from, to, Message::TimeoutNow(word)));
    assert_eq!(cluster.raft(2).role(), Role::Candidate);
}

/// A read on a permit is correct: nobody else leads before the permit expires.
#[test]
fn the_successor_is_told_after_all_permits_have_expired() {
    let mut cluster = three();
    cluster.run(HEARTBEAT * 2);
    let now = cluster.now;
    let until = cluster.lease(1);
    transfer(&mut cluster, TWO).unwrap();
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    let mut waited = Duration::ZERO;
    while cluster.leaders() == [1] {
        cluster.run(HEARTBEAT / 4);
        waited += HEARTBEAT / 4;
        let now = cluster.now;
        let is_taken = cluster.raft(1).propose("a".into(), now).is_ok();
        assert!(is_taken || now >= until);
        assert!(waited < TIMEOUT * 2, "it is handed over");
    }
    assert!(cluster.now >= until, "{} before {}", cluster.now, until);
}

#[test]
fn a_campaign_does_not_disturb_a_working_leader() {
    let mut cluster = three();
    let now = cluster.now;
    let term = cluster.raft(1).term();
    cluster.raft(2).campaign(now).unwrap();
    cluster.settle();
    assert_eq!((cluster.leaders(), cluster.raft(1).term()), (vec![1], term));
    assert_eq!(
        cluster.raft(1).campaign(now),
        Err(TransferError::LeadsAlready)
    );
    cluster.crash(1);
    cluster.pass(TIMEOUT * 2);
    let now = cluster.now;
    cluster.raft(2).campaign(now).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [2]);
}

/// Its own vote would complete a majority while a lease is valid.
#[test]
fn a_campaign_waits_while_a_leader_may_hold_a_lease() {
    let mut cluster = three();
    cluster.isolate(3);
    cluster.run(TIMEOUT);
    // 3 has not heard from a leader for long. 2 has just made a promise to 1.
    cluster.lease(1);
    cluster.heal();
    cluster.isolate(1);
    let now = cluster.now;
    cluster.raft(2).campaign(now).unwrap();
    cluster.settle();
    assert!(cluster.raft(1).lease_read(now).is_ok());
    assert_eq!(cluster.leaders(), [1]);
    cluster.pass(TIMEOUT);
    let now = cluster.now;
    assert_eq!(
        cluster.raft(1).lease_read(now).err(),
        Some(ReadError::NoLease)
    );
    cluster.tick(2);
    cluster.settle();
    assert_eq!(cluster.raft(2).role(), Role::Leader);
}

#[test]
fn a_stopped_leader_can_be_forgotten_without_a_promise() {
    for has_lease in [false, true] {
        let mut cluster = Cluster::new(3);
        cluster.elect(1);
        cluster.run(HEARTBEAT * 2);
        if has_lease {
            cluster.lease(1);
        }
        let now = cluster.now;
        cluster.crash(1);
        for id in [2, 3] {
            assert_eq!(cluster.raft(id).forget_leader(now), !has_lease);
        }
        cluster.raft(2).campaign(now).unwrap();
        cluster.settle();
        assert_eq!(cluster.leaders() == [2], !has_lease);
    }
}

/// It has given no permit, so it need not wait.
#[test]
fn a_former_leader_without_permits_votes_once_its_successor_is_forgotten() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT * 2);
    transfer(&mut cluster, TWO).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [2]);
    cluster.crash(2);
    let now = cluster.now;
    for id in [1, 3] {
        assert!(cluster.raft(id).forget_leader(now));
    }
    cluster.raft(3).campaign(now).unwrap();
    cluster.settle();
    assert_eq!(cluster.leaders(), [3]);
}

#[test]
fn a_member_with_an_election_delay_leads_only_if_no_other_can() {
    for seed in seeds(0..20) {
        let mut cluster = Cluster::new(3);
        cluster.pass(Duration::from_millis(seed));
        for id in [1, 2] {
            cluster.config.election_delay = TIMEOUT * 3;
            cluster.boot(id, crate::common::Disk::default());
        }
        cluster.run(TIMEOUT * 3);
        assert_eq!(cluster.leaders(), [3]);
        cluster.crash(3);
        cluster.run(TIMEOUT * 12);
        assert_eq!(cluster.leaders().len(), 1);
    }
}
