//! The release 0.1.2 (commit cb5bbe81) wrote three clusters in `format-0.1.2`, which never change.
//! All nodes ran `quorate serve --cluster shop --init manual`, and were killed.
//!
//! The logs have loopback ports on which no test listens. So the nodes find each other at `--join`.

use std::path::Path;

use axum::http::Method;
use quorate::api::{Members, ProblemKind};
use quorate_test_kit::until;
use serde_json::{Value, json};

use super::copy;
use super::release_0_1_0::write;
use crate::serve::processes::{Cluster, Node, quorate, voters};

fn copied(name: &str, ids: &[u64]) -> Cluster {
    let written = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/format-0.1.2");
    let cluster = Cluster::new();
    for &id in ids {
        copy(&written.join(format!("{name}/n{id}")), &cluster.data(id));
    }
    cluster
}

fn start(cluster: &Cluster, id: u64) -> Node {
    let seeds = [1, 2, 3].map(|id| cluster.http(id)).join(",");
    cluster.start(
        id,
        &["--cluster", "shop", "--init", "manual", "--join", &seeds],
    )
}

/// After `quorate init --nodes 3`, node 4 joined with `--read-replica`. `colour` was put before the
/// snapshots, and 5 was added to `visits` after them.
#[tokio::test]
async fn a_cluster_from_init_keeps_its_data_and_its_read_replica() {
    const IDS: [u64; 4] = [1, 2, 3, 4];
    let cluster = copied("init", &IDS);
    // The second start reads what the first has written.
    for _ in 0..2 {
        let nodes = IDS.map(|id| start(&cluster, id));
        let key = ("idempotency-key", "add-5");
        let repeated = write(
            &nodes,
            Method::POST,
            "/v1/counters/visits",
            key,
            r#"{"add":5}"#,
        );
        assert_eq!(
            repeated.await.json::<Value>(),
            json!({"value": 5, "revision": 21})
        );
        for node in &nodes {
            node.http.ready().await;
            let keys: Value = node.http.get("/v1/kv?consistency=eventual").await.json();
            let colour = json!({"key": "colour", "revision": 11, "value": "red"});
            let filler = json!({"key": "filler", "revision": 20, "value": ""});
            assert_eq!(keys["entries"], json!([colour, filler]));
            let members: Members = node.http.get("/v1/members").await.json();
            assert_eq!(voters(&members), [1, 2, 3]);
            assert!(members.members[3].read_replica, "{members:?}");
            assert_eq!(members.cluster_id.unwrap(), "ddfbfb0f");
        }
    }
}

/// Node 1 executed `quorate init --nodes 2`. Node 2 joined, but with an unreachable address.
#[tokio::test]
async fn an_unfinished_init_waits_for_its_second_voter() {
    let cluster = copied("bootstrap", &[1, 2]);
    let options = ["--cluster", "shop"];
    let one = cluster.start_manual(1, 2, &options).await;
    one.is_not_ready_because("until a second member votes")
        .await;
    let two = cluster.start_manual(2, 2, &options).await;
    two.http.ready().await;
    one.http.ready().await;
    let members: Members = one.http.get("/v1/members").await.json();
    assert_eq!(voters(&members), [1, 2]);
    assert_eq!(members.cluster_id.unwrap(), "f36a9d63");
    let file = cluster.data(1).join("log/bootstrap");
    until("the end of the bootstrap", || !file.exists()).await;
}

/// While node 3 was stopped, the value of `colour` in its log was changed from `cyan` to `blue`.
/// The next comparison marked the node. Here it runs alone, so only its file can tell it that.
#[tokio::test]
async fn a_diverged_node_keeps_its_mark() {
    let cluster = copied("diverged", &[3]);
    for _ in 0..2 {
        let node = start(&cluster, 3);
        let members: Value = node.http.get("/v1/members").await.json();
        assert_eq!(members["diverged"], true);
        let backup = node.http.get("/v1/backup?consistency=eventual").await;
        let why = backup.problem(ProblemKind::NotReady).detail;
        assert!(why.contains("4096") && why.contains("--force"), "{why}");
        let colour = node.http.get("/v1/kv/colour?consistency=eventual").await;
        colour.problem(ProblemKind::NotReady);
        let forced = node
            .http
            .get("/v1/backup?consistency=eventual&force=true")
            .await
            .ok();
        let colour = forced.text().lines().find(|line| line.contains("colour"));
        assert!(colour.unwrap().contains(r#""blue""#), "{forced:?}");
    }
}

#[test]
fn the_directory_of_a_diverged_node_is_restored_only_by_force() {
    let cluster = copied("diverged", &[3]);
    let mut restore = quorate(&["restore", "--accept-data-loss", "--id", "1", "--data"]);
    restore.arg(cluster.data(1)).arg(cluster.data(3));
    let refused = restore.output().unwrap();
    assert_eq!(refused.status.code(), Some(1), "{refused:?}");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("add --force"));
    let forced = restore.arg("--force").output().unwrap();
    assert!(forced.status.success(), "{forced:?}");
}
