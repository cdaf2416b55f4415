//! Why a lease was not acquired, or ended.

use std::time::Duration;

use quorate_cells::{CellError, Source};
use quorate_leases::{AcquireError, EndReason, FencingToken, RestoreError};
use thiserror::Error;

/// Why a lease could not be acquired, looked up or revoked. That somebody else holds it is not an
/// error.
#[derive(Debug, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum LeaseError {
    /// The name, the owner or the time to live is outside the limits.
    #[error(transparent)]
    Refused(#[from] AcquireError),
    #[error("the store has not answered about lease {name:?} for {waited:?}: {source}")]
    Store {
        name: String,
        waited: Duration,
        source: CellError,
    },
    /// The cell of the lease contains something else, or was written by a newer release.
    #[error("cannot read the cell of lease {name:?}: {source}")]
    Unreadable { name: String, source: RestoreError },
    /// See [`Leases::with_fence`](crate::Leases::with_fence).
    #[error(
        "cannot raise the fence for lease {name:?} to {token}, so the lease was released: {source}"
    )]
    Fence {
        name: String,
        token: FencingToken,
        source: Source,
    },
    /// The task that renews the lease has ended.
    #[error(
        "nothing renews lease {name:?}: its runtime was shut down, or the client of the store panicked"
    )]
    Stopped { name: String },
    /// See [`Holders::next`](crate::Holders::next).
    #[error("cannot list the leases: {source}. Call `next` again to continue")]
    List { source: CellError },
}

/// The lease is not held any more. Somebody else may hold it.
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[error("lease {name:?} with {token} is lost: {why}. Stop its work, and acquire it again")]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Lost {
    pub name: String,
    pub token: FencingToken,
    pub why: EndReason,
}
