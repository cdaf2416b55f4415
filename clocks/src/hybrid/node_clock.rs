//! A hybrid clock that reads the system's time.

use core::time::Duration;

use super::{AtomicHybridClock, HybridNowError, HybridReceiveError, HybridStamp, NodeStamp};
use crate::{NodeId, SystemClock, WallTime};

/// The hybrid clock of a process: it reads the system's time, and threads share it without a lock.
///
/// Its stamps grow, also when the system's time goes back. After a restart it begins at that time
/// again, so first [`receive`](Self::receive) the largest stamp that you have saved. If you do not
/// save every stamp, use an [`AtomicDurableHybridClock`](crate::AtomicDurableHybridClock). If the
/// system's time was far ahead, see [`reset_if_ahead`](Self::reset_if_ahead).
///
/// Each process needs its own [`NodeId`]. If that comes from the environment, use a `LazyLock`:
///
/// ```
/// use std::{env, sync::LazyLock, time::Duration};
/// use quorate_clocks::NodeClock;
///
/// static CLOCK: LazyLock<NodeClock> = LazyLock::new(|| {
///     let node = env::var("NODE").expect("NODE is set");
///     NodeClock::new(node.parse().expect("NODE is a number"), Duration::from_millis(250))
/// });
/// ```
#[derive(Debug)]
pub struct NodeClock {
    node: NodeId,
    clock: AtomicHybridClock,
}

impl NodeClock {
    /// Creates a clock that refuses stamps more than `max_drift` ahead of the system's time.
    pub const fn new(node: NodeId, max_drift: Duration) -> Self {
        let clock = AtomicHybridClock::new(max_drift);
        Self { node, clock }
    }

    /// Stamps an event of this node.
    ///
    /// # Errors
    ///
    /// As [`AtomicHybridClock::now`].
    pub fn now(&self) -> Result<NodeStamp, HybridNowError> {
        let node = self.node;
        let stamp = self.clock.now(SystemClock::wall())?;
        Ok(NodeStamp { stamp, node })
    }

    /// Stamps the arrival of another node's stamp. This and all later stamps are larger than it.
    ///
    /// # Errors
    ///
    /// As [`AtomicHybridClock::receive`].
    pub fn receive(&self, sent: NodeStamp) -> Result<NodeStamp, HybridReceiveError> {
        let node = self.node;
        let wall = SystemClock::wall();
        let stamp = self.clock.receive(sent.node, sent.stamp, wall)?;
        Ok(NodeStamp { stamp, node })
    }

    /// Goes back to the system's time if the clock is more than `max_drift` ahead of it, as a
    /// restart would. Returns whether it went back.
    ///
    /// One stamp from a system time that was far ahead keeps this clock there, also after that time
    /// is corrected. Other nodes then refuse its stamps, and [`now`](Self::now) fails after 65,535
    /// more. Call this once you know that the system's time is right.
    ///
    /// Later stamps are smaller than those from the wrong time. Where the last write wins, data
    /// with such a stamp keeps winning until you give it a new one.
    pub fn reset_if_ahead(&self) -> bool {
        self.reset_at(SystemClock::wall)
    }

    fn reset_at(&self, wall: impl Fn() -> WallTime) -> bool {
        // The time is read after the last stamp, so that a slow thread finds no healthy clock
        // ahead.
        let reset = self.clock.advance(|last| {
            let wall = wall();
            let is_ahead = last.wall().since(wall) > self.clock.max_drift();
            let now = HybridStamp::new(wall.as_millis(), 0);
            now.filter(|_| is_ahead).ok_or(())
        });
        reset.is_ok()
    }
}

#[cfg(all(test, not(loom)))]
mod tests {
    use super::*;

    #[test]
    fn a_clock_recovers_from_one_stamp_that_was_an_hour_ahead() {
        let [spoiled, peer] = [1, 2].map(|id| NodeClock::new(NodeId(id), Duration::from_secs(600)));
        let wall = SystemClock::wall();
        let ahead = |seconds: u64| WallTime::from_millis(wall.as_millis() + seconds * 1_000);
        let within_drift = spoiled.clock.now(ahead(599)).unwrap();
        assert!(!spoiled.reset_at(|| wall));
        assert!(spoiled.now().unwrap().stamp > within_drift);

        spoiled.clock.now(ahead(3_600)).unwrap();
        peer.receive(spoiled.now().unwrap()).unwrap_err();
        assert!(spoiled.reset_if_ahead());
        peer.receive(spoiled.now().unwrap()).unwrap();
        assert!((0..100_000).all(|_| spoiled.now().is_ok()));
    }
}
