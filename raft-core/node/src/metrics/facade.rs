//! The feature `metrics`: reports each published status through the `metrics` facade.

use metrics::{Unit, counter, gauge, histogram, labels};
use tokio::sync::watch;

use super::{COUNTERS, GAUGES, GAUGES_OF_ONE_GROUP, HISTOGRAMS};
use crate::NodeStatus;

/// Reports each status until the node has stopped. Call it before the node runs.
///
/// Counters only get the difference to the last status: a program may start a node again, and then
/// they go on.
pub(crate) fn report(mut published: watch::Receiver<NodeStatus>) -> impl Future<Output = ()> {
    let mut reported = published.borrow().clone();
    let labels = labels!("node" => reported.raft.id.0.to_string());
    async move {
        while published.changed().await.is_ok() {
            let status = published.borrow_and_update().clone();
            // These macros ask for the recorder each time, so a program may install it after it has
            // started the node.
            for (name, help, value) in GAUGES.into_iter().chain(GAUGES_OF_ONE_GROUP) {
                gauge!(description: help, name, &labels).set(value(&status) as f64);
            }
            for (name, help, value) in COUNTERS {
                let new = value(&status).saturating_sub(value(&reported));
                counter!(description: help, name, &labels).increment(new);
            }
            for (name, help, value) in HISTOGRAMS {
                let histogram = histogram!(description: help, unit: Unit::Seconds, name, &labels);
                for (took, count) in value(&status).since(&value(&reported)).buckets() {
                    histogram.record_many(took.as_secs_f64(), count as usize);
                }
            }
            report_peers(&reported, &status);
            reported = status;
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
