//! The release 0.1.4 (commit 9e6d4f55) wrote `format-0.1.4`, which never changes. Three nodes ran
//! `quorate serve --cluster shop --max-leases 500 --init manual`, and got `quorate init`.
//!
//! They had the same requests as [those of 0.1.0](super::release_0_1_0), but `deleted` was put and
//! bob asked several times. At the end, `quorate backup` ran, and the nodes were killed. The logs
//! have loopback ports on which no test listens, so the nodes find each other at `--join`.

use std::path::{Path, PathBuf};

use axum::http::Method;
use quorate::api::{LeaseGranted, Members, ProblemKind};
use serde_json::{Value, json};

use super::copy;
use super::release_0_1_0::write;
use crate::serve::backup::{cluster_in, restore};
use crate::serve::processes::{Cluster, Node, get, start, voters};
use crate::serve::support::directory;

const IDS: [u64; 3] = [1, 2, 3];
const BOB: &str = r#"{"owner":"bob","ttl_ms":600000}"#;

fn written(name: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    tests.join("format-0.1.4").join(name)
}

async fn check_data_and_limits(nodes: &[&Node]) {
    let keys: Value = get(nodes, "/v1/kv").await.json();
    let expected = json!([
        {"key": "colour", "revision": 11, "value": "red"},
        {"key": "dir/binary", "revision": 12, "value_base64": "AP8="},
        {"key": "empty", "revision": 28, "value": ""},
        {"key": "fenced", "revision": 17, "value": "ann"},
    ]);
    assert_eq!(keys["entries"], expected);
    let counters: Value = get(nodes, "/v1/counters").await.json();
    let visits = json!({"name": "visits", "revision": 27, "value": -2});
    assert_eq!(counters["entries"], json!([visits]));

    // A new backup shows the limits.
    let again = get(nodes, "/v1/backup").await;
    let limits = r#"{"bytes":536870912,"leases":500,"idempotency_keys":1000000}"#;
    assert!(again.text().contains(limits), "{again:?}");
}

#[tokio::test]
async fn a_cluster_keeps_everything() {
    let cluster = Cluster::new();
    for id in IDS {
        copy(&written(&format!("n{id}")), &cluster.data(id));
    }
    let seeds = IDS.map(|id| cluster.http(id)).join(",");
    let options = ["--cluster", "shop", "--init", "manual", "--join", &seeds];
    // Node 2 starts twice, and reads what it has written.
    for ids in [[1, 2], [2, 3]] {
        let nodes = ids.map(|id| cluster.start(id, &options));
        let all = nodes.each_ref();
        for (method, path, key, body, revision) in [
            (Method::PUT, "kv/colour", "put-colour", "red", 11),
            (Method::POST, "counters/visits", "add-5", r#"{"add":5}"#, 14),
            (
                Method::POST,
                "counters/visits",
                "take-7",
                r#"{"add":-7}"#,
                27,
            ),
        ] {
            let path = format!("/v1/{path}");
            let key = ("idempotency-key", key);
            let repeated = write(&nodes, method, &path, key, body).await;
            assert_eq!(repeated.ok().revision(), revision);
        }
        for (name, owner, token) in [("printer", "eve", 1), ("disk", "bob", 3)] {
            let lease: Value = get(&all, &format!("/v1/leases/{name}")).await.json();
            assert_eq!(
                json!([lease["owner"], lease["token"]]),
                json!([owner, token])
            );
        }
        // This lease is held, so only the fence of the key refuses its token.
        let token = ("fencing-token", "printer:1");
        let refused = write(&nodes, Method::PUT, "/v1/kv/fenced", token, "eve").await;
        refused.problem(ProblemKind::StaleToken);
        check_data_and_limits(&all).await;

        let key = ("idempotency-key", "new");
        let new = write(&nodes, Method::POST, "/v1/leases/new", key, BOB).await;
        assert_eq!(new.json::<LeaseGranted>().token, 4);
        for node in all {
            let members: Members = node.http.get("/v1/members").await.json();
            assert_eq!(voters(&members), IDS);
            assert_eq!(members.cluster_id.unwrap(), "86aa521f");
        }
    }
}

#[tokio::test]
async fn a_backup_keeps_everything() {
    let dir = directory();
    let data = dir.path().join("data");
    let (said, _) = restore(&written("backup.jsonl"), "1", &data);
    let node = start(&data, &["--cluster", cluster_in(&said)]);
    node.http.ready().await;
    check_data_and_limits(&[&node]).await;
    let lease: LeaseGranted = node.http.post("/v1/leases/disk", BOB).await.json();
    assert!(lease.token > 3 && lease.revision > 28);
}
