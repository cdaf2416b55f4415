//! One error type per operation, and the faults that end a node.

use std::any::Any;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_clocks::internal::panic_message;
use quorate_raft_core::multi::GroupId;
use quorate_raft_core::{
    ChangeError, Index, MembershipError, Position, RecoverError, Rejection, TransferError,
};
use quorate_raft_log::{ClaimError, GroupInUse, ReadError, StoreError, WriteError};

use crate::RestoreError;

/// An error of [`Node::propose`](crate::Node::propose),
/// [`Node::propose_anywhere`](crate::Node::propose_anywhere) and
/// [`Node::propose_many`](crate::Node::propose_many).
///
/// | failure | did the command run? | what to do |
/// |---|---|---|
/// | [`NotLeader`](Self::NotLeader) | no | propose to the leader |
/// | [`Transferring`](Self::Transferring) | no | retry with the next leader |
/// | [`Overloaded`](Self::Overloaded) | no | retry later |
/// | [`TooLarge`](Self::TooLarge) | no | send a smaller command |
/// | [`Lost`](Self::Lost) | no, and it never will | retry |
/// | [`Unknown`](Self::Unknown) | it may have run, or may run later | retry only if running it twice is harmless |
/// | [`Stopped`](Self::Stopped) | no | propose to another member |
/// | [`Skipped`](Self::Skipped) | no | retry without the command that was too large |
///
/// Treat a timeout of your own like `Unknown`.
///
/// ```
/// use quorate_raft_node::{NodeId, ProposeFailed};
///
/// let failed = ProposeFailed::NotLeader { leader: Some(NodeId(2)) };
/// assert!(failed.is_retryable() && !failed.may_have_happened());
/// assert_eq!(failed.leader(), Some(NodeId(2)));
/// assert_eq!(
///     failed.to_string(),
///     "this node is not the leader, and did not propose the command; ask n2"
/// );
/// assert!(ProposeFailed::Stopped.is_retryable());
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ProposeFailed {
    /// This node is not the leader.
    #[error("this node is not the leader, and did not propose the command; {}", hint(.leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// This node is transferring its leadership.
    #[error(
        "this node is transferring its leadership to {to}, and did not propose the command; retry \
         with {to}"
    )]
    Transferring {
        /// The next leader.
        to: NodeId,
    },
    /// Too many proposals wait, by number or by bytes.
    #[error(
        "too many proposals wait, and this one was refused; retry later, or raise the limits \
         NodeOptions::max_open_proposals and Config::max_uncommitted_bytes"
    )]
    Overloaded,
    /// The command is too large for one entry.
    #[error(
        "the command has {bytes} bytes, and the limit is {limit_bytes}; send a smaller one, or \
         raise Config::max_command_bytes"
    )]
    TooLarge {
        /// The size of the command.
        bytes: usize,
        /// The limit, [`Config::max_command_bytes`](quorate_raft_core::Config::max_command_bytes).
        limit_bytes: usize,
    },
    /// A new leader replaced the entry. The command never runs.
    #[error("a new leader replaced the command, which will never run; propose it again")]
    Lost,
    /// The command was proposed, but this node cannot know its result: the node stopped, stalled,
    /// was removed from the cluster, or received a snapshot from a new leader. Or the leader's
    /// answer to [`propose_anywhere`](crate::Node::propose_anywhere) was lost or late. The command
    /// may have run, or may run later.
    #[error("the command was proposed, and this node cannot know whether it ran or will run")]
    Unknown,
    /// The node has stopped or is stopping.
    #[error("this node has stopped, and did not propose the command; use another member")]
    Stopped,
    /// An earlier command in the same call of [`propose_many`](crate::Node::propose_many) was too
    /// large.
    #[error(
        "the command was not proposed, because an earlier one of its batch is too large; retry \
         without that one"
    )]
    Skipped,
}

impl ProposeFailed {
    /// Whether the command may have run, or may run later. If `false`, it did not and never will.
    pub const fn may_have_happened(&self) -> bool {
        matches!(self, Self::Unknown)
    }

    /// Whether the command did not run, and the same command can succeed if you propose it again:
    /// to the [`leader`](Self::leader), or to another member if the leader is unknown.
    pub const fn is_retryable(&self) -> bool {
        matches!(
            self,
            Self::NotLeader { .. }
                | Self::Transferring { .. }
                | Self::Overloaded
                | Self::Lost
                | Self::Stopped
                | Self::Skipped
        )
    }

    /// The leader, or the next one, if known.
    pub const fn leader(&self) -> Option<NodeId> {
        match self {
            Self::NotLeader { leader } => *leader,
            Self::Transferring { to } => Some(*to),
            _ => None,
        }
    }
}

/// An error of [`Node::read`](crate::Node::read). Reads have no effect, so you can always retry:
/// after [`Stopped`](Self::Stopped) on another member.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ReadFailed {
    /// This node is not the leader, or stepped down before a majority confirmed the read.
    #[error("this node is not the leader, and cannot serve a linearizable read; {}", hint(.leader))]
    NotLeader {
        /// The leader, if known.
        leader: Option<NodeId>,
    },
    /// For [`ReadLevel::Anywhere`](crate::ReadLevel::Anywhere): no leader is known, the leader
    /// changed, or it did not answer within an election timeout.
    #[error("no leader confirmed this read; retry")]
    NoLeader,
    /// Too many reads wait.
    #[error(
        "too many reads wait, and this one was refused; retry later, or raise \
         NodeOptions::max_open_reads"
    )]
    Overloaded,
    /// The node has stopped.
    #[error("this node has stopped; use another member")]
    Stopped,
}

/// An error of [`Node::change_membership`](crate::Node::change_membership).
///
/// ```
/// use quorate_raft_node::{ChangeError, ChangeFailed, NodeId};
///
/// let leader = Some(NodeId(2));
/// let failed = ChangeFailed::Refused(ChangeError::NotLeader { leader });
/// assert!(!failed.may_have_happened());
/// assert_eq!(failed.leader(), leader);
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeFailed {
    /// The change was refused before it began.
    #[error(transparent)]
    Refused(#[from] ChangeError),
    /// A new leader replaced the entry. The change will never happen.
    #[error(
        "a new leader replaced the change, which will never happen; check the members in the \
         status, and retry"
    )]
    Lost,
    /// The change began, but this node cannot know its result.
    #[error(
        "the change began, and this node cannot know whether it completes; check the members in \
         the status of the leader"
    )]
    Unknown,
    /// The node has stopped or is stopping.
    #[error("this node has stopped, and did not begin the change; use another member")]
    Stopped,
}

impl ChangeFailed {
    /// Whether the change may have happened, or may happen later. If `false`, it did not and never
    /// will.
    pub const fn may_have_happened(&self) -> bool {
        matches!(self, Self::Unknown)
    }

    /// The leader, or the next one, if known.
    pub const fn leader(&self) -> Option<NodeId> {
        match self {
            Self::Refused(ChangeError::NotLeader { leader }) => *leader,
            Self::Refused(ChangeError::Transferring { to }) => Some(*to),
            _ => None,
        }
    }
}

/// An error of [`Node::recover`](crate::Node::recover).
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoverFailed {
    /// The recovery was refused, and the members are unchanged.
    #[error(transparent)]
    Refused(#[from] RecoverError),
    /// The recovery may have begun, but this node cannot know its result.
    #[error("this node cannot know whether the recovery completes; if no leader is elected, retry")]
    Unknown,
    /// The node has stopped or is stopping.
    #[error("this node has stopped, and did not begin the recovery; start it again")]
    Stopped,
}

/// An error of [`Node::transfer_leadership`](crate::Node::transfer_leadership),
/// [`Node::hand_over`](crate::Node::hand_over) or [`Node::campaign`](crate::Node::campaign).
///
/// ```
/// use quorate_raft_node::{NodeId, TransferFailed};
///
/// let failed = TransferFailed::GivenUp { to: NodeId(2) };
/// assert_eq!(
///     failed.to_string(),
///     "n2 did not take over in time, and this node still leads; check that n2 runs and has caught up"
/// );
/// ```
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferFailed {
    /// The transfer was refused before it began.
    #[error(transparent)]
    Refused(#[from] TransferError),
    /// The other member did not take over within an election timeout.
    #[error(
        "{to} did not take over in time, and this node still leads; check that {to} runs and has \
         caught up"
    )]
    GivenUp {
        /// The other member.
        to: NodeId,
    },
    /// This node was removed from the cluster during the transfer, so it cannot know the new
    /// leader.
    #[error(
        "this node was removed during the transfer, and cannot know who leads; ask another member"
    )]
    Unknown,
    /// No other voter that can lead has answered within an election timeout.
    #[error(
        "no other voter can take over: none that can lead has answered within an election \
         timeout; check that the others run"
    )]
    NoSuccessor,
    /// This node has stepped down, but nobody has led for five election timeouts.
    #[error(
        "this node no longer leads, and no other member has taken over yet; check that a majority \
         of the voters runs"
    )]
    NoLeader,
    /// The node has stopped.
    #[error("this node has stopped; use another member")]
    Stopped,
    /// The other member stalls, repairs its log, or has diverged. It would hand over again.
    #[error("{to} cannot take over, because it {why}; choose another voter")]
    #[non_exhaustive]
    Unfit {
        /// The other member.
        to: NodeId,
        /// What is wrong with it, for people.
        why: String,
    },
}

fn hint(leader: &Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("ask {leader}"),
        None => "no leader is known, retry later".to_owned(),
    }
}

/// The node has stopped. [`Node::failed`](crate::Node::failed) returns the fault, if there was one.
#[derive(Clone, Copy, Debug, Eq, PartialEq, thiserror::Error)]
#[error("this node has stopped; use another member")]
pub struct Stopped;

/// An error of [`Node::open`](crate::Node::open), [`Node::reopen`](crate::Node::reopen) or
/// [`Node::start`](crate::Node::start), and of [`Host::open`](crate::Host::open) or
/// [`Host::group`](crate::Host::group).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StartError {
    /// The Raft settings are invalid, or do not match the log.
    #[error(transparent)]
    Raft(#[from] quorate_raft_core::StartError),
    /// The log could not be opened.
    #[error(transparent)]
    Log(#[from] quorate_raft_log::OpenError),
    /// The log belongs to another member, or its cluster has other initial members than this start
    /// names.
    #[error("{}{}", .0, advice(.0))]
    Claim(#[from] ClaimError),
    /// A field of [`NodeOptions`](crate::NodeOptions) is out of bounds.
    #[error("{what}")]
    Setting {
        /// The field and its bounds.
        what: &'static str,
    },
    /// Raft can write more bytes in one record than the log accepts, so the node would fail under
    /// load.
    #[error(
        "Raft can write {needed_bytes} bytes in one record (Config::max_uncommitted_bytes plus \
         one append), but the log accepts {limit_bytes} (LogOptions::max_record_bytes). Lower the \
         one or raise the other"
    )]
    RecordLimit {
        /// The longest record that Raft can write.
        needed_bytes: usize,
        /// The limit of the log.
        limit_bytes: usize,
    },
    /// Raft can send longer messages than the transport accepts. The entries in such a message
    /// would never be committed.
    #[error(
        "Raft can send {needed_bytes} bytes in one message (the largest of \
         Config::max_command_bytes, max_append_bytes and snapshot_chunk_bytes, plus a header), \
         but the transport accepts {limit_bytes} (with TCP, TcpOptions::max_frame_bytes). Lower \
         the one, or raise the other on every node"
    )]
    MessageLimit {
        /// The longest message of Raft:
        /// [`Config::max_message_bytes`](quorate_raft_core::Config::max_message_bytes).
        needed_bytes: usize,
        /// The limit of the transport.
        limit_bytes: usize,
    },
    /// The newest snapshot could not be restored. Its files are damaged or missing, or another
    /// application or version has written it.
    #[error("cannot restore the snapshot at {position}: {}", .source.reason)]
    Restore {
        /// The last entry in the snapshot.
        position: Position,
        /// The cause.
        source: RestoreError,
    },
    /// A [`DurableStateMachine`](crate::DurableStateMachine) could not be opened, or does not match
    /// the log.
    #[error(
        "cannot open the state in {}: {error}. {}",
        directory.display(),
        advice_for_state(error)
    )]
    State {
        /// The directory.
        directory: PathBuf,
        /// The cause.
        error: StoreError,
    },
    /// A [`LogStore`](quorate_raft_log::LogStore) of your own could not be read.
    #[error("cannot read the log: {0}")]
    Store(StoreError),
    /// The log does not start at the first entry, and [`Opened`](quorate_raft_log::Opened) has no
    /// snapshot with the entries before it.
    #[error(
        "the log starts after {start}, and no snapshot contains the entries before. Pass the \
         result of Log::open unchanged. A LogStore of your own must return its newest snapshot"
    )]
    SnapshotMissing {
        /// The last entry before the log.
        start: Position,
    },
    /// The member was removed from its cluster, and its directory remembers it.
    #[error(
        "{id} was removed from its cluster, and {} remembers it. To take part again, add it as a \
         new member with an empty directory. On a host, start it without initial members",
        directory.display()
    )]
    Removed {
        /// The member.
        id: NodeId,
        /// The directory of the log.
        directory: PathBuf,
    },
    /// The operating system could not start a thread.
    #[error("cannot start the {name} thread: {source}")]
    Thread {
        /// The purpose of the thread.
        name: &'static str,
        /// The cause.
        source: io::Error,
    },
    /// The call was made outside a tokio runtime.
    #[error("a node needs tokio: start it inside a runtime")]
    NoRuntime,
    /// The initial members of a group are too many.
    #[error(transparent)]
    Founders(#[from] MembershipError),
    /// The group runs on this host.
    #[error(transparent)]
    InUse(#[from] GroupInUse),
    /// [`Host::shutdown`](crate::Host::shutdown) was called, or the host's runtime has ended.
    #[error("the host has been shut down. Open it again")]
    HostStopped,
    /// [`Host::found`](crate::Host::found) could not save the first state.
    #[error("cannot save the first state of {group}, so the group was not bootstrapped: {error}")]
    FirstState {
        /// The group.
        group: GroupId,
        /// The cause.
        error: StoreError,
    },
}

/// An error of [`Host::remove`](crate::Host::remove).
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RemoveFailed {
    /// The group runs on this host.
    #[error(transparent)]
    InUse(#[from] GroupInUse),
    /// The disk has failed. The group may be removed or not.
    #[error(
        "cannot remove {group}: {error}. Check the disk, open the host again, and repeat the \
         removal"
    )]
    Disk {
        /// The group.
        group: GroupId,
        /// The cause.
        error: StoreError,
    },
    /// [`Host::shutdown`](crate::Host::shutdown) was called.
    #[error("the host has been shut down. Open it again")]
    HostStopped,
}

fn advice(refused: &ClaimError) -> &'static str {
    match refused {
        ClaimError::OtherFounders { .. } => {
            ", or name no initial members with Config::joining. To add or remove members, call \
             Node::change_membership on the leader"
        }
        _ => "",
    }
}

/// A failure that ended a node. Remove the cause, and start the node again.
///
/// The node has never acknowledged anything that is not durable, so its peers lose nothing.
///
/// ```
/// # use quorate_raft_node::{Node, StateMachine};
/// use quorate_raft_node::Fault;
///
/// async fn watch<S: StateMachine>(node: Node<S>) {
///     match node.failed().await {
///         None => println!("stopped as asked"),
///         Some(fault @ Fault::Panicked { .. }) => println!("a bug in the state machine: {fault}"),
///         Some(fault) => println!("check the disk: {fault}"),
///     }
/// }
/// ```
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The log could not be written. After a failed sync, the content of the disk is unknown, so
    /// the node does not retry.
    #[error("the log could not {doing}: {source}")]
    Write {
        /// The operation that failed.
        doing: &'static str,
        /// The cause.
        source: Arc<quorate_raft_log::WriteError>,
    },
    /// The log could not be read.
    #[error("the log could not {doing}: {source}")]
    Read {
        /// The operation that failed.
        doing: &'static str,
        /// The cause.
        source: Arc<quorate_raft_log::ReadError>,
    },
    /// A [`DurableStateMachine`](crate::DurableStateMachine) has failed.
    #[error("the state could not {doing}: {error}")]
    State {
        /// The operation that failed.
        doing: &'static str,
        /// The cause.
        error: Arc<StoreError>,
    },
    /// [`StateMachine::apply_batch`](crate::StateMachine::apply_batch) or
    /// [`DurableStateMachine::apply`](crate::DurableStateMachine::apply) returned the wrong number
    /// of responses.
    #[error(
        "the state machine returned {responses} responses for a batch with {commands} commands; \
         it must return one for each"
    )]
    Responses {
        /// The number of commands.
        commands: usize,
        /// The number of responses.
        responses: usize,
    },
    /// A [`LogStore`](quorate_raft_log::LogStore) of your own has failed.
    #[error("the log could not {doing}: {error}")]
    Store {
        /// The operation that failed.
        doing: &'static str,
        /// The cause.
        error: Arc<StoreError>,
    },
    /// The disk lost entries that it had synced, and the settings say to
    /// [halt](quorate_raft_core::LogRegression::Halt) then.
    #[error(
        "this disk lost acknowledged entries: the log ends at {last}, but entry {held} was \
         acknowledged. Check the disk before you start this node again"
    )]
    LogRegressed {
        /// The last entry that this node acknowledged.
        held: Index,
        /// The last entry in the log.
        last: Position,
    },
    /// The leader's log contradicts an entry that is committed here. This can happen if a member
    /// uses the directory of another one or an older copy of its own. Decide which log is right,
    /// and replace the members that have the other.
    #[error(
        "entry {committed} is committed here, but the leader {leader} has {theirs}, which \
         contradicts it: there are two clusters, or a member has run on an older copy of its disk. \
         Decide which log is right, and replace the members that have the other"
    )]
    LogsDiverged {
        /// The leader.
        leader: NodeId,
        /// The entry that is committed here.
        committed: Position,
        /// The leader's entry.
        theirs: Position,
    },
    /// The other members do not let this one take part: it was started with other initial members,
    /// on another disk, or it was removed.
    #[error(transparent)]
    Rejected(Rejection),
    /// A snapshot from the leader could not be restored. The leader may run another application or
    /// version.
    #[error("cannot restore the leader's snapshot at {position}: {}", .source.reason)]
    Restore {
        /// The last entry in the snapshot.
        position: Position,
        /// The cause.
        source: RestoreError,
    },
    /// The state machine, the log, or a background task of a member panicked.
    #[error("the {thread} thread panicked: {message}")]
    Panicked {
        /// The purpose of the thread.
        thread: &'static str,
        /// The message of the panic.
        message: String,
    },
    /// The tokio runtime was shut down before the node, or the node's task panicked, which is a bug
    /// in this crate or in the transport.
    #[error("the tokio runtime ended before the node, or the node's task panicked")]
    Abandoned,
}

fn advice_for_state(error: &StoreError) -> &'static str {
    if error.is_full() {
        "The disk is full. Free space or inodes on it, keep the member's data, and start it again"
    } else {
        "If the data is lost or damaged, and the other members are a working majority, replace \
         this member: it must join again without its state and its log"
    }
}

impl Fault {
    /// A panic of the state machine, in or after the command at `index`.
    pub(crate) fn panicked_at(index: Index, panic: &(dyn Any + Send)) -> Self {
        let mut fault = Self::panicked("apply", panic);
        if let Self::Panicked { message, .. } = &mut fault
            && index > Index::ZERO
        {
            message.push_str(&format!(
                ". The last command was at index {index}. All members apply it: start them with a \
                 program that does not panic there"
            ));
        }
        fault
    }

    pub(crate) fn of_log(doing: &'static str) -> impl FnOnce(StoreError) -> Self {
        move |error| match error.into_inner().downcast::<WriteError>() {
            Ok(source) => Self::Write {
                doing,
                source: Arc::new(*source),
            },
            Err(error) => match error.downcast::<ReadError>() {
                Ok(source) => Self::Read {
                    doing,
                    source: Arc::new(*source),
                },
                Err(error) => Self::Store {
                    doing,
                    error: Arc::new(error.into()),
                },
            },
        }
    }

    pub(crate) fn of_state(doing: &'static str) -> impl FnOnce(StoreError) -> Self {
        move |error| Self::State {
            doing,
            error: Arc::new(error),
        }
    }

    #[doc(hidden)]
    pub fn panicked(thread: &'static str, panic: &(dyn Any + Send)) -> Self {
        let message = panic_message(panic).to_owned();
        Self::Panicked { thread, message }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_no_reason_to_replace_a_member() {
        let advises_replacement = |kind| {
            let error = StartError::State {
                directory: "states".into(),
                error: io::Error::from(kind).into(),
            };
            error.to_string().contains("replace this member")
        };
        assert!(!advises_replacement(io::ErrorKind::StorageFull));
        assert!(advises_replacement(io::ErrorKind::InvalidData));
    }
}
