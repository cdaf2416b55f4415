//! Errors: one type for each operation.

use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use quorate_clocks::NodeId;
use thiserror::Error;

use crate::membership::quorum::{MAX_DEPTH, MAX_MEMBERS};
use crate::{DiskId, Index, Membership, Position, Term};

/// A proposal was refused. [`into_command`](Self::into_command) returns the command.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, Raft, Recovered};
///
/// let config = Config::new(NodeId(1), [NodeId(1), NodeId(2)]);
/// let mut raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
/// let refused = raft.propose("x = 1".into(), Instant::ORIGIN).unwrap_err();
/// assert_eq!(
///     refused.to_string(),
///     "this node is not the leader, and no leader is known; retry later"
/// );
/// assert_eq!(refused.into_command(), "x = 1");
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ProposeError {
    #[error("{}", NotLeader(*leader))]
    NotLeader {
        leader: Option<NodeId>,
        command: Bytes,
    },
    /// Too many bytes of proposals are not committed yet, or not durable on this node.
    #[error(
        "{waiting_bytes} bytes of proposals wait for a commit or the disk, the limit is \
         {limit_bytes}; retry later, or raise `Config::max_uncommitted_bytes`"
    )]
    Full {
        waiting_bytes: usize,
        limit_bytes: usize,
        command: Bytes,
    },
    #[error("the leadership is being transferred to {to}; retry there")]
    Transferring { to: NodeId, command: Bytes },
    /// The log has reached the last index, after 2^64 entries.
    #[error("the log has reached the last index; start a new cluster from a snapshot")]
    LogFull { command: Bytes },
    #[error(
        "the command has {} bytes, the limit is {limit_bytes}; split it, or raise \
         `Config::max_command_bytes`",
        command.len()
    )]
    TooLarge { limit_bytes: usize, command: Bytes },
    /// See [`Raft::propose_in_term`](crate::Raft::propose_in_term).
    #[error(
        "the command was made for term {}, but this node leads in term {}; make it again once \
         `Raft::ready_term` returns the new term",
        term.0,
        current.0
    )]
    OtherTerm {
        term: Term,
        current: Term,
        command: Bytes,
    },
}

impl ProposeError {
    /// The command that was refused.
    pub fn into_command(self) -> Bytes {
        match self {
            Self::NotLeader { command, .. }
            | Self::Full { command, .. }
            | Self::Transferring { command, .. }
            | Self::LogFull { command }
            | Self::OtherTerm { command, .. }
            | Self::TooLarge { command, .. } => command,
        }
    }
}

/// A read was refused.
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ReadError {
    #[error("{}", NotLeader(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("{limit} reads wait already; retry later, or raise `Config::max_reads`")]
    Full { limit: usize },
    /// [`Raft::lease_read`](crate::Raft::lease_read) was called, and the leader holds no lease.
    #[error("the leader holds no lease; use `Raft::read`, which asks a majority")]
    NoLease,
}

/// A member cannot start with its configuration or recovered state.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, Raft, Recovered, StartError};
///
/// let config = Config::new(NodeId(9), [NodeId(1), NodeId(2)]);
/// let error = Raft::start(config, Recovered::default(), None, Instant::ORIGIN).unwrap_err();
/// assert_eq!(error, StartError::NotAMember { id: NodeId(9) });
/// assert_eq!(
///     error.to_string(),
///     "n9 is not among the initial members; to join a running cluster, start it with \
///      `Config::joining`"
/// );
/// ```
#[derive(Clone, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum StartError {
    /// The log contains no membership yet, and this node is not an initial member.
    #[error(
        "{id} is not among the initial members; to join a running cluster, start it with \
         `Config::joining`"
    )]
    NotAMember { id: NodeId },
    /// [`Recovered::memberships`](crate::Recovered::memberships) names an entry outside the log, or
    /// is out of order.
    #[error(
        "`Recovered::memberships` has entry {index} out of order or outside the log, which ends \
         at {last}"
    )]
    MembershipOutsideLog { index: Index, last: Index },
    /// [`Recovered::memberships`](crate::Recovered::memberships) lacks a membership that the log
    /// contains, or has a different one at that entry.
    #[error(
        "`Recovered::memberships` does not match the membership in entry {index}; list every \
         membership of the log"
    )]
    MembershipMissing { index: Index },
    /// A setting is out of bounds. `what` names the setting and the bound.
    #[error("{what}")]
    Setting { what: &'static str },
    /// The recovered entries are not consecutive, or contradict
    /// [`Recovered::runs`](crate::Recovered::runs) or [`Recovered::last`](crate::Recovered::last).
    #[error(
        "the recovered log has entry {found} after {after}: entries are missing or out of order, \
         or `Recovered::runs` or `Recovered::last` is wrong"
    )]
    Gap { after: Position, found: Position },
    /// The recovered term is older than the last entry, so the hard state was lost. Without it the
    /// member could vote twice in a term.
    #[error(
        "the saved term is {term}, but the log ends at {last}: the saved term and vote were lost; \
         if the other members are a working majority, replace this member by a new one with an \
         empty disk"
    )]
    TermBehindLog { term: Term, last: Position },
    /// The application has applied entries that the log does not contain.
    #[error(
        "the application has applied entry {applied}, but the log ends at {last}: the log has \
         lost entries; if the other members are a working majority, replace this member by a new \
         one with an empty disk"
    )]
    LogBehindApplication { applied: Index, last: Index },
}

/// A leadership transfer or an election was refused. Nothing has changed.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::TransferError;
///
/// let error = TransferError::Silent { to: NodeId(4) };
/// assert_eq!(
///     error.to_string(),
///     "n4 has not answered for an election timeout; check that it runs"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum TransferError {
    #[error("{}", NotLeader(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("this node is already the leader")]
    LeadsAlready,
    #[error("the leadership is already being transferred to {to}; wait for the result")]
    Transferring { to: NodeId },
    #[error(
        "{to} cannot lead: it is a learner, a witness or not a member, or its disk has lost \
         entries"
    )]
    CanNotLead { to: NodeId },
    /// The successor has not answered for an election timeout. A transfer would only stop writes
    /// for another election timeout.
    #[error("{to} has not answered for an election timeout; check that it runs")]
    Silent { to: NodeId },
}

/// [`Raft::install_snapshot`](crate::Raft::install_snapshot) refused a snapshot. Nothing has
/// changed.
///
/// ```
/// use quorate_raft_core::InstallError;
///
/// assert_eq!(
///     InstallError::Busy.to_string(),
///     "another snapshot is being written; retry after its `Event::Restore`"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum InstallError {
    /// This member leads or stands for election, so its log is newer than any snapshot.
    #[error("only a follower installs snapshots, and this node leads or stands for election")]
    NotFollower,
    #[error(
        "the snapshot is from {found}, but the newest term known here is {newest}; retry when a \
         leader is known"
    )]
    UnknownTerm { newest: Term, found: Term },
    #[error("another snapshot is being written; retry after its `Event::Restore`")]
    Busy,
}

/// A membership change was refused. Nothing has changed.
///
/// ```
/// use quorate_raft_core::{ChangeError, Index};
///
/// let error = ChangeError::Stale { base: Index(4), newest: Index(9) };
/// assert_eq!(
///     error.to_string(),
///     "this change starts from the members of entry 4, but entry 9 has changed them; call `Raft::change` again"
/// );
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum ChangeError {
    #[error("{}", NotLeader(*leader))]
    NotLeader { leader: Option<NodeId> },
    #[error("the leadership is being transferred to {to}; retry there")]
    Transferring { to: NodeId },
    /// The leader has committed nothing in its term, so it does not know whether an earlier change
    /// is pending.
    #[error("the leader has not committed an entry in its term yet; retry soon")]
    NotReady,
    #[error("the membership change in entry {index} is not committed yet; wait for it")]
    Pending { index: Index },
    #[error(
        "this change starts from the members of entry {base}, but entry {newest} has changed \
         them; call `Raft::change` again"
    )]
    Stale { base: Index, newest: Index },
    #[error("the membership is joint; leave it first with `Raft::leave_joint`")]
    Joint,
    #[error("the membership is not joint, so there is nothing to leave")]
    NotJoint,
    #[error("the cluster already has these members")]
    NothingChanges,
    #[error("the new membership is invalid: {0}")]
    Invalid(MembershipError),
    #[error("the new membership has no voter that could lead; keep or add one")]
    NoVoters,
    /// A new voter is more than [`Config::max_promotion_lag`](crate::Config::max_promotion_lag)
    /// entries behind. Or the new quorum needs a voter that has never run.
    #[error(
        "{id} holds entries up to {matched} of {last}; let it catch up as a learner, or set \
         `MembershipChange::even_if_behind`. If it votes already, start it or remove it first"
    )]
    NotCaughtUp {
        id: NodeId,
        matched: Index,
        last: Index,
    },
    /// A witness holds no commands, so it can never become another kind of member. No other member
    /// can become a witness.
    #[error(
        "{id} cannot stop or start being a witness; remove it, and add a new member with an empty \
         disk"
    )]
    WitnessForGood { id: NodeId },
    #[error(
        "{members} members need a `Config::max_outbox` of at least {members}, but it is {limit}"
    )]
    TooManyForOutbox { members: usize, limit: usize },
    #[error("the log has reached the last index; start a new cluster from a snapshot")]
    LogFull,
}

/// [`Raft::recover`](crate::Raft::recover) was refused. The members and their logs are unchanged.
#[derive(Clone, Debug, Eq, Error, Hash, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum RecoverError {
    #[error(
        "a member knows {leader} as its leader, so a quorum may still work. Remove lost members \
         one by one, or retry later"
    )]
    HasLeader { leader: NodeId },
    #[error(
        "the members that answer are a quorum, and can elect a leader. Wait for it, then remove \
         lost members one by one"
    )]
    HasQuorum,
    /// Other members are silent than those that were named as lost.
    #[error(
        "the members that do not answer are: {}. Start those that are not lost, and name exactly \
         the others",
        names(silent)
    )]
    OthersAreSilent { silent: Vec<NodeId> },
    #[error(
        "{newer} has newer entries than this member, which would be lost. Recover the cluster on \
         {newer}"
    )]
    Behind { newer: NodeId },
    #[error(
        "this member cannot lead: it is a witness, has not caught up since it joined, or no \
         longer belongs to the cluster. Recover the cluster on another member, or restore a backup"
    )]
    CanNotLead,
    #[error("{member} runs a version that cannot take part in a recovery. Upgrade it, or stop it")]
    OldVersion { member: NodeId },
    /// A survivor has stopped answering, or another recovery runs.
    #[error(
        "not all survivors have voted for this member. Check that they run, and that no earlier \
         recovery still runs; then retry"
    )]
    Interrupted,
    /// Only a driver with a state on disk returns this.
    #[error(
        "the state on this member's disk has entries that its log has lost. Start a member that \
         has them. If none has, take a stale backup of this one, and restore that. To give them \
         up, stop this member, and recover on another one"
    )]
    StateIsAhead,
    /// Damage has left no survivor with a log that the cluster could continue.
    #[error(
        "the survivors have lost their entries up to {lost}, and nothing is left to recover. \
         Start a member that has them. If none has, restore a backup"
    )]
    NothingLeft { lost: Position },
}

crate::saved::saved!(enum RecoverError {
    0 => HasLeader { leader },
    1 => HasQuorum,
    2 => OthersAreSilent { silent },
    3 => Behind { newer },
    4 => CanNotLead,
    5 => OldVersion { member },
    6 => Interrupted,
    8 => StateIsAhead,
    9 => NothingLeft { lost },
});

fn names(ids: &[NodeId]) -> String {
    if ids.is_empty() {
        return "none".into();
    }
    Vec::from_iter(ids.iter().map(NodeId::to_string)).join(" ")
}

/// A [`QuorumSet`](crate::QuorumSet) or [`Membership`] is invalid.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::{MembershipError, QuorumSet};
///
/// let error = QuorumSet::majority([1, 2, 1].map(NodeId)).unwrap_err();
/// assert_eq!(error, MembershipError::Twice { id: NodeId(1) });
/// assert_eq!(error.to_string(), "n1 is named twice");
/// ```
#[derive(Clone, Copy, Debug, Eq, Error, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum MembershipError {
    /// A member is named twice in one set, or is both a voter and a learner.
    #[error("{id} is named twice")]
    Twice { id: NodeId },
    #[error("a voter or a group of voters has weight 0, or a group is empty")]
    NoWeight,
    #[error("there are more than {MAX_MEMBERS} members")]
    TooMany,
    #[error("groups of voters are nested more than {MAX_DEPTH} deep")]
    TooDeep,
    #[error("{id} is a witness, but not a voter; add it to the voters")]
    WitnessDoesNotVote { id: NodeId },
    #[error("every voter is a witness, so nobody could lead; add a voter that is not")]
    NobodyCanLead,
    #[error("an address of {id} has more than 255 bytes; use a shorter name")]
    LongAddress { id: NodeId },
}

/// Why this member must not take part in its cluster.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_raft_core::Rejection;
///
/// let removed = Rejection::Removed { by: NodeId(2) };
/// assert_eq!(
///     removed.to_string(),
///     "n2 says that this member was removed from the cluster; to take part again, add it as a new member with an empty disk"
/// );
/// ```
#[derive(Clone, Debug, Eq, Error, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Rejection {
    /// A reachable node was started with other initial members. Both lists together could make two
    /// clusters. `peer` is this member itself if its disk has adopted a cluster with `theirs`.
    #[error(
        "this member was started with the initial members {ours}, but {peer} with {theirs}; use \
         the same list on all of them, or empty its directory, and let it join the running \
         cluster"
    )]
    OtherFounders {
        peer: NodeId,
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::serde_forms::readable")
        )]
        ours: Membership,
        #[cfg_attr(
            feature = "serde",
            serde(serialize_with = "crate::serde_forms::readable")
        )]
        theirs: Membership,
    },
    /// This member took part on another disk before. Its vote and the entries that it acknowledged
    /// are lost.
    #[error(
        "this member runs on disk {found}, but {peer} knows it on disk {known}: its votes are \
         lost, so it must not vote. Remove it from the cluster, then add it again, or a new member"
    )]
    OtherDisk {
        peer: NodeId,
        found: DiskId,
        known: DiskId,
    },
    #[error(
        "{by} says that this member was removed from the cluster; to take part again, add it as a \
         new member with an empty disk"
    )]
    Removed { by: NodeId },
}

crate::saved::saved!(enum Rejection {
    0 => OtherFounders { peer, ours, theirs },
    1 => OtherDisk { peer, found, known },
    2 => Removed { by },
});

/// What to do after a call that only the leader accepts.
struct NotLeader(Option<NodeId>);

impl fmt::Display for NotLeader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(leader) = self.0 {
            write!(f, "this node is not the leader; retry on {leader}")
        } else {
            f.write_str("this node is not the leader, and no leader is known; retry later")
        }
    }
}
