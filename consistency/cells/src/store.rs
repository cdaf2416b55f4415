//! The trait that a store implements, with its requests, answers and errors.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::WallTime;

use crate::CellError;

/// A future that can be sent to another thread.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The longest key that every store takes. A key may contain any bytes.
pub const MAX_KEY_BYTES: usize = 1_024;

/// A linearizable store of cells. Each cell is one value under a key.
///
/// # The contract
///
/// 1. [`load`](Self::load) is linearizable. It never reads from a replica or a cache that may be
///    behind.
/// 2. [`swap`](Self::swap) writes only if the cell has the expected version, or is absent if none
///    is expected. It compares and writes in one atomic step.
/// 3. A version never comes back, also if the cell was deleted and created again.
/// 4. A write that is sent again is done once. If the cell contains its [`WriteId`], the answer is
///    [`Swapped::Done`].
/// 5. An error tells whether the write may still be done: see [`CellError`].
///
/// A failover to an asynchronous replica and a restore break rules 1 and 3: cells go back to
/// earlier values and versions. The docs of `quorate-leases-tokio` and `quorate-idempotency-tokio`
/// say what still holds then.
///
/// The methods return boxed futures, so that a program can choose its store at run time:
/// `Arc<dyn CellStore>`.
pub trait CellStore: Send + Sync {
    /// Reads a cell.
    ///
    /// # Errors
    ///
    /// Fails if the store does not answer. Nothing was changed, whichever error it is.
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>>;

    /// Writes a cell if it has the expected version.
    ///
    /// # Errors
    ///
    /// After [`CellError::Unknown`] the write may be done, now or later. Send the same `swap` again
    /// to find out, as [`settle`](crate::settle) does.
    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>>;

    /// Like [`swap`](Self::swap), but waits at most briefly for a transaction that has locked the
    /// cell. Its client may be frozen, and waiting calls would use up the connections.
    ///
    /// The default calls `swap`. Override it in a store with [`SwapIn`], and forward it in a store
    /// that wraps another.
    ///
    /// # Errors
    ///
    /// As `swap`, and [`CellError::locked`].
    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.swap(swap)
    }
}

impl<S: CellStore + ?Sized> CellStore for Arc<S> {
    fn load<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<Seen, CellError>> {
        (**self).load(key)
    }

    fn swap<'a>(&'a self, swap: &'a Swap) -> BoxFuture<'a, Result<Swapped, CellError>> {
        (**self).swap(swap)
    }

    fn swap_unless_locked<'a>(
        &'a self,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        (**self).swap_unless_locked(swap)
    }
}

/// A store that can write a cell in a transaction of the caller, so that the cell and the caller's
/// own data change together or not at all. `C` is the connection type of the client library.
pub trait SwapIn<C: ?Sized>: CellStore {
    /// Writes a cell in the transaction that is open on `connection`, if it has the expected
    /// version. [`Swapped::Done`] becomes true when the transaction commits. After
    /// [`Swapped::Conflict`] or an error, roll it back.
    ///
    /// If the cell already contains the same [`WriteId`], an earlier transaction has committed, and
    /// its answer was lost. The rest of the transaction must not be done twice. So the answer is a
    /// conflict here, not `Done` as from [`CellStore::swap`].
    ///
    /// # Errors
    ///
    /// Fails if the store does not answer, or refuses the statement.
    fn swap_in<'a>(
        &'a self,
        connection: &'a mut C,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>>;

    /// Like [`swap_in`](Self::swap_in), but waits only a few seconds for another transaction that
    /// has locked the cell. The default calls `swap_in`.
    ///
    /// # Errors
    ///
    /// As `swap_in`, and [`CellError::locked`].
    fn swap_in_unless_locked<'a>(
        &'a self,
        connection: &'a mut C,
        swap: &'a Swap,
    ) -> BoxFuture<'a, Result<Swapped, CellError>> {
        self.swap_in(connection, swap)
    }
}

/// The answer to a [`CellStore::load`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Seen {
    /// The value and its version, or `None` if the cell does not exist.
    pub entry: Option<Entry>,
    /// What the clock of the store showed, if it has one. A [`CellClock`](crate::CellClock) makes
    /// use of it.
    pub time: Option<WallTime>,
}

/// The content of a cell.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Entry {
    #[allow(missing_docs)]
    pub version: Version,
    #[allow(missing_docs)]
    pub value: Bytes,
}

/// The version of a cell. It changes with every write, and never comes back.
///
/// Versions of one store can only be compared for equality. Some stores use a revision, others the
/// [`WriteId`] of the write.
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub struct Version(pub u128);

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Version({:x})", self.0)
    }
}

/// A random number that identifies one write. It answers the question "was that my write?".
#[derive(Clone, Copy, Eq, Hash, PartialEq)]
pub struct WriteId(pub u128);

impl WriteId {
    /// Draws a number from the operating system.
    ///
    /// # Panics
    ///
    /// Panics if the operating system has no random numbers.
    pub fn random() -> Self {
        let mut bytes = [0; 16];
        getrandom::fill(&mut bytes).expect("the operating system gives random numbers");
        Self(u128::from_le_bytes(bytes))
    }
}

impl fmt::Debug for WriteId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "WriteId({:032x})", self.0)
    }
}

/// One write of a cell. To send it again, use the same `Swap`, not one with equal fields and a new
/// [`WriteId`].
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Swap {
    /// At most [`MAX_KEY_BYTES`].
    pub key: Bytes,
    /// The version that the cell must have, or `None` if the cell must be absent.
    pub expected: Option<Version>,
    /// Identifies this write.
    pub write: WriteId,
    #[allow(missing_docs)]
    pub value: Bytes,
    /// How long the store must keep the cell at least, counted from this write. `None` keeps it
    /// forever.
    pub keep: Option<Duration>,
}

impl Swap {
    /// A write with a new random [`WriteId`]. The cell is kept forever.
    pub fn new(key: impl Into<Bytes>, expected: Option<Version>, value: impl Into<Bytes>) -> Self {
        Self {
            key: key.into(),
            expected,
            write: WriteId::random(),
            value: value.into(),
            keep: None,
        }
    }

    /// Lets the store delete the cell after `keep`. Each write sets this time again.
    #[must_use]
    pub fn keep_for(mut self, keep: Duration) -> Self {
        self.keep = Some(keep);
        self
    }

    /// Refuses a key or a value that is too long. `most` is the largest value that the store takes.
    /// Every store calls this before it writes.
    ///
    /// # Errors
    ///
    /// [`CellError::KeyTooLong`] or [`CellError::TooLarge`].
    pub fn check(&self, most: usize) -> Result<(), CellError> {
        check_key(&self.key)?;
        let size = self.value.len();
        if size > most {
            return Err(CellError::TooLarge { size, most });
        }
        Ok(())
    }
}

/// The answer to a [`CellStore::swap`].
#[derive(Clone, Debug, Eq, PartialEq)]
#[must_use = "nothing was written if this is a `Conflict`"]
pub enum Swapped {
    /// The write is done.
    Done {
        /// The version that this write gave to the cell.
        version: Version,
        /// What the clock of the store showed, if it has one.
        time: Option<WallTime>,
    },
    /// The cell has another version, so nothing was written. Some stores return the current content
    /// with this answer. For the others, load the cell.
    Conflict(Option<Seen>),
}

/// Refuses a key that some stores cannot take. Every store calls this before it reads.
///
/// # Errors
///
/// [`CellError::KeyTooLong`] above [`MAX_KEY_BYTES`].
pub fn check_key(key: &[u8]) -> Result<(), CellError> {
    let size = key.len();
    if size > MAX_KEY_BYTES {
        return Err(CellError::KeyTooLong { size });
    }
    Ok(())
}
