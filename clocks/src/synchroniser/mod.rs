//! Synchronises a clock with several time sources, some of which may be wrong, and keeps track of
//! the possible error.
//!
//! Start with [`TimeSynchroniser`].

mod config;
mod event;
mod machine;
mod message;
mod source;

pub use config::{TimeSyncConfig, TimeSyncConfigError};
pub use event::TimeEvent;
pub use machine::TimeSynchroniser;
pub use message::TimeMessage;
