//! How long to wait between retries.

use core::time::Duration;

use quorate_clocks::SplitMix64;
use quorate_clocks::internal::nanos;

/// Capped exponential backoff with full jitter.
///
/// When a node restarts, all its peers dial it. If they wait equally long between retries, they
/// collide each time. So the delay before retry `n` is random, evenly between zero and
/// `min(cap, base * 2^n)` (Brooker, "Exponential Backoff And Jitter", AWS Architecture Blog, 2015:
/// "full jitter").
///
/// This type never sleeps. It returns the delays, and the same seed gives the same ones.
///
/// ```
/// use core::time::Duration;
/// use quorate_transport::Backoff;
///
/// let mut backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1), 42);
/// assert!(backoff.next_delay() < Duration::from_millis(10));
/// assert!(backoff.next_delay() < Duration::from_millis(20));
/// for _ in 0..100 {
///     assert!(backoff.next_delay() < Duration::from_secs(1));
/// }
///
/// // The connection works: start again with short delays.
/// backoff.reset();
/// assert!(backoff.next_delay() < Duration::from_millis(10));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Backoff {
    base: Duration,
    cap: Duration,
    attempts: u32,
    random: SplitMix64,
}

impl Backoff {
    /// The first delay is at most `base`, and every delay is at most `cap`.
    ///
    /// Nodes that may fail together need different seeds: mix the node's id into it. A node may
    /// use the same seed after a restart, which only repeats its delays.
    pub const fn new(base: Duration, cap: Duration, seed: u64) -> Self {
        Self {
            base,
            cap,
            attempts: 0,
            random: SplitMix64::new(seed),
        }
    }

    /// Returns the delay before the next retry. Call it once for each failure.
    pub fn next_delay(&mut self) -> Duration {
        let ceiling = self.ceiling();
        self.attempts = self.attempts.saturating_add(1);
        Duration::from_nanos(self.random.below(nanos(ceiling)))
    }

    /// The upper bound of the next delay.
    pub fn ceiling(&self) -> Duration {
        let factor = 1_u32.checked_shl(self.attempts).unwrap_or(u32::MAX);
        self.base.saturating_mul(factor).min(self.cap)
    }

    /// The number of delays since the last [`reset`](Self::reset).
    pub const fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Makes the next delay short again. Call it after a success. The random sequence continues, so
    /// that a peer which always fails at the same point does not see the same delays.
    pub const fn reset(&mut self) {
        self.attempts = 0;
    }
}

#[cfg(test)]
mod tests {
    use std::vec::Vec;

    use super::*;

    #[test]
    fn the_same_seed_waits_the_same_and_another_seed_does_not() {
        let draw = |seed| {
            let mut backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(5), seed);
            (0..20).map(|_| backoff.next_delay()).collect::<Vec<_>>()
        };
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
    }

    #[test]
    fn the_jitter_is_full_and_the_ceiling_doubles_up_to_the_cap() {
        let base = Duration::from_millis(8);
        let cap = Duration::from_millis(100);
        let mut ceilings = Vec::new();
        let mut backoff = Backoff::new(base, cap, 9);
        for _ in 0..6 {
            ceilings.push(backoff.ceiling().as_millis());
            backoff.next_delay();
        }
        assert_eq!(ceilings, [8, 16, 32, 64, 100, 100]);

        // Evenly from zero: a quarter of the waits is in each quarter of the range.
        let mut quarters = [0_u32; 4];
        for _ in 0..4_000 {
            let wait = backoff.next_delay();
            quarters[(wait.as_nanos() * 4 / cap.as_nanos()) as usize] += 1;
        }
        assert!(
            quarters.iter().all(|count| (850..1_150).contains(count)),
            "{quarters:?}"
        );
    }

    #[test]
    fn no_setting_overflows() {
        let mut backoff = Backoff::new(Duration::MAX, Duration::MAX, 0);
        for _ in 0..100 {
            backoff.next_delay();
        }
        backoff.attempts = u32::MAX;
        backoff.next_delay();
        assert_eq!(
            Backoff::new(Duration::ZERO, Duration::ZERO, 0).next_delay(),
            Duration::ZERO
        );
    }
}
