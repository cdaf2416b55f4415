//! The models that histories are checked against.

mod container;
mod counter;
mod fenced_lease;
mod key_value;
mod multi_register;
mod mutex;
mod nondeterministic;
#[cfg(feature = "std")]
mod operations;
mod priority_queue;
mod queue;
mod register;
mod revision;
mod set;
mod shared;
mod stack;
mod strings;
mod together;

pub use counter::{Counter, CounterInput, CounterOutput};
pub use fenced_lease::{FencedLease, FencedLeaseInput, FencedLeaseOutput, FencedLeaseState};
pub use key_value::{Expected, KeyValue, KeyValueInput, KeyValueOutput, KeyValueState};
pub use multi_register::{MicroInput, MicroOutput, MultiRegister, MultiRegisterState};
pub use mutex::{Mutex, MutexInput, MutexOutput, MutexState};
pub use nondeterministic::{Branches, Nondeterministic, PowerSet, PowerSetState};
#[cfg(feature = "std")]
pub(crate) use operations::operations_of;
pub use priority_queue::{
    PriorityQueue, PriorityQueueInput, PriorityQueueOutput, PriorityQueueState,
};
pub use queue::{Queue, QueueInput, QueueOutput, QueueState};
pub use register::{Register, RegisterInput, RegisterOutput};
pub use set::{Set, SetInput, SetOutput, SetState};
pub use stack::{Stack, StackInput, StackOutput, StackState};
pub use strings::{Strings, StringsInput, StringsOutput, StringsState};
pub use together::{Together, TogetherState};

use alloc::vec::Vec;
use core::hash::Hash;

use crate::linearizability::deduce::{self, Asked, Growth};
use crate::linearizability::{answer_of, hash_of};
use crate::quick::Timed;
use crate::{Fuel, Numbered, Quick};

/// Specifies what an object does when one client at a time uses it.
///
/// [`check`](crate::check) compares a concurrent history with this specification.
///
/// A model is deterministic: a state and an input determine the answer and the next state. If
/// several next states are possible, let `State` be what is known about the state, as [`KeyValue`]
/// does with unknown revisions, or write a [`Nondeterministic`] model.
///
/// Objects that do not affect each other are checked separately, which is much faster.
/// [`key`](Self::key) says which object an input is for. A history is linearizable if and only if
/// the part of each object is (Herlihy and Wing 1990, theorem 1).
///
/// ```
/// use quorate_consistency::{Budget, History, Model, Operation, Verdict, check};
///
/// /// A queue: `Some(n)` enqueues n, `None` dequeues.
/// struct Queue;
///
/// impl Model for Queue {
///     type Key = ();
///     type State = Vec<u32>;
///     type Input = Option<u32>;
///     type Output = Option<u32>;
///
///     fn key(&self, _: &Option<u32>) {}
///
///     fn initial(&self) -> Vec<u32> {
///         Vec::new()
///     }
///
///     fn step(
///         &self, state: &Vec<u32>, input: &Option<u32>, output: Option<&Option<u32>>,
///     ) -> Option<Vec<u32>> {
///         let mut next = state.clone();
///         let answer = match input {
///             Some(number) => { next.push(*number); None }
///             None if next.is_empty() => None,
///             None => Some(next.remove(0)),
///         };
///         // `None` matches any answer.
///         output.is_none_or(|output| *output == answer).then_some(next)
///     }
/// }
///
/// let history = History::from(vec![
///     Operation::ok(1, Some(7), None, 0, 10),
///     Operation::ok(2, Some(8), None, 20, 30),
///     Operation::ok(1, None, Some(8), 40, 50), // 7 is older
/// ]);
/// assert!(matches!(check(&Queue, &history, Budget::default()), Verdict::Violated(_)));
/// ```
pub trait Model {
    /// Identifies an object; `()` if there is only one.
    type Key: Clone + Ord;
    /// The state of one object.
    type State: Clone + Eq + Hash;
    /// A request. Equal inputs must have the same effect.
    type Input: PartialEq;
    /// An answer.
    type Output;

    /// Returns the object that the input is for.
    fn key(&self, input: &Self::Input) -> Self::Key;

    /// Returns the first state of every object.
    fn initial(&self) -> Self::State;

    /// Returns the state after `input` was answered with `output` in `state`, or `None` if this
    /// answer is impossible.
    ///
    /// If `output` is `None`, the answer is not known, and any answer matches. Return `None` then
    /// only if the input cannot have taken effect in this state.
    fn step(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
    ) -> Option<Self::State>;

    /// Like [`step`](Self::step), for a model whose steps can take long.
    ///
    /// Spend one step of `fuel` for every few tens of nanoseconds, and return when it runs out. The
    /// result is then ignored, and the step is repeated when there is more fuel. One step must fit
    /// into a whole budget, or the check cannot finish.
    fn step_within(
        &self,
        state: &Self::State,
        input: &Self::Input,
        output: Option<&Self::Output>,
        fuel: &mut Fuel,
    ) -> Option<Self::State> {
        let _ = fuel;
        self.step(state, input, output)
    }

    /// Returns the number of bytes that the state owns on the heap, which count towards
    /// [`Budget`](crate::Budget)'s memory limit. Default: 0.
    fn owned_bytes(&self, state: &Self::State) -> usize {
        let _ = state;
        0
    }

    /// Returns whether the input never changes the state. Default: `false`.
    ///
    /// [`linearizable`](crate::linearizable) leaves out reads at a weaker [`Level`](crate::Level).
    fn is_read(&self, input: &Self::Input) -> bool {
        let _ = input;
        false
    }

    /// Decides the operations on one object without a search, if there is a faster algorithm for
    /// this kind of object. See [`quick`](crate::quick).
    ///
    /// Each operation comes with its position in the history; answer with these positions. The
    /// checker verifies the answer. Default: [`Quick::Unsuited`], which starts the search.
    fn quick(&self, operations: &[Numbered<'_, Self::Input, Self::Output>]) -> Quick {
        let _ = operations;
        Quick::Unsuited
    }

    /// Returns whether an operation with this answer did not change the state, whatever the state
    /// was: a read, or a conditional write whose condition did not hold. The checker places such
    /// operations without a search. Default: [`is_read`](Self::is_read).
    fn is_observation(&self, input: &Self::Input, output: &Self::Output) -> bool {
        let _ = output;
        self.is_read(input)
    }

    /// Returns hashes of the values that an operation uses. The checker needs them to reduce a
    /// violation to a few operations, and to skip the timeouts whose values nobody saw.
    ///
    /// Implement this only if values are independent: if all operations on some values are removed
    /// from a valid order, the rest must still be valid. A register is such an object, because a
    /// read depends on the last write only.
    ///
    /// `None`, the default, means that the operation depends on all values.
    fn footprint(&self, input: &Self::Input, output: Option<&Self::Output>) -> Option<Vec<u64>> {
        let _ = (input, output);
        None
    }

    /// Returns the answer to `input` in `state`, to explain a violation. Default: `None`, for a
    /// model that cannot say.
    fn answer(&self, state: &Self::State, input: &Self::Input) -> Option<Self::Output> {
        let _ = (state, input);
        None
    }

    /// Like [`quick`](Self::quick), but the checker trusts a violation, and takes its operations
    /// only as suspects. An order may be a guess.
    #[doc(hidden)]
    fn deduce(&self, _: &[Asked<'_, Self::Input, Self::Output>]) -> Quick {
        Quick::Unsuited
    }

    /// The part of [`quick`](Self::quick) that `deduce` does not repeat. The checker runs it first.
    #[doc(hidden)]
    fn quick_beyond_deduce() -> Option<Algorithm<Self>>
    where
        Self: Sized,
    {
        Some(Self::quick)
    }

    /// Returns a state that allows at least the same answers from here on. It may forget what would
    /// make the states countless, such as a revision.
    #[doc(hidden)]
    fn widen(&self, state: Self::State) -> Self::State {
        state
    }

    /// Returns the state after an operation that replaces the content, as if its condition held.
    /// `None` for other operations, and if the model cannot say.
    ///
    /// The result must allow every answer that is possible after the operation took effect, also if
    /// other operations came between `state` and it. For the [widened](Self::widen) initial state,
    /// that must hold whatever came before.
    #[doc(hidden)]
    fn overwrite(
        &self,
        _: &Self::State,
        _: &Self::Input,
        _: Option<&Self::Output>,
    ) -> Option<Self::State> {
        None
    }

    /// Describes an operation as one on a counter that only grows.
    #[doc(hidden)]
    fn growth(&self, _: &Self::Input, _: Option<&Self::Output>) -> Option<Growth> {
        None
    }

    /// Whether the operation asks about the state, even if it also writes.
    #[doc(hidden)]
    fn looks(&self, input: &Self::Input, output: Option<&Self::Output>) -> bool {
        let observes = |output| self.is_observation(input, output);
        self.is_read(input) || self.takes_one(input) || output.is_some_and(observes)
    }

    /// Whether the input uses at most one value, which only its answer names.
    #[doc(hidden)]
    fn takes_one(&self, _: &Self::Input) -> bool {
        false
    }
}

type Algorithm<M> = fn(&M, &[Numbered<'_, <M as Model>::Input, <M as Model>::Output>]) -> Quick;

/// An operation that an algorithm of [`quick`](crate::quick) does not know.
struct Unsuited;

/// Implements [`Model::quick`] with an algorithm of [`quick`](crate::quick).
///
/// `action` translates an input and its answer. It returns `Ok(None)` for an operation that says
/// nothing, and `Err(Unsuited)` for one that the algorithm does not know.
fn decide<'a, I, O, A>(
    operations: &[Asked<'a, I, O>],
    algorithm: impl FnOnce(Vec<Timed<A>>) -> Quick,
    action: impl Fn(&'a I, Option<&'a O>) -> Result<Option<A>, Unsuited>,
) -> Quick {
    let mut timed = Vec::with_capacity(operations.len());
    for operation in operations {
        match action(operation.action.0, operation.action.1) {
            Ok(Some(action)) => timed.push(operation.with(action)),
            Ok(None) => {}
            Err(Unsuited) => return Quick::Unsuited,
        }
    }
    algorithm(timed)
}

fn asked<'a, I, O>(operations: &[Numbered<'a, I, O>]) -> Vec<Asked<'a, I, O>> {
    let timed = |&it: &Numbered<'a, I, O>| Timed::new(it, (&it.1.input, answer_of(it.1)));
    operations.iter().map(timed).collect()
}

/// Implements [`Model::deduce`] with [`Model::growth`].
fn as_counter<M: Model>(model: &M, operations: &[Asked<'_, M::Input, M::Output>]) -> Quick {
    decide(operations, deduce::counter, |input, output| {
        model.growth(input, output).map(Some).ok_or(Unsuited)
    })
}

/// Implements `new` and `Default` for a model without settings.
macro_rules! starts_empty {
    ($model:ident) => {
        impl<V> $model<V> {
            /// Creates the model. The object starts empty.
            pub const fn new() -> Self {
                Self { value: PhantomData }
            }
        }

        impl<V> Default for $model<V> {
            fn default() -> Self {
                Self::new()
            }
        }
    };
}

use starts_empty;
