// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [which store]: quorate_cells#which-store
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod admission;
mod attempt;
mod call;
mod canonical;
mod doubts;
mod drain;
mod error;
mod events;
mod heartbeat;
mod keys;
mod once;
mod schedule;
mod slot;
mod waiting;
mod watchdog;

pub use attempt::Run;
#[doc(no_inline)]
pub use bytes::Bytes;
pub use doubts::{Doubts, Resolution};
pub use error::{BoxError, CallError, OnceError};
pub use once::{Mark, Once, Outcome};
#[doc(no_inline)]
pub use quorate_idempotency::{AttemptToken, Fingerprint, Key, Policy, PolicyError, Remember};
pub use schedule::Schedule;
pub use slot::next_slot;

/// Cells are kept this much longer than needed, since the clocks of a store's servers differ.
const MAX_CLOCK_SKEW: std::time::Duration = std::time::Duration::from_secs(5 * 60);

/// The steps of [`Once::run`], for `quorate-idempotency-http`, which answers its client between
/// them. No part of the public API.
#[doc(hidden)]
pub mod shell {
    pub use quorate_clocks::internal::catch_panic;

    pub use crate::admission::{claim, claim_noting, end_of_wait, wait};
    pub use crate::attempt::{Ending, Reported, release, renewing, report, write_in};
    pub use crate::events::count_store_error;
    pub use crate::keys::PATIENCE;
    pub use crate::once::{is_repeatable, policy};
}
