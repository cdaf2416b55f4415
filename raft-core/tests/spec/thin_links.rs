//! Hints that a large message blocks a link.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{Event, Role};

use crate::common::{Cluster, HEARTBEAT, TIMEOUT};

const BOTH_LINKS: [(u64, u64); 4] = [(1, 2), (2, 1), (1, 3), (3, 1)];

/// n1 leads with a lease, and then no whole message passes between it and the others.
fn blocked() -> Cluster {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT * 3);
    cluster.lease(1);
    cluster.isolate(1);
    cluster
}

/// Each hint names the member that gets it, and the peer.
fn run_with(cluster: &mut Cluster, hints: &[(u64, u64)], span: Duration) {
    let end = cluster.now + span;
    while cluster.now < end {
        let now = cluster.now;
        for &(id, peer) in hints {
            cluster.raft(id).handle_busy_link(NodeId(peer), now);
        }
        cluster.run(HEARTBEAT);
    }
}

#[test]
fn a_slow_message_causes_no_election() {
    let mut cluster = blocked();
    let term = cluster.raft(1).term();
    run_with(&mut cluster, &BOTH_LINKS, TIMEOUT * 15);
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    assert_eq!((cluster.leaders(), cluster.raft(1).term()), (vec![1], term));
}

#[test]
fn a_follower_that_receives_refuses_the_one_that_does_not() {
    let mut cluster = blocked();
    let term = cluster.raft(1).term();
    run_with(&mut cluster, &BOTH_LINKS[..2], TIMEOUT * 5);
    assert_eq!(cluster.raft(3).role(), Role::PreCandidate);
    assert_eq!((cluster.leaders(), cluster.raft(2).term()), (vec![1], term));
}

#[test]
fn a_hint_extends_no_lease_and_confirms_no_read() {
    let mut cluster = blocked();
    let now = cluster.now;
    cluster.raft(1).read(now).unwrap();
    run_with(&mut cluster, &BOTH_LINKS, TIMEOUT * 2);
    let now = cluster.now;
    assert_eq!(cluster.leaders(), [1]);
    assert!(cluster.raft(1).lease_read(now).is_err());
    let mut events = cluster.node(1).events.iter();
    assert!(!events.any(|it| matches!(it, Event::ReadReady { .. })));
}

#[test]
fn a_leader_that_only_trickles_bytes_steps_down_and_is_replaced() {
    let mut cluster = blocked();
    run_with(&mut cluster, &BOTH_LINKS, TIMEOUT * 26);
    assert!(matches!(cluster.leaders()[..], [2 | 3]));
}

#[test]
fn a_busy_link_between_followers_delays_no_election() {
    let mut cluster = blocked();
    run_with(&mut cluster, &[(2, 3), (3, 2)], TIMEOUT * 6);
    assert!(matches!(cluster.leaders()[..], [2 | 3]));
}
