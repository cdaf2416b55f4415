//! Visits every state that a [`Model`] can reach, breadth-first, and reports the steps that lead to
//! the first violation.
//!
//! This package is built without optimisation. So everything here is generic or `#[inline]`, and is
//! compiled with the optimisation of the package that uses it.

pub mod bits;
mod numbers;

use std::any::Any;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::hash::Hash;
use std::panic::{AssertUnwindSafe, catch_unwind};

use quorate_clocks::internal::panic_message;

pub use numbers::{Fingerprint, Map, Numbered, fingerprint};

/// The states, steps and properties of a system.
///
/// If a sent message may arrive at any time, any number of times, or never, then a state with more
/// messages can do everything that one with fewer can. Such a model keeps its messages out of its
/// [`Key`](Self::Key), and the search skips a state whose messages are a subset of a known state's.
pub trait Model {
    /// A state of the whole system.
    type State;
    /// An event. The search keeps one for each state, so keep it small.
    type Step: Copy + Debug;
    /// Identifies a state, except for its [`Sent`](Self::Sent).
    type Key: Eq + Hash;
    /// The set of all messages that were ever sent, or `()` if the key identifies the whole state.
    type Sent: Copy + Eq;

    /// Whether to skip a queued state once a state with more messages is found. This saves time,
    /// but a trace may then be longer than necessary.
    const SKIPS_SUPERSEDED: bool = false;

    /// Identifies a state.
    fn key(&self, state: &Self::State) -> (Self::Key, Self::Sent);

    /// Whether `large` has every message of `small`.
    fn is_subset(&self, small: &Self::Sent, large: &Self::Sent) -> bool {
        small == large
    }

    /// Checks the properties of a state. The error describes the violation.
    fn check(&mut self, state: &Self::State) -> Result<(), String>;

    /// All events that can happen next.
    fn steps(&self, state: &Self::State) -> Vec<Self::Step>;

    /// The state after a step, or `None` to ignore the step. An error or a panic is a violation.
    fn next(
        &mut self,
        state: &Self::State,
        step: Self::Step,
    ) -> Result<Option<Self::State>, String>;

    /// Describes steps from the first state on, one line for each.
    fn trace(&mut self, steps: &[Self::Step]) -> String {
        steps.iter().map(|step| format!("{step:?}\n")).collect()
    }
}

/// The size of a search that found no violation.
#[derive(Clone, Copy, Debug, Default)]
pub struct Searched {
    /// The states that were queued, including the first.
    pub states: usize,
    /// The steps that were tried.
    pub steps: u64,
    /// The search stopped at `max_states`, so some states are unchecked.
    pub is_cut: bool,
}

/// Checks all states that can follow `first`, until `max_states` are known.
///
/// # Errors
///
/// The first violation, followed by the [trace](Model::trace) that leads to it.
pub fn explore<M: Model>(
    model: &mut M,
    first: M::State,
    max_states: usize,
) -> Result<Searched, String> {
    let mut searched = Searched::default();
    let mut seen = Seen::<M>(Map::default());
    seen.insert(model, &first);
    // States are numbered in the order of the queue. State 0 is the first, and `parents[n - 1]` has
    // the state and the step that led to state `n`. Only the frontier keeps whole states.
    let mut parents: Vec<(u32, M::Step)> = Vec::new();
    let mut frontier = VecDeque::from([first]);
    for number in 0_u32.. {
        let Some(state) = frontier.pop_front() else {
            break;
        };
        if M::SKIPS_SUPERSEDED && !seen.contains(model, &state) {
            continue;
        }
        if let Err(violation) = model.check(&state) {
            return Err(report(model, &violation, &parents, number, None));
        }
        if parents.len() + 1 >= max_states {
            searched.is_cut = true;
            break;
        }
        for step in model.steps(&state) {
            searched.steps += 1;
            let next = catch_unwind(AssertUnwindSafe(|| model.next(&state, step)));
            match next.unwrap_or_else(|panic| Err(describe(&*panic))) {
                Ok(Some(next)) if seen.insert(model, &next) => {
                    parents.push((number, step));
                    frontier.push_back(next);
                }
                Ok(_) => {}
                Err(violation) => {
                    return Err(report(model, &violation, &parents, number, Some(step)));
                }
            }
        }
    }
    searched.states = parents.len() + 1;
    Ok(searched)
}

/// For each key, the sets of messages that it was seen with. No set is a subset of another.
struct Seen<M: Model>(Map<M::Key, Vec<M::Sent>>);

impl<M: Model> Seen<M> {
    /// Returns false if the state is known, with the same messages or with more.
    fn insert(&mut self, model: &M, state: &M::State) -> bool {
        let (key, sent) = model.key(state);
        let sets = self.0.entry(key).or_default();
        if sets.iter().any(|known| model.is_subset(&sent, known)) {
            return false;
        }
        sets.retain(|known| !model.is_subset(known, &sent));
        sets.push(sent);
        true
    }

    /// Returns false once a state with more messages has replaced this one.
    fn contains(&self, model: &M, state: &M::State) -> bool {
        let (key, sent) = model.key(state);
        self.0.get(&key).is_some_and(|sets| sets.contains(&sent))
    }
}

/// The violation, then the steps to state `number`, then the step that failed there.
fn report<M: Model>(
    model: &mut M,
    violation: &str,
    parents: &[(u32, M::Step)],
    mut number: u32,
    failed: Option<M::Step>,
) -> String {
    let mut steps = Vec::from_iter(failed);
    while number > 0 {
        let (parent, step) = parents[number as usize - 1];
        steps.push(step);
        number = parent;
    }
    steps.reverse();
    format!("{violation}\n{}", model.trace(&steps))
}

fn describe(panic: &(dyn Any + Send)) -> String {
    let first_line = panic_message(panic).lines().next();
    format!("a step panics: {}", first_line.unwrap_or_default())
}
