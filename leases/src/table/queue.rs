//! The queue of a lease.

use core::time::Duration;

use quorate_clocks::Instant;

use super::contention::{RequestState, Waiter};
use super::end::End;
use super::entry::Lifetime;
use super::records::NewGrant;
use super::session::Queued;
use super::{Acquire, AcquireError, Cancelled, LeaseEvent, LeaseTable, Place};

/// # Queues
impl LeaseTable {
    /// The number of requests in the queue for `name`.
    pub fn waiting(&self, name: &str) -> usize {
        let main = self.records.find(name);
        main.map_or(0, |main| self.queue_len(main))
    }

    /// The name, the owner and the place of each request that waits. The order of the names differs
    /// between replicas.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_leases::{Acquire, Acquired, Instant, LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let ttl = Duration::from_secs(10);
    /// for owner in ["ann", "bob", "eve"] {
    ///     let request = Acquire::new("disk", owner, ttl).wait(ttl);
    ///     let acquired = table.acquire_with(Instant::ORIGIN, &request)?;
    ///     assert_eq!(matches!(acquired, Acquired::Granted(_)), owner == "ann");
    /// }
    /// let queue = table.waiters().map(|(_, owner, place)| (owner, place.ahead));
    /// assert!(queue.eq([("bob", 0), ("eve", 1)]));
    /// # Ok::<(), quorate_leases::AcquireError>(())
    /// ```
    pub fn waiters(&self) -> impl Iterator<Item = (&str, &str, Place)> {
        let records = &self.records;
        records
            .contention
            .iter()
            .flat_map(move |(main, contention)| {
                (0..)
                    .zip(contention.queue.values())
                    .map(move |(ahead, waiter)| {
                        let place = Place {
                            request: waiter.request,
                            ahead,
                            until: waiter.until,
                        };
                        (
                            records.name(*main),
                            records.owners.name(waiter.owner),
                            place,
                        )
                    })
            })
    }

    /// Withdraws a request: one that waits leaves the queue, and one that was granted releases its
    /// lease. Cancelling again does nothing.
    ///
    /// Call this when a client gives up waiting. It cannot know whether it was granted the lease in
    /// the meantime, and would block the others until that grant expires (CURATOR-62).
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{Acquire, Acquired, Cancelled, LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let at = Instant::from_millis;
    /// let ttl = Duration::from_secs(10);
    /// let ann = table.acquire(at(0), "disk", "ann", ttl)?;
    /// let queued = table.acquire_with(at(0), &Acquire::new("disk", "bob", ttl).wait(ttl))?;
    /// let Acquired::Queued(place) = queued else { panic!("Ann holds the lease") };
    /// table.release(at(1), "disk", ann.token)?;
    ///
    /// // Bob gives up. He does not know yet that he was granted the lease.
    /// let cancelled = table.cancel(at(2), "disk", "bob", place.request);
    /// assert!(matches!(cancelled, Cancelled::Released(token) if token > ann.token));
    /// assert_eq!(table.cancel(at(3), "disk", "bob", place.request), Cancelled::Nothing);
    /// assert!(table.get(at(3), "disk").is_none());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn cancel(&mut self, now: Instant, name: &str, owner: &str, request: u128) -> Cancelled {
        let now = self.advance(now);
        let Some(main) = self.records.find(name) else {
            return Cancelled::Nothing;
        };
        self.catch_up(main, now);
        let cancelled = match self.records.request_state(main, owner, request) {
            Some(RequestState::Waiting(number)) => {
                self.leave_queue(main, number);
                Cancelled::Left
            }
            Some(RequestState::Granted(at)) => self.cancel_grant(at, now),
            None => {
                let entry = self.records.entries.get(main);
                if entry.is_some_and(|entry| self.records.is_of(entry, owner, request)) {
                    self.cancel_grant(main, now)
                } else {
                    Cancelled::Nothing
                }
            }
        };
        self.catch_up(main, now);
        self.records.tidy(main);
        cancelled
    }

    fn cancel_grant(&mut self, at: u32, now: Instant) -> Cancelled {
        match self.records.entries.get(at).map(|entry| entry.token) {
            Some(token) if self.records.is_held(at, now) => {
                self.end(at, End::Released, now);
                Cancelled::Released(token)
            }
            _ => Cancelled::Nothing,
        }
    }

    pub(super) fn queue_len(&self, main: u32) -> usize {
        let contention = self.records.contention.get(&main);
        contention.map_or(0, |contention| contention.queue.len())
    }

    /// Adds a new request to the end of the queue.
    pub(super) fn enqueue(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
        id: u128,
        lifetime: Lifetime,
        wait: Duration,
        main: u32,
    ) -> Result<Place, AcquireError> {
        self.check_queue_limits(request.name, main)?;
        self.make_room(now, request.name, request.mode, true)?;
        // Making room may have used up the last token, and forgotten this name.
        self.next_token(request.name)?;
        let main = self.records.find_or_add(request.name);
        let waiter = Waiter {
            owner: self.records.owners.retain(request.owner),
            request: id,
            mode: request.mode,
            lifetime,
            lock_delay: request.lock_delay,
            until: now.saturating_add(wait),
        };
        let number = self.next_number();
        let ahead = u32::try_from(self.queue_len(main)).unwrap_or(u32::MAX);
        self.insert_waiter(main, number, waiter);
        self.tell_queue_moved(main);
        Ok(Place {
            request: id,
            ahead,
            until: waiter.until,
        })
    }

    fn check_queue_limits(&self, name: &str, main: u32) -> Result<(), AcquireError> {
        let limits = &self.limits;
        for (waiting, max) in [
            (self.queue_len(main), limits.max_waiting_per_name),
            (self.waiting as usize, limits.max_waiting),
        ] {
            if waiting >= max as usize {
                return Err(AcquireError::QueueFull {
                    name: name.into(),
                    waiting,
                    max: max as usize,
                });
            }
        }
        Ok(())
    }

    pub(super) fn insert_waiter(&mut self, main: u32, number: u64, waiter: Waiter) {
        let contention = self.records.contention_mut(main);
        contention.queue.insert(number, waiter);
        let request = (waiter.owner, waiter.request);
        let state = RequestState::Waiting(number);
        contention.requests.insert(request, state);
        self.waiting += 1;
        self.alarms.insert((waiter.until, number), main);
        if let Lifetime::Session(session) = waiter.lifetime
            && let Some(session) = self.records.sessions.get_mut(session)
        {
            session.waiting.insert(Queued { number, main });
        }
    }

    /// Answers a retry of a request that waits: it keeps its place, and may wait for longer.
    ///
    /// Returns `None` if the request had stopped waiting before. It then counts as new.
    pub(super) fn keep_place(
        &mut self,
        now: Instant,
        request: &Acquire<'_>,
        id: u128,
        main: u32,
        number: u64,
    ) -> Option<Place> {
        let contention = self.records.contention.get(&main)?;
        let ahead = contention.queue.range(..number).count();
        let waiter = *contention.queue.get(&number)?;
        if !self.still_waits(&waiter, now) {
            self.leave_queue(main, number);
            return None;
        }
        let wait = request.wait.unwrap_or_default();
        let until = waiter.until.max(now.saturating_add(wait));
        let contention = self.records.contention_mut(main);
        contention.queue.insert(number, Waiter { until, ..waiter });
        self.alarms.remove(&(waiter.until, number));
        self.alarms.insert((until, number), main);
        Some(Place {
            request: id,
            ahead: u32::try_from(ahead).unwrap_or(u32::MAX),
            until,
        })
    }

    /// Grants the name to the requests at the front of the queue, as long as it is free for them.
    ///
    /// Stops at an expired grant: the caller ends that first, so that its event comes first.
    pub(super) fn serve_queue(&mut self, main: u32, now: Instant) {
        while self.expired_grant(main, now).is_none() && self.serve_first(main, now) {}
    }

    /// Returns whether the first request left the queue, because it was granted or had stopped
    /// waiting.
    fn serve_first(&mut self, main: u32, now: Instant) -> bool {
        let contention = self.records.contention.get(&main);
        let first = contention.and_then(|contention| contention.queue.first_key_value());
        let Some((&number, &waiter)) = first else {
            return false;
        };
        if !self.still_waits(&waiter, now) {
            self.leave_queue(main, number);
            return true;
        }
        if self.delayed_until(main, now).is_some() || !self.records.can_join(main, waiter.mode, now)
        {
            return false;
        }
        let Some(token) = self.last_token.next() else {
            return false;
        };
        // Count the grant's reference to the owner before the waiter drops its own, which may be
        // the last.
        self.records.owners.retain_id(waiter.owner);
        self.remove_waiter(main, number);
        let new = NewGrant {
            owner: waiter.owner,
            request: waiter.request,
            mode: waiter.mode,
            token,
            end: waiter.lifetime.starting(now),
        };
        self.grant(main, new, waiter.lock_delay, true, now);
        self.tell_queue_moved(main);
        true
    }

    fn still_waits(&self, waiter: &Waiter, now: Instant) -> bool {
        let is_alive = match waiter.lifetime {
            Lifetime::Ttl(_) => true,
            Lifetime::Session(session) => {
                let session = self.records.sessions.get(session);
                session.is_some_and(|session| session.is_open(now))
            }
        };
        is_alive && now < waiter.until
    }

    /// Removes a request from the queue, if it is still there.
    pub(super) fn leave_queue(&mut self, main: u32, number: u64) {
        if self.remove_waiter(main, number) {
            self.tell_queue_moved(main);
        }
    }

    fn remove_waiter(&mut self, main: u32, number: u64) -> bool {
        let contention = self.records.contention.get_mut(&main);
        let Some(contention) = contention else {
            return false;
        };
        let Some(waiter) = contention.queue.remove(&number) else {
            return false;
        };
        contention.requests.remove(&(waiter.owner, waiter.request));
        debug_assert!(self.waiting as usize > contention.queue.len());
        self.waiting = self.waiting.saturating_sub(1);
        self.alarms.remove(&(waiter.until, number));
        if let Lifetime::Session(session) = waiter.lifetime
            && let Some(session) = self.records.sessions.get_mut(session)
        {
            session.waiting.remove(&Queued { number, main });
        }
        self.records.owners.release(waiter.owner);
        true
    }

    fn tell_queue_moved(&mut self, main: u32) {
        self.tell(|table| LeaseEvent::QueueMoved {
            name: table.records.name(main).into(),
            token: table.last_token,
            waiting: u32::try_from(table.queue_len(main)).unwrap_or(u32::MAX),
        });
    }
}
