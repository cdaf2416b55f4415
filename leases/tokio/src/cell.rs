//! Plays the lock service for one holder: loads the lease's table from a cell, applies a request,
//! and writes the table back by compare-and-swap. The store orders the requests of all holders.

use std::sync::Arc;
use std::time::Duration;

use quorate_cells::Version;
use quorate_cells::driver::{Decision, Driver, Known, Machine, Time, deadline_after};
use quorate_clocks::Instant;
use quorate_leases::{AcquireError, Ask, FencingToken, LeaseTable, Refusal, RenewError};

use crate::Leases;
use crate::clock::sleep_until;
use crate::events::{Expired, Reported};
use crate::table::{Failure, State, Table, vouches};

/// Executes the requests of one holder.
pub(crate) struct TableCell {
    driver: Driver,
    table: Table,
    name: Arc<str>,
    /// Only for people to read. Holders are told apart by the random numbers of their requests.
    owner: Arc<str>,
    /// What this holder wrote last. As long as nobody else writes, a renewal needs no load.
    written: Option<Known>,
    granted: Granted,
    /// The grant that the latest new grant has replaced. Kept here, because a retry after a lost
    /// answer no longer sees it.
    replaced: Option<Expired>,
    /// The token of the grant that the latest `Acquire` has found.
    found: FencingToken,
}

/// The latest grant of a holder.
#[derive(Clone, Copy)]
struct Granted {
    token: FencingToken,
    request: u128,
}

/// The answer to a request that was executed.
pub(crate) struct Executed {
    pub(crate) token: FencingToken,
    /// How long the grant lasts, counted from any moment before the request was sent.
    pub(crate) remaining: Duration,
}

/// Why a request was not executed.
#[derive(Debug)]
pub(crate) enum Denied {
    /// The `LeaseHolder` handles this refusal.
    Refused(Refusal),
    /// The lease counts as held, but the other holder may be dead.
    Doubtful(Doubt),
    Failed(Failure),
}

/// Another holder's grant whose age is unknown: see [`vouches`]. That holder is alive if the
/// version of the cell changes within `remaining`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Doubt {
    version: Option<Version>,
    remaining: Duration,
}

impl From<Failure> for Denied {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl From<AcquireError> for Denied {
    fn from(error: AcquireError) -> Self {
        match error {
            AcquireError::Name { .. }
            | AcquireError::Owner { .. }
            | AcquireError::Ttl { .. }
            | AcquireError::TokensExhausted { .. } => Failure::Invalid(error).into(),
            _ => Self::Refused((&error).into()),
        }
    }
}

impl From<RenewError> for Denied {
    fn from(error: RenewError) -> Self {
        Self::Refused((&error).into())
    }
}

impl TableCell {
    pub(crate) fn new(leases: &Leases, name: Arc<str>) -> Self {
        Self {
            driver: leases.driver.clone(),
            table: leases.table(&name),
            name,
            owner: Arc::clone(&leases.owner),
            written: None,
            granted: Granted {
                token: FencingToken::NONE,
                request: 0,
            },
            replaced: None,
            found: FencingToken::NONE,
        }
    }

    /// The number of the request that was granted last.
    pub(crate) const fn grant(&self) -> u128 {
        self.granted.request
    }

    /// The token of the grant by which the latest `Acquire` was refused.
    pub(crate) const fn found(&self) -> FencingToken {
        self.found
    }

    /// The cell as this holder wrote it last.
    pub(crate) const fn take_written(&mut self) -> Option<Known> {
        self.written.take()
    }

    /// Reports that the latest grant has become a term.
    pub(crate) fn report_term(&mut self) -> Reported {
        let name = Arc::clone(&self.name);
        let owner = Arc::clone(&self.owner);
        Reported::begin(name, owner, self.granted.token, self.replaced.take())
    }

    /// Executes a request of a holder, or fails after `within`. Writes nothing if the table refuses
    /// the request. An `Acquire` starts from `released`, the cell after another holder's release.
    /// An `Acquire` ends at the first error of the store unless it `retries`.
    pub(crate) async fn ask(
        &mut self,
        ask: Ask,
        released: Option<Known>,
        within: Duration,
        retries: bool,
    ) -> Result<Executed, Denied> {
        // Taken, because the content of the cell is unknown after a failure or a cancellation.
        let written = self.written.take();
        // An outdated `written` is safe for a write, whose swap then conflicts. But a refusal
        // writes nothing, so an `Acquire` would never notice that the lease has become free. A
        // released cell is free, so it always leads to a write.
        let (driver, known) = match ask {
            Ask::Acquire { .. } if retries => (self.driver.failing_fast(), released),
            Ask::Acquire { .. } => (self.driver.without_retries(), released),
            _ => (self.driver.clone(), written),
        };
        let cell = self.table.clone();
        // Runs again after each conflict, on the newer table. Its answer counts only once the swap
        // has succeeded.
        let decide = |State { table, .. }: &mut State, time| {
            let decided = match ask {
                Ask::Acquire { request, ttl } => self.acquire(table, time, request.as_u128(), ttl),
                Ask::Renew { token, ttl } => self.renew(table, time, token, ttl),
                Ask::Release { token } => self.release(table, time, token),
            };
            Ok(match decided {
                Ok(Step::Executed(_)) => Decision::Write(decided),
                _ => Decision::Keep(decided),
            })
        };
        let deadline = deadline_after(within);
        let changed = driver.change(&cell, known, deadline, decide).await?;
        let version = changed.known.version();
        let Executed { token, remaining } = match changed.answer? {
            Step::Executed(answer) => answer,
            Step::Doubtful(remaining) => {
                return Err(Denied::Doubtful(Doubt { version, remaining }));
            }
        };
        self.written = Some(changed.known);
        if let Ask::Acquire { request, .. } = ask {
            let request = request.as_u128();
            self.granted = Granted { token, request };
        }
        // The table counted from `time.now`, an estimate of the store's clock that may be behind.
        // Others judge the grant by the real clock, so subtract the possible difference.
        let remaining = remaining.saturating_sub(changed.spent);
        Ok(Executed { token, remaining })
    }

    /// Watches a doubtful grant. Returns `false` after another write, and `true` when its time has
    /// passed. Each load may take `within`.
    pub(crate) async fn is_abandoned(&self, doubt: Doubt, within: Duration) -> bool {
        let clock = self.driver.own_clock();
        let end = clock.now() + doubt.remaining;
        let pause = doubt.remaining / 10;
        while clock.now() < end {
            sleep_until(clock, end.min(clock.now() + pause)).await;
            let loaded = self.driver.load(self.table.key(), deadline_after(within));
            if loaded
                .await
                .is_ok_and(|known| known.version() != doubt.version)
            {
                return false;
            }
        }
        true
    }

    /// Decides an `Acquire`.
    ///
    /// A retry that finds its own grant is written again. Without a store clock, other processes
    /// count from when they first saw a version of the cell. The new version makes them start
    /// again, so that they count from after this attempt was sent.
    fn acquire(
        &mut self,
        table: &mut LeaseTable,
        time: Time,
        request: u128,
        ttl: Duration,
    ) -> Decided {
        let found = table.get(time.now, &self.name);
        self.found = found.as_ref().map_or(FencingToken::NONE, |it| it.token);
        let now = match found {
            // The lease is free now. A grant that was held at the table's last command has expired
            // without a release.
            None => {
                self.replaced = table.get(table.now(), &self.name).map(|lease| Expired {
                    owner: lease.owner.into(),
                    token: lease.token,
                });
                following_wall(time, Instant::MAX)
            }
            Some(other)
                if other.request != request && !vouches(time, table.now(), other.expires_at) =>
            {
                return Ok(Step::Doubtful(other.remaining));
            }
            Some(_) => time.now,
        };
        // The store may have lost an earlier grant of this holder, which only accepts larger
        // tokens.
        table.skip_tokens_to(FencingToken(self.granted.token.0.saturating_add(1)));
        let grant = table.acquire_once(now, &self.name, &self.owner, ttl, request)?;
        Ok(executed(grant.token, grant.remaining))
    }

    fn renew(
        &self,
        table: &mut LeaseTable,
        time: Time,
        token: FencingToken,
        ttl: Duration,
    ) -> Decided {
        let end = self.end_of_own_grant(table, time)?;
        let now = following_wall(time, end.saturating_sub(Duration::from_nanos(1)));
        let grant = table.renew(now, &self.name, token, ttl)?;
        Ok(executed(token, grant.remaining))
    }

    fn release(&self, table: &mut LeaseTable, time: Time, token: FencingToken) -> Decided {
        self.end_of_own_grant(table, time)?;
        let released = table.release(time.now, &self.name, token);
        released.map_err(|_| Denied::Refused(Refusal::Ended))?;
        Ok(executed(token, Duration::ZERO))
    }

    /// Fails unless this holder has the lease. The token alone does not show that: after the store
    /// has lost the grant, and with a clock that is behind, the next holder gets the same token.
    fn end_of_own_grant(&self, table: &LeaseTable, time: Time) -> Result<Instant, Denied> {
        match table.get(time.now, &self.name) {
            Some(lease) if lease.request == self.granted.request => Ok(lease.expires_at),
            _ => Err(Denied::Refused(Refusal::Ended)),
        }
    }
}

type Decided = Result<Step, Denied>;

enum Step {
    Executed(Executed),
    /// With the time that is left of the other grant.
    Doubtful(Duration),
}

const fn executed(token: FencingToken, remaining: Duration) -> Step {
    Step::Executed(Executed { token, remaining })
}

/// The instant for a write. Without a store clock, the table's time catches up with the wall clock,
/// but at most until `latest`. So other processes can compare it with their wall clocks.
fn following_wall(time: Time, latest: Instant) -> Instant {
    match time.store {
        Some(_) => time.now,
        None => time.now.max(time.wall.min(latest)),
    }
}
