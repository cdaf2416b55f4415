//! Treats states that differ only in the ids of the members as one.
//!
//! Raft does not depend on ids, so such states have the same future. The ids inside a machine are
//! never replaced. Instead, the machine runs again with the same events under the other ids. Each
//! run is checked: the result must not depend on the ids.

use alloc::format;
use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;

use quorate_clocks::NodeId;
use quorate_test_kit::search::Map;
use quorate_test_kit::search::bits::{add, iter};

use super::Bounds;
use super::explore::{Cluster, State, Step, World, number_message};

/// A permutation of the ids.
type Renamed = [usize; 3];

const ALL: [Renamed; 6] = [
    [0, 1, 2],
    [1, 0, 2],
    [0, 2, 1],
    [1, 2, 0],
    [2, 0, 1],
    [2, 1, 0],
];

pub(super) struct Names {
    all: &'static [Renamed],
    /// The state and the step from which each member state came.
    pub(super) origins: Vec<Option<(u32, Step)>>,
    members: Map<(u32, usize), u32>,
    messages: Map<(u32, usize), u32>,
    sets: Map<(u32, usize), u32>,
    histories: Map<(u32, usize), u32>,
}

impl Names {
    pub(super) fn new(bounds: &Bounds) -> Self {
        Self {
            all: match bounds.members {
                _ if bounds.has_hints => &ALL[..1],
                2 => &ALL[..2],
                _ => &ALL,
            },
            origins: Vec::new(),
            members: Map::default(),
            messages: Map::default(),
            sets: Map::default(),
            histories: Map::default(),
        }
    }
}

/// The composition of `first` and the inverse of `names`.
pub(super) fn before(names: Renamed, first: Renamed) -> Renamed {
    let mut before = first;
    for (at, new) in names.into_iter().enumerate() {
        before[new] = first[at];
    }
    before
}

impl World {
    /// The representative of all states that differ only in ids, and the permutation that leads to
    /// it.
    pub(super) fn name(&mut self, state: &State) -> Result<(State, Renamed), String> {
        let mut by_members = Vec::with_capacity(self.names.all.len());
        for to in 0..self.names.all.len() {
            let mut members = [0; 3];
            let names = self.names.all[to];
            for (at, new) in names.into_iter().enumerate().take(self.count()) {
                members[new] = self.rename_member(state.cluster.members[at], to)?;
            }
            by_members.push((members, to));
        }
        let least = by_members.iter().map(|(members, _)| *members).min();
        by_members.retain(|(members, _)| Some(*members) == least);
        // Usually the member states decide the order.
        let named = by_members.into_iter().map(|(members, to)| {
            let cluster = Cluster {
                members,
                history: self.rename_history(state.cluster.history, to),
                ..state.cluster
            };
            let messages = self.rename_set(state.messages, to);
            let named = State { cluster, messages };
            (named, self.names.all[to])
        });
        let chosen = named.min_by_key(|(named, _)| (named.cluster.history, named.messages));
        Ok(chosen.expect("there are names"))
    }

    fn rename_member(&mut self, member: u32, to: usize) -> Result<u32, String> {
        if to == 0 {
            return Ok(member);
        }
        if let Some(&renamed) = self.names.members.get(&(member, to)) {
            return Ok(renamed);
        }
        let renamed = match self.names.origins[member as usize] {
            Some((before, step)) => {
                let before = self.rename_member(before, to)?;
                let step = self.rename_step(step, to);
                self.step(before, step)?.member
            }
            // Initial states are numbered by id.
            None => self.names.all[to][member as usize] as u32,
        };
        self.names.members.insert((member, to), renamed);
        Ok(renamed)
    }

    fn rename_step(&mut self, step: Step, to: usize) -> Step {
        match step {
            Step::Deliver(message) => Step::Deliver(self.rename_message(message, to)),
            own => own,
        }
    }

    /// Messages contain no ids, except memberships, which always have all members.
    fn rename_message(&mut self, message: u32, to: usize) -> u32 {
        if let Some(&renamed) = self.names.messages.get(&(message, to)) {
            return renamed;
        }
        let names = self.names.all[to];
        let (from, receiver, what) = self.messages.get(message).clone();
        let renamed = (rename(from, names), rename(receiver, names), what);
        let renamed = number_message(&mut self.messages, &mut self.inboxes, renamed);
        self.names.messages.insert((message, to), renamed);
        renamed
    }

    fn rename_set(&mut self, set: u32, to: usize) -> u32 {
        if to == 0 {
            return set;
        }
        if let Some(&renamed) = self.names.sets.get(&(set, to)) {
            return renamed;
        }
        let messages = Rc::clone(self.sets.get(set));
        let mut all = Vec::with_capacity(messages.len());
        for message in iter(&messages, &messages, &[]) {
            add(&mut all, self.rename_message(message, to));
        }
        let renamed = self.sets.number(Rc::from(all));
        self.names.sets.insert((set, to), renamed);
        renamed
    }

    fn rename_history(&mut self, history: u32, to: usize) -> u32 {
        if to == 0 {
            return history;
        }
        if let Some(&renamed) = self.names.histories.get(&(history, to)) {
            return renamed;
        }
        let names = self.names.all[to];
        let renamed = self.histories.get(history).renamed(|id| rename(id, names));
        let renamed = self.histories.number(renamed);
        self.names.histories.insert((history, to), renamed);
        renamed
    }

    /// Checks that no run depended on the ids.
    pub(super) fn check_names(&mut self) -> Result<(), String> {
        let runs: Vec<(u32, Step)> = self.after.keys().copied().collect();
        for (member, step) in runs {
            let after = self.step(member, step)?;
            for to in 1..self.names.all.len() {
                let other = self.rename_member(member, to)?;
                let its = self.rename_step(step, to);
                let its = self.step(other, its)?;
                let mut sent: Vec<u32> = Vec::new();
                for &message in &after.sent {
                    sent.push(self.rename_message(message, to));
                }
                sent.sort_unstable();
                if self.rename_member(after.member, to)? != its.member || *sent != *its.sent {
                    let member = self.members.get(member);
                    return Err(format!("{step:?} depends on a name: {member:?}"));
                }
            }
        }
        Ok(())
    }
}

fn rename(id: NodeId, names: Renamed) -> NodeId {
    NodeId(names[id.0 as usize - 1] as u64 + 1)
}
