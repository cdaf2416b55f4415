//! How far the primary's log reached a while ago. A standby that has this much lags no longer.

use std::collections::VecDeque;
use std::time::Duration;

use quorate_session::session::Position;
use tokio::time::Instant;

/// The number of samples within the limit on lag.
const SAMPLES: u32 = 8;

/// Positions of one epoch, oldest first, each with an instant before the primary was asked for it.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<(Instant, Position)>);

impl Samples {
    pub(crate) fn is_due(&self, max_lag: Duration) -> bool {
        let newest = self.0.back();
        newest.is_none_or(|(at, _)| at.elapsed() >= max_lag / SAMPLES)
    }

    pub(crate) fn add(&mut self, asked_at: Instant, end: Position) {
        self.0.retain(|(_, old)| old.epoch == end.epoch);
        if self.0.back().is_none_or(|(at, _)| *at < asked_at) {
            self.0.push_back((asked_at, end));
        }
    }

    /// The oldest sample that is at most `max_lag` older than `now`.
    pub(crate) fn oldest(
        &mut self,
        now: Instant,
        max_lag: Duration,
    ) -> Option<(Instant, Position)> {
        (self.0).retain(|(at, _)| now.saturating_duration_since(*at) <= max_lag);
        self.0.front().copied()
    }
}
