//! Models in which an operation can have several results.

use alloc::collections::BTreeSet;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::hash::Hash;

use super::Model;
use crate::{Fuel, Inconclusive};

/// Specifies an object whose operations can have several results: a cache that may forget, a queue
/// that may deliver twice, a lottery.
///
/// It is like a [`Model`], but a state, an input and an answer may lead to several states.
/// [`PowerSet`] turns it into a [`Model`].
///
/// ```
/// use quorate_consistency::{
///     Branches, Budget, History, Nondeterministic, Operation, PowerSet, Verdict, check,
/// };
///
/// /// A cell that may lose a write immediately. `Some(n)` writes, `None` reads.
/// struct Forgetful;
///
/// impl Nondeterministic for Forgetful {
///     type Key = ();
///     type State = Option<u32>;
///     type Input = Option<u32>;
///     type Output = Option<u32>;
///
///     fn key(&self, _: &Option<u32>) {}
///
///     fn initial(&self) -> Vec<Option<u32>> {
///         vec![None]
///     }
///
///     fn step(
///         &self,
///         state: &Option<u32>,
///         input: &Option<u32>,
///         output: Option<&Option<u32>>,
///         next: &mut Branches<Option<u32>>,
///     ) {
///         match input {
///             Some(_) => {
///                 next.add(*input);
///                 next.add(*state);
///             }
///             None if output.is_none_or(|output| output == state) => next.add(*state),
///             // This answer is impossible.
///             None => {}
///         }
///     }
/// }
///
/// let cell = PowerSet::new(Forgetful);
/// let write = |number| Operation::ok(1, Some(number), None, 0, 10);
/// let read = |number, call| Operation::ok(1, None, number, call, call + 5);
/// let forgotten = History::from(vec![write(1), read(None, 20)]);
/// assert!(matches!(check(&cell, &forgotten, Budget::default()), Verdict::Holds(_)));
/// // But the cell cannot lose a write after it was read.
/// let seen = History::from(vec![write(1), read(Some(1), 20), read(None, 30)]);
/// assert!(matches!(check(&cell, &seen, Budget::default()), Verdict::Violated(_)));
/// ```
pub trait Nondeterministic {
    /// Identifies an object; `()` if there is only one.
    type Key: Clone + Ord;
    /// The state of one object.
    type State: Clone + Hash + Ord;
    /// A request. Equal inputs must have the same effect.
    type Input: PartialEq;
    /// An answer.
    type Output;

    /// Returns the object that the input is for.
    fn key(&self, input: &Self::Input) -> Self::Key;

    /// Returns the possible first states of an object, at least one.
    fn initial(&self) -> Vec<Self::State>;

    /// Adds all states that can follow if `input` is answered with `output` in `state`, or none if
    /// this answer is impossible. If `output` is `None`, the answer is not known, and any answer
    /// matches.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
        next: &mut Branches<Self::State>,
    );

    /// Returns whether the input never changes the state. Default: `false`.
    fn is_read(&self, input: &Self::Input) -> bool {
        let _ = input;
        false
    }

    /// Returns the answer to `input` in `state`, to explain a violation. Default: `None`, for a
    /// model that cannot say or has several answers.
    fn answer(&self, state: &Self::State, input: &Self::Input) -> Option<Self::Output> {
        let _ = (state, input);
        None
    }
}

/// Collects the next states in [`Nondeterministic::step`].
///
/// ```
/// use quorate_consistency::Branches;
///
/// let mut next = Branches::at_most(2);
/// next.add("a");
/// next.add("a");
/// next.add("b");
/// assert!(!next.are_too_many());
/// next.add("c");
/// assert!(next.are_too_many());
/// ```
#[derive(Clone, Debug)]
pub struct Branches<S> {
    states: BTreeSet<S>,
    limit: usize,
    are_too_many: bool,
}

impl<S: Ord> Branches<S> {
    /// Creates an empty collection for at most `limit` states.
    pub const fn at_most(limit: usize) -> Self {
        Self {
            states: BTreeSet::new(),
            limit,
            are_too_many: false,
        }
    }

    /// Adds a possible next state. Adding a state twice has no effect.
    pub fn add(&mut self, state: S) {
        if self.states.len() < self.limit {
            self.states.insert(state);
        } else if !self.states.contains(&state) {
            self.are_too_many = true;
        }
    }

    /// Returns whether there were more states than the limit. The check then ends without a
    /// verdict, so you need not add the others.
    pub const fn are_too_many(&self) -> bool {
        self.are_too_many
    }
}

/// Turns a [`Nondeterministic`] model into a [`Model`]. Its state is the set of all possible
/// states, as in Porcupine's power set construction.
///
/// If more states than the limit are possible, the check ends with [`Inconclusive::TooManyStates`].
/// See [`Nondeterministic`] for an example.
#[derive(Clone, Copy, Debug)]
pub struct PowerSet<N> {
    model: N,
    limit: usize,
}

impl<N> PowerSet<N> {
    /// Creates a model with at most 10,000 possible states at a time.
    pub const fn new(model: N) -> Self {
        Self {
            model,
            limit: 10_000,
        }
    }

    /// Sets the maximum number of possible states at a time. Default: 10,000.
    #[must_use]
    pub fn at_most(self, limit: usize) -> Self {
        Self { limit, ..self }
    }
}

/// The possible states of an object of a [`PowerSet`], sorted.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct PowerSetState<S>(Arc<[S]>);

impl<S> PowerSetState<S> {
    /// Returns the possible states.
    pub fn states(&self) -> &[S] {
        &self.0
    }
}

impl<N: Nondeterministic> Model for PowerSet<N> {
    type Key = N::Key;
    type State = PowerSetState<N::State>;
    type Input = N::Input;
    type Output = N::Output;

    fn key(&self, input: &N::Input) -> N::Key {
        self.model.key(input)
    }

    fn initial(&self) -> Self::State {
        let states: BTreeSet<_> = self.model.initial().into_iter().collect();
        PowerSetState(states.into_iter().collect())
    }

    fn step(
        &self,
        state: &Self::State,
        input: &N::Input,
        output: Option<&N::Output>,
    ) -> Option<Self::State> {
        self.step_within(state, input, output, &mut Fuel::new(u64::MAX))
    }

    fn step_within(
        &self,
        state: &Self::State,
        input: &N::Input,
        output: Option<&N::Output>,
        fuel: &mut Fuel,
    ) -> Option<Self::State> {
        let mut next = Branches::at_most(self.limit);
        for state in state.states() {
            let before = next.states.len();
            self.model.step(state, input, output, &mut next);
            if next.are_too_many {
                fuel.give_up(Inconclusive::TooManyStates { limit: self.limit });
                return None;
            }
            let added = next.states.len() - before;
            if !fuel.spend(1 + added as u64) {
                return None;
            }
        }
        let is_possible = !next.states.is_empty();
        is_possible.then(|| PowerSetState(next.states.into_iter().collect()))
    }

    fn owned_bytes(&self, state: &Self::State) -> usize {
        size_of_val(state.states())
    }

    fn is_read(&self, input: &N::Input) -> bool {
        self.model.is_read(input)
    }

    fn answer(&self, state: &Self::State, input: &N::Input) -> Option<N::Output> {
        match state.states() {
            [only] => self.model.answer(only, input),
            _ => None,
        }
    }
}
