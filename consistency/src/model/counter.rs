//! A counter.

use alloc::vec::Vec;

use super::{Asked, Growth, Model, as_counter, deduce};
use crate::Quick;

/// A number that clients add to and read.
///
/// [`CounterInput::AddAndGet`] finds most: if two adds return the same sum, one of them was lost. A
/// plain add is checked by later reads only. To check only the final sum, in linear time, use a
/// [`CounterAudit`](crate::CounterAudit).
///
/// An add that would overflow `i64` cannot have succeeded.
///
/// ```
/// use quorate_consistency::{
///     Budget, Counter, CounterInput, CounterOutput, History, Operation, Verdict, check,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, CounterInput::AddAndGet(5), CounterOutput::Value(5), 0, 10),
///     // A timeout that was retried. Both adds took effect.
///     Operation::unknown(2, CounterInput::Add(1), 5),
///     Operation::ok(2, CounterInput::Add(1), CounterOutput::Added, 20, 30),
///     Operation::ok(3, CounterInput::Read, CounterOutput::Value(7), 40, 50),
/// ]);
/// assert!(matches!(check(&Counter::new(), &history, Budget::default()), Verdict::Holds(_)));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Counter {
    initial: i64,
}

impl Counter {
    /// Creates a counter that starts at 0.
    pub const fn new() -> Self {
        Self::starting_at(0)
    }

    /// Creates a counter that starts at `initial`.
    pub const fn starting_at(initial: i64) -> Self {
        Self { initial }
    }

    /// What an operation adds, and the sum of all additions that its answer shows.
    fn change(self, input: &CounterInput, output: Option<&CounterOutput>) -> (i64, Option<i128>) {
        let adds = match *input {
            CounterInput::Read => 0,
            CounterInput::Add(by) | CounterInput::AddAndGet(by) => by,
        };
        let Some(&CounterOutput::Value(sum)) = output else {
            return (adds, None);
        };
        (adds, Some(i128::from(sum) - i128::from(self.initial)))
    }
}

/// A request to a [`Counter`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum CounterInput {
    /// Reads the sum.
    Read,
    /// Adds a number.
    Add(i64),
    /// Adds a number and returns the new sum.
    AddAndGet(i64),
}

/// An answer of a [`Counter`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum CounterOutput {
    /// Answers [`CounterInput::Read`] and [`CounterInput::AddAndGet`]: the sum.
    Value(i64),
    /// Answers [`CounterInput::Add`].
    Added,
}

impl Model for Counter {
    type Key = ();
    type State = i64;
    type Input = CounterInput;
    type Output = CounterOutput;

    fn key(&self, _: &CounterInput) {}

    fn initial(&self) -> i64 {
        self.initial
    }

    fn step(
        &self,
        state: &i64,
        input: &CounterInput,
        output: Option<&CounterOutput>,
    ) -> Option<i64> {
        let answer = self.answer(state, input)?;
        let fits = output.is_none_or(|output| *output == answer);
        fits.then_some(match input {
            CounterInput::Read => *state,
            CounterInput::Add(by) | CounterInput::AddAndGet(by) => state.checked_add(*by)?,
        })
    }

    fn looks(&self, input: &Self::Input, _: Option<&Self::Output>) -> bool {
        !matches!(input, CounterInput::Add(_))
    }

    fn is_read(&self, input: &CounterInput) -> bool {
        matches!(input, CounterInput::Read)
    }

    fn is_observation(&self, input: &CounterInput, _: &CounterOutput) -> bool {
        self.change(input, None).0 == 0
    }

    fn deduce(&self, operations: &[Asked<'_, CounterInput, CounterOutput>]) -> Quick {
        as_counter(self, operations).or_else(|| {
            let change = |it: &Asked<'_, _, _>| it.with(self.change(it.action.0, it.action.1));
            deduce::bounds(&Vec::from_iter(operations.iter().map(change)))
        })
    }

    fn growth(&self, input: &CounterInput, output: Option<&CounterOutput>) -> Option<Growth> {
        let (adds, sum) = self.change(input, output);
        Some((adds.try_into().ok()?, sum.map(|sum| sum - i128::from(adds))))
    }

    fn answer(&self, state: &i64, input: &CounterInput) -> Option<CounterOutput> {
        Some(match input {
            CounterInput::Read => CounterOutput::Value(*state),
            CounterInput::Add(by) => {
                state.checked_add(*by)?;
                CounterOutput::Added
            }
            CounterInput::AddAndGet(by) => CounterOutput::Value(state.checked_add(*by)?),
        })
    }
}
