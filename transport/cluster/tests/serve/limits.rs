//! Limits of the service.

use std::path::Path;

use axum::http::{Method, StatusCode};
use quorate::api::ProblemKind;
use quorate::seam::{Limits, RETENTION};
use quorate::serve::ServeOptions;
use quorate_raft_node::ReadLevel;
use quorate_test_kit::eventually;

use super::processes::{Cluster, put};
use super::support::{Answer, Http, Running, directory, fresh_key, options, single_with};

/// Waits until the node has these limits.
async fn wait_for(node: &Running, limits: Limits) {
    let has_them = async || {
        let read = node
            .server
            .node()
            .read(ReadLevel::Local, |replica, _| replica.service().limits());
        (read.await.unwrap() == limits).then_some(())
    };
    eventually("the limits", has_them).await;
}

fn limited(dir: &Path) -> ServeOptions {
    let mut options = options(1, dir);
    // The limits are in the snapshot, too.
    options.snapshot_every = 5;
    options
}

async fn acquire(http: &Http, name: &str) -> Answer {
    let path = format!("/v1/leases/{name}");
    http.post(&path, "{\"owner\":\"ann\",\"ttl_ms\":600000}")
        .await
}

async fn put_once(http: &Http) -> Answer {
    let key = fresh_key();
    http.send(Method::PUT, "/v1/kv/a", &[("idempotency-key", &key)], "1")
        .await
}

#[tokio::test]
async fn a_refusal_names_the_limit_and_its_option() {
    let dir = directory();
    let mut options = limited(dir.path());
    options.max_data = Some(1_000);
    options.max_leases = Some(2);
    options.max_idempotency_keys = Some(3);
    let node = single_with(options).await;
    let limits = Limits {
        bytes: 1_000,
        leases: 2,
        idempotency_keys: 3,
    };
    wait_for(&node, limits).await;
    for name in ["a", "b"] {
        acquire(&node.http, name).await.ok();
    }
    let refused = acquire(&node.http, "c")
        .await
        .problem(ProblemKind::StorageFull);
    assert!(refused.detail.contains("limit of 2 leases"), "{refused:?}");
    assert!(refused.detail.contains("--max-leases"), "{refused:?}");

    let refused = node.http.put("/v1/kv/a", vec![0; 1_000]).await;
    let refused = refused.problem(ProblemKind::StorageFull);
    assert!(
        refused.detail.contains("limit of 1,000 bytes"),
        "{refused:?}"
    );
    assert!(refused.detail.contains("--max-data"), "{refused:?}");

    for _ in 0..3 {
        put_once(&node.http).await.ok();
    }
    let refused = put_once(&node.http).await;
    let wait: u64 = refused.header("retry-after").parse().unwrap();
    assert!((1..=600).contains(&wait), "{wait}");
    let refused = refused.problem(ProblemKind::Overloaded);
    assert!(
        refused.detail.contains("limit of 3 idempotency keys"),
        "{refused:?}"
    );
    node.server.shutdown().await.unwrap();

    // Without the options, the cluster keeps its limits.
    let node = single_with(limited(dir.path())).await;
    wait_for(&node, limits).await;
    assert_eq!(
        acquire(&node.http, "c").await.status,
        StatusCode::INSUFFICIENT_STORAGE
    );
    node.server.shutdown().await.unwrap();

    let mut options = limited(dir.path());
    options.max_leases = Some(3);
    let node = single_with(options).await;
    wait_for(
        &node,
        Limits {
            leases: 3,
            ..limits
        },
    )
    .await;
    acquire(&node.http, "c").await.ok();
}

#[tokio::test]
#[ignore = "slow"]
async fn a_limit_changes_while_a_read_replica_is_down() {
    let cluster = Cluster::new();
    let mut voter = cluster.start_first(1, &[]).await;
    let replica = cluster.start(2, &["--join", &cluster.http(1), "--read-replica"]);
    put(&[&voter], "joined").await;
    replica.has_applied("joined").await;
    // A changed limit shows that the replica has told its version. The next write records that.
    voter.stop();
    let mut voter = cluster.resume(1, &["--max-data", "8"]);
    voter.logs("set the limits").await;
    put(&[&voter], "recorded").await;
    drop(replica);
    voter.stop();
    let mut voter = cluster.resume(1, &["--max-data", "9"]);
    voter.logs("set the limits").await;
}

#[test]
fn the_guide_names_the_write_rates_that_the_idempotency_keys_allow() {
    let pod = include_str!("../../deploy/kubernetes/pod.yaml");
    let (_, value) = pod.split_once("MAX_IDEMPOTENCY_KEYS, value: ").unwrap();
    let in_pods = value.split('"').nth(1).unwrap().parse().unwrap();
    let guide = std::fs::read_to_string("../../docs/operations.md").unwrap();
    let [by_default, in_pods] = [Limits::default().idempotency_keys, in_pods]
        .map(|keys| u64::from(keys) / RETENTION.as_secs());
    let rates = format!("{by_default} by default and {in_pods} with the manifests");
    assert!(guide.replace(',', "").contains(&rates), "{rates}");
}
