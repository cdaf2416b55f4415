//! The states and steps of a Raft cluster, as a model for the exhaustive search.
//!
//! A member is deterministic, so the real machine runs only once for each pair of a member's state
//! and an input. Member states, messages and histories are numbered, and a state of the cluster is
//! six numbers. So millions of them fit in memory.
//!
//! Three rules reduce the number of states without missing a violation. They rely on this: a sent
//! message may arrive at any time, any number of times, or never. So a cluster with more messages
//! can do everything that one with fewer messages can.
//!
//! * A message that changes nothing except which messages are sent arrives at once.
//! * A state is skipped if a known one differs only by having more messages.
//! * States that differ only in the ids of the members are one state (see `names`).

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;
use quorate_test_kit::search::bits::{add, contains, is_subset, iter};
use quorate_test_kit::search::{self, Map, Model, Numbered};

use super::member::{Input, Member, Noticed};
use super::names::{self, Names};
use super::properties::{History, Summary};
use super::{Bounds, Explored};
use crate::{Message, Role};

/// A state of the cluster without its messages.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Cluster {
    pub(super) members: [u32; 3],
    pub(super) history: u32,
    pub(super) used: Used,
}

/// A state of the cluster.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct State {
    pub(super) cluster: Cluster,
    /// The set of all messages that were ever sent.
    pub(super) messages: u32,
}

/// How many events of each kind have happened.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct Used {
    proposals: u8,
    reads: u8,
    crashes: u8,
    beats: u8,
    compactions: u8,
}

/// The next event.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Step {
    Deliver(u32),
    Timeout,
    Beat,
    Propose,
    Read,
    Written,
    Crash(u8),
    Compact,
    Hint,
}

/// The result of one step of one member.
pub(super) struct After {
    /// Identifies this result, for `World::later`.
    number: u32,
    pub(super) member: u32,
    pub(super) sent: Box<[u32]>,
    noticed: Noticed,
    has_crashed: bool,
}

/// The effect of messages on a member state.
#[derive(Default)]
struct Arrivals {
    /// The messages whose effect is known.
    known: Vec<u64>,
    /// The messages that change nothing except which messages are sent.
    harmless: Vec<u64>,
    /// The answers to these messages.
    answered: Vec<(u32, Box<[u32]>)>,
}

impl After {
    fn changes_nothing_for(&self, member: u32) -> bool {
        self.member == member && self.noticed.is_nothing()
    }
}

pub(super) struct World {
    bounds: Bounds,
    pub(super) members: Numbered<Member>,
    summaries: Vec<Summary>,
    pub(super) messages: Numbered<(NodeId, NodeId, Message)>,
    /// The messages to each member.
    pub(super) inboxes: [Vec<u64>; 3],
    /// Their effect on each member state.
    arrivals: Vec<Arrivals>,
    /// Sets of message numbers, as bits.
    pub(super) sets: Numbered<Rc<[u64]>>,
    pub(super) histories: Numbered<History>,
    pub(super) after: Map<(u32, Step), Rc<After>>,
    /// The results of [`deliver_what_changes_nothing`](Self::deliver_what_changes_nothing).
    closed: Map<([u32; 3], u32), u32>,
    /// The next history, by history and outcome of a step.
    later: Map<(u32, u32), u32>,
    pub(super) names: Names,
    first: State,
    explored: Explored,
}

impl World {
    fn new(bounds: Bounds) -> Self {
        let mut world = Self {
            bounds,
            members: Numbered::default(),
            summaries: Vec::new(),
            messages: Numbered::default(),
            inboxes: Default::default(),
            arrivals: Vec::new(),
            sets: Numbered::default(),
            histories: Numbered::default(),
            after: Map::default(),
            closed: Map::default(),
            later: Map::default(),
            names: Names::new(&bounds),
            first: State::default(),
            explored: Explored::default(),
        };
        let mut first = State::default();
        for (id, member) in (1..=bounds.members).zip(&mut first.cluster.members) {
            *member = world.member(Member::new(NodeId(id), &bounds), None);
        }
        first.messages = world.sets.number(Rc::from([]));
        first.cluster.history = world.histories.number(History::default());
        world.first = first;
        world
    }

    pub(super) const fn count(&self) -> usize {
        self.bounds.members as usize
    }

    /// `origin` is the state before, and the step from there.
    fn member(&mut self, member: Member, origin: Option<(u32, Step)>) -> u32 {
        let number = self.members.number(member);
        if number as usize == self.summaries.len() {
            self.summaries.push(Summary::new(self.members.get(number)));
            self.names.origins.push(origin);
            self.arrivals.push(Arrivals::default());
        }
        number
    }

    /// Makes one step of one member. Runs the machine only if the result is unknown.
    pub(super) fn step(&mut self, number: u32, step: Step) -> Result<Rc<After>, String> {
        if let Some(after) = self.after.get(&(number, step)) {
            return Ok(Rc::clone(after));
        }
        let member = self.members.get(number);
        let id = member.raft.config.id;
        let input = match step {
            Step::Deliver(message) => {
                let (from, _, message) = self.messages.get(message);
                Input::Deliver(*from, message)
            }
            Step::Timeout => Input::Timeout,
            Step::Beat => Input::Beat,
            Step::Propose => Input::Propose,
            Step::Read => Input::Read,
            Step::Written => Input::Written,
            Step::Crash(written) => Input::Crash(usize::from(written)),
            Step::Compact => Input::Compact,
            Step::Hint => Input::Hint,
        };
        let (next, mut noticed) = member.after(input, &self.bounds)?;
        let sent = core::mem::take(&mut noticed.sent).into_iter();
        let sent = sent.map(|transmit| {
            let message = without_marks(transmit.message);
            number_message(
                &mut self.messages,
                &mut self.inboxes,
                (id, transmit.to, message),
            )
        });
        let after = Rc::new(After {
            sent: sent.collect::<BTreeSet<_>>().into_iter().collect(),
            number: u32::try_from(self.after.len()).expect("fewer than 2^32 results"),
            member: self.member(next, Some((number, step))),
            noticed,
            has_crashed: matches!(step, Step::Crash(_)),
        });
        self.after.insert((number, step), Rc::clone(&after));
        if let Step::Deliver(message) = step {
            let arrivals = &mut self.arrivals[number as usize];
            add(&mut arrivals.known, message);
            if after.changes_nothing_for(number) {
                add(&mut arrivals.harmless, message);
                if !after.sent.is_empty() {
                    arrivals.answered.push((message, after.sent.clone()));
                }
            }
        }
        Ok(after)
    }

    /// Whether the member must wait for its disk.
    fn is_full(&self, member: u32) -> bool {
        let limit = self.bounds.waiting_writes;
        limit > 0 && self.members.get(member).writing.len() >= limit
    }

    /// The state after a step, before its members are renamed.
    fn apply(&mut self, state: &State, at: usize, step: Step) -> Result<State, String> {
        let after = self.step(state.cluster.members[at], step)?;
        let mut next = *state;
        next.cluster.members[at] = after.member;
        let used = &mut next.cluster.used;
        match step {
            Step::Propose => used.proposals += 1,
            Step::Read => used.reads += 1,
            Step::Crash(_) => used.crashes += 1,
            Step::Beat => used.beats += 1,
            Step::Compact => used.compactions += 1,
            Step::Deliver(_) | Step::Timeout | Step::Written | Step::Hint => {}
        }
        next.cluster.history = self.later(state.cluster.history, at, &after)?;
        next.messages = self.deliver_what_changes_nothing(&next, &after.sent)?;
        Ok(next)
    }

    fn later(&mut self, history: u32, at: usize, after: &After) -> Result<u32, String> {
        if let Some(&later) = self.later.get(&(history, after.number)) {
            return Ok(later);
        }
        let summary = &self.summaries[after.member as usize];
        let id = NodeId(at as u64 + 1);
        let before = self.histories.get(history);
        let later = before.after(id, summary, &after.noticed, after.has_crashed)?;
        let later = self.histories.number(later);
        self.later.insert((history, after.number), later);
        Ok(later)
    }

    /// Adds sent messages, and the answers of all members that do not change when they answer.
    fn deliver_what_changes_nothing(&mut self, state: &State, sent: &[u32]) -> Result<u32, String> {
        let before = Rc::clone(self.sets.get(state.messages));
        let mut all = before.to_vec();
        for &message in sent {
            add(&mut all, message);
        }
        let key = (state.cluster.members, self.sets.number(Rc::from(&*all)));
        if let Some(&closed) = self.closed.get(&key) {
            return Ok(closed);
        }
        let mut is_new = true;
        while core::mem::take(&mut is_new) {
            for (at, member) in state
                .cluster
                .members
                .into_iter()
                .enumerate()
                .take(self.count())
            {
                if self.is_full(member) {
                    continue;
                }
                let known = &self.arrivals[member as usize].known;
                let new: Vec<u32> = iter(&all, &self.inboxes[at], known).collect();
                for message in new {
                    self.step(member, Step::Deliver(message))?;
                }
                for (message, answers) in &self.arrivals[member as usize].answered {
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

    /// `names` has the original position of each member.
    fn describe(&self, at: usize, step: Step, names: [usize; 3]) -> String {
        let name = |at: usize| names[at] + 1;
        match step {
            Step::Deliver(message) => {
                let (from, _, message) = self.messages.get(message);
                let from = name(from.0 as usize - 1);
                format!("n{} gets from n{from}: {message:?}\n", name(at))
            }
            _ => format!("n{}: {step:?}\n", name(at)),
        }
    }
}

impl Model for World {
    type State = State;
    /// The position of a member, and its event.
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
        let members = &state.cluster.members[..self.count()];
        let summaries = members
            .iter()
            .map(|&member| &self.summaries[member as usize]);
        let summaries: Vec<&Summary> = summaries.collect();
        let history = self.histories.get(state.cluster.history);
        let explored = &mut self.explored;
        explored.most_terms_led = explored.most_terms_led.max(history.terms_led());
        explored.most_committed = explored.most_committed.max(history.committed());
        history.check(&summaries)
    }

    fn steps(&self, state: &State) -> Vec<(usize, Step)> {
        let Cluster { members, used, .. } = state.cluster;
        let sent = self.sets.get(state.messages);
        let mut steps = Vec::new();
        for (at, member) in members.into_iter().enumerate().take(self.count()) {
            let writing = self.members.get(member).writing.len();
            if writing > 0 {
                steps.push((at, Step::Written));
            }
            if used.crashes < self.bounds.crashes {
                let written = 0..=u8::try_from(writing).unwrap_or(u8::MAX);
                steps.extend(written.map(|written| (at, Step::Crash(written))));
            }
            if self.is_full(member) {
                continue;
            }
            let summary = &self.summaries[member as usize];
            let leads = summary.role() == Role::Leader;
            if leads || summary.term().0 < self.bounds.terms {
                steps.push((at, Step::Timeout));
            }
            if self.bounds.has_hints && summary.role() == Role::Follower {
                steps.push((at, Step::Hint));
            }
            if leads && used.proposals < self.bounds.proposals {
                steps.push((at, Step::Propose));
            }
            if leads && used.reads < self.bounds.reads {
                steps.push((at, Step::Read));
            }
            if leads && used.beats < self.bounds.beats {
                steps.push((at, Step::Beat));
            }
            if used.compactions < self.bounds.compactions && summary.commit() > 0 {
                steps.push((at, Step::Compact));
            }
            // `deliver_what_changes_nothing` has delivered the others.
            let arriving = iter(
                sent,
                &self.inboxes[at],
                &self.arrivals[member as usize].harmless,
            );
            steps.extend(arriving.map(|message| (at, Step::Deliver(message))));
        }
        steps
    }

    fn next(&mut self, state: &State, (at, step): (usize, Step)) -> Result<Option<State>, String> {
        let next = self.apply(state, at, step)?;
        if next == *state {
            return Ok(None);
        }
        Ok(Some(self.name(&next)?.0))
    }

    /// Each step may rename the members. Replays the steps, so that a member has one id in all
    /// lines.
    fn trace(&mut self, steps: &[(usize, Step)]) -> String {
        let mut state = self.first;
        let mut first_names = [0, 1, 2];
        let mut lines = String::new();
        for (count, &(at, step)) in (1..).zip(steps) {
            lines += &self.describe(at, step, first_names);
            // The last step may be the one that fails.
            if count < steps.len() {
                let next = self
                    .apply(&state, at, step)
                    .and_then(|next| self.name(&next));
                let (next, names) = next.expect("the search has made this step");
                state = next;
                first_names = names::before(names, first_names);
            }
        }
        lines
    }
}

/// Visits all states within the bounds. Fails at the first violation, with the steps to it.
pub(super) fn explore(bounds: Bounds) -> Result<Explored, String> {
    let mut world = World::new(bounds);
    let first = world.first;
    let searched = search::explore(&mut world, first, bounds.most_states)?;
    if bounds.checks_names {
        world.check_names()?;
    }
    Ok(Explored {
        searched,
        member_states: world.members.count(),
        runs: world.after.len(),
        messages: world.messages.count(),
        sets: world.sets.count(),
        ..world.explored
    })
}

/// Numbers a message, and notes its receiver.
pub(super) fn number_message(
    messages: &mut Numbered<(NodeId, NodeId, Message)>,
    inboxes: &mut [Vec<u64>; 3],
    message: (NodeId, NodeId, Message),
) -> u32 {
    let to = message.1.0 as usize - 1;
    let number = messages.number(message);
    add(&mut inboxes[to], number);
    number
}

/// Removes marks. They are random, and only prove how current a follower is.
fn without_marks(mut message: Message) -> Message {
    match &mut message {
        Message::Heartbeat(heartbeat) => {
            heartbeat.mark = 0;
            heartbeat.mark_commit = crate::Index::ZERO;
        }
        Message::HeartbeatReply(reply) => reply.mark = 0,
        _ => {}
    }
    message
}
