//! What a single node answers.

use alloc::boxed::Box;
use alloc::format;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::contract::{self, Cue, Plan};

use super::cluster::{apply, bare};
use super::{Cluster, KEY, ballot, change};
use crate::{Body, Config, Expected, Identity, Message, Paxos, Read, Recovered};

/// Scylla #6139: a member outside the prepare quorum accepted a ballot below one that it had
/// accepted.
#[test]
fn nothing_is_accepted_below_the_accepted_ballot() {
    let mut cluster = Cluster::new(3);
    assert_eq!(
        cluster.ask(1, ballot(5), change(ballot(5), Some("new"))),
        Some(Body::Accepted)
    );
    let answer = cluster.ask(1, ballot(4), change(ballot(4), Some("old")));
    assert_eq!(answer, Some(Body::Refused(ballot(5))));
    assert_eq!(
        cluster.ask(1, ballot(4), Body::Prepare),
        Some(Body::Refused(ballot(5)))
    );
}

/// MyPaxos #19.
#[test]
fn an_accept_above_the_promise_needs_no_promise() {
    let mut cluster = Cluster::new(3);
    assert!(matches!(
        cluster.ask(1, ballot(1), Body::Prepare),
        Some(Body::Promise(_))
    ));
    let answer = cluster.ask(1, ballot(3), change(ballot(3), Some("x")));
    assert_eq!(answer, Some(Body::Accepted));
}

/// apache/cassandra PR #1327: harmless only while every comparison looks at both ballots.
#[test]
fn an_accepted_ballot_is_also_promised() {
    let mut cluster = Cluster::new(3);
    cluster.ask(1, ballot(5), change(ballot(5), Some("x")));
    for _ in 0..2 {
        let answer = cluster.ask(1, ballot(4), Body::Prepare);
        assert_eq!(answer, Some(Body::Refused(ballot(5))));
        cluster.crash(1);
    }
}

/// caspaxos-kv answers before the flush.
#[test]
fn no_promise_and_no_vote_leaves_before_it_is_durable() {
    for body in [Body::Prepare, change(ballot(1), Some("x"))] {
        let mut cluster = Cluster::new(3);
        cluster.drain();
        let node = cluster.node(1);
        let message = Message::new(KEY, ballot(1), body);
        node.handle_message(NodeId(2), message, Instant::ORIGIN);
        assert!(node.poll_transmit().is_none());
        let write = node.poll_write().unwrap();
        assert!(node.poll_transmit().is_none());
        node.handle_written(write.receipt, Instant::ORIGIN);
        assert!(node.poll_transmit().is_some());
    }
}

/// Two quorums of different lists of initial members need not meet.
#[test]
fn other_founders_do_not_count_after_the_first_start() {
    let start = |founders: &[u64], disk| {
        let config = Config::new(NodeId(1), founders.iter().copied().map(NodeId));
        bare(config, disk, 1, Instant::ORIGIN)
    };
    let mut node = start(&[1, 2, 3], Recovered::default());
    let founders = node.members().clone();
    let question = Message::new(KEY, ballot(1), Body::Query);
    node.handle_message(NodeId(2), question, Instant::ORIGIN);
    assert!(node.poll_transmit().is_none());
    let mut disk = Recovered::default();
    let write = node.poll_write().unwrap();
    apply(&mut disk, write.what);
    node.handle_written(write.receipt, Instant::ORIGIN);
    assert!(node.poll_transmit().is_some());
    assert_eq!(*start(&[1, 4, 5, 6, 7], disk).members(), founders);
}

#[test]
fn a_damaged_round_does_not_end_the_rounds() {
    let mut cluster = Cluster::new(3);
    assert_eq!(cluster.ask(1, ballot(u64::MAX), Body::Prepare), None);
    assert_eq!(cluster.node(1).dropped(), 1);
    assert!(matches!(
        cluster.ask(1, ballot(1), Body::Prepare),
        Some(Body::Promise(_))
    ));
}

#[test]
fn a_read_does_not_see_what_is_not_durable() {
    let mut cluster = Cluster::new(3);
    cluster.drain();
    let node = cluster.node(1);
    for body in [change(ballot(1), Some("x")), Body::Query] {
        let message = Message::new(KEY, ballot(1), body);
        node.handle_message(NodeId(2), message, Instant::ORIGIN);
    }
    assert!(node.poll_transmit().is_none());
}

/// CASPaxos §3.1, Scylla #6154.
#[test]
fn a_late_accept_does_not_revive_a_removed_key() {
    let mut cluster = Cluster::new(3);
    cluster.ask(1, ballot(2), change(ballot(2), None));
    assert_eq!(
        cluster.ask(1, ballot(2), Body::Forget),
        Some(Body::Forgotten)
    );
    assert!(cluster.node(1).slots.len() == 0);
    let answer = cluster.ask(1, ballot(1), change(ballot(1), Some("old")));
    assert!(matches!(answer, Some(Body::Refused(above)) if above.round == 2));
    cluster.crash(1);
    let answer = cluster.ask(1, ballot(2), change(ballot(2), None));
    assert!(matches!(answer, Some(Body::Refused(above)) if above.round == 2));
}

/// peterbourgon/caspaxos removes if the values are equal.
#[test]
fn a_removal_names_the_deletion() {
    let mut cluster = Cluster::new(3);
    cluster.ask(1, ballot(2), change(ballot(2), None));
    cluster.ask(1, ballot(4), change(ballot(4), None));
    cluster.ask(1, ballot(2), Body::Forget);
    assert_eq!(cluster.node(1).slots.len(), 1);
}

#[test]
fn the_floor_includes_promises() {
    let mut cluster = Cluster::new(3);
    cluster.ask(1, ballot(2), change(ballot(2), None));
    cluster.ask(1, ballot(7), Body::Prepare);
    cluster.ask(1, ballot(2), Body::Forget);
    let answer = cluster.ask(1, ballot(6), change(ballot(6), Some("x")));
    assert!(matches!(answer, Some(Body::Refused(above)) if above.round == 7));
}

/// Every old epoch is refused, with the members of the newest one.
#[test]
fn a_proposer_that_was_away_learns_the_members() {
    let mut cluster = Cluster::new(3);
    let members = cluster.node(1).members().clone();
    let old = crate::Ballot {
        epoch: 0,
        ..ballot(9)
    };
    assert_eq!(
        cluster.ask(1, old, Body::Prepare),
        Some(Body::Members(Box::new(members)))
    );
}

/// Otherwise a key could be written in the old epoch after the list.
#[test]
fn a_member_adopts_an_epoch_before_it_lists_its_keys() {
    let mut cluster = Cluster::new(3);
    let next = crate::Ballot {
        epoch: 2,
        ..ballot(9)
    };
    assert_eq!(cluster.ask(1, next, Body::List(KEY)), Some(Body::Behind));
}

#[test]
fn a_node_keeps_the_contract_of_machines() {
    let identities = [None.into(), Identity::trusting_any_disk()];
    for (seed, identity) in (0..40).zip(identities.iter().cycle()) {
        let build = |id| {
            let config = Config::new(id, [1, 2, 3].map(NodeId));
            let identity = identity.clone();
            Paxos::new(config, Recovered::default(), identity, 1, Instant::ORIGIN).unwrap()
        };
        let report = contract::check(&Plan::new(seed / 2), build, |paxos, cue, now| {
            if let Cue::Command(random) = cue {
                let key = format!("key {}", random % 3).into();
                let asked = match random / 3 % 4 {
                    0 => paxos.load(key, Read::Settled, now),
                    1 => paxos.delete(key, Expected::Any, now),
                    _ => paxos.swap(key, Expected::Any, "value".into(), now),
                };
                asked.unwrap();
            }
        });
        assert!(report.unwrap().deliveries > 0);
    }
}

/// With only `max_outbox` as the limit, a hanging disk would keep 4 GiB of values in memory.
#[test]
fn the_writes_that_wait_for_a_disk_have_a_limit_in_bytes() {
    let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    let value = bytes::Bytes::from(alloc::vec![7; config.max_value_bytes]);
    let now = Instant::ORIGIN;
    let mut node = bare(config, Recovered::default(), 1, now);
    node.poll_write().expect("the members");
    for rounds in [1..2_000, 2_000..4_000] {
        for ballot in rounds.map(ballot) {
            let change = crate::Change::new(ballot, Some(value.clone()));
            let key = "key".into();
            let and_next = false;
            let body = Body::Accept { change, and_next };
            node.handle_message(NodeId(2), Message::new(key, ballot, body), now);
        }
        let waiting = core::iter::from_fn(|| node.poll_write()).count();
        assert_eq!(waiting * value.len(), 64 << 20);
    }
}
