//! Clocks that know how wrong they can be, and return intervals that contain the true time.
//!
//! [`IntervalClock`] returns the current [`TimeInterval`], and [`CommitWait`] waits until a
//! timestamp is certainly past.

// First, because rustdoc lists the methods of `TimeInterval` in the order of the modules.
mod time_interval;

mod agreement;
mod clock;
mod commit_wait;
mod drift;

pub use clock::{ClockStatus, Disagreement, IntervalClock, NotSynchronised};
pub use commit_wait::{CommitProgress, CommitWait};
pub use drift::DriftRate;
pub use time_interval::{InvertedInterval, TimeInterval};
