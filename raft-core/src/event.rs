//! What the core tells the application and its driver.

use alloc::boxed::Box;
use alloc::string::String;

use quorate_clocks::{Instant, NodeId};

use crate::{
    Cause, Conflict, Entries, Index, Membership, Position, ReadLoss, RecoverError, Recovery,
    Rejection, Snapshot, Term, TransferLoss,
};

/// Something for the application or the driver to do or to know.
///
/// **A driver must handle these events.** [`Raft::explain`](crate::Raft::explain) names one that
/// still waits for its answer.
///
/// | event | what to do | needed |
/// |---|---|---|
/// | [`Committed`](Self::Committed) | apply the entries | always |
/// | [`Restore`](Self::Restore) | replace the state | if any member compacts its log |
/// | [`Load`](Self::Load) | call [`provide_entries`](crate::Raft::provide_entries) | always |
/// | [`SnapshotWanted`](Self::SnapshotWanted) | call [`provide_snapshot`](crate::Raft::provide_snapshot) | if any member compacts its log |
/// | [`Rejected`](Self::Rejected) | stop the member | always |
/// | [`LogsDiverged`](Self::LogsDiverged) | stop the member | always |
/// | [`LogRegressed`](Self::LogRegressed) | alert an operator | always |
/// | [`MembershipChanged`](Self::MembershipChanged), [`PeerAddress`](Self::PeerAddress) | connect to the node | if members or addresses change |
///
/// The other events report the results of your own calls, or only inform you. Ignoring them is
/// safe.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
// Otherwise the compiler keeps the variant in a tag of 128 bits, which is slower to match.
#[repr(u8)]
pub enum Event {
    /// Apply these entries in order. They follow the ones applied before. Each entry is delivered
    /// once between two restarts.
    Committed { entries: Entries },
    /// Replace the application's state by this snapshot, which is already durable. A newer snapshot
    /// replaces one that was not polled.
    Restore { snapshot: Snapshot },
    /// Read entries from the log and pass them to
    /// [`Raft::provide_entries`](crate::Raft::provide_entries); pass none if the log no longer has
    /// them.
    Load {
        from: Index,
        /// The last entry, inclusive. The answer may be shorter.
        to: Index,
        /// Maximum encoded size of the entries together. Return at least one entry.
        max_bytes: usize,
    },
    /// The log no longer has the entries that this follower needs. Pass a snapshot to
    /// [`Raft::provide_snapshot`](crate::Raft::provide_snapshot), or transfer one by other means
    /// and pass it to [`Raft::install_snapshot`](crate::Raft::install_snapshot) on the follower.
    /// The event repeats until one arrives.
    SnapshotWanted { to: NodeId },
    /// The other members do not let this one take part, for example because it has lost its disk or
    /// was removed. Stop it. The cause says what an operator must do.
    Rejected(Rejection),
    /// The leader's log contradicts an entry that is committed here, so this member ignored the
    /// leader. Either there are two clusters, or a disk is an older copy or belongs to another
    /// member. Stop this member and find out which log is right. The event repeats while that
    /// leader sends messages.
    LogsDiverged {
        leader: NodeId,
        /// The entry that is committed here.
        committed: Position,
        /// The leader's entry at the same index. If `committed` is the start of this log, it can
        /// also be an earlier entry with a newer term.
        theirs: Position,
    },
    /// This member's disk lost entries that the member had acknowledged: check the disk.
    /// [`Config::log_regression`](crate::Config::log_regression) sets what the member does next.
    LogRegressed {
        /// The last entry that this member is known to have acknowledged.
        held: Index,
        /// The last entry of its log.
        last: Position,
    },
    /// The members changed: connect to the new ones. The change may not be committed yet, and may
    /// be undone. Stay connected to removed members for a while, so that they learn of it. A newer
    /// change replaces one that was not polled.
    MembershipChanged {
        /// The entry that sets the members; zero for the initial members.
        index: Index,
        membership: Membership,
    },
    /// A node says that others reach it at this address: connect to it. The node can be a
    /// second process with that id, so prefer an address that answers.
    PeerAddress { peer: NodeId, address: String },
    /// This node will not report the proposal in [`Event::Committed`]. Each proposal, membership
    /// changes included, ends in exactly one of the two events.
    ProposalLost {
        /// The result of [`Raft::propose`](crate::Raft::propose), or from
        /// [`Event::ProposalPlaced`].
        position: Position,
        fate: Fate,
    },
    /// The command of [`Raft::propose_anywhere`](crate::Raft::propose_anywhere) is in the leader's
    /// log. Then it ends in [`Event::Committed`] or [`Event::ProposalLost`], like a proposal of
    /// this node.
    ProposalPlaced {
        ticket: ProposeTicket,
        position: Position,
    },
    /// The command of [`Raft::propose_anywhere`](crate::Raft::propose_anywhere) was refused and
    /// never runs. Retry it here or on the leader.
    ProposalRefused { ticket: ProposeTicket },
    /// The leader did not answer [`Raft::propose_anywhere`](crate::Raft::propose_anywhere) within
    /// an election timeout. The command may run or not, and this node will not report it.
    ProposalUnanswered { ticket: ProposeTicket },
    /// Serve the read once the application has applied everything up to `index`.
    ReadReady { ticket: ReadTicket, index: Index },
    /// The read was not confirmed. Retry it here or on the new leader.
    ReadLost { ticket: ReadTicket, cause: ReadLoss },
    /// The leadership was not transferred. This node still leads.
    TransferFailed { to: NodeId, cause: TransferLoss },
    /// The survivors have agreed to [`Raft::recover`](crate::Raft::recover), and this member leads
    /// them. The new membership ends in [`Event::Committed`] or [`Event::ProposalLost`].
    Recovering(Box<Recovery>),
    /// [`Raft::recover`](crate::Raft::recover) has failed. The members and their logs are
    /// unchanged.
    NotRecovered(RecoverError),
    /// The role, the term or the known leader changed. A newer change replaces one that was not
    /// polled.
    RoleChanged {
        role: Role,
        term: Term,
        leader: Option<NodeId>,
        cause: Cause,
    },
    /// Another node belongs to another cluster, or runs on a new disk. This member ignores it.
    Conflict(Conflict),
}

crate::saved::saved!(enum Event {
    0 => Committed { entries },
    1 => Restore { snapshot },
    2 => Load { from, to, max_bytes },
    3 => SnapshotWanted { to },
    4 => MembershipChanged { index, membership },
    5 => TransferFailed { to, cause },
    6 => RoleChanged { role, term, leader, cause },
    7 => ProposalLost { position, fate },
    8 => ReadReady { ticket, index },
    9 => ReadLost { ticket, cause },
    10 => LogRegressed { held, last },
    11 => LogsDiverged { leader, committed, theirs },
    12 => ProposalPlaced { ticket, position },
    13 => ProposalRefused { ticket },
    14 => ProposalUnanswered { ticket },
    16 => Rejected(cause),
    17 => Conflict(conflict),
    18 => PeerAddress { peer, address },
    19 => Recovering(recovery),
    20 => NotRecovered(error),
});

/// A borrowed [`Event`], from [`Raft::poll_event_ref`](crate::Raft::poll_event_ref).
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[allow(missing_docs)]
pub enum EventRef<'a> {
    /// See [`Event::Committed`].
    Committed {
        entries: &'a Entries,
    },
    Other(&'a Event),
}

impl EventRef<'_> {
    /// An owned copy. It shares the entries.
    pub fn to_owned(self) -> Event {
        match self {
            Self::Committed { entries } => Event::Committed {
                entries: entries.clone(),
            },
            Self::Other(event) => event.clone(),
        }
    }
}

impl<'a> From<&'a Event> for EventRef<'a> {
    fn from(event: &'a Event) -> Self {
        match event {
            Event::Committed { entries } => Self::Committed { entries },
            other => Self::Other(other),
        }
    }
}

/// What is known of a proposal that this node will not report as committed.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum Fate {
    /// It will never be applied: an entry of a later term took its place.
    Replaced,
    /// It may have been applied or not: a snapshot replaced that part of the log. Or this node
    /// applied it before it knew its position, after
    /// [`Raft::propose_anywhere`](crate::Raft::propose_anywhere).
    Unknown,
    /// It was applied: the next [`Event::Restore`] contains its effect. The application's answer to
    /// it is lost.
    InSnapshot,
}

crate::saved::saved!(enum Fate {
    0 => Replaced,
    1 => Unknown,
    2 => InSnapshot,
});

/// The role of a member in its term (Raft §5.1).
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum Role {
    Follower,
    /// Asks whether a quorum would vote for it, without raising its term (thesis §9.6).
    PreCandidate,
    Candidate,
    Leader,
}

crate::saved::saved!(enum Role {
    0 => Follower,
    1 => PreCandidate,
    2 => Candidate,
    3 => Leader,
});

/// Identifies a read of this node. Later reads have greater tickets.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ReadTicket(pub(crate) u64);

/// Identifies a call of [`Raft::propose_anywhere`](crate::Raft::propose_anywhere) on this node.
/// Later calls have greater tickets.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct ProposeTicket(pub(crate) u64);

/// Permission to serve a read from the application's state, based on the leader's lease.
///
/// First apply everything up to `index`. Then read the state, and check the clock *after* that:
/// return the result only if the clock still shows less than `until`.
///
/// ```
/// use quorate_clocks::Instant;
/// use quorate_raft_core::{Index, LeasePermit};
///
/// let permit = LeasePermit { index: Index(7), until: Instant::from_millis(400) };
/// let applied = Index(7);
/// let value = "read the state here";
/// let now = Instant::from_millis(399);
/// assert!(applied >= permit.index && now < permit.until, "otherwise use `Raft::read`");
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[must_use = "the read is safe only after `index` is applied, and before `until`"]
pub struct LeasePermit {
    /// The entry that must be applied first.
    pub index: Index,
    /// The end of the permission, on the clock that provides `now` for the core.
    pub until: Instant,
}
