//! Recorded transactions.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::History;

/// Recorded transactions.
///
/// A transaction is an [`Operation`](crate::Operation) whose input is a list of actions and whose
/// output has one answer for each. An aborted transaction has [failed](crate::Outcome::Failed). The
/// operations of one process are in the order in which it called them.
///
/// Some file formats have no times. Their operations are called at 0 and return at `u64::MAX`, so
/// that none precedes another in real time.
///
/// ```
/// use quorate_consistency::{Action, Operation, Seen, Transactions};
///
/// let key = || "x".into();
/// let transactions: Transactions = [
///     Operation::ok(1, vec![Action::Append { key: key(), value: "1".into() }], vec![Seen::Done], 0, 10),
///     Operation::ok(2, vec![Action::Read { key: key() }], vec![Seen::List(vec!["1".into()])], 20, 30),
/// ]
/// .into_iter()
/// .collect();
/// assert_eq!(transactions.len(), 2);
/// ```
pub type Transactions = History<Vec<Action>, Vec<Seen>>;

/// What a transaction does with one key.
///
/// ```
/// use quorate_consistency::Action;
///
/// let write = Action::Write { key: "x".into(), value: "1".into() };
/// assert_eq!(write.key(), "x");
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum Action {
    Read {
        key: Bytes,
    },
    Write {
        key: Bytes,
        value: Bytes,
    },
    /// Appends a value to the list of this key.
    Append {
        key: Bytes,
        value: Bytes,
    },
}

impl Action {
    /// The key that is read or written.
    pub const fn key(&self) -> &Bytes {
        match self {
            Self::Read { key } | Self::Write { key, .. } | Self::Append { key, .. } => key,
        }
    }
}

/// The answer to an [`Action`].
///
/// ```
/// use quorate_consistency::Seen;
///
/// assert_ne!(Seen::Untold, Seen::Value(None));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Seen {
    /// A read whose answer was not recorded.
    Untold,
    /// A read of a register. `None` if the key has no value.
    Value(Option<Bytes>),
    /// A read of a list.
    List(Vec<Bytes>),
    /// A write or an append.
    Done,
}
