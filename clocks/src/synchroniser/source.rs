//! The state of one time source.

use core::time::Duration;

use crate::{Disagreement, DriftRate, Instant, IntervalClock, NodeId, TimeInterval};

/// A time source and its answers.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Source {
    pub(super) node: NodeId,
    request: Option<OpenRequest>,
    /// The intersection of all answers.
    clock: IntervalClock,
    /// When the latest answer arrived.
    last_answer: Option<Instant>,
    /// Whether it was reported to contradict the others.
    pub(super) reported: bool,
}

/// A request that the source has not answered yet.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct OpenRequest {
    nonce: u64,
    sent_at: Instant,
}

impl Source {
    pub(super) const fn new(node: NodeId, drift: DriftRate) -> Self {
        Self {
            node,
            request: None,
            clock: IntervalClock::new(drift),
            last_answer: None,
            reported: false,
        }
    }

    pub(super) const fn set_request(&mut self, nonce: u64, now: Instant) {
        self.request = Some(OpenRequest {
            nonce,
            sent_at: now,
        });
    }

    /// Handles an answer. Returns `None` if it does not match the open request, and an error if it
    /// contradicts earlier answers.
    ///
    /// The answer may be new, and is at most as old as the whole exchange minus the time that the
    /// source held the request (Cristian, "Probabilistic Clock Synchronization", Distributed
    /// Computing 1989, §3).
    pub(super) fn handle_answer(
        &mut self,
        nonce: u64,
        sent: TimeInterval,
        held: Duration,
        now: Instant,
    ) -> Option<Result<(), Disagreement>> {
        let sent_at = self.request.filter(|open| open.nonce == nonce)?.sent_at;
        if now < sent_at {
            return None;
        }
        let exchange = now.since(sent_at);
        let longest = exchange.saturating_add(self.clock.drift().over(exchange));
        // A source cannot have held the request for longer than the whole exchange.
        let age = longest.checked_sub(held)?;
        self.request = None;
        self.last_answer = Some(now);
        let latest = sent.latest().saturating_add(age);
        let interval = TimeInterval::new(sent.earliest(), latest).ok()?;
        let told = self.clock.synchronise(now, interval);
        if told.is_err() {
            self.clock.step(now, interval);
        }
        Some(told)
    }

    /// The time according to this source, if it answered recently.
    pub(super) fn now(&self, now: Instant) -> Option<TimeInterval> {
        self.last_answer?;
        self.clock.now(now).ok()
    }

    /// Forgets the answers of a source that was silent for too long. Returns whether there were
    /// any.
    pub(super) fn forget(&mut self, after: Duration, now: Instant) -> bool {
        let silent = self.last_answer.is_some_and(|at| now.since(at) > after);
        if silent {
            self.last_answer = None;
            self.reported = false;
            self.clock = IntervalClock::new(self.clock.drift());
        }
        silent
    }
}
