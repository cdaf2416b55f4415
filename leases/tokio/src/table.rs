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

/// The table in the cell with this key.
#[derive(Clone)]
pub(crate) struct Table {
    key: Bytes,
    keep_unused: Duration,
}

/// The value of a cell, and how long the store keeps it after a release.
pub(crate) struct State {
    pub(crate) table: LeaseTable,
    keep_unused: Duration,
}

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
    pub(crate) fn of(name: &str, keep_unused: Duration) -> Self {
        let key = format!("{PREFIX}{name}").into();
        Self { key, keep_unused }
    }
}

impl Machine for Table {
    type State = State;
    type Error = Failure;

    fn key(&self) -> &Bytes {
        &self.key
    }

    fn restore(&self, value: Option<&Bytes>) -> Result<State, Failure> {
        let limits = Limits {
            // A revocation replaces a grant for any time that is left. `Leases` checks the time to
            // live of its holders.
            steal: StealPolicy::Anybody,
            min_ttl: Duration::ZERO,
            ..Limits::default()
        };
        let table = match value {
            Some(value) => {
                LeaseTable::restore_assuming(value, limits).map_err(Failure::Unreadable)?
            }
            None => LeaseTable::new(limits),
        };
        let keep_unused = self.keep_unused;
        Ok(State { table, keep_unused })
    }

    /// Processes of 0.1.4 share the cells, and cannot read limits.
    fn snapshot(state: &State) -> Bytes {
        state.table.snapshot_without_limits().into()
    }

    fn now(state: &State) -> Instant {
        state.table.now()
    }

    /// Tokens follow the time, so those of a new cell are larger than those of a deleted one. So a
    /// cell stays until the store's clock, which may have gone back, is past the cell's time and
    /// its grant. Without a store clock, tokens follow any wall clock, and the cell stays forever.
    fn keep(State { table, keep_unused }: &State, time: Time) -> Option<Duration> {
        let grant = table.leases(time.now).next();
        let used_until = grant.map_or(time.now, |grant| grant.expires_at);
        Some(used_until.since(time.store?).saturating_add(*keep_unused))
    }

    fn skip_tokens_to(State { table, .. }: &mut State, next: u64) {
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
