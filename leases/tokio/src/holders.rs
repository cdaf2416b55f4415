//! What operators do: see who holds a lease, and revoke it.

use std::fmt;
use std::time::Duration;

use quorate_cells::ListCells;
use quorate_cells::driver::{Decision, Machine, Scan, Time, deadline_after};
use quorate_leases::{Acquire, AcquireError, FencingToken, Lease, StealError};
use tokio::time::Instant;

use crate::leases::check_limits;
use crate::table::{Failure, PREFIX, State, Table, vouches};
use crate::{LeaseError, Leases, events};

/// The owner of the grant that blocks a revoked lease. The number of its request is the token that
/// was revoked.
const REVOKED: &str = "(revoked)";

/// Who holds a lease. Only for display and for [`Leases::revoke`]: the lease may have changed hands
/// since.
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct Holder {
    /// The name from [`Leases::with_owner`], or `(revoked)` after a revocation. Versions of this
    /// crate without owners write `-`.
    pub owner: String,
    #[allow(missing_docs)]
    pub token: FencingToken,
    /// The lease ends after at most this time, unless it is renewed.
    pub remaining: Duration,
    /// The holder may have died long ago. Always `false` if the store has a clock that did not go
    /// back.
    ///
    /// Without such a clock, a lease only expires for a process that has seen it unchanged for
    /// `remaining`. So a new process also sees the leases of dead holders, until somebody acquires
    /// them. This is `true` if the wall clock of this process is past the end of the lease, or far
    /// before its start. Ask the same [`Leases`] again after `remaining` to be sure.
    pub may_have_expired: bool,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            owner,
            token,
            remaining,
            ..
        } = self;
        write!(f, "{owner:?} with {token} for another {remaining:.1?}")?;
        if self.may_have_expired {
            f.write_str(", unless it has expired")?;
        }
        Ok(())
    }
}

impl Leases {
    /// Returns who holds a lease, or `None` if it is free. Writes nothing.
    ///
    /// On a store without a clock, the holder [may be dead](Holder::may_have_expired).
    ///
    /// # Errors
    ///
    /// [`LeaseError`] if the name is empty or longer than 255 bytes, if the cell is unreadable, or
    /// if the store gives no answer for as long as a lease lasts. A missing table or permission
    /// fails immediately.
    pub async fn holder(&self, name: &str) -> Result<Option<Holder>, LeaseError> {
        let cell = checked_table(self, name)?;
        let driver = self.driver.failing_fast();
        let started = Instant::now();
        let looked = driver.look(&cell, deadline_after(self.ttl)).await;
        let (State { table, .. }, time) =
            looked.map_err(|failure| failure.into_error(name, started.elapsed()))?;
        Ok(table.get(time.now, name).map(|lease| Holder {
            owner: lease.owner.into(),
            token: lease.token,
            remaining: lease.remaining,
            may_have_expired: !vouches(time, table.now(), lease.expires_at),
        }))
    }

    /// Lists the leases that are held. `cells` must be the store of these leases.
    ///
    /// The listing reads the cells of all names, also of free ones, with one page in memory. It is
    /// no snapshot: a lease that is held all the time appears at least once, in an order that the
    /// store chooses.
    ///
    /// ```
    /// use quorate_cells::MemoryCells;
    /// use quorate_leases_tokio::Leases;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), quorate_leases_tokio::LeaseError> {
    /// let cells = MemoryCells::new();
    /// let leases = Leases::new(cells.clone()).with_owner("billing-1");
    /// let _lease = leases.acquire("invoices").await?;
    ///
    /// let mut held = leases.list(&cells);
    /// while let Some((name, holder)) = held.next().await? {
    ///     println!("{name}: {holder}");
    ///     leases.revoke(&name, holder.token).await?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn list<'a>(&'a self, cells: &'a impl ListCells) -> Holders<'a> {
        let scan = Scan::new(cells, PREFIX.as_bytes());
        Holders { leases: self, scan }
    }

    /// Takes a lease from the holder of `token`, for example one that hangs but still renews.
    ///
    /// The holder [loses](crate::Term::lost) the lease at its next renewal. It may work until then,
    /// so the lease is not free at once: the owner `(revoked)` holds it for the time that was left.
    /// After that anybody can acquire it, also the old holder, whose `lead_until` competes again.
    ///
    /// Returns `true` if the grant is revoked, also by an earlier call whose time still runs.
    /// Returns `false`, and changes nothing, if the lease is free or has another token.
    ///
    /// # Errors
    ///
    /// As [`holder`](Self::holder). If the store did not answer, the grant may be revoked.
    /// Repeating the call is safe.
    pub async fn revoke(&self, name: &str, token: FencingToken) -> Result<bool, LeaseError> {
        let cell = checked_table(self, name)?;
        let driver = self.driver.failing_fast();
        let started = Instant::now();
        let mut revoked_owner = None;
        let decide = |State { table, .. }: &mut State, time: Time| {
            revoked_owner = None;
            let Some(lease) = table.get(time.now, name) else {
                return Ok(Decision::Keep(false));
            };
            if let Some(revoked) = revoked_by(&lease) {
                return Ok(Decision::Keep(revoked == token));
            }
            // The new grant ends when the old one would have, which is after the deadline of its
            // holder. It has a new token and a new request, so that holder can neither renew nor
            // release it.
            let block = Acquire::new(name, REVOKED, lease.remaining).request(token.0.into());
            let owner = lease.owner.to_owned();
            match table.steal(time.now, token, &block) {
                Ok(_) => {
                    revoked_owner = Some(owner);
                    Ok(Decision::Write(true))
                }
                Err(StealError::Refused(error)) => Err(Failure::Invalid(error)),
                Err(_) => Ok(Decision::Keep(false)),
            }
        };
        let changed = driver
            .change(&cell, None, deadline_after(self.ttl), decide)
            .await;
        let changed = changed.map_err(|failure| failure.into_error(name, started.elapsed()))?;
        if let Some(owner) = revoked_owner {
            events::revoked(name, &owner, token, &self.owner);
        }
        Ok(changed.answer)
    }
}

/// The token that `lease` has replaced, if it is a revocation. The request of a holder never fits
/// into 64 bits.
fn revoked_by(lease: &Lease<'_>) -> Option<FencingToken> {
    let token = u64::try_from(lease.request).ok().map(FencingToken);
    token.filter(|_| lease.owner == REVOKED)
}

fn checked_table(leases: &Leases, name: &str) -> Result<Table, AcquireError> {
    // Looking up or revoking a lease works with any owner of `leases`, also an invalid one.
    check_limits(name, REVOKED).map(|()| leases.table(name))
}

/// A listing in progress, from [`Leases::list`].
#[must_use = "a listing reads nothing until `next` is called"]
pub struct Holders<'a> {
    leases: &'a Leases,
    scan: Scan<'a>,
}

impl Holders<'_> {
    /// Returns the name and the holder of the next lease, or `None` at the end. Dropping the future
    /// skips no lease.
    ///
    /// # Errors
    ///
    /// The listing can continue after each error. After [`LeaseError::Unreadable`] it continues
    /// with the next cell. If the store did not answer, it continues at the same place.
    pub async fn next(&mut self) -> Result<Option<(String, Holder)>, LeaseError> {
        loop {
            let current = self.scan.current().await;
            let Some((key, value)) = current.map_err(|source| LeaseError::List { source })? else {
                return Ok(None);
            };
            let name = String::from_utf8_lossy(key.get(PREFIX.len()..).unwrap_or_default());
            // Most cells are released, and need no further call. For the others, only a load tells
            // the time.
            let is_candidate = self
                .leases
                .table(&name)
                .restore(Some(&value))
                .map(|State { table, .. }| table.get(table.now(), &name).is_some());
            let holder = match is_candidate {
                Ok(true) => self.leases.holder(&name).await,
                Ok(false) => Ok(None),
                Err(failure) => Err(failure.into_error(&name, Duration::ZERO)),
            };
            if !matches!(holder, Err(LeaseError::Store { .. })) {
                self.scan.advance();
            }
            if let Some(holder) = holder? {
                return Ok(Some((name.into_owned(), holder)));
            }
        }
    }
}

impl fmt::Debug for Holders<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Holders").finish_non_exhaustive()
    }
}
