//! The feature `metrics`: what a recorder sees.

use std::collections::BTreeMap;

use metrics_util::debugging::{DebugValue, DebuggingRecorder, Snapshotter};
use quorate_test_kit::until;

use crate::common::Cluster;

/// Adds what was reported since the last call: sums of counters, the highest values of gauges, and
/// the numbers of durations in histograms.
fn read(snapshotter: &Snapshotter, values: &mut BTreeMap<String, f64>) {
    for (key, _, help, value) in snapshotter.snapshot().into_vec() {
        let key = key.key();
        let labels: Vec<_> = key
            .labels()
            .map(|label| (label.key(), label.value()))
            .collect();
        assert_eq!(labels, [("node", "0")]);
        assert!(help.is_some(), "{key} has no description");
        let seen = values.entry(key.name().to_owned()).or_default();
        match value {
            DebugValue::Counter(new) => *seen += new as f64,
            DebugValue::Gauge(value) => *seen = seen.max(value.into_inner()),
            DebugValue::Histogram(new) => {
                assert!(
                    new.iter()
                        .all(|seconds| (0.0..60.0).contains(&seconds.into_inner()))
                );
                *seen += new.len() as f64;
            }
        }
    }
}

#[tokio::test]
async fn the_metrics_of_the_docs_go_on_after_a_restart() {
    let recorder = DebuggingRecorder::new();
    let snapshotter = recorder.snapshotter();
    // The node reports on this thread, so other tests do not reach the recorder.
    let _installed = metrics::set_default_local_recorder(&recorder);
    let mut cluster = Cluster::start(1);
    for _ in 0..4 {
        cluster.propose("a").await;
    }
    cluster.stop_node(0).await;
    cluster.start_node(0);
    for _ in 0..3 {
        cluster.propose("b").await;
    }
    let mut values = BTreeMap::new();
    until("the metrics of all commands", || {
        read(&snapshotter, &mut values);
        let is = |name, expected| values.get(name) == Some(&expected);
        // Each leader also appends an entry of its own, and the first one the id of the cluster.
        is("quorate_proposals_total", 7.0)
            && is("quorate_commit_duration_seconds", 10.0)
            && is("quorate_is_leader", 1.0)
            && values.get("quorate_disk_free_bytes") > Some(&0.0)
    })
    .await;
    let docs = include_str!("../src/lib.rs");
    let documented = docs.split('`').filter(|name| name.starts_with("quorate_"));
    let mut documented: Vec<_> = documented.filter(|name| !name.contains(':')).collect();
    // A node that is alone has no peers, and only a host counts groups.
    documented.retain(|name| *name != "quorate_peer_lag_entries");
    documented.retain(|name| !name.starts_with("quorate_groups"));
    documented.sort_unstable();
    documented.dedup();
    assert_eq!(values.keys().collect::<Vec<_>>(), documented);
}
