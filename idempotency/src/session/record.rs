//! What is remembered of one session.

use bytes::Bytes;
use quorate_clocks::Instant;

use super::sorted::Sorted;
use super::{SessionCompleted, SessionId, SessionLimits};
use crate::Fingerprint;

/// Each sequence number is in at most one of `running`, `replied` and `dropped`, and none is below
/// `first_unacknowledged`.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Session {
    pub(super) id: SessionId,
    /// When the session ends, unless one of its requests runs.
    pub(super) deadline: Instant,
    /// When the queue checks this session: at its deadline or before. `None` if a request ran at
    /// the last check; the session is queued again when its last request completes.
    pub(super) queued: Option<Instant>,
    /// The session that this one replaced.
    pub(super) replaced: Option<SessionId>,
    pub(super) first_unacknowledged: u64,
    pub(super) running: Sorted<Option<Fingerprint>>,
    pub(super) replied: Sorted<Reply>,
    /// Requests that ran and whose response was dropped.
    pub(super) dropped: Sorted<()>,
    pub(super) response_bytes: u64,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Reply {
    pub(super) fingerprint: Option<Fingerprint>,
    pub(super) response: Bytes,
}

/// Sums over all sessions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Totals {
    pub(super) requests: u64,
    pub(super) running: u64,
    pub(super) response_bytes: u64,
}

impl Session {
    pub(super) const fn new(id: SessionId, deadline: Instant) -> Self {
        Self {
            id,
            deadline,
            queued: None,
            replaced: None,
            first_unacknowledged: 0,
            running: Sorted::new(),
            replied: Sorted::new(),
            dropped: Sorted::new(),
            response_bytes: 0,
        }
    }

    pub(super) fn has_ended(&self, now: Instant) -> bool {
        self.deadline <= now && self.running.is_empty()
    }

    pub(super) fn renew(&mut self, now: Instant, limits: &SessionLimits) {
        self.deadline = self.deadline.max(now + limits.idle);
    }

    pub(super) fn has_completed(&self, sequence: u64) -> bool {
        self.replied.get(sequence).is_some() || self.dropped.get(sequence).is_some()
    }

    /// Forgets all requests below `first_unacknowledged`. Takes time linear in their number.
    pub(super) fn acknowledge(&mut self, first_unacknowledged: u64, totals: &mut Totals) {
        self.first_unacknowledged = self.first_unacknowledged.max(first_unacknowledged);
        while self.running.pop_below(first_unacknowledged).is_some() {
            totals.requests -= 1;
            totals.running -= 1;
        }
        while let Some(reply) = self.replied.pop_below(first_unacknowledged) {
            totals.requests -= 1;
            self.subtract_response(&reply, totals);
        }
        while self.dropped.pop_below(first_unacknowledged).is_some() {
            totals.requests -= 1;
        }
    }

    /// Keeps a response, and drops the session's oldest ones if it has no room.
    pub(super) fn reply(
        &mut self,
        sequence: u64,
        reply: Reply,
        limits: &SessionLimits,
        totals: &mut Totals,
    ) -> SessionCompleted {
        let len = reply.response.len() as u64;
        let of_others = totals.response_bytes - self.response_bytes;
        let limit = limits
            .response_bytes
            .saturating_sub(of_others)
            .min(limits.response_bytes_per_session);
        if len > limit || limits.responses_per_session == 0 {
            self.dropped.insert(sequence, ());
            return SessionCompleted {
                kept: false,
                dropped: 0,
            };
        }
        let mut dropped = 0;
        while self.response_bytes > limit - len
            || self.replied.len() >= limits.responses_per_session
        {
            let Some((number, oldest)) = self.replied.pop_first() else {
                break;
            };
            self.subtract_response(&oldest, totals);
            self.dropped.insert(number, ());
            dropped += 1;
        }
        self.response_bytes += len;
        totals.response_bytes += len;
        self.replied.insert(sequence, reply);
        SessionCompleted {
            kept: true,
            dropped,
        }
    }

    pub(super) fn add_to(&self, totals: &mut Totals) {
        totals.requests += self.requests();
        totals.running += self.running.len();
        totals.response_bytes += self.response_bytes;
    }

    pub(super) fn subtract_from(&self, totals: &mut Totals) {
        totals.requests -= self.requests();
        totals.running -= self.running.len();
        totals.response_bytes -= self.response_bytes;
    }

    fn requests(&self) -> u64 {
        self.running.len() + self.replied.len() + self.dropped.len()
    }

    fn subtract_response(&mut self, reply: &Reply, totals: &mut Totals) {
        let len = reply.response.len() as u64;
        self.response_bytes -= len;
        totals.response_bytes -= len;
    }
}
