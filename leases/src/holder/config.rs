//! The configuration of a lease holder.

use core::time::Duration;

use thiserror::Error;

use super::Drift;

/// How a [`LeaseHolder`](crate::LeaseHolder) acquires and keeps its lease.
///
/// [`new`](Self::new) takes the time to live, and sets defaults for everything else.
///
/// # How to choose the time to live
///
/// When a holder dies, everybody waits for this time. When a holder is cut off or paused, it keeps
/// the lease for this time. The holder can use the [`safe_time`](Self::safe_time), which is 77 % of
/// it by default.
///
/// The holder renews after a third of the safe time. The other two thirds must cover the longest
/// interruption that a holder should survive: a change of leader in the lock service, a pause of
/// the holder (garbage collection, a full disk or a live migration, often a second), or three lost
/// messages in a row. As a rule:
///
/// | where | time to live |
/// |---|---|
/// | one data centre, pauses below a second | 5 to 10 s |
/// | several data centres, or virtual machines that are moved | 15 to 30 s |
/// | a holder that keeps the lease for hours while nobody waits for it | a minute |
///
/// ```
/// use core::time::Duration;
/// use quorate_leases::{Drift, HolderConfig};
///
/// let config = HolderConfig {
///     drift: Drift::QUARTZ,
///     margin: Duration::from_millis(200),
///     ..HolderConfig::new(Duration::from_secs(10))
/// };
/// assert_eq!(config.safe_time(), Duration::from_nanos(9_798_000_199));
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
pub struct HolderConfig {
    /// The time to live of the lease.
    pub ttl: Duration,
    /// How wrong the speed of the clocks of the holder and of the lock service can be.
    /// Default: [`Drift::DEFAULT`], which is 10 %.
    pub drift: Drift,
    /// The longest time between a check and the write at the resource. Default: `ttl / 20`. For
    /// longer operations, see [`SafeUntil::guarded`](crate::SafeUntil::guarded).
    pub margin: Duration,
    /// When to renew the lease, in percent of the safe time: 1 to 89. Default: 33, like etcd.
    ///
    /// A larger value means fewer renewals, and less time for the lock service to come back after a
    /// failure. The actual moment is up to a quarter earlier, at random, so that holders do not all
    /// renew at the same time.
    pub renew_percent: u8,
    /// The shortest time between two requests, and the first time to wait for an answer.
    /// Default: `ttl / 100`.
    pub min_pause: Duration,
    /// The longest time between two attempts. Default: `ttl / 2`. The time doubles with each
    /// attempt without an answer. A holder of a lease never waits for more than half of the time
    /// that is left.
    pub max_pause: Duration,
    /// How far the clock may go back, and how far the two clocks of
    /// [`handle_clocks`](crate::LeaseHolder::handle_clocks) may disagree beyond their drift, before
    /// the lease is given up. Default: `ttl / 50`. Smaller differences shorten the lease.
    ///
    /// If you use two clocks, it must not be zero: they are never read at exactly the same moment.
    pub clock_tolerance: Duration,
    /// Gives the lease up if there was no [`Progress`](crate::Progress) for this time.
    /// Default: `None`, which disables the check.
    ///
    /// The holder then releases the lease when the work has stopped, and does nothing more until
    /// [`acquire`](crate::LeaseHolder::acquire) is called again.
    pub progress_within: Option<Duration>,
}

impl HolderConfig {
    /// A lease of `ttl`, with the defaults of all other fields.
    pub fn new(ttl: Duration) -> Self {
        Self {
            ttl,
            drift: Drift::DEFAULT,
            margin: ttl / 20,
            renew_percent: 33,
            min_pause: ttl / 100,
            max_pause: ttl / 2,
            clock_tolerance: ttl / 50,
            progress_within: None,
        }
    }

    /// How long a holder may act after it has sent a successful request:
    /// `ttl * (1 - drift) / (1 + drift) - margin`.
    pub fn safe_time(&self) -> Duration {
        self.drift.at_least(self.ttl).saturating_sub(self.margin)
    }

    pub(crate) fn check(&self) -> Result<(), HolderConfigError> {
        if !(1..90).contains(&self.renew_percent) {
            let percent = self.renew_percent;
            return Err(HolderConfigError::RenewPercent { percent });
        }
        let min = self.min_pause;
        let max = self.max_pause;
        if min.is_zero() || min > max {
            return Err(HolderConfigError::Pauses { min, max });
        }
        let safe = self.safe_time();
        let least = min.saturating_mul(4);
        if safe < least {
            let ttl = self.ttl;
            return Err(HolderConfigError::SafeTime { ttl, safe, least });
        }
        match self.progress_within {
            Some(within) if within < min => Err(HolderConfigError::Progress { within, min }),
            _ => Ok(()),
        }
    }
}

/// Why a [`HolderConfig`] is invalid.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::Incarnation;
/// use quorate_leases::{HolderConfig, LeaseHolder};
///
/// // The margin is as long as the lease.
/// let half = Duration::from_millis(500);
/// let config = HolderConfig { margin: half, ..HolderConfig::new(half) };
/// let refused = LeaseHolder::new(config, Incarnation(1), 7).unwrap_err();
/// assert_eq!(
///     refused.to_string(),
///     "a lease of 500ms leaves 0ns to act, but needs 20ms, four times `min_pause`. Raise `ttl`, or lower `margin` \
///      or `min_pause`",
/// );
/// ```
#[derive(Clone, Debug, Eq, PartialEq, Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum HolderConfigError {
    /// Drift and margin leave too little of the time to live.
    #[error(
        "a lease of {ttl:?} leaves {safe:?} to act, but needs {least:?}, four times `min_pause`. \
         Raise `ttl`, or lower `margin` or `min_pause`"
    )]
    SafeTime {
        ttl: Duration,
        /// [`HolderConfig::safe_time`].
        safe: Duration,
        /// Four times `min_pause`.
        least: Duration,
    },
    #[error("`renew_percent` is {percent}: use 1 to 89")]
    RenewPercent { percent: u8 },
    /// `min_pause` is zero, or longer than `max_pause`.
    #[error(
        "`min_pause` is {min:?} and `max_pause` is {max:?}: use more than zero, and no more than \
         `max_pause`"
    )]
    Pauses { min: Duration, max: Duration },
    /// `progress_within` is shorter than `min_pause`.
    #[error("`progress_within` is {within:?}: use at least `min_pause`, {min:?}")]
    Progress { within: Duration, min: Duration },
}
