//! Visits every state that three real machines can reach within small bounds, breadth-first.
//!
//! Time advances in steps of one nanosecond, and a lease lasts for a few. A message may arrive at
//! any time after it was sent, any number of times, or never. A node may begin an attempt at any
//! time.
//!
//! At most one node may hold the lease. Until it ends, each node of some majority must know the
//! lease or not vote, so that nobody else can get it. `ALL` has the bounds.
//!
//! Two rules reduce the number of states without missing a violation, because a state with more
//! messages can do all that one with fewer messages can. A message that changes nothing except
//! which messages are sent arrives at once. A state is skipped if a known one differs only by
//! having more messages.
// Nothing depends on the order of the maps.
#![allow(clippy::disallowed_types)]

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;
use std::collections::HashMap;

use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_test_kit::bound;
use quorate_test_kit::search::{self, Model};

use super::{Config, Message, PaxosLease};

#[derive(Clone, Copy, Debug, Default)]
struct Bounds {
    /// The search ends at this time. A lease lasts for 2 ns.
    end: u64,
    /// How many of the three nodes ask for the lease.
    candidates: usize,
    /// The highest round.
    rounds: u64,
    releases: u8,
    crashes: u8,
}

/// A set of message numbers.
type Set = [u128; 2];

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct State {
    nodes: [u32; 3],
    releases: u8,
    crashes: u8,
    /// All messages that were ever sent.
    sent: Set,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Step {
    /// A nanosecond passes, for all nodes.
    Tick,
    /// Begins an attempt, whatever the timers say.
    Ask,
    Release,
    /// The node crashes and starts again.
    Restart,
    Deliver(u32),
}

/// A node, and its incarnation.
type Node = (PaxosLease, u64);

#[derive(Default)]
struct World {
    bounds: Bounds,
    /// The states of single nodes.
    nodes: Vec<Node>,
    numbers: HashMap<Node, u32>,
    /// Sender, receiver and message.
    messages: Vec<(NodeId, NodeId, Message)>,
    /// For each state of a node, the next state and the sent messages.
    after: Vec<HashMap<Step, (u32, Set)>>,
    /// The same for the arrival of each message.
    arrivals: Vec<Vec<Option<(u32, Set)>>>,
}

fn start(id: NodeId, incarnation: u64, now: Instant) -> Node {
    let mut config = Config::new(id, [0, 1, 2].map(NodeId));
    config.term = Duration::from_nanos(2);
    config.retry = Duration::from_nanos(1);
    config.clock_drift_ppm = 0;
    let node = PaxosLease::new(config, Incarnation(incarnation), now);
    (node.expect("a valid configuration"), incarnation)
}

impl World {
    /// Numbers the state of a node, without timers and other things that do not decide who holds
    /// the lease.
    fn number(&mut self, mut node: Node) -> u32 {
        let machine = &mut node.0;
        while machine.poll_event().is_some() {}
        machine.dropped = 0;
        machine.next_at = None;
        machine.granted_by.sort_unstable();
        if let Some(attempt) = &mut machine.attempt {
            attempt.is_refused = false;
        }
        *self.numbers.entry(node).or_insert_with_key(|node| {
            self.nodes.push(node.clone());
            self.after.push(HashMap::new());
            self.arrivals.push(Vec::new());
            self.nodes.len() as u32 - 1
        })
    }

    fn run(&mut self, number: u32, step: Step) -> (u32, Set) {
        let (mut node, mut incarnation) = self.nodes[number as usize].clone();
        let now = node.now;
        match step {
            Step::Tick => node.advance(now + Duration::from_nanos(1)),
            Step::Ask => {
                node.is_wanted = true;
                node.begin_attempt();
            }
            Step::Release => node.release(now),
            Step::Restart => (node, incarnation) = start(node.id(), incarnation + 1, now),
            Step::Deliver(message) => {
                let (from, _, message) = self.messages[message as usize];
                node.handle_message(from, message, now);
            }
        }
        let mut sent = Set::default();
        while let Some(transmit) = node.poll_transmit() {
            let message = (node.id(), transmit.to, transmit.message);
            let known = self.messages.iter().position(|known| *known == message);
            let number = known.unwrap_or_else(|| {
                self.messages.push(message);
                self.messages.len() - 1
            });
            sent[number / 128] |= 1 << (number % 128);
        }
        (self.number((node, incarnation)), sent)
    }

    fn step(&mut self, node: u32, step: Step) -> (u32, Set) {
        let at = node as usize;
        if let Step::Deliver(message) = step {
            if let Some(Some(after)) = self.arrivals[at].get(message as usize) {
                return *after;
            }
            let after = self.run(node, step);
            let known = &mut self.arrivals[at];
            known.resize(known.len().max(message as usize + 1), None);
            known[message as usize] = Some(after);
            return after;
        }
        if let Some(after) = self.after[at].get(&step) {
            return *after;
        }
        let after = self.run(node, step);
        self.after[at].insert(step, after);
        after
    }
}

impl Model for World {
    type State = State;
    /// The position of a node, and its event.
    type Step = (usize, Step);
    type Key = ([u32; 3], u8, u8);
    type Sent = Set;

    fn key(&self, state: &State) -> (Self::Key, Set) {
        ((state.nodes, state.releases, state.crashes), state.sent)
    }

    fn is_subset(&self, small: &Set, large: &Set) -> bool {
        let mut words = small.iter().zip(large);
        words.all(|(small, large)| small & !large == 0)
    }

    fn steps(&self, state: &State) -> Vec<(usize, Step)> {
        let bounds = &self.bounds;
        let mut steps = Vec::new();
        for (at, number) in state.nodes.into_iter().enumerate() {
            let (node, _) = &self.nodes[number as usize];
            if at == 0 && node.now.as_nanos() < bounds.end {
                steps.push((at, Step::Tick));
            }
            if at < bounds.candidates && node.round < bounds.rounds {
                steps.push((at, Step::Ask));
            }
            if node.is_wanted && state.releases < bounds.releases {
                steps.push((at, Step::Release));
            }
            if state.crashes < bounds.crashes {
                steps.push((at, Step::Restart));
            }
        }
        steps.extend(members(state.sent).map(|message| {
            let (_, to, _) = self.messages[message as usize];
            (to.0 as usize, Step::Deliver(message))
        }));
        steps
    }

    fn next(&mut self, state: &State, (at, step): (usize, Step)) -> Result<Option<State>, String> {
        let mut next = *state;
        if step == Step::Tick {
            next.nodes = state.nodes.map(|node| self.step(node, step).0);
        } else {
            let (node, sent) = self.step(state.nodes[at], step);
            next.nodes[at] = node;
            add(&mut next.sent, sent);
            next.releases += u8::from(step == Step::Release);
            next.crashes += u8::from(step == Step::Restart);
            if next == *state {
                return Ok(None);
            }
        }
        // Deliver the messages that change no node.
        let mut before = Set::default();
        while before != next.sent {
            before = next.sent;
            for message in members(before) {
                let node = next.nodes[self.messages[message as usize].1.0 as usize];
                let (after, answers) = self.step(node, Step::Deliver(message));
                if after == node {
                    add(&mut next.sent, answers);
                }
            }
        }
        Ok(Some(next))
    }

    /// At most one node holds the lease. Until it ends, each node of some majority knows it or does
    /// not vote.
    fn check(&mut self, state: &State) -> Result<(), String> {
        let nodes = state.nodes.map(|number| &self.nodes[number as usize].0);
        let now = nodes[0].now;
        let holders: Vec<_> = nodes.iter().filter(|node| node.is_held(now)).collect();
        if let [one, other, ..] = &holders[..] {
            return Err(format!("{} and {} hold the lease", one.id(), other.id()));
        }
        for holder in holders {
            let protects = |id: NodeId| {
                let acceptor = &nodes[id.0 as usize].acceptor;
                let knows = acceptor
                    .lease(now)
                    .is_some_and(|lease| lease.node == holder.id());
                knows || now < acceptor.silent_until
            };
            if !holder.config.voters.is_quorum(protects) {
                return Err(format!("another node can get the lease of {}", holder.id()));
            }
        }
        Ok(())
    }

    fn trace(&mut self, steps: &[(usize, Step)]) -> String {
        let line = |&(at, step): &(usize, Step)| match step {
            Step::Deliver(message) => {
                let (from, to, message) = &self.messages[message as usize];
                format!("{to} gets from {from}: {message:?}\n")
            }
            Step::Tick => "a nanosecond passes\n".into(),
            _ => format!("n{at}: {step:?}\n"),
        };
        steps.iter().map(line).collect()
    }
}

fn add(set: &mut Set, more: Set) {
    for (all, more) in set.iter_mut().zip(more) {
        *all |= more;
    }
}

fn members(set: Set) -> impl Iterator<Item = u32> {
    (0..).zip(set).flat_map(|(at, mut word)| {
        core::iter::from_fn(move || {
            let bit = word.trailing_zeros();
            word &= word.wrapping_sub(1);
            (bit < 128).then_some(at * 128 + bit)
        })
    })
}

/// Visits all states within the bounds, and returns their number. Fails at the first violation,
/// with the steps to it.
fn explore(bounds: &Bounds) -> Result<usize, String> {
    let mut world = World {
        bounds: *bounds,
        ..World::default()
    };
    let nodes = [0, 1, 2].map(|id| {
        let mut node = start(NodeId(id), 1, Instant::ORIGIN);
        // It has run for long enough to vote.
        node.0.acceptor.silent_until = Instant::ORIGIN;
        world.number(node)
    });
    let first = State {
        nodes,
        releases: 0,
        crashes: 0,
        sent: Set::default(),
    };
    Ok(search::explore(&mut world, first, bound(3_000, usize::MAX))?.states)
}

const BOUNDS: Bounds = Bounds {
    end: 2,
    candidates: 2,
    rounds: 1,
    releases: 0,
    crashes: 0,
};

/// What the tests explore.
const ALL: [(&str, Bounds); 3] = [
    (
        "a restart",
        Bounds {
            crashes: 1,
            ..BOUNDS
        },
    ),
    (
        "renewal and release",
        Bounds {
            candidates: 1,
            rounds: 2,
            releases: 1,
            ..BOUNDS
        },
    ),
    (
        "two attempts each",
        Bounds {
            rounds: 2,
            end: 0,
            ..BOUNDS
        },
    ),
];

#[test]
fn at_most_one_node_holds_the_lease() {
    for (name, bounds) in ALL {
        let states = explore(&bounds).unwrap_or_else(|wrong| panic!("{name}: {wrong}"));
        std::println!("{name}: {states} states");
    }
}
