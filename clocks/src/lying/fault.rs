//! The faults of simulated clocks.

use core::fmt;
use core::time::Duration;

/// A fault of a [`LyingClock`](crate::LyingClock). It lasts until the next fault of the same kind.
///
/// Real machines have all of these:
///
/// | Fault | Cause |
/// |---|---|
/// | `Drift` | a cold, hot or old crystal: 20 to 50 parts per million, in bad cases 200 |
/// | `WallForward`, `WallBack` | an operator, NTP after a long outage, a leap second |
/// | `Freeze(Both)`, then `Resume(Both)` | a paused virtual machine whose clocks do not notice |
/// | `Freeze(Both)`, then `Resume(Monotonic)` and `CatchUp(Wall)` | a laptop that slept, with a monotonic clock that does not count sleep |
/// | `Freeze(Both)`, then `CatchUp(Both)` | the same with a clock that counts sleep, such as [`SystemClock`](crate#features) |
/// | `Freeze(Wall)`, then `CatchUp(Wall)` | a smeared or repeated leap second, or a cached date |
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockFault, Hands};
///
/// let fault = ClockFault::WallBack(Duration::from_secs(3_600));
/// assert_eq!(fault.to_string(), "the wall clock is set back by 3600s");
/// assert_eq!(ClockFault::Freeze(Hands::Both).to_string(), "each clock stopped");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ClockFault {
    /// Both clocks run too fast, or too slow if `ppb` is negative.
    Drift {
        /// The error in parts per billion of true time. At -1,000,000,000 and below, the clocks
        /// stop.
        ppb: i32,
    },
    /// The wall clock is set forward.
    WallForward(Duration),
    /// The wall clock is set back, at most to 1970.
    WallBack(Duration),
    /// The clocks stop.
    Freeze(Hands),
    /// Stopped clocks continue from where they stopped, so they stay behind.
    Resume(Hands),
    /// Stopped clocks jump to what they would show if they had not stopped, and continue.
    CatchUp(Hands),
}

impl fmt::Display for ClockFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Drift { ppb } => write!(f, "both clocks run {ppb:+} ppb off"),
            Self::WallForward(by) => write!(f, "the wall clock is set forward by {by:?}"),
            Self::WallBack(by) => write!(f, "the wall clock is set back by {by:?}"),
            Self::Freeze(hands) => write!(f, "{hands} stopped"),
            Self::Resume(hands) => write!(f, "{hands} resumed from where it stood"),
            Self::CatchUp(hands) => write!(f, "{hands} resumed and caught up"),
        }
    }
}

/// One or both clocks of a machine.
///
/// ```
/// use quorate_clocks::Hands;
///
/// assert!(Hands::Both.wall() && !Hands::Monotonic.wall());
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub enum Hands {
    Monotonic,
    Wall,
    Both,
}

impl Hands {
    /// Whether this includes the monotonic clock.
    pub const fn monotonic(self) -> bool {
        matches!(self, Self::Monotonic | Self::Both)
    }

    /// Whether this includes the wall clock.
    pub const fn wall(self) -> bool {
        matches!(self, Self::Wall | Self::Both)
    }
}

impl fmt::Display for Hands {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Monotonic => "the monotonic clock",
            Self::Wall => "the wall clock",
            Self::Both => "each clock",
        })
    }
}
