//! `GET /metrics`: what this node counts and measures.

mod limits;
mod process;
mod requests;
mod text;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use quorate_raft_node::Stall;
use quorate_tcp::TcpStats;

pub(super) use self::requests::{Durations, Requests};
use self::text::Text;
use super::admin::{inspect, status_of};
use super::answer::{Answered, typed};
use super::app::App;
use super::log_lines::DROPPED;

pub(super) async fn metrics(State(app): State<Arc<App>>) -> Answered {
    let (node, usage) = inspect(&app).await?;
    let sizes = usage.sizes;
    let status = status_of(&app, &node, &sizes);
    let counters = node.counters;
    let mut text = Text::default();
    let name = "quorate_build_info";
    let help = "The version of this node, and a hash of its sources.";
    text.head(name, "gauge", help);
    let (version, build) = (env!("CARGO_PKG_VERSION"), env!("QUORATE_BUILD"));
    text.sample(name, &format!("version=\"{version}\",build=\"{build}\""), 1);
    for (name, help, value) in [
        ("quorate_term", "Raft term.", status.term),
        (
            "quorate_is_leader",
            "1 if this node is the leader, otherwise 0.",
            u64::from(status.is_leader()),
        ),
        (
            "quorate_has_leader",
            "1 if a leader is known, otherwise 0.",
            u64::from(status.leader.is_some()),
        ),
        ("quorate_last_index", "Last index of the log.", status.last),
        (
            "quorate_commit_index",
            "Last committed index.",
            status.commit,
        ),
        (
            "quorate_applied_index",
            "Last applied index.",
            status.applied,
        ),
        (
            "quorate_durable_index",
            "Last index that is durable on this node.",
            status.durable,
        ),
        (
            "quorate_snapshot_index",
            "Last index in a durable snapshot.",
            node.snapshot.0,
        ),
        (
            "quorate_open_proposals",
            "Writes that wait for an answer.",
            node.open_proposals as u64,
        ),
        (
            "quorate_open_reads",
            "Reads that wait for a majority.",
            node.open_reads as u64,
        ),
        (
            "quorate_diverged_members",
            "On the leader, the members whose state differs from its own.",
            node.diverged.len() as u64,
        ),
        (
            "quorate_healing",
            "1 while this node lacks entries that its damaged log has lost, otherwise 0.",
            u64::from(node.raft.lost.is_some()),
        ),
        (
            "quorate_disk_stalled",
            "1 while the disk hangs or is too slow, otherwise 0.",
            u64::from(node.stall == Some(Stall::Disk)),
        ),
        (
            "quorate_state_machine_stalled",
            "1 while the state machine is stuck, otherwise 0.",
            u64::from(node.stall == Some(Stall::StateMachine)),
        ),
        ("quorate_keys", "Keys with a value.", status.keys),
        ("quorate_counters", "Counters.", status.counters),
        (
            "quorate_log_time_ms",
            "Deprecated: use quorate_log_time_seconds. The log's time in milliseconds.",
            status.log_time_ms,
        ),
    ] {
        text.single(name, "gauge", help, value);
    }
    text.single(
        "quorate_log_time_seconds",
        "gauge",
        "The log's time. It stands still while there is no leader.",
        sizes.log_time.as_nanos() as f64 / 1e9,
    );
    let tcp = app.tcp.as_ref().map(TcpStats::counts).unwrap_or_default();
    for (name, help, value) in [
        (
            "quorate_raft_dropped_messages_total",
            "Messages dropped because they were stale, unknown or malformed.",
            node.raft.dropped_messages,
        ),
        (
            "quorate_dropped_log_lines_total",
            "Log lines that were dropped because stderr was not read in time.",
            DROPPED.load(Ordering::Relaxed),
        ),
        (
            "quorate_elections_started_total",
            "Elections in which this node was a candidate.",
            counters.elections_started,
        ),
        (
            "quorate_elections_won_total",
            "Elections that this node won. The sum over all nodes is the number of leader changes.",
            counters.elections_won,
        ),
        (
            "quorate_log_entries_total",
            "Entries that were written to disk.",
            counters.log_entries,
        ),
        (
            "quorate_log_syncs_total",
            "Syncs of the log. One sync can cover many entries.",
            counters.log_syncs,
        ),
        (
            "quorate_log_bytes_total",
            "Bytes of commands and snapshots that were written to disk.",
            counters.log_bytes,
        ),
        (
            "quorate_reads_confirmed_total",
            "Reads that were confirmed by a majority.",
            counters.reads_confirmed,
        ),
        (
            "quorate_digests_compared_total",
            "On the leader, how often the state of another member was compared with its own.",
            counters.digests_compared,
        ),
        (
            "quorate_snapshots_saved_total",
            "Snapshots that this node has saved.",
            counters.snapshots_saved,
        ),
        (
            "quorate_snapshots_failed_total",
            "Snapshots, and copies for other members, that could not be written.",
            counters.snapshots_failed,
        ),
        (
            "quorate_snapshots_restored_total",
            "Snapshots from a leader that replaced the state of this node.",
            counters.snapshots_restored,
        ),
        (
            "quorate_tcp_frames_sent_total",
            "Frames sent to peers.",
            tcp.frames_sent,
        ),
        (
            "quorate_tcp_bytes_sent_total",
            "Bytes sent to peers.",
            tcp.bytes_sent,
        ),
        (
            "quorate_tcp_frames_received_total",
            "Frames received from peers.",
            tcp.frames_received,
        ),
        (
            "quorate_tcp_frames_lost_total",
            "Frames that were lost because their connection ended.",
            tcp.frames_lost,
        ),
        (
            "quorate_tcp_connections_opened_total",
            "Connections opened to peers.",
            tcp.connections_opened,
        ),
    ] {
        text.single(name, "counter", help, value);
    }
    for (name, help, durations) in [
        (
            "quorate_log_sync_duration_seconds",
            "Time to sync the log.",
            &node.times.log_sync,
        ),
        (
            "quorate_commit_duration_seconds",
            "Time from appending an entry on the leader to its commit.",
            &node.times.commit,
        ),
        (
            "quorate_apply_duration_seconds",
            "Time to apply a batch of committed entries.",
            &node.times.apply,
        ),
        (
            "quorate_freeze_duration_seconds",
            "Time to freeze the state for a snapshot. Writes and reads wait meanwhile.",
            &node.times.freeze,
        ),
        (
            "quorate_snapshot_duration_seconds",
            "Time to write a snapshot to the disk. Writes and reads go on meanwhile.",
            &node.times.save,
        ),
    ] {
        text.durations(name, help, durations);
    }
    let name = "quorate_peer_matched_index";
    let help = "On the leader, the last index that the peer has for certain.";
    text.head(name, "gauge", help);
    for peer in &status.peers {
        text.sample(name, &format!("peer=\"{}\"", peer.id), peer.matched);
    }
    limits::render(&mut text, &app, &usage);
    app.metrics.render(&mut text);
    process::render(&mut text);
    Ok(typed("text/plain; version=0.0.4; charset=utf-8", text.0))
}
