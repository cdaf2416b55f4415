//! Consistency levels of single reads.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use core::time::Duration;

use thiserror::Error;

use crate::choose::{ConsistencyModel, Models};

/// How fresh a read must be. The client requests a level with each read, and the answer tells which
/// level it got.
///
/// Each level in this list is cheaper than the previous one, and works in more failures. During a
/// partition, a store must either refuse reads or answer with less (CAP). Without a partition, it
/// still trades latency for consistency (PACELC). The level makes both choices for each read.
///
/// | Level | A read shows | Cost without failures | Without a majority |
/// |---|---|---|---|
/// | `linearizable` | every write that was acknowledged before the read began | a round of messages to a majority | refuses (PC/EC) |
/// | `lease` | the same, **if** clocks run at nearly the same rate | a round for the first read after a quiet time, then none | serves until the lease ends, then refuses (PC/EL) |
/// | `session` | everything that this session wrote or saw | a token in each request; replicas that are behind wait or redirect | serves if the replica has everything that the session saw, else refuses |
/// | `bounded-<ms>` | every write that was acknowledged longer ago than the bound | frequent messages from the leader | serves until the bound has passed since the last contact, then refuses |
/// | `eventual` | some earlier state of the store | none | serves (PA/EL) |
///
/// `session` and `bounded` do not imply each other: a session read can miss other clients' writes
/// for any time, and a bounded read can show an older state than the client's previous read.
///
/// ```
/// use core::time::Duration;
/// use quorate_session::Level;
///
/// let level: Level = "bounded-250".parse()?;
/// assert_eq!(level, Level::Bounded(Duration::from_millis(250)));
/// assert_eq!(Level::Session.to_string(), "session");
/// // A stronger level satisfies a request for a weaker one.
/// assert!(Level::Linearizable.satisfies(level));
/// assert!(!Level::Session.satisfies(level));
/// # Ok::<(), quorate_session::LevelParseError>(())
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Level {
    /// The read takes effect at one moment between its call and its answer (Herlihy and Wing,
    /// 1990). This is the default.
    #[default]
    Linearizable,
    /// Linearizable as long as the clocks of leader and followers drift apart by less than the
    /// configured bound. If a clock exceeds the bound, reads can be stale, and nobody notices.
    Lease,
    /// Read your writes and monotonic reads (Terry et al., 1994), for clients that send a
    /// [`Token`](crate::session::Token).
    Session,
    /// The read misses at most the writes of this last period. The text form has whole
    /// milliseconds: fractions are cut, so that it never allows more.
    Bounded(Duration),
    /// The current state of whichever replica answers. Successive reads can go back in time.
    Eventual,
}

impl Level {
    /// Whether a read that was served at this level satisfies a request for `asked`.
    ///
    /// `Lease` does not satisfy `Linearizable`, because it depends on clocks. It satisfies all
    /// other levels. This is a partial order.
    pub fn satisfies(self, asked: Self) -> bool {
        match (self, asked) {
            (Self::Linearizable, _) | (_, Self::Eventual) => true,
            (_, Self::Linearizable) => false,
            (Self::Lease, _) => true,
            (Self::Session, Self::Session) => true,
            (Self::Bounded(served), Self::Bounded(asked)) => served <= asked,
            _ => false,
        }
    }

    /// Whether a linearizability check should include reads at this level: `Linearizable` and
    /// `Lease`.
    pub const fn is_linearizable(self) -> bool {
        matches!(self, Self::Linearizable | Self::Lease)
    }

    /// The [consistency models](ConsistencyModel) that a read at this level provides.
    ///
    /// ```
    /// use quorate_session::{Level, choose::ConsistencyModel};
    ///
    /// assert!(Level::Session.models().contains(ConsistencyModel::ReadYourWrites));
    /// assert!(!Level::Session.models().contains(ConsistencyModel::BoundedStaleness));
    /// ```
    pub const fn models(self) -> Models {
        match self {
            Self::Linearizable | Self::Lease => Models::of(&[ConsistencyModel::Linearizable]),
            Self::Session => Models::of(&[
                ConsistencyModel::ReadYourWrites,
                ConsistencyModel::MonotonicReads,
            ]),
            Self::Bounded(_) => Models::of(&[ConsistencyModel::BoundedStaleness]),
            Self::Eventual => Models::of(&[ConsistencyModel::Eventual]),
        }
    }
}

impl fmt::Display for Level {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Linearizable => f.write_str("linearizable"),
            Self::Lease => f.write_str("lease"),
            Self::Session => f.write_str("session"),
            Self::Bounded(bound) => {
                let millis = u64::try_from(bound.as_millis()).unwrap_or(u64::MAX);
                write!(f, "bounded-{millis}")
            }
            Self::Eventual => f.write_str("eventual"),
        }
    }
}

impl FromStr for Level {
    type Err = LevelParseError;

    /// Parses exactly what `Display` writes, in lower case.
    fn from_str(text: &str) -> Result<Self, LevelParseError> {
        match text {
            "linearizable" => return Ok(Self::Linearizable),
            "lease" => return Ok(Self::Lease),
            "session" => return Ok(Self::Session),
            "eventual" => return Ok(Self::Eventual),
            _ => {}
        }
        let Some(digits) = text.strip_prefix("bounded-") else {
            return Err(LevelParseError::Unknown {
                found: excerpt(text),
            });
        };
        // `u64::from_str` would also accept a sign.
        let malformed = || LevelParseError::Bound {
            found: excerpt(digits),
        };
        if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(malformed());
        }
        let millis: u64 = digits.parse().map_err(|_| malformed())?;
        Ok(Self::Bounded(Duration::from_millis(millis)))
    }
}

const ADVICE: &str =
    "Use linearizable, lease, session, bounded-<milliseconds> (such as bounded-500) or eventual";

/// Why a text is not a [`Level`].
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
pub enum LevelParseError {
    /// The text is not the name of a level.
    #[error("{found:?} is not a consistency level. {ADVICE}")]
    Unknown {
        /// The text, cut to its first characters.
        found: String,
    },
    /// The text after `bounded-` is not a number of milliseconds below 2^64.
    #[error("the bound {found:?} is not a number of milliseconds below 2^64. {ADVICE}")]
    Bound {
        /// The text after `bounded-`, cut to its first characters.
        found: String,
    },
}

/// The beginning of a text, short enough for an error message.
pub(crate) fn excerpt(text: &str) -> String {
    text.chars().take(40).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::string::ToString;

    const MILLIS: fn(u64) -> Level = |millis| Level::Bounded(Duration::from_millis(millis));

    fn levels() -> [Level; 7] {
        [
            Level::Linearizable,
            Level::Lease,
            Level::Session,
            MILLIS(0),
            MILLIS(500),
            MILLIS(u64::MAX),
            Level::Eventual,
        ]
    }

    #[test]
    fn every_level_parses_its_own_text() {
        for level in levels() {
            assert_eq!(level.to_string().parse(), Ok(level));
        }
    }

    #[test]
    fn errors_list_the_valid_levels() {
        for text in [
            "",
            "Linearizable",
            " session",
            "strong",
            "bounded",
            "bounded-",
            "bounded-+5",
            "bounded--5",
            "bounded-1.5",
            "bounded-18446744073709551616",
        ] {
            let message = text.parse::<Level>().unwrap_err().to_string();
            for form in ["linearizable", "lease", "session", "bounded-<", "eventual"] {
                assert!(message.contains(form), "{text:?}: {message}");
            }
        }
        let long = "x".repeat(10_000).parse::<Level>().unwrap_err();
        assert!(long.to_string().len() < 250);
    }

    #[test]
    fn satisfies_is_a_partial_order() {
        for a in levels() {
            assert!(a.satisfies(a));
            assert!(a.satisfies(Level::Eventual) && Level::Linearizable.satisfies(a));
            for b in levels() {
                assert!(a == b || !(a.satisfies(b) && b.satisfies(a)), "{a} and {b}");
                for c in levels() {
                    assert!(!(a.satisfies(b) && b.satisfies(c)) || a.satisfies(c));
                }
            }
        }
        assert!(!Level::Session.satisfies(MILLIS(500)));
        assert!(!MILLIS(500).satisfies(Level::Session));
    }
}
