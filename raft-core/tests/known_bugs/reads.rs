//! Reads, and answers that must not confirm them.

use quorate_clocks::NodeId;
use quorate_raft_core::{Index, Message, ReadError, ReadReply, Role, Term};

use super::kit::{Sent, answer, end_of_read, join, settle_without, sync_all, three, until_leading};
use crate::common::{Cluster, HEARTBEAT, TIMEOUT, disk};

/// Only current members confirm reads. A removed member does not count, and a single
/// remaining member is enough.
///
/// Source: etcd-raft `raft.go` does not look again; raft-rs `raft.rs` does.
#[test]
fn only_current_members_confirm_reads() {
    let mut cluster = three();
    // 3 is removed, but still answers.
    cluster.cut = vec![(2, 1)];
    cluster
        .change(1, |change| change.remove(NodeId(3)))
        .unwrap();
    let now = cluster.now;
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.settle();
    assert_eq!(cluster.raft(1).status().peers[1].id, NodeId(3));
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    cluster.heal();
    cluster.run(HEARTBEAT * 2);
    assert!(matches!(
        end_of_read(&mut cluster, 1, ticket),
        Some(Some(_))
    ));
    // The only other member does not answer, and is removed while a read waits.
    cluster.isolate(2);
    let now = cluster.now;
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.settle();
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    cluster
        .change(1, |change| change.remove(NodeId(2)))
        .unwrap();
    cluster.settle();
    assert!(matches!(
        end_of_read(&mut cluster, 1, ticket),
        Some(Some(_))
    ));
}

/// A read is confirmed only after the leader has committed an entry of its term.
///
/// Source: etcd #7331; etcd-raft f9382a4 and 3189a66; raft-rs #1634; redisraft #316.
#[test]
fn a_new_leader_does_not_read_before_its_first_commit() {
    let mut cluster = Cluster::new(3);
    for id in 1..=3 {
        cluster.boot(id, disk(4, &[4, 4]));
    }
    until_leading(&mut cluster, 1);
    let now = cluster.now;
    let ticket = cluster.raft(1).read(now).unwrap();
    // Heartbeats are answered, but appends are not.
    settle_without(&mut cluster, |(_, _, message)| {
        matches!(message, Message::Append(_))
    });
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    // The same holds for a read of another member.
    let asked = cluster.raft(3).read_anywhere(now).unwrap();
    cluster.settle();
    assert_eq!(end_of_read(&mut cluster, 3, asked), None);
    cluster.run(HEARTBEAT * 4);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), Some(Some(Index(3))));
    assert_eq!(end_of_read(&mut cluster, 3, asked), Some(Some(Index(3))));
}

/// Delivers everything except answers to heartbeats, which it returns.
fn hold_answers(cluster: &mut Cluster) -> Vec<Sent> {
    let mut held = Vec::new();
    settle_without(cluster, |sent| {
        let is_answer = matches!(sent.2, Message::HeartbeatReply(_));
        if is_answer {
            held.push(sent.clone());
        }
        is_answer
    });
    held
}

/// A duplicated read and late answers to its first round confirm nothing on a leader that was
/// replaced.
///
/// Source: etcd #20418; etcd-raft #397 (9b9d6ee); antfly #599.
#[test]
fn delayed_answers_do_not_confirm_a_read_that_is_asked_for_again() {
    let mut cluster = three();
    let now = cluster.now;
    let old = cluster.raft(3).read_anywhere(now).unwrap();
    cluster.drain(3);
    let asked = cluster.network.pop_back().unwrap();
    assert!(matches!(asked.2, Message::ReadRequest(_)));
    // The leader sends a round for it. The answers are slow.
    cluster.deliver(asked.clone());
    let answers = hold_answers(&mut cluster);
    assert_eq!(answers.len(), 2);
    // Another leader is elected and commits. The first one does not know.
    cluster.isolate(1);
    cluster.elect(2);
    let written = cluster.propose(2, "new").index;
    cluster.settle();
    assert!(cluster.raft(2).commit() >= written);
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    // The same request arrives again, then a local read, then the answers.
    cluster.heal();
    cluster.deliver(asked);
    let now = cluster.now;
    let new = cluster.raft(1).read(now).unwrap();
    let mut replies = Vec::new();
    for late in answers.clone().into_iter().chain(answers) {
        for reply in answer(&mut cluster, late.0, late.1, late.2) {
            if let Message::ReadReply(reply) = reply {
                replies.push(reply);
            }
        }
    }
    // One answer, to the first request.
    assert_eq!(replies.len(), 1, "{replies:?}");
    assert_eq!(end_of_read(&mut cluster, 1, new), None);
    // The reader ignores it, because it follows another leader.
    assert_eq!(end_of_read(&mut cluster, 3, old), Some(None));
    answer(&mut cluster, 1, 3, Message::ReadReply(replies[0]));
    assert_eq!(end_of_read(&mut cluster, 3, old), Some(None));
    cluster.run(HEARTBEAT * 2);
    assert_eq!(end_of_read(&mut cluster, 1, new), Some(None));
}

/// Answers to a round that was sent before a read do not confirm it, for example after the
/// leader was paused.
///
/// Source: hashicorp/raft `VerifyLeader`; consul #603.
#[test]
fn an_answer_to_an_earlier_round_does_not_confirm_a_read() {
    let mut cluster = three();
    cluster.pass(HEARTBEAT);
    cluster.tick(1);
    let answers = hold_answers(&mut cluster);
    assert_eq!(answers.len(), 2);
    // Meanwhile another node leads and commits.
    cluster.isolate(1);
    cluster.elect(2);
    cluster.propose(2, "new");
    cluster.settle();
    // The leader continues, accepts a read, and finds the old answers.
    let now = cluster.now;
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.drain(1);
    cluster.heal();
    for (from, to, message) in answers.clone().into_iter().chain(answers) {
        answer(&mut cluster, from, to, message);
    }
    assert_eq!(cluster.raft(1).role(), Role::Leader);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    cluster.run(HEARTBEAT * 2);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), Some(None));
}

/// Answers of members without a vote confirm no read, extend no lease and keep no leader.
///
/// Source: hashicorp/raft `VerifyLeader`, and #308 for its lease.
#[test]
fn members_without_a_vote_confirm_nothing() {
    let mut cluster = three();
    let learners = [4, 5, 6].map(NodeId);
    for id in 4..=6 {
        join(&mut cluster, id);
    }
    cluster
        .change(1, |change| {
            learners
                .into_iter()
                .fold(change, |change, id| change.learner(id))
        })
        .unwrap();
    cluster.run(HEARTBEAT * 3);
    let now = cluster.now;
    let until = cluster.lease(1);
    cluster.crash(2);
    cluster.crash(3);
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.run(HEARTBEAT);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    let now = cluster.now;
    if let Ok(permit) = cluster.raft(1).lease_read(now) {
        assert_eq!(permit.until, until);
    }
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), Some(None));
}

/// Reads that share a request never get an answer from before one of them.
///
/// Source: tikv #7995 and #7971.
#[test]
fn a_read_never_shows_a_state_from_before_it() {
    let mut cluster = three();
    let now = cluster.now;
    // On the leader: one read before a write and one after it, confirmed by one round.
    let before = cluster.raft(1).read(now).unwrap();
    let written = cluster.propose(1, "a").index;
    settle_without(&mut cluster, |(_, _, message)| {
        matches!(message, Message::HeartbeatReply(_))
    });
    assert_eq!(cluster.raft(1).commit(), written);
    let after = cluster.raft(1).read(now).unwrap();
    cluster.settle();
    for ticket in [before, after] {
        assert!(end_of_read(&mut cluster, 1, ticket) >= Some(Some(written)));
    }
    // On a follower: a late answer to the first request does not answer the second.
    let before = cluster.raft(2).read_anywhere(now).unwrap();
    let mut late = None;
    settle_without(&mut cluster, |sent| {
        let is_answer = matches!(sent.2, Message::ReadReply(_));
        if is_answer {
            late = Some(sent.clone());
        }
        is_answer
    });
    let written = cluster.propose(1, "b").index;
    cluster.settle();
    let after = cluster.raft(2).read_anywhere(now).unwrap();
    cluster.drain(2);
    cluster.deliver(late.expect("it is answered"));
    assert!(matches!(
        end_of_read(&mut cluster, 2, before),
        Some(Some(_))
    ));
    assert_eq!(end_of_read(&mut cluster, 2, after), None);
    cluster.settle();
    assert!(end_of_read(&mut cluster, 2, after) >= Some(Some(written)));
}

/// A member that has become the leader ignores the answer to a request that it sent as a
/// follower.
///
/// Source: tikv #12300.
#[test]
fn an_answer_from_the_time_as_a_follower_is_ignored() {
    let mut cluster = three();
    let now = cluster.now;
    let old = cluster.raft(2).read_anywhere(now).unwrap();
    let mut late = None;
    settle_without(&mut cluster, |sent| {
        if let Message::ReadReply(reply) = sent.2 {
            late = Some(reply);
        }
        late.is_some()
    });
    let late = late.expect("it is answered");
    // The leadership is transferred without a timeout.
    let now = cluster.now;
    cluster.raft(1).transfer_leadership(NodeId(2), now).unwrap();
    settle_without(&mut cluster, |(_, _, message)| {
        matches!(message, Message::ReadReply(_))
    });
    assert_eq!(cluster.leaders(), [2]);
    assert_eq!(end_of_read(&mut cluster, 2, old), Some(None));
    // One of its own reads waits, with any number.
    cluster.isolate(2);
    let now = cluster.now;
    let own = cluster.raft(2).read(now).unwrap();
    cluster.drain(2);
    cluster.heal();
    let term = cluster.raft(2).term();
    for number in [late.number, late.number + 1, u64::MAX] {
        for term in [late.term, term] {
            let reply = ReadReply {
                term,
                number,
                ..late
            };
            answer(&mut cluster, 1, 2, Message::ReadReply(reply));
        }
    }
    assert_eq!(cluster.raft(2).role(), Role::Leader);
    assert_eq!(end_of_read(&mut cluster, 2, old), Some(None));
    assert_eq!(end_of_read(&mut cluster, 2, own), None);
}

/// A restarted node does not know what is committed, and serves no read until it does.
///
/// Source: openraft 97d92771, 681d04da and #1246.
#[test]
fn a_restarted_node_reads_nothing_older_than_its_log() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
    }
    cluster.settle();
    assert_eq!(cluster.applied(1).len(), 3);
    cluster.restart(1);
    assert_eq!(cluster.raft(1).commit(), Index(0));
    let now = cluster.now;
    assert!(cluster.raft(1).read_anywhere(now).is_err());
    cluster.sync_at_once = false;
    cluster.campaign(1);
    let now = cluster.now;
    cluster.node(1).sync(now);
    cluster.drain(1);
    // It leads, but its own entry is not durable yet.
    assert_eq!(
        (cluster.raft(1).role(), cluster.raft(1).term()),
        (Role::Leader, Term(2))
    );
    let ticket = cluster.raft(1).read(now).unwrap();
    cluster.drain(1);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), None);
    assert_eq!(cluster.raft(1).lease_read(now), Err(ReadError::NoLease));
    sync_all(&mut cluster, 1);
    assert_eq!(end_of_read(&mut cluster, 1, ticket), Some(Some(Index(5))));
    assert_eq!(cluster.applied(1), ["a", "b", "c"]);
    // The same holds for three nodes that all restart.
    let mut cluster = three();
    let written = cluster.propose(1, "a").index;
    cluster.settle();
    for id in 1..=3 {
        cluster.restart(id);
    }
    until_leading(&mut cluster, 3);
    let now = cluster.now;
    let ticket = cluster.raft(3).read(now).unwrap();
    cluster.run(HEARTBEAT);
    let end = end_of_read(&mut cluster, 3, ticket);
    assert!(end.flatten() > Some(written), "{end:?}");
}
