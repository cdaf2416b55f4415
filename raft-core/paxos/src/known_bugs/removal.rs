//! What is left of deleted keys, and of promises for keys that nobody has written.

use alloc::format;
use core::time::Duration;

use bytes::Bytes;

use super::proposer::propose;
use super::{ALL, Cluster, KEY, LATER, ballot, change};
use crate::{Abandoned, Body, Expected, Message, Outcome, Read, Refused, Version};

/// CASPaxos §3.1.
#[test]
fn a_key_is_removed_once_all_members_know() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "a");
    cluster.connect(ALL);
    let ticket = cluster.delete(1);
    cluster.connect(&[1, 2]);
    assert!(matches!(
        cluster.outcome(1, ticket),
        Some(Outcome::Applied(_))
    ));
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 1));
    cluster.network.clear();
    assert_eq!(cluster.read(3), None);
    // Node 1 goes on by itself, also after a restart, and however long it takes.
    cluster.crash(1);
    for _ in 0..5 {
        cluster.pass(LATER);
        cluster.connect(ALL);
    }
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
}

#[test]
fn a_deleted_key_is_removed_although_the_node_that_deleted_it_has_forgotten_it() {
    let mut cluster = Cluster::new(3);
    cluster.swap(2, Expected::Any, "a");
    cluster.connect(ALL);
    let ticket = cluster.delete(1);
    // Node 1 has promised more to node 2, so the others alone accept the deletion.
    let sent = core::mem::take(&mut cluster.network);
    cluster.ask(1, ballot(50), Body::Prepare);
    cluster.network = sent;
    cluster.connect(ALL);
    let outcome = cluster.outcome(1, ticket);
    assert!(matches!(outcome, Some(Outcome::Applied(_))), "{outcome:?}");
    cluster.crash(1);
    for _ in 0..10 {
        cluster.pass(LATER);
        cluster.connect(ALL);
    }
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
}

/// Otherwise it would interrupt the writers of the key again and again, and never come to other
/// deleted keys.
#[test]
fn a_node_that_missed_a_write_after_its_deletion_catches_up() {
    let mut cluster = Cluster::new(3);
    cluster.swap(1, Expected::Any, "a");
    cluster.connect(ALL);
    cluster.delete(1);
    cluster.connect(&[1, 2]);
    let ticket = cluster.swap(2, Expected::Missing, "b");
    while cluster.outcome(2, ticket).is_none() {
        cluster.network.clear();
        cluster.pass(LATER);
        cluster.connect(&[2, 3]);
    }
    cluster.network.clear();
    for _ in 0..5 {
        cluster.pass(LATER);
        cluster.connect(ALL);
    }
    cluster.pass(LATER);
    assert!(cluster.network.is_empty(), "{:?}", cluster.network);
    assert_eq!(
        cluster.node(1).slots.get(&KEY).unwrap().change.value,
        Some("b".into())
    );
}

/// Scylla #6149: state of Paxos that expired, and two writes at once.
#[test]
fn nothing_is_forgotten_by_time() {
    let mut cluster = Cluster::new(3);
    cluster.ask(1, ballot(5), change(ballot(5), Some("a")));
    cluster.ask(1, ballot(7), Body::Prepare);
    cluster.pass(Duration::from_secs(365 * 24 * 60 * 60));
    let answer = cluster.ask(1, ballot(6), change(ballot(6), Some("b")));
    assert_eq!(answer, Some(Body::Refused(ballot(7))));
    assert_eq!(
        cluster.node(1).slots.get(&KEY).unwrap().change.value,
        Some("a".into())
    );
}

/// CASPaxos §3.1 keeps a deleted key until all proposers have answered.
#[test]
fn a_key_is_removed_although_a_proposer_is_away() {
    let mut cluster = Cluster::new(3);
    cluster.visit();
    // The proposal of node 4, which is no voter, is late.
    propose(&mut cluster, 4, "late");
    let late = core::mem::take(&mut cluster.network);
    let ticket = cluster.delete(1);
    cluster.settle(ALL);
    cluster.applied(1, ticket);
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
    cluster.network = late;
    cluster.connect(&[1, 2, 3, 4]);
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
}

/// `RejectByAge` of peterbourgon/caspaxos can lower an age.
#[test]
fn the_floor_does_not_fall() {
    let mut cluster = Cluster::new(3);
    let mut ask = |key: &'static str, round, body| {
        let key = key.into();
        let ballot = ballot(round);
        cluster.deliver(2, 1, Message::new(key, ballot, body));
        cluster.node(1).floor
    };
    for (key, round) in [("early", 2), ("late", 7)] {
        ask(key, round, change(ballot(round), None));
    }
    assert_eq!(ask("late", 7, Body::Forget), 7);
    assert_eq!(ask("early", 2, Body::Forget), 7);
}

/// CASPaxos §3.1: the deletion, which some members still hold, would win.
#[test]
fn a_value_that_is_written_after_a_deletion_stays() {
    let mut cluster = Cluster::new(5);
    cluster.visit();
    for _ in 0..3 {
        cluster.swap(1, Expected::Any, "old");
        cluster.connect(&[1, 2, 3, 4, 5]);
    }
    cluster.delete(1);
    // Node 5 does not hear that it can forget the deletion.
    while !cluster.network.is_empty() {
        let (from, to, message) = cluster.network.remove(0);
        if to != 5 || message.body != Body::Forget {
            cluster.deliver(from, to, message);
        }
    }
    let holders = cluster.nodes.iter().filter(|node| node.slots.len() > 0);
    assert_eq!(holders.count(), 2);
    // Node 6 does not know the rounds of the others.
    let ticket = cluster.swap(6, Expected::Missing, "new");
    cluster.settle(&[2, 3, 4, 6]);
    cluster.applied(6, ticket);
    cluster.network.clear();
    let ticket = cluster.load(5, Read::Newest);
    cluster.settle(&[1, 2, 5]);
    let outcome = cluster.outcome(5, ticket);
    assert!(
        matches!(outcome, Some(Outcome::Found(Some(_)))),
        "{outcome:?}"
    );
}

#[test]
fn versions_grow_across_deletion() {
    let mut cluster = Cluster::new(3);
    let mut last = Version(0);
    for round in 0..6 {
        let node = round % 3 + 1;
        let ticket = if round % 2 == 0 {
            cluster.swap(node, Expected::Missing, "a")
        } else {
            cluster.delete(node)
        };
        for _ in 0..3 {
            cluster.connect(ALL);
            cluster.pass(Duration::from_millis(1));
        }
        let Some(Outcome::Applied(version)) = cluster.outcome(node, ticket) else {
            panic!("round {round}: {:?}", cluster.told);
        };
        assert!(*version > last);
        last = *version;
    }
}

/// Scylla #5779.
#[test]
fn reads_of_missing_keys_and_lost_prepares_leave_nothing() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.read(1), None);
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 0));
    cluster.swap(1, Expected::Any, "a");
    cluster.crash(1);
    assert!(cluster.node(1).slots.len() == 0);
}

/// Otherwise an overloaded cluster would fill up with keys that nobody has written.
#[test]
fn abandoned_writes_leave_room_for_others() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.config.max_keys = 10;
    }
    let write = |cluster: &mut Cluster, key: &Bytes| {
        let now = cluster.now;
        cluster
            .node(1)
            .swap(key.clone(), Expected::Missing, "a".into(), now)
    };
    for number in 0..100 {
        let key = format!("abandoned {number}").into();
        let ticket = write(&mut cluster, &key).unwrap();
        let abandoned = cluster.node(1).abandon(&key, ticket);
        assert_eq!(abandoned, Some(Abandoned::NotDone));
        cluster.connect(ALL);
    }
    for number in 0..10 {
        let ticket = write(&mut cluster, &format!("written {number}").into()).unwrap();
        cluster.connect(ALL);
        let outcome = cluster.outcome(1, ticket);
        assert!(matches!(outcome, Some(Outcome::Applied(_))), "{outcome:?}");
    }
    assert_eq!(
        write(&mut cluster, &KEY),
        Err(Refused::TooManyKeys { limit: 10 })
    );
    assert!(cluster.nodes.iter().all(|node| node.slots.len() == 10));
}
