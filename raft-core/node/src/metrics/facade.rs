//! The feature `metrics`: reports each published status through the `metrics` facade.

use std::panic::{AssertUnwindSafe, catch_unwind};

use metrics::{Unit, counter, gauge, histogram, labels};
use quorate_clocks::internal::panic_message;
use tokio::sync::watch;

use super::{COUNTERS, FREE_BYTES, GAUGES, GAUGES_OF_ONE_GROUP, HISTOGRAMS, VerdictGauges};
use crate::NodeStatus;
use crate::health::Evidence;

/// Reports each status until the node has stopped. Call it before the node runs.
///
/// Counters only get the difference to the last status: a program may start a node again, and then
/// they go on.
pub(crate) fn report(mut published: watch::Receiver<NodeStatus>) -> impl Future<Output = ()> {
    let mut reported = published.borrow().clone();
    let mut panics = RecorderPanics::default();
    async move {
        while published.changed().await.is_ok() {
            let status = published.borrow_and_update().clone();
            panics.catch(|| {
                report_node(&reported, &status);
                report_peers(&reported, &status);
            });
            reported = status;
        }
    }
}

fn report_node(before: &NodeStatus, now: &NodeStatus) {
    let labels = labels!("node" => now.raft.id.0.to_string());
    // These macros ask for the recorder each time, so a program may install it after it has started
    // the node.
    for (name, help, value) in GAUGES.into_iter().chain(GAUGES_OF_ONE_GROUP) {
        gauge!(description: help, name, &labels).set(value(now) as f64);
    }
    let (name, help, value) = FREE_BYTES;
    if let Some(bytes) = value(now) {
        gauge!(description: help, name, &labels).set(bytes as f64);
    }
    let mut verdict = VerdictGauges::default();
    verdict.add(now, Evidence::of);
    for (name, help, value) in verdict.samples() {
        gauge!(description: help, name, &labels).set(value as f64);
    }
    for (name, help, value) in COUNTERS {
        let new = value(now).saturating_sub(value(before));
        counter!(description: help, name, &labels).increment(new);
    }
    for (name, help, value) in HISTOGRAMS {
        let histogram = histogram!(description: help, unit: Unit::Seconds, name, &labels);
        for (took, count) in value(now).since(&value(before)).buckets() {
            histogram.record_many(took.as_secs_f64(), count as usize);
        }
    }
}

/// The facade cannot remove a series. So a peer that this node no longer leads gets 0.
fn report_peers(before: &NodeStatus, now: &NodeStatus) {
    let help = "On the leader, the entries of its log that the peer has not acknowledged.";
    let last = now.raft.last.index.0;
    let peers = before.raft.peers.iter().chain(&now.raft.peers);
    for id in peers.map(|peer| peer.id) {
        let led = now.raft.peers.iter().find(|it| it.id == id && !now.stopped);
        let lag = led.map_or(0, |peer| last.saturating_sub(peer.matched.0));
        let labels = labels!("node" => now.raft.id.0.to_string(), "peer" => id.0.to_string());
        gauge!(description: help, "quorate_peer_lag_entries", &labels).set(lag as f64);
    }
}

/// Limits a panic of the program's recorder to one report.
#[derive(Debug, Default)]
pub struct RecorderPanics {
    has_logged: bool,
}

impl RecorderPanics {
    /// Runs `report`, and logs the first panic after a success.
    pub fn catch(&mut self, report: impl FnOnce()) {
        let reported = catch_unwind(AssertUnwindSafe(report));
        if let Err(panic) = &reported
            && !self.has_logged
        {
            let panic = panic_message(&**panic);
            tracing::error!(
                panic,
                "the metrics recorder has panicked, so a report is lost"
            );
        }
        self.has_logged = reported.is_err();
    }
}
