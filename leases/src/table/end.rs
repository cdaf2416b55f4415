//! How a grant ends.

use alloc::string::String;

use quorate_clocks::Instant;

use super::entry::Hold;
use super::{Expired, LeaseEvent, LeaseTable};

/// Why a grant ends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum End {
    /// Its time passed at this instant.
    Expired(Instant),
    Released,
    Revoked,
}

impl LeaseTable {
    /// Ends a grant. Returns it if it expired.
    pub(super) fn end(&mut self, at: u32, end: End, now: Instant) -> Option<Expired> {
        // The holder relies on the grant until its deadline.
        debug_assert!(!matches!(end, End::Expired(until) if until > now));
        let main = self.records.main(at);
        let entry = self.records.entries.get(at)?;
        let token = entry.token;
        let owner = entry.owner()?;
        let contention = self.records.contention.get_mut(&main);
        let delay = contention.and_then(|contention| contention.lock_delays.remove(&token));
        // A holder that did not release may still have writes in flight, so its lock delay applies
        // (Chubby, section 2.4). The delay counts from the deadline, however late the expiry is
        // noticed.
        let delay_from = match end {
            End::Expired(until) => Some(until),
            End::Revoked => Some(now),
            End::Released => None,
        };
        if let (Some(delay), Some(from)) = (delay, delay_from) {
            self.start_delay(main, from.saturating_add(delay));
        }
        self.tell(|table| {
            let name = String::from(table.records.name(main));
            let owner = String::from(table.records.owners.name(owner));
            match end {
                End::Expired(expired_at) => LeaseEvent::Expired {
                    name,
                    owner,
                    token,
                    expired_at,
                },
                End::Released => LeaseEvent::Released { name, owner, token },
                End::Revoked => LeaseEvent::Revoked { name, owner, token },
            }
        });
        // Remember the grant, so that a retry of its request gets `Ended` and no new grant.
        let forget_at = now.saturating_add(self.limits.remember_for);
        // Ended grants are forgotten in order, and `remember_for` may have been longer before.
        let forget_at = forget_at.max(self.records.last_forget_at());
        self.records.end(at, end == End::Released, forget_at);
        let End::Expired(expired_at) = end else {
            return None;
        };
        Some(Expired {
            name: String::from(self.records.name(main)),
            owner: String::from(self.records.owners.name(owner)),
            token,
            expired_at,
        })
    }

    /// Ends the grants of a name that have expired by `now`, and serves its queue.
    pub(super) fn catch_up(&mut self, main: u32, now: Instant) {
        self.serve_queue(main, now);
        // Each round ends one grant. A request from the queue can expire immediately, if its time
        // to live is zero.
        while let Some((at, deadline)) = self.expired_grant(main, now) {
            self.end_expired(at, deadline, now);
            self.serve_queue(main, now);
        }
    }

    /// A grant of the name that has expired but was not ended yet, with its deadline.
    pub(super) fn expired_grant(&self, main: u32, now: Instant) -> Option<(u32, Instant)> {
        let contention = self.records.contention.get(&main);
        let beside = contention.and_then(|contention| contention.beside.values().next());
        [Some(main), beside.copied()]
            .into_iter()
            .flatten()
            .find_map(|at| {
                let entry = self.records.entries.get(at)?;
                let deadline = self.records.deadline(entry)?;
                (deadline <= now).then_some((at, deadline))
            })
    }

    /// Ends an expired grant. If its session was closed, the grant counts as released.
    pub(super) fn end_expired(&mut self, at: u32, deadline: Instant, now: Instant) {
        let end = if self.records.is_of_closed_session(at) {
            End::Released
        } else {
            End::Expired(deadline)
        };
        self.end(at, end, now);
    }
}

impl super::records::Records {
    pub(super) fn is_of_closed_session(&self, at: u32) -> bool {
        match self.entries.get(at).map(|entry| entry.hold) {
            Some(Hold::Session { session, .. }) => {
                let session = self.sessions.get(session);
                session.is_some_and(|session| session.closed)
            }
            _ => false,
        }
    }
}
