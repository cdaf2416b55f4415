//! The metrics of a node, for the feature `metrics` and for `quorate serve`.

#[cfg(feature = "metrics")]
pub(crate) mod facade;
mod verdict;

use quorate_raft_core::Role;

use crate::health::Condition;
use crate::{Histogram, NodeStatus, Stall};
#[cfg(feature = "metrics")]
pub use facade::RecorderPanics;
pub use verdict::VerdictGauges;

/// The name of a metric, its description, and its value.
pub type Metric<T> = (&'static str, &'static str, fn(&NodeStatus) -> T);

/// The gauges that a host adds up over its groups.
pub const GAUGES: [Metric<u64>; 13] = [
    (
        "quorate_disk_stalled",
        "1 while the disk hangs, otherwise 0.",
        |node| u64::from(node.stall == Some(Stall::Disk)),
    ),
    (
        "quorate_disk_slow",
        "1 while all syncs of the log are slow, otherwise 0.",
        |node| u64::from(node.slow_sync.is_some()),
    ),
    (
        "quorate_state_machine_stalled",
        "1 while the state machine stalls, otherwise 0.",
        |node| u64::from(node.stall == Some(Stall::StateMachine)),
    ),
    (
        "quorate_healing",
        "1 while the log lacks entries that its disk has lost, otherwise 0.",
        |node| u64::from(node.raft.lost.is_some()),
    ),
    (
        "quorate_repaired",
        "1 if the node has replaced damaged files at or since its start, otherwise 0.",
        |node| u64::from(node.has_repaired),
    ),
    (
        "quorate_is_leader",
        "1 if this node is the leader, otherwise 0.",
        |node| u64::from(node.raft.role == Role::Leader && !node.stopped),
    ),
    (
        "quorate_silent_voters",
        "On the leader, the voters that have not answered within an election timeout.",
        silent_voters,
    ),
    (
        "quorate_other_cluster_nodes",
        "Nodes of a second cluster that have reached this node.",
        |node| node.other_cluster_nodes() as u64,
    ),
    (
        "quorate_paused",
        "1 while this leader refuses clients because of a second cluster, otherwise 0.",
        |node| u64::from(node.raft.paused_by.is_some()),
    ),
    (
        "quorate_apply_lag_entries",
        "Committed entries that this node has not applied yet.",
        |node| node.raft.commit.0.saturating_sub(node.applied.0),
    ),
    (
        "quorate_open_proposals",
        "Proposals without an answer yet.",
        |node| node.open_proposals as u64,
    ),
    (
        "quorate_open_reads",
        "Reads that wait for a majority.",
        |node| node.open_reads as u64,
    ),
    (
        "quorate_diverged_members",
        "Members whose state differs. The leader counts all, and a follower only itself. At least \
         1 during a tie.",
        diverged_members,
    ),
];

/// The gauges that make sense only for one group.
pub const GAUGES_OF_ONE_GROUP: [Metric<u64>; 7] = [
    (
        "quorate_has_leader",
        "1 if a leader is known, otherwise 0.",
        |node| u64::from(node.raft.leader.is_some() && !node.stopped),
    ),
    ("quorate_term", "Raft term.", |node| node.raft.term.0),
    ("quorate_last_index", "Last index of the log.", |node| {
        node.raft.last.index.0
    }),
    ("quorate_commit_index", "Last committed index.", |node| {
        node.raft.commit.0
    }),
    ("quorate_applied_index", "Last applied index.", |node| {
        node.applied.0
    }),
    (
        "quorate_durable_index",
        "Last index that is durable on this node.",
        |node| node.raft.durable.0,
    ),
    (
        "quorate_snapshot_index",
        "Last index in a durable snapshot.",
        |node| node.snapshot.0,
    ),
];

/// A gauge without a value until the volume is measured. The groups of a host share it.
pub const FREE_BYTES: Metric<Option<u64>> = (
    "quorate_disk_free_bytes",
    "Free space on the volume of the data directory.",
    |node| node.observed.free_bytes,
);

/// In a tie, at least one member is wrong, although nobody knows which.
fn diverged_members(node: &NodeStatus) -> u64 {
    let mut known = node.known_conditions.iter();
    let is_tied = known.any(|(_, conditions)| conditions.contains(Condition::Tied));
    (node.diverged.len() as u64).max(u64::from(is_tied))
}

fn silent_voters(node: &NodeStatus) -> u64 {
    let peers = node.raft.peers.iter().filter(|_| !node.stopped);
    let voters = peers.filter(|peer| node.raft.membership.is_voter(peer.id));
    voters.filter(|peer| !peer.active).count() as u64
}

pub const COUNTERS: [Metric<u64>; 20] = [
    ("quorate_proposals_total", "Accepted proposals.", |node| {
        node.counters.proposals
    }),
    (
        "quorate_proposals_refused_total",
        "Refused proposals.",
        |node| node.counters.proposals_refused,
    ),
    (
        "quorate_entries_applied_total",
        "Applied entries of the log.",
        |node| node.counters.entries_applied,
    ),
    (
        "quorate_log_entries_total",
        "Entries that were written to disk.",
        |node| node.counters.log_entries,
    ),
    (
        "quorate_log_bytes_total",
        "Bytes of commands and snapshots that were written to disk.",
        |node| node.counters.log_bytes,
    ),
    (
        "quorate_log_syncs_total",
        "Syncs of the log. One sync can cover many entries.",
        |node| node.counters.log_syncs,
    ),
    (
        "quorate_reads_confirmed_total",
        "Reads that were confirmed by a majority.",
        |node| node.counters.reads_confirmed,
    ),
    (
        "quorate_lease_fallbacks_total",
        "Lease reads that needed a majority.",
        |node| node.counters.lease_fallbacks,
    ),
    (
        "quorate_snapshots_saved_total",
        "Snapshots that this node has saved.",
        |node| node.counters.snapshots_saved,
    ),
    (
        "quorate_snapshots_failed_total",
        "Snapshots, and copies for other members, that could not be written.",
        |node| node.counters.snapshots_failed,
    ),
    (
        "quorate_snapshots_restored_total",
        "Snapshots from a leader that replaced the state of this node.",
        |node| node.counters.snapshots_restored,
    ),
    (
        "quorate_digests_compared_total",
        "On the leader, digests of other members that were compared.",
        |node| node.counters.digests_compared,
    ),
    (
        "quorate_digests_skipped_total",
        "On the leader, digests of other members that could not be compared.",
        |node| node.counters.digests_skipped,
    ),
    (
        "quorate_elections_started_total",
        "Elections in which this node was a candidate.",
        |node| node.counters.elections_started,
    ),
    (
        "quorate_elections_won_total",
        "Elections that this node won. The sum over all nodes is the number of leader changes.",
        |node| node.counters.elections_won,
    ),
    (
        "quorate_resends_total",
        "Messages with entries that were sent again because no answer came.",
        |node| node.counters.resends,
    ),
    (
        "quorate_messages_sent_total",
        "Messages that the transport accepted.",
        |node| node.counters.messages_sent,
    ),
    (
        "quorate_messages_refused_total",
        "Messages that the transport refused.",
        |node| node.counters.messages_refused,
    ),
    (
        "quorate_messages_received_total",
        "Messages received.",
        |node| node.counters.messages_received,
    ),
    (
        "quorate_raft_dropped_messages_total",
        "Messages dropped because they were stale, unknown or malformed.",
        |node| node.raft.dropped_messages,
    ),
];

/// In seconds.
pub const HISTOGRAMS: [Metric<Histogram>; 5] = [
    (
        "quorate_log_sync_duration_seconds",
        "Time to sync the log.",
        |node| node.times.log_sync.clone(),
    ),
    (
        "quorate_commit_duration_seconds",
        "Time from appending an entry on the leader to its commit.",
        |node| node.times.commit.clone(),
    ),
    (
        "quorate_apply_duration_seconds",
        "Time to apply a batch of committed entries.",
        |node| node.times.apply.clone(),
    ),
    (
        "quorate_freeze_duration_seconds",
        "Time to freeze or copy the state for a snapshot.",
        |node| node.times.freeze.clone(),
    ),
    (
        "quorate_snapshot_duration_seconds",
        "Time to write a snapshot to the disk.",
        |node| node.times.save.clone(),
    ),
];
