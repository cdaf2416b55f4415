//! A beam search for a valid order. It cannot show that there is none.
//!
//! With many clients, the depth-first search can spend all its time behind one bad choice. This
//! search sorts configurations into layers by their progress, and continues only from the best few
//! of each layer: those that have spent few operations of unknown outcome, and have the most
//! freedom left. At a dead end it goes back some layers, and takes more of each.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use super::deduce::{Asked, Growth};
use super::{Fuel, hash_of};
use crate::Model;

/// Each attempt at the same dead end doubles the width. After this many, the search starts again.
const MAX_ATTEMPTS: usize = 8;
/// Each start doubles the usual width. Beyond this one, the search ends.
const MAX_WIDTH: usize = 64;
/// Layers further back are forgotten.
const MAX_LAYERS: usize = 32 * MAX_ATTEMPTS;
/// From this attempt on, operations of unknown outcome are tried even if nothing needs them yet.
const BLIND_ATTEMPT: usize = 6;
/// The weights of waiting operations in a rank.
const DUTY: i64 = 30;
const MEANS: i64 = 30;
/// The weights of a placed addition, and of a placed operation of unknown outcome.
const PLACED: i64 = 4;
const SPENT: i64 = 25;

pub(super) struct Beam<'a, M: Model> {
    model: &'a M,
    /// The answered operations by their returns, then the others by their calls. Operations are
    /// named by their index here.
    operations: Vec<Asked<'a, M::Input, M::Output>>,
    /// For an operation, the one that a [tie](super::ties) orders directly before it.
    previous: BTreeMap<usize, usize>,
    is_observation: Vec<bool>,
    /// Whether an operation needs a certain state, as a read or a compare-and-set does.
    is_duty: Vec<bool>,
    /// The answered operations by their calls.
    calls: Vec<usize>,
    /// The operations of unknown outcome, grouped by their input.
    twins: Vec<Vec<usize>>,
    /// Empty, unless the object is a growing counter. Then the layers are its sums.
    growth: Vec<Growth>,
    /// The sums that operations have found, sorted. No order may skip one.
    sums: Vec<i128>,
    layers: BTreeMap<i128, Layer<M::State>>,
    /// A tree of all orders.
    trail: Vec<Placed>,
    /// The current layer, and how many more configurations are taken from it.
    layer: i128,
    quota: usize,
    width: usize,
    /// The last layer that was a dead end.
    dead_end: i128,
    /// The attempts to pass `dead_end`.
    attempts: usize,
    held_bytes: usize,
}

/// An operation in the tree of orders.
struct Placed {
    /// The index in `trail` of the operation before this one.
    before: usize,
    /// The index of the operation.
    at: usize,
}

struct Layer<S> {
    /// By rank and hash.
    open: BTreeMap<(i64, u64), Configuration<S>>,
    /// For the hash of each configuration, the fewest operations of unknown outcome that led to it.
    seen: BTreeMap<u64, u32>,
    bytes: usize,
}

#[derive(Clone)]
struct Configuration<S> {
    state: S,
    /// The answered operations that can come next, sorted.
    waiting: Vec<usize>,
    /// How many of `calls` are placed or waiting.
    called: usize,
    /// How many of each of `twins` are placed, and how many in all.
    taken: Arc<[u32]>,
    unknown: u32,
    sum: i128,
    /// How many of `sums` are placed.
    found: usize,
    /// The index of its last operation in `trail`.
    last: usize,
}

pub(super) enum End {
    /// As positions in the history.
    Order(Vec<usize>),
    GivenUp,
}

impl<'a, M: Model> Beam<'a, M> {
    /// `earlier_twins` has for each operation of unknown outcome, by call, the previous one with an
    /// equal input plus 1, or 0. `ties` is [`previous`](super::partition::Partition::previous).
    pub(super) fn new(
        model: &'a M,
        mut operations: Vec<Asked<'a, M::Input, M::Output>>,
        earlier_twins: &[u32],
        ties: &[Option<u32>],
    ) -> Self {
        let answered = operations.len() - earlier_twins.len();
        let positions = Vec::from_iter(operations.iter().take(ties.len()).map(|it| it.position));
        // The sort is stable, so the operations of a tie stay in their order.
        operations[..answered].sort_by_cached_key(|operation| operation.ret);
        let sorted = operations.iter().take(ties.len()).map(|it| it.position);
        let index = BTreeMap::from_iter(sorted.zip(0..));
        let tie = |(position, previous): (&usize, &Option<u32>)| {
            Some((index[position], index[&positions[(*previous)? as usize]]))
        };
        let previous = positions.iter().zip(ties).filter_map(tie).collect();
        let mut twins = Vec::new();
        let mut groups = Vec::new();
        for (at, twin) in (answered..).zip(earlier_twins) {
            let group = twin
                .checked_sub(1)
                .map_or(twins.len(), |twin| groups[twin as usize]);
            twins.resize(twins.len().max(group + 1), Vec::new());
            twins[group].push(at);
            groups.push(group);
        }
        let actions = || operations.iter().map(|operation| operation.action);
        let growth = actions().map(|(input, output)| model.growth(input, output));
        let growth = growth.collect::<Option<Vec<_>>>().unwrap_or_default();
        let mut sums: Vec<_> = growth.iter().filter_map(|(_, found)| *found).collect();
        sums.sort_unstable();
        let initial = model.initial();
        Self {
            model,
            previous,
            is_observation: actions()
                .map(|(input, output)| output.is_some_and(|it| model.is_observation(input, it)))
                .collect(),
            is_duty: actions()
                .map(|(input, output)| model.step(&initial, input, output).is_none())
                .collect(),
            calls: super::sorted::by_time(&Vec::from_iter(0..answered), |at| operations[at].call),
            operations,
            twins,
            growth,
            sums,
            layers: BTreeMap::new(),
            trail: Vec::new(),
            layer: 0,
            quota: 0,
            width: 1,
            dead_end: 0,
            attempts: MAX_ATTEMPTS,
            held_bytes: 0,
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        (self.held_bytes + size_of_val(&self.trail[..])) as u64
    }

    /// Continues from one configuration, or moves to another layer.
    pub(super) fn advance(&mut self, fuel: &mut Fuel) -> Result<(), End> {
        let layer = self.layers.get_mut(&self.layer).filter(|_| self.quota > 0);
        if let Some((_, from)) = layer.and_then(|layer| layer.open.pop_first()) {
            self.quota -= 1;
            return self.expand(&from, fuel);
        }
        if let Some((&next, _)) = self.layers.range(self.layer + 1..).next() {
            self.layer = next;
            if next > self.dead_end {
                self.attempts = 0;
            }
        } else if self.attempts < MAX_ATTEMPTS {
            self.dead_end = self.layer;
            self.attempts += 1;
            let back = self
                .layers
                .keys()
                .rev()
                .take((4 * self.width).min(32) * self.attempts);
            self.layer = back.min().map_or(0, |first| *first);
        } else {
            return self.start(fuel);
        }
        self.quota = self.width << self.attempts;
        while self.layers.len() > MAX_LAYERS
            && let Some(oldest) = self
                .layers
                .first_entry()
                .filter(|it| *it.key() < self.layer)
        {
            self.held_bytes -= oldest.remove().bytes;
        }
        Ok(())
    }

    fn start(&mut self, fuel: &mut Fuel) -> Result<(), End> {
        self.width *= 2;
        if self.width > MAX_WIDTH {
            return Err(End::GivenUp);
        }
        self.layers.clear();
        self.trail.clear();
        self.layer = -1;
        self.dead_end = -1;
        self.attempts = 0;
        self.held_bytes = 0;
        let first = Configuration {
            state: self.model.initial(),
            waiting: Vec::new(),
            called: 0,
            taken: vec![0; self.twins.len()].into(),
            unknown: 0,
            sum: 0,
            found: 0,
            last: usize::MAX,
        };
        self.add(first, fuel)
    }

    /// Of the operations with the same input and effect, tries only the one that is due first.
    fn expand(&mut self, from: &Configuration<M::State>, fuel: &mut Fuel) -> Result<(), End> {
        let now = self.operations[from.waiting[0]].ret;
        let answered = from.waiting.iter().filter(|&&at| !self.is_observation[at]);
        let is_blind = self.attempts >= BLIND_ATTEMPT || !self.growth.is_empty();
        let needs_help = is_blind || self.step(&from.state, from.waiting[0], fuel).is_none();
        let twins = self.twins.iter().take_while(|_| needs_help);
        let unknown = twins.enumerate().filter_map(|(group, twins)| {
            let at = *twins.get(from.taken[group] as usize)?;
            (Some(self.operations[at].call) <= now).then_some((at, Some(group)))
        });
        let choices: Vec<_> = answered.map(|&at| (at, None)).chain(unknown).collect();
        let mut tried = Vec::new();
        for (at, group) in choices {
            if self.waits_for_tie(at, from) {
                continue;
            }
            let Some(state) = self.step(&from.state, at, fuel) else {
                continue;
            };
            if group.is_some() && !is_blind && self.step(&state, from.waiting[0], fuel).is_none() {
                continue;
            }
            let effect = (hash_of(&state), self.operations[at].action.0);
            if tried.contains(&effect) || group.is_some() && state == from.state {
                continue;
            }
            let mut next = from.clone();
            if let Some(group) = group {
                Arc::make_mut(&mut next.taken)[group] += 1;
                next.unknown += 1;
                fuel.spend(next.taken.len() as u64 / 64);
            } else {
                tried.push(effect);
            }
            self.place(&mut next, at, state);
            self.add(next, fuel)?;
        }
        Ok(())
    }

    /// An operation that a tie orders before a candidate was called, so it is placed or waiting.
    fn waits_for_tie(&self, at: usize, of: &Configuration<M::State>) -> bool {
        let previous = self.previous.get(&at);
        previous.is_some_and(|previous| of.waiting.binary_search(previous).is_ok())
    }

    fn step(&self, state: &M::State, at: usize, fuel: &mut Fuel) -> Option<M::State> {
        let (input, output) = self.operations[at].action;
        let next = self.model.step_within(state, input, output, fuel);
        fuel.spend(1).then_some(next)?
    }

    fn place(&mut self, to: &mut Configuration<M::State>, at: usize, state: M::State) {
        self.trail.push(Placed {
            before: to.last,
            at,
        });
        to.state = state;
        to.last = self.trail.len() - 1;
        to.waiting.retain(|&other| other != at);
        if let Some(&(adds, found)) = self.growth.get(at) {
            to.sum += i128::from(adds);
            to.found += usize::from(found.is_some());
        }
    }

    /// Places the observations that fit, and puts the result into its layer.
    fn add(&mut self, mut new: Configuration<M::State>, fuel: &mut Fuel) -> Result<(), End> {
        if self.sums.get(new.found).is_some_and(|&next| next < new.sum) {
            return Ok(());
        }
        for place in (0..new.waiting.len()).rev() {
            self.observe(new.waiting[place], &mut new, fuel);
        }
        if !self.previous.is_empty() {
            // All operations of an instant are waiting, which makes a configuration large.
            fuel.spend(new.waiting.len() as u64);
            // An observation may have waited for one that was placed just now.
            for at in new.waiting.clone() {
                self.observe(at, &mut new, fuel);
            }
        }
        while let Some(&at) = self.calls.get(new.called)
            && (new.waiting.first())
                .is_none_or(|&first| Some(self.operations[at].call) <= self.operations[first].ret)
        {
            new.called += 1;
            new.waiting
                .insert(new.waiting.partition_point(|&it| it < at), at);
            self.observe(at, &mut new, fuel);
        }
        let Some(&first) = new.waiting.first() else {
            let back =
                core::iter::successors(self.trail.get(new.last), |it| self.trail.get(it.before));
            let mut order: Vec<_> = back.map(|it| self.operations[it.at].position).collect();
            order.reverse();
            return Err(End::Order(order));
        };
        let (layer, rank) = self.rank(&new, first);
        let layer = self.layers.entry(layer).or_insert_with(|| Layer {
            open: BTreeMap::new(),
            seen: BTreeMap::new(),
            bytes: 0,
        });
        let hash = hash_of(&(&new.state, &new.waiting));
        let fewest = layer.seen.entry(hash).or_insert(u32::MAX);
        if new.unknown < *fewest {
            *fewest = new.unknown;
            let lists = size_of_val(&new.waiting[..]) + size_of_val(&*new.taken);
            let bytes = 2 * size_of_val(&new) + lists + self.model.owned_bytes(&new.state);
            layer.bytes += bytes;
            self.held_bytes += bytes;
            layer
                .open
                .insert((rank + SPENT * i64::from(new.unknown), hash), new);
        }
        Ok(())
    }

    fn observe(&mut self, at: usize, to: &mut Configuration<M::State>, fuel: &mut Fuel) {
        if self.is_observation[at]
            && !self.waits_for_tie(at, to)
            && let Some(state) = self.step(&to.state, at, fuel)
        {
            self.place(to, at, state);
        }
    }

    /// The layer of a configuration, and its rank there. A lower rank is better.
    fn rank(&self, of: &Configuration<M::State>, first: usize) -> (i128, i64) {
        if !self.growth.is_empty() {
            // Fewer additions for the same sum leave the small ones, which fill any gap.
            let placed = of.called - of.waiting.len();
            return (of.sum, PLACED * placed as i64 - first as i64);
        }
        // Any other operation is a means to reach a state, the more so the later it is due.
        let weights = of.waiting.iter().map(|&at| {
            if self.is_duty[at] {
                DUTY
            } else {
                -((at - first) as i64).min(MEANS)
            }
        });
        (first as i128, weights.sum())
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::SplitMix64;
    use quorate_test_kit::scaled;

    use super::*;
    use crate::linearizability::part::Judge;
    use crate::linearizability::partition::Partition;
    use crate::{Checker, History, Operation, Register, RegisterInput, RegisterOutput};

    /// Compares with the plain search, which is tested against a search that tries every order.
    #[test]
    fn an_order_keeps_the_order_of_each_client() {
        let model = Register::new();
        let mut found = 0;
        let mut valid = 0;
        for seed in 0..u64::from(scaled(3_000)) {
            let mut random = SplitMix64::new(seed);
            let mut clocks = [0; 3];
            let history = History::from_iter((0..2 + seed % 7).map(|_| {
                let process = random.below(3);
                let call = clocks[process as usize];
                let ret = call + random.below(3) / 2;
                clocks[process as usize] = ret;
                let read = RegisterOutput::Value(random.below(3).checked_sub(1));
                let write = RegisterInput::Write(random.below(2));
                match random.below(6) {
                    0 => Operation::unknown(process, write, call),
                    1..3 => Operation::ok(process, RegisterInput::Read, read, call, ret),
                    _ => Operation::ok(process, write, RegisterOutput::Written, call, ret),
                }
            }));
            let judge = Judge::new(&model, &history);
            let object = judge.on([&()]);
            let partition = Partition::new(&judge, &object.kept, &object.perhaps);
            let operations = judge.asked(&partition.answered, &partition.unknown);
            let twins = vec![0; partition.unknown.len()];
            let mut beam = Beam::new(&model, operations, &twins, &partition.previous);
            let fuel = &mut Fuel::new(u64::MAX);
            let verdict = Checker::new(&model, &history).general().run(fuel).unwrap();
            valid += u32::from(verdict.holds());
            let end = core::iter::repeat_with(|| beam.advance(fuel)).find_map(Result::err);
            if let Some(End::Order(order)) = end {
                assert!(
                    verdict.holds() && judge.is_order(&object, &order),
                    "seed {seed}"
                );
                found += 1;
            }
        }
        assert!(found > valid * 9 / 10, "{found} of {valid}");
    }
}
