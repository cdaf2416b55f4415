//! Why a call failed.

use bytes::Bytes;
use quorate_cells::CellError;
use quorate_idempotency::{AttemptToken, ClaimError, KeyError};
use thiserror::Error;

/// An error of any type.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why a call of this crate failed. Each call lists its errors.
#[derive(Debug, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum OnceError {
    /// The store failed, or did not answer in time.
    #[error(transparent)]
    Store(#[from] CellError),
    /// A cell is damaged, or a newer version of this program wrote it.
    #[error("cannot read the cell {cell:?}: {source}")]
    Unreadable { cell: String, source: BoxError },
    /// The state of the key allows no further attempt.
    #[error(transparent)]
    Claim(#[from] ClaimError),
    /// The work returned this error. Its key is in doubt, unless another attempt has taken over.
    #[error("the work failed, and may have taken effect: {0}")]
    Work(#[source] BoxError),
    /// The work returned `answer`, but the store has not confirmed a record of it. A retry gets the
    /// answer, or finds the key in doubt.
    #[error(
        "the work has returned, but the store has not confirmed its record: {source}. A retry gets the answer, or finds the key in doubt"
    )]
    NotRecorded { answer: Bytes, source: Box<Self> },
    /// The work called [`Run::record_in`](crate::Run::record_in), but did not commit. Its key is in
    /// doubt.
    #[error(
        "the transaction of {token} was not committed, or the database has lost it. Commit after `record_in`, before the work returns"
    )]
    NotCommitted { token: AttemptToken },
    /// Another attempt took over, the key was [resolved](crate::Once::resolve), or this attempt has
    /// recorded an answer before.
    #[error(
        "{token} was replaced, was resolved or has recorded an answer before. Roll back its transaction, and retry to get the outcome that counts"
    )]
    Superseded { token: AttemptToken },
    /// The store has no cell for the key.
    #[error(
        "this store has no claim of {token}: it is not the store of `Once::new`, or it has lost the claim. Roll back the transaction"
    )]
    NoClaim { token: AttemptToken },
    /// The key has an outcome or another attempt, or is unknown, or the attempt is still at work.
    #[error(
        "cannot resolve {token}: it still runs, or its key is unknown, has an outcome or has another attempt. List the keys in doubt again"
    )]
    NotInDoubt { token: AttemptToken },
    #[error("the period of a schedule is zero; pass the time between two slots")]
    ZeroPeriod,
    #[error("the name of the schedule does not fit into a key: {0}")]
    ScheduleName(#[source] KeyError),
    #[error("another attempt holds the key, so this call did not run the work. Retry later")]
    Busy,
    #[error("an earlier attempt may have taken effect. Check that, and call `Once::resolve`")]
    InDoubt,
    #[error("the key was used with another fingerprint. Use a new key for other content")]
    Mismatch,
}

impl OnceError {
    pub(crate) fn unreadable(cell: &[u8], source: impl Into<BoxError>) -> Self {
        Self::Unreadable {
            cell: String::from_utf8_lossy(cell).into_owned(),
            source: source.into(),
        }
    }
}
