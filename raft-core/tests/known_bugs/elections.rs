//! Elections that must succeed, and elections that must not start.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{HardState, Membership, Message, Role, Term};

use super::kit::{answer, granted, join, three, word_to_stand};
use crate::common::{Cluster, Disk, HEARTBEAT, TIMEOUT, disk};

/// A granted pre-vote contains the requested term, whatever the voter's term is.
///
/// Source: etcd-raft d4471b2.
#[test]
fn a_pre_vote_is_granted_by_a_member_of_an_older_term() {
    let mut cluster = Cluster::new(3);
    cluster.boot(1, disk(3, &[3]));
    cluster.boot(2, disk(1, &[1]));
    cluster.crash(3);
    cluster.pass(TIMEOUT * 2);
    cluster.tick(1);
    let (from, to, message) = cluster.network.pop_front().unwrap();
    let replies = answer(&mut cluster, from, to, message);
    assert_eq!(replies, [Message::PreVoteReply(granted(4))]);
    cluster.elect(1);
    assert_eq!(cluster.raft(2).leader(), Some(NodeId(1)));
}

/// A refused pre-vote in an old term is answered, so that the candidate learns the newer
/// term.
///
/// Source: etcd-raft 3c7359d; raft-rs 3012d3c (#42); openraft d6a6d562 (#1796); redpanda #2071.
#[test]
fn a_refused_pre_vote_brings_the_newer_term() {
    let mut cluster = Cluster::new(3);
    cluster.boot(1, disk(1, &[1, 1, 1]));
    cluster.boot(3, disk(9, &[1]));
    cluster.crash(2);
    // 3 has the newer term and cannot win. 1 has the longer log, but an older term.
    cluster.campaign(3);
    assert_eq!(cluster.leaders(), [0_u64; 0]);
    cluster.campaign(1);
    assert_eq!(cluster.raft(1).term(), Term(9));
    cluster.elect(1);
    assert_eq!(cluster.raft(3).leader(), Some(NodeId(1)));
}

/// A member with a higher term that cannot win rejoins the cluster.
///
/// Source: etcd #5468; cockroach #131767 and #135089.
#[test]
fn a_member_stranded_in_a_newer_term_rejoins() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.propose(1, "a");
    cluster.settle();
    let mut stranded = cluster.node(3).disk.clone();
    stranded.hard_state = HardState {
        term: Term(20),
        vote: None,
    };
    cluster.boot(3, stranded);
    cluster.run(TIMEOUT * 8);
    let [leader] = cluster.leaders()[..] else {
        panic!("leaders: {:?}", cluster.leaders())
    };
    assert!(cluster.raft(leader).term() > Term(20));
    cluster.propose(leader, "b");
    cluster.settle();
    cluster.run(HEARTBEAT * 2);
    assert_eq!(cluster.applied(3), ["a", "b"]);
}

/// A node that stands again starts without votes and without a leader.
///
/// Source: etcd-raft 8edd37a and a0f9a7b; raft-rs #83 and #84.
#[test]
fn each_candidacy_starts_without_votes() {
    let mut cluster = Cluster::new(5);
    cluster.elect(5);
    let term = cluster.raft(1).term().0;
    cluster.crash(5);
    let yes = || Message::PreVoteReply(granted(term + 1));
    for voter in [2, 3, 4] {
        cluster.pass(TIMEOUT * 2);
        cluster.tick(1);
        assert_eq!(cluster.raft(1).leader(), None);
        answer(&mut cluster, voter, 1, yes());
        // One vote of each round is never three of five.
        assert_eq!(cluster.raft(1).role(), Role::PreCandidate);
    }
    // Candidates do not refuse each other because of a leader that is gone.
    for id in [2, 3, 4] {
        cluster.pass(TIMEOUT * 2);
        cluster.tick(id);
        cluster.network.clear();
    }
    cluster.elect(1);
}

/// An answer to an earlier pre-vote round does not count, and deposes nobody.
///
/// Source: openraft 511f33c7 (#1839).
#[test]
fn a_stale_pre_vote_is_not_counted() {
    let mut cluster = Cluster::new(3);
    cluster.boot(1, disk(4, &[4]));
    cluster.pass(TIMEOUT * 2);
    cluster.tick(1);
    answer(&mut cluster, 2, 1, Message::PreVoteReply(granted(4)));
    assert_eq!(cluster.raft(1).role(), Role::PreCandidate);
    // Once it leads, late answers do not start another election.
    cluster.tick(1);
    cluster.elect(1);
    let term = cluster.raft(1).term();
    for asked in [term.0, term.0 + 1] {
        for from in [2, 3] {
            let late = Message::PreVoteReply(granted(asked));
            answer(&mut cluster, from, 1, late);
        }
        assert_eq!(cluster.raft(1).role(), Role::Leader);
        assert_eq!(cluster.raft(1).term(), term);
    }
}

/// A member that believes that it is a learner votes when it is asked.
///
/// Source: etcd #10998; etcd-raft abb533c.
#[test]
fn a_learner_answers_for_a_vote() {
    let mut cluster = Cluster::new(3);
    cluster.config.founders = Membership::of_voters([2, 3].map(NodeId))
        .unwrap()
        .with_learners([NodeId(1)])
        .unwrap();
    for id in 1..=3 {
        cluster.boot(id, Disk::default());
    }
    cluster.elect(2);
    cluster.run(HEARTBEAT);
    cluster.cut = vec![(2, 1)];
    cluster.change(2, |change| change.voter(NodeId(1))).unwrap();
    cluster.run(HEARTBEAT);
    assert!(cluster.raft(1).membership().is_learner(NodeId(1)));
    cluster.crash(2);
    cluster.heal();
    cluster.elect(3);
    cluster.run(HEARTBEAT);
    assert!(cluster.raft(1).membership().is_voter(NodeId(1)));
}

/// Learners, witnesses and removed members never stand for election.
///
/// Source: etcd-raft db54973; raft-rs #165.
#[test]
fn a_member_that_cannot_lead_does_not_stand() {
    let mut cluster = three();
    for id in [4, 5, 6] {
        join(&mut cluster, id);
    }
    let learner = NodeId(4);
    let witness = NodeId(5);
    let gone = NodeId(6);
    cluster
        .change(1, |change| change.learner(learner).learner(gone))
        .unwrap();
    cluster.settle();
    cluster.change(1, |change| change.witness(witness)).unwrap();
    cluster.run(HEARTBEAT * 3);
    for id in [4, 5] {
        let now = cluster.now;
        let handed = cluster.raft(1).transfer_leadership(NodeId(id), now);
        assert!(handed.is_err());
        // They do not even stand when the leader asks them to, unlike another voter.
        let word = word_to_stand(&mut cluster, 1, id);
        answer(&mut cluster, 1, id, word);
    }
    let last_word = word_to_stand(&mut cluster, 1, 6);
    cluster.change(1, |change| change.remove(gone)).unwrap();
    cluster.run(HEARTBEAT * 3);
    assert!(!cluster.raft(6).membership().contains(gone));
    answer(&mut cluster, 1, 6, last_word);
    let term = cluster.raft(1).term();
    for id in [4, 5, 6] {
        let now = cluster.now;
        assert!(cluster.raft(id).campaign(now).is_err());
        cluster.isolate(id);
    }
    cluster.run(TIMEOUT * 6);
    for id in [4, 5, 6] {
        let raft = cluster.raft(id);
        assert_eq!((raft.role(), raft.term()), (Role::Follower, term), "n{id}");
    }
    cluster.heal();
    let word = word_to_stand(&mut cluster, 1, 2);
    answer(&mut cluster, 1, 2, word);
    assert_eq!(cluster.raft(2).role(), Role::Candidate);
}

/// The election timeout is random each time, so that split votes do not repeat.
///
/// Source: openraft #1838.
#[test]
fn each_election_timeout_is_random() {
    let mut cluster = Cluster::new(3);
    cluster.isolate(1);
    let mut spans = BTreeSet::new();
    for _ in 0..40 {
        let due = cluster.raft(1).poll_timeout().unwrap();
        let span = due.since(cluster.now);
        assert!((TIMEOUT..TIMEOUT * 2).contains(&span), "{span:?}");
        spans.insert(span);
        cluster.now = due;
        cluster.tick(1);
        assert_eq!(cluster.raft(1).role(), Role::PreCandidate);
    }
    assert!(spans.len() > 30, "{} different ones of 40", spans.len());
    // Two nodes stand at the same time, and each votes for itself. The next time they do not.
    let mut two = Cluster::new(2);
    two.pass(TIMEOUT * 2);
    two.tick(1);
    two.tick(2);
    two.settle();
    assert_eq!(two.leaders(), [0_u64; 0]);
    two.run(TIMEOUT * 8);
    assert_eq!(two.leaders().len(), 1);
}

/// Cuts all links except these.
fn connect(cluster: &mut Cluster, links: &[(u64, u64)]) {
    cluster.heal();
    let ids = cluster.ids();
    for &a in &ids {
        for &b in &ids {
            if !links.contains(&(a, b)) && !links.contains(&(b, a)) {
                cluster.cut.push((a, b));
            }
        }
    }
}

/// If some links are cut, a leader with a majority keeps leading. If the leader has no
/// majority, a node that has one is elected.
///
/// Source: the outage of Cloudflare's etcd (decentralizedthoughts, 2020-12-12); omnipaxos #1.
#[test]
fn a_partial_partition_leaves_a_leader_with_a_majority() {
    // 4 reaches only the leader, and 5 only a follower. Then a chain whose ends are not connected.
    for (size, links) in [
        (5, &[(1, 2), (1, 3), (2, 3), (2, 4), (3, 5)][..]),
        (3, &[(1, 2), (2, 3)][..]),
    ] {
        let mut cluster = Cluster::new(size);
        cluster.elect(2);
        connect(&mut cluster, links);
        let term = cluster.raft(2).term();
        cluster.run(TIMEOUT * 12);
        assert_eq!(cluster.leaders(), [2]);
        assert_eq!(cluster.raft(2).term(), term);
    }
    // The leader is at one end of a chain. It has a majority, and the other end does not disturb
    // it.
    let mut chain = Cluster::new(3);
    chain.elect(1);
    connect(&mut chain, &[(1, 2), (2, 3)]);
    let term = chain.raft(1).term();
    chain.run(TIMEOUT * 12);
    assert_eq!((chain.leaders(), chain.raft(1).term()), (vec![1], term));
    // Every node reaches 1, but the leader 2 reaches no other node.
    let mut star = Cluster::new(5);
    star.elect(2);
    connect(&mut star, &[(1, 2), (1, 3), (1, 4), (1, 5)]);
    star.run(TIMEOUT * 12);
    assert_eq!(star.leaders(), [1]);
    star.propose(1, "a");
    star.run(HEARTBEAT);
    assert_eq!(star.applied(5), ["a"]);
}
