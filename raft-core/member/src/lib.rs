//! A replicated service from one method.
#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests use real files")
)]

mod address;
mod alone;
mod answer;
mod any_node;
mod app;
mod book;
mod calls;
mod changes;
mod client;
mod codec;
mod entry;
mod error;
mod groups;
mod leading;
mod local;
mod member;
mod notes;
mod raft_thread;
mod replica;
mod roster;
mod serve;
mod settings;
mod start;
mod tcp;
mod writer;

pub use app::{App, Note, Stored};
pub use changes::{Change, Changes};
pub use client::{Client, ClientSettings};
pub use error::Error;
pub use groups::Groups;
pub use member::Member;
/// Types of the node, so that you need not depend on `quorate-raft-node`.
pub use quorate_raft_node::{
    ClusterId, Config, Contact, Counters, Fault, FlightRecorder, GroupId, Histogram, Index,
    Membership, NodeId, NodeOptions, NodeStatus, Pace, Position, ReadAt, ReadLevel, Recovery,
    Rejection, Rest, Role, Status, StoreError, Term, Times,
};
pub use quorate_tcp::TlsOptions;
pub use roster::Roster;
pub use settings::Settings;

/// What the simulator and the service `quorate` share with this crate.
#[doc(hidden)]
pub mod seam {
    pub use quorate_tcp::{CallError, Origin};

    pub use crate::address::{cluster_number, host_and_port, within_limit};
    pub use crate::alone::Alone;
    pub use crate::calls::{Boxed, Calls, Link};
    pub use crate::client::client;
    pub use crate::entry::SessionLimits;
    pub use crate::member::answerer;
    pub use crate::raft_thread::RaftThread;
    pub use crate::roster::{handle, steps};
    pub use crate::start::{World, start};
}
