use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_raft_core::{DiskId, DiskState, Index, Status};

use crate::Histogram;
use crate::health::{Conditions, Observed};

/// The status of a node, from [`Node::status`](crate::Node::status).
///
/// A change of the role, the term or the leader is published immediately, all others within 50 ms.
///
/// ```
/// # use quorate_raft_node::{Node, StateMachine};
/// use quorate_raft_node::Role;
///
/// /// The average number of entries for each sync, after this node has become the leader.
/// async fn group_commit<S: StateMachine>(node: &Node<S>) -> Option<u64> {
///     let mut status = node.subscribe();
///     let led = status.wait_for(|status| status.raft.role == Role::Leader).await;
///     let counters = led.ok()?.counters;
///     counters.log_entries.checked_div(counters.log_syncs)
/// }
/// ```
#[derive(Clone, Debug, Eq, PartialEq)]
#[non_exhaustive]
pub struct NodeStatus {
    /// The status of the Raft core.
    pub raft: Status,
    /// The last entry that the state machine has applied. It can be less than `raft.applied`, the
    /// last entry that was passed to it. On a leader with a state in memory, it can exceed
    /// `raft.durable`.
    pub applied: Index,
    /// The last entry in the newest durable snapshot, or 0.
    pub snapshot: Index,
    /// Proposals without an answer yet.
    pub open_proposals: usize,
    /// Reads that wait for a majority.
    pub open_reads: usize,
    /// On the leader, the members whose state differs from its own, with the first
    /// [digest](crate::StateMachine::digest) that differed: a command at this index or shortly
    /// before had another result there. If most members are listed, the leader's state is wrong.
    /// Replace the members with the wrong state.
    ///
    /// In `quorate-raft` and `quorate serve`, a member that a quorum has outvoted also lists
    /// itself, and each later leader lists it.
    pub diverged: Vec<(NodeId, Index)>,
    /// On the leader, the [state version](crate::NodeOptions::state_version) of each other member
    /// that has told it since the leader was elected. A member that is not listed may have version
    /// 0, or does not answer.
    ///
    /// A follower of an idle group tells its version to a new leader once, and again when the group
    /// is used.
    pub state_versions: Vec<(NodeId, u32)>,
    /// What has not finished a job within [`Config::stall_timeout`](crate::Config::stall_timeout).
    /// Send no requests to such a node.
    pub stall: Option<Stall>,
    /// The time of the last sync, if the disk is slow: for a whole
    /// [`stall_timeout`](crate::Config::stall_timeout), each sync has taken at least an eighth of
    /// it. The node still works. A fast sync clears it, and so do twenty such timeouts without a
    /// sync.
    pub slow_sync: Option<Duration>,
    /// Whether the node has replaced damaged files, at or since its start. Check its disk.
    pub has_repaired: bool,
    /// Counters since the start.
    pub counters: Counters,
    /// Durations since the start.
    pub times: Times,
    /// Whether the node has stopped. Then this is the last status.
    pub stopped: bool,
    /// This member's disk, and whether it is admitted.
    #[doc(hidden)]
    pub disk: Option<(DiskId, DiskState)>,
    /// The last entry of a state on disk that waits for its repaired log.
    #[doc(hidden)]
    pub state_ahead: Option<crate::Position>,
    /// See `Raft::log_outline`.
    #[doc(hidden)]
    pub log_outline: Vec<crate::Position>,
    /// Whether the state has yet to pass the check after its start. The check has failed if the
    /// member also has [`UnsavedState`](crate::health::Condition::UnsavedState).
    #[doc(hidden)]
    pub awaits_state_check: bool,
    /// What the health machine knows to be wrong with this member, and on a leader with others.
    pub(crate) known_conditions: Vec<(NodeId, Conditions)>,
    pub(crate) observed: Observed,
}

impl NodeStatus {
    /// The index at which this member was marked as diverged.
    #[doc(hidden)]
    pub fn mark(&self) -> Option<Index> {
        let own = self.diverged.iter().find(|(id, _)| *id == self.raft.id);
        own.map(|(_, index)| *index)
    }
}

/// A part of a node that hangs, or is very slow.
///
/// While the disk hangs, local calls wait for it, and so do the start and the shutdown. Each group
/// of a host hands over after its own next write. On a host, the time of a read of the log includes
/// the wait behind the reads of other groups.
///
/// A leader whose state machine hangs hands over to a voter that has applied its log. A leader
/// whose state machine is only slow stays. So does one that copies its state for a follower, for 40
/// stall timeouts or twice as long as its longest copy took.
///
/// Hand-overs avoid a stalled member. It can still be elected, and then hands over again.
/// With [`apply_on_runtime`](crate::NodeOptions::apply_on_runtime), the whole node can hang as if
/// it were down.
///
/// If saving or sending a snapshot hangs, commands continue, but the log grows or a follower stays
/// behind. An unwritten snapshot causes a warning each minute. Only the lag in the status shows a
/// hanging transfer.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum Stall {
    /// The log does not finish a write or a read.
    #[error("the disk stalls")]
    Disk,
    /// Committed entries wait, and the state machine applies none.
    #[error("the state machine stalls")]
    StateMachine,
}

/// Counters of a node since it started.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Counters {
    /// Accepted proposals.
    pub proposals: u64,
    /// Refused proposals.
    pub proposals_refused: u64,
    /// Applied entries, including those without a command.
    pub entries_applied: u64,
    /// Entries made durable.
    pub log_entries: u64,
    /// Bytes of commands and snapshots made durable.
    pub log_bytes: u64,
    /// Syncs of the log. One sync can make many entries durable.
    pub log_syncs: u64,
    /// Reads that a majority confirmed.
    pub reads_confirmed: u64,
    /// Lease reads that needed a majority, because there was no lease or it expired. The first one
    /// after a quiet time always does.
    pub lease_fallbacks: u64,
    /// Saved snapshots of this node.
    pub snapshots_saved: u64,
    /// Snapshots, and copies for other members, that could not be written.
    pub snapshots_failed: u64,
    /// Installed snapshots from a leader.
    pub snapshots_restored: u64,
    /// Digests of other members that were compared with this leader's.
    pub digests_compared: u64,
    /// Digests of other members that could not be compared, because they came too late or from
    /// another [version](crate::NodeOptions::state_version).
    pub digests_skipped: u64,
    /// Messages received.
    pub messages_received: u64,
    /// Messages that the transport accepted.
    pub messages_sent: u64,
    /// Messages that the transport refused. Raft resends them if necessary.
    pub messages_refused: u64,
    /// Elections in which this node was a candidate.
    pub elections_started: u64,
    /// Elections that this node won.
    pub elections_won: u64,
    /// Messages with entries, or with pieces of a small snapshot, that were sent again because no
    /// answer came.
    pub resends: u64,
}

/// Durations on a node since it started.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[non_exhaustive]
pub struct Times {
    /// Syncs of the log, as in [`Counters::log_syncs`].
    pub log_sync: Histogram,
    /// For each entry that this node has appended as the leader: the time until it was committed.
    pub commit: Histogram,
    /// Applying committed entries, up to
    /// [`max_committed_bytes`](quorate_raft_core::Config::max_committed_bytes) at once. Reads wait
    /// meanwhile.
    pub apply: Histogram,
    /// Freezing or copying the state for a snapshot. Nothing is applied meanwhile.
    pub freeze: Histogram,
    /// Writing a snapshot to the disk, on another thread.
    pub save: Histogram,
}
