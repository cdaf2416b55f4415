//! The leader's port closes: after a crash, a stop, or behind a proxy while the leader runs.

use std::time::{Duration, Instant};

use axum::http::Method;
use quorate::api::LeaseGranted;
use quorate_test_kit::Signal;
use tokio::time::{sleep, timeout};

use super::processes::{leader, put};
use super::proxied::{Proxied, Start};
use super::support::STEADY;

const LONG: Duration = Duration::from_secs(20);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_killed_leader_with_locks_is_replaced_without_a_timeout() {
    let mut cluster = Proxied::start([STEADY, LONG, LONG].map(Start::with)).await;
    let mut first = cluster.nodes.remove(0);
    let lock = "/v1/leases/job";
    let request = r#"{"owner":"ann","ttl_ms":600000}"#;
    let held: LeaseGranted = first.http.post(lock, request).await.json();
    let renewal = format!(r#"{{"token":{},"ttl_ms":600000}}"#, held.token);
    first.http.put(lock, renewal.clone()).await.ok();
    for path in [lock, "/v1/leases", "/v1/members", "/v1/status", "/readyz"] {
        first.http.get(path).await.ok();
    }
    let metrics = first.http.get("/metrics").await;
    let mut lines = metrics.text().lines();
    assert!(lines.any(|line| line == "quorate_lease_fallbacks_total 0"));

    first.end(Signal::KILL);
    // No timer of a follower expires within this limit.
    let elected = timeout(LONG * 3 / 4, leader(&cluster.nodes)).await;
    let next = elected.expect("the closed port starts an election");
    next.put(lock, renewal).await.ok();
    let release = format!("{lock}?token={}", held.token);
    next.send(Method::DELETE, &release, &[], "").await.ok();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_transfer_and_a_stop_cost_one_election_each() {
    let mut cluster = Proxied::start([Start::with(STEADY); 3]).await;
    let (_, term) = cluster.settled().await;
    cluster.restart(0, Start::with(STEADY)).await;
    assert_eq!(cluster.settled().await.1, term + 1);
    cluster.elect_the_first().await;
    assert_eq!(cluster.settled().await, (0, term + 2));
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_leader_behind_a_closed_port_serves_no_stale_lease_read() {
    let mut cluster = Proxied::start([Start::with(STEADY); 3]).await;
    let first = cluster.lease_read().await.ok();
    assert_eq!(first.header("consistency-served"), "linearizable");
    cluster.await_level("lease").await;
    cluster.assert_no_stale_read().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn no_lease_read_is_stale_while_the_election_timeout_is_changed() {
    let mut cluster = Proxied::start([Start::with(STEADY); 3]).await;
    cluster.await_level("lease").await;
    for at in [1, 2] {
        cluster.restart(at, Start::with(STEADY / 4)).await;
    }
    // Their promises from before the restart would hide a lease that is too long.
    sleep(STEADY).await;
    cluster.await_level("lease").await;
    cluster.assert_no_stale_read().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow"]
async fn a_proxy_that_keeps_restarting_deposes_each_node_once_a_minute() {
    let mut cluster = Proxied::start([Start::with(STEADY); 3]).await;
    let started = Instant::now();
    cluster.cut_off(0).await;
    put(&[&cluster.nodes[1], &cluster.nodes[2]], "new").await;
    cluster.reconnect(0).await;
    let mut last = cluster.settled().await;
    let mut deposed = 1;
    // Each outage hits the leader, and is long enough for an election after a hint.
    while started.elapsed() < 8 * STEADY {
        let (at, _) = last;
        cluster.cut_off(at).await;
        sleep(STEADY / 8).await;
        cluster.reconnect(at).await;
        let next = cluster.settled().await;
        deposed += u64::from(next != last);
        last = next;
        let elapsed = started.elapsed().as_secs();
        assert!(deposed <= 2 + elapsed / STEADY.as_secs(), "{deposed}");
        assert!(deposed <= 3 * (1 + elapsed / 60), "{deposed}");
    }
}
