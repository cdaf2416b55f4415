//! Cells and fences as rows of tables, for the adapters of MySQL and SQLite.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::WallTime;
use thiserror::Error;

use crate::{Entry, MAX_KEY_BYTES, Page, Seen, Swap, Swapped, Version};

/// The advice for a statement that a server refuses as invalid or unsupported.
pub const NOT_UNDERSTOOD: &str = "The server does not understand this statement. Check that \
    Quorate supports the database, and that the tables are those of `create_tables`";

/// `keep` is limited to this time, so that its end fits into a column.
const MAX_KEEP: Duration = Duration::from_secs(1_000 * 365 * 86_400);

/// How long to keep a cell, in microseconds. Rounded up to whole milliseconds, in which SQLite's
/// clock ticks.
pub fn keep_micros(swap: &Swap) -> Option<i64> {
    let millis = swap.keep?.min(MAX_KEEP).as_nanos().div_ceil(1_000_000);
    Some(millis as i64 * 1_000)
}

/// The time, and the columns `write_id` and `value`.
pub type CellRow = (i64, Option<Vec<u8>>, Option<Vec<u8>>);

/// Reads a row. A cell exists if it has a write id.
///
/// # Errors
///
/// Fails unless the write id has 16 bytes.
pub fn seen((micros, write, value): CellRow) -> Result<Seen, std::array::TryFromSliceError> {
    let write = write.as_deref().map(<[u8; 16]>::try_from).transpose()?;
    let entry = write.map(|write| Entry {
        version: Version(u128::from_be_bytes(write)),
        value: value.map(Bytes::from).unwrap_or_default(),
    });
    let time = time(micros);
    Ok(Seen { entry, time })
}

/// The answer to a write that was done at `micros`.
pub fn done(swap: &Swap, micros: i64) -> Swapped {
    let version = Version(swap.write.0);
    let time = time(micros);
    Swapped::Done { version, time }
}

/// The answer to a write after which the cell was `seen`. The write is done if this copy or an
/// earlier one is in the cell.
pub fn outcome(swap: &Swap, seen: Seen) -> Swapped {
    let version = Version(swap.write.0);
    let time = seen.time;
    match &seen.entry {
        Some(entry) if entry.version == version => Swapped::Done { version, time },
        _ => Swapped::Conflict(Some(seen)),
    }
}

/// A page of keys in their order, each with its value if that is small.
pub fn page(rows: Vec<(Vec<u8>, Option<Vec<u8>>)>) -> Page {
    let cell = |(key, value): (Vec<u8>, Option<Vec<u8>>)| (key.into(), value.map(Bytes::from));
    Page::sorted(rows.into_iter().map(cell).collect())
}

fn time(micros: i64) -> Option<WallTime> {
    let micros = u64::try_from(micros).unwrap_or(0);
    Some(WallTime::from_nanos(micros.saturating_mul(1_000)))
}

/// This and a prefix are the name of a *floor*: a row of `quorate_fence` with the largest token
/// among the deleted fences whose names had that prefix. A raise must exceed all its floors.
pub const FLOOR: &str = "\u{1}floor ";
/// Sorts after the names of all floors.
pub const AFTER_FLOORS: &str = "\u{1}floor!";

/// An age in microseconds, as tokens count them.
pub fn age_micros(age: Duration) -> i64 {
    age.min(MAX_KEEP).as_micros() as i64
}

/// The columns `newest` and `grant_id` of a fence.
pub type FenceRow = (i64, Vec<u8>);

/// A lease holder as a fence knows it.
#[derive(Clone, Debug)]
#[allow(missing_docs)]
pub struct Holder {
    pub resource: Arc<str>,
    pub token: i64,
    pub grant: [u8; 16],
}

impl Holder {
    /// Checks that the resource and the token fit into their columns.
    ///
    /// # Errors
    ///
    /// [`FenceError::OutOfRange`].
    pub fn new<E>(resource: &str, token: u64, grant: u128) -> Result<Self, FenceError<E>> {
        let size = resource.len();
        match i64::try_from(token) {
            Ok(token @ 1..) if size <= MAX_KEY_BYTES => Ok(Self {
                resource: resource.into(),
                token,
                grant: grant.to_be_bytes(),
            }),
            _ => Err(FenceError::OutOfRange { size, token }),
        }
    }

    /// Whether a raise would change the fence. Any other raise can be answered without a lock.
    pub fn is_above(&self, fence: Option<&FenceRow>) -> bool {
        fence.is_none_or(|(newest, _)| *newest < self.token)
    }

    /// Passes if the fence has the token and the grant of this holder.
    ///
    /// # Errors
    ///
    /// [`FenceError::Stale`].
    pub fn check<E>(&self, fence: Option<FenceRow>) -> Result<(), FenceError<E>> {
        let (newest, grant) = fence.unwrap_or_default();
        if newest == self.token && grant == self.grant {
            return Ok(());
        }
        Err(FenceError::Stale {
            resource: Arc::clone(&self.resource),
            token: self.token.unsigned_abs(),
            newest: u64::try_from(newest).unwrap_or(0),
        })
    }
}

/// Why a fence was not raised, or a transaction not begun.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum FenceError<E> {
    /// The fence refuses this holder. Stop the work that the lease protects, and release the lease.
    #[error(
        "the fence of {resource:?} is at {newest} and refuses token {token}. Stop the work and \
         release the lease. {}",
        cause(*token, *newest)
    )]
    #[non_exhaustive]
    #[allow(missing_docs)]
    Stale {
        resource: Arc<str>,
        token: u64,
        /// The token of the fence, or 0 if its row is missing.
        newest: u64,
    },
    /// The name of the resource or the token does not fit into the table.
    #[error(
        "cannot raise a fence with a name of {size} bytes to token {token}: a name has at most \
         {MAX_KEY_BYTES} bytes, and a token is from 1 to 2^63 - 1"
    )]
    #[non_exhaustive]
    #[allow(missing_docs)]
    OutOfRange { size: usize, token: u64 },
    /// The database did not answer as expected.
    // No `source`: the messages of sqlx include their causes.
    #[error("{0}")]
    Sql(E),
}

impl<E> From<E> for FenceError<E> {
    fn from(error: E) -> Self {
        Self::Sql(error)
    }
}

fn cause(token: u64, newest: u64) -> &'static str {
    if newest > token {
        "A newer holder has raised the fence. If new holders are refused too, the store of the \
         leases has lost writes and its clock is behind"
    } else if newest == token {
        "Another grant has the same token, because the store of the leases has lost writes"
    } else {
        "The fence went back, because its database has lost writes or its row was changed or \
         deleted"
    }
}
