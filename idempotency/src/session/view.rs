//! Reads and compares sessions.

use core::hash::{Hash, Hasher};

use quorate_clocks::Instant;

use super::{ClientSessions, SessionId, SessionLimits};

/// # Settings, time and usage
impl ClientSessions {
    /// Changes the limits. Nothing that is remembered is dropped, even if it exceeds them.
    pub fn set_limits(&mut self, limits: SessionLimits) {
        self.limits = limits.cut();
    }

    /// The limits.
    pub fn limits(&self) -> &SessionLimits {
        &self.limits
    }

    /// The latest time that was passed to any call.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// When a session ends if its client stays silent and none of its requests runs. `None` if it
    /// does not exist.
    pub fn deadline(&self, session: SessionId) -> Option<Instant> {
        self.live(session).map(|session| session.deadline)
    }

    /// The lowest number whose answer the session's client waits for. `None` if the session does
    /// not exist.
    pub fn first_unacknowledged(&self, session: SessionId) -> Option<u64> {
        self.live(session)
            .map(|session| session.first_unacknowledged)
    }

    /// The number of sessions in memory. Ended sessions count until [`expire`](Self::expire) frees
    /// them.
    pub fn len(&self) -> u64 {
        self.table.len()
    }

    /// Whether no session is in memory.
    pub fn is_empty(&self) -> bool {
        self.table.len() == 0
    }

    /// The number of requests that are remembered, whether they run or have completed.
    pub fn requests(&self) -> u64 {
        self.totals.requests
    }

    /// The number of requests that run.
    pub fn running(&self) -> u64 {
        self.totals.running
    }

    /// The size of all responses in bytes.
    pub fn response_bytes(&self) -> u64 {
        self.totals.response_bytes
    }
}

/// Two tables of sessions are equal if they answer every future call alike.
impl PartialEq for ClientSessions {
    fn eq(&self, other: &Self) -> bool {
        (self.limits, self.now, self.next_id) == (other.limits, other.now, other.next_id)
            && self.table.len() == other.table.len()
            && self.table.sorted() == other.table.sorted()
    }
}

impl Eq for ClientSessions {}

impl Hash for ClientSessions {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.limits, self.now, self.next_id, self.table.sorted()).hash(state);
    }
}
