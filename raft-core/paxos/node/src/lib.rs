#![doc = include_str!("../README.md")]
#![cfg_attr(docsrs, feature(doc_cfg))]

mod admission;
mod callers;
mod cells;
mod directory;
mod disk;
mod driver;
mod error;
mod identity;
mod node;
mod peers;
mod start;
mod store;
mod sweep;
mod tables;

pub use bytes::Bytes;
pub use cells::PaxosCells;
pub use error::{ChangeFailed, Failed, Fault, OpenError};
pub use node::{Changed, Node};
pub use quorate_clocks::NodeId;
pub use quorate_paxos::{
    Cell, Config, Expected, Members, MembersRefused, Message, QuorumSet, Read, Refused, StartError,
    Version,
};
pub use quorate_raft_node::Founding;
/// [`Memory`] connects members in one process.
pub use quorate_transport::{Memory, Transport};
