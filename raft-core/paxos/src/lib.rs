//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | to | use |
//! |---|---|
//! | read, write or delete a record | [`Paxos::load`], `swap`, `delete` |
//! | refuse the writes of an older owner | a record's `Version` as a fencing token; it grows with every change, also across deletion |
//! | end an operation at the caller's deadline | [`Paxos::abandon`], which tells whether it can still happen |
//! | make sure that a change can no longer happen | [`Paxos::load`] with [`Read::Settled`] |
//! | find out why an operation does not end | [`Paxos::explain`] |
//! | replace members | [`Paxos::change_members`] |
//! | put messages and records into your own format | the feature `serde` |
//! | hold a lease without a disk | [`lease::PaxosLease`] |
//!
//! # Driving the machine
//!
//! After each call, drain [`Paxos::poll_write`], `poll_transmit` and `poll_event` until all three
//! are empty, in any order. You may write and send at your own pace: a message that depends on a
//! write comes out only once the write is confirmed.
//!
//! # Changes with an unknown outcome
//!
//! If several nodes write one key at the same time, some changes end with [`Outcome::Unknown`]. A
//! read with [`Read::Settled`] ends such a change, but does not tell whether it has happened:
//! another writer may have overwritten it. With a plain counter, a retry can count twice, and
//! giving up can lose an addition.
//!
//! So let the value tell. Give each writer a number in the value, which only that writer changes:
//!
//! 1. Read the key. If your number has grown since your last finished change, this one is done.
//! 2. Otherwise make the change, raise your number, and swap with [`Expected::same_as`].
//! 3. Unless the swap ends with [`Outcome::Applied`], go back to step 1.
//!
//! After a restart, learn your number with [`Read::Settled`]. The front page of
//! `quorate-paxos-node` shows a counter that works this way.
//!
//! # Disks and members
//!
//! Each disk and each cluster has a random id, and the members record one disk for each voter. A
//! node votes only on that disk, and ignores the nodes of other clusters: see [`Event::Conflict`].
//! After a start, it waits to hear from all voters, for at most twice [`Config::retry_interval`].
//!
//! A voter that was down when it was added counts as down until a quorum of the others has recorded
//! its disk. So read a key on each new node before you rely on it.
//!
//! # Data from before disk records
//!
//! Version 0.1.4 saved no [`DiskRecord`]. Start its data with [`Identity::before_records`], one
//! node at a time. Upgrade the nodes that are no voters first. The cluster keeps working, and gets
//! its id once all voters are upgraded and run. Until then, a lost disk can go unnoticed, and a
//! node can roll back if it keeps its record for the next upgrade. From then on, the cluster
//! ignores machines of 0.1.4. Remove the call after the upgrade, because it also trusts an old
//! backup.
//!
//! A machine of 0.1.4 cannot vouch for an empty disk. So a new node of this version votes only once
//! a quorum is upgraded, itself included. To add a voter before that, start it with 0.1.4.
//!
//! # Backups
//!
//! Do not restore one member of several: replace it. If all members are restored without their
//! [`DiskRecord`]s, all are rejected, and the cluster cannot be repaired. So to back up a whole
//! cluster, stop all nodes, and copy the data of each with its record. Restore these copies only
//! all together, while all nodes are stopped.
//!
//! A sole voter can be restored without its record: see [`Identity::with_founding`].
//!
//! # Costs
//!
//! The table is for three nodes, one of which is the caller's own.
//!
//! | | message delays | disk writes in a row |
//! |---|---:|---:|
//! | write a record | 4 | 2 |
//! | write it again from the same node | 2 | 1 |
//! | read it | 2 | 0 |
//! | read it during a write, without retries | up to 6 | up to 2 |
//! | Raft: write at the leader | 2 | 1 |
//! | Raft: write elsewhere | 4 | 1 |
//!
//! So a Raft leader near the writers is as fast or faster for first writes. A record also needs
//! several times the processor time of a log entry. The folder `benches` has the measurements.
//!
//! If two nodes write the same key at the same time, a write takes about one round trip more. With
//! eight nodes, it takes several times as long. Send such writes to one node, or use Raft.
//!
//! A value that is a slice of a larger buffer keeps that buffer in memory, so copy it before you
//! write it. A deleted key is removed once *all* members have answered. While a member is down,
//! deleted keys stay until that member returns or is replaced.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

pub mod lease;

mod acceptor;
mod admission;
mod ballot;
mod config;
mod error;
mod event;
#[cfg(test)]
mod exhaustive;
mod explain;
mod gate;
mod introduction;
#[cfg(test)]
mod known_bugs;
mod machine;
mod members;
mod message;
mod paxos;
mod proposer;
mod reconfigure;
mod record;
mod removal;
mod seats;
#[cfg(feature = "serde")]
mod serde_forms;
mod slots;
mod tag;
mod task;
mod wire;

pub use admission::{DiskRecord, Identity};
pub use ballot::{Ballot, Version};
pub use config::Config;
pub use error::{Conflict, MembersRefused, Refused, Rejection, StartError};
pub use event::{Abandoned, Cell, Event, Expected, Outcome, Read, Ticket};
pub use explain::{Explanation, Step};
#[doc(hidden)]
pub use introduction::{Introduction, KnownDisk};
pub use members::Members;
pub use message::{Body, Change, Listed, Message};
pub use paxos::Paxos;
#[doc(no_inline)]
pub use quorate_clocks::{Instant, NodeId};
pub use quorate_raft_core::{Founding, QuorumSet};
pub use record::{Record, RecordKey, Recovered, Save};
#[doc(hidden)]
pub use tag::{Standing, Tag};
