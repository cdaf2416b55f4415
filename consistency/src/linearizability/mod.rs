//! Checks whether a history is linearizable.
//!
//! # What is decided quickly
//!
//! The checker first uses what the answers show: which operations of unknown outcome took effect,
//! in which order, and whether one value or one bound refutes the history. The tests decide the
//! histories of the second column with 30 clients, 10,000 operations and 10 % timeouts.
//!
//! | model | easy | can stay undecided |
//! |---|---|---|
//! | set | additions, and reads of the whole set | removals beside such reads |
//! | counter | equal or small additions | large or negative additions; with unequal ones, a wrong sum within the bounds, or many timeouts of which none took effect |
//! | queue | unique values | repeated values, `Peek` and `Len` |
//! | register | unique values, or five that repeat | many values that repeat; a fault that needs many operations and timeouts to show; unique values with compare-and-sets that answer `false` |
//! | key-value | revisions in the answers, with deletes and conditions on revisions; or the cases of a register | deletes without revisions; timeouts whose conditions need each other; a read of no value that only a lack of timeouts makes wrong |
//! | lease | grants, renewals and releases, and fenced writes of unique values | some runs in which many clients use one token at once; a refusal that only a lack of timeouts makes wrong |
//! | strings | appends that a read tells apart | reads that can be split into appends in many ways |
//!
//! For a hard history, write unique values, or spread the clients over more keys. With
//! [equal times](#equal-times), a finer clock helps most.
//!
//! # The search
//!
//! The search is that of Wing and Gong ("Testing and Verifying Concurrent Objects", 1993) with
//! Lowe's memoisation ("Testing for Linearizability", 2017). It goes depth first: it places any
//! operation that no remaining one precedes, and takes it back if the model refuses everything that
//! could follow. It never tries a configuration twice, that is, a set of placed operations and the
//! state that they lead to. Recorded histories are hard because of operations of unknown outcome,
//! so the search treats them specially:
//!
//! - They have no return, precede nothing, and are tried last. A configuration is skipped if one
//!   with the same answered operations, the same state and a **subset** of its unknown operations
//!   was visited: whatever completes this one also completes that one.
//! - Of several with equal inputs, the one that was called first is placed first. They are
//!   interchangeable.
//!
//! Operations that do not change the state, such as reads, are placed as soon as their answer
//! matches the state. No other choice is tried, because an order that places them later can place
//! them now.
//!
//! If this takes long, a beam search gets half of the steps. It often finds an order among many
//! clients, but cannot prove a violation. If both stall, short windows of the whole history are
//! checked from every possible state, which finds a local contradiction behind the hard part.
//! That needs a register, a key of a map, or an object with at most 128 states.
//!
//! # Equal times
//!
//! A client's operations [keep their order](crate::Operation#equal-times) if their times are equal.
//! The checker first guesses that the history lists the operations of one instant in the order of
//! their returns, or of their calls. If either is true, a coarse clock costs little. Otherwise
//! revisions, or unique values in registers and keys, show how the clients interleave. Without
//! those, the search tries the interleavings, and can stay undecided if many clients each run
//! several operations in one instant.
//!
//! The order of a client also connects objects. So the checker merges the orders of all objects at
//! the end. If they wait for each other, a random walk looks for orders that fit together. If it
//! finds none, the objects are searched together.

// First, because rustdoc lists the methods of `Violation` in the order of the modules.
mod verdict;

mod beam;
mod certificate;
mod checker;
pub(crate) mod deduce;
mod deepest;
mod evidence;
mod fuel;
mod interleave;
mod interner;
mod joint;
mod minimal;
mod part;
mod partition;
pub mod quick;
mod refutation;
mod search;
pub(crate) mod sorted;
pub(crate) mod ties;
mod transitions;
mod visited;
mod walk;
mod window;

pub use certificate::{CertificateError, verify};
pub use checker::{Checker, Progress, check};
pub use fuel::{Budget, Fuel};
pub(crate) use interner::{Table, hash_of};
pub use quick::Quick;
pub use refutation::{RefutationError, verify_violation};
pub use verdict::{Blocked, Core, Explanation, Linearizability, Linearization, Violation};

use crate::{Operation, Outcome};

/// Returns the answer of an operation; `None` if it failed or its outcome is unknown.
pub(crate) const fn answer_of<I, O>(operation: &Operation<I, O>) -> Option<&O> {
    match &operation.output {
        Outcome::Ok(output) => Some(output),
        Outcome::Failed | Outcome::Unknown => None,
    }
}
