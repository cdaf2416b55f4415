//! What a holder sends and reports, and when.

use core::time::Duration;

use quorate_clocks::Instant;

use super::machine::{Attempt, LeaseHolder, Release, Reported};
use super::{Ask, HolderEvent, HolderRequest, RequestId, Ticket};

/// # Requests, events and timeouts
impl LeaseHolder {
    /// The next request for the lock service. Send it **after** this call has returned: it counts
    /// as sent at `now`. Time that it spends in a queue of the caller shortens the lease, but is
    /// otherwise harmless.
    ///
    /// Poll again after every other call, and when [`poll_timeout`](Self::poll_timeout) has come.
    /// Returns at most two requests in a row.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self, now: Instant) -> Option<HolderRequest> {
        self.advance(now);
        if let Some(request) = self.poll_release() {
            return Some(request);
        }
        if !self.wanted || self.now < self.next_at.max(self.not_before()) {
            return None;
        }
        let ttl = self.config.ttl;
        let ask = match self.token {
            Some(token) => Ask::Renew { token, ttl },
            None => Ask::Acquire {
                request: RequestId {
                    incarnation: self.incarnation,
                    number: self.request,
                },
                ttl,
            },
        };
        let left = self.held.map(|held| held.standing.safe.remaining(self.now));
        self.next_at = self.now + self.wait(self.failures, left);
        self.failures = self.failures.saturating_add(1);
        self.last_sent = Some(self.now);
        Some(self.send(ask))
    }

    /// The next event. Poll again after every other call. Returns at most two events in a row.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<HolderEvent> {
        if let Some(reported) = self.reported {
            let why = reported.ended?;
            self.reported = None;
            self.before = Some(reported.token);
            return Some(HolderEvent::Ended {
                stretch: reported.stretch,
                token: reported.token,
                why,
            });
        }
        let standing = self.held?.standing;
        self.reported = Some(Reported {
            stretch: standing.stretch,
            token: standing.token,
            ended: None,
        });
        self.working = Some(standing.stretch);
        if self.before == Some(standing.token) {
            return Some(HolderEvent::Resumed(standing));
        }
        Some(HolderEvent::Acquired(standing))
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) and
    /// [`poll_transmit`](Self::poll_transmit) again, if nothing else happens before. It is in the
    /// past if a request waits to be sent. Every other call may change it.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let ask = self.wanted.then(|| self.next_at.max(self.not_before()));
        let end = self.held.map(|held| held.standing.safe.deadline());
        let release = self.release.map(|release| {
            if self.may_release() {
                release.next_at.min(release.until)
            } else {
                release.until
            }
        });
        let times = [ask, end, self.stalls_at(), release];
        times.into_iter().flatten().min()
    }

    /// When the next request may be sent.
    fn not_before(&self) -> Instant {
        let last_sent = self.last_sent;
        last_sent.map_or(Instant::ORIGIN, |sent| sent + self.config.min_pause)
    }

    /// A successor may start as soon as the release arrives, so the work must have stopped.
    const fn may_release(&self) -> bool {
        self.working.is_none()
    }

    fn poll_release(&mut self) -> Option<HolderRequest> {
        let due = self.release.filter(|it| self.now >= it.next_at)?;
        if !self.may_release() {
            return None;
        }
        let next_at = self.now + self.wait(due.failures, None);
        let failures = due.failures.saturating_add(1);
        self.release = Some(Release {
            next_at,
            failures,
            ..due
        });
        Some(self.send(Ask::Release { token: due.token }))
    }

    fn send(&mut self, ask: Ask) -> HolderRequest {
        debug_assert!(self.may_release() || !matches!(ask, Ask::Release { .. }));
        self.last_ticket = self.last_ticket.wrapping_add(1);
        let ticket = Ticket(self.last_ticket);
        self.attempts.rotate_right(1);
        self.attempts[0] = Some(Attempt {
            ticket,
            ask,
            // The actual reading. `self.now` is later if the clock has gone back, and would move
            // the deadline too far.
            sent_at: self.last_read,
            back: Duration::ZERO,
            clocks: self.clocks,
        });
        HolderRequest { ticket, ask }
    }
}
