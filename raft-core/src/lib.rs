//! [`Raft`]: Raft
//! [`Event`]: Event
//! [reference]: #what-to-use
//!
#![doc = include_str!("../README.md")]
//!
//! # What to use
//!
//! | To | use |
//! |---|---|
//! | propose on any member | [`Raft::propose_anywhere`] |
//! | write the time of leases and keys into commands | [`Raft::ready_term`] and [`Raft::propose_in_term`] |
//! | read the newest state on the leader | [`Raft::read`]; [`Raft::lease_read`] needs no messages, but trusts clocks |
//! | read the newest state on any member | [`Raft::read_anywhere`] |
//! | bound the age of the state on this member | [`Raft::current_as_of`] |
//! | add, remove or replace members | [`Raft::change_membership`] |
//! | go on after most voters are lost for good | [`Raft::recover`] |
//! | know how split brain and lost disks are detected | [`admission`] |
//! | start on data that a driver has written without a disk's record | [`Identity::before_records`] |
//! | choose another leader | [`Raft::transfer_leadership`] |
//! | replace a crashed leader sooner | [`Raft::handle_stopped`] |
//! | keep the leader while a large entry crosses a thin link | [`Raft::handle_busy_link`] |
//! | shorten the log | [`Raft::save_snapshot`], and answer [`Event::SnapshotWanted`] |
//! | survive the loss of a data centre | [`Config::zones`] or [`QuorumSet::majority_of`] |
//! | find out why nothing moves | [`Raft::explain`] |
//! | run thousands of groups on the same nodes | [`MultiRaft`] |
//! | send a message | [`Message::to_bytes`] and [`Message::from_bytes`] |
//! | turn entries, the vote and snapshots into bytes | [`wire`] |
//! | put messages, saved data, settings or the status into your own format | the feature `serde` |
//! | reproduce what a member did | [`recording`] |
#![no_std]

extern crate alloc;
#[cfg(any(feature = "std", test))]
extern crate std;

// rustdoc lists the methods of `Raft` in the order of these modules.
mod raft;

mod poll;
mod propose;
mod relay;

mod reads;

mod promises;

mod forward;
mod marks;

mod load;
mod snapshot;
pub mod status;

pub mod explain;
mod reconfigure;
mod transfer;

mod successor;

mod election;
mod stopped;

pub mod admission;
mod busy;
mod commit;

pub mod cause;
pub mod config;
pub mod entries;
pub mod entry;
pub mod error;
pub mod event;
pub mod membership;
pub mod message;
pub mod multi;
pub mod recording;
pub mod wire;

#[cfg(test)]
mod exhaustive;
mod follower;
mod gate;
mod log;
mod machine;
mod nonce;
mod progress;
mod queue;
mod regression;
mod replication;
mod save;
mod saved;
#[cfg(feature = "serde")]
mod serde_forms;
mod stall;
mod tagged;
mod uncompared;

#[doc(inline)]
pub use {
    config::Config,
    entries::Entries,
    entry::{Payload, Snapshot},
    event::{Event, Role},
    log::Recovered,
    membership::Membership,
    message::Message,
    multi::MultiRaft,
    raft::Raft,
    save::{Persist, PersistRef, Save, SaveRef},
};

#[doc(no_inline)]
pub use {
    bytes::Bytes,
    quorate_clocks::{Instant, NodeId},
    quorate_transport::{Receipt, Transmit, Write},
};

#[doc(hidden)]
pub use successor::Handicap;

#[doc(no_inline)]
pub use {
    admission::*, cause::*, config::*, entries::*, entry::*, error::*, event::*, explain::*,
    membership::*, message::*, status::*, tagged::Tagged,
};
