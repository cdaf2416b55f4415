//! Broadcasts messages to a group, and delivers them in the order of cause and effect.
//!
//! Start with [`CausalBroadcast`].

mod error;
mod inbox;
mod kept;
mod limits;
mod machine;
mod membership;
mod message;
#[cfg(feature = "serde")]
mod saved;
mod stability;

pub use error::{BroadcastAcknowledgeError, BroadcastError, BroadcastReceiveError, NotBroadcast};
pub use limits::{BroadcastCounts, BroadcastLimits};
pub use machine::{CausalBroadcast, Received};
pub use message::BroadcastMessage;
