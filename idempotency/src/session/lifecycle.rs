//! Opens and ends sessions.

use quorate_clocks::Instant;

use super::error::Absent;
use super::machine::{SLICE, queue_again};
use super::record::Session;
use super::{ClientSessions, SessionCloseError, SessionId, SessionOpenError, SessionReopenError};

/// # Opening and ending sessions
impl ClientSessions {
    /// Opens a session.
    ///
    /// A client that gets no answer opens another one. The first one then ends after
    /// [`SessionLimits::idle`](crate::SessionLimits::idle).
    ///
    /// # Errors
    ///
    /// Fails if there are [`SessionLimits::sessions`](crate::SessionLimits::sessions) sessions.
    pub fn open(&mut self, now: Instant) -> Result<SessionId, SessionOpenError> {
        let now = self.advance(now);
        self.make_room_for_session(now)?;
        self.start(now, None)
    }

    /// Opens a session that replaces `earlier`, for a client that restarts and knows its last
    /// session.
    ///
    /// No delayed request of `earlier` runs after this. Requests that were in flight may have run
    /// or not: the client must find out before it sends them again.
    ///
    /// # Errors
    ///
    /// Fails if a live session has replaced `earlier` already. Then two processes use the same
    /// client state, and this one came later. If that session was replaced too, the call does not
    /// notice the second process. So a client must store its latest id, and never start from an old
    /// copy of it.
    ///
    /// Also fails if `earlier` was never opened, or if there is no room.
    pub fn reopen(
        &mut self,
        now: Instant,
        earlier: SessionId,
    ) -> Result<SessionId, SessionReopenError> {
        let now = self.advance(now);
        if self.live(earlier).is_none() {
            match self.absent(earlier) {
                Absent::NoSession => {}
                Absent::Fenced { by } => {
                    return Err(SessionReopenError::Fenced {
                        session: earlier,
                        by,
                    });
                }
                Absent::NeverOpened { next } => {
                    return Err(SessionReopenError::NeverOpened {
                        session: earlier,
                        next,
                    });
                }
            }
            // Both may have ended without their memory being freed.
            self.end(earlier);
            if let Some(by) = self.replaced.get(&earlier) {
                self.end(*by);
            }
            self.make_room_for_session(now)?;
        }
        let opened = self.start(now, Some(earlier))?;
        self.end(earlier);
        Ok(opened)
    }

    /// Closes a session whose client is done. Returns the number of its requests that still run.
    /// Their completions will fail.
    ///
    /// # Errors
    ///
    /// Fails if the session does not exist. This is also the answer if a successful call is
    /// repeated.
    pub fn close(&mut self, now: Instant, session: SessionId) -> Result<u64, SessionCloseError> {
        self.advance(now);
        if self.live(session).is_none() {
            let absent = self.absent(session);
            return Err(SessionCloseError::absent(session, absent));
        }
        let ended = self.end(session);
        Ok(ended.map_or(0, |session| session.running.len()))
    }

    /// Frees the memory of sessions that have ended. Checks at most `most` sessions, and at least
    /// one. Returns whether there are more to check.
    ///
    /// In a replicated state machine this is a command in the log, since it decides whether there
    /// is room.
    pub fn expire(&mut self, now: Instant, most: usize) -> bool {
        let now = self.advance(now);
        self.collect(now, most.max(1));
        self.is_due(now)
    }

    /// When to call [`expire`](Self::expire) next. No session ends before this time.
    ///
    /// It does not say that a session has ended by then: the client may have renewed it.
    pub fn next_expiry(&self) -> Option<Instant> {
        self.queue.first().map(|(at, _)| *at)
    }

    fn make_room_for_session(&mut self, now: Instant) -> Result<(), SessionOpenError> {
        let limit = self.limits.sessions;
        if self.table.len() >= limit {
            self.collect(now, SLICE);
        }
        let used = self.table.len();
        if used >= limit {
            return Err(SessionOpenError::Full { used, limit });
        }
        Ok(())
    }

    fn start(
        &mut self,
        now: Instant,
        replaced: Option<SessionId>,
    ) -> Result<SessionId, SessionOpenError> {
        let id = SessionId(self.next_id);
        let next = self.next_id.checked_add(1);
        self.next_id = next.ok_or(SessionOpenError::IdsExhausted)?;
        let mut session = Session::new(id, now + self.limits.idle);
        session.replaced = replaced;
        session.queued = Some(session.deadline);
        self.insert(session);
        Ok(id)
    }

    /// The session's id must be new, and no other session may have replaced the same one.
    pub(super) fn insert(&mut self, session: Session) {
        session.add_to(&mut self.totals);
        if let Some(at) = session.queued {
            self.queue.insert((at, session.id));
        }
        if let Some(earlier) = session.replaced {
            self.replaced.insert(earlier, session.id);
        }
        self.table.insert(session);
    }

    fn end(&mut self, id: SessionId) -> Option<Session> {
        let session = self.table.remove(id)?;
        session.subtract_from(&mut self.totals);
        if let Some(at) = session.queued {
            self.queue.remove(&(at, id));
        }
        if let Some(earlier) = session.replaced {
            self.replaced.remove(&earlier);
        }
        Some(session)
    }

    fn is_due(&self, now: Instant) -> bool {
        self.queue.first().is_some_and(|(at, _)| *at <= now)
    }

    /// Checks at most `most` sessions that are due, and frees those that have ended.
    pub(super) fn collect(&mut self, now: Instant, most: usize) {
        for _ in 0..most {
            if !self.is_due(now) {
                return;
            }
            let Some((_, id)) = self.queue.pop_first() else {
                return;
            };
            let Some(session) = self.table.get_mut(id) else {
                continue;
            };
            session.queued = None;
            if session.has_ended(now) {
                self.end(id);
            } else {
                queue_again(&mut self.queue, session);
            }
        }
    }
}
