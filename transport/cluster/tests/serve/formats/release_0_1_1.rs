//! The release 0.1.1 (commit b2e991ff) wrote `format-0.1.1`, which never changes. Its logs have the
//! files `end` and `disk`. Three nodes ran `quorate serve --cluster shop`, and were killed.
//!
//! Before the snapshots, `colour` was put, 5 was added to `visits`, ann got the lease `disk`, and
//! `filler` was put ten times. After them, -7 was added to `visits`.

use std::fs;
use std::path::Path;

use axum::http::Method;
use quorate::api::Members;
use serde_json::{Value, json};

use super::copy;
use super::release_0_1_0::write;
use crate::serve::processes::{Cluster, get, voters};

const IDS: [u64; 3] = [1, 2, 3];

fn copied() -> Cluster {
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-0.1.1");
    let cluster = Cluster::new();
    for id in IDS {
        copy(&written.join(format!("n{id}")), &cluster.data(id));
    }
    cluster
}

#[tokio::test]
async fn a_cluster_keeps_everything() {
    let cluster = copied();
    // Node 2 starts twice, and reads what it has written.
    for ids in [[1, 2], [2, 3]] {
        let nodes = ids.map(|id| cluster.start_founder(id, &IDS, &["--cluster", "shop"]));
        let all = nodes.each_ref();
        for (key, body, revision) in [
            ("add-5", r#"{"add":5}"#, 5),
            ("take-7", r#"{"add":-7}"#, 20),
        ] {
            let key = ("idempotency-key", key);
            let repeated = write(&nodes, Method::POST, "/v1/counters/visits", key, body).await;
            assert_eq!(repeated.ok().revision(), revision);
        }
        let visits: Value = get(&all, "/v1/counters/visits").await.json();
        assert_eq!(visits["value"], -2);
        let keys: Value = get(&all, "/v1/kv").await.json();
        let colour = json!({"key": "colour", "revision": 4, "value": "red"});
        let filler = json!({"key": "filler", "revision": 16, "value": "10"});
        assert_eq!(keys["entries"], json!([colour, filler]));
        let lease: Value = get(&all, "/v1/leases/disk").await.json();
        assert_eq!(json!([lease["owner"], lease["token"]]), json!(["ann", 1]));
        for node in all {
            let members: Members = node.http.get("/v1/members").await.json();
            assert_eq!(voters(&members), IDS);
            assert_eq!(members.cluster_id.unwrap(), "de44c189");
        }
    }
}

/// Without the file `end`, a damaged last entry looks like a write that a crash has torn.
#[tokio::test]
async fn the_file_end_shows_that_a_synced_entry_is_damaged() {
    let cluster = copied();
    let segment = cluster.data(1).join("log").join(super::SEGMENT);
    let mut bytes = fs::read(&segment).unwrap();
    let last = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    bytes[last] ^= 1;
    fs::write(segment, bytes).unwrap();

    let nodes = IDS.map(|id| cluster.start_founder(id, &IDS, &["--cluster", "shop"]));
    nodes[0].http.ready().await;
    assert!(cluster.data(1).join("log/damaged-1").is_dir());
    let visits: Value = get(&nodes.each_ref(), "/v1/counters/visits").await.json();
    assert_eq!(visits["value"], -2);
}
