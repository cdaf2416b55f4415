//! Parts of a history, and their verdicts.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::deduce::Asked;
use super::partition::Partition;
use super::quick::Timed;
use super::search::{Found, Search};
use super::ties::{Clock, Ties};
use super::{Budget, Core, Fuel, Quick, answer_of, certificate, sorted};
use crate::{History, Model, Outcome};

/// The maximum number of clients whose ties the rules try after each refuted guess.
const SUSPECTED_CLIENTS: usize = 3;

/// Operations on one object, as positions in the history. A [joint](Judge::is_joint) judge takes
/// those on several.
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
    /// Whether a part may have operations on several objects.
    pub(super) is_joint: bool,
    pub(super) ties: Option<Arc<Ties>>,
    /// Replaces the times of the history. Only set if there are ties.
    clock: Option<Clock>,
}

impl<M: Model> Clone for Judge<'_, M> {
    fn clone(&self) -> Self {
        Self {
            ties: self.ties.clone(),
            ..*self
        }
    }
}

impl<'a, M: Model> Judge<'a, M> {
    pub(super) fn new(model: &'a M, history: &'a History<M::Input, M::Output>) -> Self {
        Self {
            model,
            history,
            memory_bytes: Budget::default().memory_bytes,
            is_general: false,
            is_joint: false,
            ties: Ties::of(history).map(Arc::new),
            clock: None,
        }
    }

    /// The same judge with finer times.
    pub(super) fn with(&self, clock: Clock) -> Self {
        Self {
            clock: Some(clock),
            ..self.clone()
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

    /// Splits an order into those of its objects.
    pub(super) fn by_object(&self, order: &[usize]) -> BTreeMap<M::Key, Vec<usize>> {
        let mut orders = BTreeMap::<_, Vec<_>>::new();
        for &at in order {
            orders.entry(self.key(at)).or_default().push(at);
        }
        orders
    }

    pub(super) fn key(&self, at: usize) -> M::Key {
        self.model.key(&self.history.operations[at].input)
    }

    /// The operations on these objects together.
    pub(super) fn on<'k>(&self, keys: impl IntoIterator<Item = &'k M::Key>) -> Part
    where
        M::Key: 'k,
    {
        let mut objects = self.objects();
        let mut all = Part::default();
        for object in keys.into_iter().filter_map(|key| objects.remove(key)) {
            all.kept.extend(object.kept);
            all.perhaps.extend(object.perhaps);
        }
        all
    }

    /// Asks the model's rules. An order is only a guess.
    pub(super) fn deduce(&self, part: &Part) -> Quick {
        if self.is_general || self.is_joint {
            return Quick::Unsuited;
        }
        let by_times = self.model.deduce(&self.asked(&part.kept, &part.perhaps));
        match (&self.ties, &by_times) {
            (Some(_), Quick::Violated { .. }) => by_times,
            (Some(_), Quick::Holds(order)) if self.is_order(part, order) => by_times,
            (Some(ties), _) if self.clock.is_none() => self.deduce_with_ties(part, ties),
            _ => by_times,
        }
    }

    /// Asks the rules with finer times. If they refute a guess, that only tells whose ties to try.
    fn deduce_with_ties(&self, part: &Part, ties: &Ties) -> Quick {
        let mut clients = Vec::new();
        for guess in Clock::GUESSES {
            match self.with(guess).deduce(part) {
                Quick::Holds(order) if self.is_order(part, &order) => return Quick::Holds(order),
                Quick::Violated { kept } => {
                    let limit = clients.len() + SUSPECTED_CLIENTS;
                    let latest_first = self.by_return(&kept).into_iter().rev();
                    for client in latest_first.filter_map(|at| ties.client(at)) {
                        if clients.len() < limit && !clients.contains(&client) {
                            clients.push(client);
                        }
                    }
                }
                _ => {}
            }
        }
        (clients.into_iter())
            .map(|client| self.with(Clock::OfClient(client)).deduce(part))
            .find(|answer| matches!(answer, Quick::Violated { .. }))
            .unwrap_or(Quick::Unsuited)
    }

    /// The operations of `kept` with their answers, and then those of `perhaps` without.
    pub(super) fn asked(
        &self,
        kept: &[usize],
        perhaps: &[usize],
    ) -> Vec<Asked<'a, M::Input, M::Output>> {
        let mut asked = asked(self.history, kept, perhaps);
        if self.clock.is_some() {
            for one in &mut asked {
                one.call = self.call(one.position);
                one.ret = one.ret.map(|_| self.ret(one.position));
            }
        }
        asked
    }

    pub(super) fn is_order(&self, part: &Part, order: &[usize]) -> bool {
        certificate::is_order(self, &part.kept, order)
    }

    /// Whether the history has ties, and one client ran these operations in this order.
    pub(super) fn is_own_earlier(&self, first: usize, second: usize) -> bool {
        (self.ties.as_ref()).is_some_and(|ties| ties.is_before(first, second))
    }

    pub(super) fn search(&self, part: &Part) -> Search<'a, M> {
        let partition = Partition::new(self, &part.kept, &part.perhaps);
        Search::new(self.clone(), partition)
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
        self.sorted(positions, |at| self.ret(at))
    }

    pub(super) fn by_call(&self, positions: &[usize]) -> Vec<usize> {
        self.sorted(positions, |at| self.call(at))
    }

    fn sorted(&self, positions: &[usize], time: impl Fn(usize) -> u64) -> Vec<usize> {
        match &self.ties {
            Some(ties) => ties.sorted(positions, &time),
            None => sorted::by_time(positions, time),
        }
    }

    pub(super) fn last_return(&self, positions: &[usize]) -> u64 {
        positions.iter().map(|&at| self.ret(at)).max().unwrap_or(0)
    }

    pub(super) fn call(&self, at: usize) -> u64 {
        match (self.clock, &self.ties) {
            (Some(clock), Some(ties)) => ties.call(at, clock),
            _ => self.history.operations.get(at).map_or(0, |it| it.call),
        }
    }

    pub(super) fn ret(&self, at: usize) -> u64 {
        match (self.clock, &self.ties) {
            (Some(clock), Some(ties)) => ties.ret(at, clock),
            _ => self.history.operations.get(at).map_or(0, |it| it.ret),
        }
    }
}

fn asked<'a, I, O>(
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
