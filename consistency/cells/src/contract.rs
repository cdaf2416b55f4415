//! A test kit: does your store keep the contract of [`CellStore`]?

mod cell;
mod expiry;
mod keys;
mod listing;
mod race;
mod time;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::WallTime;
use thiserror::Error;

use crate::{CellError, CellStore, Entry, ListCells, Seen, Swap, Swapped, Version, WriteId};

/// Tests whether a store keeps the contract of [`CellStore`].
///
/// `largest_value` is the size in bytes that the store promises to take. `delete_expired` is called
/// now and then while the kit waits for a cell whose [`keep`](Swap::keep) is over. It does nothing
/// for stores that delete such cells themselves.
///
/// Run it on a runtime with several threads, because it also tests 32 writers at the same time. It
/// takes a few seconds, leaves about 300 cells behind, and can be repeated on the same store. Two
/// checks must not share a store at the same time, because both use the empty key.
///
/// The kit measures the store's clock and the ends of cells by tokio's clock. Slow calls make these
/// checks less exact, and never make them fail. If a test pauses time, the store must follow
/// tokio's clock, too.
///
/// # Errors
///
/// The first violation.
///
/// ```
/// use std::sync::Arc;
/// use quorate_cells::{MemoryCells, contract};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), contract::Violation> {
/// let cells = MemoryCells::new();
/// contract::check(Arc::new(cells.clone()), 1 << 20, async || cells.remove_expired()).await?;
/// # Ok(())
/// # }
/// ```
pub async fn check(
    store: Arc<dyn CellStore>,
    largest_value: usize,
    delete_expired: impl AsyncFn(),
) -> Result<(), Violation> {
    let kit = Kit::new(store);
    kit.check(largest_value).await?;
    expiry::check(&kit, &delete_expired).await
}

/// Like [`check`], for a store that never deletes cells. It sends no [`keep`](Swap::keep).
///
/// # Errors
///
/// The first violation.
pub async fn check_permanent(
    store: Arc<dyn CellStore>,
    largest_value: usize,
) -> Result<(), Violation> {
    Kit::new(store).check(largest_value).await
}

/// Tests whether a store keeps the contract of [`ListCells`]. It leaves about 1,100 cells behind.
///
/// # Errors
///
/// The first violation.
pub async fn check_listing(store: Arc<dyn ListCells>) -> Result<(), Violation> {
    listing::check(&Kit::new(store.clone()), &*store).await
}

/// How a store breaks the contract.
#[derive(Debug, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Violation {
    /// The store did not answer a legal call.
    #[error("{what}: the store failed: {error}")]
    Failed {
        what: &'static str,
        #[source]
        error: CellError,
    },
    /// The cell does not contain what was written last.
    #[error(
        "{what}: the cell must contain {}, and a load returned {}",
        short(expected),
        short(found)
    )]
    WrongContent {
        what: &'static str,
        expected: Option<Entry>,
        found: Option<Entry>,
    },
    /// The content that came with a conflict is not that of the cell.
    #[error(
        "{what}: the cell contains {}, and the conflict returned {}",
        short(expected),
        short(found)
    )]
    WrongConflict {
        what: &'static str,
        expected: Option<Entry>,
        found: Option<Entry>,
    },
    /// A write was done although the cell did not have the expected version.
    #[error("{what}: a write was done that expected {expected:?}, but the cell had {found:?}")]
    Overwritten {
        what: &'static str,
        expected: Option<Version>,
        found: Option<Version>,
    },
    /// A write was refused although the cell had the expected version.
    #[error("{what}: a write was refused that expected {expected:?}, which the cell had")]
    Refused {
        what: &'static str,
        expected: Option<Version>,
    },
    /// A write that was sent again met its own first copy and was refused.
    #[error("a write was sent twice, and the second answer was a conflict; compare the `WriteId`")]
    RepeatRefused,
    /// Two writes gave the cell the same version.
    #[error("{what}: the cell got {version:?} for the second time")]
    VersionCameBack {
        what: &'static str,
        version: Version,
    },
    /// A key or value is above the limit, and the store gave another answer than the error for it.
    #[error("{what} of {size} bytes is above the limit, but the answer was {answer}")]
    LimitIgnored {
        what: &'static str,
        size: usize,
        answer: String,
    },
    /// The cell was deleted before the time of its last write was over.
    #[error(
        "a cell that was last written to be kept {keep} was deleted; each write must set the time \
         again"
    )]
    NotKept { keep: &'static str },
    /// The cell is still there long after its time was over.
    #[error("a cell that had to be kept for {keep:?} is still there after {waited:?}")]
    NeverDeleted { keep: Duration, waited: Duration },
    /// A read returned older content than an earlier answer.
    #[error(
        "{what} returned the count {found} after a write of {written} was done; read from the \
         primary, and compare and write in one atomic step"
    )]
    OldRead {
        what: &'static str,
        written: u64,
        found: u64,
    },
    /// Writers that count together overwrote each other.
    #[error("{writes} writes that add 1 were done, but the count is {count}")]
    LostUpdate { writes: u64, count: u64 },
    /// The cell was gone before its [`keep`](Swap::keep) had passed.
    #[error(
        "a cell that had to be kept for {keep:?} was gone after {after:?}; count from the last \
         write, check the unit, and round up"
    )]
    DeletedEarly { keep: Duration, after: Duration },
    /// The times in two answers do not fit the time that passed between the calls.
    #[error(
        "the store's clock went from {earlier:?} to {later:?} while {least:?} to {most:?} passed; \
         read the clock during each call, to the millisecond, and check the unit"
    )]
    WrongTime {
        earlier: WallTime,
        later: WallTime,
        least: Duration,
        most: Duration,
    },
    /// A listing differs from the cells that were written.
    #[error("the listing of {prefix:?} {what} {key:?}")]
    WrongListing {
        prefix: Bytes,
        what: &'static str,
        key: Bytes,
    },
}

/// The beginning of a value, because some have megabytes.
fn short(entry: &Option<Entry>) -> String {
    entry.as_ref().map_or_else(
        || "nothing".into(),
        |Entry { version, value }| {
            let start = value.slice(..value.len().min(40));
            format!("{version:?} with {} bytes {start:?}", value.len())
        },
    )
}

/// The store under test, with keys that no other run uses.
#[derive(Clone)]
struct Kit {
    store: Arc<dyn CellStore>,
    run: String,
}

impl Kit {
    fn new(store: Arc<dyn CellStore>) -> Self {
        Self {
            store,
            run: format!("contract/{:032x}/", WriteId::random().0),
        }
    }

    async fn check(&self, largest_value: usize) -> Result<(), Violation> {
        cell::create_and_replace(self).await?;
        cell::repeated_writes(self).await?;
        keys::every_key(self).await?;
        cell::every_value(self, largest_value).await?;
        time::clock_runs_evenly(self).await?;
        race::count_together(self).await
    }

    fn key(&self, name: &str) -> Bytes {
        format!("{}{name}", self.run).into()
    }

    async fn load(&self, what: &'static str, key: &[u8]) -> Result<Option<Entry>, Violation> {
        match self.store.load(key).await {
            Ok(Seen { entry, .. }) => Ok(entry),
            Err(error) => Err(Violation::Failed { what, error }),
        }
    }

    async fn swap(&self, what: &'static str, swap: &Swap) -> Result<Swapped, Violation> {
        let answer = self.store.swap(swap).await;
        answer.map_err(|error| Violation::Failed { what, error })
    }

    /// Does a write that must succeed, and reads it back.
    async fn write(&self, what: &'static str, swap: &Swap) -> Result<Version, Violation> {
        let Swapped::Done { version, .. } = self.swap(what, swap).await? else {
            let expected = swap.expected;
            return Err(Violation::Refused { what, expected });
        };
        if swap.expected == Some(version) {
            return Err(Violation::VersionCameBack { what, version });
        }
        let value = swap.value.clone();
        let entry = Some(Entry { version, value });
        self.contains(what, &swap.key, &entry).await?;
        Ok(version)
    }

    /// Sends a write that must be refused, and checks that it changed nothing.
    async fn conflict(&self, what: &'static str, swap: &Swap) -> Result<(), Violation> {
        let before = self.load(what, &swap.key).await?;
        match self.swap(what, swap).await? {
            Swapped::Done { .. } => Err(Violation::Overwritten {
                what,
                expected: swap.expected,
                found: before.map(|entry| entry.version),
            }),
            Swapped::Conflict(Some(seen)) if seen.entry != before => {
                Err(Violation::WrongConflict {
                    what,
                    expected: before,
                    found: seen.entry,
                })
            }
            Swapped::Conflict(_) => self.contains(what, &swap.key, &before).await,
        }
    }

    async fn contains(
        &self,
        what: &'static str,
        key: &[u8],
        expected: &Option<Entry>,
    ) -> Result<(), Violation> {
        let found = self.load(what, key).await?;
        if found == *expected {
            return Ok(());
        }
        Err(Violation::WrongContent {
            what,
            expected: expected.clone(),
            found,
        })
    }
}
