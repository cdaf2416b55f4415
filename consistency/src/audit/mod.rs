//! Cheap checks for histories of any length: session guarantees, and lost or duplicated increments.

mod counter;
mod key_value;
mod sessions;

pub use crate::Guarantee;
pub use counter::{CounterAudit, CounterVerdict};
pub use key_value::key_value_accesses;
pub use sessions::{Access, SessionAccess, SessionViolation, check_sessions_per_key};
