//! What happens between several nodes.

use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;

use super::{ALL, Cluster, KEY, LATER};
use crate::{Abandoned, Ballot, Body, Cell, Change, Expected, Outcome, Read, Ticket, Version};

fn proposals(cluster: &Cluster) -> Vec<(Ballot, Change)> {
    let messages = cluster.network.iter().map(|(.., message)| message);
    let proposals = messages.filter_map(|message| match &message.body {
        Body::Accept { change, .. } => Some((message.ballot, change.clone())),
        _ => None,
    });
    proposals.collect()
}

/// Begins a write, until the node has sent its proposal.
pub(super) fn propose(cluster: &mut Cluster, id: u64, value: &'static str) -> Ticket {
    let ticket = cluster.swap(id, Expected::Any, value);
    while proposals(cluster).is_empty() {
        let (from, to, message) = cluster.network.remove(0);
        cluster.deliver(from, to, message);
    }
    ticket
}

/// gryadka repeats a cached ballot with another value if the first `Accept` was lost.
#[test]
fn a_ballot_is_used_for_one_value() {
    let mut cluster = Cluster::new(3);
    for value in ["a", "b"] {
        cluster.swap(1, Expected::Any, value);
        cluster.connect(ALL);
    }
    // The next write takes one round, but its messages are late.
    let lost = cluster.swap(1, Expected::Any, "lost");
    let late = proposals(&cluster);
    assert_eq!(late.len(), 2);
    assert_eq!(
        cluster.node(1).abandon(&KEY, lost),
        Some(Abandoned::Unknown)
    );
    let ticket = cluster.swap(1, Expected::Any, "c");
    assert!(
        proposals(&cluster)
            .iter()
            .all(|(ballot, change)| { *ballot != late[0].0 || *change == late[0].1 })
    );
    cluster.connect(ALL);
    assert!(matches!(
        cluster.outcome(1, ticket),
        Some(Outcome::Applied(_))
    ));
    assert_eq!(cluster.read(2).unwrap(), "c");
}

/// phxpaxos #145.
#[test]
fn a_node_does_not_repeat_its_ballots_after_a_restart() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "a");
    let before = cluster.network[0].2.ballot;
    cluster.crash(1);
    cluster.network.clear();
    cluster.swap(1, Expected::Any, "b");
    assert_ne!(cluster.network[0].2.ballot, before);
}

/// MyPaxos #18, and PaxosLease implementations that count messages.
#[test]
fn only_answers_of_different_members_to_this_ballot_count() {
    let mut cluster = Cluster::new(5);
    cluster.swap(1, Expected::Any, "a");
    cluster.connect(&[1, 2]);
    let question = cluster
        .network
        .iter()
        .find(|(_, to, _)| *to == 3)
        .unwrap()
        .2
        .clone();
    let mut promise = question.clone();
    promise.body = Body::Promise(Change::default());
    // Node 2 has answered already.
    cluster.deliver(2, 1, promise.clone());
    promise.ballot.round -= 1;
    cluster.deliver(3, 1, promise.clone());
    assert!(proposals(&cluster).is_empty());
    promise.ballot = question.ballot;
    cluster.deliver(3, 1, promise);
    assert!(!proposals(&cluster).is_empty());
}

/// peterbourgon/caspaxos PR #6: without the higher ballot, a proposer never catches up.
#[test]
fn the_round_after_a_refusal_is_high_enough() {
    let mut cluster = Cluster::new(3);
    for _ in 0..10 {
        cluster.swap(1, Expected::Any, "a");
        cluster.connect(&[1, 2]);
    }
    cluster.network.clear();
    let ticket = cluster.swap(3, Expected::Any, "b");
    cluster.connect(ALL);
    cluster.pass(Duration::from_millis(1));
    cluster.connect(ALL);
    assert!(matches!(
        cluster.outcome(3, ticket),
        Some(Outcome::Applied(_))
    ));
}

/// Scylla PR #25602: some accept, some refuse, and the operation runs twice.
#[test]
fn a_change_that_another_node_has_finished_does_not_happen_again() {
    // Node 1 does not hear that node 2 has accepted its change, and node 3 finishes it.
    let mut cluster = Cluster::new(3);
    let ticket = propose(&mut cluster, 1, "a");
    let at = cluster
        .network
        .iter()
        .position(|(_, to, _)| *to == 2)
        .unwrap();
    let (from, to, message) = cluster.network.remove(at);
    cluster.deliver(from, to, message);
    cluster.network.clear();
    cluster.load(3, Read::Settled);
    cluster.connect(&[2, 3]);
    for _ in 0..3 {
        cluster.pass(LATER);
        cluster.connect(ALL);
    }
    assert_eq!(
        cluster.outcome(1, ticket),
        Some(&Outcome::Applied(Version(1)))
    );
}

/// Another node has finished the deletion in the same round, and removed the key. A third one has
/// settled the missing key since.
#[test]
fn a_deletion_that_left_no_trace_is_unknown() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "a");
    cluster.connect(ALL);
    let now = cluster.now;
    let expected = Expected::Version(Version(1));
    let ticket = cluster.node(1).delete(KEY, expected, now).unwrap();
    cluster.drain();
    while proposals(&cluster).is_empty() {
        let at = cluster
            .network
            .iter()
            .position(|(from, to, _)| from + to == 4);
        let (from, to, message) = cluster.network.remove(at.unwrap());
        cluster.deliver(from, to, message);
    }
    let at = cluster.network.iter().position(|(_, to, _)| *to == 3);
    let (from, to, message) = cluster.network.remove(at.unwrap());
    cluster.deliver(from, to, message);
    // Node 3 has accepted the deletion, but node 1 does not hear of it.
    assert_eq!(cluster.outcome(1, ticket), None);
    cluster.network.clear();
    cluster.load(2, Read::Settled);
    cluster.connect(ALL);
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
    cluster.load(3, Read::Settled);
    cluster.connect(&[2, 3]);
    cluster.network.clear();
    for _ in 0..3 {
        cluster.pass(LATER);
        cluster.connect(&[1, 2]);
    }
    assert_eq!(cluster.outcome(1, ticket), Some(&Outcome::Unknown));
}

/// CASSANDRA-9328: a timeout that was reported as "not applied".
#[test]
fn an_abandoned_write_is_unknown_once_it_was_proposed() {
    let mut cluster = Cluster::new(3);
    let ticket = cluster.swap(1, Expected::Any, "a");
    assert_eq!(
        cluster.node(1).abandon(&KEY, ticket),
        Some(Abandoned::NotDone)
    );
    let ticket = propose(&mut cluster, 1, "b");
    assert_eq!(
        cluster.node(1).abandon(&KEY, ticket),
        Some(Abandoned::Unknown)
    );
}

/// Scylla #6299, CASSANDRA-12126: a read that misses an unfinished write, and a later one that
/// completes it.
#[test]
fn no_older_write_appears_after_a_settled_read() {
    let mut cluster = Cluster::new(3);
    // Only node 1 accepts it.
    propose(&mut cluster, 1, "a");
    let late = core::mem::take(&mut cluster.network);
    let ticket = cluster.load(3, Read::Settled);
    cluster.connect(&[2, 3]);
    assert_eq!(cluster.outcome(3, ticket), Some(&Outcome::Found(None)));
    cluster.network.extend(late);
    cluster.connect(&[1, 2]);
    assert_eq!(cluster.read(2), None);
}

/// Cassandra's competitors finish a change again and again.
#[test]
fn a_change_that_is_proposed_again_happens_once() {
    let mut cluster = Cluster::new(3);
    let ticket = cluster.swap(1, Expected::Any, "a");
    cluster.connect(ALL);
    let applied = cluster.outcome(1, ticket).cloned();
    let Some(Outcome::Applied(version)) = applied else {
        panic!("{applied:?}");
    };
    for node in [2, 3] {
        let ticket = cluster.load(node, Read::Settled);
        assert!(!cluster.network.is_empty(), "it writes");
        cluster.connect(ALL);
        let value = "a".into();
        let found = Outcome::Found(Some(Cell { version, value }));
        assert_eq!(cluster.outcome(node, ticket), Some(&found));
    }
}

#[test]
fn a_read_does_not_take_the_highest_of_unequal_answers() {
    let mut cluster = Cluster::new(3);
    propose(&mut cluster, 1, "a");
    cluster.network.clear();
    let ticket = cluster.load(2, Read::Newest);
    cluster.connect(&[1, 2]);
    assert_eq!(
        cluster.outcome(2, ticket),
        None,
        "node 1 alone has accepted it"
    );
    cluster.pass(Duration::from_millis(1));
    cluster.connect(&[1, 2]);
    assert!(matches!(
        cluster.outcome(2, ticket),
        Some(Outcome::Found(Some(_)))
    ));
    cluster.network.clear();
    assert_eq!(
        cluster.read(3).unwrap(),
        "a",
        "the read has completed the write"
    );
}

/// ceph/ceph PR #1478: a node that answered reads from its own copy, while the others went on.
#[test]
fn a_node_alone_answers_no_read() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "old");
    cluster.connect(ALL);
    let ticket = cluster.swap(2, Expected::Any, "new");
    cluster.connect(&[2, 3]);
    let outcome = cluster.outcome(2, ticket);
    assert!(matches!(outcome, Some(Outcome::Applied(_))), "{outcome:?}");
    cluster.network.clear();
    let ticket = cluster.load(1, Read::Newest);
    cluster.pass(LATER);
    assert_eq!(cluster.outcome(1, ticket), None);
    cluster.connect(ALL);
    assert_eq!(cluster.read(1).unwrap(), "new");
}

#[test]
fn the_next_ballot_needs_a_quorum() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "a");
    cluster.connect(ALL);
    let ticket = propose(&mut cluster, 1, "b");
    cluster.node(1).abandon(&KEY, ticket);
    cluster.network.clear();
    cluster.swap(1, Expected::Any, "c");
    assert!(
        proposals(&cluster).is_empty(),
        "nobody else has promised anything"
    );
}

/// Two nodes that write at the same time, with every delay between them.
#[test]
fn writers_do_not_interrupt_each_other_for_ever() {
    for delay in 1..20 {
        let mut cluster = Cluster::new(3);
        let mut tickets = Vec::new();
        for node in [1, 2] {
            tickets.extend((0..5).map(|_| (node, cluster.swap(node, Expected::Any, "a"))));
        }
        for _ in 0..1_000 {
            cluster.pass(Duration::from_millis(delay));
            for (from, to, message) in core::mem::take(&mut cluster.network) {
                cluster.deliver(from, to, message);
            }
        }
        for (node, ticket) in tickets {
            let outcome = cluster.outcome(node, ticket);
            assert!(
                matches!(outcome, Some(Outcome::Applied(_) | Outcome::Unknown)),
                "{outcome:?}"
            );
        }
    }
}

/// Scylla #16261.
#[test]
fn an_operation_ends_by_its_caller_alone() {
    let mut cluster = Cluster::new(3);
    let ticket = cluster.swap(1, Expected::Any, "a");
    for _ in 0..10_000 {
        cluster.network.clear();
        cluster.pass(LATER);
    }
    assert_eq!(cluster.outcome(1, ticket), None);
    cluster.connect(ALL);
    assert_eq!(
        cluster.outcome(1, ticket),
        Some(&Outcome::Applied(Version(1)))
    );
    assert_eq!(cluster.read(2), Some(Bytes::from("a")));
}
