//! Checks all objects of a model as one.

use alloc::vec::Vec;
use core::hash::Hash;

use super::shared::Map;
use super::{Model, hash_of};
use crate::Fuel;

/// Checks all objects of a model as one object.
///
/// The verdicts are the same, because a history is linearizable if and only if the part of each
/// object is. The check takes longer. Use it to get a single order of all operations, or to measure
/// a checker.
///
/// ```
/// use quorate_consistency::{
///     Budget, History, KeyValue, KeyValueInput, KeyValueOutput, Operation, Together, Verdict, check,
/// };
///
/// let put = |key: &'static str| KeyValueInput::Put { key: key.into(), value: "v".into() };
/// let written = || KeyValueOutput::Written { revision: None };
/// let history = History::from(vec![
///     Operation::ok(1, put("a"), written(), 0, 10),
///     Operation::ok(2, put("b"), written(), 5, 15),
/// ]);
/// let Verdict::Holds(apart) = check(&KeyValue, &history, Budget::default()) else { panic!() };
/// let Verdict::Holds(together) = check(&Together(KeyValue), &history, Budget::default()) else {
///     panic!()
/// };
/// assert_eq!((apart.len(), together.len()), (2, 1));
/// ```
#[derive(Clone, Copy, Debug, Default)]
#[allow(missing_docs)]
pub struct Together<M>(pub M);

/// The states of all objects that differ from the initial state.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct TogetherState<K, S>(Map<K, S>);

impl<M: Model> Model for Together<M>
where
    M::Key: Hash,
{
    type Key = ();
    type State = TogetherState<M::Key, M::State>;
    type Input = M::Input;
    type Output = M::Output;

    fn key(&self, _: &M::Input) {}

    fn initial(&self) -> Self::State {
        TogetherState(Map::new())
    }

    fn step(
        &self,
        state: &Self::State,
        input: &M::Input,
        output: Option<&M::Output>,
    ) -> Option<Self::State> {
        self.step_within(state, input, output, &mut Fuel::new(u64::MAX))
    }

    fn step_within(
        &self,
        state: &Self::State,
        input: &M::Input,
        output: Option<&M::Output>,
        fuel: &mut Fuel,
    ) -> Option<Self::State> {
        let TogetherState(states) = state;
        let key = self.0.key(input);
        let initial;
        let (before, is_new) = match states.get(&key) {
            Some(before) => (before, false),
            None => {
                initial = self.0.initial();
                (&initial, true)
            }
        };
        let after = self.0.step_within(before, input, output, fuel)?;
        if after == *before {
            return Some(state.clone());
        }
        // Equal states must have one representation, so initial states are left out.
        let is_initial = !is_new && after == self.0.initial();
        Some(TogetherState(if is_initial {
            states.without(&key)
        } else {
            states.with(key, after)
        }))
    }

    fn is_observation(&self, input: &M::Input, output: &M::Output) -> bool {
        self.0.is_observation(input, output)
    }

    /// Keys are independent.
    fn footprint(&self, input: &M::Input, _: Option<&M::Output>) -> Option<Vec<u64>> {
        Some(alloc::vec![hash_of(&self.0.key(input))])
    }

    fn looks(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        self.0.looks(input, output)
    }

    fn is_read(&self, input: &M::Input) -> bool {
        self.0.is_read(input)
    }

    fn owned_bytes(&self, state: &Self::State) -> usize {
        state.0.change_bytes()
    }

    fn answer(&self, state: &Self::State, input: &M::Input) -> Option<M::Output> {
        match state.0.get(&self.0.key(input)) {
            Some(state) => self.0.answer(state, input),
            None => self.0.answer(&self.0.initial(), input),
        }
    }
}
