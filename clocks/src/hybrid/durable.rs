//! A hybrid clock whose stamps grow across restarts.

use core::time::Duration;

use super::advance::Rules;
use super::look_ahead::LookAhead;
use super::share::Share;
use super::{HybridNowError, HybridReceiveError, Overflow, PackedStamp};
use crate::{NodeId, WallTime};

/// A hybrid clock whose stamps grow even across crashes, for a few small writes a second.
///
/// A node that crashes forgets its latest stamp. If the wall clock was set back meanwhile, or
/// stamps were ahead of it, a plain clock would issue the same or smaller stamps again. Storing
/// every stamp first would cost one write each. This clock instead stores a *bound* some way ahead
/// and issues only stamps below it. After a restart it continues from the bound. (CockroachDB does
/// the same since its PR #23744.)
///
/// The clock does no I/O. Its owner:
///
/// 1. calls [`poll_write`](Self::poll_write) after each stamp, or every few milliseconds;
/// 2. stores the bound that it returns, if any: eight bytes, [`PackedStamp::to_bytes`], which
///    replace the previous ones;
/// 3. calls [`handle_written`](Self::handle_written) once the bound is durable. Until then the
///    clock issues the stamps that are left below the old bound, then refuses with
///    [`HybridNowError::PersistFirst`];
/// 4. passes the stored bound to [`restart`](Self::restart) after a restart.
///
/// # Choosing `look_ahead`
///
/// A new bound is due when less than half of `look_ahead` is left: with 200 ms, about ten times a
/// second. After a restart, the first stamps can be ahead of the wall clock by `look_ahead`.
/// Further quick restarts add at most a millisecond each. Other nodes accept stamps that are at
/// most their `max_drift` ahead, so keep `look_ahead`, plus the largest difference between two wall
/// clocks, below `max_drift`. To avoid stamps from the future, wait after a restart until the wall
/// clock passes [`bound`](Self::bound).
///
/// # If the wall clock jumps forward
///
/// Stamps from the future need a bound that is as far ahead, so none is issued before that bound is
/// stored. A driver that notices the jump, for example with [`ClockWatch`](crate::ClockWatch), can
/// have the wall clock repaired instead of calling `poll_write`.
///
/// Once such a bound is stored, a restarted clock continues above it, and other nodes refuse its
/// stamps until the wall clock catches up. Until then [`Overflow::CarryWithinDrift`] leaves the
/// stamps of one millisecond, and [`Overflow::CarryAlways`] any number. The alternative is to join
/// as a new node with a new id.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{DurableHybridClock, HybridNowError, HybridStamp, WallTime};
///
/// let drift = Duration::from_millis(500);
/// let look_ahead = Duration::from_millis(200);
/// let mut disk = HybridStamp::ZERO.to_bytes();
/// let wall = WallTime::from_millis(60_000);
///
/// let mut clock = DurableHybridClock::new(drift, look_ahead);
/// assert!(matches!(clock.now(wall), Err(HybridNowError::PersistFirst { .. })));
/// if let Some(bound) = clock.poll_write(wall) {
///     disk = bound.to_bytes(); // and sync
///     clock.handle_written(bound);
/// }
/// let last = clock.now(wall)?;
///
/// // The node crashes, and its wall clock is set back by a minute.
/// let wall = WallTime::from_millis(0);
/// let mut clock = DurableHybridClock::restart(HybridStamp::from_bytes(disk), drift, look_ahead);
/// if let Some(bound) = clock.poll_write(wall) {
///     disk = bound.to_bytes();
///     clock.handle_written(bound);
/// }
/// assert!(clock.now(wall)? > last);
/// # Ok::<(), HybridNowError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct DurableHybridClock<const COUNTER_BITS: u32 = 16> {
    last: PackedStamp<COUNTER_BITS>,
    rules: Rules,
    look_ahead: LookAhead,
    /// Durable. Every issued stamp is below it.
    bound: PackedStamp<COUNTER_BITS>,
    /// The largest bound that `poll_write` returned. Not below `bound`.
    asked: PackedStamp<COUNTER_BITS>,
    /// The largest stamp that was refused because the bound was too low.
    wanted: PackedStamp<COUNTER_BITS>,
}

/// # Starting
impl DurableHybridClock {
    /// Creates a clock of [`HybridStamp`](crate::HybridStamp)s for a node that has never stored a
    /// bound.
    ///
    /// `max_drift` is as for [`HybridClock::new`](crate::HybridClock::new). `look_ahead` is rounded
    /// down to milliseconds, and at least one.
    pub fn new(max_drift: Duration, look_ahead: Duration) -> Self {
        Self::restart(PackedStamp::ZERO, max_drift, look_ahead)
    }
}

/// # Restarting and configuring
impl<const COUNTER_BITS: u32> DurableHybridClock<COUNTER_BITS> {
    /// Continues after a restart. `bound` is the one that was stored last, or [`PackedStamp::ZERO`]
    /// if there is none. Every new stamp is larger than all earlier ones, whatever the wall clock
    /// shows.
    pub fn restart(
        bound: PackedStamp<COUNTER_BITS>,
        max_drift: Duration,
        look_ahead: Duration,
    ) -> Self {
        Self {
            // Not the stamp just below the bound: its counter is full, so the first stamp would
            // have to carry, which is refused if the wall clock is far behind.
            last: bound,
            rules: Rules::new(max_drift),
            look_ahead: LookAhead::new(look_ahead, bound),
            bound,
            asked: bound,
            wanted: PackedStamp::ZERO,
        }
    }

    /// Like [`HybridClock::with_overflow`](crate::HybridClock::with_overflow).
    #[must_use]
    pub const fn with_overflow(mut self, overflow: Overflow) -> Self {
        self.rules = self.rules.with_overflow(overflow);
        self
    }
}

/// # Stamping events
impl<const COUNTER_BITS: u32> DurableHybridClock<COUNTER_BITS> {
    /// Like [`HybridClock::now`](crate::HybridClock::now), but only issues stamps below the durable
    /// bound.
    ///
    /// # Errors
    ///
    /// [`HybridNowError`]. The latest stamp is unchanged. After [`HybridNowError::PersistFirst`],
    /// [`poll_write`](Self::poll_write) returns a sufficient bound.
    pub fn now(
        &mut self,
        wall: WallTime,
    ) -> Result<PackedStamp<COUNTER_BITS>, HybridNowError<COUNTER_BITS>> {
        let next = self.rules.now(Share::ALL, self.last, wall)?;
        // Invariant: every issued stamp is below the durable bound. A restart continues above that
        // bound, and so above every stamp. The check comes before `last` changes.
        if next >= self.bound {
            return Err(self.persist_first(next));
        }
        self.last = next;
        Ok(next)
    }

    /// Like [`HybridClock::receive`](crate::HybridClock::receive), but only issues stamps below the
    /// durable bound.
    ///
    /// # Errors
    ///
    /// [`HybridReceiveError`]. The latest stamp is unchanged. After
    /// [`HybridReceiveError::PersistFirst`], store a new bound and pass the message again.
    pub fn receive(
        &mut self,
        from: NodeId,
        stamp: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> Result<PackedStamp<COUNTER_BITS>, HybridReceiveError<COUNTER_BITS>> {
        let next = self
            .rules
            .receive(Share::ALL, self.last, from, stamp, wall)?;
        // The drift was checked first. Otherwise a peer's bad stamp would reach `wanted`, and then
        // the disk, and keep this clock in the future across restarts.
        if next >= self.bound {
            return Err(self.persist_first(next).on_receipt(from));
        }
        self.last = next;
        Ok(next)
    }
}

/// # Saving the bound
impl<const COUNTER_BITS: u32> DurableHybridClock<COUNTER_BITS> {
    /// The next bound to store, if one is due. It is larger than the stored one, which it replaces.
    /// Each bound is returned once.
    ///
    /// A bound is due when less than half of the look-ahead is left above the latest stamp, above a
    /// refused stamp, or above the wall clock. Because of the last rule, a clock that is polled
    /// while idle can be used at once. Stamps that are only ahead because they continue from the
    /// bound of the previous run get one more millisecond at a time.
    #[must_use = "the clock stops at its old bound when the new one is not stored"]
    pub fn poll_write(&mut self, wall: WallTime) -> Option<PackedStamp<COUNTER_BITS>> {
        let reached = self.last.max(self.wanted);
        let upto = self.look_ahead.due(reached, wall, self.asked)?;
        self.asked = upto;
        Some(upto)
    }

    /// Reports that `bound` is durable. Late, repeated and reordered calls are harmless.
    pub fn handle_written(&mut self, bound: PackedStamp<COUNTER_BITS>) {
        self.bound = self.bound.max(bound);
        self.asked = self.asked.max(bound);
    }

    /// Reports that `bound` could not be stored. [`poll_write`](Self::poll_write) then returns a
    /// new one.
    pub fn handle_write_failed(&mut self, bound: PackedStamp<COUNTER_BITS>) {
        // If `bound` is not the latest one asked for, a newer write is under way. The failed write
        // may have reached the disk all the same. That is safe: it is above every issued stamp.
        if self.asked == bound {
            self.asked = self.bound;
        }
    }
}

/// # Inspecting
impl<const COUNTER_BITS: u32> DurableHybridClock<COUNTER_BITS> {
    /// The latest stamp, or the bound of the previous run before the first.
    pub const fn last(&self) -> PackedStamp<COUNTER_BITS> {
        self.last
    }

    /// The durable bound. Every stamp is below it.
    pub const fn bound(&self) -> PackedStamp<COUNTER_BITS> {
        self.bound
    }

    /// Like [`HybridClock::lead`](crate::HybridClock::lead).
    pub const fn lead(&self, wall: WallTime) -> Duration {
        Duration::from_millis(self.last.millis().saturating_sub(wall.as_millis()))
    }

    /// How far ahead of the wall clock a stamp may be.
    pub const fn max_drift(&self) -> Duration {
        self.rules.max_drift()
    }

    /// How far the bound is kept ahead of the stamps.
    pub const fn look_ahead(&self) -> Duration {
        self.look_ahead.span()
    }

    #[cold]
    fn persist_first(&mut self, needed: PackedStamp<COUNTER_BITS>) -> HybridNowError<COUNTER_BITS> {
        self.wanted = self.wanted.max(needed);
        HybridNowError::PersistFirst {
            needed,
            bound: self.bound,
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::HybridStamp;
    use proptest::prelude::*;
    use std::string::ToString;

    const DRIFT: Duration = Duration::from_millis(50);
    const AHEAD: Duration = Duration::from_millis(20);

    fn stamp(millis: u64, counter: u32) -> HybridStamp {
        HybridStamp::new(millis, counter).unwrap()
    }

    fn wall(millis: u64) -> WallTime {
        WallTime::from_millis(millis)
    }

    #[test]
    fn the_last_stamp_below_the_bound_is_issued_and_the_bound_is_not() {
        let mut clock = DurableHybridClock::new(DRIFT, AHEAD);
        clock.handle_written(stamp(10, 2));
        assert_eq!(clock.now(wall(10)), Ok(stamp(10, 0)));
        assert_eq!(clock.now(wall(10)), Ok(stamp(10, 1)));
        let refused = clock.now(wall(10)).unwrap_err();
        assert_eq!(
            refused,
            HybridNowError::PersistFirst {
                needed: stamp(10, 2),
                bound: stamp(10, 2),
            }
        );
        assert!(refused.to_string().contains("poll_write"));
        assert_eq!(clock.last(), stamp(10, 1));
    }

    #[test]
    fn a_message_ahead_of_the_bound_waits_for_a_bound_that_suffices() {
        let mut clock = DurableHybridClock::new(DRIFT, AHEAD);
        let first = clock.poll_write(wall(1_000)).unwrap();
        clock.handle_written(first);
        assert_eq!(clock.poll_write(wall(1_000)), None);
        // Within the drift, but beyond the look-ahead.
        let refused = clock.receive(NodeId(2), stamp(1_050, 3), wall(1_000));
        assert_eq!(
            refused,
            Err(HybridReceiveError::PersistFirst {
                from: NodeId(2),
                needed: stamp(1_050, 4),
                bound: stamp(1_020, 0),
            })
        );
        assert!(refused.unwrap_err().to_string().contains("n2"));
        let second = clock.poll_write(wall(1_000)).unwrap();
        assert_eq!(second, stamp(1_070, 0));
        clock.handle_written(second);
        assert_eq!(
            clock.receive(NodeId(2), stamp(1_050, 3), wall(1_000)),
            Ok(stamp(1_050, 4))
        );
    }

    #[test]
    fn a_message_that_is_too_far_ahead_needs_no_bound() {
        let mut clock = DurableHybridClock::new(DRIFT, AHEAD);
        let first = clock.poll_write(wall(1_000)).unwrap();
        clock.handle_written(first);
        let before = clock.clone();
        for poison in [stamp(1_051, 0), HybridStamp::MAX] {
            assert!(clock.receive(NodeId(2), poison, wall(1_000)).is_err());
        }
        assert_eq!(clock, before);
        assert_eq!(clock.poll_write(wall(1_000)), None);
    }

    #[test]
    fn a_write_that_failed_is_asked_for_again_and_late_reports_do_no_harm() {
        let mut clock = DurableHybridClock::new(DRIFT, AHEAD);
        let bound = clock.poll_write(wall(1_000)).unwrap();
        assert_eq!(clock.poll_write(wall(1_000)), None);
        clock.handle_write_failed(bound);
        let again = clock.poll_write(wall(1_001)).unwrap();
        clock.handle_write_failed(bound); // An old bound, while the write of another one is under way.
        assert_eq!(clock.poll_write(wall(1_001)), None);
        clock.handle_written(again);
        clock.handle_written(bound);
        assert_eq!(clock.bound(), again);
    }

    /// Five quick restarts led by half a second, and other nodes refused the messages.
    #[test]
    fn a_crash_loop_does_not_run_ahead_of_the_wall_clock() {
        let drift = Duration::from_millis(500);
        let ahead = Duration::from_millis(200);
        let mut disk = HybridStamp::ZERO;
        let mut last = HybridStamp::ZERO;
        for restart in 0..100_000 {
            let wall = wall(60_000 + restart);
            let mut clock = DurableHybridClock::restart(disk, drift, ahead);
            if let Some(bound) = clock.poll_write(wall) {
                disk = bound;
                clock.handle_written(bound);
            }
            let next = clock.now(wall).unwrap();
            assert!(next > last);
            assert!(clock.lead(wall) <= ahead, "{:?}", clock.lead(wall));
            last = next;
        }
    }

    #[test]
    fn the_largest_stamp_is_refused_and_needs_no_bound() {
        let mut clock = DurableHybridClock::restart(HybridStamp::MAX, DRIFT, AHEAD);
        assert!(clock.now(wall(5)).is_err());
        assert_eq!(clock.poll_write(WallTime::MAX), None);
    }

    proptest! {
        /// For any wall clock, messages, failed writes and crashes, stamps grow, and each is below
        /// a bound that was durable before.
        #[test]
        fn stamps_grow_across_crashes(
            ahead in 0..40_u64,
            steps in prop::collection::vec((0..9_u8, 0..200_u64, any::<u32>()), 1..200),
        ) {
            let ahead = Duration::from_millis(ahead);
            let mut disk = HybridStamp::ZERO;
            let mut writing = None;
            let mut clock = DurableHybridClock::restart(disk, DRIFT, ahead);
            let mut largest = HybridStamp::ZERO;
            for (kind, millis, seed) in steps {
                let wall = wall(millis);
                let issued = match kind {
                    0 => {
                        clock = DurableHybridClock::restart(disk, DRIFT, ahead);
                        writing = None;
                        None
                    }
                    1 => {
                        writing = clock.poll_write(wall).or(writing);
                        None
                    }
                    2 => {
                        if let Some(bound) = writing.take() {
                            prop_assert!(bound > clock.bound());
                            // A write may reach the disk although it is reported as failed.
                            if seed % 4 != 0 {
                                disk = bound;
                            }
                            if seed % 4 == 1 || seed % 4 == 0 {
                                clock.handle_write_failed(bound);
                            } else {
                                clock.handle_written(bound);
                            }
                        }
                        None
                    }
                    3..6 => {
                        let stamp = stamp(millis + u64::from(seed % 60), seed % 3 * 0x7FFF);
                        clock.receive(NodeId(2), stamp, wall).ok()
                    }
                    _ => clock.now(wall).ok(),
                };
                if let Some(issued) = issued {
                    prop_assert!(issued > largest);
                    prop_assert!(issued < disk);
                    largest = issued;
                }
            }
        }
    }
}
