//! The fencing tokens of a new cluster start above the wall clock.

use std::fs;

use quorate::api::LeaseGranted;
use quorate_test_kit::eventually;

use crate::serve::backup::micros;
use crate::serve::processes::{Cluster, Node, quorate, start};
use crate::serve::support::{Http, directory, fresh_key, settled, three};

/// Acquires a new lease as soon as one of the nodes grants it.
async fn token(nodes: &[&Http]) -> u64 {
    eventually("a grant", async || {
        for node in nodes {
            let path = format!("/v1/leases/{}", fresh_key());
            let answer = node.post(&path, r#"{"owner":"ann","ttl_ms":60000}"#).await;
            if answer.status.is_success() {
                return Some(answer.json::<LeaseGranted>().token);
            }
        }
        None
    })
    .await
}

#[tokio::test]
async fn a_node_goes_on_counting_and_exceeds_its_tokens_after_it_has_lost_everything() {
    let dir = directory();
    let data = dir.path().join("data");
    let next = async || token(&[&start(&data, &[]).http]).await;
    let before = micros();
    let first = next().await;
    assert!((before..micros()).contains(&first), "{first}");
    // The node has no snapshot, so its state is blank until it has applied its log.
    assert_eq!(next().await, first + 1);
    fs::remove_dir_all(&data).unwrap();
    assert!(next().await > first + 1);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn initial_members_have_one_floor_whichever_of_them_leads() {
    let dir = directory();
    let before = micros();
    let mut nodes = three(dir.path(), |_| {}).await;
    // Data must not make the cluster count as an existing one.
    nodes[0].http.put("/v1/kv/a", "1").await.ok();
    let after = micros();
    nodes.remove(0).server.shutdown().await.unwrap();
    settled(&mut nodes).await;
    let token = token(&[&nodes[0].http, &nodes[1].http]).await;
    assert!((before..after).contains(&token), "{token}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn init_starts_the_tokens_at_the_wall_clock() {
    let cluster = Cluster::new();
    let seeds = [1, 2, 3].map(|id| cluster.http(id)).join(",");
    let nodes = [1, 2, 3].map(|id| {
        let command = cluster.command(id, &["--init", "manual", "--join", &seeds]);
        Node::listening(command, &cluster.http(id))
    });
    let before = micros();
    let init = quorate(&["init", "--nodes", "3", "--server", &seeds]).output();
    assert!(init.as_ref().unwrap().status.success(), "{init:?}");
    let token = token(&nodes.each_ref().map(|node| &node.http)).await;
    assert!((before..micros()).contains(&token), "{token}");
}
