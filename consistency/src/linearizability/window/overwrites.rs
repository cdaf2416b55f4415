//! Searches the windows of an object whose changes [overwrite](Model::overwrite) its content.
//!
//! A window starts in an unknown state, and its first change shows the state. The changes outside
//! the window are *free*: they take effect whatever their conditions are. Of several free changes
//! in a row, only the last one matters. So the search meets few states, however many the object
//! has.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use super::{Answered, Bits, Window, candidates};
use crate::linearizability::interner::Interner;
use crate::linearizability::part::{Judge, Part};
use crate::linearizability::{answer_of, sorted};
use crate::{Fuel, Model};

/// Most windows have an order with this many of the latest timeouts, so these are tried first.
const RECENT: usize = 16;

/// What the placed operations show about the state.
#[derive(Clone, Eq, Hash, PartialEq)]
enum Known<S> {
    Nothing,
    /// This state, unless a free change has followed.
    Is(S),
    /// A free change has followed this state.
    Left(S),
}

pub(super) struct Overwrites<'a, M: Model> {
    judge: &'a Judge<'a, M>,
    /// The changes of unknown outcome, by call.
    timeouts: Vec<usize>,
    /// Stands for every state before a change.
    widest: M::State,
}

impl<'a, M: Model> Overwrites<'a, M> {
    /// Returns `None` if no answered operation overwrites the content.
    pub(super) fn new(judge: &'a Judge<'a, M>, object: &Part) -> Option<Self> {
        let Judge { model, history, .. } = *judge;
        let widest = model.widen(model.initial());
        let mut inputs = object.kept.iter().map(|&at| &history.operations[at].input);
        inputs.find_map(|input| model.overwrite(&widest, input, None))?;
        let mut timeouts = sorted::by_time(&object.perhaps, |at| judge.call(at));
        timeouts.retain(|&at| !judge.is_observation(at));
        Some(Self {
            judge,
            timeouts,
            widest,
        })
    }

    /// Whether a window may have an order. `true` if the fuel runs out.
    pub(super) fn may_have_order(&self, window: &Window<'_>, fuel: &mut Fuel) -> bool {
        let called = (self.timeouts).partition_point(|&at| self.judge.call(at) <= window.end);
        let mut has_order_from = |first: usize| {
            let beside = window.beside.iter().map(|other| other.position);
            let free = Vec::from_iter(beside.chain(self.timeouts[first..called].iter().copied()));
            self.search(window.inside, &free, fuel)
        };
        called > RECENT && has_order_from(called - RECENT) || has_order_from(0)
    }

    /// Searches depth first. A configuration is a set of placed operations with what they show.
    fn search(&self, window: &[&Answered], free: &[usize], fuel: &mut Fuel) -> bool {
        let all = Bits::MAX >> (Bits::BITS as usize - window.len());
        let mut states = Interner::new();
        let mut steps = BTreeMap::new();
        let mut visited = BTreeSet::new();
        let mut stack = vec![(0, states.number(Known::Nothing))];
        while let Some((placed, state)) = stack.pop() {
            if !visited.insert((placed, state)) {
                continue;
            }
            let mut choices = Vec::new();
            for (at, one) in candidates(window, all & !placed) {
                fuel.spend(1);
                let after = *steps.entry((state, at)).or_insert_with(|| {
                    let after = self.step(states.get(state)?, one, free, fuel)?;
                    Some(states.number(after))
                });
                choices.extend(after.map(|after| (one, placed | 1 << at, after)));
                // An observation that shows nothing new is best placed at once.
                if one.is_observation && after == Some(state) {
                    choices.drain(..choices.len() - 1);
                    break;
                }
            }
            if placed == all || fuel.has_run_out() {
                return true;
            }
            choices.sort_by_key(|(one, ..)| core::cmp::Reverse(one.ret));
            stack.extend(choices.iter().map(|&(_, placed, after)| (placed, after)));
        }
        false
    }

    /// Places an operation, after a free change if it needs one. `None` if it cannot come next.
    ///
    /// Invariant: the result covers every state that the operation can leave. Forgetting is safe.
    fn step(
        &self,
        known: &Known<M::State>,
        one: &Answered,
        free: &[usize],
        fuel: &mut Fuel,
    ) -> Option<Known<M::State>> {
        let Judge { model, history, .. } = *self.judge;
        let operation = &history.operations[one.position];
        let input = &operation.input;
        let output = answer_of(operation);
        let directly_after = |state| {
            if one.is_observation {
                known.clone()
            } else {
                let after = model.overwrite(state, input, output);
                after.map_or(Known::Nothing, Known::Is)
            }
        };
        let state = match known {
            Known::Nothing => return Some(directly_after(&self.widest)),
            Known::Is(state) if model.step(state, input, output).is_some() => {
                return Some(directly_after(state));
            }
            Known::Is(state) | Known::Left(state) => state,
        };
        let mut sole = None;
        for &change in free {
            fuel.spend(1);
            let Some(before) = model.overwrite(state, &history.operations[change].input, None)
            else {
                return Some(Known::Nothing);
            };
            let Some(after) = model.step(&before, input, output) else {
                continue;
            };
            if !one.is_observation {
                return Some(directly_after(state));
            }
            if sole.as_ref().is_some_and(|sole| *sole != after) {
                return Some(Known::Left(state.clone()));
            }
            sole = Some(after);
        }
        sole.map(Known::Is)
    }
}
