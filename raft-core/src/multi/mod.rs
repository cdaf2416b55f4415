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
//! | has served a [lease read](crate::Raft::lease_read) in the last four election timeouts | what a `Raft` costs. In each heartbeat interval, the leader also asks each follower for a promise, in a message of its own |
//! | is not used for an election timeout | about 1,000 bytes of memory on each node. It keeps its leader, and from the next round trip on shares a single heartbeat with all such groups |
//! | is not used for [`hibernate_after`](MultiConfig::hibernate_after) | about 900 bytes of memory, most of it for the ids of the disks. It sleeps: it sends nothing and has no timers. Any command wakes it |
//!
//! `Host` of `quorate-raft-node` gives it a disk, a network and state machines.
//!
//! # The loop
//!
//! Drive it like one `Raft`. Each group has its own log and its own [record](crate::Save::Record),
//! so the members notice a replica that was lost. [`poll_write`](MultiRaft::poll_write) numbers the
//! writes of all groups in one sequence, so that they can share a file, and one sync makes all of
//! them durable. [`with`](MultiRaft::with) runs the commands of a group.
//!
//! This is `examples/groups.rs`. It handles every event that a driver must handle.
//!
//! ```
#![doc = include_str!("../../examples/groups.rs")]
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
mod elections;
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
    CreateError, GroupPersist, GroupSave, MultiConfig, MultiCounters, MultiEvent, UnknownGroup,
};

/// The position of a group in `Groups`, or in a list of groups.
type Place = u32;

const NOWHERE: Place = u32::MAX;
