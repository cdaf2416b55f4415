//! Idempotency keys.

use axum::http::Method;
use quorate::api::{CounterValue, LeaseGranted, ProblemKind};
use quorate::client::{Client, Outcome, WriteOptions};
use quorate_test_kit::{PATIENCE, soon};

use super::support::{Answer, Http, directory, fresh_key, single, three};

async fn add(http: &Http, key: &str, amount: i64) -> Answer {
    http.send(
        Method::POST,
        "/v1/counters/n",
        &[("idempotency-key", key)],
        format!("{{\"add\":{amount}}}"),
    )
    .await
}

#[tokio::test]
async fn a_retry_runs_once_and_gets_the_same_bytes() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let key = fresh_key();
    let first = add(http, &key, 2).await.ok();
    assert_eq!(first.header("idempotent-replayed"), "");
    add(http, &fresh_key(), 5).await.ok();
    // The quotes are optional.
    for key in [key.clone(), format!("\"{key}\"")] {
        let again = add(http, &key, 2).await.ok();
        assert_eq!(again.body, first.body);
        assert_eq!(again.revision(), first.revision());
        assert_eq!(again.header("etag"), first.header("etag"));
        assert_eq!(again.header("idempotent-replayed"), "true");
    }
    let sum: CounterValue = http.get("/v1/counters/n").await.json();
    assert_eq!(sum.value, 7);
}

#[tokio::test]
async fn every_kind_of_write_is_replayed() {
    let dir = directory();
    let node = single(dir.path()).await;
    let lease = "{\"owner\":\"ann\",\"ttl_ms\":60000}";
    let held: LeaseGranted = node.http.post("/v1/leases/held", lease).await.json();
    let renewal = format!("{{\"token\":{},\"ttl_ms\":60000}}", held.token);
    let release = format!("{{\"token\":{}}}", held.token);
    for (method, path, body) in [
        (Method::PUT, "/v1/kv/a", "1"),
        (Method::DELETE, "/v1/kv/a", ""),
        (Method::POST, "/v1/counters/n", "{\"add\":1}"),
        (Method::POST, "/v1/leases/l", lease),
        (Method::PUT, "/v1/leases/held", &renewal),
        (Method::DELETE, "/v1/leases/held", &release),
    ] {
        let key = fresh_key();
        let headers = [("idempotency-key", &key[..])];
        let send = || {
            node.http
                .send(method.clone(), path, &headers, body.to_owned())
        };
        let first = send().await.ok();
        let again = send().await;
        assert_eq!(again.status, first.status, "{method} {path}");
        assert_eq!(again.body, first.body, "{method} {path}");
        assert_eq!(again.header("idempotent-replayed"), "true");
    }
}

/// Asks for a lease that somebody else holds, and asks again when it is free.
async fn retry_for_a_held_lease(http: &Http) {
    let acquire = async |owner: &str, key: &str| {
        let body = format!("{{\"owner\":\"{owner}\",\"ttl_ms\":60000}}");
        let headers = [("idempotency-key", key)];
        http.send(Method::POST, "/v1/leases/l", &headers, body)
            .await
    };
    let ann: LeaseGranted = acquire("ann", &fresh_key()).await.json();
    let key = fresh_key();
    for _ in 0..2 {
        let held = acquire("bob", &key).await;
        held.problem(ProblemKind::LeaseHeld);
        assert_eq!(held.header("idempotent-replayed"), "");
    }
    let path = format!("/v1/leases/l?token={}", ann.token);
    http.send(Method::DELETE, &path, &[], "").await.ok();
    let bob = acquire("bob", &key).await.ok();
    assert_eq!(bob.header("idempotent-replayed"), "");
    let again = acquire("bob", &key).await.ok();
    assert_eq!(again.body, bob.body);
    assert_eq!(again.header("idempotent-replayed"), "true");
}

#[tokio::test]
async fn a_retry_gets_the_lease_once_it_is_free() {
    let dir = directory();
    let node = single(dir.path()).await;
    retry_for_a_held_lease(&node.http).await;
}

#[tokio::test]
#[ignore = "slow"]
async fn a_retry_gets_the_lease_once_all_founders_have_met() {
    let dir = directory();
    let nodes = three(dir.path(), |_| {}).await;
    let mut status = nodes[0].server.node().subscribe();
    let met = status.wait_for(|status| !status.raft.membership.contacts().is_empty());
    soon("the addresses of the founders", met).await.unwrap();
    retry_for_a_held_lease(&nodes[0].http).await;
}

#[tokio::test]
async fn another_request_with_the_same_key_is_refused() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let key = fresh_key();
    add(http, &key, 2).await.ok();
    add(http, &key, 3).await.problem(ProblemKind::KeyReused);
    let headers = [("idempotency-key", &key[..])];
    http.send(Method::POST, "/v1/counters/m", &headers, "{\"add\":2}")
        .await
        .problem(ProblemKind::KeyReused);
    http.send(Method::PUT, "/v1/kv/n", &headers, "2")
        .await
        .problem(ProblemKind::KeyReused);

    let key = fresh_key();
    let put = async |condition: &[(&str, &str)]| {
        let headers = [condition, &[("idempotency-key", &key[..])]].concat();
        http.send(Method::PUT, "/v1/kv/a", &headers, "1").await
    };
    put(&[]).await.ok();
    put(&[("if-none-match", "*")])
        .await
        .problem(ProblemKind::KeyReused);
    let sum: CounterValue = http.get("/v1/counters/n").await.json();
    assert_eq!(sum.value, 2);
}

#[tokio::test]
async fn a_malformed_key_is_refused_and_nothing_runs() {
    let dir = directory();
    let node = single(dir.path()).await;
    let long = "k".repeat(256);
    for key in ["", "\"\"", "\"open", "a b", "\"a\", \"b\"", &long] {
        add(&node.http, key, 1)
            .await
            .problem(ProblemKind::MalformedRequest);
    }
    let twice = [("idempotency-key", "a"), ("idempotency-key", "a")];
    node.http
        .send(Method::POST, "/v1/counters/n", &twice, "{\"add\":1}")
        .await
        .problem(ProblemKind::MalformedRequest);
    let sum: CounterValue = node.http.get("/v1/counters/n").await.json();
    assert_eq!(sum.value, 0);
}

#[tokio::test]
async fn the_client_gets_the_refusal_of_a_key_that_is_not_ascii() {
    let dir = directory();
    let node = single(dir.path()).await;
    let mut client = Client::new(vec![node.http.address().to_owned()], PATIENCE);
    let once = WriteOptions::default().idempotency_key("größe");
    let added = client.add("n", 1, &once).await;
    let Outcome::Refused(problem) = added else {
        panic!("the node has not refused the key: {added:?}");
    };
    assert_eq!(problem.kind(), Some(ProblemKind::MalformedRequest));
    assert!(problem.detail.contains("ASCII"), "{problem:?}");
}

#[tokio::test]
async fn a_key_may_be_any_structured_string() {
    let dir = directory();
    let node = single(dir.path()).await;
    let first = add(&node.http, "\"order 17\"", 1).await.ok();
    let retry = add(&node.http, "\"order 17\";attempt=2", 1).await.ok();
    assert_eq!(retry.body, first.body);
    assert_eq!(retry.header("idempotent-replayed"), "true");
    let other = add(&node.http, "\"order 18\"", 1).await.ok();
    assert_eq!(other.json::<CounterValue>().value, 2);
}

#[tokio::test]
async fn answers_are_kept_across_a_restart() {
    let dir = directory();
    let key = fresh_key();
    let node = single(dir.path()).await;
    let first = add(&node.http, &key, 2).await.ok();
    node.server.shutdown().await.unwrap();
    let node = single(dir.path()).await;
    let again = add(&node.http, &key, 2).await.ok();
    assert_eq!(again.body, first.body);
    assert_eq!(again.header("idempotent-replayed"), "true");
}
