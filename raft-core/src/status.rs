//! The state of a member, for monitoring.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use crate::progress::Progress;
use crate::{
    ClusterId, Config, Conflict, Index, Membership, Position, Raft, Rejection, Role, Term,
};

/// The state of a member, and what it knows of its cluster.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, Raft, Recovered, Role};
///
/// let config = Config::new(NodeId(1), [NodeId(1), NodeId(2), NodeId(3)]);
/// let raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
/// let status = raft.status();
/// assert_eq!((status.role, status.leader), (Role::Follower, None));
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Status {
    pub id: NodeId,
    pub role: Role,
    pub term: Term,
    pub leader: Option<NodeId>,
    /// The last entry of the log.
    pub last: Position,
    /// The entry before the first one of the log. Only a snapshot contains it.
    pub start: Position,
    /// The last entry that this member knows to be committed.
    pub commit: Index,
    /// The last entry that was passed to the application.
    pub applied: Index,
    /// The last entry that is durable on this member.
    pub durable: Index,
    #[cfg_attr(
        feature = "serde",
        serde(serialize_with = "crate::serde_forms::readable")
    )]
    pub membership: Membership,
    /// The entry that set the membership; zero for the initial members.
    pub membership_index: Index,
    /// The successor, while the leader transfers its leadership.
    pub transferring: Option<NodeId>,
    /// The progress of every other member, by id. Empty unless this member leads.
    pub peers: Vec<PeerStatus>,
    /// Whether this member votes and acknowledges entries. One with a new disk must be
    /// [admitted](crate::admission) first.
    pub is_admitted: bool,
    /// The initial members that have not taken part yet. See [`Raft::unaware_founders`].
    pub unaware_founders: Vec<NodeId>,
    /// Why the other members do not let this one take part.
    pub rejected: Option<Rejection>,
    /// The nodes that this member ignores: of another cluster, on a new disk, or on an older copy.
    pub conflicts: Vec<Conflict>,
    /// Messages dropped because they were stale, unknown or malformed, or because a queue was full.
    pub dropped_messages: u64,
    /// The id of the cluster, once this member has adopted it. A [recovery](Raft::recover) changes
    /// it.
    pub cluster: Option<ClusterId>,
    /// The id before the last recovery.
    pub previous_cluster: Option<ClusterId>,
    /// On a leader, a node of another cluster that shows a split brain: this cluster was probably
    /// bootstrapped on lost disks, or restored beside its original. The leader refuses commands and
    /// reads while that node answers. There are two cases:
    ///
    /// - The node is an initial member of both clusters, and has never been seated in this one.
    ///   Removing it from the members also ends the pause.
    /// - This cluster has had neither a second member nor a recovery, and the other one has seated
    ///   the leader's id on another disk. The leader then also refuses to add members. After each
    ///   restart, it serves until the other node has reached it.
    pub paused_by: Option<NodeId>,
    /// The last entry that this member's disk has lost, until it is repaired. Meanwhile it does not
    /// stand, and votes only for a log that reaches this entry.
    pub lost: Option<Position>,
    /// While entries are [`lost`](Self::lost), the other members that the disk's record names. The
    /// shortened log can have an older `membership` without them.
    pub remembered: Vec<NodeId>,
}

/// A leader's view of another member.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct PeerStatus {
    pub id: NodeId,
    /// The last entry that it is known to hold durably.
    pub matched: Index,
    /// The next entry to send.
    pub next: Index,
    /// Whether it answered within the last election timeout.
    pub active: bool,
}

/// Event counts of a member since it started.
///
/// ```
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_raft_core::{Config, Raft, Recovered};
///
/// let config = Config::new(NodeId(1), [NodeId(1)]);
/// let mut raft = Raft::start(config, Recovered::default(), None, Instant::ORIGIN)?;
/// while let Some(write) = raft.poll_write() {
///     raft.handle_written(write.receipt, Instant::ORIGIN);
/// }
/// assert_eq!(raft.counters().pre_votes, 1);
/// # Ok::<(), quorate_raft_core::StartError>(())
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize))]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct Counters {
    /// Pre-votes that this member started.
    pub pre_votes: u64,
    /// Elections in which this member was a candidate.
    pub candidacies: u64,
    /// Elections that this member won.
    pub elected: u64,
    /// Times that this leader stepped down because no quorum answered.
    pub quorums_lost: u64,
    /// Appends with entries that were sent.
    pub appends: u64,
    pub entries_sent: u64,
    /// Appends that a follower rejected because its log did not match.
    pub rejections: u64,
    /// Appends and snapshot chunks that were sent again because no answer came.
    pub resends: u64,
    /// Heartbeat rounds.
    pub rounds: u64,
    pub snapshots_sent: u64,
    pub snapshots_installed: u64,
    /// Membership changes, including undone ones.
    pub membership_changes: u64,
    /// Leadership transfers that this member started, including failed ones.
    pub transfers: u64,
    /// Times that a follower rejected entries that it had acknowledged. One such answer may just be
    /// late. If the count keeps growing, a disk loses synced data.
    pub doubts: u64,
    /// Messages dropped because they were stale, unknown or malformed, or because a queue was full.
    pub dropped_messages: u64,
}

crate::saved::saved!(struct Counters {
    pre_votes, candidacies, elected, quorums_lost, appends, entries_sent, rejections, resends,
    rounds, snapshots_sent, snapshots_installed, membership_changes, transfers, doubts,
    dropped_messages
});

/// # Inspecting the member
impl Raft {
    /// The state of this member, and what it knows of its cluster.
    pub fn status(&self) -> Status {
        self.status_with(Vec::new())
    }

    /// Like [`status`](Self::status), but uses the memory of an older one.
    #[doc(hidden)]
    pub fn update_status(&self, status: &mut Status) {
        *status = self.status_with(core::mem::take(&mut status.peers));
    }

    fn status_with(&self, mut peers: Vec<PeerStatus>) -> Status {
        peers.clear();
        peers.reserve_exact(self.peers.len());
        peers.extend(self.peers.iter().map(|peer| PeerStatus {
            id: peer.id,
            matched: peer.matched,
            next: peer.next,
            active: self.is_active(peer),
        }));
        Status {
            id: self.config.id,
            role: self.role,
            term: self.hard_state.term,
            leader: self.leader,
            last: self.log.last(),
            start: self.log.start(),
            commit: self.commit,
            applied: self.applied,
            durable: self.gate.durable_index(),
            membership: self.membership().clone(),
            membership_index: self.membership_index(),
            transferring: self.transferring(),
            peers,
            is_admitted: self.is_admitted(),
            unaware_founders: self.unaware_founders(),
            rejected: self.rejection().cloned(),
            conflicts: self.conflicts(),
            dropped_messages: self.counters().dropped_messages,
            cluster: self.durable_cluster(),
            previous_cluster: self.adopted().and_then(|lineage| lineage.previous),
            lost: self.lacks_lost_entries().then_some(self.lost),
            remembered: self.remembered_members(),
            paused_by: self.is_paused.then(|| self.paused_by()).flatten(),
        }
    }

    /// Event counts since this member started.
    pub const fn counters(&self) -> Counters {
        let mut counters = self.counters.0;
        counters.dropped_messages += self.gate.dropped();
        counters
    }

    /// The settings of this member.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// The role of this member in its term.
    pub const fn role(&self) -> Role {
        self.role
    }

    /// The newest term that this member knows.
    pub const fn term(&self) -> Term {
        self.hard_state.term
    }

    /// The leader of the term, if known.
    pub const fn leader(&self) -> Option<NodeId> {
        self.leader
    }

    /// The last entry that this member knows to be committed.
    pub const fn commit(&self) -> Index {
        self.commit
    }

    /// The last entry that was passed to the application.
    pub const fn applied(&self) -> Index {
        self.applied
    }

    /// The last entry that is durable on this member.
    #[doc(hidden)]
    pub const fn durable(&self) -> Index {
        self.gate.durable_index()
    }

    /// The last entry of the log. It may be neither durable nor committed.
    pub fn last(&self) -> Position {
        self.log.last()
    }

    /// Whether [`Status::lost`] is set.
    #[doc(hidden)]
    #[inline]
    pub fn lacks_lost_entries(&self) -> bool {
        self.log.last() < self.lost
    }

    /// The position of the entry at `index`, or `None` if the log does not contain it.
    pub fn position_at(&self, index: Index) -> Option<Position> {
        self.log.position_at(index)
    }

    /// Whether this member is a [witness](crate::Membership::with_witnesses): it votes, and holds
    /// no commands.
    pub fn is_witness(&self) -> bool {
        self.log.members().has_witness(self.config.id) && self.has_reached_admission()
    }

    /// Whether the log shows that this member gets commands. For a member that joins, this and
    /// [`is_witness`](Self::is_witness) are both false at first.
    #[doc(hidden)]
    pub fn is_known_to_have_state(&self) -> bool {
        let members = self.membership();
        let id = self.config.id;
        members.contains(id) && !members.is_witness(id) && self.has_reached_admission()
    }

    /// Whether a follower has answered within the last election timeout.
    pub(crate) fn is_active(&self, peer: &Progress) -> bool {
        self.now.since(peer.answered) < self.config.election_timeout
    }
}
