//! Errors of the hybrid clocks.

use core::time::Duration;

use super::PackedStamp;
use crate::{NodeId, WallTime};

/// A hybrid clock cannot issue a stamp. The clock is unchanged.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{HybridClock, HybridNowError, HybridStamp, WallTime};
///
/// // The counter of this millisecond is used up, and the limit allows no later millisecond.
/// let last = HybridStamp::new(1_000, HybridStamp::MAX_COUNTER).unwrap();
/// let mut clock = HybridClock::resume(last, Duration::ZERO);
/// let refused = clock.now(WallTime::from_millis(1_000)).unwrap_err();
/// let HybridNowError::Exhausted { ready_at, .. } = refused else { panic!("{refused}") };
/// assert_eq!(ready_at, WallTime::from_millis(1_001));
/// assert!(clock.now(ready_at).is_ok());
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum HybridNowError<const COUNTER_BITS: u32 = 16> {
    /// The counter is used up, and the next millisecond is further ahead of the wall clock than
    /// [`Overflow`](crate::Overflow) allows. Either too many stamps were issued at once, or the
    /// wall clock was set back.
    #[error(
        "no hybrid stamp is left after {last}: the next would be {} ms ahead of the wall clock, and the limit is {} ms; \
         retry when the wall clock shows {ready_at}", .lead.as_millis(), .limit.as_millis()
    )]
    Exhausted {
        /// The latest stamp of the clock.
        last: PackedStamp<COUNTER_BITS>,
        /// How far the next millisecond is ahead of the wall clock.
        lead: Duration,
        /// How far ahead it may be.
        limit: Duration,
        /// The wall time from which stamps are issued again; [`WallTime::MAX`] after the largest
        /// stamp of all.
        ready_at: WallTime,
    },
    /// The wall clock shows a date that does not fit a stamp with this counter size. Cannot happen
    /// with the default size.
    #[error(
        "the wall clock shows {wall}, but hybrid stamps with {COUNTER_BITS} counter bits end at \
         {limit}: check the wall clock, or use fewer counter bits"
    )]
    OutOfRange {
        /// The date that the wall clock shows.
        wall: WallTime,
        /// The last date that fits.
        limit: WallTime,
    },
    /// The next stamp is not below the durable bound. Only clocks with a durable bound, such as
    /// [`DurableHybridClock`](crate::DurableHybridClock), return this. Store the bound that
    /// `poll_write` returns, pass it to `handle_written`, and retry.
    #[error(
        "the next hybrid stamp is {needed}, but the durable bound is {bound}: store the bound \
         that poll_write returns, call handle_written, and retry"
    )]
    PersistFirst {
        /// The next stamp.
        needed: PackedStamp<COUNTER_BITS>,
        /// The durable bound. Every stamp must be below it.
        bound: PackedStamp<COUNTER_BITS>,
    },
}

/// A hybrid clock cannot receive a stamp. The clock is unchanged.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{HybridClock, HybridReceiveError, HybridStamp, NodeId, WallTime};
///
/// let mut clock = HybridClock::new(Duration::from_millis(500));
/// let from_the_future = HybridStamp::new(10_600, 0).unwrap();
/// let refused = clock.receive(NodeId(7), from_the_future, WallTime::from_millis(10_000));
/// assert_eq!(
///     refused,
///     Err(HybridReceiveError::Drift {
///         from: NodeId(7),
///         stamp: from_the_future,
///         ahead: Duration::from_millis(600),
///         limit: Duration::from_millis(500),
///     }),
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum HybridReceiveError<const COUNTER_BITS: u32 = 16> {
    /// The stamp is too far ahead of this node's wall clock, so one of the two clocks is wrong.
    ///
    /// Drop the message **before** storing any part of it. A stored stamp from the future would
    /// come back after every restart.
    #[error(
        "hybrid stamp {stamp} from {from} is {} ms ahead of the local wall clock, and the limit is {} ms: drop the \
         message, and check the clocks of both nodes", .ahead.as_millis(), .limit.as_millis()
    )]
    Drift {
        /// The sender.
        from: NodeId,
        /// The refused stamp.
        stamp: PackedStamp<COUNTER_BITS>,
        /// How far the stamp is ahead of this node's wall clock.
        ahead: Duration,
        /// How far ahead it may be.
        limit: Duration,
    },
    /// No stamp is left above the received one, like [`HybridNowError::Exhausted`].
    #[error(
        "no hybrid stamp is left after {last} for a message from {from}: the next would be {} ms ahead of the wall clock, \
         and the limit is {} ms; retry when the wall clock shows {ready_at}", .lead.as_millis(), .limit.as_millis()
    )]
    Exhausted {
        /// The sender.
        from: NodeId,
        /// The received stamp or the clock's latest one, whichever is larger.
        last: PackedStamp<COUNTER_BITS>,
        /// How far the next millisecond is ahead of the wall clock.
        lead: Duration,
        /// How far ahead it may be.
        limit: Duration,
        /// The wall time from which the stamp can be received; [`WallTime::MAX`] after the largest
        /// stamp of all.
        ready_at: WallTime,
    },
    /// Like [`HybridNowError::OutOfRange`].
    #[error(
        "cannot receive a message from {from}: {}",
        HybridNowError::<COUNTER_BITS>::OutOfRange { wall: *wall, limit: *limit }
    )]
    OutOfRange {
        /// The sender.
        from: NodeId,
        /// The date that the wall clock shows.
        wall: WallTime,
        /// The last date that fits.
        limit: WallTime,
    },
    /// Like [`HybridNowError::PersistFirst`]. Pass the message again once a new bound is stored.
    #[error(
        "cannot receive a message from {from} yet: {}",
        HybridNowError::PersistFirst { needed: *needed, bound: *bound }
    )]
    PersistFirst {
        /// The sender.
        from: NodeId,
        /// The stamp that the arrival would get.
        needed: PackedStamp<COUNTER_BITS>,
        /// The durable bound. Every stamp must be below it.
        bound: PackedStamp<COUNTER_BITS>,
    },
}

impl<const COUNTER_BITS: u32> HybridNowError<COUNTER_BITS> {
    /// The same error for a message from `from`.
    pub(super) const fn on_receipt(self, from: NodeId) -> HybridReceiveError<COUNTER_BITS> {
        match self {
            Self::Exhausted {
                last,
                lead,
                limit,
                ready_at,
            } => HybridReceiveError::Exhausted {
                from,
                last,
                lead,
                limit,
                ready_at,
            },
            Self::OutOfRange { wall, limit } => {
                HybridReceiveError::OutOfRange { from, wall, limit }
            }
            Self::PersistFirst { needed, bound } => HybridReceiveError::PersistFirst {
                from,
                needed,
                bound,
            },
        }
    }
}
