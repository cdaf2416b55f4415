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
//! | find out whether a change has happened | [`Paxos::load`] with [`Read::Settled`] |
//! | find out why an operation does not end | [`Paxos::explain`] |
//! | replace members | [`Paxos::change_members`] |
//! | hold a lease without a disk | [`lease::PaxosLease`] |
//!
//! # Driving the machine
//!
//! After each call, drain `poll_write`, `poll_transmit` and `poll_event` of
//! [`Machine`](quorate_transport::Machine) until all three are empty, in any order. You may write
//! and send at your own pace: a message that depends on a write comes out only once the write is
//! confirmed.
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
mod seats;
mod slots;
mod tag;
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
#[doc(hidden)]
pub use tag::{Standing, Tag};
