//! Taking a lease away from its holder: by asking, by force, or for somebody else.

use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::contention::RequestState;
use super::end::End;
use super::entry::Lifetime;
use super::records::NewGrant;
use super::{
    Acquire, Acquired, Grant, LeaseEvent, LeaseTable, RevokeError, StealError, StealPolicy,
};
use crate::FencingToken;

/// # Taking a lease away
impl LeaseTable {
    /// Asks all holders of `name` to give the lease up when they can. Returns the newest of them.
    ///
    /// Each holder is asked once, by an [event](Self::poll_event), and
    /// [`Lease::asked_to_yield`](super::Lease) is set. Nothing else happens: the holders decide.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let now = Instant::from_millis(0);
    /// let ann = table.acquire(now, "disk", "ann", Duration::from_secs(10))?;
    /// assert_eq!(table.request_yield(now, "disk"), Some(ann.token));
    /// assert!(table.get(now, "disk").is_some_and(|lease| lease.asked_to_yield));
    /// # Ok::<(), quorate_leases::AcquireError>(())
    /// ```
    pub fn request_yield(&mut self, now: Instant, name: &str) -> Option<FencingToken> {
        let now = self.advance(now);
        let main = self.records.find(name)?;
        self.catch_up(main, now);
        let holders = self.records.holders(main, now);
        let holders: Vec<_> = holders
            .filter_map(|(entry, _)| Some((entry.token, entry.owner()?)))
            .collect();
        let newest = holders.iter().map(|(token, _)| *token).max();
        if let Some(newest) = newest {
            let contention = self.records.contention_mut(main);
            let asked = core::mem::replace(&mut contention.asked_to_yield, newest);
            for (token, owner) in holders.into_iter().filter(|(token, _)| *token > asked) {
                self.tell(|table| LeaseEvent::YieldRequested {
                    name: table.records.name(main).into(),
                    owner: table.records.owners.name(owner).into(),
                    token,
                });
            }
        }
        self.records.tidy(main);
        newest
    }

    /// Takes the lease from the grant `seen` and grants it to `request`, ahead of the queue.
    ///
    /// It is for an operator, or for an owner that was restarted and does not want to wait for its
    /// former self. It fails unless the grant `seen` holds the lease. If the lease is shared, all
    /// its holders lose it.
    ///
    /// The lock delay of the former holder is skipped. That holder does not know that it lost the
    /// lease; only a [`Fence`](crate::Fence) stops it. A request [with a number](Acquire::request)
    /// can be retried.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{Acquire, LeaseTable, Limits, StealError, StealPolicy};
    ///
    /// let limits = Limits { steal: StealPolicy::SameOwner, ..Limits::default() };
    /// let mut table = LeaseTable::new(limits);
    /// let now = Instant::from_millis(0);
    /// let ttl = Duration::from_secs(10);
    /// let former = table.acquire(now, "disk", "ann", ttl)?;
    ///
    /// // Ann was restarted and steals from her former self. This policy forbids it to others.
    /// let refused = table.steal(now, former.token, &Acquire::new("disk", "bob", ttl));
    /// assert!(matches!(refused, Err(StealError::NotAllowed { .. })));
    /// let stolen = table.steal(now, former.token, &Acquire::new("disk", "ann", ttl))?;
    /// assert!(stolen.token > former.token);
    /// // The former grant does not hold the lease any more.
    /// let refused = table.steal(now, former.token, &Acquire::new("disk", "ann", ttl));
    /// assert!(matches!(refused, Err(StealError::NotHeldBy { .. })));
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`StealError::NotAllowed`] if the [policy](super::Limits::steal) forbids it,
    /// [`StealError::NotHeldBy`] if `seen` does not hold the lease, and the errors of
    /// [`acquire_with`](Self::acquire_with). The table is unchanged.
    pub fn steal(
        &mut self,
        now: Instant,
        seen: FencingToken,
        request: &Acquire<'_>,
    ) -> Result<Grant, StealError> {
        let now = self.advance(now);
        let lifetime = self.check_limits(now, request)?;
        let Some(main) = self.records.find(request.name) else {
            return Err(self.not_held_by(now, None, request.name, seen));
        };
        self.catch_up(main, now);
        let stolen = self.steal_from(now, main, seen, request, lifetime);
        self.records.tidy(main);
        stolen
    }

    fn steal_from(
        &mut self,
        now: Instant,
        main: u32,
        seen: FencingToken,
        request: &Acquire<'_>,
        lifetime: Lifetime,
    ) -> Result<Grant, StealError> {
        let id = self.request_id(request);
        let state = self.records.request_state(main, request.owner, id);
        let in_queue = match state {
            Some(RequestState::Waiting(number)) => Some(number),
            _ => None,
        };
        // A request that waits may steal. Any other retry gets its first answer.
        if in_queue.is_none()
            && let Some(Acquired::Granted(grant)) = self.answer_retry(now, request, id, main)?
        {
            return Ok(grant);
        }
        self.check_steal(now, main, seen, request)?;
        self.next_token(request.name)?;
        self.make_room(now, request.name, request.mode, false)?;
        // Making room may have granted other leases.
        let token = self.next_token(request.name)?;
        if let Some(number) = in_queue {
            self.leave_queue(main, number);
        }
        self.end_all(main, now);
        let new = NewGrant {
            owner: self.records.owners.retain(request.owner),
            request: id,
            mode: request.mode,
            token,
            end: lifetime.starting(now),
        };
        Ok(self.grant(main, new, request.lock_delay, false, now))
    }

    fn check_steal(
        &self,
        now: Instant,
        main: u32,
        seen: FencingToken,
        request: &Acquire<'_>,
    ) -> Result<(), StealError> {
        let mut holders = self.records.holders(main, now);
        let Some((victim, _)) = holders.find(|(entry, _)| entry.token == seen) else {
            return Err(self.not_held_by(now, Some(main), request.name, seen));
        };
        let is_allowed = match self.limits.steal {
            StealPolicy::Nobody => false,
            StealPolicy::SameOwner => self.records.owner(victim) == request.owner,
            StealPolicy::Anybody => true,
        };
        if is_allowed {
            return Ok(());
        }
        Err(StealError::NotAllowed {
            name: request.name.into(),
            owner: request.owner.into(),
            policy: self.limits.steal,
        })
    }

    /// Ends all grants of a name, without a lock delay for those that are revoked.
    fn end_all(&mut self, main: u32, now: Instant) {
        let grants: Vec<_> = self.records.grants(main).collect();
        for at in grants {
            let Some(entry) = self.records.entries.get(at) else {
                continue;
            };
            let token = entry.token;
            match self.records.deadline(entry) {
                Some(deadline) if now < deadline => {
                    if let Some(contention) = self.records.contention.get_mut(&main) {
                        contention.lock_delays.remove(&token);
                    }
                    self.end(at, End::Revoked, now);
                }
                Some(deadline) => self.end_expired(at, deadline, now),
                None => {}
            }
        }
    }

    fn not_held_by(
        &self,
        now: Instant,
        main: Option<u32>,
        name: &str,
        seen: FencingToken,
    ) -> StealError {
        StealError::NotHeldBy {
            name: name.into(),
            seen,
            holder: main.and_then(|main| self.first_holder(main, now)),
        }
    }

    /// Ends the grant `token` of `name` against the will of its holder. Its lock delay begins, and
    /// then the next in the queue gets the lease. The caller decides who may do this.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{Acquire, AcquireError, LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let at = Instant::from_millis;
    /// let ttl = Duration::from_secs(10);
    /// let request = Acquire::new("disk", "ann", ttl).lock_delay(Duration::from_secs(5));
    /// let ann = table.acquire_with(at(0), &request)?.grant().expect("it is free");
    /// table.revoke(at(1_000), "disk", ann.token)?;
    ///
    /// // Writes of Ann may still be on their way, so nobody gets the lease immediately.
    /// let refused = table.acquire(at(2_000), "disk", "bob", ttl);
    /// assert!(matches!(refused, Err(AcquireError::Delayed { until, .. }) if until == at(6_000)));
    /// assert!(table.acquire(at(6_000), "disk", "bob", ttl).is_ok());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`RevokeError`] if this grant does not hold the lease. The table is unchanged.
    pub fn revoke(
        &mut self,
        now: Instant,
        name: &str,
        token: FencingToken,
    ) -> Result<(), RevokeError> {
        let now = self.advance(now);
        let Some((at, ..)) = self.find_held(now, name, token) else {
            return Err(RevokeError {
                name: name.into(),
                token,
            });
        };
        let main = self.records.main(at);
        self.end(at, End::Revoked, now);
        self.catch_up(main, now);
        self.records.tidy(main);
        Ok(())
    }
}
