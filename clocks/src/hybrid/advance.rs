//! The next stamp after the latest one: the algorithm that all hybrid clocks share.

use core::time::Duration;

use super::share::Share;
use super::{HybridNowError, HybridReceiveError, Overflow, PackedStamp};
use crate::{NodeId, WallTime};

/// How far a stamp may be ahead of the wall clock, in whole milliseconds.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct Rules {
    /// The limit for stamps from other nodes.
    drift: u64,
    /// The limit for stamps that borrow a later millisecond because the counter is full.
    carry: u64,
}

impl Rules {
    pub(super) const fn new(max_drift: Duration) -> Self {
        let whole = max_drift.as_secs().saturating_mul(1_000);
        let drift = whole.saturating_add(max_drift.subsec_millis() as u64);
        Self {
            drift,
            carry: drift,
        }
    }

    pub(super) const fn with_overflow(self, overflow: Overflow) -> Self {
        let carry = match overflow {
            Overflow::Wait => 0,
            Overflow::CarryWithinDrift => self.drift,
            Overflow::CarryAlways => u64::MAX,
        };
        Self { carry, ..self }
    }

    pub(super) const fn max_drift(self) -> Duration {
        Duration::from_millis(self.drift)
    }

    /// Stamps an event of this node. Kulkarni et al., Figure 5, "Send or local event".
    #[inline]
    pub(super) fn now<const COUNTER_BITS: u32>(
        self,
        share: Share,
        last: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> Result<PackedStamp<COUNTER_BITS>, HybridNowError<COUNTER_BITS>> {
        match self.after(share, last, wall) {
            Some(next) => Ok(next),
            None => Err(self.no_stamp(last, wall)),
        }
    }

    /// Stamps the arrival of a message. Kulkarni et al., Figure 5, "Receive event of message m".
    #[inline]
    pub(super) fn receive<const COUNTER_BITS: u32>(
        self,
        share: Share,
        last: PackedStamp<COUNTER_BITS>,
        from: NodeId,
        stamp: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> Result<PackedStamp<COUNTER_BITS>, HybridReceiveError<COUNTER_BITS>> {
        // A stamp that is not above `last` cannot move this clock, so it passes however far it is
        // ahead. Check before adding anything: the peer may have sent any number.
        let ahead = stamp.millis().saturating_sub(wall.as_millis());
        if stamp > last && ahead > self.drift {
            return Err(HybridReceiveError::Drift {
                from,
                stamp,
                ahead: Duration::from_millis(ahead),
                limit: self.max_drift(),
            });
        }
        // The result is above this node's last stamp and above the message's. So an event that
        // happened before another one has the smaller stamp (Kulkarni et al., Theorem 1). Nothing
        // is stored here, so a refused message leaves the clock unchanged.
        let latest = last.max(stamp);
        match self.after(share, latest, wall) {
            Some(next) => Ok(next),
            None => Err(self.no_stamp(latest, wall).on_receipt(from)),
        }
    }

    /// The smallest stamp of the share that is above `latest` and not below the wall clock.
    ///
    /// On packed numbers the four cases of Figure 5 become one. If the wall clock is ahead, the
    /// result is its millisecond with counter zero. Otherwise it is `latest + 1`, and a full
    /// counter carries into the millisecond.
    #[inline]
    fn after<const COUNTER_BITS: u32>(
        self,
        share: Share,
        latest: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> Option<PackedStamp<COUNTER_BITS>> {
        let millisecond = PackedStamp::<COUNTER_BITS>::new(wall.as_millis(), 0)?;
        let physical = PackedStamp::from_u64(share.at(millisecond.as_u64()));
        if physical > latest {
            return Some(physical);
        }
        let next = PackedStamp::from_u64(share.after(latest.as_u64())?);
        // Only a carry moves the clock further ahead of the wall clock, so only a carry is limited.
        let carries = next.millis() != latest.millis();
        let lead = next.millis().saturating_sub(wall.as_millis());
        (!carries || lead <= self.carry).then_some(next)
    }

    /// Explains why there is no stamp after `latest`. Kept out of line so that the successful path
    /// stays fast.
    #[cold]
    fn no_stamp<const COUNTER_BITS: u32>(
        self,
        latest: PackedStamp<COUNTER_BITS>,
        wall: WallTime,
    ) -> HybridNowError<COUNTER_BITS> {
        let limit = PackedStamp::<COUNTER_BITS>::MAX.wall();
        if wall.as_millis() > limit.as_millis() {
            return HybridNowError::OutOfRange { wall, limit };
        }
        let next_millis = latest.millis().saturating_add(1);
        let ready_at = if latest.millis() == PackedStamp::<COUNTER_BITS>::MAX_MILLIS {
            // The last millisecond is full, so there is no later stamp.
            WallTime::MAX
        } else {
            WallTime::from_millis(next_millis.saturating_sub(self.carry))
        };
        HybridNowError::Exhausted {
            last: latest,
            lead: Duration::from_millis(next_millis.saturating_sub(wall.as_millis())),
            limit: Duration::from_millis(self.carry),
            ready_at,
        }
    }
}
