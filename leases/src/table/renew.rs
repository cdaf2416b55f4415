//! Renewing and releasing a lease.

use core::time::Duration;

use quorate_clocks::Instant;

use super::end::End;
use super::entry::{Entry, Hold};
use super::{Grant, LeaseTable, ReleaseError, RenewError, SessionId};
use crate::FencingToken;

/// # Renewing and releasing
impl LeaseTable {
    /// Extends the grant `token` of `name` to `ttl` from `now`. Never shortens it.
    ///
    /// A lease of a session is extended by [`keep_alive`](Self::keep_alive) instead.
    ///
    /// # Errors
    ///
    /// [`RenewError`] if this grant does not hold the lease. An expired grant cannot be renewed,
    /// even if nobody else has the lease.
    pub fn renew(
        &mut self,
        now: Instant,
        name: &str,
        token: FencingToken,
        ttl: Duration,
    ) -> Result<Grant, RenewError> {
        let now = self.advance(now);
        let min = self.limits.min_ttl;
        let max = self.limits.max_ttl;
        if ttl < min || ttl > max {
            return Err(RenewError::Ttl { ttl, min, max });
        }
        let Some((at, entry, expires_at)) = self.find_held(now, name, token) else {
            return Err(self.not_renewed(now, name, token));
        };
        if let Hold::Session { session, .. } = entry.hold {
            let session = self.records.sessions.get(session);
            return Err(RenewError::OfSession {
                name: name.into(),
                token,
                session: session.map_or(SessionId(0), |session| session.id),
            });
        }
        // The holder may rely on the old deadline, for example if this answer is lost.
        let expires_at = expires_at.max(now.saturating_add(ttl));
        self.records.extend(at, expires_at);
        Ok(Grant::new(token, expires_at, now))
    }

    /// Ends the grant `token` of `name`. The next in the queue gets the lease immediately.
    ///
    /// Releasing again succeeds as long as the table remembers the first time, so a retry is safe.
    ///
    /// # Errors
    ///
    /// [`ReleaseError`] if this grant did not hold the lease. The table is unchanged.
    pub fn release(
        &mut self,
        now: Instant,
        name: &str,
        token: FencingToken,
    ) -> Result<(), ReleaseError> {
        let now = self.advance(now);
        if let Some((at, ..)) = self.find_held(now, name, token) {
            let main = self.records.main(at);
            self.end(at, End::Released, now);
            self.catch_up(main, now);
            self.records.tidy(main);
            return Ok(());
        }
        if self.was_released(name, token) {
            return Ok(());
        }
        let main = self.records.find(name);
        let name = name.into();
        Err(match main.and_then(|main| self.first_holder(main, now)) {
            Some(holder) => ReleaseError::Superseded {
                name,
                token,
                holder,
            },
            None => ReleaseError::Ended { name, token },
        })
    }

    /// The index, the entry and the end of a grant that holds `name` at `now`.
    ///
    /// Looks the grant up by its token, which needs no hash of the name.
    #[inline(always)]
    pub(super) fn find_held(
        &self,
        now: Instant,
        name: &str,
        token: FencingToken,
    ) -> Option<(u32, &Entry, Instant)> {
        let at = self.find_grant(name, token)?;
        let entry = self.records.entries.get(at)?;
        Some((at, entry, self.records.expires_after(entry, now)?))
    }

    #[inline(always)]
    fn find_grant(&self, name: &str, token: FencingToken) -> Option<u32> {
        let at = self.records.find_token(token);
        at.filter(|at| self.records.is_named(*at, name))
    }

    fn was_released(&self, name: &str, token: FencingToken) -> bool {
        self.find_grant(name, token).is_some_and(|at| {
            let entry = self.records.entries.get(at);
            let released =
                entry.is_some_and(|entry| matches!(entry.hold, Hold::Ended { released: true, .. }));
            released || self.records.is_of_closed_session(at)
        })
    }

    fn not_renewed(&self, now: Instant, name: &str, token: FencingToken) -> RenewError {
        let main = self.records.find(name);
        let holder = main.and_then(|main| self.first_holder(main, now));
        let name = name.into();
        match holder {
            Some(holder) => RenewError::Superseded {
                name,
                token,
                holder,
            },
            None => RenewError::Ended { name, token },
        }
    }
}
