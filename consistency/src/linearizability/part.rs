//! Parts of a history, and their verdicts.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::deduce::Asked;
use super::partition::Partition;
use super::quick::Timed;
use super::search::{Found, Search};
use super::{Budget, Core, Fuel, Quick, answer_of, certificate, sorted};
use crate::{History, Model, Outcome};

/// Operations on one object, as positions in the history.
#[derive(Clone, Default)]
pub(super) struct Part {
    /// The operations whose answers count.
    pub(super) kept: Vec<usize>,
    /// The operations that may or may not have taken effect.
    pub(super) perhaps: Vec<usize>,
}

impl Part {
    pub(super) const fn len(&self) -> usize {
        self.kept.len() + self.perhaps.len()
    }

    pub(super) fn into_core(mut self, is_minimal: bool) -> Core {
        self.kept.sort_unstable();
        self.perhaps.sort_unstable();
        Core {
            kept: self.kept,
            perhaps: self.perhaps,
            is_minimal,
        }
    }

    pub(super) fn without<'a>(&self, dropped: impl IntoIterator<Item = &'a usize>) -> Self {
        let mut dropped: Vec<usize> = dropped.into_iter().copied().collect();
        dropped.sort_unstable();
        let keep = |operations: &[usize]| {
            let stays = |at: &usize| dropped.binary_search(at).is_err();
            operations.iter().copied().filter(stays).collect()
        };
        Self {
            kept: keep(&self.kept),
            perhaps: keep(&self.perhaps),
        }
    }
}

/// Operations that use common values, directly or through others.
#[derive(Default)]
pub(super) struct Group {
    pub(super) members: Vec<usize>,
    has_kept: bool,
}

/// The verdict of a part.
pub(super) enum Decision {
    Order(Vec<usize>),
    /// The rules refute the part, and suspect these operations.
    Refuted(Vec<usize>),
    /// A search of this many steps found no order. Also holds its longest one.
    Exhausted(u64, Vec<usize>),
}

/// Makes and decides the parts of one history.
pub(super) struct Judge<'a, M: Model> {
    pub(super) model: &'a M,
    pub(super) history: &'a History<M::Input, M::Output>,
    pub(super) memory_bytes: u64,
    /// Whether only the depth-first search decides.
    pub(super) is_general: bool,
}

impl<'a, M: Model> Judge<'a, M> {
    pub(super) fn new(model: &'a M, history: &'a History<M::Input, M::Output>) -> Self {
        Self {
            model,
            history,
            memory_bytes: Budget::default().memory_bytes,
            is_general: false,
        }
    }

    pub(super) fn objects(&self) -> BTreeMap<M::Key, Part> {
        let mut objects = BTreeMap::<_, Part>::new();
        for (at, operation) in self.history.operations.iter().enumerate() {
            let key = || self.model.key(&operation.input);
            match operation.output {
                Outcome::Ok(_) => objects.entry(key()).or_default().kept.push(at),
                Outcome::Unknown => objects.entry(key()).or_default().perhaps.push(at),
                Outcome::Failed => {}
            }
        }
        objects
    }

    pub(super) fn object(&self, key: &M::Key) -> Part {
        self.objects().remove(key).unwrap_or_default()
    }

    /// Asks the model's rules. An order is only a guess.
    pub(super) fn deduce(&self, part: &Part) -> Quick {
        if self.is_general {
            return Quick::Unsuited;
        }
        self.model
            .deduce(&asked(self.history, &part.kept, &part.perhaps))
    }

    pub(super) fn is_order(&self, part: &Part, order: &[usize]) -> bool {
        certificate::is_order(self.model, self.history, &part.kept, order)
    }

    pub(super) fn search(&self, part: &Part) -> Search<'a, M> {
        let partition = Partition::new(self.model, self.history, &part.kept, &part.perhaps);
        Search::new(self.model, self.history, partition, !self.is_general)
    }

    /// Decides by the rules, or else by a search. `None` if the fuel or the memory runs out.
    pub(super) fn decide(&self, part: &Part, fuel: &mut Fuel) -> Option<Decision> {
        let mut search = match self.deduce(part) {
            Quick::Holds(order) if self.is_order(part, &order) => {
                return Some(Decision::Order(order));
            }
            Quick::Violated { kept } => return Some(Decision::Refuted(kept)),
            _ if fuel.left() == 0 => return None,
            _ => self.search(part),
        };
        Some(match search.run(fuel, self.memory_bytes).ok()? {
            Found::Order(order) => Decision::Order(order),
            Found::None { deepest } => Decision::Exhausted(search.spent(), deepest),
        })
    }

    /// Ignores some answers, which `ignores` gets by their index in `kept`. Removes the operations
    /// that then change nothing, or that begin after the last kept return.
    pub(super) fn ignoring(&self, part: &Part, ignores: impl Fn(usize) -> bool) -> Part {
        let mut kept = Vec::new();
        let mut perhaps = part.perhaps.clone();
        for (number, &at) in part.kept.iter().enumerate() {
            if ignores(number) {
                &mut perhaps
            } else {
                &mut kept
            }
            .push(at);
        }
        let last = kept.iter().map(|&at| self.ret(at)).max();
        perhaps.retain(|&at| Some(self.call(at)) <= last && !self.is_observation(at));
        Part { kept, perhaps }
    }

    /// Like [`ignoring`](Self::ignoring), and removes the values that no kept operation uses.
    pub(super) fn relaxed(&self, part: &Part, ignores: impl Fn(usize) -> bool) -> Part {
        self.without_unseen(self.ignoring(part, ignores))
    }

    /// Keeps the answers that were given before this time.
    pub(super) fn before(&self, part: &Part, time: u64) -> Part {
        self.relaxed(part, |number| self.ret(part.kept[number]) >= time)
    }

    /// Removes the operations on values that no kept operation uses.
    pub(super) fn without_unseen(&self, mut part: Part) -> Part {
        part.perhaps.retain(|&at| !self.is_observation(at));
        if part.perhaps.is_empty() {
            return part;
        }
        let groups = self.groups(&part).unwrap_or_default();
        let unseen = groups.iter().filter(|group| !group.has_kept);
        part.without(unseen.flat_map(|group| &group.members))
    }

    /// Groups operations that use common values. Returns `None` if the model cannot tell which
    /// values they use.
    ///
    /// Ignored answers count too: some values can be removed from an order in which all answers are
    /// valid, and that order stays valid with fewer answers.
    pub(super) fn groups(&self, part: &Part) -> Option<Vec<Group>> {
        // The first group of each value. A group points to the one that it was merged into.
        let mut of_value = BTreeMap::new();
        let mut parent = Vec::new();
        let root = |parent: &mut [usize], mut at: usize| {
            while parent[at] != at {
                parent[at] = parent[parent[at]];
                at = parent[at];
            }
            at
        };
        let mut members = Vec::new();
        for &at in part.kept.iter().chain(&part.perhaps) {
            let operation = self.history.operations.get(at)?;
            let input = &operation.input;
            let output = answer_of(operation);
            if output.is_none() && self.model.takes_one(input) {
                continue;
            }
            let values = self.model.footprint(input, output)?;
            if output.is_none() && values.is_empty() {
                continue;
            }
            let group = members.len();
            members.push(at);
            parent.push(group);
            for value in values {
                let other = *of_value.entry(value).or_insert(group);
                let one = root(&mut parent, group);
                let other = root(&mut parent, other);
                parent[one.max(other)] = one.min(other);
            }
        }
        let mut groups = Vec::new();
        groups.resize_with(members.len(), Group::default);
        for (number, at) in members.into_iter().enumerate() {
            let group = &mut groups[root(&mut parent, number)];
            group.members.push(at);
            group.has_kept |= number < part.kept.len();
        }
        groups.retain(|group| !group.members.is_empty());
        Some(groups)
    }

    pub(super) fn is_observation(&self, at: usize) -> bool {
        self.history
            .operations
            .get(at)
            .is_some_and(|operation| match &operation.output {
                Outcome::Ok(output) => self.model.is_observation(&operation.input, output),
                _ => self.model.is_read(&operation.input),
            })
    }

    pub(super) fn by_return(&self, positions: &[usize]) -> Vec<usize> {
        sorted::by_time(positions, |at| self.ret(at))
    }

    pub(super) fn last_return(&self, positions: &[usize]) -> u64 {
        positions.iter().map(|&at| self.ret(at)).max().unwrap_or(0)
    }

    pub(super) fn call(&self, at: usize) -> u64 {
        self.history.operations.get(at).map_or(0, |it| it.call)
    }

    pub(super) fn ret(&self, at: usize) -> u64 {
        self.history.operations.get(at).map_or(0, |it| it.ret)
    }
}

/// The operations of `kept` with their answers, and then those of `perhaps` without.
pub(super) fn asked<'a, I, O>(
    history: &'a History<I, O>,
    kept: &[usize],
    perhaps: &[usize],
) -> Vec<Asked<'a, I, O>> {
    let mut asked = Vec::with_capacity(kept.len() + perhaps.len());
    for (positions, is_kept) in [(kept, true), (perhaps, false)] {
        asked.extend(positions.iter().filter_map(|&position| {
            let operation = history.operations.get(position)?;
            let output = answer_of(operation).filter(|_| is_kept);
            Some(Timed {
                position,
                call: operation.call,
                ret: output.map(|_| operation.ret),
                action: (&operation.input, output),
            })
        }));
    }
    asked
}
