//! How a holder handles answers of the lock service.

use core::time::Duration;

use quorate_clocks::Instant;

use super::machine::{Attempt, LeaseHolder};
use super::{Ask, EndReason, Refusal, SafeUntil, Ticket, schedule};
use crate::FencingToken;

/// # Answers
///
/// Each method returns `false` if the answer was ignored, because its ticket is unknown:
/// it was answered before, is too old, or was sent before a clock jumped.
impl LeaseHolder {
    /// Handles a successful [`Ask::Acquire`].
    ///
    /// `remaining` is the time that the lease lasts after the lock service decided:
    /// [`Grant::remaining`](crate::Grant::remaining). After a retry this is less than the requested
    /// time to live.
    pub fn handle_granted(
        &mut self,
        ticket: Ticket,
        token: FencingToken,
        remaining: Duration,
        now: Instant,
    ) -> bool {
        self.advance(now);
        let Some(attempt) = self.take_attempt(ticket) else {
            return false;
        };
        let Ask::Acquire { request, .. } = attempt.ask else {
            return false;
        };
        let is_known = self.token == Some(token);
        if token <= self.newest && !is_known {
            // A newer grant shows that this one has ended.
            return false;
        }
        self.newest = self.newest.max(token);
        let is_current = request.number == self.request && request.incarnation == self.incarnation;
        if !self.wanted || !is_current {
            // Nobody uses this grant, and it would block the others until it expires.
            self.release_grant(token);
            return true;
        }
        // A new token means that any earlier grant has ended, and with it the stretch.
        if !is_known {
            self.end(EndReason::Lost);
            self.token = Some(token);
        }
        self.extend(token, attempt, remaining);
        true
    }

    /// Handles a successful [`Ask::Renew`]. `remaining` is as for
    /// [`handle_granted`](Self::handle_granted).
    pub fn handle_renewed(&mut self, ticket: Ticket, remaining: Duration, now: Instant) -> bool {
        self.advance(now);
        let Some(attempt) = self.take_attempt(ticket) else {
            return false;
        };
        match attempt.ask {
            Ask::Renew { token, .. } if self.token == Some(token) => {
                self.extend(token, attempt, remaining);
                true
            }
            _ => false,
        }
    }

    /// Handles an answered [`Ask::Release`], also if there was nothing to release.
    pub fn handle_released(&mut self, ticket: Ticket, now: Instant) -> bool {
        self.advance(now);
        match self.take_attempt(ticket).map(|attempt| attempt.ask) {
            Some(Ask::Release { token }) => self.finish_release(token),
            _ => false,
        }
    }

    /// Handles a request that was refused, or whose result is unknown.
    pub fn handle_refused(&mut self, ticket: Ticket, refusal: Refusal, now: Instant) -> bool {
        self.advance(now);
        let Some(attempt) = self.take_attempt(ticket) else {
            return false;
        };
        match (attempt.ask, refusal) {
            // The next attempt is scheduled already.
            (_, Refusal::Unavailable) => true,
            (Ask::Acquire { request, .. }, refusal) => {
                if request.number != self.request || self.token.is_some() {
                    return false;
                }
                let pause = if let Refusal::Held { remaining } = refusal {
                    self.until_free(remaining)
                } else {
                    // The grant of this request has ended, so use a new request.
                    self.begin_request();
                    self.wait(0, None)
                };
                self.failures = 0;
                self.next_at = self.now + pause;
                true
            }
            (Ask::Renew { token, .. }, _) => {
                let is_lost = self.token == Some(token);
                if is_lost {
                    self.end(EndReason::Lost);
                    self.begin_request();
                }
                is_lost
            }
            (Ask::Release { token }, _) => self.finish_release(token),
        }
    }

    fn finish_release(&mut self, token: FencingToken) -> bool {
        let is_done = self.release.is_some_and(|release| release.token == token);
        if is_done {
            self.release = None;
        }
        is_done
    }

    /// Computes the holder's deadline from a successful answer, and schedules the next renewal.
    ///
    /// Invariant: the deadline passes before the lock service frees the lease. [`SafeUntil`] has
    /// the proof and the papers.
    fn extend(&mut self, token: FencingToken, attempt: Attempt, remaining: Duration) {
        debug_assert!(self.wanted && self.token == Some(token));
        debug_assert!(self.held.is_none_or(|held| held.standing.token == token));
        let config = &self.config;
        // Count from when *this* attempt was sent: the lock service decided later than that, but
        // the answer may have taken any time.
        let safe = SafeUntil::new(attempt.sent_at, remaining, config.drift, config.margin);
        // Subtract the time that passed without showing on the clock: steps backwards, and
        // suspensions that only the second clock counted.
        let by_one_clock = safe.guarded(attempt.back);
        let safe = self.by_both_clocks(by_one_clock, attempt.clocks);
        debug_assert!(safe.deadline() <= attempt.sent_at.saturating_add(remaining));
        self.failures = 0;
        self.next_at = self.now;
        if !safe.is_safe(self.now) {
            // The answer was too slow. But the grant exists, so the next renewal may be in time.
            return;
        }
        // Answers may arrive out of order. Each deadline is safe on its own, because a renewal
        // never shortens a grant, so keep the later one.
        match &mut self.held {
            Some(held) if held.standing.safe.deadline() < safe.deadline() => {
                held.standing.safe = safe;
                held.by_one_clock = by_one_clock;
                held.clocks = attempt.clocks;
            }
            Some(_) => {}
            // This is a new grant, or the old stretch has lapsed and its work was told to stop.
            None => self.begin_stretch(token, safe, by_one_clock, attempt.clocks),
        }
        if let Some(held) = self.held {
            self.next_at = schedule::renew_at(&self.config, held.standing.safe, &mut self.random);
        }
    }

    /// How long to wait for a lease that another holder has for `remaining`. It may be released
    /// earlier, so the wait is limited. A random part prevents that all waiting holders retry at
    /// the same time.
    fn until_free(&mut self, remaining: Duration) -> Duration {
        let min = self.config.min_pause;
        let max = self.config.max_pause;
        // An early request is only refused, so this wait need not allow for drift.
        let free = remaining.clamp(min, max);
        free.saturating_add(schedule::up_to(&mut self.random, min))
    }

    fn take_attempt(&mut self, ticket: Ticket) -> Option<Attempt> {
        let mut attempts = self.attempts.iter_mut();
        let attempt = attempts.find(|it| it.is_some_and(|it| it.ticket == ticket))?;
        attempt.take()
    }
}
