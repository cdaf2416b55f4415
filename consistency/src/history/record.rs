//! Operations with the consistency level that was requested.

use alloc::vec::Vec;

use super::{History, Operation};
use crate::{Level, Model};

/// An operation with its consistency level and session: one line of a history file.
///
/// One recording can be used for several checks. [`linearizable`] selects the operations for a
/// linearizability check, and [`key_value_accesses`](crate::key_value_accesses) those for a session
/// check.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Record<I, O> {
    pub operation: Operation<I, O>,
    /// The level that a read requested, or the weaker one at which it was served. `None` means
    /// linearizable. Ignored for writes.
    pub level: Option<Level>,
    /// The session of the operation, if it had a session token.
    pub session: Option<u64>,
}

/// The records of a model's operations.
pub type Recording<M> = Vec<Record<<M as Model>::Input, <M as Model>::Output>>;

impl<I, O> From<Operation<I, O>> for Record<I, O> {
    /// A linearizable operation without a session.
    fn from(operation: Operation<I, O>) -> Self {
        Self {
            operation,
            level: None,
            session: None,
        }
    }
}

/// Selects the operations that must be linearizable: all writes, and reads at a level that
/// [promises it](Level::is_linearizable). Also returns the index of each in the recording.
///
/// ```
/// use quorate_consistency::{
///     Level, Operation, Record, Register, RegisterInput, RegisterOutput, linearizable,
/// };
///
/// let write = Operation::ok(1, RegisterInput::Write(7), RegisterOutput::Written, 0, 10);
/// let read = Operation::ok(1, RegisterInput::Read, RegisterOutput::Value(None), 20, 30);
/// let records = [
///     Record { level: Some(Level::Eventual), ..Record::from(read) },
///     Record::from(write),
/// ];
/// // An eventual read may be stale.
/// let (history, positions) = linearizable(&Register::new(), &records);
/// assert_eq!(history.len(), 1);
/// assert_eq!(positions, [1]);
/// ```
pub fn linearizable<M: Model>(
    model: &M,
    records: &[Record<M::Input, M::Output>],
) -> (History<M::Input, M::Output>, Vec<usize>)
where
    M::Input: Clone,
    M::Output: Clone,
{
    records
        .iter()
        .enumerate()
        .filter(|(_, record)| {
            !model.is_read(&record.operation.input)
                || record.level.is_none_or(Level::is_linearizable)
        })
        .map(|(position, record)| (record.operation.clone(), position))
        .unzip()
}
