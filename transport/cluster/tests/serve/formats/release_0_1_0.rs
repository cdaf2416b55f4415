//! The release 0.1.0 (commit 616a96d9) wrote `format-0.1.0`, which never changes. Three founders
//! ran `quorate serve --cluster shop --max-leases 500`, with commands and snapshots of version 4.
//!
//! | requests for | before the snapshots | after the snapshots |
//! |---|---|---|
//! | keys | put `colour`, `dir/binary`, `deleted`, `fenced` | delete `deleted`, put `empty` |
//! | the counter `visits` | add 5 | add -7 |
//! | the lease `printer` | eve gets token 1 | |
//! | the lease `disk` | ann gets token 2, bob queues | ann releases, eve is refused, bob gets it |
//!
//! `fenced` was written with token 2. At the end, `quorate backup` ran, and the nodes were killed.
//! The logs have loopback ports on which no test listens, so the nodes use those of `--peer`.

use std::path::{Path, PathBuf};

use axum::http::Method;
use quorate::api::{CounterEntry, KeyEntry, LeaseGranted, List, Members, ProblemKind};
use quorate_test_kit::eventually;
use serde_json::{Value, json};

use super::copy;
use crate::serve::backup::{cluster_in, restore};
use crate::serve::processes::{Cluster, Node, get, leader, start, voters};
use crate::serve::support::{Answer, directory};

const IDS: [u64; 3] = [1, 2, 3];
const BOB: &str = r#"{"owner":"bob","ttl_ms":600000}"#;

fn written(name: &str) -> PathBuf {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    tests.join("format-0.1.0").join(name)
}

/// Retries a write through changes of the leader.
pub(super) async fn write(
    nodes: &[Node],
    method: Method,
    path: &str,
    header: (&str, &str),
    body: &'static str,
) -> Answer {
    eventually("an answer of the leader", async || {
        let leader = leader(nodes).await;
        let answer = leader.send(method.clone(), path, &[header], body).await;
        (![307, 503, 504].contains(&answer.status.as_u16())).then_some(answer)
    })
    .await
}

async fn check_data_and_limits(nodes: &[&Node]) {
    let list: List<KeyEntry> = get(nodes, "/v1/kv").await.json();
    let keys = list.entries.iter();
    let keys = keys.map(|entry| (&entry.key[..], entry.revision, entry.value.as_deref()));
    assert_eq!(
        keys.collect::<Vec<_>>(),
        [
            ("colour", 5, Some(&b"red"[..])),
            ("dir/binary", 6, Some(&[0, 255])),
            ("empty", 34, Some(&[])),
            ("fenced", 11, Some(b"ann")),
        ]
    );
    let list: List<CounterEntry> = get(nodes, "/v1/counters").await.json();
    let counters = list.entries.iter();
    let counters = counters.map(|entry| (&entry.name[..], entry.revision, entry.value));
    assert_eq!(counters.collect::<Vec<_>>(), [("visits", 33, -2)]);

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
    // Node 2 starts twice, and reads what it has written.
    for ids in [[1, 2], [2, 3]] {
        let nodes = ids.map(|id| cluster.start_founder(id, &IDS, &["--cluster", "shop"]));
        let all = nodes.each_ref();
        for (method, path, key, body, revision) in [
            (Method::PUT, "kv/colour", "put-colour", "red", 5),
            (Method::POST, "counters/visits", "add-5", r#"{"add":5}"#, 8),
            (
                Method::POST,
                "counters/visits",
                "take-7",
                r#"{"add":-7}"#,
                33,
            ),
        ] {
            let path = format!("/v1/{path}");
            let key = ("idempotency-key", key);
            let repeated = write(&nodes, method, &path, key, body).await;
            assert_eq!(repeated.ok().revision(), revision);
        }
        // Without the queue in the snapshot, the log would give `disk` to eve.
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
            assert_eq!(members.cluster_id.unwrap(), "614ce409");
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
    assert!(lease.token > 3 && lease.revision > 34);
}
