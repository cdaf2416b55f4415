//! The inputs of hot paths that are timed, counted and compared.

use bytes::Bytes;
use quorate_clocks::{Actor, Dot, Incarnation, NodeId, TreeStamp, VersionVector};
use quorate_consistency::session::Session;
use quorate_consistency::{History, Operation, RegisterInput, RegisterOutput};
use quorate_idempotency::Key;
use quorate_raft_core::{Append, Entry, Index, Message, Payload, Position, Term};
use quorate_transport::{Frame, Lane};

/// The first life of a node.
pub fn actor(node: u64) -> Actor {
    Actor::new(NodeId(node), Incarnation(1))
}

/// A vector in which each actor has events.
pub fn full_vector(actors: u64) -> VersionVector {
    (0..actors)
        .map(|node| Dot::new(actor(node), 10 + node))
        .collect()
}

/// Stamps that were forked evenly, and have exchanged messages.
pub fn tree_stamps(count: usize, messages: usize) -> Vec<TreeStamp> {
    let mut members = vec![TreeStamp::seed()];
    while members.len() < count {
        let (left, right) = members.remove(0).fork().expect("not deep");
        members.extend([left, right]);
    }
    for round in 0..messages {
        let message = members[round * 7 % count].send().expect("few events");
        members[round * 5 % count].receive(&message).expect("known");
    }
    members
}

/// 60 clients write and read concurrently, and a later read returns a stale value. Trying all
/// orders takes very long.
pub fn hard_history() -> History<RegisterInput<u64>, RegisterOutput<u64>> {
    let mut history = History::new();
    for client in 0..60 {
        let value = client % 15;
        let (input, output) = if client < 30 {
            (RegisterInput::Write(value), RegisterOutput::Written)
        } else {
            (RegisterInput::Read, RegisterOutput::Value(Some(value)))
        };
        history.push(Operation::ok(client, input, output, client, 100));
    }
    let last = RegisterInput::Write(99);
    history.push(Operation::ok(60, last, RegisterOutput::Written, 101, 102));
    let stale = RegisterOutput::Value(Some(3));
    history.push(Operation::ok(60, RegisterInput::Read, stale, 103, 104));
    history
}

/// A session that has read and written on each shard.
pub fn session(shards: u64) -> Session {
    let mut session = Session::default();
    for shard in 0..shards {
        session.observe_read(shard, 1_010 + shard * 977);
        session.observe_write(shard, 1_000 + shard * 977);
    }
    session
}

/// An idempotency key. All have one scope and one length.
pub fn key(number: u64) -> Key {
    Key::new("tenant", &format!("key-{number:016x}")).expect("a valid key")
}

/// An append of 64 entries of 256 bytes.
pub fn append_of_64() -> Message {
    let entry = |index| Entry {
        position: Position {
            term: Term(1),
            index: Index(index),
        },
        payload: Payload::Command(Bytes::from(vec![7; 256])),
    };
    Message::Append(Append {
        term: Term(1),
        previous: Position::ZERO,
        commit: Index(0),
        entries: (1..=64).map(entry).collect(),
    })
}

/// A frame with a body of 256 bytes.
pub fn frame() -> Frame {
    Frame {
        version: 1,
        channel: 0,
        lane: Lane::Log,
        kind: 5,
        body: Bytes::from(vec![7; 256]),
    }
}
