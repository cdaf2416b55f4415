//! Granting a lease.
//!
//! [`LeaseTable::acquire_with`] and the functions below it are in the order in which a request
//! passes them: check the limits, answer a retry, look for an obstacle, make room, and record the
//! grant.
//!
//! Invariants: grants that exclude each other never overlap in the table's time, and each grant has
//! a larger token than all before. The token is the sequencer of Burrows, "The Chubby lock
//! service", section 2.4.

use core::time::Duration;

use quorate_clocks::Instant;

use super::contention::RequestState;
use super::entry::{Entry, Hold, Lifetime};
use super::expire::Step;
use super::records::NewGrant;
use super::{Acquire, AcquireError, Acquired, Grant, LeaseEvent, LeaseTable, Place, Term};
use crate::{FencingToken, Mode};

/// # Acquiring
impl LeaseTable {
    /// Grants `name` to `owner` alone for `ttl`. Fails if somebody holds `name`, even if that is
    /// the same `owner`.
    ///
    /// If the answer can get lost on its way to the owner, use
    /// [`acquire_once`](Self::acquire_once). Otherwise the owner must wait until the lease that it
    /// does not know of has expired.
    ///
    /// # Errors
    ///
    /// [`AcquireError::Held`] says who holds the lease and for how long. The other variants name
    /// the limit that was exceeded. The table is unchanged.
    pub fn acquire(
        &mut self,
        now: Instant,
        name: &str,
        owner: &str,
        ttl: Duration,
    ) -> Result<Grant, AcquireError> {
        self.acquire_at_once(now, &Acquire::new(name, owner, ttl))
    }

    /// Like [`acquire`](Self::acquire), but safe to retry: the same `owner` and `request` get the
    /// same grant.
    ///
    /// The answer to a retry is the original grant, with the time that is left of it. The `ttl` of
    /// a retry changes nothing. **Two clients that use the same owner and request both hold the
    /// lease**, so use a [new number](Acquire::request) for each new request.
    ///
    /// # Errors
    ///
    /// As [`acquire`](Self::acquire), and [`AcquireError::Ended`] if this request was granted
    /// before and that grant has ended. The table is unchanged.
    pub fn acquire_once(
        &mut self,
        now: Instant,
        name: &str,
        owner: &str,
        ttl: Duration,
        request: u128,
    ) -> Result<Grant, AcquireError> {
        self.acquire_at_once(now, &Acquire::new(name, owner, ttl).request(request))
    }

    fn acquire_at_once(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
    ) -> Result<Grant, AcquireError> {
        match self.acquire_with(now, request)? {
            Acquired::Granted(grant) => Ok(grant),
            Acquired::Queued(Place { ahead, .. }) => Err(AcquireError::Waiting {
                name: request.name.into(),
                ahead,
            }),
        }
    }

    /// Grants a lease, or adds the request to the queue if it may [wait](Acquire::wait).
    ///
    /// A retry has the same owner and [request number](Acquire::request) as an earlier request. Its
    /// answer is one of
    ///
    /// - the original grant, with the time that is left of it;
    /// - the place in the queue, which is kept for another [`Acquire::wait`];
    /// - [`AcquireError::Ended`]. The table remembers the latest ended request of each name, and
    ///   all those that shared it, for [`Limits::remember_for`](super::Limits::remember_for).
    ///
    /// The next in the queue is granted the lease by the command that frees it, or by
    /// [`expire`](Self::expire). If it wants to share the lease, those right behind it that want to
    /// share are granted it too. The lease runs from that moment. The waiter learns of it by a
    /// retry or by an [event](Self::poll_event).
    ///
    /// # Errors
    ///
    /// [`AcquireError`] if the lease cannot be granted and the request does not wait, or if a limit
    /// is exceeded. The table is unchanged.
    pub fn acquire_with(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
    ) -> Result<Acquired, AcquireError> {
        // The table's time never goes back, so an expired grant stays expired.
        let now = self.advance(now);
        let lifetime = self.check_limits(now, request)?;
        let main = self.records.find(request.name);
        // Expiry is lazy. End this name's expired grants and serve its queue first, so that the new
        // request cannot overtake a waiting one.
        if let Some(main) = main {
            self.catch_up(main, now);
        }
        let id = self.request_id(request);
        let answer = self.answer(now, request, id, lifetime, main);
        if let Some(main) = main {
            self.records.tidy(main);
        }
        answer
    }

    /// Checks everything that does not depend on who holds the lease.
    pub(super) fn check_limits(
        &self,
        now: Instant,
        request: &Acquire<'_>,
    ) -> Result<Lifetime, AcquireError> {
        let limits = self.limits;
        let bytes = request.name.len();
        let max = usize::from(limits.max_name_bytes);
        if bytes == 0 || bytes > max {
            return Err(AcquireError::Name { bytes, max });
        }
        let bytes = request.owner.len();
        let max = usize::from(limits.max_owner_bytes);
        if bytes == 0 || bytes > max {
            return Err(AcquireError::Owner { bytes, max });
        }
        let asked = request.lock_delay;
        let max = limits.max_lock_delay;
        if asked > max {
            return Err(AcquireError::LockDelay { asked, max });
        }
        let asked = request.wait.unwrap_or_default();
        let max = limits.max_wait;
        if asked > max {
            return Err(AcquireError::Wait { asked, max });
        }
        match request.term {
            Term::Ttl(ttl) => {
                let min = limits.min_ttl;
                let max = limits.max_ttl;
                if ttl < min || ttl > max {
                    return Err(AcquireError::Ttl { ttl, min, max });
                }
                Ok(Lifetime::Ttl(ttl))
            }
            Term::Session(session) => match self.open_session_at(now, session) {
                Some(at) => Ok(Lifetime::Session(at)),
                None => Err(AcquireError::NoSession {
                    name: request.name.into(),
                    session,
                }),
            },
        }
    }

    /// The number of the request, or a unique one for a request without a number.
    ///
    /// Each request that is not refused uses up a token or a queue number, so their sum is never
    /// the same twice.
    pub(super) fn request_id(&self, request: &Acquire<'_>) -> u128 {
        let used = u128::from(self.last_token.0) + u128::from(self.last_number);
        request.request.unwrap_or(u128::MAX - used)
    }

    /// Answers a retry, queues the request, or grants it. `main` is the entry of the name.
    fn answer(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
        id: u128,
        lifetime: Lifetime,
        main: Option<u32>,
    ) -> Result<Acquired, AcquireError> {
        // Retries come first. Otherwise a holder whose answer was lost would be refused because of
        // its own grant.
        if let Some(main) = main
            && let Some(answer) = self.answer_retry(now, request, id, main)?
        {
            return Ok(answer);
        }
        // Check for exhausted tokens before anything changes.
        self.next_token(request.name)?;
        if let Some(main) = main
            && let Some(obstacle) = self.obstacle(now, request, main)
        {
            let wait = request.wait.ok_or(obstacle)?;
            let place = self.enqueue(now, request, id, lifetime, wait, main)?;
            return Ok(Acquired::Queued(place));
        }
        self.make_room(now, request.name, request.mode, false)?;
        // Making room may have granted other leases, and forgotten this name.
        let token = self.next_token(request.name)?;
        let main = self.records.find_or_add(request.name);
        let new = NewGrant {
            owner: self.records.owners.retain(request.owner),
            request: id,
            mode: request.mode,
            token,
            end: lifetime.starting(now),
        };
        let grant = self.grant(main, new, request.lock_delay, false, now);
        Ok(Acquired::Granted(grant))
    }

    /// Answers a request that the table knows already. Returns `None` for a new request.
    pub(super) fn answer_retry(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
        id: u128,
        main: u32,
    ) -> Result<Option<Acquired>, AcquireError> {
        let at = match self.records.request_state(main, request.owner, id) {
            Some(RequestState::Waiting(number)) => {
                let place = self.keep_place(now, request, id, main, number);
                return Ok(place.map(Acquired::Queued));
            }
            Some(RequestState::Granted(at)) => at,
            None => main,
        };
        let entry = self.records.entries.get(at);
        let Some(entry) = entry.filter(|entry| self.records.is_of(entry, request.owner, id)) else {
            return Ok(None);
        };
        match self.records.expires_after(entry, now) {
            // A retry does not extend the grant. It reports the remaining time, from which the
            // holder computes its deadline.
            Some(expires_at) => Ok(Some(Acquired::Granted(Grant::new(
                entry.token,
                expires_at,
                now,
            )))),
            // A late duplicate must not get a second grant: nobody would use or release it.
            None => Err(AcquireError::Ended {
                name: request.name.into(),
                token: entry.token,
            }),
        }
    }

    /// Fails when the last token is used up.
    pub(super) fn next_token(&self, name: &str) -> Result<FencingToken, AcquireError> {
        let next = self.last_token.next();
        next.ok_or_else(|| AcquireError::TokensExhausted { name: name.into() })
    }

    /// Why a new request cannot be granted now.
    fn obstacle(&self, now: Instant, request: &Acquire<'_>, main: u32) -> Option<AcquireError> {
        if !self.records.can_join(main, request.mode, now) {
            return Some(AcquireError::Held {
                name: request.name.into(),
                holder: self.first_holder(main, now)?,
            });
        }
        if let Some(until) = self.delayed_until(main, now) {
            return Some(AcquireError::Delayed {
                name: request.name.into(),
                until,
                remaining: until.since(now),
            });
        }
        // A reader could join the current readers, but must not overtake the queue. Otherwise a
        // stream of readers would starve a waiting writer.
        let ahead = u32::try_from(self.queue_len(main)).unwrap_or(u32::MAX);
        (ahead > 0).then(|| AcquireError::Waiting {
            name: request.name.into(),
            ahead,
        })
    }

    /// Forgets ended leases until there is room for the request. If there are none, ends expired
    /// ones. Never evicts a lease that is held.
    pub(super) fn make_room(
        &mut self,
        now: Instant,
        name: &str,
        mode: Mode,
        waits: bool,
    ) -> Result<(), AcquireError> {
        let max = self.limits.max_leases as usize;
        // Forgetting one grant of a shared name frees nothing for other names, so check again after
        // each.
        while self.records.entries.len() + self.waiting as usize >= max
            && self.needs_entry(name, mode, waits)
        {
            if !self.records.forget_first() && matches!(self.expire_step(now), Step::Nothing) {
                let name = name.into();
                return Err(AcquireError::Full { name, max });
            }
        }
        Ok(())
    }

    fn needs_entry(&self, name: &str, mode: Mode, waits: bool) -> bool {
        let main = self.records.find(name);
        let entry = main.and_then(|main| self.records.entries.get(main));
        let reuses = |entry: &Entry| mode == Mode::Exclusive || matches!(entry.hold, Hold::Vacant);
        waits || !entry.is_some_and(reuses)
    }

    /// Records a grant. The caller has checked that nothing excludes it, and that its token is the
    /// next one.
    pub(super) fn grant(
        &mut self,
        main: u32,
        new: NewGrant,
        lock_delay: Duration,
        waited: bool,
        now: Instant,
    ) -> Grant {
        debug_assert_eq!(Some(new.token), self.last_token.next());
        debug_assert!(self.records.can_join(main, new.mode, now));
        debug_assert_eq!(now, self.now);
        self.last_token = new.token;
        let entry = self.records.entries.get(main);
        let is_vacant = entry.is_some_and(|entry| matches!(entry.hold, Hold::Vacant));
        if new.mode == Mode::Exclusive || is_vacant {
            self.records.grant(main, new);
        } else {
            self.records.grant_beside(main, new);
        }
        if !lock_delay.is_zero() {
            let contention = self.records.contention_mut(main);
            contention.lock_delays.insert(new.token, lock_delay);
        }
        let expires_at = self.records.instant_of(new.end).unwrap_or(now);
        self.tell(|table| LeaseEvent::Granted {
            name: table.records.name(main).into(),
            owner: table.records.owners.name(new.owner).into(),
            request: new.request,
            token: new.token,
            mode: new.mode,
            expires_at,
            waited,
        });
        Grant::new(new.token, expires_at, now)
    }
}
