//! The result of a check.

use thiserror::Error;
/// The result of a check, with its evidence: a witness `W` that the history is correct, or a
/// violation `V`.
///
/// `Unknown` means neither yes nor no.
///
/// ```
/// use quorate_consistency::{Inconclusive, Verdict};
///
/// let verdict: Verdict<Vec<usize>, &str> = Verdict::Unknown(Inconclusive::Steps { limit: 10 });
/// assert!(!verdict.holds() && verdict.violation().is_none());
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[must_use]
pub enum Verdict<W, V> {
    /// The history is correct, as the witness shows.
    Holds(W),
    /// The history is wrong, whatever the operations of unknown outcome did.
    Violated(V),
    /// The check gave up for this reason. Nothing is known about the history.
    Unknown(Inconclusive),
}

impl<W, V> Verdict<W, V> {
    /// Whether the history is known to be correct.
    pub const fn holds(&self) -> bool {
        matches!(self, Self::Holds(_))
    }

    /// The violation, if the history is known to be wrong.
    pub const fn violation(&self) -> Option<&V> {
        match self {
            Self::Violated(violation) => Some(violation),
            _ => None,
        }
    }
}

/// Why a check gave up.
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
pub enum Inconclusive {
    /// The check needed more steps than its [`Budget`](crate::Budget) allows.
    #[error(
        "no answer within {limit} steps. Allow more, or record with fewer concurrent clients, \
         fewer timeouts or more keys. If many times are equal, use a finer clock or unique values"
    )]
    Steps {
        /// The allowed number of steps.
        limit: u64,
    },
    /// The check needed more memory than its [`Budget`](crate::Budget) allows.
    #[error(
        "no answer within {limit} bytes of memory. Allow more, or record with fewer concurrent \
         clients, fewer timeouts or more keys. If many times are equal, use a finer clock or \
         unique values"
    )]
    Memory {
        /// The allowed memory in bytes.
        limit: u64,
    },
    /// A [nondeterministic](crate::Nondeterministic) model had too many possible states at once.
    #[error(
        "the model has more than {limit} states at once. Allow more, or record answers that tell \
         more about the state"
    )]
    TooManyStates {
        /// The allowed number of states.
        limit: usize,
    },
    /// The recorded times are wrong.
    #[error(
        "operation {operation} returned before it was called. Record both times with one \
         monotonic clock"
    )]
    ReturnsBeforeCall {
        /// The index of the operation.
        operation: usize,
    },
    /// The history has too many operations for one check.
    #[error("{operations} operations are too many for one check. Check the history in parts")]
    TooManyOperations {
        /// The number of operations.
        operations: usize,
    },
    /// The order of some writes is not known, and the history has no times that would help to find
    /// it.
    #[error(
        "no answer within {limit} steps, as nobody saw the order of some writes. Record when each \
         transaction was called and returned, or list the transactions in the order in which they \
         ran"
    )]
    UnknownOrder {
        /// The allowed number of steps.
        limit: u64,
    },
    /// The history has no times, so nothing is known about real time.
    #[error("the history has no times. Record when each transaction was called and returned")]
    NoTimes,
    /// The caller has ended the search.
    #[error("the search was stopped before it had an answer")]
    Stopped,
    /// Every operation failed or has no answer, so the history is no evidence.
    #[error(
        "nothing was committed or answered, so the history proves nothing. Check that the test \
         could reach the store"
    )]
    NoAnswers,
    /// The verdict depends on whether a read saw the initial value or a write of the same value.
    #[error(
        "a transaction writes the initial value again, so a read does not show which one it saw. \
         Write other values, or give no initial value if the history begins by writing it"
    )]
    InitialWritten,
}
