//! Commands that continue a value of the state, such as the time of leases.

use quorate_raft_core::recording::{RecordedRaft, Recording};
use quorate_raft_core::{Index, NodeId, ProposeError, Role, Term};

use crate::common::{Cluster, HEARTBEAT};

fn hand_over(cluster: &mut Cluster, from: u64, to: u64) {
    let now = cluster.now;
    let leader = cluster.raft(from);
    leader.transfer_leadership(NodeId(to), now).unwrap();
    cluster.drain(from);
    while cluster.raft(to).role() != Role::Leader {
        let next = cluster.network.pop_front().unwrap();
        cluster.deliver(next);
    }
}

#[test]
fn a_leader_is_ready_once_its_application_has_an_entry_of_its_term() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let earlier = cluster.propose(1, "of the first leader").index;
    cluster.run(HEARTBEAT);
    hand_over(&mut cluster, 1, 2);
    assert_eq!(cluster.raft(2).ready_term(Index(u64::MAX)), None);

    cluster.run(HEARTBEAT);
    assert_eq!(cluster.raft(2).ready_term(earlier.prev()), None);
    assert_eq!(cluster.raft(2).ready_term(earlier.next()), Some(Term(2)));
    assert_eq!(cluster.raft(1).ready_term(earlier.next()), None);
}

#[test]
fn a_command_enters_the_log_only_in_its_own_term() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    for (from, to) in [(1, 2), (2, 1)] {
        hand_over(&mut cluster, from, to);
        cluster.run(HEARTBEAT);
    }
    let now = cluster.now;
    let on_follower = cluster.raft(2).propose_in_term(Term(2), "old".into(), now);
    assert!(matches!(on_follower, Err(ProposeError::NotLeader { .. })));

    let mut leader = RecordedRaft::new(cluster.raft(1).clone(), 1 << 16);
    let last = leader.last();
    let refused = leader
        .propose_in_term(Term(1), "old".into(), now)
        .unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("for term 1, but this node leads in term 3")
    );
    assert_eq!(refused.into_command(), "old");
    let placed = leader.propose_in_term(Term(3), "new".into(), now).unwrap();
    assert_eq!((placed.term, placed.index), (Term(3), last.index.next()));

    let recording = Recording::decode(leader.recording().unwrap()).unwrap();
    assert_eq!(recording.replay(|_| {}).raft.last(), placed);
}
