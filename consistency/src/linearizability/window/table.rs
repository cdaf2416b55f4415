//! Searches windows with a table of all states and inputs of an object.
//!
//! This works for every model, as long as the history leads to few states. A window may start in
//! every state that the earlier requests can lead to, in any order and number.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use super::{Answered, Bits, STEPS_PER_SIZE, Window, candidates, members};
use crate::linearizability::answer_of;
use crate::linearizability::interner::Interner;
use crate::linearizability::part::Judge;
use crate::{Fuel, Model};

const MAX_STATES: usize = Bits::BITS as usize;
const MAX_INPUTS: usize = 1_024;

/// For each state, the state after an operation.
type Effect = Vec<Option<u8>>;

struct Input {
    /// Without an answer.
    effect: Effect,
    /// The first call that can have changed the state, and the first one of unknown outcome.
    first_call: u64,
    first_unknown: Option<u64>,
}

/// An answered operation.
struct Row {
    input: usize,
    /// With its answer.
    effect: Effect,
}

pub(super) struct Table {
    /// By [`Answered::number`].
    rows: Vec<Row>,
    inputs: Vec<Input>,
}

impl Table {
    /// Returns `None` if the object has too many states or inputs.
    pub(super) fn new<M: Model>(
        judge: &Judge<'_, M>,
        answered: &[Answered],
        unknown: &[usize],
    ) -> Option<Self> {
        let Judge { model, history, .. } = *judge;
        let mut requests = Vec::<&M::Input>::new();
        let mut inputs = Vec::new();
        let mut rows = Vec::new();
        let kept = answered.iter().map(|one| &one.position);
        for (number, &position) in kept.chain(unknown).enumerate() {
            let operation = history.operations.get(position)?;
            let known = requests.iter().position(|it| **it == operation.input);
            let input = known.unwrap_or(requests.len());
            if known.is_none() {
                requests.push((input < MAX_INPUTS).then_some(&operation.input)?);
                inputs.push(Input {
                    effect: Vec::new(),
                    first_call: u64::MAX,
                    first_unknown: None,
                });
            }
            let is_observation = judge.is_observation(position);
            if !is_observation {
                inputs[input].first_call = inputs[input].first_call.min(operation.call);
            }
            if number < answered.len() {
                let effect = Vec::new();
                rows.push(Row { input, effect });
            } else if !is_observation {
                let first = inputs[input].first_unknown.get_or_insert(u64::MAX);
                *first = operation.call.min(*first);
            }
        }

        let mut fuel = Fuel::new(STEPS_PER_SIZE);
        let mut states = Interner::new();
        states.number(model.widen(model.initial()));
        let mut number = 0;
        while let Some(state) = states.get(number).cloned() {
            // `None` if the check must end, and `Some(None)` if the model refuses the step.
            let mut step = |input, output| {
                let next = model.step_within(&state, input, output, &mut fuel);
                let next = next.map(|next| states.number(model.widen(next)) as u8);
                (fuel.spend(1) && states.len() <= MAX_STATES).then_some(next)
            };
            for (input, request) in inputs.iter_mut().zip(&requests) {
                input.effect.push(step(request, None)?);
            }
            for (row, one) in rows.iter_mut().zip(answered) {
                let operation = history.operations.get(one.position)?;
                row.effect
                    .push(step(&operation.input, answer_of(operation))?);
            }
            number += 1;
        }
        Some(Self { rows, inputs })
    }

    /// Whether a window may have an order. `true` if the fuel runs out.
    pub(super) fn may_have_order(&self, window: &Window<'_>, fuel: &mut Fuel) -> bool {
        let called = self
            .inputs
            .iter()
            .filter(|it| it.first_call <= window.start);
        let first_states = reachable(called.map(|it| &it.effect), fuel)[0];

        let is_free = |input: &Input| input.first_unknown.is_some_and(|call| call <= window.end);
        let mut free = Vec::from_iter(self.inputs.iter().map(is_free));
        for other in &window.beside {
            free[self.rows[other.number].input] = true;
        }
        let free = self.inputs.iter().zip(free).filter(|(_, is_free)| *is_free);
        let reachable = reachable(free.map(|(input, _)| &input.effect), fuel);
        let first_states = members(first_states).fold(0, |all, state| all | reachable[state]);

        self.search(window.inside, first_states, &reachable, fuel)
    }

    /// Searches depth first. A configuration is a set of placed operations with their states.
    fn search(
        &self,
        window: &[&Answered],
        first: Bits,
        reachable: &[Bits],
        fuel: &mut Fuel,
    ) -> bool {
        let all = Bits::MAX >> (Bits::BITS as usize - window.len());
        let mut visited = BTreeMap::<Bits, Bits>::new();
        let mut stack = vec![(0, first)];
        while let Some((placed, states)) = stack.pop() {
            let known = visited.entry(placed).or_default();
            if states & !*known == 0 {
                continue;
            }
            *known |= states;
            let mut choices = Vec::new();
            for (at, one) in candidates(window, all & !placed) {
                let after = members(states).filter_map(|state| self.rows[one.number].effect[state]);
                let after = after.fold(0, |all, state| all | reachable[usize::from(state)]);
                choices.push((one, placed | 1 << at, after));
            }
            if placed == all || !fuel.spend(choices.len() as u64) {
                return true;
            }
            // An observation that rules out no state is best placed at once.
            let is_harmless = |it: &(&Answered, Bits, Bits)| it.0.is_observation && it.2 == states;
            if let Some(harmless) = choices.iter().copied().find(is_harmless) {
                choices = vec![harmless];
            }
            choices.sort_by_key(|(one, ..)| core::cmp::Reverse(one.ret));
            stack.extend(choices.iter().map(|&(_, placed, after)| (placed, after)));
        }
        false
    }
}

/// For each state, the states that any number of these effects lead to.
fn reachable<'a>(effects: impl Iterator<Item = &'a Effect>, fuel: &mut Fuel) -> Vec<Bits> {
    let mut reachable = Vec::from_iter((0..MAX_STATES).map(|state| 1 << state));
    let mut count = 0;
    for effect in effects {
        count = effect.len();
        fuel.spend(count as u64 / 8);
        for (from, to) in reachable.iter_mut().zip(effect) {
            *from |= to.map_or(0, |to| 1 << to);
        }
    }
    // The transitive closure, after Warshall.
    for via in 0..count {
        for from in 0..count {
            if reachable[from] & 1 << via != 0 {
                reachable[from] |= reachable[via];
            }
        }
    }
    fuel.spend((count * count) as u64 / 8);
    reachable
}
