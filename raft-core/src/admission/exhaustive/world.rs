//! Several disks, what can happen between them, and what must hold.

use std::collections::BTreeMap;
use std::format;
use std::rc::Rc;
use std::string::String;
use std::vec::Vec;

use bytes::BytesMut;
use quorate_test_kit::search::{Fingerprint, Map, Model, fingerprint};
use quorate_transport::Wire;

use super::Scene;
use super::disk::Disk;
use crate::wire::encode_entries;
use crate::{Entry, Message, Role};

/// The numbers are positions in [`Scene::ids`].
#[derive(Clone, Copy, Debug)]
pub(super) enum Step {
    /// The first disk greets the second.
    Greet(u8, u8, Fate),
    /// The first disk asks the second for its vote, or sends it an entry. The fate is that of the
    /// answer.
    Call(u8, u8, Fate),
    /// The delayed message arrives at this disk.
    Arrive(u8),
    At(u8, Input),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Fate {
    Arrives,
    Lost,
    Delayed,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) enum Input {
    Stand,
    /// One of [`Scene::changes`].
    Change(u8),
    LosePatience,
    Stall,
    Restart,
    /// The id of the sender, and the number of the message.
    Receive(u8, u32),
}

/// How often something may still happen.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Budget {
    pub(super) elections: u8,
    pub(super) changes: u8,
    pub(super) delays: u8,
    pub(super) stalls: u8,
    pub(super) restarts: u8,
}

/// A message that arrives later. `from` and `to` are node ids.
#[derive(Clone, Copy, Hash, PartialEq)]
struct DelayedMessage {
    from: u8,
    to: u8,
    message: u32,
}

#[derive(Clone, Hash)]
pub(super) struct State {
    disks: Vec<u32>,
    delayed: Option<DelayedMessage>,
    pub(super) budget: Budget,
    /// The disk that leads each cluster and term.
    leaders: BTreeMap<(u32, u8), u8>,
    /// The entry at each cluster and index, and the first term that knew it as committed.
    committed: BTreeMap<(u32, u8), (u32, u8)>,
}

/// Numbers values by their keys.
struct Numbers<T>(Map<Fingerprint, u32>, Vec<T>);

impl<T> Numbers<T> {
    fn new() -> Self {
        Self(Map::default(), Vec::new())
    }

    fn of(&mut self, key: Fingerprint, value: impl FnOnce() -> T) -> u32 {
        *self.0.entry(key).or_insert_with(|| {
            self.1.push(value());
            self.1.len() as u32 - 1
        })
    }
}

/// Each state of a disk gets a number, and handles each input only once.
pub(super) struct World {
    scene: Scene,
    /// With the numbers of their entries.
    disks: Numbers<(Disk, Vec<u32>)>,
    entries: Numbers<()>,
    messages: Numbers<Message>,
    results: Map<(u32, Input), (u32, Option<u32>)>,
    sent: Map<(u32, u32, bool), Option<u32>>,
    /// The highest commit index of any state.
    pub(super) reached: u64,
}

impl World {
    /// The world, and its state after [`Scene::prologue`].
    pub(super) fn new(scene: Scene) -> Result<(Self, State), String> {
        let mut world = Self {
            scene,
            disks: Numbers::new(),
            entries: Numbers::new(),
            messages: Numbers::new(),
            results: Map::default(),
            sent: Map::default(),
            reached: 0,
        };
        let empty = |(at, &id)| Disk::empty(at, u64::from(id), scene.founders, scene.founding);
        let disks = scene.ids.iter().enumerate().map(empty);
        let mut state = State {
            disks: disks.map(|disk| world.number(disk)).collect(),
            delayed: None,
            budget: super::PLENTY,
            leaders: BTreeMap::new(),
            committed: BTreeMap::new(),
        };
        for step in (scene.prologue)() {
            state = world.next(&state, step)?.unwrap_or(state);
        }
        state.budget = scene.budget;
        Ok((world, state))
    }

    fn disk(&self, number: u32) -> &Disk {
        &self.disks.1[number as usize].0
    }

    fn cluster(&self, number: u32) -> Option<u32> {
        self.disk(number).raft.adopted().map(|it| it.id.0 as u32)
    }

    fn number(&mut self, disk: Disk) -> u32 {
        let number = |entry: Entry| {
            let mut bytes = BytesMut::new();
            encode_entries(&[entry].into_iter().collect(), &mut bytes);
            self.entries.of(fingerprint(&bytes), || ())
        };
        self.disks.of(fingerprint(&disk.key()), || {
            let log = disk.entries().into_iter().map(number).collect();
            (disk, log)
        })
    }

    fn message(&mut self, message: Message) -> u32 {
        let mut bytes = BytesMut::new();
        message.encode(&mut bytes);
        self.messages
            .of(fingerprint(&(message.kind(), bytes)), || message)
    }

    fn send(&mut self, state: &State, from: u8, to: u8, greets: bool) -> Option<u32> {
        let [from, to] = [from, to].map(|at| state.disks[usize::from(at)]);
        if let Some(known) = self.sent.get(&(from, to, greets)) {
            return *known;
        }
        let make = if greets {
            Disk::greeting_for
        } else {
            Disk::request_for
        };
        let message = make(self.disk(from), self.disk(to)).map(|it| self.message(it));
        self.sent.insert((from, to, greets), message);
        message
    }

    fn result(&mut self, number: u32, input: Input) -> (u32, Option<u32>) {
        if let Some(known) = self.results.get(&(number, input)) {
            return *known;
        }
        let mut disk = self.disk(number).clone();
        match input {
            Input::Stand => disk.stand(),
            Input::Change(at) => disk.change(self.scene.changes[usize::from(at)]),
            Input::LosePatience => disk.lose_patience(),
            Input::Stall => disk.stalled = Some(Rc::new(disk.clone())),
            Input::Restart => disk.restart(),
            Input::Receive(from, message) => {
                let from = quorate_clocks::NodeId(from.into());
                disk.receive(from, self.messages.1[message as usize].clone());
            }
        }
        let answer = disk.drive().map(|answer| self.message(answer));
        let result = (self.number(disk), answer);
        self.results.insert((number, input), result);
        result
    }

    /// Gives a disk an input, checks its next state, and returns its answer.
    fn give(&mut self, state: &mut State, at: u8, input: Input) -> Result<Option<u32>, String> {
        let before = state.disks[usize::from(at)];
        let (after, answer) = self.result(before, input);
        state.disks[usize::from(at)] = after;
        let (Disk { raft, stalled }, log) = &self.disks.1[after as usize];
        let Some(cluster) = self.cluster(after).filter(|_| after != before) else {
            return Ok(answer);
        };
        let logged = raft.membership().cluster().map(|it| it.0 as u32);
        if [logged, self.cluster(before)]
            .into_iter()
            .flatten()
            .any(|it| it != cluster)
        {
            return Err(format!("two clusters meet on disk {at}"));
        }
        if stalled.as_ref().is_some_and(|it| it.raft.is_new()) && !log.is_empty() {
            return Err(format!(
                "disk {at} takes entries before its cluster is durable"
            ));
        }
        let term = raft.term().0 as u8;
        if raft.role == Role::Leader && *state.leaders.entry((cluster, term)).or_insert(at) != at {
            return Err(format!("term {term} has two leaders"));
        }
        self.reached = self.reached.max(raft.commit.0);
        for (index, entry) in (0..raft.commit.0 as u8).zip(log) {
            if state
                .committed
                .entry((cluster, index))
                .or_insert((*entry, term))
                .0
                != *entry
            {
                return Err(format!("two entries are committed at index {}", index + 1));
            }
        }
        Ok(answer)
    }
}

impl Model for World {
    type State = State;
    type Step = Step;
    type Key = Fingerprint;
    type Sent = ();

    fn key(&self, state: &State) -> (Fingerprint, ()) {
        (fingerprint(state), ())
    }

    fn check(&mut self, state: &State) -> Result<(), String> {
        for (at, &number) in state.disks.iter().enumerate() {
            let (Disk { raft, .. }, log) = &self.disks.1[number as usize];
            let lacks = |(&(cluster, index), &(entry, term)): (&(u32, u8), &(u32, u8))| {
                Some(cluster) == self.cluster(number)
                    && u64::from(term) <= raft.term().0
                    && log.get(usize::from(index)) != Some(&entry)
            };
            if raft.role == Role::Leader && state.committed.iter().any(lacks) {
                return Err(format!("disk {at} leads without a committed entry"));
            }
        }
        let mut clusters = state.disks.iter().filter_map(|disk| self.cluster(*disk));
        let first = clusters.next();
        if !self.scene.may_found_twice && clusters.any(|other| Some(other) != first) {
            return Err("there is a second cluster".into());
        }
        Ok(())
    }

    fn steps(&self, state: &State) -> Vec<Step> {
        let ids = self.scene.ids;
        let budget = state.budget;
        let mut steps = Vec::new();
        let may_delay = budget.delays > 0 && state.delayed.is_none();
        for (at, id) in (0..).zip(ids) {
            let Disk { raft, stalled } = self.disk(state.disks[usize::from(at)]);
            let leads = raft.role == Role::Leader;
            let calls = raft.role != Role::Follower;
            let mut add = |is_possible: bool, step| steps.extend(is_possible.then_some(step));
            for (to, _) in (0..).zip(ids).filter(|(_, other)| *other != id) {
                add(true, Step::Greet(at, to, Fate::Arrives));
                add(
                    may_delay && raft.is_new(),
                    Step::Greet(at, to, Fate::Delayed),
                );
                add(calls, Step::Call(at, to, Fate::Arrives));
                add(calls, Step::Call(at, to, Fate::Lost));
                add(calls && may_delay, Step::Call(at, to, Fate::Delayed));
            }
            for change in 0..self.scene.changes.len() as u8 {
                add(
                    leads && budget.changes > 0,
                    Step::At(at, Input::Change(change)),
                );
            }
            add(
                state.delayed.is_some_and(|it| it.to == *id),
                Step::Arrive(at),
            );
            add(budget.elections > 0, Step::At(at, Input::Stand));
            add(raft.is_new(), Step::At(at, Input::LosePatience));
            // Any other disk that stalls is just silent.
            let may_stall = (leads || raft.is_new()) && stalled.is_none();
            add(may_stall && budget.stalls > 0, Step::At(at, Input::Stall));
            add(budget.restarts > 0, Step::At(at, Input::Restart));
        }
        steps
    }

    fn next(&mut self, state: &State, step: Step) -> Result<Option<State>, String> {
        let ids = self.scene.ids;
        let mut next = state.clone();
        let id = |at: u8| ids[usize::from(at)];
        let (from, to, message, fate) = match step {
            Step::Greet(from, to, fate) => (id(from), to, self.send(state, from, to, true), fate),
            Step::Call(from, to, fate) => {
                let Some(request) = self.send(state, from, to, false) else {
                    return Ok(None);
                };
                let answer = self.give(&mut next, to, Input::Receive(id(from), request))?;
                (id(to), from, answer, fate)
            }
            Step::Arrive(at) => {
                let DelayedMessage { from, message, .. } = next.delayed.take().unwrap();
                (from, at, Some(message), Fate::Arrives)
            }
            Step::At(at, input) => {
                match input {
                    Input::Stand => next.budget.elections -= 1,
                    Input::Change(_) => next.budget.changes -= 1,
                    Input::Stall => next.budget.stalls -= 1,
                    Input::Restart => next.budget.restarts -= 1,
                    Input::LosePatience | Input::Receive(..) => {}
                }
                self.give(&mut next, at, input)?;
                (id(at), at, None, Fate::Lost)
            }
        };
        match (message, fate) {
            (Some(message), Fate::Arrives) => {
                self.give(&mut next, to, Input::Receive(from, message))?;
            }
            (Some(message), Fate::Delayed) => {
                next.budget.delays -= 1;
                next.delayed = Some(DelayedMessage {
                    from,
                    to: id(to),
                    message,
                });
            }
            _ => {}
        }
        Ok((next.disks != state.disks || next.delayed != state.delayed).then_some(next))
    }
}
