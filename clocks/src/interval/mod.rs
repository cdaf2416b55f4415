//! Clocks that know how wrong they can be, and return intervals that contain the true time.
//!
//! [`IntervalClock`] returns the current [`TimeInterval`], and [`CommitWait`] waits until a
//! timestamp is certainly past.

mod agreement;
mod clock;
mod commit_wait;
mod drift;
mod time_interval;

pub use clock::{ClockStatus, Disagreement, IntervalClock, NotSynchronised};
pub use commit_wait::{CommitProgress, CommitWait};
pub use drift::DriftRate;
pub use time_interval::{InvertedInterval, TimeInterval};
