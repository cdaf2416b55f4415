//! `GET /metrics`: what this node counts and measures.

mod limits;
mod process;

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::extract::State;
use quorate_raft_node::metrics::{
    COUNTERS, FREE_BYTES, GAUGES, GAUGES_OF_ONE_GROUP, HISTOGRAMS, VerdictGauges,
};
use quorate_tcp::TcpStats;

use super::admin::inspect;
use super::answer::{Answered, typed};
use super::app::App;
use super::log_lines::DROPPED;
use super::prometheus::Text;

pub(super) async fn metrics(State(app): State<Arc<App>>) -> Answered {
    let (node, usage) = inspect(&app).await?;
    let sizes = usage.sizes;
    let mut text = Text::default();
    let name = "quorate_build_info";
    let help = "The version of this node, and a hash of its sources.";
    text.head(name, "gauge", help);
    let version = env!("CARGO_PKG_VERSION");
    let build = env!("QUORATE_BUILD");
    text.sample(name, &format!("version=\"{version}\",build=\"{build}\""), 1);
    for (name, help, value) in GAUGES.into_iter().chain(GAUGES_OF_ONE_GROUP) {
        text.single(name, "gauge", help, value(&node));
    }
    let (name, help, value) = FREE_BYTES;
    text.head(name, "gauge", help);
    if let Some(bytes) = value(&node) {
        text.sample(name, "", bytes);
    }
    let mut verdict = VerdictGauges::default();
    verdict.add(&node, |node| app.evidence(node, &usage));
    for (name, help, value) in verdict.samples() {
        text.single(name, "gauge", help, value);
    }
    for (name, help, value) in COUNTERS {
        text.single(name, "counter", help, value(&node));
    }
    for (name, help, value) in HISTOGRAMS {
        text.durations(name, help, &value(&node));
    }
    for (name, help, value) in [
        ("quorate_keys", "Keys with a value.", sizes.keys),
        ("quorate_counters", "Counters.", sizes.counters),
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
            "quorate_dropped_log_lines_total",
            "Log lines that were dropped because stderr was not read in time.",
            DROPPED.load(Ordering::Relaxed),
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
    let name = "quorate_peer_matched_index";
    let help = "On the leader, the last index that the peer has for certain.";
    text.head(name, "gauge", help);
    for peer in &node.raft.peers {
        text.sample(name, &format!("peer=\"{}\"", peer.id.0), peer.matched.0);
    }
    let name = "quorate_peer_lag_entries";
    let help = "On the leader, the entries of its log that the peer has not acknowledged.";
    text.head(name, "gauge", help);
    for peer in &node.raft.peers {
        let lag = node.raft.last.index.0.saturating_sub(peer.matched.0);
        text.sample(name, &format!("peer=\"{}\"", peer.id.0), lag);
    }
    limits::render(&mut text, &app, &usage);
    app.latencies.render(&mut text);
    process::render(&mut text);
    Ok(typed("text/plain; version=0.0.4; charset=utf-8", text.0))
}
