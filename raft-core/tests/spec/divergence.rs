//! Two logs that contradict each other in committed entries. This cannot happen within one cluster.

use crate::common::{Cluster, HEARTBEAT, TIMEOUT};
use quorate_clocks::NodeId;
use quorate_raft_core::{
    Append, Entry, Event, HardState, Index, Membership, Message, Payload, Position, Term,
};

fn divergence(cluster: &mut Cluster, id: u64) -> Option<(NodeId, Position, Position)> {
    let events = cluster.node(id).events.iter().rev();
    let told = |event: &Event| match event {
        Event::LogsDiverged {
            leader,
            committed,
            theirs,
        } => Some((*leader, *committed, *theirs)),
        _ => None,
    };
    events.clone().find_map(told)
}

/// A membership that is written into a log by hand assumes that the other members are lost.
/// Here they still run, and come back.
#[test]
fn members_that_return_to_a_forced_cluster_report_the_contradiction() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.propose(1, "both");
    cluster.run(HEARTBEAT * 2);
    cluster.isolate(3);
    for command in ["majority", "goes", "on"] {
        cluster.propose(1, command);
        cluster.settle();
    }
    let disk = &mut cluster.node(3).disk;
    let term = disk.hard_state.term.next();
    let index = Index(disk.entries.len() as u64 + 1);
    disk.hard_state = HardState { term, vote: None };
    disk.entries.push(Entry {
        position: Position { term, index },
        payload: Payload::Membership(Membership::of_voters([NodeId(3)]).unwrap()),
    });
    cluster.restart(3);
    cluster.run(TIMEOUT * 2);
    cluster.propose(3, "forced");
    cluster.settle();
    assert_eq!(cluster.applied(3), ["both", "forced"]);
    // The forced leader adds them again as if they had empty disks.
    cluster.heal();
    for id in [1, 2] {
        let change = cluster.change(3, |change| change.learner(NodeId(id)));
        change.unwrap();
        cluster.run(TIMEOUT * 4);
        let (leader, committed, theirs) = divergence(&mut cluster, id).unwrap();
        assert_eq!(leader, NodeId(3));
        assert!(committed.index == theirs.index && committed.term < theirs.term);
        // No committed entry is removed, and the logs do not mix.
        let kept = ["both", "majority", "goes", "on"];
        assert_eq!(cluster.applied(id), kept);
        assert!(cluster.raft(id).counters().dropped_messages > 0);
    }
}

/// The only voter has lost entries unnoticed, and has written others in a new term.
#[test]
fn a_contradiction_before_the_start_of_the_log_is_reported() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
    }
    cluster.run(HEARTBEAT * 2);
    cluster.node(2).compact();
    let start = cluster.raft(2).last();
    let term = Term(start.term.0 + 1);
    let old = Position {
        index: Index(2),
        ..start
    };
    let new = Position { term, ..old };
    for (previous, expected) in [(old, None), (new, Some((NodeId(1), start, new)))] {
        let append = Append {
            term,
            previous,
            commit: Index::ZERO,
            entries: Vec::<Entry>::new().into(),
        };
        cluster.deliver((1, 2, Message::Append(append)));
        assert_eq!(divergence(&mut cluster, 2), expected);
    }
}

/// Late copies, and a leader that knows less, are not reported as a contradiction.
#[test]
fn matching_logs_are_not_reported() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
    }
    cluster.drain_all();
    let late: Vec<_> = cluster.network.iter().cloned().collect();
    cluster.run(HEARTBEAT * 2);
    late.into_iter()
        .for_each(|message| cluster.deliver(message));
    cluster.node(1).compact();
    cluster.crash(1);
    cluster.run(TIMEOUT * 4);
    cluster.restart(1);
    cluster.run(TIMEOUT * 4);
    for id in 1..=3 {
        assert_eq!(cluster.raft(id).status().last, cluster.raft(2).last());
        assert_eq!(divergence(&mut cluster, id), None);
    }
}
