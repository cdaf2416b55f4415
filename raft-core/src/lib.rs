//! [`Raft`]: Raft
//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | To | use |
//! |---|---|
//! | propose on any member | [`Raft::propose_anywhere`] |
//! | read the newest state on the leader | [`Raft::read`]; [`Raft::lease_read`] needs no messages, but trusts clocks |
//! | read the newest state on any member | [`Raft::read_anywhere`] |
//! | bound the age of the state on this member | [`Raft::current_as_of`] |
//! | add, remove or replace members | [`Raft::change_membership`] |
//! | go on after most voters are lost for good | [`Raft::recover`] |
//! | detect split brain, and members whose disk was lost | [`Raft::identify`]; [`admission`] has the rules |
//! | choose another leader | [`Raft::transfer_leadership`] |
//! | shorten the log | [`Raft::compact`], and answer [`Event::SnapshotWanted`] |
//! | survive the loss of a data centre | [`Config::zones`] or [`QuorumSet::majority_of`] |
//! | find out why nothing moves | [`Raft::explain`] |
//! | run thousands of groups on the same nodes | [`MultiRaft`] |
//! | turn messages, entries, the vote and snapshots into bytes | [`wire`] |
//! | put an [`Index`], a [`Term`], a [`Position`] or a group's id into your own messages | the feature `serde` |
//! | reproduce what a member did | [`recording`] |
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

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
mod nonce;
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
mod successor;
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
    bytes::Bytes,
    quorate_clocks::{Instant, NodeId},
};

#[doc(hidden)]
pub use successor::Handicap;

#[doc(no_inline)]
pub use {
    admission::*, cause::*, config::*, entries::*, entry::*, error::*, event::*, explain::*,
    membership::*, message::*, status::*, tagged::Tagged,
};
