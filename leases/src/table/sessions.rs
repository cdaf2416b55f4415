//! Sessions: many leases that one message keeps alive.

use core::time::Duration;

use quorate_clocks::{Instant, TimerId};

use super::end::End;
use super::entry::Entry;
use super::expire::Step;
use super::records::Records;
use super::session::{Queued, Session};
use super::slab::Slab;
use super::timeline::{Deadlines, Due, Rank};
use super::{LeaseEvent, LeaseTable, SessionError, SessionGrant, SessionId};

/// # Sessions
impl LeaseTable {
    /// Opens a session. It ends after `ttl`, unless [`keep_alive`](Self::keep_alive) extends it.
    ///
    /// A lease that is acquired [in a session](super::Acquire::in_session) lasts exactly as long as
    /// the session. So a client with a thousand leases keeps them all with one message.
    ///
    /// If the answer is lost, open another session. The first one expires unused.
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::Instant;
    /// use quorate_leases::{Acquire, Acquired, LeaseTable, Limits};
    ///
    /// let mut table = LeaseTable::new(Limits::default());
    /// let at = Instant::from_millis;
    /// let session = table.open_session(at(0), Duration::from_secs(10))?.session;
    /// for name in ["disk", "tape", "drum"] {
    ///     let acquired = table.acquire_with(at(1), &Acquire::in_session(name, "ann", session))?;
    ///     assert!(matches!(acquired, Acquired::Granted(_)));
    /// }
    /// table.keep_alive(at(9_000), session)?;
    /// assert_eq!(table.leases(at(18_999)).count(), 3);
    /// // All leases end immediately.
    /// assert_eq!(table.leases(at(19_000)).count(), 0);
    /// assert!(table.keep_alive(at(19_000), session).is_err());
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`SessionError::Ttl`] if `ttl` is outside the limits for leases; [`SessionError::Full`] if
    /// there are too many sessions.
    pub fn open_session(
        &mut self,
        now: Instant,
        ttl: Duration,
    ) -> Result<SessionGrant, SessionError> {
        let now = self.advance(now);
        let min = self.limits.min_ttl;
        let max = self.limits.max_ttl;
        if ttl < min || ttl > max {
            return Err(SessionError::Ttl { ttl, min, max });
        }
        let max = self.limits.max_sessions as usize;
        let next = self.last_session.0.checked_add(1).map(SessionId);
        let Some(id) = next.filter(|_| self.records.sessions.len() < max) else {
            return Err(SessionError::Full { max });
        };
        self.last_session = id;
        let expires_at = now.saturating_add(ttl);
        self.records.open_session(Session::new(id, ttl, expires_at));
        Ok(SessionGrant::new(id, expires_at, now))
    }

    /// Extends a session and all its leases by the session's time to live from `now`. Takes
    /// constant time.
    ///
    /// # Errors
    ///
    /// [`SessionError::Ended`] if the session has ended. It does not come back, and neither do its
    /// leases.
    pub fn keep_alive(
        &mut self,
        now: Instant,
        session: SessionId,
    ) -> Result<SessionGrant, SessionError> {
        let now = self.advance(now);
        let at = self.open_session_at(now, session);
        let Some(open) = at.and_then(|at| self.records.sessions.get_mut(at)) else {
            return Err(SessionError::Ended { session });
        };
        open.deadline = open.deadline.max(now.saturating_add(open.ttl));
        Ok(SessionGrant::new(session, open.deadline, now))
    }

    /// Ends a session. All its leases count as released immediately. [`expire`](Self::expire), or
    /// the next request for their names, frees them.
    ///
    /// # Errors
    ///
    /// [`SessionError::Ended`] if the session has expired or was closed before.
    pub fn close_session(&mut self, now: Instant, session: SessionId) -> Result<(), SessionError> {
        let now = self.advance(now);
        let at = self.open_session_at(now, session);
        let at = at.ok_or(SessionError::Ended { session })?;
        self.records.close_session(at, now);
        Ok(())
    }

    /// The end of a session, if it is open at `now`.
    pub fn session(&self, now: Instant, session: SessionId) -> Option<SessionGrant> {
        let now = self.now.max(now);
        let open = self.open_session_at(now, session)?;
        let open = self.records.sessions.get(open)?;
        Some(SessionGrant::new(session, open.deadline, now))
    }

    /// The index of a session, if it is open.
    pub(super) fn open_session_at(&self, now: Instant, session: SessionId) -> Option<u32> {
        let at = self.records.find_session(session)?;
        let found = self.records.sessions.get(at)?;
        found.is_open(now).then_some(at)
    }

    /// Takes one step to clean up a session that has ended: ends a request that waits, a watch or a
    /// lease of it, or removes the session.
    pub(super) fn expire_session_step(&mut self, due: Due, now: Instant) -> Step {
        let Due { deadline, rank, at } = due;
        let Some(session) = self.records.sessions.get_mut(at) else {
            return Step::Other;
        };
        let id = session.id;
        let closed = session.closed;
        let reported = core::mem::replace(&mut session.reported, true);
        let waiting = session.waiting.pop_first();
        let watched = if waiting.is_none() {
            session.watched.pop_first()
        } else {
            None
        };
        let lease = session.leases.first();
        if !reported {
            self.tell(|_| LeaseEvent::SessionEnded {
                session: id,
                closed,
            });
        }
        if let Some(Queued { number, main }) = waiting {
            self.leave_queue(main, number);
            self.serve_queue(main, now);
            self.records.tidy(main);
            return Step::Other;
        }
        if let Some(name) = watched {
            self.remove_watcher(&name, id);
            return Step::Other;
        }
        let Some(lease) = lease else {
            self.records.remove_session(at, deadline, rank);
            return Step::Other;
        };
        let end = if closed {
            End::Released
        } else {
            End::Expired(deadline)
        };
        let step = self.expire_lease(lease, end, now);
        let rank = self.records.session_rank(at);
        self.records.session_ends.rerank(due, rank);
        step
    }
}

impl Records {
    pub(super) fn find_session(&self, id: SessionId) -> Option<u32> {
        self.session_ids.find(&self.sessions, id.0)
    }

    pub(super) fn open_session(&mut self, session: Session) -> u32 {
        let id = session.id;
        let deadline = session.deadline;
        let at = self.sessions.insert(session);
        let timer = self.session_ends.set(deadline, at);
        if let Some(session) = self.sessions.get_mut(at) {
            session.timer = timer;
        }
        self.session_ids.insert(&self.sessions, id.0, at);
        at
    }

    fn close_session(&mut self, at: u32, now: Instant) {
        let rank = self.session_rank(at);
        if let Some(session) = self.sessions.get_mut(at) {
            let ends = &mut self.session_ends;
            ends.cancel(session.timer, session.deadline, rank, at);
            session.deadline = now;
            session.closed = true;
            ends.push_due(now, rank, at);
        }
    }

    fn remove_session(&mut self, at: u32, deadline: Instant, rank: Rank) {
        if let Some(session) = self.sessions.remove(at) {
            debug_assert!(session.leases.first().is_none() && session.waiting.is_empty());
            self.session_ends.cancel(session.timer, deadline, rank, at);
            self.session_ids.remove(session.id.0, at);
        }
    }

    fn session_rank(&self, at: u32) -> Rank {
        let session = self.sessions.get(at);
        session.map_or_else(Rank::default, |session| session.rank(&self.entries))
    }

    /// The ended session that is due first.
    pub(super) fn first_ended_session(&mut self) -> Option<Due> {
        loop {
            let due = self.session_ends.first()?;
            let Due { rank, at, .. } = due;
            let current = self.session_rank(at);
            if current == rank {
                return Some(due);
            }
            // The session has lost leases since it was sorted.
            self.session_ends.rerank(due, current);
        }
    }

    pub(super) fn sort_sessions(&mut self, now: Instant) -> bool {
        let mut ends = SessionEnds {
            sessions: &mut self.sessions,
            entries: &self.entries,
        };
        self.session_ends.step(now, &mut ends)
    }
}

struct SessionEnds<'a> {
    sessions: &'a mut Slab<Session>,
    entries: &'a Slab<Entry>,
}

impl Deadlines for SessionEnds<'_> {
    fn deadline(&self, at: u32) -> Option<(Instant, Rank)> {
        let session = self.sessions.get(at)?;
        Some((session.deadline, session.rank(self.entries)))
    }

    fn set_timer(&mut self, at: u32, new: TimerId) {
        if let Some(session) = self.sessions.get_mut(at) {
            session.timer = new;
        }
    }
}
