//! [`Machine`]: quorate_transport::Machine
//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | simulate your machines | [`Process`] and [`World`] |
//! | choose the faults | [`Faults::swarm`] for a random mix, [`Faults::with`] for one kind |
//! | cause a fault at a certain moment | [`World::crash`], [`World::pause`], [`World::partition`], [`World::set_clock`] |
//! | check safety | the check of [`World::run_until`], which runs after every step |
//! | run a slow check less often | [`World::run_and_bisect`], which still finds the failing step |
//! | check that the system recovers | [`World::calm`], which ends all faults |
//! | check what clients saw | a history for `quorate-consistency`, with the times of [`World::now`] |
//! | ask nodes in a check, without a line in the trace | [`World::ask`] |
//! | see what happened before a failure | [`World::record_ladder`] and [`Ladder`] |
//! | find the faults that a failure needs | [`shrink`] |
//! | find bugs that need several rare events | [`explore`] |
//! | test the encoding of messages | [`Codec`] |
//! | check that a run is reproducible | [`check_determinism`] |
//!
//! # What is simulated
//!
//! | wrong assumption | faults |
//! |---|---|
//! | the network is reliable | [`Link::loss_ppm`], [`Link::burst_ppm`], [`Link::duplicate_ppm`], [`Faults::partition`] in six shapes and in one direction |
//! | latency is zero | [`Link::delay`], [`Link::distribution`], [`Link::slow_ppm`]; messages overtake each other |
//! | bandwidth is infinite | [`Link::rate`], with a queue that overflows |
//! | the network is secure | [`Link::corrupt_ppm`], [`Link::misdeliver_ppm`] |
//! | topology does not change | [`Faults::churn`], [`World::join`], [`World::leave`] |
//! | there is one administrator | [`Faults::is_mixed`]: nodes with different versions and settings |
//! | transport cost is zero | [`Process::carry`] with a [`Codec`] encodes and decodes every message |
//! | the network is homogeneous | [`World::set_link`], for each direction |
//! | clocks agree | [`Faults::clock_offset`], [`Faults::clock_drift_ppm`], [`Faults::clock_steps`], [`Faults::clock_freeze`] |
//! | a write is durable at once | it is durable after its sync; a crash loses the others, [keeps some](Faults::keep_unsynced_ppm), or [keeps a part of one](Faults::torn_write_ppm) |
//! | the disk is honest | [`Faults::lying_sync_ppm`], [`Faults::bit_rot_ppm`], [`Faults::misdirected_write_ppm`] |
//! | the disk works | [`Faults::sync_delay`], [`Faults::failing_sync_ppm`], [`Faults::full_disk`] |
//! | a node is up or down | [`Faults::crash`], [`Faults::pause`], [`Faults::amnesia_ppm`] |
//! | an unreachable node is down | [`Faults::hint_ppm`] |
//! | a driver polls in a fixed order | the order is random |
//!
//! [`Stats`] counts how often each fault happened. A fault that never happened was not tested.
#![no_std]

extern crate alloc;
#[cfg(test)]
extern crate std;

pub mod draws;
pub mod faults;
pub mod process;
pub mod search;

mod clock;
mod codec;
mod failure;
mod ladder;
mod stats;
mod trace;
mod world;

pub use clock::Clock;
pub use codec::Codec;
pub use failure::Failure;
#[doc(inline)]
pub use faults::{Fault, Faults, Link, Span};
pub use ladder::Ladder;
#[doc(inline)]
pub use process::{Life, Process};
#[doc(inline)]
pub use search::{check_determinism, explore, shrink};
pub use stats::Stats;
pub use world::World;

#[doc(no_inline)]
pub use draws::*;
#[doc(no_inline)]
pub use faults::*;
#[doc(no_inline)]
pub use process::*;
#[doc(no_inline)]
pub use search::*;
