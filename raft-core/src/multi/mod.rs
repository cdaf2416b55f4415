//! Thousands of Raft groups on one node.
//!
//! A store that is split into ranges runs a Raft group for each range, and each node is a member of
//! thousands of groups. Most groups are idle. If every group had its own timers, messages and
//! queues, idle groups would cost more than busy ones: 10,000 groups on three nodes with ten
//! heartbeats per second send 400,000 messages per second that say nothing.
//!
//! A [`MultiRaft`] runs all groups of a node. Each group behaves like a [`Raft`](crate::Raft) of
//! its own, but they share the work:
//!
//! | a group that | costs |
//! |---|---|
//! | is in use | what a `Raft` costs. Its heartbeats travel with those of all other groups, in one message for each node. Between two commands, a heartbeat only updates a few numbers |
//! | is not used for an election timeout | some 300 bytes of memory on each node. It keeps its leader and its lease, and from the next round trip on shares a single heartbeat with all such groups |
//! | is not used for [`hibernate_after`](MultiConfig::hibernate_after) | some 100 bytes of memory. It sleeps: it sends nothing and has no timers. Any command wakes it |
//!
//! `Host` of `quorate-raft-node` gives it a disk, a network and state machines.
//!
//! # The loop
//!
//! Drive it like one `Raft`. [`poll_write`](MultiRaft::poll_write) numbers the writes of all groups
//! in one sequence, so that they can share a log, and one sync makes all of them durable.
//!
//! ```
//! use std::collections::VecDeque;
//!
//! use bytes::Bytes;
//! use quorate_clocks::{Instant, NodeId};
//! use quorate_raft_core::multi::{GroupId, MultiConfig, MultiEvent, MultiRaft};
//! use quorate_raft_core::{Config, Event, Membership, Payload, Recovered, Role};
//!
//! const GROUPS: u64 = 100;
//! let ids = [NodeId(0), NodeId(1), NodeId(2)];
//! let founders = Membership::of_voters(ids)?;
//! let mut nodes = Vec::new();
//! for id in ids {
//!     let config = MultiConfig::new(Config::joining(id));
//!     let mut node = MultiRaft::start(config, Instant::ORIGIN)?;
//!     for group in (0..GROUPS).map(GroupId) {
//!         node.create(group, founders.clone(), Recovered::default(), Instant::ORIGIN)?;
//!     }
//!     nodes.push(node);
//! }
//! let mut network = VecDeque::new();
//! let mut applied = 0;
//! for millis in 0..10_000 {
//!     let now = Instant::from_millis(millis);
//!     for (at, node) in nodes.iter_mut().enumerate() {
//!         if node.poll_timeout().is_some_and(|due| due <= now) {
//!             node.handle_timeout(now);
//!         }
//!         if millis == 9_000 {
//!             // By this time, all groups sleep. A command wakes only its own group.
//!             assert_eq!(node.counters().asleep, GROUPS);
//!             node.with(GroupId(7), now, |group| {
//!                 if group.role() == Role::Leader {
//!                     group.propose(Bytes::from("x = 1")).expect("the group has a leader");
//!                 }
//!             })?;
//!         }
//!         while let Some(write) = node.poll_write() {
//!             // A real driver writes `write.what` to its log and syncs it first.
//!             node.handle_written(write.receipt, now);
//!         }
//!         while let Some(transmit) = node.poll_transmit() {
//!             network.push_back((ids[at], transmit));
//!         }
//!         while let Some(event) = node.poll_event() {
//!             if let MultiEvent::Group { event: Event::Committed { entries }, .. } = event {
//!                 let commands = entries.iter().filter(|entry| matches!(entry.payload, Payload::Command(_)));
//!                 applied += commands.count();
//!             }
//!         }
//!     }
//!     while let Some((from, transmit)) = network.pop_front() {
//!         nodes[transmit.to.0 as usize].handle_message(from, transmit.message, now);
//!     }
//! }
//! assert_eq!(applied, 3);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

// The states of one member of a group (`group::State`). All of them keep the term, the vote and the
// log. They differ in their cost, and in the work that it takes to become awake again.
//
// | state     | when                        | heartbeats                  | file         |
// |-----------|-----------------------------|-----------------------------|--------------|
// | awake     | it has work                 | its own                     | `awake.rs`   |
// | dozing    | it is idle                  | its own, from a few numbers | `doze.rs`    |
// | supported | dozing, and the nodes agree | one for all such groups     | `support.rs` |
// | asleep    | idle for `hibernate_after`  | none                        | `sleep.rs`   |
//
// The `Raft` of a member that is not awake is packed into a few bytes (`packed.rs`). Only a member
// that was used within an election timeout keeps it whole (`early_doze.rs`).

// rustdoc lists the methods of `MultiRaft` in the order of these modules.
mod node;
mod schedule;

mod busy;
mod handle;
mod lend;

mod awake;
mod doze;
mod early_doze;
mod followers;
mod group;
mod heartbeats;
mod memory;
mod packed;
mod parcel;
mod peers;
mod settings;
mod sleep;
mod support;
mod supporting;
mod wire;

pub use handle::Group;
pub use node::MultiRaft;
pub use parcel::{Beats, GroupId, Parcel};
pub use settings::{
    CreateError, GroupPersist, MultiConfig, MultiCounters, MultiEvent, UnknownGroup,
};

/// The position of a group in `Groups`, or in a list of groups.
type Place = u32;

const NOWHERE: Place = u32::MAX;
