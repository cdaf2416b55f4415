//! Runs distributed state machines in a simulated world, where a seed reproduces every failure.
//!
//! # The problem
//!
//! The worst bugs need several faults at once: a node crashes between two writes, another is
//! paused, and an old message arrives late. Tests with real sockets rarely meet such a case and
//! cannot repeat it. This simulator decides when each message arrives, what each clock shows and
//! which write survives a crash. All decisions follow from a seed, so anybody can reproduce a
//! failure from its seed.
//!
//! # Example
//!
//! Two nodes agree on the largest number that either of them has received. The test checks safety
//! after every step. Once all faults have ended, it checks that both nodes agree.
//!
//! ```
//! use core::time::Duration;
//! use quorate_clocks::{Instant, NodeId};
//! use quorate_sim::{Faults, Life, Process, World};
//! use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};
//!
//! /// Writes each new largest number to its disk. Sends the last durable one to the other node every second.
//! #[derive(Clone)]
//! struct Node { id: NodeId, largest: u64, durable: u64, is_new: bool, receipt: Receipt, next: Instant, is_due: bool }
//!
//! impl Node {
//!     fn offer(&mut self, number: u64) {
//!         if number > self.largest {
//!             self.largest = number;
//!             self.is_new = true;
//!         }
//!     }
//! }
//!
//! impl Machine for Node {
//!     type Message = u64;
//!     type Write = u64;
//!     type Event = ();
//!     fn handle_message(&mut self, _from: NodeId, number: u64, _now: Instant) { self.offer(number) }
//!     fn handle_timeout(&mut self, now: Instant) {
//!         if now >= self.next {
//!             self.is_due = true;
//!             self.next = now + Duration::from_secs(1);
//!         }
//!     }
//!     fn handle_written(&mut self, receipt: Receipt, _now: Instant) {
//!         // The newest write has the largest number.
//!         if receipt == self.receipt { self.durable = self.largest }
//!     }
//!     fn poll_transmit(&mut self) -> Option<Transmit<u64>> {
//!         let to = NodeId(3 - self.id.0);
//!         core::mem::take(&mut self.is_due).then_some(Transmit { to, lane: Lane::Urgent, message: self.durable })
//!     }
//!     fn poll_write(&mut self) -> Option<Write<u64>> {
//!         core::mem::take(&mut self.is_new).then(|| {
//!             self.receipt = self.receipt.next();
//!             Write { receipt: self.receipt, what: self.largest }
//!         })
//!     }
//!     fn poll_event(&mut self) -> Option<()> { None }
//!     fn poll_timeout(&self) -> Option<Instant> { Some(self.next) }
//! }
//!
//! /// Starts the nodes from their disks, and stores their writes.
//! struct Pair;
//!
//! impl Process for Pair {
//!     type Machine = Node;
//!     type Disk = u64;
//!     fn start(&mut self, life: Life, disk: &u64) -> Node {
//!         let (id, next) = (life.id, life.now);
//!         Node { id, largest: *disk, durable: *disk, is_new: false, receipt: Receipt::default(), next, is_due: false }
//!     }
//!     fn persist(&mut self, _id: NodeId, disk: &mut u64, write: &u64) { *disk = *write }
//!     fn event(&mut self, _id: NodeId, _node: &mut Node, _disk: &mut u64, _event: (), _now: Instant) {}
//! }
//!
//! for seed in 0..20 {
//!     let mut world = World::new(Pair, seed, Faults::swarm(seed), [NodeId(1), NodeId(2)]);
//!     let is_safe = |world: &World<Pair>| world.machines().try_for_each(|(id, node)| {
//!         let disk = *world.disk(id).unwrap();
//!         if node.durable <= disk { Ok(()) } else { Err(format!("{id} has lost {}", node.durable)) }
//!     });
//!     world.call(NodeId(1), |node, _now| node.offer(7));
//!     world.run_until(Instant::from_millis(60_000), is_safe)?;
//!     world.calm();
//!     world.run_until(Instant::from_millis(70_000), is_safe)?;
//!     let numbers: Vec<u64> = world.machines().map(|(_, node)| node.largest).collect();
//!     assert_eq!(numbers[0], numbers[1]);
//! }
//! # Ok::<(), quorate_sim::Failure>(())
//! ```
//!
//! The example `primary_backup` finds a bug in a replicated register, and draws the failure.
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
//!
//! # Limits
//!
//! * Machines must be deterministic: no real clocks, random numbers, threads or iteration over hash
//!   maps.
//! * A call to a machine takes no simulated time.
//! * Random bit rot, misdirected writes and lost disks only hit a minority of the nodes, because
//!   most protocols cannot recover from more. For the same reason, [`Faults::swarm`] leaves [some
//!   faults](Fault::is_opt_in) out.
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
