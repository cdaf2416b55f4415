#![doc = include_str!("../README.md")]
//!
//! # Driving the machine
//!
//! After each call, drain `poll_write`, `poll_transmit` and `poll_event` of
//! [`Machine`](quorate_transport::Machine) until all three are empty, in any order. You may write
//! and send at your own pace: a message that depends on a write comes out only once the write is
//! confirmed.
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
