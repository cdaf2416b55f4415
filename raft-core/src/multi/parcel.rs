//! The messages between two nodes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::fmt;

use crate::tagged::Tag;
use crate::{Heartbeat, HeartbeatReply, Message, Term};

/// The id of a group. It must be the same on all members, and must never be reused for another
/// group.
///
/// ```
/// use quorate_raft_core::multi::GroupId;
///
/// assert_eq!(GroupId(7).to_string(), "g7");
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(transparent)
)]
pub struct GroupId(pub u64);

impl fmt::Display for GroupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "g{}", self.0)
    }
}

/// A message between two nodes: one message of one group, or the heartbeats of many groups.
///
/// ```
/// use quorate_raft_core::multi::{GroupId, Parcel};
/// use quorate_raft_core::{Commit, Index, Message, Term};
///
/// let message = Message::Commit(Commit { term: Term(3), commit: Index(9) });
/// let parcel = Parcel::Group { group: GroupId(7), message };
/// assert_eq!(Parcel::from_bytes(parcel.to_bytes()), Ok(parcel));
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Parcel {
    /// Any message of one group, except heartbeats and their replies.
    #[allow(missing_docs)]
    Group { group: GroupId, message: Message },
    /// Heartbeats of many groups, and replies to heartbeats. Also shows that the sending node is
    /// alive.
    Beats(Box<Beats>),
}

/// The heartbeats from the groups of one node to another, and the replies to the heartbeats of that
/// node.
///
/// Only [`MultiRaft`](super::MultiRaft) and the decoder of [`Parcel`] make and read it.
///
/// ```
/// use quorate_raft_core::multi::Beats;
///
/// assert!(Beats::default().is_empty());
/// ```
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub struct Beats {
    /// A random number that the sender drew when it started, so that the receiver notices a
    /// restart.
    pub(super) incarnation: u64,
    /// The sender has sleeping groups that rely on the receiver, and expects a message in every
    /// heartbeat interval.
    pub(super) is_watching: bool,
    pub(super) heartbeats: Vec<GroupHeartbeat>,
    pub(super) replies: Vec<GroupReply>,
    /// Groups that woke up, whose member on the receiving node must wake up too.
    pub(super) wakes: Vec<GroupId>,
    /// One heartbeat for all groups that the receiver [supports](super::support).
    pub(super) support_round: Option<SupportRound>,
    /// The reply of all groups that the sender supports.
    pub(super) support_reply: Option<SupportReply>,
}

impl Beats {
    /// The number of heartbeats, replies and wake-ups. The shared heartbeat of many groups counts
    /// as one, and so does each group that begins or ceases to share it.
    pub fn len(&self) -> usize {
        let round = self.support_round.as_ref().map_or(0, SupportRound::len);
        let reply = self.support_reply.as_ref().map_or(0, SupportReply::len);
        self.heartbeats.len() + self.replies.len() + self.wakes.len() + round + reply
    }

    /// Whether the message only shows that the node is alive.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// The heartbeat of one group.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct GroupHeartbeat {
    pub(super) group: GroupId,
    pub(super) tag: Tag,
    pub(super) heartbeat: Heartbeat,
    /// The leader asks the follower to go to sleep.
    pub(super) asks_to_sleep: bool,
}

/// The reply of one group to a heartbeat.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct GroupReply {
    pub(super) group: GroupId,
    pub(super) tag: Tag,
    pub(super) reply: HeartbeatReply,
    /// The follower sleeps now.
    pub(super) sleeps: bool,
}

/// One heartbeat for all groups that the sender leads and the receiver supports.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct SupportRound {
    pub(super) epoch: u64,
    /// Counts the rounds since the sender started, from 1.
    pub(super) round: u64,
    /// The newest round that the receiver has answered. Changes up to this round are left out.
    pub(super) answered: u64,
    /// The newest round whose answer proves how current the receiver is. `0` if there is none.
    pub(super) proved: u64,
    pub(super) changes: Vec<SupportChange>,
}

/// Requests the support of a group, or ends it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(super) struct SupportChange {
    /// The first round that contains the change.
    pub(super) round: u64,
    pub(super) group: GroupId,
    pub(super) tag: Tag,
    /// The term of the leader. `0` ends the support.
    pub(super) term: Term,
}

/// One reply for all groups that the sender supports.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(super) struct SupportReply {
    pub(super) epoch: u64,
    /// The round that this answers. `0` if the sender cannot continue the epoch and supports
    /// nothing.
    pub(super) round: u64,
    /// Groups whose support was requested, but which the sender does not support.
    pub(super) withdrawn: Vec<GroupId>,
}

impl SupportRound {
    pub(super) const fn len(&self) -> usize {
        1 + self.changes.len()
    }
}

impl SupportReply {
    pub(super) const fn len(&self) -> usize {
        1 + self.withdrawn.len()
    }
}
