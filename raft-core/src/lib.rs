//! Raft as a deterministic state machine without I/O, to embed in your own system.
//!
//! Several machines must agree on one sequence of commands, although messages get lost and a
//! minority of the machines may fail. [Raft](https://raft.github.io/raft.pdf) solves this, but
//! embedding it is hard: a vote or an acknowledgement must not leave before the data behind it is
//! durable. This crate enforces that order. You provide the clock, the disk and the network.
//!
//! ```
//! use std::collections::VecDeque;
//!
//! use quorate_clocks::{Instant, NodeId};
//! use quorate_raft_core::{Config, Event, Payload, Raft, Recovered, Role};
//!
//! // Three members in one thread. A real process runs one member.
//! let ids = [0, 1, 2].map(NodeId);
//! let start = |id| Raft::new(Config::new(id, ids), Recovered::default(), id.0, Instant::ORIGIN);
//! let mut members = ids.into_iter().map(start).collect::<Result<Vec<_>, _>>()?;
//! let (mut network, mut applied) = (VecDeque::new(), Vec::new());
//! for millis in 0..5_000 {
//!     let now = Instant::from_millis(millis);
//!     for (id, raft) in ids.into_iter().zip(&mut members) {
//!         if raft.poll_timeout().is_some_and(|due| due <= now) {
//!             raft.handle_timeout(now);
//!         }
//!         if millis == 4_000 && raft.role() == Role::Leader {
//!             raft.propose("x = 1".into(), now)?;
//!         }
//!         while let Some(write) = raft.poll_write() {
//!             // Write `write.what` to the log and sync it. Then confirm the write.
//!             raft.handle_written(write.receipt, now);
//!         }
//!         while let Some(transmit) = raft.poll_transmit() {
//!             network.push_back((id, transmit));
//!         }
//!         while let Some(event) = raft.poll_event() {
//!             let Event::Committed { entries } = event else { continue };
//!             for entry in &entries {
//!                 if let Payload::Command(command) = entry.payload {
//!                     applied.push((id, command.clone()));
//!                 }
//!             }
//!         }
//!     }
//!     while let Some((from, transmit)) = network.pop_front() {
//!         members[transmit.to.0 as usize].handle_message(from, transmit.message, now);
//!     }
//! }
//! assert_eq!(applied.len(), 3, "each member has applied the command");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! After each call, drain `poll_write`, `poll_transmit` and `poll_event` until all three are empty,
//! in any order. You may write, send and apply at your own pace. The example `driver` adds a slow
//! disk, a restart and a new member. `quorate-raft-node` is a complete driver on tokio.
//!
//! | To | use |
//! |---|---|
//! | propose on any member | [`Raft::propose_anywhere`] |
//! | read the newest state on the leader | [`Raft::read`]; [`Raft::lease_read`] needs no messages, but trusts clocks |
//! | read the newest state on any member | [`Raft::read_anywhere`] |
//! | bound the age of the state on this member | [`Raft::current_as_of`] |
//! | add, remove or replace members | [`Raft::change_membership`] |
//! | go on after most voters are lost for good | [`Raft::recover`] |
//! | notice a second cluster and members whose disk was lost | [`Raft::identify`]; [`admission`] has the rules |
//! | choose another leader | [`Raft::transfer_leadership`] |
//! | shorten the log | [`Raft::compact`], and answer [`Event::SnapshotWanted`] |
//! | survive the loss of a data centre | [`Config::zones`] or [`QuorumSet::majority_of`] |
//! | find out why nothing moves | [`Raft::explain`] |
//! | run thousands of groups on the same nodes | [`MultiRaft`] |
//! | send messages as bytes | [`wire`] |
//! | put an [`Index`], a [`Term`], a [`Position`] or a group's id into your own messages | the feature `serde` |
//! | reproduce what a member did | [`recording`] |
//!
//! # Limits
//!
//! * Members fail by stopping or by losing messages, never by lying. The transport must
//!   authenticate the sender.
//! * Disks keep what they have synced. [`Config::log_regression`] sets what happens if one does
//!   not.
//! * [`Raft::lease_read`] returns old data if clock rates differ by more than
//!   [`Config::clock_drift_ppm`]. A bound on the age of a member's state is only correct if that
//!   member's clock runs steadily. Nothing else depends on clocks for its safety.
//! * A cluster has at most 1,024 members.
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;

pub mod admission;
pub mod cause;
pub mod config;
pub mod entries;
pub mod entry;
pub mod error;
pub mod event;
pub mod explain;
pub mod membership;
pub mod message;
pub mod multi;
pub mod recording;
pub mod status;
pub mod wire;

mod commit;
mod election;
#[cfg(test)]
mod exhaustive;
mod follower;
mod forward;
mod gate;
mod load;
mod log;
mod machine;
mod marks;
mod poll;
mod progress;
mod propose;
mod queue;
mod raft;
mod reads;
mod reconfigure;
mod regression;
mod relay;
mod replication;
mod saved;
mod snapshot;
mod stall;
mod tagged;
mod transfer;
mod uncompared;

#[doc(inline)]
pub use {
    config::Config,
    entries::Entries,
    entry::{Payload, Snapshot},
    event::{Event, Persist, Role},
    log::Recovered,
    membership::Membership,
    message::Message,
    multi::MultiRaft,
    raft::Raft,
};

#[doc(no_inline)]
pub use {
    admission::*, cause::*, config::*, entries::*, entry::*, error::*, event::*, explain::*,
    membership::*, message::*, status::*, tagged::Tagged,
};
