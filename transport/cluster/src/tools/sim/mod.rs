//! `quorate sim`: runs simulated clusters with random faults, and explains the first run that
//! breaks a guarantee.
//!
//! Without `--real`, the nodes are Raft cores with a small stand-in for their driver. This is the
//! fastest way to test the protocol.
//!
#![doc = include_str!("real/about.md")]

pub(crate) mod args;
mod real;
mod report;
mod run;
pub(crate) mod scene;
mod sweep;

pub(crate) use run::run;
