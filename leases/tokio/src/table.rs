//! The cell of a lease: its key, its value and its time.

use std::time::Duration;

use bytes::Bytes;
use quorate_cells::CellError;
use quorate_cells::driver::{Machine, Time};
use quorate_clocks::Instant;
use quorate_leases::{AcquireError, FencingToken, LeaseTable, Limits, RestoreError, StealPolicy};

use crate::LeaseError;

/// The key of a cell is this and the name of the lease.
pub(crate) const PREFIX: &str = "lease/";

/// How long a store keeps the cell of a name that is no longer used. Programs may use a name for
/// each order or file.
///
/// Tokens follow the time, so those of a new cell are larger than those of a cell that was deleted.
/// Without a clock in the store this is the own wall clock, which may have gone back, so such cells
/// are kept forever.
const KEEP_UNUSED: Duration = Duration::from_secs(30 * 86_400);

/// The table in the cell with this key.
#[derive(Clone)]
pub(crate) struct Table(Bytes);

/// Why the table did not decide about a command.
#[derive(Debug)]
pub(crate) enum Failure {
    /// No retry can help.
    Invalid(AcquireError),
    Unreadable(RestoreError),
    Store(CellError),
}

impl Failure {
    /// The error for a caller that has `waited` for the lease `name`.
    pub(crate) fn into_error(self, name: &str, waited: Duration) -> LeaseError {
        let name = name.into();
        match self {
            Self::Invalid(error) => error.into(),
            Self::Unreadable(source) => LeaseError::Unreadable { name, source },
            Self::Store(source) => LeaseError::Store {
                name,
                waited,
                source,
            },
        }
    }
}

impl From<CellError> for Failure {
    fn from(error: CellError) -> Self {
        Self::Store(error)
    }
}

impl Table {
    pub(crate) fn of(name: &str) -> Self {
        Self(format!("{PREFIX}{name}").into())
    }
}

impl Machine for Table {
    type State = LeaseTable;
    type Error = Failure;

    fn key(&self) -> &Bytes {
        &self.0
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<LeaseTable, Failure> {
        let limits = Limits {
            // A revocation replaces a grant for any time that is left. `Leases` checks the time to
            // live of its holders.
            steal: StealPolicy::Anybody,
            min_ttl: Duration::ZERO,
            ..Limits::default()
        };
        match value {
            Some(value) => LeaseTable::restore(limits, value).map_err(Failure::Unreadable),
            None => Ok(LeaseTable::new(limits)),
        }
    }

    fn snapshot(table: &LeaseTable) -> Bytes {
        table.snapshot().into()
    }

    fn now(table: &LeaseTable) -> Instant {
        table.now()
    }

    fn keep(_: &LeaseTable, time: Time) -> Option<Duration> {
        time.store.map(|_| KEEP_UNUSED)
    }

    fn skip_tokens_to(table: &mut LeaseTable, next: u64) {
        table.skip_tokens_to(FencingToken(next));
    }
}

/// Whether some clock confirms that a grant is still running. The grant was written at `written`
/// and ends at `end`.
///
/// Without a store clock, or with one that went back, a process counts from its first sight of the
/// cell. To a new process, every grant looks fresh. So its wall clock decides whether to watch the
/// cell. It never decides whether to acquire.
pub(crate) fn vouches(time: Time, written: Instant, end: Instant) -> bool {
    // Replicas that start together must not wait for each other, although their wall clocks differ
    // a little.
    let start = written.saturating_sub(end.since(written));
    time.store.is_some_and(|store| store >= written) || (start..end).contains(&time.wall)
}
