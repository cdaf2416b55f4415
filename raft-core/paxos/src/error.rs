//! Errors: one type for each operation.

use alloc::boxed::Box;

use quorate_clocks::NodeId;
use thiserror::Error;

use crate::Members;

/// An operation was refused. It has not begun.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Refused {
    #[error("the key is empty; use a key of at least one byte")]
    EmptyKey,
    #[error(
        "the key has {bytes} bytes, the limit is {limit}; shorten it, or raise \
         `Config::max_key_bytes`"
    )]
    LongKey { bytes: usize, limit: usize },
    #[error(
        "the value has {bytes} bytes, the limit is {limit}; shorten it, or raise \
         `Config::max_value_bytes`"
    )]
    LongValue { bytes: usize, limit: usize },
    #[error(
        "this node holds {limit} keys, which is the limit; delete some, or raise \
         `Config::max_keys` on all nodes"
    )]
    TooManyKeys { limit: usize },
    #[error(
        "{limit} operations have not ended, which is the limit; retry later, or raise \
         `Config::max_operations`"
    )]
    TooManyOperations { limit: usize },
    #[error("this node does not know any members; add it with `change_members` on one of them")]
    NotJoined,
}

/// A change of the members was refused. It has not begun.
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MembersRefused {
    #[error("there would be no voters; name at least one")]
    Empty,
    #[error(
        "the old and the new voters are {count} nodes, the limit is {}; replace fewer at a time",
        Members::MAX
    )]
    TooMany { count: usize },
    #[error(
        "another change of the members is under way ({members}); wait for its end, or call this \
         with the same voters to finish it"
    )]
    Busy { members: Box<Members> },
    #[error(transparent)]
    Refused(#[from] Refused),
}

/// A node cannot start.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum StartError {
    #[error(
        "`Config::founders` has more than {} voters; start with fewer",
        Members::MAX
    )]
    TooManyFounders,
    #[error("`Config::{setting}` is 0; set it to at least 1")]
    Zero { setting: &'static str },
    #[error(
        "{id} has a `DiskRecord` but no data, so it has forgotten its promises. Pass the saved \
         records to `Recovered::apply`. If they are lost, replace {id} by a node with another id"
    )]
    MissingData { id: NodeId },
}

/// Why the members do not let this node take part.
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Rejection {
    /// The members know this node on another disk.
    #[error(
        "{id} has run on another disk before, and has forgotten its promises. Check that its \
         `DiskRecord` is saved and passed to each start. If the disk is lost, start a node with \
         another id and `Config::joining`, and replace {id} with `change_members`"
    )]
    LostDisk { id: NodeId },
}

/// Why this node and a peer do not work together. The text follows the name of this node.
#[derive(Clone, Copy, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Conflict {
    #[error(
        "does not vote, because its disk is an older copy: {peer} remembers a later start. \
         Replace this node by a new one with another id"
    )]
    OlderCopy { peer: NodeId },
    #[error("ignores {peer}, which belongs to another cluster. Check the storage of both nodes")]
    OtherCluster { peer: NodeId },
    #[error(
        "is known to {peer} on another disk. Check the storage of this node and the address \
         of {peer}. If the disk was lost, replace this node by a new one with another id"
    )]
    OtherDisk { peer: NodeId },
}
