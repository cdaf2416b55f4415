//! Fast checks of linearizability for common objects.
//!
//! The general search can take exponential time, too much for a history of a million operations. If
//! every value is written **once**, each read shows which write it saw. For common objects that is
//! enough to decide in `n log n` time:
//!
//! | object | function | time | values may repeat |
//! |---|---|---|---|
//! | register, with compare-and-set; also a key of [`KeyValue`](crate::KeyValue) | [`register`] | n log n | if they were not read |
//! | set | [`set`] | n log n | yes |
//! | queue, first in, first out | [`queue`] | n log n | if they were not taken |
//! | stack, last in, first out | [`stack`] | n log n | if they were not taken |
//! | priority queue, smallest first | [`priority_queue`] | n log n | if they were not taken |
//!
//! An answer is exact, or it is [`Quick::Unsuited`], and then [`check`](crate::check) searches. It
//! comes with evidence: a valid order, or a few operations that contradict each other. So write
//! unique values in your tests, such as the number of the client and a counter. This makes the
//! difference between milliseconds and never.
//!
//! These functions see only times, so an order may ignore that a client's operations keep their
//! order at [equal times](crate::Operation#equal-times). `check` verifies it, and searches if so.
//!
//! # For a model of your own
//!
//! Call the function for your kind of object in [`Model::quick`](crate::Model::quick):
//!
//! ```
//! use quorate_consistency::quick::{self, RegisterAction, Timed};
//! use quorate_consistency::{Model, Numbered, Outcome, Quick};
//!
//! /// The motto of the day: `Some(motto)` sets it, `None` reads it.
//! struct Motto;
//!
//! impl Model for Motto {
//!     # type Key = ();
//!     # type State = Option<String>;
//!     type Input = Option<String>;
//!     type Output = Option<String>;
//!     # fn key(&self, _: &Option<String>) {}
//!     # fn initial(&self) -> Option<String> { None }
//!     # fn step(
//!     #     &self, _: &Option<String>, _: &Option<String>, _: Option<&Option<String>>,
//!     # ) -> Option<Option<String>> { None }
//!     // ... key, initial and step as always, and:
//!     fn quick(&self, operations: &[Numbered<'_, Option<String>, Option<String>>]) -> Quick {
//!         quick::register(operations.iter().map(|&numbered| {
//!             let (_, operation) = numbered;
//!             let action = match (&operation.input, &operation.output) {
//!                 (Some(motto), _) => RegisterAction::Write(motto),
//!                 (None, Outcome::Ok(read)) => RegisterAction::Read(read.as_ref()),
//!                 (None, _) => RegisterAction::Read(None),
//!             };
//!             Timed::new(numbered, action)
//!         }))
//!     }
//! }
//! ```
//!
//! # Operations of unknown outcome
//!
//! These operations may take effect at any time after their call, or never. A write of unknown
//! outcome took effect if its value was read. Otherwise it can be left out: an order that is valid
//! with it is also valid without it. A read of unknown outcome says nothing.
//!
//! A **take** of unknown outcome is the hard case, because it is not known which value it took. The
//! takes, in the order of their calls, get the values that block the others first. For a queue,
//! this is exact. For a stack and a priority queue it is a guess, and the answer can be
//! [`Quick::Unsuited`].

mod container;
mod register;
mod set;
mod steps;
#[cfg(test)]
mod tests;

pub use container::{ContainerAction, priority_queue, queue, stack};
pub use register::{RegisterAction, register};
pub use set::{SetAction, set};

use alloc::vec::Vec;

use crate::{Numbered, Outcome};

/// The maximum number of operations. Calls and returns are numbered together in 32 bits.
const MAX_OPERATIONS: usize = (u32::MAX / 4) as usize;

/// The answer of a fast algorithm.
///
/// ```
/// use quorate_consistency::{Model, Quick, Register};
///
/// // The empty history is valid.
/// assert_ne!(Register::<u32>::new().quick(&[]), Quick::Violated { kept: vec![] });
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Quick {
    /// The algorithm cannot decide, for example because a value was written twice. Use the general
    /// search.
    Unsuited,
    /// A valid order, as positions in the history: all answered operations, and those of unknown
    /// outcome that took effect.
    Holds(Vec<usize>),
    /// There is no valid order.
    Violated {
        /// Operations that contradict each other, whatever the others did, as positions in the
        /// history.
        kept: Vec<usize>,
    },
}

/// An operation for a fast algorithm.
///
/// ```
/// use quorate_consistency::quick::{RegisterAction, Timed, register};
/// use quorate_consistency::Quick;
///
/// let timed = |position, call, ret, action| Timed { position, call, ret, action };
/// let answer = register([
///     timed(0, 10, Some(20), RegisterAction::Write("a")),
///     // This write timed out, and its value was never read.
///     timed(1, 15, None, RegisterAction::Write("b")),
///     timed(2, 30, Some(40), RegisterAction::Read(Some("a"))),
/// ]);
/// assert_eq!(answer, Quick::Holds(vec![0, 2]));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Timed<A> {
    /// The position in the history, which identifies the operation in the answer.
    pub position: usize,
    /// The time of the call.
    pub call: u64,
    /// The time of the return; `None` if the outcome is unknown.
    pub ret: Option<u64>,
    /// The request and its answer. The answer is ignored if the outcome is unknown.
    pub action: A,
}

impl<A> Timed<A> {
    /// The same operation with another action.
    #[doc(hidden)]
    pub const fn with<B>(&self, action: B) -> Timed<B> {
        Timed {
            position: self.position,
            call: self.call,
            ret: self.ret,
            action,
        }
    }

    /// Takes the position and times from an operation of a history, which must not have failed.
    pub const fn new<I, O>((position, operation): Numbered<'_, I, O>, action: A) -> Self {
        Self {
            position,
            call: operation.call,
            ret: match operation.output {
                Outcome::Ok(_) => Some(operation.ret),
                Outcome::Failed | Outcome::Unknown => None,
            },
            action,
        }
    }
}

/// Runs an algorithm as if `setup` had ended before all operations. The answer does not name it.
#[doc(hidden)]
pub fn after_setup<A>(
    setup: Option<A>,
    mut operations: Vec<Timed<A>>,
    algorithm: impl FnOnce(Vec<Timed<A>>) -> Quick,
) -> Quick {
    const SETUP: usize = usize::MAX;
    let Some(action) = setup else {
        return algorithm(operations);
    };
    for operation in &mut operations {
        operation.call = operation.call.saturating_add(1);
        operation.ret = operation.ret.map(|ret| ret.saturating_add(1));
    }
    let setup = Timed {
        position: SETUP,
        call: 0,
        ret: Some(0),
        action,
    };
    operations.insert(0, setup);
    let mut answer = algorithm(operations);
    if let Quick::Holds(positions) | Quick::Violated { kept: positions } = &mut answer {
        positions.retain(|&position| position != SETUP);
    }
    answer
}
