//! Compares `VectorSession` with the definitions of the guarantees over plain sets of writes.

use alloc::string::ToString;
use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;
use quorate_clocks::SplitMix64;
use quorate_test_kit::bound;

use crate::session::{
    Guarantees, Op, Token, VectorAdmit, VectorSession, VectorToken, VectorTokenError, WriteOrder,
};
use crate::{Actor, Dot, DotRange, Incarnation, NodeId, VersionVector};

/// A set of writes, with one bit for each.
type Writes = u128;

#[derive(Clone, Default)]
struct Replica {
    applied: VersionVector,
    has: Writes,
}

#[derive(Clone, Default)]
struct Client {
    token: VectorToken,
    read: Writes,
    written: Writes,
}

fn actor(node: usize) -> Actor {
    Actor::new(NodeId(node as u64), Incarnation(1))
}

fn session(guarantees: Guarantees) -> VectorSession {
    VectorSession::new(guarantees, WriteOrder::Everywhere).unwrap()
}

/// The guarantees that an operation of `client` breaks on a replica that `has` these writes.
fn breaks(op: Op, client: &Client, has: Writes) -> Guarantees {
    let unless_present = |writes: Writes, guarantee| {
        if writes & !has == 0 {
            Guarantees::NONE
        } else {
            guarantee
        }
    };
    match op {
        Op::Read => {
            unless_present(client.written, Guarantees::READ_YOUR_WRITES)
                | unless_present(client.read, Guarantees::MONOTONIC_READS)
        }
        Op::Write => {
            unless_present(client.written, Guarantees::MONOTONIC_WRITES)
                | unless_present(client.read, Guarantees::WRITES_FOLLOW_READS)
        }
    }
}

/// Returns the guarantees that some reader saw broken. Unless the store `sends_predecessors`, a
/// replica sends only its own writes.
fn run(seed: u64, wanted: Guarantees, sends_predecessors: bool) -> Guarantees {
    let mut random = SplitMix64::new(seed);
    let mut actors = [0, 1, 2].map(actor);
    let mut replicas = vec![Replica::default(); 3];
    let mut own_writes = replicas.clone();
    let mut clients = vec![Client::default(); 10];
    // Each write, and its client just before it.
    let mut writes: Vec<(Writes, Client)> = Vec::new();
    let mut broken = Guarantees::NONE;
    for step in 0..Writes::BITS {
        let at = random.index(3);
        if random.one_in(20) {
            actors[at] = actors[at].next_life().unwrap();
        }
        if random.one_in(3) {
            let sources = if sends_predecessors {
                &replicas
            } else {
                &own_writes
            };
            let message = sources[random.index(3)].clone();
            replicas[at].applied.merge(&message.applied);
            replicas[at].has |= message.has;
        }
        let client = &mut clients[random.index(10)];
        if random.one_in(4) {
            let vectors = replicas.iter().map(|it| it.applied.clone());
            client
                .token
                .drop_stable(&vectors.reduce(|a, b| a.meet(&b)).unwrap());
        }
        let mut session = session(wanted).with_token(client.token.clone());
        let op = [Op::Read, Op::Write][random.index(2)];
        let replica = &mut replicas[at];
        let serves = session.admit(op, &replica.applied).is_serve();
        let is_harmless = wanted.without(breaks(op, client, replica.has)) == wanted;
        assert!(serves || !is_harmless, "seed {seed}: a needless wait");
        if !serves {
            continue;
        }
        if op == Op::Read {
            broken = broken | breaks(op, client, replica.has);
            for (_, writer) in writes.iter().filter(|(write, _)| replica.has & write != 0) {
                broken = broken | breaks(Op::Write, writer, replica.has);
            }
            session.observe_read(&replica.applied);
            client.read |= replica.has;
        } else {
            let dot = replica.applied.increment(actors[at]).unwrap();
            session.observe_write(dot);
            own_writes[at].applied.observe(dot);
            writes.push((1 << step, client.clone()));
            for set in [
                &mut replica.has,
                &mut own_writes[at].has,
                &mut client.written,
            ] {
                *set |= 1 << step;
            }
        }
        client.token = session.token().to_string().parse().unwrap();
    }
    broken
}

fn broken(wanted: Guarantees, sends_predecessors: bool) -> Guarantees {
    let runs = (0..bound(10, 500)).map(|seed| run(seed, wanted, sends_predecessors));
    runs.fold(Guarantees::NONE, Guarantees::with)
}

#[test]
fn exactly_the_chosen_guarantees_hold() {
    for bits in 0..16 {
        let all = Guarantees::CAUSAL.iter().enumerate();
        let chosen = all.filter(|(at, _)| bits & (1 << at) != 0);
        let wanted = chosen.fold(Guarantees::NONE, |set, (_, it)| set | it.into());
        assert_eq!(
            broken(wanted, true),
            Guarantees::CAUSAL.without(wanted),
            "{wanted}"
        );
    }
}

#[test]
fn only_the_guarantees_about_writes_need_the_store() {
    let refused = VectorSession::new(Guarantees::CAUSAL, WriteOrder::Unordered).unwrap_err();
    assert_eq!(broken(Guarantees::CAUSAL, false), refused.guarantees);
    let reads = VectorSession::new(Guarantees::READS, WriteOrder::Unordered);
    assert_eq!(reads, Ok(VectorSession::default()));
}

/// Has read three writes of node 1, and made the fourth write of node 2.
pub(super) fn token() -> VectorToken {
    let mut session = VectorSession::default();
    session.observe_read(&Dot::new(actor(1), 3).into());
    session.observe_write(Dot::new(actor(2), 4));
    session.into_token()
}

#[test]
fn a_merged_session_waits_for_the_writes_of_both() {
    let mut session = VectorSession::default();
    session.observe_write(Dot::new(actor(3), u64::MAX));
    session.merge(&token());
    let missing = [(1, 2, 3), (2, 1, 4), (3, 1, u64::MAX)]
        .map(|(node, first, last)| DotRange::new(actor(node), first, last).unwrap())
        .to_vec();
    let admit = session.admit(Op::Read, &Dot::new(actor(1), 1).into());
    assert_eq!(admit, VectorAdmit::Wait { missing });

    let all = session.requirement(Op::Read);
    assert!(session.admit(Op::Read, &all).is_serve());
    let mut token = session.into_token();
    token.drop_stable(&all);
    assert_eq!(token, VectorToken::new());
}

#[test]
fn the_encodings_are_as_specified() {
    let bytes = [b'v', b'1', b'.', 4, 1, 1, 1, 3, 1, 2, 1, 4];
    assert_eq!(token().to_bytes(), bytes);
    assert_eq!(VectorToken::from_bytes(&bytes), Ok(token()));
    let text = "v1.BAEBAQMBAgEE";
    assert_eq!(token().to_string(), text);
    assert!((0..bytes.len()).all(|end| VectorToken::from_bytes(&bytes[..end]).is_err()));
    assert!((0..text.len()).all(|end| text[..end].parse::<VectorToken>().is_err()));

    assert!(text.parse::<Token>().is_err() && Token::from_bytes(&bytes).is_err());
    for (other, found) in [("v2.AQAA", "v2."), ("2.AgAEAAIi", "2.")] {
        let found = found.to_string();
        assert_eq!(
            other.parse::<VectorToken>(),
            Err(VectorTokenError::Version { found })
        );
    }
}

proptest! {
    #[test]
    fn a_changed_token_is_refused_or_canonical(at in 0..12_usize, byte: u8, text in "v1\\..{0,8}") {
        let mut bytes = token().to_bytes();
        bytes[at] = byte;
        if let Ok(token) = VectorToken::from_bytes(&bytes) {
            prop_assert_eq!(token.to_bytes(), bytes);
        }
        if let Ok(token) = text.parse::<VectorToken>() {
            prop_assert_eq!(token.to_string(), text);
        }
    }
}
