//! Hybrid logical clocks: stamps that respect cause and effect and stay close to the wall clock.
//!
//! Start with `NodeClock`, which reads the system's time and needs the feature `system-clock`. To
//! pass the time yourself, use [`HybridClock`], or [`AtomicHybridClock`] for several threads.
//!
//! The algorithm is Figure 5 of S. Kulkarni, M. Demirbas, D. Madappa, B. Avva and M. Leone,
//! "Logical Physical Clocks and Consistent Snapshots in Globally Distributed Databases", OPODIS
//! 2014.

mod advance;
#[cfg(target_has_atomic = "64")]
mod atomic;
#[cfg(target_has_atomic = "64")]
mod atomic_durable;
#[cfg(target_has_atomic = "64")]
mod bound;
mod clock;
mod durable;
mod error;
#[cfg(target_has_atomic = "64")]
mod handle;
mod look_ahead;
#[cfg(all(feature = "system-clock", target_has_atomic = "64"))]
#[cfg(not(all(test, loom)))]
mod node_clock;
mod node_stamp;
mod overflow;
#[cfg(target_has_atomic = "64")]
mod sharded;
mod share;
mod stamp;

#[cfg(target_has_atomic = "64")]
pub use atomic::AtomicHybridClock;
#[cfg(target_has_atomic = "64")]
pub use atomic_durable::AtomicDurableHybridClock;
pub use clock::HybridClock;
pub use durable::DurableHybridClock;
pub use error::{HybridNowError, HybridReceiveError};
#[cfg(target_has_atomic = "64")]
pub use handle::{HandlesTaken, HybridHandle};
#[cfg(all(feature = "system-clock", target_has_atomic = "64"))]
#[cfg(not(all(test, loom)))]
pub use node_clock::NodeClock;
pub use node_stamp::NodeStamp;
pub use overflow::Overflow;
#[cfg(target_has_atomic = "64")]
pub use sharded::ShardedHybridClock;
pub use stamp::{HybridStamp, PackedStamp, ParseStampError};
