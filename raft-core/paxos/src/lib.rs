#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | To | use |
//! |---|---|
//! | read a key | [`Paxos::load`] |
//! | write a key if nobody else has, or in any case | [`Paxos::swap`] |
//! | delete a key | [`Paxos::delete`]; nothing is left of it once all members have answered |
//! | give up at a deadline | [`Paxos::abandon`], which says whether the change can still happen |
//! | find out what has become of a change | [`Paxos::load`] with [`Read::Settled`] |
//! | let a resource refuse old lock holders | the [`Version`] as a fencing token: it grows with every change, also across deletion |
//! | replace members | [`Paxos::change_members`] |
//! | find out why an operation does not end | [`Paxos::explain`] |
//! | hold one lease, without a disk | [`lease`] |
//! | run all this on tokio, with a file | `quorate-paxos-node` |
//!
//! After each call, drain `poll_write`, `poll_transmit` and `poll_event` of
//! [`Machine`](quorate_transport::Machine) until all three are empty, in any order. You may write
//! and send at your own pace: a message that depends on a write comes out only once the write is
//! confirmed.
//!
//! # Limits
//!
//! * A change has three outcomes. [`Outcome::Unknown`] says that it may have happened, or may
//!   happen later.
//! * All records are in memory. [`Config`] limits their number and size. A value that is a slice of
//!   a larger buffer keeps that buffer in memory, so copy it before you write it.
//! * There are at most [`Members::MAX`] voters.
//! * Nodes that write the same key at the same time interrupt each other. With two of them, a write
//!   takes about one round trip more; with eight, several times as long. Send such writes to one
//!   node, or use Raft.
//! * A deleted key is removed from memory once *all* members have answered. So keys that are
//!   deleted while a member is down stay until it returns or is replaced.
//! * Nodes fail by stopping or by losing messages, never by lying. The transport must authenticate
//!   the sender.
//! * Disks keep what they have synced. A node whose disk was lost must not return under its old id,
//!   unless it was replaced by others before. `quorate-paxos-node` notices such a node; the machine
//!   does not.
#![cfg_attr(docsrs, feature(doc_cfg))]
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

pub mod lease;

mod acceptor;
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
mod members;
mod message;
mod paxos;
mod proposer;
mod reconfigure;
mod record;
mod removal;
mod slots;
mod task;
mod wire;

pub use ballot::{Ballot, Version};
pub use config::Config;
pub use error::{MembersRefused, Refused, StartError};
pub use event::{Abandoned, Cell, Event, Expected, Outcome, Read, Ticket};
pub use explain::{Explanation, Step};
pub use introduction::{Introduction, KnownDisk};
pub use members::Members;
pub use message::{Body, Change, Listed, Message};
pub use paxos::Paxos;
pub use quorate_raft_core::QuorumSet;
pub use record::{Record, RecordKey, Recovered};
