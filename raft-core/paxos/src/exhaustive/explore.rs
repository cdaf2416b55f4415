//! The states and steps of a Paxos cluster, as a model for the exhaustive search.
//!
//! A node is deterministic, so the real machine runs only once for each pair of a node's state and
//! an input. Node states, messages and histories are numbered, and a state of the cluster is a few
//! numbers. So millions of them fit in memory.
//!
//! Two rules reduce the number of states without missing a violation. They rely on this: a sent
//! message may arrive at any time, any number of times, or never. So a cluster with more messages
//! can do everything that one with fewer can.
//!
//! * A message that changes nothing except which messages are sent arrives at once.
//! * A state is skipped if a known one differs only by having more messages.

use alloc::boxed::Box;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;
use quorate_test_kit::search::bits::{add, contains, is_subset, iter};
use quorate_test_kit::search::{self, Map, Model, Numbered};

use super::history::History;
use super::node::{Input, KEY, Node};
use super::{Bounds, Explored};
use crate::{Ballot, Body, Change, Message};

/// A state of the cluster without its messages.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct Cluster {
    nodes: [u32; 4],
    history: u32,
    crashes: u8,
}

/// A state of the cluster.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
struct State {
    cluster: Cluster,
    /// The set of all messages that were ever sent.
    messages: u32,
}

/// The next event at a node.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Step {
    Deliver(u32),
    /// An attempt times out: that of the key if true, otherwise that of the members' register.
    Expire(bool),
    Remove,
    Ask(u8),
    Written,
    Crash(u8),
}

/// The result of one step of one node.
struct After {
    node: u32,
    sent: Box<[u32]>,
    noticed: super::node::Noticed,
}

/// The effect of messages on a node state.
#[derive(Default)]
struct Arrivals {
    /// The messages whose effect is known.
    known: Vec<u64>,
    /// The messages that change nothing except which messages are sent.
    harmless: Vec<u64>,
    /// The answers to these messages.
    answered: Vec<(u32, Box<[u32]>)>,
}

struct World {
    bounds: Bounds,
    nodes: Numbered<Node>,
    messages: Numbered<(NodeId, NodeId, Message)>,
    /// The messages to each node.
    inboxes: [Vec<u64>; 4],
    /// Their effect on each node state.
    arrivals: Vec<Arrivals>,
    /// Sets of message numbers, as bits.
    sets: Numbered<Rc<[u64]>>,
    histories: Numbered<History>,
    after: Map<(u32, Step), Rc<After>>,
    /// The results of [`deliver_what_changes_nothing`](Self::deliver_what_changes_nothing).
    closed: Map<([u32; 4], u32), u32>,
    explored: Explored,
}

impl World {
    fn new(bounds: Bounds) -> (Self, State) {
        let mut world = Self {
            bounds,
            nodes: Numbered::default(),
            messages: Numbered::default(),
            inboxes: Default::default(),
            arrivals: Vec::new(),
            sets: Numbered::default(),
            histories: Numbered::default(),
            after: Map::default(),
            closed: Map::default(),
            explored: Explored::default(),
        };
        let mut first = State::default();
        first.cluster.nodes = [1, 2, 3, 4].map(|id| world.node(Node::new(NodeId(id))));
        first.cluster.history = world.histories.number(History::default());
        first.messages = world.sets.number(Rc::from([]));
        (world, first)
    }

    fn node(&mut self, node: Node) -> u32 {
        let number = self.nodes.number(node);
        if number as usize == self.arrivals.len() {
            self.arrivals.push(Arrivals::default());
        }
        number
    }

    /// Makes one step of one node. Runs the machine only if the result is unknown.
    fn step(&mut self, number: u32, step: Step) -> Result<Rc<After>, String> {
        if let Some(after) = self.after.get(&(number, step)) {
            return Ok(Rc::clone(after));
        }
        let node = self.nodes.get(number);
        let id = node.paxos.config.id;
        let input = match step {
            Step::Deliver(message) => {
                let (from, _, message) = self.messages.get(message);
                Input::Deliver(*from, message)
            }
            Step::Expire(is_key) => Input::Expire(is_key),
            Step::Remove => Input::Remove,
            Step::Ask(at) => Input::Ask(at, self.bounds.asks[usize::from(at)].1),
            Step::Written => Input::Written,
            Step::Crash(written) => Input::Crash(written),
        };
        let (next, mut noticed) = node.after(input, &self.bounds)?;
        let mut sent = Vec::new();
        for transmit in core::mem::take(&mut noticed.sent) {
            let number = self.messages.number((id, transmit.to, transmit.message));
            add(&mut self.inboxes[transmit.to.0 as usize - 1], number);
            sent.push(number);
        }
        let after = Rc::new(After {
            node: self.node(next),
            sent: sent.into(),
            noticed,
        });
        self.after.insert((number, step), Rc::clone(&after));
        if let Step::Deliver(message) = step {
            let arrivals = &mut self.arrivals[number as usize];
            add(&mut arrivals.known, message);
            if after.node == number && after.noticed.is_nothing() {
                add(&mut arrivals.harmless, message);
                if !after.sent.is_empty() {
                    arrivals.answered.push((message, after.sent.clone()));
                }
            }
        }
        Ok(after)
    }

    /// Adds sent messages, and the answers of all nodes that do not change when they answer.
    fn deliver_what_changes_nothing(&mut self, state: &State, sent: &[u32]) -> Result<u32, String> {
        let mut all = self.sets.get(state.messages).to_vec();
        for &message in sent {
            if add(&mut all, message) {
                self.check_proposal(&all, message)?;
            }
        }
        let key = (state.cluster.nodes, self.sets.number(Rc::from(&*all)));
        if let Some(&closed) = self.closed.get(&key) {
            return Ok(closed);
        }
        let mut is_new = true;
        while core::mem::take(&mut is_new) {
            for (at, node) in state.cluster.nodes.into_iter().enumerate() {
                let known = &self.arrivals[node as usize].known;
                let new: Vec<u32> = iter(&all, &self.inboxes[at], known).collect();
                for message in new {
                    self.step(node, Step::Deliver(message))?;
                }
                for (message, answers) in &self.arrivals[node as usize].answered {
                    if contains(&all, *message) {
                        for &answer in answers {
                            is_new |= add(&mut all, answer);
                        }
                    }
                }
            }
        }
        let closed = self.sets.number(Rc::from(all));
        self.closed.insert(key, closed);
        Ok(closed)
    }

    /// A ballot has one value ("Paxos Made Simple", P2).
    fn check_proposal(&self, all: &[u64], message: u32) -> Result<(), String> {
        let proposal = |message: u32| -> Option<(Ballot, &Change)> {
            let (_, _, message) = self.messages.get(message);
            match &message.body {
                Body::Accept { change, .. } => Some((message.ballot, change)),
                _ => None,
            }
        };
        let Some((ballot, change)) = proposal(message) else {
            return Ok(());
        };
        let mut others = iter(all, all, &[]).filter_map(proposal);
        match others.find(|(other, its)| *other == ballot && *its != change) {
            Some((_, other)) => Err(format!("{ballot} has two values: {change:?} and {other:?}")),
            None => Ok(()),
        }
    }

    /// What a caller was told is on the disks of a quorum.
    fn check_durable(&self, state: &State) -> Result<(), String> {
        let told = self.histories.get(state.cluster.history).told();
        let disks = state.cluster.nodes.map(|node| &self.nodes.get(node).disk);
        let holds = |id: NodeId| {
            let disk = disks[id.0 as usize - 1];
            let held = disk.held.get(&KEY).map(|(_, change)| change);
            let held = held.filter(|change| change.accepted != Ballot::ZERO);
            held.map_or(disk.floor, |change| change.version().0) >= told.0
        };
        let members = disks.iter().filter_map(|disk| disk.members.as_ref());
        let newest = members.max_by_key(|members| members.epoch());
        let is_held = match newest {
            Some(members) => members.voters().is_quorum(holds),
            None => self
                .nodes
                .get(state.cluster.nodes[0])
                .paxos
                .config
                .founders
                .is_quorum(holds),
        };
        if !is_held {
            return Err(format!(
                "{told} is not on the disks of a quorum: {disks:#?}"
            ));
        }
        Ok(())
    }

    fn describe(&self, at: usize, step: Step) -> String {
        match step {
            Step::Deliver(message) => {
                let (from, _, message) = self.messages.get(message);
                format!(
                    "n{} gets from {from}: {} {:?}\n",
                    at + 1,
                    message.ballot,
                    message.body
                )
            }
            Step::Ask(ask) => {
                format!("n{}: {:?}\n", at + 1, self.bounds.asks[usize::from(ask)].1)
            }
            _ => format!("n{}: {step:?}\n", at + 1),
        }
    }
}

impl Model for World {
    type State = State;
    /// The position of a node, and its event.
    type Step = (usize, Step);
    type Key = Cluster;
    type Sent = u32;

    const SKIPS_SUPERSEDED: bool = true;

    fn key(&self, state: &State) -> (Cluster, u32) {
        (state.cluster, state.messages)
    }

    fn is_subset(&self, small: &u32, large: &u32) -> bool {
        is_subset(self.sets.get(*small), self.sets.get(*large))
    }

    fn check(&mut self, state: &State) -> Result<(), String> {
        let explored = &mut self.explored;
        let history = self.histories.get(state.cluster.history);
        explored.most_ended = explored.most_ended.max(history.ended());
        for number in state.cluster.nodes {
            let epoch = self.nodes.get(number).paxos.members.epoch();
            explored.last_epoch = explored.last_epoch.max(epoch);
        }
        self.check_durable(state)
    }

    fn steps(&self, state: &State) -> Vec<(usize, Step)> {
        let sent = self.sets.get(state.messages);
        let history = self.histories.get(state.cluster.history);
        let mut steps = Vec::new();
        for (at, number) in state.cluster.nodes.into_iter().enumerate() {
            let node = self.nodes.get(number);
            let writing = node.writing.len() as u8;
            if writing > 0 {
                steps.push((at, Step::Written));
            }
            let has_joined = node.paxos.members.epoch() > 0;
            if has_joined && state.cluster.crashes < self.bounds.crashes {
                steps.extend((0..=writing).map(|written| (at, Step::Crash(written))));
            }
            let tasks = node.paxos.tasks.keys();
            steps.extend(tasks.map(|key| (at, Step::Expire(*key == KEY))));
            let removes = self.bounds.removers.contains(&(at as u8 + 1));
            if removes && !node.paxos.deleted.is_empty() {
                steps.push((at, Step::Remove));
            }
            for (ask, (by, _)) in self.bounds.asks.iter().enumerate() {
                let is_new = history.operations.get(ask).is_none_or(Option::is_none);
                if *by as usize == at + 1 && is_new {
                    steps.push((at, Step::Ask(ask as u8)));
                }
            }
            let harmless = &self.arrivals[number as usize].harmless;
            // `deliver_what_changes_nothing` has delivered the others.
            let arriving = iter(sent, &self.inboxes[at], harmless);
            steps.extend(arriving.map(|message| (at, Step::Deliver(message))));
        }
        steps
    }

    /// Ignores a step that exceeds the bound on rounds.
    fn next(&mut self, state: &State, (at, step): (usize, Step)) -> Result<Option<State>, String> {
        let after = self.step(state.cluster.nodes[at], step)?;
        if self.nodes.get(after.node).paxos.round > self.bounds.rounds {
            return Ok(None);
        }
        let mut next = *state;
        next.cluster.nodes[at] = after.node;
        next.cluster.crashes += u8::from(matches!(step, Step::Crash(_)));
        if !after.noticed.is_nothing() {
            let mut history = self.histories.get(state.cluster.history).clone();
            if let Some((number, change)) = &after.noticed.begun {
                history.begin(usize::from(*number), change.clone());
            }
            for (number, outcome) in &after.noticed.ended {
                history.end(usize::from(*number), outcome.clone());
            }
            if !history.is_linearizable() {
                return Err(format!("not linearizable: {history:#?}"));
            }
            next.cluster.history = self.histories.number(history);
        }
        next.messages = self.deliver_what_changes_nothing(&next, &after.sent)?;
        Ok(Some(next))
    }

    fn trace(&mut self, steps: &[(usize, Step)]) -> String {
        steps
            .iter()
            .map(|&(at, step)| self.describe(at, step))
            .collect()
    }
}

/// The state after the first operations, on a perfect network.
fn after_the_first(world: &mut World, mut state: State) -> Result<State, String> {
    let mut delivered = Vec::new();
    for ask in 0..world.bounds.before {
        let (node, _) = world.bounds.asks[ask];
        let mut next = Some((usize::from(node) - 1, Step::Ask(ask as u8)));
        while let Some((at, step)) = next {
            state = world
                .next(&state, (at, step))?
                .ok_or("more rounds are needed")?;
            let sent = Rc::clone(world.sets.get(state.messages));
            let message = iter(&sent, &sent, &delivered).next();
            next = message.map(|message| {
                add(&mut delivered, message);
                let (_, to, _) = world.messages.get(message);
                (to.0 as usize - 1, Step::Deliver(message))
            });
        }
    }
    Ok(state)
}

/// Visits all states within the bounds. Fails at the first violation, with the steps to it.
pub(super) fn explore(bounds: Bounds) -> Result<Explored, String> {
    let (mut world, first) = World::new(bounds);
    let first = after_the_first(&mut world, first)?;
    Ok(Explored {
        searched: search::explore(&mut world, first, bounds.most_states)?,
        node_states: world.nodes.count(),
        runs: world.after.len(),
        messages: world.messages.count(),
        histories: world.histories.count(),
        ..world.explored
    })
}
