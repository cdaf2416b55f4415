//! What to do when the counter of a millisecond is used up.

/// What a hybrid clock does when the counter of its millisecond is used up.
///
/// The counter has 65,536 values by default. They are used up by more stamps than that in one
/// millisecond, or after the wall clock was set back, because the clock then stays in one
/// millisecond until the wall clock catches up. The counter never wraps around: the next stamp must
/// use a later millisecond or wait for it.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{HybridClock, HybridStamp, Overflow, WallTime};
///
/// let drift = Duration::from_millis(500);
/// let wall = WallTime::from_millis(1_000);
/// let full = |millis| HybridStamp::new(millis, HybridStamp::MAX_COUNTER).expect("it fits");
/// let clock = |millis, overflow| HybridClock::resume(full(millis), drift).with_overflow(overflow);
///
/// assert!(clock(1_000, Overflow::Wait).now(wall).is_err());
/// assert!(clock(1_000, Overflow::CarryWithinDrift).now(wall).is_ok());
/// assert!(clock(1_500, Overflow::CarryWithinDrift).now(wall).is_err());
/// assert!(clock(1_500, Overflow::CarryAlways).now(wall).is_ok());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Overflow {
    /// Refuse until the wall clock shows the next millisecond. Stamps are then never ahead of the
    /// largest wall time that the clock was told or received.
    Wait,
    /// Borrow later milliseconds while they are at most `max_drift` ahead of the wall clock, which
    /// is what other nodes accept. Then refuse. If the wall clock was set back by more than
    /// `max_drift`, only the rest of the current millisecond's counter is left until the wall clock
    /// catches up.
    #[default]
    CarryWithinDrift,
    /// Borrow later milliseconds without a limit, so the clock never refuses, even if the wall
    /// clock was set back by an hour. Other nodes refuse stamps that are too far ahead, so watch
    /// the clock's `lead`. It shrinks as long as fewer stamps are issued per millisecond than the
    /// counter has values.
    CarryAlways,
}
