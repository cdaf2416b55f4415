//! A date with a limit on its error.

use core::fmt;
use core::time::Duration;

use crate::{Causality, Relation, WallTime};

/// A date with its possible error: the true date is between `earliest` and `latest`.
///
/// Intervals that do not overlap are certainly in order. If they overlap, the order is unknown and
/// comparisons return `None`. There is no `<`.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{TimeInterval, WallTime};
///
/// let about = |millis| {
///     TimeInterval::around(WallTime::from_millis(millis), Duration::from_millis(5))
/// };
/// assert_eq!(about(100).definitely_before(about(120)), Some(true));
/// assert_eq!(about(120).definitely_before(about(100)), Some(false));
/// assert_eq!(about(100).definitely_before(about(104)), None); // they overlap
/// assert!(TimeInterval::new(WallTime::from_millis(2), WallTime::from_millis(1)).is_err());
/// ```
///
/// # Bytes
///
/// `earliest` and then `latest`, each as nanoseconds since 1970 in eight bytes, big-endian.
/// Decoding fails if the interval ends before it begins.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[cfg_attr(
    feature = "serde",
    serde(try_from = "(WallTime, WallTime)", into = "(WallTime, WallTime)")
)]
pub struct TimeInterval {
    earliest: WallTime,
    latest: WallTime,
}

/// # Creating and comparing
impl TimeInterval {
    /// All dates: the time is unknown.
    pub const ALWAYS: Self = Self {
        earliest: WallTime::UNIX_EPOCH,
        latest: WallTime::MAX,
    };

    /// Creates an interval that includes both dates.
    ///
    /// # Errors
    ///
    /// [`InvertedInterval`] if `latest` is before `earliest`.
    pub fn new(earliest: WallTime, latest: WallTime) -> Result<Self, InvertedInterval> {
        if latest < earliest {
            return Err(InvertedInterval { earliest, latest });
        }
        Ok(Self { earliest, latest })
    }

    /// The interval around a date that is off by at most `error`.
    pub fn around(date: WallTime, error: Duration) -> Self {
        Self {
            earliest: date.saturating_sub(error),
            latest: date.saturating_add(error),
        }
    }

    /// The first date of the interval.
    pub const fn earliest(self) -> WallTime {
        self.earliest
    }

    /// The last date of the interval.
    pub const fn latest(self) -> WallTime {
        self.latest
    }

    /// The time between the two ends: twice the error.
    pub const fn width(self) -> Duration {
        self.latest.since(self.earliest)
    }

    /// The date in the middle, rounded down, and its largest possible error.
    pub fn middle(self) -> (WallTime, Duration) {
        let middle = self.earliest.saturating_add(self.width() / 2);
        (middle, self.latest.since(middle))
    }

    /// Whether the date is in the interval.
    #[must_use]
    pub fn contains(self, date: WallTime) -> bool {
        self.earliest <= date && date <= self.latest
    }

    /// Whether this interval is certainly earlier (`Some(true)`) or later (`Some(false)`) than the
    /// other. `None` if they overlap, even in a single point.
    #[must_use]
    pub fn definitely_before(self, other: Self) -> Option<bool> {
        if self.latest < other.earliest {
            return Some(true);
        }
        (other.latest < self.earliest).then_some(false)
    }

    /// The dates that both intervals contain. `None` means that one of the intervals is wrong.
    #[must_use]
    pub fn intersect(self, other: Self) -> Option<Self> {
        let earliest = self.earliest.max(other.earliest);
        Self::new(earliest, self.latest.min(other.latest)).ok()
    }

    /// The smallest interval that contains this one and `date`.
    ///
    /// A hybrid clock can be ahead of the local wall clock after it received a stamp from a node
    /// that is ahead. To compare such a stamp with this interval, widen the interval up to the
    /// stamp (as YugabyteDB's `HybridClock::NowWithError` does).
    ///
    /// ```
    /// use core::time::Duration;
    /// use quorate_clocks::{HybridStamp, TimeInterval, WallTime};
    ///
    /// let now = TimeInterval::around(WallTime::from_millis(1_000), Duration::from_millis(3));
    /// let ahead = HybridStamp::new(1_010, 0).expect("it fits");
    /// let widened = now.covering(ahead.wall());
    /// assert_eq!(widened.earliest(), now.earliest());
    /// assert_eq!(widened.latest(), WallTime::from_millis(1_010));
    /// ```
    #[must_use]
    pub fn covering(self, date: WallTime) -> Self {
        Self {
            earliest: self.earliest.min(date),
            latest: self.latest.max(date),
        }
    }
}

/// # Sending and saving
impl TimeInterval {
    /// Encodes the interval. See [Bytes](Self#bytes).
    pub const fn to_bytes(self) -> [u8; 16] {
        let both = ((self.earliest.as_nanos() as u128) << 64) | self.latest.as_nanos() as u128;
        both.to_be_bytes()
    }

    /// Decodes an interval. See [Bytes](Self#bytes).
    ///
    /// # Errors
    ///
    /// [`InvertedInterval`] if it ends before it begins.
    pub fn from_bytes(bytes: [u8; 16]) -> Result<Self, InvertedInterval> {
        let both = u128::from_be_bytes(bytes);
        let earliest = (both >> 64) as u64;
        let latest = both as u64;
        Self::new(WallTime::from_nanos(earliest), WallTime::from_nanos(latest))
    }
}

/// Known if the intervals do not overlap. `None` even for two equal intervals.
impl Causality for TimeInterval {
    fn relate(&self, other: &Self) -> Option<Relation> {
        let is_before = self.definitely_before(*other)?;
        Some(if is_before {
            Relation::Before
        } else {
            Relation::After
        })
    }
}

impl fmt::Display for TimeInterval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.earliest, self.latest)
    }
}

impl TryFrom<(WallTime, WallTime)> for TimeInterval {
    type Error = InvertedInterval;

    fn try_from((earliest, latest): (WallTime, WallTime)) -> Result<Self, InvertedInterval> {
        Self::new(earliest, latest)
    }
}

impl From<TimeInterval> for (WallTime, WallTime) {
    fn from(interval: TimeInterval) -> Self {
        (interval.earliest, interval.latest)
    }
}

/// A time interval cannot end before it begins.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("a time interval that begins at {earliest} cannot end at {latest}")]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct InvertedInterval {
    pub earliest: WallTime,
    pub latest: WallTime,
}
