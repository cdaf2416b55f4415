//! Recorded histories: what clients requested, what they were told, and when.

mod record;
mod recorder;
#[cfg(feature = "std")]
mod shared;
mod transaction;

pub use record::{Record, Recording, linearizable};
pub use recorder::{OperationId, Recorder};
#[cfg(feature = "std")]
pub use shared::{InFlight, Lane, Recorded, SharedRecorder};
pub use transaction::{Action, Seen, Transactions};

use alloc::vec::Vec;

use crate::Model;
use crate::linearizability::answer_of;
use crate::linearizability::ties::Ties;

/// One operation of one client: the request, the answer, and both times.
///
/// Times are nanoseconds of **one** monotonic clock. An operation precedes another if it returned
/// strictly before the other was called, or if [one client](#equal-times) ran them in this order.
/// Otherwise they are concurrent. Read the clock before you send the request and after the answer
/// has arrived. An interval that is too long can hide a violation. One that is too short can report
/// a violation that does not exist.
///
/// If a client **retries** a request with an idempotency key, record one operation, from the first
/// attempt to the answer. Two operations would be wrong, because the second would return what
/// happened before its call:
///
/// ```
/// use quorate_consistency::{
///     Budget, FencedLease, FencedLeaseInput as In, FencedLeaseOutput as Out, History, Operation, check,
/// };
///
/// let holds = |operations: Vec<Operation<In, Out>>| {
///     check(&FencedLease::new(), &History::from(operations), Budget::default()).holds()
/// };
/// // Client 1 got the lease, but the answer was lost. So client 2 was refused.
/// let refused = Operation::ok(2, In::Acquire, Out::Refused, 10, 20);
/// // Client 1 retried, and the store repeated the first answer.
/// let granted = |call| Operation::ok(1, In::Acquire, Out::Granted { token: 1 }, call, 40);
/// assert!(holds(vec![granted(0), refused.clone()]));
/// assert!(!holds(vec![Operation::unknown(1, In::Acquire, 0), refused, granted(30)]));
/// ```
///
/// # Equal times
///
/// With a coarse or simulated clock, a client calls an operation at the time of its last return.
/// The two operations keep their order. If neither takes any time, their order in the history
/// decides. Operations of different clients that touch at one instant are concurrent, and an
/// operation without an answer precedes nothing.
///
/// ```
/// use quorate_consistency::{Budget, Operation, Register, RegisterInput, RegisterOutput, check};
///
/// let misses_the_write = |reader| {
///     let write = Operation::ok(1, RegisterInput::Write(7), RegisterOutput::Written, 0, 5);
///     let read = Operation::ok(reader, RegisterInput::Read, RegisterOutput::Value(None), 5, 5);
///     check(&Register::new(), &vec![write, read].into(), Budget::default())
/// };
/// assert!(misses_the_write(1).violation().is_some());
/// assert!(misses_the_write(2).holds());
/// ```
///
/// If operations of one process overlap, it is several clients from their calls to their returns.
/// Only the times order its operations there, and it keeps its order at all other times.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Operation<I, O> {
    /// The client. It calls one operation at a time.
    pub process: u64,
    pub input: I,
    pub output: Outcome<O>,
    /// When the operation was called, in nanoseconds.
    pub call: u64,
    /// When the operation returned, in nanoseconds. Ignored if the outcome is
    /// [`Unknown`](Outcome::Unknown).
    pub ret: u64,
}

/// An operation and its index in the history.
pub type Numbered<'a, I, O> = (usize, &'a Operation<I, O>);

impl<I, O> Operation<I, O> {
    /// An operation that was answered.
    pub const fn ok(process: u64, input: I, output: O, call: u64, ret: u64) -> Self {
        Self {
            process,
            input,
            output: Outcome::Ok(output),
            call,
            ret,
        }
    }

    /// An operation that certainly had no effect.
    pub const fn failed(process: u64, input: I, call: u64, ret: u64) -> Self {
        Self {
            process,
            input,
            output: Outcome::Failed,
            call,
            ret,
        }
    }

    /// An operation whose outcome is unknown.
    pub const fn unknown(process: u64, input: I, call: u64) -> Self {
        Self {
            process,
            input,
            output: Outcome::Unknown,
            call,
            ret: u64::MAX,
        }
    }
}

/// What a client was told.
///
/// A timeout, a lost connection or a crash is [`Unknown`](Self::Unknown), never
/// [`Failed`](Self::Failed). Confusing the two is the most common mistake in recorded histories:
/// the operation can still take effect later, and then the check reports a violation that does not
/// exist.
///
/// If a condition was not met, such as a compare-and-set that found another value, that is an
/// answer, and belongs into `Ok`.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Outcome<O> {
    /// The operation took effect between its call and its return, with this answer.
    Ok(O),
    /// The operation had no effect and never will.
    Failed,
    /// The operation may have taken effect since its call, may do so at any later time, or never.
    Unknown,
}

/// Everything that a set of clients recorded.
///
/// The order of the operations matters only among those of one client that have the
/// [same times](Operation#equal-times). Verdicts refer to operations by their index.
///
/// ```
/// use quorate_consistency::{History, Operation, RegisterInput, RegisterOutput};
///
/// let mut history: History<RegisterInput<u32>, RegisterOutput<u32>> = History::new();
/// history.push(Operation::ok(1, RegisterInput::Write(7), RegisterOutput::Written, 10, 20));
/// history.push(Operation::unknown(2, RegisterInput::Write(8), 15));
/// history.push(Operation::failed(3, RegisterInput::Write(9), 16, 17));
/// assert_eq!(history.len(), 3);
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct History<I, O> {
    pub operations: Vec<Operation<I, O>>,
}

/// # Creating and inspecting
#[allow(missing_docs)]
impl<I, O> History<I, O> {
    /// An empty history.
    pub const fn new() -> Self {
        Self {
            operations: Vec::new(),
        }
    }

    pub fn push(&mut self, operation: Operation<I, O>) {
        self.operations.push(operation);
    }

    pub fn len(&self) -> usize {
        self.operations.len()
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    /// Whether any operation was [answered](Outcome::Ok). Otherwise the history proves nothing.
    pub fn has_answers(&self) -> bool {
        self.answers().next().is_some()
    }

    /// Whether writes were tried, and none had a visible effect: all answers fit the initial state,
    /// and no successful write changes what was read. Such a history proves nothing.
    ///
    /// After 32 comparisons of a write with a read per operation, a write counts as visible.
    pub fn lacks_writes(&self, model: &impl Model<Input = I, Output = O>) -> bool
    where
        I: PartialEq,
    {
        let initial = model.initial();
        let step = |state: &_, (input, output)| model.step(state, input, Some(output));
        let mut reads = Vec::from_iter(self.answers().filter(|it| model.is_read(it.0)));
        let reads_fit = reads.iter().all(|read| step(&initial, *read).is_some());
        reads.dedup_by_key(|read| read.0);
        let mut fuel = 0..self.len().saturating_mul(32);
        // The last state that no read tells from the initial one.
        let mut alike = initial.clone();
        let is_idle = |it| {
            step(&initial, it).is_some_and(|next| {
                let mut probes = reads.iter().copied().chain([it]);
                next == initial
                    || model.is_observation(it.0, it.1)
                    || core::mem::replace(&mut alike, next) == alike
                    || !reads.is_empty()
                        && probes.all(|it| fuel.next().is_some() && step(&alike, it).is_some())
            })
        };
        let has_writes = self.operations.iter().any(|one| !model.is_read(&one.input));
        has_writes && reads_fit && self.answers().all(is_idle)
    }

    /// Whether reads were tried, and all answers only confirm writes: each fits the initial state,
    /// even twice in a row. Such a history proves nothing.
    pub fn lacks_reads(&self, model: &impl Model<Input = I, Output = O>) -> bool {
        let is_blind = |(input, output)| {
            let step = |state| model.step(&state, input, Some(output));
            !model.looks(input, Some(output)) && step(model.initial()).and_then(step).is_some()
        };
        let reads = |one: &Operation<I, O>| model.looks(&one.input, None);
        self.operations.iter().any(reads) && self.answers().all(is_blind)
    }

    /// Returns a function that tells by two indexes whether one operation precedes another.
    #[doc(hidden)]
    pub fn precedence(&self) -> impl Fn(usize, usize) -> bool {
        let ties = Ties::of(self);
        move |first, second| {
            let earlier = &self.operations[first];
            let is_own = || ties.as_ref().is_some_and(|it| it.is_before(first, second));
            answer_of(earlier).is_some() && (earlier.ret < self.operations[second].call || is_own())
        }
    }

    fn answers(&self) -> impl Iterator<Item = (&I, &O)> {
        self.operations
            .iter()
            .filter_map(|one| Some((&one.input, answer_of(one)?)))
    }
}

impl<I, O> Default for History<I, O> {
    fn default() -> Self {
        Self::new()
    }
}

impl<I, O> From<Vec<Operation<I, O>>> for History<I, O> {
    fn from(operations: Vec<Operation<I, O>>) -> Self {
        Self { operations }
    }
}

impl<I, O> FromIterator<Operation<I, O>> for History<I, O> {
    fn from_iter<T: IntoIterator<Item = Operation<I, O>>>(operations: T) -> Self {
        Self {
            operations: operations.into_iter().collect(),
        }
    }
}

impl<I, O> Extend<Operation<I, O>> for History<I, O> {
    fn extend<T: IntoIterator<Item = Operation<I, O>>>(&mut self, operations: T) {
        self.operations.extend(operations);
    }
}
