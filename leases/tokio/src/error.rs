//! Why a lease was not acquired, or ended.

use std::fmt;
use std::time::Duration;

use quorate_cells::CellError;
use quorate_leases::{AcquireError, EndReason, FencingToken, RestoreError};
use thiserror::Error;

/// Why a lease could not be acquired, looked up or revoked. That somebody else holds it is not an
/// error.
///
/// The message includes the cause. `Error::source` skips the causes that the message shows.
#[derive(Debug)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum LeaseError {
    /// The name, the owner or the time to live is outside the limits.
    Refused(AcquireError),
    /// The store did not answer, or its error [is permanent](CellError::is_permanent).
    Store {
        name: String,
        waited: Duration,
        source: CellError,
    },
    /// The cell of the lease contains something else, or was written by a newer release.
    Unreadable { name: String, source: RestoreError },
    /// The task that renews the lease has ended.
    Stopped { name: String },
    /// See [`Holders::next`](crate::Holders::next).
    List { source: CellError },
}

impl fmt::Display for LeaseError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(error) => error.fmt(f),
            Self::Store { name, source, .. } if source.is_permanent() => {
                write!(f, "cannot use lease {name:?}: {source}")
            }
            Self::Store {
                name,
                waited,
                source,
            } => write!(
                f,
                "the store has not answered about lease {name:?} for {waited:?}: {source}"
            ),
            Self::Unreadable { name, source } => {
                write!(f, "cannot read the cell of lease {name:?}: {source}")
            }
            Self::Stopped { name } => write!(
                f,
                "nothing renews lease {name:?}: its runtime was shut down, or the client of the \
                 store panicked"
            ),
            Self::List { source } => write!(
                f,
                "cannot list the leases: {source}. Call `next` again to continue"
            ),
        }
    }
}

impl std::error::Error for LeaseError {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        match self {
            Self::Store { source, .. } | Self::List { source } => source.source(),
            Self::Refused(_) | Self::Unreadable { .. } | Self::Stopped { .. } => None,
        }
    }
}

impl From<AcquireError> for LeaseError {
    fn from(error: AcquireError) -> Self {
        Self::Refused(error)
    }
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
