//! The fencing tokens of a new cluster start above the wall clock.

use std::fs;

use quorate::api::LeaseGranted;
use quorate_test_kit::eventually;

use crate::serve::backup::micros;
use crate::serve::processes::{Cluster, Node, put, quorate, start};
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

/// Bootstraps a cluster on slow links, and kills its first leader as soon as that has applied an
/// entry. Returns the other nodes, with fast links.
async fn survivors_of_the_first_leader(cluster: &Cluster) -> Vec<Node> {
    let ids = [1, 2, 3];
    let mut nodes = Vec::from(ids.map(|id| {
        let command = cluster.founder(id, &ids, &["--allow-faults"]);
        Node::listening(command, &cluster.http(id))
    }));
    let delays = [
        r#"{"delay_ms":{"2":200,"3":200}}"#,
        r#"{"delay_ms":{"1":200,"3":200}}"#,
        r#"{"delay_ms":{"1":200,"2":200}}"#,
    ];
    for (node, delays) in nodes.iter().zip(delays) {
        eventually("slow links", async || {
            let answer = node.http.put("/v1/faults", delays).await;
            answer.status.is_success().then_some(())
        })
        .await;
    }
    let first = eventually("the first leader", async || {
        for (at, node) in nodes.iter().enumerate() {
            let status = node.http.status().await;
            if status.is_leader() && status.applied > 0 {
                return Some(at);
            }
        }
        None
    })
    .await;
    drop(nodes.remove(first));
    for node in &nodes {
        node.http.put("/v1/faults", "{}").await.ok();
    }
    nodes
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn the_next_leader_writes_the_floor_that_the_first_one_has_not_committed() {
    // On a busy machine, the floor can leave the first leader before the kill.
    for _ in 0..5 {
        let cluster = Cluster::steady();
        let before = micros();
        let nodes = survivors_of_the_first_leader(&cluster).await;
        let killed = micros();
        // Data must not make the cluster count as an existing one.
        put(&[&nodes[0], &nodes[1]], "1").await;
        let token = token(&[&nodes[0].http, &nodes[1].http]).await;
        assert!((before..micros()).contains(&token), "{token}");
        if token > killed {
            return;
        }
    }
    panic!("each first leader has replicated its floor before the kill");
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
