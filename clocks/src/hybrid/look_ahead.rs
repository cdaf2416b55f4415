//! Decides when a durable clock must store a new bound, and chooses that bound.

use core::time::Duration;

use super::PackedStamp;
use crate::WallTime;

/// How far the durable bound is kept ahead, in whole milliseconds.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct LookAhead {
    /// At least one.
    span: u64,
    /// The bound with which the clock was restarted.
    restarted_at: u64,
}

impl LookAhead {
    pub(super) fn new<const COUNTER_BITS: u32>(
        span: Duration,
        restarted_at: PackedStamp<COUNTER_BITS>,
    ) -> Self {
        Self {
            span: u64::try_from(span.as_millis()).unwrap_or(u64::MAX).max(1),
            restarted_at: restarted_at.millis(),
        }
    }

    pub(super) const fn span(self) -> Duration {
        Duration::from_millis(self.span)
    }

    /// The next bound to store, or `None` while more than half of the look-ahead is left.
    ///
    /// `reached` is the clock's latest stamp, and `asked` the last bound that was returned. The
    /// result is always above both, so a stored bound never replaces a larger one.
    pub(super) fn due<const COUNTER_BITS: u32>(
        self,
        reached: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
        asked: PackedStamp<COUNTER_BITS>,
    ) -> Option<PackedStamp<COUNTER_BITS>> {
        // A date that does not fit a stamp is an error of the wall clock, and needs no bound.
        let wall = PackedStamp::<COUNTER_BITS>::new(wall.as_millis(), 0);
        let wall = wall.map_or(0, PackedStamp::millis);
        // A restarted clock continues from its old bound, which is up to one look-ahead in the
        // future. Adding a look-ahead to that would add up in a crash loop. So near the old bound,
        // the new one is measured from the wall clock, and is only kept above `reached`.
        let is_by_restart = reached.millis() <= self.restarted_at.saturating_add(self.span);
        let from = if is_by_restart {
            wall
        } else {
            wall.max(reached.millis())
        };
        let is_half_used = asked.millis().saturating_sub(from) <= self.span / 2;
        if asked == PackedStamp::MAX || !(is_half_used || asked <= reached) {
            return None;
        }
        let upto = from
            .saturating_add(self.span)
            .max(reached.millis().saturating_add(1));
        Some(PackedStamp::new(upto, 0).unwrap_or(PackedStamp::MAX))
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;
    use crate::HybridStamp;
    use proptest::prelude::*;

    fn stamp(millis: u64) -> HybridStamp {
        HybridStamp::new(millis, 7).unwrap()
    }

    fn bound(millis: u64) -> HybridStamp {
        HybridStamp::new(millis, 0).unwrap()
    }

    #[test]
    fn the_next_bound_is_asked_for_when_half_is_used() {
        let ahead = LookAhead::new(Duration::from_millis(100), HybridStamp::ZERO);
        let wall = WallTime::from_millis(900);
        let due = |reached, asked| ahead.due(stamp(reached), wall, asked);
        assert_eq!(due(1_000, HybridStamp::ZERO), Some(bound(1_100)));
        assert_eq!(due(1_049, bound(1_100)), None);
        assert_eq!(due(1_050, bound(1_100)), Some(bound(1_150)));
    }

    #[test]
    fn stamps_above_the_old_bound_get_one_more_millisecond() {
        let ahead = LookAhead::new(Duration::from_millis(100), bound(1_100));
        let due = |wall, reached, asked| ahead.due(reached, WallTime::from_millis(wall), asked);
        assert_eq!(due(1_000, bound(1_100), bound(1_100)), Some(bound(1_101)));
        assert_eq!(due(1_050, stamp(1_100), bound(1_101)), None);
        assert_eq!(due(1_051, stamp(1_100), bound(1_101)), Some(bound(1_151)));
    }

    proptest! {
        #[test]
        fn a_bound_is_above_all_before_it_and_above_what_was_reached(
            reached in any::<u64>(), wall in any::<u64>(), asked in any::<u64>(), restarted_at in any::<u64>(),
            span in prop_oneof![0..200_u64, any::<u64>()]
        ) {
            let [reached, asked, restarted_at] =
                [reached, asked, restarted_at].map(HybridStamp::from_u64);
            let ahead = LookAhead::new(Duration::from_millis(span), restarted_at);
            match ahead.due(reached, WallTime::from_nanos(wall), asked) {
                Some(upto) => {
                    prop_assert!(upto > asked);
                    prop_assert!(upto > reached || upto == HybridStamp::MAX);
                }
                None => prop_assert!(asked > reached || asked == HybridStamp::MAX),
            }
        }
    }
}
