//! A set.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::hash::Hash;
use core::marker::PhantomData;

use super::shared::Tree;
use super::{Asked, Model, Unsuited, asked, decide, deduce, hash_of, starts_empty};
use crate::quick::{self, SetAction};
use crate::{Fuel, Numbered, Quick};

/// A set of values. It starts empty.
///
/// [`SetInput::ReadAll`] reads the whole set at one moment. The model detects a store that reads
/// its parts one after the other.
///
/// ```
/// use std::collections::BTreeSet;
///
/// use quorate_consistency::{Budget, History, Operation, Set, SetInput, SetOutput, Verdict, check};
///
/// let done = || SetOutput::Changed(None);
/// let history = History::from(vec![
///     Operation::ok(1, SetInput::Add("a"), done(), 0, 10),
///     Operation::ok(1, SetInput::Add("b"), done(), 20, 30),
///     // Concurrent with both, but "b" was added after "a".
///     Operation::ok(2, SetInput::ReadAll, SetOutput::All(BTreeSet::from(["b"])), 5, 40),
/// ]);
/// assert!(matches!(check(&Set::new(), &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Set<V = bytes::Bytes> {
    value: PhantomData<fn() -> V>,
}

starts_empty!(Set);

/// A request to a [`Set`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum SetInput<V = bytes::Bytes> {
    /// Adds a value.
    Add(V),
    /// Removes a value.
    Remove(V),
    /// Asks whether the set holds a value.
    Contains(V),
    /// Reads all values.
    ReadAll,
}

/// An answer of a [`Set`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(bound(deserialize = "V: serde::Deserialize<'de> + Ord"))
)]
pub enum SetOutput<V = bytes::Bytes> {
    /// Answers [`SetInput::Add`] and [`SetInput::Remove`]: whether the set changed, or `None` if
    /// that is not known.
    Changed(Option<bool>),
    /// Answers [`SetInput::Contains`].
    Contains(bool),
    /// Answers [`SetInput::ReadAll`].
    All(BTreeSet<V>),
}

/// The values of a [`Set`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct SetState<V>(Tree<V, ()>);

impl<V: Clone + Hash + Ord> SetState<V> {
    fn contains(&self, value: &V) -> bool {
        self.0.get(value).is_some()
    }
}

impl<V: Clone + Hash + Ord> Model for Set<V> {
    type Key = ();
    type State = SetState<V>;
    type Input = SetInput<V>;
    type Output = SetOutput<V>;

    fn key(&self, _: &SetInput<V>) {}

    fn initial(&self) -> SetState<V> {
        SetState(Tree::new())
    }

    fn step(
        &self,
        state: &SetState<V>,
        input: &SetInput<V>,
        output: Option<&SetOutput<V>>,
    ) -> Option<SetState<V>> {
        let fits = match (input, output) {
            (_, None)
            | (SetInput::Add(_) | SetInput::Remove(_), Some(SetOutput::Changed(None))) => true,
            (SetInput::Add(value), Some(SetOutput::Changed(Some(changed)))) => {
                *changed != state.contains(value)
            }
            (SetInput::Remove(value), Some(SetOutput::Changed(Some(changed)))) => {
                *changed == state.contains(value)
            }
            (SetInput::Contains(value), Some(SetOutput::Contains(told))) => {
                *told == state.contains(value)
            }
            (SetInput::ReadAll, Some(SetOutput::All(all))) => {
                all.len() == state.0.len() && all.iter().eq(state.0.iter().map(|(value, ())| value))
            }
            _ => false,
        };
        fits.then(|| match input {
            SetInput::Add(value) if !state.contains(value) => {
                SetState(state.0.with(value.clone(), ()))
            }
            SetInput::Remove(value) if state.contains(value) => SetState(state.0.without(value)),
            _ => state.clone(),
        })
    }

    fn step_within(
        &self,
        state: &SetState<V>,
        input: &SetInput<V>,
        output: Option<&SetOutput<V>>,
        fuel: &mut Fuel,
    ) -> Option<SetState<V>> {
        // Comparing all values takes long, but only if the sizes are equal.
        if let Some(SetOutput::All(all)) = output
            && all.len() == state.0.len()
            && !fuel.spend(all.len() as u64)
        {
            return None;
        }
        self.step(state, input, output)
    }

    fn is_read(&self, input: &SetInput<V>) -> bool {
        matches!(input, SetInput::Contains(_) | SetInput::ReadAll)
    }

    fn quick(&self, operations: &[Numbered<'_, SetInput<V>, SetOutput<V>>]) -> Quick {
        by_value(&asked(operations))
    }

    fn quick_beyond_deduce() -> Option<super::Algorithm<Self>> {
        None
    }

    fn deduce(&self, operations: &[Asked<'_, SetInput<V>, SetOutput<V>>]) -> Quick {
        by_value(operations).or_else(|| deduce::set(operations))
    }

    fn is_observation(&self, input: &SetInput<V>, output: &SetOutput<V>) -> bool {
        self.is_read(input) || *output == SetOutput::Changed(Some(false))
    }

    /// Values are independent, unless all are read at once.
    fn footprint(&self, input: &SetInput<V>, _: Option<&SetOutput<V>>) -> Option<Vec<u64>> {
        match input {
            SetInput::Add(value) | SetInput::Remove(value) | SetInput::Contains(value) => {
                Some(alloc::vec![hash_of(value)])
            }
            SetInput::ReadAll => None,
        }
    }

    fn owned_bytes(&self, state: &SetState<V>) -> usize {
        state.0.change_bytes()
    }

    fn answer(&self, state: &SetState<V>, input: &SetInput<V>) -> Option<SetOutput<V>> {
        Some(match input {
            SetInput::Add(value) => SetOutput::Changed(Some(!state.contains(value))),
            SetInput::Remove(value) => SetOutput::Changed(Some(state.contains(value))),
            SetInput::Contains(value) => SetOutput::Contains(state.contains(value)),
            SetInput::ReadAll => {
                SetOutput::All(state.0.iter().map(|(value, ())| value.clone()).collect())
            }
        })
    }
}

fn by_value<V: Eq + Hash>(operations: &[Asked<'_, SetInput<V>, SetOutput<V>>]) -> Quick {
    decide(operations, quick::set, |input, output| {
        Ok(Some(match (input, output) {
            // `set` ignores the answer of an operation of unknown outcome.
            (SetInput::Add(value), None) => SetAction::Insert(value, true),
            (SetInput::Remove(value), None) => SetAction::Remove(value, true),
            (SetInput::Contains(value), None) => SetAction::Contains(value, true),
            (SetInput::ReadAll, None) => return Ok(None),
            (SetInput::Add(value), Some(SetOutput::Changed(Some(changed)))) => {
                SetAction::Insert(value, *changed)
            }
            (SetInput::Remove(value), Some(SetOutput::Changed(Some(changed)))) => {
                SetAction::Remove(value, *changed)
            }
            (SetInput::Contains(value), Some(SetOutput::Contains(is_in))) => {
                SetAction::Contains(value, *is_in)
            }
            // The whole set was read, or it is not known whether the operation changed the set.
            _ => return Err(Unsuited),
        }))
    })
}
