//! Finds a local contradiction that a stalled search would never reach.
//!
//! A *window* is a run of answered operations, in the order of their calls. It gets more freedom
//! than the real history has, so it is quick to search, and a window without an order is final:
//!
//! - It may start in every state that the earlier requests can lead to, in any order and number.
//! - Each other operation that may take effect meanwhile can do so at any time, and repeatedly.
//!
//! This works for every model, as long as the history leads to few states.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use super::interner::Interner;
use super::part::{Judge, Part};
use super::{Fuel, answer_of, sorted};
use crate::Model;

/// A set of states, or of the operations of a window.
type Bits = u128;

const MAX_STATES: usize = Bits::BITS as usize;
const MAX_INPUTS: usize = 1_024;
/// Windows of one size overlap by three quarters.
const SIZES: [usize; 3] = [8, 32, Bits::BITS as usize];
/// The steps for all windows of one size, and for a single one.
const STEPS_PER_SIZE: u64 = 10_000_000;
const STEPS_PER_WINDOW: u64 = 1_000_000;

/// Returns answers that contradict each other, whatever the other operations did.
pub(super) fn contradiction<M: Model>(judge: &Judge<'_, M>, object: &Part) -> Option<Vec<usize>> {
    let windows = Windows::new(judge, object)?;
    let count = windows.answered.len();
    SIZES.into_iter().find_map(|size| {
        let mut fuel = Fuel::new(STEPS_PER_SIZE);
        let mut starts = (0..count).step_by(size / 4);
        let window = starts.find_map(|start| {
            let window = &windows.answered[start..count.min(start + size)];
            let window = Vec::from_iter(window);
            windows
                .refutes(&window, Earlier::Done, &mut fuel)
                .then_some(window)
        })?;
        Some(windows.evidence(window))
    })
}

/// What a window assumes of the changes that returned before its first call.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Earlier {
    Done,
    /// Their answers are ignored, so they may still take effect.
    Ignored,
}

/// For each state, the state after an operation.
type Effect = Vec<Option<u8>>;

struct Answered {
    position: usize,
    call: u64,
    ret: u64,
    /// The latest return of this operation and those that were called before it.
    latest_return: u64,
    is_observation: bool,
    input: usize,
    /// With its answer.
    effect: Effect,
}

struct Input {
    /// Without an answer.
    effect: Effect,
    /// The first call that can have changed the state, and the first one of unknown outcome.
    first_call: u64,
    first_unknown: Option<u64>,
}

struct Windows {
    /// By call.
    answered: Vec<Answered>,
    inputs: Vec<Input>,
}

impl Windows {
    /// Returns `None` if the object has too many states or inputs.
    fn new<M: Model>(judge: &Judge<'_, M>, object: &Part) -> Option<Self> {
        let Judge { model, history, .. } = *judge;
        let mut requests = Vec::<&M::Input>::new();
        let mut inputs = Vec::new();
        let mut answered = Vec::new();
        let mut latest_return = 0;
        let kept = sorted::by_time(&object.kept, |at| judge.call(at));
        for (number, &position) in kept.iter().chain(&object.perhaps).enumerate() {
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
            if number < kept.len() {
                latest_return = latest_return.max(operation.ret);
                answered.push(Answered {
                    position,
                    call: operation.call,
                    ret: operation.ret,
                    latest_return,
                    is_observation,
                    input,
                    effect: Vec::new(),
                });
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
            for one in &mut answered {
                let operation = history.operations.get(one.position)?;
                one.effect
                    .push(step(&operation.input, answer_of(operation))?);
            }
            number += 1;
        }
        Some(Self { answered, inputs })
    }

    /// The answers that a refuted window needs, from inside and from before it.
    fn evidence(&self, window: Vec<&Answered>) -> Vec<usize> {
        let is_enough = self.refutes(&window, Earlier::Ignored, &mut Fuel::new(STEPS_PER_SIZE));
        let earlier = if is_enough {
            Earlier::Ignored
        } else {
            Earlier::Done
        };
        let mut needed = self.shrink(window, earlier);
        if let Some(first) = needed.first().map(|it| it.call).filter(|_| !is_enough) {
            let changes = self.answered.iter().filter(|it| !it.is_observation);
            needed.extend(changes.filter(|it| it.ret < first));
        }
        needed.iter().map(|one| one.position).collect()
    }

    /// Removes the answers that the contradiction does not need.
    fn shrink<'a>(&self, mut window: Vec<&'a Answered>, earlier: Earlier) -> Vec<&'a Answered> {
        let mut fuel = Fuel::new(STEPS_PER_SIZE);
        let mut size = window.len().div_ceil(2);
        while size > 0 {
            let mut end = window.len();
            while end > 0 {
                let start = end.saturating_sub(size);
                let shorter = [&window[..start], &window[end..]].concat();
                if self.refutes(&shorter, earlier, &mut fuel) {
                    window = shorter;
                }
                end = start;
            }
            size /= 2;
        }
        window
    }

    /// Whether a window, sorted by call, has no order. `false` if the fuel runs out.
    fn refutes(&self, window: &[&Answered], earlier: Earlier, fuel: &mut Fuel) -> bool {
        if fuel.has_run_out() {
            return false;
        }
        let (Some(first), Some(end)) = (window.first(), window.iter().map(|it| it.ret).max())
        else {
            return false;
        };
        let called = self.inputs.iter().filter(|it| it.first_call <= first.call);
        let first_states = reachable(called.map(|it| &it.effect), fuel)[0];

        let is_free = |input: &Input| input.first_unknown.is_some_and(|call| call <= end);
        let mut free = Vec::from_iter(self.inputs.iter().map(is_free));
        let done_before = match earlier {
            Earlier::Done => first.call,
            Earlier::Ignored => 0,
        };
        let from = (self.answered).partition_point(|it| it.latest_return < done_before);
        for other in self.answered[from..].iter().take_while(|it| it.call <= end) {
            let is_inside = window.iter().any(|it| it.position == other.position);
            free[other.input] |= other.ret >= done_before && !other.is_observation && !is_inside;
            if !fuel.spend(1) {
                return false;
            }
        }
        let free = self.inputs.iter().zip(free).filter(|(_, is_free)| *is_free);
        let reachable = reachable(free.map(|(input, _)| &input.effect), fuel);
        let first_states = members(first_states).fold(0, |all, state| all | reachable[state]);

        let given = fuel.left().min(STEPS_PER_WINDOW);
        let mut own = Fuel::new(given);
        let has_order = may_have_order(window, first_states, &reachable, &mut own);
        fuel.spend(given - own.left());
        !has_order && !fuel.has_run_out()
    }
}

/// Searches depth first. A configuration is a set of placed operations with their possible states.
fn may_have_order(window: &[&Answered], first: Bits, reachable: &[Bits], fuel: &mut Fuel) -> bool {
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
        let mut first_return = u64::MAX;
        for at in members(all & !placed) {
            let one = window[at];
            if one.call > first_return {
                break;
            }
            first_return = first_return.min(one.ret);
            let after = members(states).filter_map(|state| one.effect[state]);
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

fn members(mut bits: Bits) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let lowest = (bits != 0).then(|| bits.trailing_zeros() as usize);
        bits &= bits.wrapping_sub(1);
        lowest
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_clocks::SplitMix64;
    use quorate_test_kit::scaled;

    use super::*;
    use crate::linearizability::search::Found;
    use crate::{
        Expected, History, KeyValue, KeyValueInput, KeyValueOutput, Mutex, MutexInput, MutexOutput,
        Operation, Register, RegisterInput, RegisterOutput,
    };

    /// Compares with the plain search, which is tested against a search that tries every order.
    fn is_sound<M: Model<Key: Default>>(
        model: &M,
        asked: impl Fn(&mut SplitMix64) -> (M::Input, M::Output),
    ) {
        let mut refuted = 0;
        let cases = scaled(3_000);
        for seed in 0..u64::from(cases) {
            let mut random = SplitMix64::new(seed);
            let history = History::from_iter((0..2 + seed % 11).map(|_| {
                let (input, output) = asked(&mut random);
                let call = random.below(16);
                match random.below(4) {
                    0 => Operation::unknown(1, input, call),
                    _ => Operation::ok(1, input, output, call, call + random.below(6)),
                }
            }));
            let judge = Judge::new(model, &history);
            let Some(kept) = contradiction(&judge, &judge.object(&M::Key::default())) else {
                continue;
            };
            refuted += 1;
            let object = judge.object(&M::Key::default());
            let core = judge.relaxed(&object, |number| !kept.contains(&object.kept[number]));
            let found = judge.search(&core).run(&mut Fuel::new(u64::MAX), u64::MAX);
            assert!(matches!(found, Ok(Found::None { .. })), "seed {seed}");
        }
        assert!(refuted > cases / 10, "{refuted}");
    }

    #[test]
    fn a_window_without_an_order_is_a_violation() {
        is_sound(&Register::new(), |random| {
            let expected = random.below(4).checked_sub(1);
            let value = random.below(3);
            match random.below(4) {
                0 => (RegisterInput::Read, RegisterOutput::Value(expected)),
                1 => (RegisterInput::Write(value), RegisterOutput::Written),
                kind => (
                    RegisterInput::CompareAndSet { expected, value },
                    RegisterOutput::Swapped(kind == 2),
                ),
            }
        });
        is_sound(&Mutex::new(), |random| {
            let owner = random.below(3).checked_sub(1);
            let input = match random.below(2) {
                0 => MutexInput::Acquire { owner },
                _ => MutexInput::Release { owner },
            };
            let outputs = [MutexOutput::Granted, MutexOutput::Refused];
            (input, outputs[random.below(5) as usize / 4])
        });
        is_sound(&KeyValue, |random| {
            let key = Bytes::new();
            let value = random.below(3).checked_sub(1);
            let value = value.map(|value| Bytes::from(vec![value as u8]));
            let revision = random.below(9).checked_sub(5);
            let expected = match random.below(3) {
                0 => Expected::Revision(random.below(3)),
                1 => Expected::Absent,
                _ => Expected::Present,
            };
            match random.below(3) {
                0 => (
                    KeyValueInput::Get { key },
                    KeyValueOutput::Got { value, revision },
                ),
                kind => (
                    KeyValueInput::CompareAndSet {
                        key,
                        expected,
                        value,
                    },
                    KeyValueOutput::Swapped {
                        swapped: kind == 1,
                        revision,
                    },
                ),
            }
        });
    }
}
