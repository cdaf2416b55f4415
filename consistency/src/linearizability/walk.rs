//! Looks for an order of several objects that [ties](super::ties) connect, by a random walk.
//!
//! The depth-first search notices a wrong choice only when a client needs the value that it
//! destroyed, and until then tries all interleavings of the other objects. The walk places a change
//! only if its object alone can go on from there. At a dead end it takes back some operations:
//! usually few, and sometimes many. It cannot show that there is no order.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use quorate_clocks::SplitMix64;
use quorate_clocks::internal::mix;

use super::part::Judge;
use super::{Fuel, answer_of, hash_of};
use crate::{Model, Operation};

/// The steps for the whole history, unless it is very short or very long.
const STEPS: u64 = 100_000_000;
/// After a change, its object must be able to take this many more of its operations.
const FORESIGHT: usize = 24;
/// The maximum number of dead ends that are remembered.
const MAX_DEAD_ENDS: usize = 1 << 18;

/// Operations that are not placed yet. They are named by their number in the order of the calls.
#[derive(Default)]
struct Open {
    numbers: BTreeSet<usize>,
    /// For an operation, the one of these that a tie orders directly before it.
    previous: BTreeMap<usize, usize>,
    /// The hash of the placed operations.
    hash: u64,
}

impl Open {
    /// Places an operation, or takes it back.
    fn toggle(&mut self, number: usize) {
        if !self.numbers.remove(&number) {
            self.numbers.insert(number);
        }
        self.hash ^= mix(number as u64 + 1);
    }

    /// The operations that may come next.
    fn candidates<I, O>(&self, operations: &[&Operation<I, O>], fuel: &mut Fuel) -> Vec<usize> {
        let mut candidates = Vec::new();
        let mut first_return = u64::MAX;
        for &number in &self.numbers {
            let operation = operations[number];
            if operation.call > first_return {
                break;
            }
            fuel.spend(1);
            if answer_of(operation).is_some() {
                first_return = first_return.min(operation.ret);
            }
            if (self.previous.get(&number)).is_none_or(|it| !self.numbers.contains(it)) {
                candidates.push(number);
            }
        }
        candidates
    }
}

struct Walk<'a, M: Model> {
    model: &'a M,
    operations: Vec<&'a Operation<M::Input, M::Output>>,
    object_of: Vec<usize>,
    all: Open,
    /// By object.
    open: Vec<Open>,
    states: Vec<M::State>,
    /// Each placed operation, with the state that it found.
    placed: Vec<(usize, M::State)>,
    /// The hashes of the configurations from which an object cannot go on.
    dead_ends: BTreeSet<u64>,
    random: SplitMix64,
    fuel: Fuel,
}

/// Rearranges valid orders of single objects into one order of all their operations. An operation
/// of unknown outcome takes effect if it does so in these orders.
pub(super) fn walk<M: Model>(judge: &Judge<'_, M>, orders: &[&[usize]]) -> Option<Vec<usize>> {
    let ties = judge.ties.as_ref()?;
    let positions = judge.by_call(&orders.concat());
    let number_of = BTreeMap::from_iter(positions.iter().zip(0..));
    let open = |own: &[usize]| {
        let is_answered = |at: &usize| answer_of(&judge.history.operations[*at]).is_some();
        let (answered, unknown): (Vec<_>, Vec<_>) = own.iter().copied().partition(is_answered);
        let previous = ties.previous_among(&answered, &unknown);
        let pair = |(at, previous): (&usize, Option<u32>)| {
            Some((number_of[at], number_of[&answered[previous? as usize]]))
        };
        let pairs = answered.iter().chain(&unknown).zip(previous);
        Open {
            numbers: own.iter().map(|at| number_of[at]).collect(),
            previous: pairs.filter_map(pair).collect(),
            hash: 0,
        }
    };
    let mut object_of = vec![0; positions.len()];
    for (object, order) in orders.iter().enumerate() {
        for at in *order {
            object_of[number_of[at]] = object;
        }
    }
    let count = positions.len() as u64;
    let steps_per_operation = (STEPS / count.max(1)).clamp(500, 20_000).min(count * 100);
    let mut walk = Walk {
        model: judge.model,
        operations: Vec::from_iter(positions.iter().map(|&at| &judge.history.operations[at])),
        object_of,
        all: open(&positions),
        open: orders.iter().map(|order| open(order)).collect(),
        states: vec![judge.model.initial(); orders.len()],
        placed: Vec::new(),
        dead_ends: BTreeSet::new(),
        random: SplitMix64::new(0),
        fuel: Fuel::new(count * steps_per_operation),
    };
    walk.run()?;
    Some(walk.placed.iter().map(|it| positions[it.0]).collect())
}

impl<M: Model> Walk<'_, M> {
    fn run(&mut self) -> Option<()> {
        let mut deepest = 0;
        let mut failures = 0_u64;
        while !self.all.numbers.is_empty() {
            self.fuel.spend(1).then_some(())?;
            if let Some((number, state)) = self.choose() {
                let before = self.toggle(number, state);
                self.placed.push((number, before));
                continue;
            }
            if self.placed.len() > deepest {
                deepest = self.placed.len();
                failures = 0;
            }
            failures += 1;
            for _ in 0..=self.random.below(8 << failures.trailing_zeros()) {
                let Some((number, before)) = self.placed.pop() else {
                    break;
                };
                self.toggle(number, before);
            }
        }
        Some(())
    }

    /// Places an operation or takes it back. Replaces the state of its object.
    fn toggle(&mut self, number: usize, state: M::State) -> M::State {
        let object = self.object_of[number];
        self.all.toggle(number);
        self.open[object].toggle(number);
        core::mem::replace(&mut self.states[object], state)
    }

    /// The next operation, and the state after it; `None` at a dead end.
    fn choose(&mut self) -> Option<(usize, M::State)> {
        let mut changes = Vec::new();
        // The objects that a client waits for.
        let mut awaited = BTreeSet::new();
        for number in self.all.candidates(&self.operations, &mut self.fuel) {
            let object = self.object_of[number];
            match self.step(number, &self.states[object].clone()) {
                Some(state) if self.is_observation(number) => return Some((number, state)),
                Some(state) => changes.push((number, state)),
                None => _ = awaited.insert(object),
            }
        }
        let prefers_awaited = !self.random.one_in(4);
        changes.sort_by_cached_key(|(number, _)| {
            let is_preferred = prefers_awaited && awaited.contains(&self.object_of[*number]);
            (!is_preferred, self.random.next_u64())
        });
        (changes.into_iter()).find(|(number, state)| self.can_go_on(*number, state, FORESIGHT))
    }

    /// Whether an object can take `depth` more operations, after this one has left it in `state`.
    fn can_go_on(&mut self, number: usize, state: &M::State, depth: usize) -> bool {
        let object = self.object_of[number];
        self.open[object].toggle(number);
        let hash = mix(self.open[object].hash ^ hash_of(state));
        let can_go_on = depth == 0
            || self.open[object].numbers.is_empty()
            || !self.dead_ends.contains(&hash) && self.has_next(object, state, depth - 1);
        if !can_go_on {
            if self.dead_ends.len() >= MAX_DEAD_ENDS {
                self.dead_ends.clear();
            }
            self.dead_ends.insert(hash);
        }
        self.open[object].toggle(number);
        can_go_on
    }

    fn has_next(&mut self, object: usize, state: &M::State, depth: usize) -> bool {
        let mut changes = Vec::new();
        for number in self.open[object].candidates(&self.operations, &mut self.fuel) {
            match self.step(number, state) {
                Some(next) if self.is_observation(number) => {
                    return self.can_go_on(number, &next, depth);
                }
                Some(next) => changes.push((number, next)),
                None => {}
            }
        }
        (changes.iter()).any(|(number, next)| self.can_go_on(*number, next, depth))
    }

    fn step(&mut self, number: usize, state: &M::State) -> Option<M::State> {
        let operation = self.operations[number];
        self.fuel.spend(1).then_some(())?;
        let output = answer_of(operation);
        (self.model).step_within(state, &operation.input, output, &mut self.fuel)
    }

    /// An observation that fits is no choice: an order that places it later can place it now.
    fn is_observation(&self, number: usize) -> bool {
        let operation = self.operations[number];
        answer_of(operation).is_some_and(|it| self.model.is_observation(&operation.input, it))
    }
}
