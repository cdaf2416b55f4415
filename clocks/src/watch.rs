//! Detects wall clocks that jump, stamps that run ahead, and duplicate node ids.

use core::fmt;
use core::time::Duration;

use crate::{Instant, NodeId, NodeStamp, PackedStamp, WallTime};

/// Watches a node's clocks for problems that an operator should know about.
///
/// A hybrid clock hides the errors of the wall clock, so a clock that is a day off can stay
/// unnoticed. The watch reads no clocks: pass it what the node sees anyway. Each call returns at
/// most one event, and the caller decides what to do.
///
/// - [`handle_time`](Self::handle_time), about once a second, detects jumps of the wall clock by
///   comparing it with the monotonic clock. That clock must count suspended time, as
///   [`SystemClock`](crate#features) does on Linux; otherwise a suspend looks like a jump.
/// - [`handle_stamp`](Self::handle_stamp), about as often, detects stamps that are too far ahead of
///   the wall clock. It reports the beginning and the end.
/// - [`handle_remote`](Self::handle_remote), for each message *before* the clock receives it,
///   detects another node with this node's id.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockEvent, ClockWatch, HybridClock, Instant, ManualClock, NodeId, WallTime};
///
/// let mut machine = ManualClock::new(Instant::ORIGIN).with_wall(WallTime::from_millis(7_200_000));
/// let mut clock = HybridClock::new(Duration::from_millis(500));
/// let mut watch = ClockWatch::new(NodeId(1), Duration::from_millis(250));
/// watch.handle_time(machine.now(), machine.wall());
/// clock.now(machine.wall())?;
///
/// // Five seconds pass, and an operator sets the wall clock back by an hour.
/// machine.advance(Duration::from_secs(5));
/// machine.set_wall(machine.wall().saturating_sub(Duration::from_secs(3_600)));
/// let jump = watch.handle_time(machine.now(), machine.wall());
/// assert!(matches!(jump, Some(ClockEvent::WallWentBack { by, .. }) if by.as_secs() == 3_600));
/// let lead = watch.handle_stamp(clock.now(machine.wall())?, machine.wall());
/// assert!(matches!(lead, Some(ClockEvent::LeadBegan { lead, .. }) if lead.as_secs() == 3_595));
/// assert_eq!(watch.handle_stamp(clock.now(machine.wall())?, machine.wall()), None);
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct ClockWatch<const COUNTER_BITS: u32 = 16> {
    node: NodeId,
    threshold: Duration,
    seen: Option<(Instant, WallTime)>,
    leads: bool,
}

impl ClockWatch {
    /// Watches the clocks of `node`, and reports jumps and leads of more than `threshold`.
    ///
    /// Half of the clock's `max_drift` is a good threshold, because other nodes refuse stamps
    /// beyond `max_drift`.
    pub const fn new(node: NodeId, threshold: Duration) -> Self {
        Self::packed(node, threshold)
    }
}

impl<const COUNTER_BITS: u32> ClockWatch<COUNTER_BITS> {
    /// Like [`new`](ClockWatch::new), for any counter size.
    pub const fn packed(node: NodeId, threshold: Duration) -> Self {
        Self {
            node,
            threshold,
            seen: None,
            leads: false,
        }
    }

    /// Compares the node's monotonic and wall clock. Read both right after each other.
    ///
    /// Between two calls they may diverge by the threshold, plus one millisecond per second: NTP
    /// adjusts a clock's speed by at most half of that, and crystals are much more exact.
    pub fn handle_time(
        &mut self,
        now: Instant,
        wall: WallTime,
    ) -> Option<ClockEvent<COUNTER_BITS>> {
        let (before, wall_before) = self.seen.replace((now, wall))?;
        let passed = now.since(before);
        let allowed = self.threshold.saturating_add(passed / 1_000);
        let expected = wall_before.saturating_add(passed);
        if wall.since(expected) > allowed {
            return Some(ClockEvent::WallWentForward {
                by: wall.since(expected),
                wall,
                expected,
            });
        }
        (expected.since(wall) > allowed).then(|| ClockEvent::WallWentBack {
            by: expected.since(wall),
            wall,
            expected,
        })
    }

    /// Compares the latest stamp of the node's hybrid clock with the wall clock.
    ///
    /// A lead begins above the threshold and ends at half of it, so a lead near the threshold does
    /// not cause many events.
    pub fn handle_stamp(
        &mut self,
        last: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> Option<ClockEvent<COUNTER_BITS>> {
        let lead = Duration::from_millis(last.millis().saturating_sub(wall.as_millis()));
        if !self.leads && lead > self.threshold {
            self.leads = true;
            let limit = self.threshold;
            return Some(ClockEvent::LeadBegan { last, lead, limit });
        }
        if self.leads && lead <= self.threshold / 2 {
            self.leads = false;
            return Some(ClockEvent::LeadEnded { last, lead });
        }
        None
    }

    /// Checks the stamp of a message for this node's id. `last` is the latest stamp of this node's
    /// clock, read after the message arrived and **before** the clock receives its stamp.
    ///
    /// If a stamp has this node's id but is above `last`, either another node uses the id, or this
    /// node lost its state. Then two events can have the same stamp. A duplicate that is behind
    /// this node goes unnoticed until it gets ahead.
    pub fn handle_remote(
        &self,
        stamped: NodeStamp<COUNTER_BITS>,
        last: PackedStamp<COUNTER_BITS>,
    ) -> Option<ClockEvent<COUNTER_BITS>> {
        let foreign = stamped.node == self.node && stamped.stamp > last;
        foreign.then_some(ClockEvent::DuplicateNode { stamped, last })
    }
}

/// A problem that a [`ClockWatch`] detected.
///
/// ```
/// use core::time::Duration;
/// use quorate_clocks::{ClockWatch, HybridStamp, NodeId, NodeStamp};
///
/// let watch = ClockWatch::new(NodeId(1), Duration::from_millis(250));
/// let last = HybridStamp::new(1_000, 4).unwrap();
/// let ours = NodeStamp { stamp: last, node: NodeId(1) };
/// assert_eq!(watch.handle_remote(ours, last), None); // our own stamp, sent back
/// let twin = NodeStamp { stamp: HybridStamp::new(1_000, 5).unwrap(), node: NodeId(1) };
/// let event = watch.handle_remote(twin, last).unwrap();
/// assert_eq!(
///     event.to_string(),
///     "received stamp 1000+5@n1, but n1 is this node and its latest stamp is 1000+4: another node uses the same id, or \
///      this one lost its state; stop one of them and start it with a new id"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum ClockEvent<const COUNTER_BITS: u32 = 16> {
    /// The wall clock advanced by more than the monotonic clock. New stamps may be from the future,
    /// and cannot be revoked.
    WallWentForward {
        /// How much more.
        by: Duration,
        /// The date that the wall clock shows.
        wall: WallTime,
        /// The date that it should show, according to the monotonic clock.
        expected: WallTime,
    },
    /// The wall clock advanced by less than the monotonic clock, or went back.
    WallWentBack {
        /// How much less.
        by: Duration,
        /// The date that the wall clock shows.
        wall: WallTime,
        /// The date that it should show, according to the monotonic clock.
        expected: WallTime,
    },
    /// Stamps are ahead of the wall clock by more than the threshold. Either the wall clock was set
    /// back, or it is behind those of other nodes, or more stamps are issued than the counter has
    /// values.
    LeadBegan {
        /// The latest stamp.
        last: PackedStamp<COUNTER_BITS>,
        /// How far it is ahead.
        lead: Duration,
        /// The threshold.
        limit: Duration,
    },
    /// Stamps are ahead of the wall clock by at most half of the threshold again.
    LeadEnded {
        /// The latest stamp.
        last: PackedStamp<COUNTER_BITS>,
        /// How far it is ahead.
        lead: Duration,
    },
    /// Another node uses this node's id, or this node lost its state.
    DuplicateNode {
        /// A stamp with this node's id that this node has not issued.
        stamped: NodeStamp<COUNTER_BITS>,
        /// The latest stamp that this node has issued.
        last: PackedStamp<COUNTER_BITS>,
    },
}

impl<const COUNTER_BITS: u32> fmt::Display for ClockEvent<COUNTER_BITS> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::WallWentForward { by, wall, expected } => write!(
                f,
                "the wall clock jumped forward by {} ms: it shows {wall} instead of {expected}; \
                 check it before issuing more stamps",
                by.as_millis()
            ),
            Self::WallWentBack { by, wall, expected } => write!(
                f,
                "the wall clock jumped back by {} ms: it shows {wall} instead of {expected}",
                by.as_millis()
            ),
            Self::LeadBegan { last, lead, limit } => write!(
                f,
                "stamp {last} is {} ms ahead of the wall clock, more than {} ms: check the wall \
                 clock, and whether other nodes still accept these stamps",
                lead.as_millis(),
                limit.as_millis()
            ),
            Self::LeadEnded { last, lead } => write!(
                f,
                "stamp {last} is only {} ms ahead of the wall clock again",
                lead.as_millis()
            ),
            Self::DuplicateNode { stamped, last } => write!(
                f,
                "received stamp {stamped}, but {} is this node and its latest stamp is {last}: \
                 another node uses the same id, or this one lost its state; stop one of them and \
                 start it with a new id",
                stamped.node
            ),
        }
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn watch() -> ClockWatch {
        ClockWatch::new(NodeId(1), Duration::from_millis(100))
    }

    #[test]
    fn the_threshold_of_a_jump_grows_with_the_time_in_between() {
        let jump = |passed: u64, wall: u64| {
            let mut watch = watch();
            let start = WallTime::from_millis(1_000_000);
            assert_eq!(watch.handle_time(Instant::ORIGIN, start), None);
            let wall = WallTime::from_millis(wall);
            watch.handle_time(Instant::from_millis(passed), wall)
        };
        assert_eq!(jump(0, 1_000_100), None);
        assert!(jump(0, 1_000_101).is_some());
        assert_eq!(jump(0, 999_900), None);
        assert!(jump(0, 999_899).is_some());
        assert_eq!(jump(10_000, 1_010_110), None);
        assert!(jump(10_000, 1_010_111).is_some());
        assert_eq!(jump(10_000, 1_009_890), None);
        assert!(jump(10_000, 1_009_889).is_some());
        // A clock whose speed is adjusted by 500 parts per million, unwatched for a day.
        assert_eq!(jump(86_400_000, 1_000_000 + 86_443_200), None);
    }

    #[test]
    fn a_lead_is_one_event_until_it_is_over() {
        let mut watch = watch();
        let last = PackedStamp::<16>::new(1_000, 0).unwrap();
        let mut events = [900, 899, 850, 899, 901, 949, 950, 1_000, 800]
            .map(|millis| watch.handle_stamp(last, WallTime::from_millis(millis)))
            .into_iter()
            .enumerate()
            .filter_map(|(place, event)| Some((place, event?)));
        assert!(matches!(
            events.next(),
            Some((1, ClockEvent::LeadBegan { .. }))
        ));
        assert!(matches!(
            events.next(),
            Some((6, ClockEvent::LeadEnded { .. }))
        ));
        assert!(matches!(
            events.next(),
            Some((8, ClockEvent::LeadBegan { .. }))
        ));
        assert_eq!(events.next(), None);
    }

    proptest! {
        #[test]
        fn no_reading_panics(
            threshold in any::<u64>(),
            readings in prop::collection::vec((any::<u64>(), any::<u64>(), any::<u64>()), 1..20),
        ) {
            let mut watch = ClockWatch::new(NodeId(1), Duration::from_secs(threshold));
            for (now, wall, stamp) in readings {
                let wall = WallTime::from_nanos(wall);
                let stamp = PackedStamp::<16>::from_u64(stamp);
                watch.handle_time(Instant::from_nanos(now), wall);
                watch.handle_stamp(stamp, wall);
            }
        }
    }
}
