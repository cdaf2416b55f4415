//! A node that is marked as diverged.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::mpsc;

use axum::http::Method;
use quorate::api::ProblemKind;
use quorate::client::{Client, WriteOptions};
use quorate::serve::Server;
use quorate_raft_node::{Index, ReadLevel};
use quorate_test_kit::{PATIENCE, until};
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::support::{Answer, Http, Running, directory, fresh_key, settled, single, three};

const LEASE: &str = r#"{"owner":"ann","ttl_ms":60000}"#;
const KEY: (&str, &str) = ("idempotency-key", "first");

async fn mark(node: &Running) {
    let marked = node.server.node().mark_diverged(Some(Index(1)));
    marked.await.unwrap();
}

async fn clear(node: &Running) {
    let path = format!("/v1/diverged/{}", node.id());
    node.http.send(Method::DELETE, &path, &[], "").await.ok();
}

/// Sends each kind of request that uses the state.
async fn use_state(http: &Http) -> Vec<Answer> {
    let mut answers = vec![http.get("/v1/watch/kv").await];
    for path in ["kv", "kv/a", "counters", "counters/a", "leases", "leases/a"] {
        for level in ["linearizable", "lease", "session", "eventual"] {
            answers.push(http.get(&format!("/v1/{path}?consistency={level}")).await);
        }
    }
    for (method, path, header, body) in [
        (Method::GET, "/v1/kv/a", ("if-none-match", "*"), ""),
        (Method::PUT, "/v1/kv/a", ("if-none-match", "*"), "red"),
        (Method::PUT, "/v1/kv/a", KEY, "red"),
        (Method::DELETE, "/v1/kv/a", KEY, ""),
        (Method::POST, "/v1/counters/a", KEY, r#"{"add":1}"#),
        (Method::POST, "/v1/leases/a?queue=true", KEY, LEASE),
        (
            Method::PUT,
            "/v1/leases/a",
            KEY,
            r#"{"token":1,"ttl_ms":60000}"#,
        ),
        (Method::DELETE, "/v1/leases/a?token=1", KEY, ""),
    ] {
        answers.push(http.send(method, path, &[header], body).await);
    }
    answers
}

async fn last_index(node: &Running) -> u64 {
    node.http.status().await.last
}

#[tokio::test]
async fn the_only_voter_serves_only_operators_until_its_mark_is_cleared() {
    let dir = directory();
    let node = single(dir.path()).await;
    node.http
        .send(Method::PUT, "/v1/kv/a", &[KEY], "red")
        .await
        .ok();
    node.http.post("/v1/leases/a", LEASE).await.ok();
    let mut idle = node.http.watch("/v1/watch/kv", &[]).await;
    idle.next().await.unwrap();
    mark(&node).await;
    // The lease would cause ticks while the stream ends.
    let last = last_index(&node).await;
    assert!(idle.next().await.is_none());
    use_state(&node.http).await;
    assert_eq!(last_index(&node).await, last);
    node.server.shutdown().await.unwrap();

    let node = single(dir.path()).await;
    let http = &node.http;
    for answer in use_state(http)
        .await
        .into_iter()
        .chain([http.get("/readyz").await])
    {
        let why = answer.problem(ProblemKind::NotReady).detail;
        assert!(why.contains("clear-diverged 1"), "{why}");
    }
    let browser = [("accept", "text/event-stream")];
    let events = http.send(Method::GET, "/v1/watch/kv", &browser, "").await;
    assert!(events.ok().text().starts_with("retry: "));
    http.get("/v1/backup").await.problem(ProblemKind::NotReady);
    for path in [
        "/healthz",
        "/metrics",
        "/v1/members",
        "/v1/backup?force=true",
    ] {
        http.get(path).await.ok();
    }
    assert_eq!(
        http.get("/v1/live").await.json::<Value>()["leases"],
        json!([])
    );

    clear(&node).await;
    http.ready().await;
    assert_eq!(http.get("/v1/kv/a").await.ok().text(), "red");
}

#[tokio::test]
async fn requests_in_flight_get_no_result_and_writes_are_in_doubt() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let raft = node.server.node();
    let mut events = http.watch("/v1/watch/kv", &[]).await;
    events.next().await.unwrap();
    let last = last_index(&node).await;
    let (release, released) = mpsc::channel();
    let (entered, has_entered) = oneshot::channel();
    let hold = raft.read(ReadLevel::Local, move |_, _| {
        entered.send(()).unwrap();
        released.recv()
    });
    let interrupt = async {
        until("both entries", || {
            raft.status().raft.last.index.0 >= last + 2
        })
        .await;
        mark(&node).await;
        release.send(()).unwrap();
    };
    let requests = async {
        has_entered.await.unwrap();
        tokio::join!(
            http.get("/v1/kv/a"),
            http.put("/v1/kv/a", "red"),
            http.post("/v1/counters/a", r#"{"add":1}"#),
            interrupt
        )
    };
    let (_, (read, put, added, ())) = tokio::join!(hold, requests);
    read.problem(ProblemKind::NotReady);
    put.problem(ProblemKind::UnknownOutcome);
    added.problem(ProblemKind::UnknownOutcome);
    assert!(events.next().await.is_none());
    clear(&node).await;
    assert_eq!(http.get("/v1/kv/a").await.ok().text(), "red");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_marked_follower_redirects_and_keeps_the_majority_during_a_rollout() {
    let dir = directory();
    let options = RefCell::new(BTreeMap::new());
    let mut nodes = three(dir.path(), |own| {
        options.borrow_mut().insert(own.id, own.clone());
    })
    .await;
    let marked = nodes[2].id();
    mark(&nodes[2]).await;
    for answer in use_state(&nodes[2].http).await {
        assert_eq!(
            answer.problem(ProblemKind::NotLeader).leader,
            Some(nodes[0].id())
        );
    }
    let leader = nodes[0].server.node();
    until("a leader that knows the mark", || {
        !leader.status().diverged.is_empty()
    })
    .await;
    let transfer = json!({"to": marked}).to_string();
    let refused = nodes[0].http.post("/v1/leader", transfer).await;
    let why = refused.problem(ProblemKind::MembershipConflict).detail;
    assert!(why.contains("has different data"), "{why}");

    // A new client asks the marked node first.
    let addresses = Vec::from_iter(nodes.iter().rev().map(|it| it.http.address().to_owned()));
    let mut sum = 0;
    let mut add = async || {
        let mut client = Client::new(addresses.clone(), PATIENCE).with_retries(PATIENCE);
        let once = WriteOptions::default().idempotency_key(fresh_key());
        let added = client.add("sum", 1, &once).await;
        sum += 1;
        assert_eq!(added.ok().unwrap().value, sum);
    };
    for (id, mut options) in options.into_inner() {
        let at = nodes.iter().position(|node| node.id() == id.0).unwrap();
        let server = nodes.remove(at).server;
        options.listen = server.raft_address();
        options.http = server.http_address();
        tokio::join!(server.shutdown(), add()).0.unwrap();
        add().await;
        let server = tokio::join!(Server::start(options), add()).0.unwrap();
        let http = Http::new(server.http_address());
        if id.0 == marked {
            http.get("/readyz").await.problem(ProblemKind::NotReady);
        } else {
            http.ready().await;
        }
        nodes.push(Running { server, http });
        settled(&mut nodes).await;
    }
    add().await;
}
