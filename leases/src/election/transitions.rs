//! How a candidate reacts to its lease.

use alloc::sync::Arc;

use super::candidate::{Candidate, HeldBack, Led, Resigning, Stopping};
use super::{DeposedReason, ElectionEvent};
use crate::{EndReason, FencingToken, HolderEvent, Standing};

/// # Events
impl Candidate {
    /// The next event. Poll again after every other call. Returns at most four events in a row.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<ElectionEvent> {
        if let Some((term, why)) = self.deposed.take() {
            return Some(ElectionEvent::Deposed { term, why });
        }
        if let Some(Resigning { term, preferred }) = self.take_resigned() {
            if preferred.is_some() {
                self.hold_back();
            }
            self.settle();
            return Some(ElectionEvent::Resigned { term, preferred });
        }
        if let Some(led) = &mut self.led
            && !led.reported
        {
            led.reported = true;
            return Some(ElectionEvent::Elected {
                term: led.term,
                safe_until: led.safe,
            });
        }
        self.view.poll_event().map(ElectionEvent::from)
    }

    /// Handles the events of the lease holder, and campaigns if possible.
    pub(super) fn settle(&mut self) {
        while let Some(event) = self.holder.poll_event() {
            match event {
                HolderEvent::Acquired(standing) | HolderEvent::Resumed(standing) => {
                    self.begin_term(standing);
                }
                HolderEvent::Ended {
                    stretch,
                    token,
                    why,
                } => self.end_term(stretch, token, why),
            }
        }
        if let Some(back) = self.held_back
            && !(back.since..back.until).contains(&self.now)
        {
            self.held_back = None;
        }
        if self.may_campaign() && self.held_back.is_none() {
            self.holder.acquire(self.now);
        }
    }

    /// Whether the candidate should campaign, unless another candidate is preferred.
    pub(super) fn may_campaign(&self) -> bool {
        self.running
            && self.stopping.is_none()
            && self.resigning.is_none()
            && !self.holder.is_wanted()
    }

    fn begin_term(&mut self, standing: Standing) {
        let term = standing.token;
        if term <= self.last_led || self.view.is_over(term) {
            // Never lead a term twice, or one that is known to be over. Release it, and campaign
            // for the next.
            self.holder.release(self.now);
            return;
        }
        self.last_led = term;
        self.led = Some(Led {
            term,
            stretch: standing.stretch,
            safe: standing.safe,
            reported: false,
        });
        self.view.hear(term, Some(&self.name));
    }

    fn end_term(&mut self, stretch: u64, term: FencingToken, why: EndReason) {
        let cause = self.cause.take();
        let led = self.led.take_if(|led| led.stretch == stretch);
        if led.is_some_and(|led| led.reported) {
            let reason = cause.unwrap_or(DeposedReason::Lease(why));
            self.deposed = Some((term, reason));
            self.stopping = Some(Stopping { term, stretch });
        } else {
            // The election was never reported, so there is no work to stop.
            self.holder.handle_stopped(stretch, self.now);
            self.resigning = None;
        }
        if why == EndReason::Stalled {
            self.running = false;
        }
        // The grant may still exist. Release it, because this term will not be led again.
        self.holder.release(self.now);
    }

    /// Stops leading or campaigning.
    pub(super) fn leave(&mut self, why: DeposedReason, preferred: Option<Arc<str>>) {
        if let Some(led) = self.led {
            self.cause = Some(why);
            if matches!(why, DeposedReason::Resigned | DeposedReason::Yielded) {
                let term = led.term;
                self.resigning = Some(Resigning { term, preferred });
            }
        }
        self.holder.release(self.now);
        self.settle();
        self.cause = None;
    }

    pub(super) fn depose_if_outdated(&mut self) {
        let newest = self.view.newest_term();
        if self.led.is_some_and(|led| led.term < newest) {
            self.leave(DeposedReason::Superseded { newest }, None);
        }
    }

    /// Campaigns immediately if the candidate was waiting for the lease to become free.
    pub(super) fn campaign_now(&mut self) {
        if self.waits && self.led.is_none() && self.holder.is_wanted() {
            self.waits = false;
            // The next retry of the old request is not due yet, so start a new request.
            self.holder.release(self.now);
            self.settle();
        }
    }

    pub(super) fn hold_back(&mut self) {
        self.held_back = Some(HeldBack {
            since: self.now,
            until: self.now.saturating_add(self.hold_back),
        });
        if self.led.is_none() && self.holder.is_wanted() {
            self.holder.release(self.now);
            self.settle();
        }
    }

    /// The term that was resigned, when its work has stopped and its lease is released or has
    /// expired.
    fn take_resigned(&mut self) -> Option<Resigning> {
        let is_released = self.stopping.is_none()
            && !self.holder.is_wanted()
            && self.holder.poll_timeout().is_none();
        if is_released {
            self.resigning.take()
        } else {
            None
        }
    }
}
