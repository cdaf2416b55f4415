//! Retries after a restore, and which backups have idempotency keys.

use axum::http::Method;
use quorate::api::{CounterValue, ProblemKind};

use super::{backup, cluster_in, restore};
use crate::serve::processes::{Cluster, Node, leader, quorate, start};
use crate::serve::support::{Answer, Http};

/// What `quorate backup` says about a backup of version 1.
pub(crate) const LACKS_KEYS: &str = "has no idempotency keys";

/// Always has the same idempotency key.
pub(crate) async fn add_5(http: &Http) -> Answer {
    let key = [("idempotency-key", "add")];
    let answer = http.send(Method::POST, "/v1/counters/n", &key, r#"{"add":5}"#);
    answer.await.ok()
}

async fn acquire(http: &Http, owner: &str) -> Answer {
    let body = format!(r#"{{"owner":"{owner}","ttl_ms":600000}}"#);
    let key = [("idempotency-key", owner)];
    http.send(Method::POST, "/v1/leases/disk", &key, body).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_write_is_replayed_after_a_restore_or_a_salvage_and_a_grant_is_not() {
    let cluster = Cluster::steady();
    let mut old = start(&cluster.data(1), &[]);
    old.http.ready().await;
    let first = add_5(&old.http).await;
    acquire(&old.http, "ann").await.ok();
    let file = cluster.dir.path().join("file");
    let (said, _) = backup(old.http.address(), &file);
    assert!(!said.contains(LACKS_KEYS), "{said}");
    old.stop();

    let (restored, _) = restore(&file, "1", &cluster.data(2));
    let mut salvage = quorate(&["restore", "--accept-data-loss", "--id", "1", "--data"]);
    let salvage = salvage.arg(cluster.data(3)).arg(cluster.data(1));
    let salvaged = String::from_utf8(salvage.output().unwrap().stdout).unwrap();
    for (directory, said) in [(2, restored), (3, salvaged)] {
        let node = start(&cluster.data(directory), &["--cluster", cluster_in(&said)]);
        let http = &node.http;
        http.ready().await;
        let retry = add_5(http).await;
        assert_eq!(retry.header("idempotent-replayed"), "true");
        assert_eq!(retry.body, first.body);
        let session = [("session-token", retry.header("session-token"))];
        let read = http.send(
            Method::GET,
            "/v1/counters/n?consistency=session",
            &session,
            "",
        );
        assert_eq!(read.await.json::<CounterValue>().value, 5);
        acquire(http, "bob").await.ok();
        acquire(http, "ann").await.problem(ProblemKind::LeaseHeld);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_backup_has_the_keys_unless_its_client_or_a_member_may_run_0_1_4() {
    let cluster = Cluster::steady();
    let ids = [1, 2, 3];
    let mut nodes = Vec::from(ids.map(|id| {
        let mut command = cluster.founder(id, &ids, &[]);
        command.env("RUST_LOG", "info,quorate::serve::backup=debug");
        Node::listening(command, &cluster.http(id))
    }));
    for node in &nodes {
        node.http.ready().await;
    }
    let leads = leader(&nodes).await.clone();
    add_5(&leads).await;
    nodes.sort_by_key(|node| node.http.address() != leads.address());

    let has_keys = async |http: &Http, headers: &[(&str, &str)]| {
        let answer = http.send(Method::GET, "/v1/backup", headers, "").await.ok();
        let has_keys = answer.text().contains(r#"{"idempotency_key":"#);
        let version = format!(r#"{{"backup":{{"version":{},"#, 1 + u8::from(has_keys));
        assert!(answer.text().starts_with(&version), "{answer:?}");
        has_keys
    };
    let like_curl = [("accept", "*/*")];
    assert!(!has_keys(&nodes[1].http, &[]).await);
    assert!(has_keys(&nodes[1].http, &like_curl).await);

    // The leader has sent no backup yet, but asks for the versions by itself.
    nodes[0].logs("all members restore backups").await;
    drop(nodes.pop());
    for node in &nodes {
        assert!(has_keys(&node.http, &like_curl).await);
    }

    // After its restart, the follower has no answer from the member that is down.
    let address = nodes[1].http.address().to_owned();
    let id = ids.into_iter().find(|id| cluster.http(*id) == address);
    drop(nodes.pop());
    let follower = Node::listening(cluster.founder(id.unwrap(), &ids, &[]), &address);
    follower.http.ready().await;
    nodes.push(follower);
    leader(&nodes).await;
    let (said, _) = backup(&address, &cluster.dir.path().join("file"));
    assert!(said.contains(LACKS_KEYS), "{said}");
}
