use std::fmt;

use quorate_raft_node::{Fault, NodeId, StartError};

/// Why a call has failed. A business error, such as an empty account, is a
/// [`Response`](crate::App::Response) instead.
///
/// | error | has the command run? | what to do |
/// |---|---|---|
/// | [`NotDone`](Self::NotDone) | no, and it never will | retry later, or on another member |
/// | [`Refused`](Self::Refused) | no, and it never will | remove the cause that the text names |
/// | [`NeedsUpgrade`](Self::NeedsUpgrade) | no, and it never will | start, upgrade or remove the members that it names |
/// | [`Removed`](Self::Removed), [`Start`](Self::Start), [`Fault`](Self::Fault) | no, and it never will | use another member |
/// | [`NumberUsed`](Self::NumberUsed) | not in this call, but maybe in an earlier one | go on after the number that it names |
/// | [`ResponseLost`](Self::ResponseLost) | yes, once | read the state |
/// | [`Unknown`](Self::Unknown) | at most once, maybe later | repeat it only if it has a [number](crate::App::number), or if that is harmless |
///
/// `Debug` prints the same text as `Display`, so that `main` can return the error.
#[derive(Clone, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The call had no effect. The timeout has passed, too many calls wait, or the member is
    /// stopping, was shut down, or is [marked as diverged](crate::Member::verify).
    #[error("not done: {0}")]
    NotDone(String),
    /// The call may have had its effect, or may have it later.
    #[error("the outcome is unknown: {0}")]
    Unknown(String),
    /// The command has run, but its response is not available.
    #[error("the command has run, but its response is lost: {0}")]
    ResponseLost(String),
    /// The call had no effect, and a retry does not help.
    #[error("refused: {0}")]
    Refused(String),
    /// These members have not announced the [version](crate::App::since) that the command needs.
    /// While all members hold their version, the error names all of them.
    ///
    /// An old command gets this error from a newer member if these members may have the cluster's
    /// version, and none has answered or [accepted such a command](crate::App#upgrades).
    #[error(
        "the command needs a newer `App::VERSION` on {}. Start, upgrade or remove them first, or \
         unset their `hold_version`",
        list(.0)
    )]
    NeedsUpgrade(Vec<NodeId>),
    /// A command of this [writer](crate::App::number) has run with the same or a higher number. The
    /// value is its newest number.
    #[error(
        "the writer has used its numbers up to {0}. This call has not run the command, but an \
         earlier one may have"
    )]
    NumberUsed(u64),
    /// The member was removed from its cluster. On a host of [`Groups`](crate::Groups), the group
    /// has moved away or was deleted.
    #[error(
        "this member was removed from its cluster, or this host had a group with this id, which \
         has moved away or was deleted. Use another id for a new group, and keep the directory of \
         the host. Only a single `Member` starts again without its data, with `join` or \
         `replaces_itself`"
    )]
    Removed,
    /// The member cannot start or join.
    #[error("cannot start the member: {0}")]
    Start(String),
    /// A failure has ended the member. Remove the cause, and start it again.
    #[error("the member has stopped: {0}")]
    Fault(Fault),
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl Error {
    pub(crate) fn of_handles(error: crate::StoreError) -> Self {
        Self::Start(error.to_string())
    }

    /// The error of a call that gives up. `is_in_doubt` says that an attempt may have had an
    /// effect.
    pub(crate) const fn unfinished(is_in_doubt: bool, why: String) -> Self {
        if is_in_doubt {
            Self::Unknown(why)
        } else {
            Self::NotDone(why)
        }
    }

    pub(crate) fn of_start(error: StartError) -> Self {
        match error {
            StartError::Removed { .. } => Self::Removed,
            StartError::Restore { .. } => Self::Start(format!(
                "{error}. If another version has written it, start that version. If it is \
                 damaged, and the other members are a working majority, replace this member"
            )),
            StartError::MessageLimit {
                needed_bytes,
                limit_bytes,
            } => Self::Start(format!(
                "Raft could send {needed_bytes} bytes in one message, but a message has at most {} \
                 MiB, including a header of less than 1 KiB. Lower `raft.max_command_bytes`, \
                 `raft.max_append_bytes` or `raft.snapshot_chunk_bytes` in `Settings::tune`",
                limit_bytes.div_ceil(1 << 20)
            )),
            error => Self::Start(error.to_string()),
        }
    }
}

pub(crate) fn list(ids: &[NodeId]) -> String {
    Vec::from_iter(ids.iter().map(NodeId::to_string)).join(", ")
}
