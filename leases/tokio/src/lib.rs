// These definitions precede those of the README, whose links lead to files.
//! [lost writes]: quorate_cells#when-a-store-loses-writes
//! [which store]: quorate_cells#which-store
//! [`quorate-leases`]: quorate_leases
//!
#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]
#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // A driver reads the clock and starts a thread.

mod cell;
mod clock;
mod election;
mod error;
mod events;
mod holders;
mod keeper;
mod lease;
mod leases;
mod lines;
mod renewals;
mod table;
#[cfg(test)]
mod tests;

pub use election::WorkResult;
pub use error::{LeaseError, Lost};
pub use holders::{Holder, Holders};
pub use lease::{Lease, Term};
pub use leases::Leases;
#[doc(no_inline)]
pub use quorate_leases::{EndReason, FencingToken};
