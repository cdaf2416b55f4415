//! Errors of the matrix clock.

use crate::Actor;

/// A version vector cannot be recorded by [`MatrixClock::record`](crate::MatrixClock::record) or
/// [`merge`](crate::MatrixClock::merge). Nothing was changed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MatrixRecordError {
    #[error("{member} is not a member: add it with join, or ignore its vector")]
    Unknown { member: Actor },
    #[error("{member} was removed after {last} events: it can only join as its next incarnation")]
    Removed { member: Actor, last: u64 },
    /// A member has seen an event of a removed member that does not count.
    #[error(
        "{member} has seen event {seen} of {removed}, which was removed after {last} events: \
         restart {member} from a snapshot"
    )]
    BeyondLast {
        member: Actor,
        removed: Actor,
        seen: u64,
        last: u64,
    },
}

/// An actor cannot [join](crate::MatrixClock::join) a group. Nothing was changed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MatrixJoinError {
    #[error("{member} cannot join: it is already a member")]
    AlreadyMember { member: Actor },
    #[error(
        "{member} cannot join: it was removed after {last} events; join as its next incarnation"
    )]
    Removed { member: Actor, last: u64 },
    /// The start lacks events that all members have seen and may have forgotten.
    #[error(
        "{member} cannot join with {start} events of {of}: all members have seen {stable}, and \
         may have forgotten them; start from a newer snapshot"
    )]
    BehindStable {
        member: Actor,
        of: Actor,
        start: u64,
        stable: u64,
    },
    /// The start includes an event of a removed member that does not count.
    #[error(
        "{member} cannot join with event {seen} of {removed}, which was removed after {last} \
         events: start from the snapshot of a member"
    )]
    BeyondLast {
        member: Actor,
        removed: Actor,
        seen: u64,
        last: u64,
    },
    #[error("{member} cannot join: the group already has the maximum of {limit} members")]
    TooMany { member: Actor, limit: usize },
}

/// A member cannot be [removed](crate::MatrixClock::remove). Nothing was changed.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MatrixRemoveError {
    #[error("cannot remove {member}: it is not a member")]
    Unknown { member: Actor },
    #[error("cannot remove {member}: it was already removed, after {last} events")]
    Removed { member: Actor, last: u64 },
    /// Another member has seen an event that would not count.
    #[error(
        "cannot remove {member} after {last} events: {seen_by} has seen {seen}; use the largest \
         count that any member has"
    )]
    Behind {
        member: Actor,
        seen_by: Actor,
        seen: u64,
        last: u64,
    },
    #[error("cannot remove {member}: it is the only member")]
    OnlyMember { member: Actor },
    /// The limit applies to removed members that are remembered.
    #[error(
        "cannot remove {member}: {limit} removed members are remembered already; call forget for \
         those whose events are stable"
    )]
    TooMany { member: Actor, limit: usize },
}
