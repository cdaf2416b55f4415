//! A hybrid clock that reads the system's time.

use core::time::Duration;

use super::{AtomicHybridClock, HybridNowError, HybridReceiveError, NodeStamp};
use crate::{NodeId, SystemClock};

/// The hybrid clock of a process: it reads the system's time, and threads share it without a lock.
///
/// Its stamps grow, also when the system's time goes back. After a restart it begins at that time
/// again; [`AtomicDurableHybridClock`](crate::AtomicDurableHybridClock) remembers its stamps.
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
        let (node, stamp) = (self.node, self.clock.now(SystemClock::wall())?);
        Ok(NodeStamp { stamp, node })
    }

    /// Stamps the arrival of another node's stamp. This and all later stamps are larger than it.
    ///
    /// # Errors
    ///
    /// As [`AtomicHybridClock::receive`].
    pub fn receive(&self, sent: NodeStamp) -> Result<NodeStamp, HybridReceiveError> {
        let (node, wall) = (self.node, SystemClock::wall());
        let stamp = self.clock.receive(sent.node, sent.stamp, wall)?;
        Ok(NodeStamp { stamp, node })
    }
}
