//! How old a replica's state is.

use core::fmt;
use core::time::Duration;

use quorate_clocks::TimeInterval;

use super::Position;

/// An answer when not everything is known.
///
/// ```
/// use quorate_session::session::Certainty;
///
/// // `is_yes` is false for Unknown, so that a forgotten case does not serve stale data.
/// assert!(Certainty::Yes.is_yes() && !Certainty::Unknown.is_yes());
/// assert_eq!(Certainty::Unknown.to_string(), "unknown");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Certainty {
    Yes,
    No,
    Unknown,
}

impl Certainty {
    /// Whether this is [`Yes`](Self::Yes).
    pub const fn is_yes(self) -> bool {
        matches!(self, Self::Yes)
    }
}

impl fmt::Display for Certainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Yes => "yes",
            Self::No => "no",
            Self::Unknown => "unknown",
        })
    }
}

/// The newest known version of a shard, for bounded staleness in versions.
///
/// ```
/// use quorate_session::session::{Certainty, Newest, Position};
///
/// // Some replica has applied index 100. There may be newer entries.
/// let newest = Newest::AtLeast(100.into());
/// assert_eq!(newest.is_within(5, 94), Certainty::No);
/// assert_eq!(newest.is_within(5, 95), Certainty::Unknown);
/// // The leader has confirmed its leadership, and index 100 is the last committed one.
/// let newest = Newest::Exactly(100.into());
/// assert_eq!(newest.is_within(5, 95), Certainty::Yes);
/// assert_eq!(newest.is_within(5, Position::new(1, 95)), Certainty::Unknown);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Newest {
    /// Nothing newer existed when this was determined.
    Exactly(Position),
    /// There may be newer versions.
    AtLeast(Position),
}

impl Newest {
    /// Whether a replica that has applied the log up to `have` misses at most `versions` versions.
    /// Unknown if the epochs differ.
    pub fn is_within(self, versions: u64, have: impl Into<Position>) -> Certainty {
        let have: Position = have.into();
        let (Self::Exactly(newest) | Self::AtLeast(newest)) = self;
        if newest.epoch != have.epoch {
            return Certainty::Unknown;
        }
        match self {
            _ if newest.index.saturating_sub(have.index) > versions => Certainty::No,
            Self::Exactly(_) => Certainty::Yes,
            Self::AtLeast(_) => Certainty::Unknown,
        }
    }
}

/// What a replica knows about the age of its state, for bounded staleness in time.
///
/// A state is at most D old if it has every write that was acknowledged more than D ago. The
/// replica can know two things, each with the uncertainty of some clock:
///
/// - **Complete until** a time: a leader or a majority reads its clock, and *then* determines how
///   far the log is acknowledged. When the replica has applied that much, it has everything that
///   was acknowledged at that time. CockroachDB calls this a closed timestamp.
/// - **Missing** a write that was acknowledged at some time.
///
/// Get the intervals from an [`IntervalClock`](quorate_clocks::IntervalClock).
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{TimeInterval, WallTime};
/// use quorate_session::session::{Age, Certainty};
///
/// let at = |millis| {
///     TimeInterval::around(WallTime::from_millis(millis), Duration::from_millis(5))
/// };
/// let replica = Age::unknown().complete_until(at(1_000));
/// let within = |millis, now| replica.is_within(Duration::from_millis(millis), at(now));
/// // Both clocks may be wrong by 5 ms.
/// assert_eq!(within(200, 1_190), Certainty::Yes);
/// assert_eq!(within(200, 1_191), Certainty::Unknown);
///
/// // The replica has heard of a write that it has not received.
/// let replica = replica.missing(at(1_050));
/// let within = |millis, now| replica.is_within(Duration::from_millis(millis), at(now));
/// assert_eq!(within(200, 1_260), Certainty::Unknown);
/// assert_eq!(within(200, 1_261), Certainty::No);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub struct Age {
    complete_until: Option<TimeInterval>,
    missing: Option<TimeInterval>,
}

impl Age {
    /// An age of which nothing is known.
    pub const fn unknown() -> Self {
        Self {
            complete_until: None,
            missing: None,
        }
    }

    /// Adds that the state has every write that was acknowledged before some moment in this
    /// interval.
    #[must_use]
    pub const fn complete_until(mut self, moment: TimeInterval) -> Self {
        self.complete_until = Some(moment);
        self
    }

    /// Adds that the state misses a write that was acknowledged in this interval. Pass the earliest
    /// missing write.
    #[must_use]
    pub const fn missing(mut self, acknowledged: TimeInterval) -> Self {
        self.missing = Some(acknowledged);
        self
    }

    /// Whether the state has every write that was acknowledged more than `age` ago.
    pub fn is_within(self, age: Duration, now: TimeInterval) -> Certainty {
        // The highest possible age must be within the limit for a yes, and the lowest above the
        // limit for a no.
        let oldest = self
            .complete_until
            .map(|complete| now.latest().since(complete.earliest()));
        let youngest = self
            .missing
            .map(|missing| now.earliest().since(missing.latest()));
        if oldest.is_some_and(|oldest| oldest <= age) {
            Certainty::Yes
        } else if youngest.is_some_and(|youngest| youngest > age) {
            Certainty::No
        } else {
            Certainty::Unknown
        }
    }
}
