//! The configuration of a time synchroniser.

use alloc::vec::Vec;
use core::time::Duration;

use crate::{DriftRate, NodeId};

/// The sources and assumptions of a [`TimeSynchroniser`](crate::TimeSynchroniser).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{DriftRate, NodeId, TimeSyncConfig, random_seed};
///
/// let drift = DriftRate::from_ppm(200).expect("less than 100 %");
/// let config = TimeSyncConfig::new([1, 2, 3].map(NodeId), drift, random_seed())?
///     .with_period(Duration::from_secs(16))
///     .with_faulty(1)?;
/// assert_eq!(config.faulty(), 1);
/// assert!(config.with_faulty(2).is_err(), "two wrong sources could outvote the third");
/// # Ok::<(), quorate_clocks::TimeSyncConfigError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct TimeSyncConfig {
    pub(super) sources: Vec<NodeId>,
    pub(super) drift: DriftRate,
    pub(super) seed: u64,
    pub(super) period: Duration,
    pub(super) faulty: usize,
    pub(super) forget_after: Duration,
    pub(super) step_after: Option<u32>,
    pub(super) max_error: Duration,
}

impl TimeSyncConfig {
    /// The maximum number of sources.
    pub const MAX_SOURCES: usize = 64;

    /// Creates a configuration with these defaults: ask all sources every 8 seconds, assume that
    /// fewer than half of them are wrong, and forget a source's answers after 10 minutes of
    /// silence.
    ///
    /// `drift` limits how wrong the speed of any clock is, here and at the sources.
    ///
    /// **Use a new `seed` at each start**, such as `random_seed()`. The nonce of a request depends
    /// on the seed and on `now`. If both repeat after a restart, a delayed answer to the earlier
    /// process counts as new, and the interval can miss the true time.
    ///
    /// # Errors
    ///
    /// If there are no sources, more than [`MAX_SOURCES`](Self::MAX_SOURCES), or duplicates.
    pub fn new(
        sources: impl IntoIterator<Item = NodeId>,
        drift: DriftRate,
        seed: u64,
    ) -> Result<Self, TimeSyncConfigError> {
        let limit = Self::MAX_SOURCES;
        let mut list: Vec<NodeId> = Vec::new();
        for source in sources {
            if list.contains(&source) {
                return Err(TimeSyncConfigError::Twice { source });
            }
            if list.len() >= limit {
                return Err(TimeSyncConfigError::TooMany { limit });
            }
            list.push(source);
        }
        if list.is_empty() {
            return Err(TimeSyncConfigError::NoSource);
        }
        Ok(Self {
            faulty: (list.len() - 1) / 2,
            sources: list,
            drift,
            seed,
            period: Duration::from_secs(8),
            forget_after: Duration::from_secs(600),
            step_after: None,
            max_error: Duration::MAX,
        })
    }

    /// Sets the time between two requests to a source. Default: 8 seconds. At least a millisecond.
    ///
    /// Choose more than the round-trip time: each request replaces the one before, whose answer is
    /// then ignored.
    #[must_use]
    pub fn with_period(mut self, period: Duration) -> Self {
        self.period = period.max(Duration::from_millis(1));
        self
    }

    /// Sets how many sources may be wrong. Default: the largest number below half.
    ///
    /// A smaller number gives a narrower interval, but the interval is wrong if more sources are.
    ///
    /// # Errors
    ///
    /// If `faulty` is half of the sources or more, because these could outvote the others.
    pub fn with_faulty(mut self, faulty: usize) -> Result<Self, TimeSyncConfigError> {
        let sources = self.sources.len();
        if faulty > (sources - 1) / 2 {
            return Err(TimeSyncConfigError::TooManyFaulty { faulty, sources });
        }
        self.faulty = faulty;
        Ok(self)
    }

    /// Sets after how much silence a source's answers are forgotten. Default: 10 minutes. Use
    /// several [periods](Self::with_period), because answers can be lost.
    #[must_use]
    pub const fn with_forget_after(mut self, after: Duration) -> Self {
        self.forget_after = after;
        self
    }

    /// Lets the clock jump to the sources' time after they contradict it in `rounds` consecutive
    /// rounds. By default it never jumps, and only reports the disagreement.
    #[must_use]
    pub const fn with_step_after(mut self, rounds: u32) -> Self {
        self.step_after = Some(rounds);
        self
    }

    /// Sets the maximum error. Beyond it, the synchroniser returns no time. Default: unlimited.
    #[must_use]
    pub const fn with_max_error(mut self, max_error: Duration) -> Self {
        self.max_error = max_error;
        self
    }

    /// The sources that are asked.
    pub fn sources(&self) -> &[NodeId] {
        &self.sources
    }

    /// How many sources may be wrong.
    pub const fn faulty(&self) -> usize {
        self.faulty
    }
}

/// A [`TimeSyncConfig`] is invalid.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum TimeSyncConfigError {
    #[error("no time source is configured: name at least one")]
    NoSource,
    #[error("too many time sources: the limit is {limit}")]
    TooMany { limit: usize },
    /// A source is listed twice, and would have two votes.
    #[error("time source {source} is listed twice: list it once")]
    Twice { r#source: NodeId },
    /// The wrong sources could outvote the others.
    #[error(
        "{faulty} wrong sources could outvote the others: with {sources} sources, allow fewer \
         than half"
    )]
    TooManyFaulty { faulty: usize, sources: usize },
}
