//! The holder: keeps a lease, and knows until when it may act.
//!
//! [`LeaseHolder`] is the complete loop. [`LeaseFlag`] tells other threads whether the lease is
//! held. [`SafeUntil`] is the deadline alone, for a loop of your own, and [`Observer`] is for
//! somebody who waits for a lease without a lock service.

// The reference shows the methods in the order of these modules.
mod machine;

mod poll;

mod answers;
mod clocks;
mod config;
mod drift;
mod event;
#[cfg(target_has_atomic = "64")]
mod flag;
mod observer;
mod request;
mod safe_until;
mod schedule;

pub use config::{HolderConfig, HolderConfigError};
pub use drift::Drift;
pub use event::{EndReason, HolderEvent, Progress, Standing};
#[cfg(target_has_atomic = "64")]
pub use flag::{FlagPublisher, LeaseFlag, Pass, Revoked};
pub use machine::LeaseHolder;
pub use observer::Observer;
pub use request::{Ask, HolderRequest, Refusal, RequestId, Ticket};
pub use safe_until::SafeUntil;
