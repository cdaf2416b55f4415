//! Errors: one type for each operation.

use alloc::boxed::Box;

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
}
