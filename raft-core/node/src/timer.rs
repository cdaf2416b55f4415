use std::pin::Pin;
use std::task::Context;
use std::time::Duration;

use quorate_clocks::{Instant, SystemClock};
use tokio::time::{Sleep, sleep};

/// A timer of tokio for the deadlines of a node.
pub(crate) struct Timer {
    clock: SystemClock,
    sleep: Pin<Box<Sleep>>,
    at: Option<Instant>,
}

impl Timer {
    pub(crate) fn new(clock: SystemClock) -> Self {
        Self {
            clock,
            sleep: Box::pin(sleep(Duration::ZERO)),
            at: None,
        }
    }

    /// Sets the timer to the earliest deadline.
    pub(crate) fn set<const N: usize>(&mut self, deadlines: [Option<Instant>; N]) {
        let due = deadlines.into_iter().flatten().min();
        let was = std::mem::replace(&mut self.at, due);
        if let Some(due) = due
            && (self.at != was || self.sleep.is_elapsed())
        {
            let deadline = tokio::time::Instant::now() + due.since(self.clock.now());
            self.sleep.as_mut().reset(deadline);
        }
    }

    /// If the deadline has not passed, it wakes `cx`.
    pub(crate) fn is_due(&mut self, cx: &mut Context<'_>) -> bool {
        self.at.is_some() && self.sleep.as_mut().poll(cx).is_ready()
    }
}
