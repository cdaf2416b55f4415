//! The recent latencies of a replica.

use alloc::collections::VecDeque;
use core::time::Duration;

use quorate_clocks::Instant;

/// The number of answers that are remembered.
const CAPACITY: usize = 128;

/// The recent latencies of a replica, and the probability that it answers in time. This is the
/// monitor of Pileus (Terry et al., "Consistency-Based Service Level Agreements for Cloud Storage",
/// SOSP 2013, section 5.1).
///
/// It remembers at most the last 128 answers within its window. Without any, the probability is
/// 1/2. So an unknown replica is tried now and then, and one slow answer does not exclude a replica
/// for ever.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Instant;
/// use quorate_session::choose::Latencies;
///
/// let mut latencies = Latencies::new(Duration::from_secs(60));
/// for second in 0..8 {
///     latencies.answered(Instant::from_millis(1_000 * second), Duration::from_millis(20));
/// }
/// // A lost request counts as slower than any latency.
/// latencies.lost(Instant::from_millis(8_000));
/// let now = Instant::from_millis(9_000);
/// assert!(latencies.chance_within(Duration::from_millis(25), now) > 0.8);
/// assert!(latencies.chance_within(Duration::from_millis(15), now) < 0.1);
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Latencies {
    window: Duration,
    /// When the request ended, and its latency. `None` if no answer came.
    answers: VecDeque<(Instant, Option<Duration>)>,
}

impl Latencies {
    /// A replica without answers. Each answer is forgotten after `window`.
    pub const fn new(window: Duration) -> Self {
        Self {
            window,
            answers: VecDeque::new(),
        }
    }

    /// Records an answer that arrived at `now`, after `latency`.
    pub fn answered(&mut self, now: Instant, latency: Duration) {
        self.remember(now, Some(latency));
    }

    /// Records a request that was given up at `now`.
    pub fn lost(&mut self, now: Instant) {
        self.remember(now, None);
    }

    fn remember(&mut self, now: Instant, latency: Option<Duration>) {
        if self.answers.len() == CAPACITY {
            self.answers.pop_front();
        }
        self.answers.push_back((now, latency));
    }

    /// The probability that the next answer arrives within `latency`: the share of recent answers
    /// that did, with one success and one failure added (Laplace's rule of succession).
    pub fn chance_within(&self, latency: Duration, now: Instant) -> f64 {
        let mut answers = 2_u32;
        let mut in_time = 1_u32;
        for &(at, took) in &self.answers {
            if now.since(at) <= self.window {
                answers += 1;
                in_time += u32::from(took.is_some_and(|took| took <= latency));
            }
        }
        f64::from(in_time) / f64::from(answers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn answers_older_than_the_window_are_forgotten() {
        let mut latencies = Latencies::new(10 * SECOND);
        let start = Instant::from_millis(1);
        latencies.lost(start);
        assert!(latencies.chance_within(SECOND, start) < 0.4);
        let later = start + 11 * SECOND;
        assert!((latencies.chance_within(SECOND, later) - 0.5).abs() < 1e-9);
    }

    #[test]
    fn only_the_last_answers_are_remembered() {
        let mut latencies = Latencies::new(Duration::MAX);
        for _ in 0..1_000 {
            latencies.lost(Instant::ORIGIN);
        }
        for _ in 0..CAPACITY {
            latencies.answered(Instant::ORIGIN, SECOND);
        }
        assert_eq!(latencies.answers.len(), CAPACITY);
        assert!(latencies.chance_within(SECOND, Instant::ORIGIN) > 0.99);
    }
}
