//! When to renew, and how long to wait for an answer.

use core::time::Duration;

use quorate_clocks::internal::nanos;
use quorate_clocks::{Instant, SplitMix64};

use super::{HolderConfig, SafeUntil};

/// When to renew a lease: after `renew_percent` of its safe time, or up to a quarter of that
/// earlier.
pub(super) fn renew_at(config: &HolderConfig, safe: SafeUntil, random: &mut SplitMix64) -> Instant {
    let whole = safe.deadline().since(safe.sent_at());
    // Dividing first avoids an overflow, and costs less than a microsecond.
    let latest = (whole / 100).saturating_mul(u32::from(config.renew_percent));
    safe.sent_at() + latest.saturating_sub(up_to(random, latest / 4))
}

/// How long to wait for an answer after `failures` attempts without one. `left` is the time that is
/// left of the lease.
///
/// The time doubles with each failure, and half of it is random, so that a lock service that comes
/// back is not overloaded (equal jitter: M. Brooker, "Exponential Backoff And Jitter", 2015). A
/// holder waits for at most half of the time that is left, so that there is another attempt.
pub(super) fn wait(
    config: &HolderConfig,
    failures: u32,
    left: Option<Duration>,
    random: &mut SplitMix64,
) -> Duration {
    let factor = 1_u32.checked_shl(failures).unwrap_or(u32::MAX);
    let doubled = config.min_pause.saturating_mul(factor);
    let half = doubled.min(config.max_pause) / 2;
    let drawn = half + up_to(random, half);
    let within = left.map_or(drawn, |left| drawn.min(left / 2));
    within.max(config.min_pause)
}

/// A random duration from zero to `max`.
pub(super) fn up_to(random: &mut SplitMix64, max: Duration) -> Duration {
    Duration::from_nanos(random.below(nanos(max).saturating_add(1)))
}
