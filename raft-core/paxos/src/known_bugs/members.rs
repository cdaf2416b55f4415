//! Changes of the members.

use alloc::format;
use alloc::vec::Vec;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::QuorumSet;

use super::{ALL, Cluster, KEY, ballot};
use crate::acceptor::MAX_LISTED_KEYS;
use crate::{Abandoned, Ballot, Body, Expected, MembersRefused, Outcome, Read, Ticket, Version};

/// Voters that have no member in common with [`ALL`].
const NEW: &[u64] = &[4, 5, 6];
const OLD_AND_NEW: &[u64] = &[1, 2, 3, 4, 5, 6];

fn change(cluster: &mut Cluster, id: u64, voters: &[u64]) -> Ticket {
    let now = cluster.now;
    let voters = QuorumSet::majority(voters.iter().copied().map(NodeId)).unwrap();
    let ticket = cluster.node(id).change_members(voters, now).unwrap();
    cluster.drain();
    ticket
}

/// Three voters, and three nodes that have not joined.
fn with_new_nodes() -> Cluster {
    let mut cluster = Cluster::new(3);
    (0..3).for_each(|_| cluster.join());
    cluster
}

fn write(cluster: &mut Cluster, value: &'static str, connected: &[u64]) {
    let ticket = cluster.swap(connected[0], Expected::Any, value);
    cluster.settle(connected);
    cluster.applied(connected[0], ticket);
    cluster.network.clear();
}

fn read(cluster: &mut Cluster, key: &Bytes, connected: &[u64]) -> Option<Bytes> {
    let id = connected[0];
    let now = cluster.now;
    let ticket = cluster.node(id).load(key.clone(), Read::Newest, now);
    cluster.settle(connected);
    match cluster.outcome(id, ticket.unwrap()) {
        Some(Outcome::Found(cell)) => cell.as_ref().map(|cell| cell.value.clone()),
        outcome => panic!("the read ends with {outcome:?}"),
    }
}

fn complete_change(cluster: &mut Cluster, voters: &[u64], connected: &[u64]) {
    let ticket = change(cluster, connected[0], voters);
    cluster.settle(connected);
    cluster.applied(connected[0], ticket);
    cluster.network.clear();
}

/// Node 1 begins to change the voters to [`NEW`], and crashes when all nodes have adopted the joint
/// epoch.
fn stop_in_joint_epoch(cluster: &mut Cluster) {
    change(cluster, 1, NEW);
    while cluster.nodes.iter().any(|node| node.members().epoch() < 2) {
        let (from, to, message) = cluster.network.remove(0);
        cluster.deliver(from, to, message);
    }
    cluster.network.clear();
    cluster.crash(1);
}

/// Node 1 writes and deletes the key, which the others then hold in a high round.
fn write_and_delete(cluster: &mut Cluster, ids: &[u64]) -> Version {
    for _ in 0..50 {
        cluster.swap(1, Expected::Any, "a");
        cluster.connect(ids);
    }
    let ticket = cluster.delete(1);
    cluster.connect(ids);
    cluster.applied(1, ticket)
}

#[test]
fn versions_grow_if_a_node_that_was_away_changes_the_members() {
    let mut cluster = Cluster::new(3);
    let last = write_and_delete(&mut cluster, &[1, 2]);
    cluster.network.clear();
    change(&mut cluster, 3, &[2, 3]);
    cluster.settle(ALL);
    let ticket = cluster.swap(3, Expected::Missing, "b");
    cluster.settle(ALL);
    assert!(cluster.applied(3, ticket) > last);
}

#[test]
fn versions_grow_after_lost_prepares_to_new_members() {
    let mut cluster = Cluster::new(3);
    let last = write_and_delete(&mut cluster, ALL);
    cluster.settle(ALL);
    (0..3).for_each(|_| cluster.join());
    change(&mut cluster, 1, &[4, 5, 6]);
    let mut has_tried = false;
    for _ in 0..1_000 {
        let is_last = |(_, to, message): &(u64, u64, crate::Message)| {
            *to == 4 && message.ballot.epoch == 2 && matches!(message.body, Body::Prepare)
        };
        // The keys are listed. Node 6 begins a write, which only the new members hear of.
        if !has_tried && cluster.network.iter().any(is_last) {
            has_tried = true;
            let others = core::mem::take(&mut cluster.network);
            let ticket = cluster.swap(6, Expected::Missing, "lost");
            cluster.connect(&[4, 5, 6]);
            cluster.node(6).abandon(&KEY, ticket);
            cluster.network = others;
        }
        if cluster.network.is_empty() {
            cluster.pass(Duration::from_millis(201));
            continue;
        }
        let (from, to, message) = cluster.network.remove(0);
        // Node 6 learns the members, and nothing else.
        if to != 6 || matches!(message.body, Body::Members(_)) {
            cluster.deliver(from, to, message);
        }
    }
    assert!(has_tried);
    assert_eq!(cluster.nodes[5].members().epoch(), 3);
    let ticket = cluster.swap(6, Expected::Missing, "b");
    cluster.settle(&[4, 5, 6]);
    assert!(cluster.applied(6, ticket) > last);
}

/// A joint epoch without a quorum of the new voters could neither go on nor back.
#[test]
fn voters_that_do_not_run_do_not_stop_the_others() {
    let mut cluster = Cluster::new(3);
    let wrong = change(&mut cluster, 1, &[4, 5, 6]);
    cluster.settle(ALL);
    let ticket = cluster.swap(2, Expected::Missing, "a");
    cluster.connect(ALL);
    cluster.applied(2, ticket);
    assert_eq!(
        cluster.node(1).abandon(&[], wrong),
        Some(Abandoned::NotDone)
    );
    let ticket = change(&mut cluster, 1, &[1, 2]);
    cluster.settle(ALL);
    cluster.applied(1, ticket);
    assert_eq!(cluster.outcome(1, wrong), None);
}

#[test]
fn the_members_of_full_nodes_can_change() {
    let mut cluster = Cluster::new(3);
    for node in &mut cluster.nodes {
        node.config.max_keys = 1;
    }
    let ticket = cluster.swap(1, Expected::Missing, "a");
    cluster.connect(ALL);
    cluster.applied(1, ticket);
    let ticket = change(&mut cluster, 1, &[1, 2]);
    cluster.settle(ALL);
    cluster.applied(1, ticket);
}

/// basho/riak_ensemble #17, and Raft §6.
#[test]
fn neither_the_old_nor_the_new_voters_decide_alone_in_a_joint_epoch() {
    for voters in [ALL, NEW] {
        let mut cluster = with_new_nodes();
        write(&mut cluster, "a", ALL);
        stop_in_joint_epoch(&mut cluster);
        let id = voters[1];
        let ticket = cluster.swap(id, Expected::Missing, "b");
        cluster.settle(voters);
        assert_eq!(cluster.outcome(id, ticket), None);
        cluster.settle(OLD_AND_NEW);
        let outcome = cluster.outcome(id, ticket);
        assert!(
            matches!(outcome, Some(Outcome::Differs(Some(cell))) if cell.value == "a"),
            "{outcome:?}"
        );
    }
}

/// CASPaxos §2.3.2.
#[test]
fn a_value_stays_while_one_member_after_the_other_is_replaced() {
    let mut cluster = with_new_nodes();
    write(&mut cluster, "a", &[1, 2]);
    for first in 1..=3 {
        let four: Vec<u64> = (first..first + 4).collect();
        complete_change(&mut cluster, &four, &four);
        complete_change(&mut cluster, &four[1..], &four);
    }
    assert_eq!(read(&mut cluster, &KEY, &[5, 6]), Some("a".into()));
}

/// peterbourgon/caspaxos PR #7.
#[test]
fn the_new_voters_get_every_key() {
    let mut cluster = with_new_nodes();
    let keys = (0..2 * MAX_LISTED_KEYS + 1).map(|number| Bytes::from(format!("{number}")));
    let keys: Vec<Bytes> = keys.collect();
    // No member holds all keys.
    for (key, pair) in keys.iter().zip([[1, 2], [2, 3], [3, 1]].iter().cycle()) {
        let now = cluster.now;
        let node = cluster.node(pair[0]);
        let ticket = node.swap(key.clone(), Expected::Missing, key.clone(), now);
        cluster.connect(pair);
        cluster.applied(pair[0], ticket.unwrap());
        cluster.network.clear();
    }
    complete_change(&mut cluster, NEW, OLD_AND_NEW);
    for key in &keys {
        assert_eq!(read(&mut cluster, key, NEW).as_ref(), Some(key));
    }
}

#[test]
fn a_high_round_of_an_old_epoch_does_not_hide_a_newer_value() {
    let mut cluster = Cluster::new(3);
    cluster.join();
    let late = ballot(1_000);
    cluster.ask(3, late, super::change(late, Some("old")));
    cluster.network.clear();
    complete_change(&mut cluster, &[1, 2, 3, 4], &[1, 2, 4]);
    write(&mut cluster, "new", &[1, 2, 4]);
    assert_eq!(read(&mut cluster, &KEY, &[3, 1, 4]), Some("new".into()));
}

/// scylladb/scylladb #5251 and #7243.
#[test]
fn the_new_voters_get_a_value_whose_proposer_has_not_learned_that_it_is_chosen() {
    let mut cluster = with_new_nodes();
    for id in [1, 3] {
        cluster.ask(id, ballot(5), super::change(ballot(5), Some("a")));
    }
    cluster.network.clear();
    complete_change(&mut cluster, NEW, &[2, 3, 4, 5, 6]);
    assert_eq!(read(&mut cluster, &KEY, NEW), Some("a".into()));
}

/// CASSANDRA-8346.
#[test]
fn only_one_of_two_changes_at_the_same_time_happens() {
    let mut cluster = Cluster::new(3);
    let changes = [(1, [1, 2]), (3, [2, 3])];
    let tickets = changes.map(|(id, voters)| (id, change(&mut cluster, id, &voters)));
    let other = QuorumSet::majority([NodeId(2)]).unwrap();
    let now = cluster.now;
    let refused = cluster.node(1).change_members(other, now);
    assert!(matches!(refused, Err(MembersRefused::Busy { .. })));
    cluster.settle(ALL);
    let outcomes = tickets.map(|(id, ticket)| cluster.outcome(id, ticket));
    let winner = match outcomes {
        [Some(Outcome::Applied(_)), Some(Outcome::Differs(_))] => 0,
        [Some(Outcome::Differs(_)), Some(Outcome::Applied(_))] => 1,
        _ => panic!("the changes end with {outcomes:?}"),
    };
    let voters = changes[winner].1.map(NodeId);
    assert_eq!(cluster.node(2).members().all(), voters);
}

#[test]
fn no_key_is_removed_in_a_joint_epoch() {
    let mut cluster = with_new_nodes();
    stop_in_joint_epoch(&mut cluster);
    let deleted = Ballot {
        epoch: 2,
        ..ballot(50)
    };
    let accepted = cluster.ask(1, deleted, super::change(deleted, None));
    assert_eq!(accepted, Some(Body::Accepted));
    assert_eq!(cluster.ask(1, deleted, Body::Forget), None);
    assert!(cluster.node(1).slots.get(&KEY).is_some());
}

/// apple/foundationdb PR #8879.
#[test]
fn a_member_that_lags_gives_the_new_voters_the_newest_value() {
    let mut cluster = with_new_nodes();
    write(&mut cluster, "old", ALL);
    write(&mut cluster, "new", &[1, 2]);
    complete_change(&mut cluster, NEW, &[3, 2, 4, 5, 6]);
    assert_eq!(read(&mut cluster, &KEY, NEW), Some("new".into()));
}

/// apple/foundationdb PR #7416.
#[test]
fn an_old_change_of_the_members_does_not_undo_newer_ones() {
    let mut cluster = Cluster::new(5);
    change(&mut cluster, 1, &[1, 2, 3, 4]);
    // Node 1 is cut off, and the operator goes on at node 2.
    cluster.network.clear();
    for voters in [[1, 2, 3, 4], [1, 2, 3, 5]] {
        change(&mut cluster, 2, &voters);
        cluster.settle(&[2, 3, 4, 5]);
    }
    let newest = cluster.nodes[1].members().clone();
    assert_eq!(newest.epoch(), 5);
    cluster.settle(&[1, 2, 3, 4, 5]);
    assert_eq!(cluster.nodes[1].members(), &newest);
}

/// Michael et al., "Recovering Shared Objects Without Stable Storage".
#[test]
fn a_member_that_lost_its_disk_is_replaced_without_a_loss() {
    let mut cluster = Cluster::new(3);
    write(&mut cluster, "a", &[1, 2]);
    // Node 2 has lost its disk, and its machine returns as node 4.
    cluster.join();
    let now = cluster.now;
    assert!(cluster.node(4).load(KEY, Read::Newest, now).is_err());
    complete_change(&mut cluster, &[1, 3, 4], &[3, 1, 4]);
    assert_eq!(read(&mut cluster, &KEY, &[3, 4]), Some("a".into()));
}
