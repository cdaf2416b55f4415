//! Edge cases: votes after a leadership, lost proposals, entries that are not in memory, and
//! invalid settings and times.

use std::time::Duration;

use crate::common::ANY_DISK;
use crate::common::{Cluster, HEARTBEAT, TIMEOUT};
use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    AppendOutcome, AppendReply, Config, Event, Fate, Heartbeat, HeartbeatReply, Index, Message,
    Position, Raft, Recovered, Role, SnapshotChunk, StartError, Term, VoteReply, VoteRequest,
};

fn at(index: u64, term: u64) -> Position {
    Position {
        term: Term(term),
        index: Index(index),
    }
}

/// Delivers `message`, and returns the messages that its receiver sends.
fn answer(cluster: &mut Cluster, from: u64, to: u64, message: Message) -> Vec<Message> {
    cluster.network.clear();
    cluster.deliver((from, to, message));
    cluster
        .network
        .drain(..)
        .map(|(_, _, message)| message)
        .collect()
}

/// A leader that steps down does not vote while one of its permits is valid.
#[test]
fn a_leader_that_steps_down_does_not_vote_during_its_lease() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.pass(HEARTBEAT);
    cluster.tick(1);
    cluster.settle();
    let until = cluster.lease(1);
    let reply = HeartbeatReply {
        term: Term(40),
        round: 0,
        mark: 0,
    };
    answer(&mut cluster, 3, 1, Message::HeartbeatReply(reply));
    assert_eq!(cluster.raft(1).role(), Role::Follower);
    let request = Message::Vote(VoteRequest {
        term: Term(41),
        last: at(99, 40),
        is_transfer: false,
    });
    let granted = |replies: Vec<Message>| {
        matches!(
            replies[..],
            [Message::VoteReply(VoteReply { granted: true, .. })]
        )
    };
    assert!(!granted(answer(&mut cluster, 3, 1, request.clone())));
    cluster.now = until;
    assert!(granted(answer(&mut cluster, 3, 1, request)));
}

/// A follower does not vote while a leader that it answered may hold a lease, even if it learns of
/// a newer term in another way.
#[test]
fn a_newer_term_does_not_end_a_lease() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.pass(HEARTBEAT);
    cluster.tick(1);
    cluster.lease(1);
    let term = cluster.raft(1).term().next();
    let late = VoteReply {
        term,
        asked: term,
        granted: false,
    };
    answer(&mut cluster, 3, 2, Message::PreVoteReply(late));
    assert_eq!(cluster.raft(2).term(), term);
    let request = Message::Vote(VoteRequest {
        term,
        last: at(99, 40),
        is_transfer: false,
    });
    let now = cluster.now;
    assert!(cluster.raft(1).lease_read(now).is_ok());
    let refused = VoteReply {
        term,
        asked: term,
        granted: false,
    };
    assert_eq!(
        answer(&mut cluster, 3, 2, request),
        [Message::VoteReply(refused)]
    );
}

/// A proposal that was overwritten is reported as replaced once that is certain.
#[test]
fn a_proposal_that_is_overwritten_is_reported_lost() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.isolate(1);
    let position = cluster.propose(1, "lost");
    cluster.settle();
    cluster.campaign(2);
    cluster.run(TIMEOUT * 3);
    let [leader] = cluster.leaders()[..] else {
        panic!("leaders: {:?}", cluster.leaders())
    };
    cluster.propose(leader, "kept");
    cluster.settle();
    let lost = Event::ProposalLost {
        position,
        fate: Fate::Replaced,
    };
    assert!(!cluster.node(1).events.contains(&lost));
    cluster.heal();
    cluster.run(TIMEOUT);
    assert!(cluster.node(1).events.contains(&lost));
    assert_eq!(cluster.applied(1), ["kept"]);
}

/// If a snapshot replaces that part of the log, the fate of a proposal is unknown.
#[test]
fn the_fate_of_a_proposal_replaced_by_a_snapshot_is_unknown() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.isolate(1);
    let position = cluster.propose(1, "open");
    cluster.campaign(2);
    cluster.run(TIMEOUT * 3);
    let [leader] = cluster.leaders()[..] else {
        panic!("leaders: {:?}", cluster.leaders())
    };
    for command in ["x", "y", "z"] {
        cluster.propose(leader, command);
        cluster.settle();
    }
    cluster.run(HEARTBEAT * 2);
    cluster.node(2).compact();
    cluster.node(3).compact();
    cluster.heal();
    cluster.run(TIMEOUT * 3);
    let unknown = Event::ProposalLost {
        position,
        fate: Fate::Unknown,
    };
    assert!(cluster.node(1).events.contains(&unknown));
    assert_eq!(cluster.applied(1), ["x", "y", "z"]);
}

/// A committed proposal that a snapshot keeps from being applied is reported too.
#[test]
fn a_committed_proposal_replaced_by_a_snapshot_is_reported() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    let position = cluster.propose(1, "mine");
    let now = cluster.now;
    // From here on, its events are not polled.
    let mut raft = cluster.raft(1).clone();
    let term = raft.term();
    let index = position.index;
    let outcome = AppendOutcome::Matched { index };
    let matched = Message::AppendReply(AppendReply { term, outcome });
    raft.handle_message(NodeId(2), matched, now);
    assert_eq!(raft.commit(), index);
    let chunk = SnapshotChunk {
        term: term.next(),
        position: at(index.0 + 1, term.next().0),
        membership: raft.membership().clone(),
        total: 0,
        offset: 0,
        data: Bytes::new(),
    };
    raft.handle_message(NodeId(2), Message::SnapshotChunk(Box::new(chunk)), now);
    while let Some(write) = raft.poll_write() {
        raft.handle_written(write.receipt, now);
    }
    let ends = std::iter::from_fn(|| raft.poll_event()).filter(|event| match event {
        Event::ProposalLost { .. } | Event::Restore { .. } => true,
        Event::Committed { entries } => entries.iter().any(|entry| entry.position == position),
        _ => false,
    });
    let ends: Vec<_> = ends.collect();
    let in_snapshot = Event::ProposalLost {
        position,
        fate: Fate::InSnapshot,
    };
    assert_eq!(ends.first(), Some(&in_snapshot));
    assert!(matches!(ends[1..], [Event::Restore { .. }]));
}

/// Entries that are no longer in memory are loaded, for followers and for the application.
#[test]
fn entries_beyond_the_window_are_loaded() {
    let mut cluster = Cluster::with(3, |config| {
        config.window_bytes = 0;
        config.max_append_bytes = 8;
    });
    cluster.elect(1);
    cluster.isolate(3);
    let commands = ["a1", "b2", "c3", "d4", "e5", "f6", "g7", "h8"];
    for command in commands {
        cluster.propose(1, command);
        cluster.settle();
    }
    cluster.heal();
    cluster.run(TIMEOUT * 2);
    assert_eq!(cluster.applied(3), commands);
    assert!(
        cluster
            .node(1)
            .events
            .iter()
            .any(|event| matches!(event, Event::Load { .. }))
    );
}

/// A follower that is far behind does not delay one that a commit needs, although both need entries
/// from the leader's disk.
#[test]
fn followers_take_turns_at_the_disk() {
    let mut cluster = Cluster::with(3, |config| {
        config.window_bytes = 0;
        config.max_append_bytes = 1;
    });
    cluster.elect(1);
    cluster.run(HEARTBEAT);
    cluster.isolate(2);
    for _ in 0..100 {
        cluster.propose(1, "a");
        cluster.settle();
    }
    cluster.isolate(3);
    cluster.propose(1, "b");
    let last = cluster.propose(1, "c").index;
    cluster.settle();
    cluster.heal();
    // The disk returns one entry at a time.
    cluster.node(1).withholds = true;
    let mut loads = 0;
    while cluster.raft(1).commit() < last {
        cluster.node(1).events.clear();
        cluster.run(HEARTBEAT);
        let now = cluster.now;
        let node = cluster.node(1);
        let wanted = node.events.iter().find_map(|event| match event {
            Event::Load { from, .. } => Some(*from),
            _ => None,
        });
        if let Some(from) = wanted {
            loads += 1;
            let entry = node.disk.entries[from.0 as usize - 1].clone();
            node.raft.provide_entries(from, vec![entry].into(), now);
        }
        assert!(loads < 20, "{:?}", cluster.raft(1).status().peers);
    }
}

/// A node that restarts without entries in memory loads its log to apply it.
#[test]
fn a_restart_without_entries_in_memory_applies_the_log() {
    let mut cluster = Cluster::new(1);
    cluster.elect(1);
    for command in ["a", "b", "c"] {
        cluster.propose(1, command);
    }
    cluster.settle();
    let disk = cluster.node(1).disk.clone();
    cluster.boot(1, disk.clone());
    let config = cluster.config.clone();
    cluster.node(1).raft =
        Raft::new(config, disk.recover(false), ANY_DISK, 3, cluster.now).unwrap();
    cluster.elect(1);
    assert_eq!(cluster.applied(1), ["a", "b", "c"]);
}

/// Time that repeats or goes back is ignored.
#[test]
fn time_that_goes_back_is_ignored() {
    let mut cluster = Cluster::new(3);
    cluster.elect(1);
    let due = cluster.raft(1).poll_timeout();
    for now in [Instant::ORIGIN, Instant::from_nanos(1)] {
        cluster.raft(1).handle_timeout(now);
    }
    assert_eq!(cluster.raft(1).poll_timeout(), due);
    cluster.raft(1).handle_timeout(Instant::MAX);
    cluster.raft(2).handle_timeout(Instant::MAX);
    cluster.drain_all();
}

/// At the greatest term there are no more elections, but the process goes on.
#[test]
fn the_greatest_term_does_not_panic() {
    let mut cluster = Cluster::new(3);
    let heartbeat = Heartbeat {
        term: Term(u64::MAX),
        commit: Index(u64::MAX),
        round: u64::MAX,
        mark: u64::MAX,
        mark_commit: Index(u64::MAX),
    };
    answer(&mut cluster, 1, 2, Message::Heartbeat(heartbeat));
    assert_eq!(cluster.raft(2).commit(), Index(0));
    cluster.pass(Duration::from_secs(100));
    cluster.tick(2);
    assert_eq!(cluster.raft(2).role(), Role::Follower);
}

/// Settings that cannot work are refused by name.
#[test]
fn settings_that_cannot_work_are_refused() {
    let start = |change: fn(&mut Config)| {
        let mut config = Config::new(NodeId(1), [NodeId(1), NodeId(2)]);
        change(&mut config);
        Raft::new(config, Recovered::default(), ANY_DISK, 0, Instant::ORIGIN).map(|_| ())
    };
    assert_eq!(start(|_| ()), Ok(()));
    assert_eq!(
        start(|config| config.id = NodeId(7)),
        Err(StartError::NotAMember { id: NodeId(7) })
    );
    for change in [
        (|config| config.heartbeat_interval = Duration::ZERO) as fn(&mut Config),
        |config| config.election_timeout = Duration::from_millis(1),
        |config| config.max_appends_in_flight = 0,
        |config| config.max_bytes_in_flight = 0,
        |config| config.clock_drift_ppm = 1_000_000,
        |config| config.max_command_bytes = usize::MAX,
    ] {
        assert!(matches!(start(change), Err(StartError::Setting { .. })));
    }
}
