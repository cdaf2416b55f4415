//! What can go wrong.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_paxos::{MembersRefused, Refused, StartError};

/// Why an operation has no result.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Failed {
    /// A limit forbids the operation. Nothing was changed.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// Nothing was changed, and nothing will be. Retry later.
    #[error("no answer in time, and nothing was changed: the node {why}")]
    NotDone {
        /// What the node waited for.
        why: String,
    },
    /// The change may have happened, or may happen later.
    ///
    /// This is common when several nodes write one key at the same time. A read with
    /// [`Read::Settled`](crate::Read::Settled) ends the change: afterwards it can no longer happen.
    /// But that read returns only the newest value, which may have overwritten the change. The
    /// [crate's front page](crate#an-exact-counter) shows how to find out.
    #[error(
        "the change may have happened, or may happen until the key is loaded with \
         `Read::Settled`; a plain retry can apply it twice: the node {why}"
    )]
    Unknown {
        /// What the node waited for.
        why: String,
    },
    /// The node has stopped, and [`Node::failed`](crate::Node::failed) says why. Nothing was
    /// changed.
    #[error("the node has stopped")]
    Stopped,
}

/// Why [`Node::change_members`](crate::Node::change_members) failed.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeFailed {
    /// The change was refused at once.
    #[error(transparent)]
    Refused(#[from] MembersRefused),
    /// Another node has changed the members at the same time.
    #[error("another node has changed the members at the same time")]
    Overtaken,
    /// The time was too short to copy all keys, or a quorum of the old or of the new voters did not
    /// answer. The node logs its progress.
    #[error(
        "the change of the members is not complete yet: it copies every key, and needs a quorum \
         of the old and of the new voters. Call this again with the same voters to complete it"
    )]
    Incomplete,
    /// The node has stopped. The members were not changed.
    #[error("the node has stopped")]
    Stopped,
}

/// Why a node did not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum OpenError {
    /// For example, another process has it open.
    #[error("cannot open the directory {}: {source}", path.display())]
    Directory { path: PathBuf, source: io::Error },
    #[error("cannot read {}: {source}", path.display())]
    File { path: PathBuf, source: redb::Error },
    #[error(
        "{} belongs to {owner}, and this node is {id}; give each node a directory of its own",
        path.display()
    )]
    OtherNode {
        path: PathBuf,
        owner: NodeId,
        id: NodeId,
    },
    #[error("{} has format {format}; update quorate-paxos-node to read it", path.display())]
    Format { path: PathBuf, format: u64 },
    /// See [`Node::reopen`](crate::Node::reopen).
    #[error("{} does not exist; check that its volume is mounted", path.display())]
    Missing { path: PathBuf },
    #[error(transparent)]
    Config(#[from] StartError),
    #[error(
        "`Config::max_key_bytes` and `max_value_bytes` need messages of {needed} bytes, and the \
         transport takes {limit}; lower them, or raise the limit of the transport, such as \
         `TcpOptions::max_frame_bytes`"
    )]
    SmallMessages { needed: usize, limit: usize },
    #[error("cannot start the thread for the disk: {0}")]
    Thread(#[source] io::Error),
    #[error("a node needs tokio: open it inside a runtime")]
    NoRuntime,
    #[error(
        "{} is the database of another program; give the node a directory of its own",
        path.display()
    )]
    Foreign { path: PathBuf },
}

/// A failure that ended a node. Its message says what to do.
///
/// The other members lose nothing, because a node acknowledges only what is on its disk.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The disk has failed, or a file was deleted. The content of the disk is unknown, so the node
    /// does not retry.
    #[error("cannot write to the disk: {0}. Remove the cause, and open the node again")]
    Disk(#[source] Arc<redb::Error>),
    /// The tokio runtime was shut down before the node, or the node panicked, which is a bug in
    /// this crate or in the transport.
    #[error("the tokio runtime ended before the node, or the node panicked")]
    Abandoned,
    /// The members know this node on another disk. Its directory is new, was replaced, or lacks
    /// the file `disk`. It has not voted.
    #[error(
        "{id} has run on another disk before, and has forgotten its promises. Check that its \
         volume is mounted. If the disk is lost, start a node with another id and \
         `Config::joining`, and replace {id} with `Node::change_members`"
    )]
    LostDisk {
        /// This node.
        id: NodeId,
    },
    /// The database was deleted or replaced by an older copy, or its newest commit was damaged. The
    /// node has not sent anything.
    #[error(
        "{} is not the newest database of {id}, or is damaged, so the node has forgotten \
         promises. Put the newest one back, or start a node with another id and \
         `Config::joining`, and replace {id} with `Node::change_members`. If {id} is the only \
         member, delete the file `disk` beside the database to accept the loss",
        path.display()
    )]
    Restored {
        /// This node.
        id: NodeId,
        /// The database.
        path: PathBuf,
    },
}
