//! Three nodes: redirects, reads from followers, and disconnected nodes.

use std::time::Duration;

use axum::http::{Method, StatusCode};
use quorate::api::{CounterValue, ProblemKind, Status};
use quorate::serve::{Replica, Server};
use quorate_raft::seam::cluster_number;
use quorate_raft_node::{Config, Node, NodeId};
use quorate_tcp::{TcpOptions, TcpTransport};
use quorate_test_kit::{eventually, free_address};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::support::{
    Answer, Http, Running, directory, founders, fresh_key, options, settled, three,
};

fn faults_for_all_but(node: &Running, nodes: &[Running]) -> String {
    let others: Vec<String> = nodes
        .iter()
        .map(Running::id)
        .filter(|id| *id != node.id())
        .map(|id| id.to_string())
        .collect();
    format!("{{\"cut\":[{}]}}", others.join(","))
}

async fn disconnect(node: &Running, nodes: &[Running]) {
    node.http
        .put("/v1/faults", faults_for_all_but(node, nodes))
        .await
        .ok();
}

async fn reconnect(node: &Running) {
    node.http.put("/v1/faults", "{}").await.ok();
}

/// Waits until a node has applied `index`, and knows its staleness.
async fn caught_up(node: &Running, index: u64) {
    node.wait_for("what was written", |status| status.applied >= index)
        .await;
    eventually("a known staleness", async || {
        let answer = node
            .http
            .get("/v1/counters/none?consistency=eventual")
            .await;
        (answer.header("staleness-ms") != "unknown").then_some(())
    })
    .await;
}

async fn keyed_add(http: &Http, key: &str) -> Answer {
    http.send(
        Method::POST,
        "/v1/counters/n",
        &[("idempotency-key", key)],
        "{\"add\":1}",
    )
    .await
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_redirects_writes_and_linearizable_reads() {
    let dir = directory();
    let nodes = three(dir.path(), |_| {}).await;
    let [leader, followers @ ..] = &nodes[..] else {
        unreachable!()
    };
    leader.http.put("/v1/kv/a", "1").await.ok();
    let address = leader.server.http_address();
    for follower in followers {
        let lease = "{\"owner\":\"ann\",\"ttl_ms\":60000}";
        for (method, path, body) in [
            (Method::PUT, "/v1/kv/a", "x"),
            (Method::PUT, "/v1/kv/größe", "x"),
            (Method::DELETE, "/v1/kv/a", ""),
            (Method::POST, "/v1/counters/a%2Fb", "{\"add\":1}"),
            (Method::POST, "/v1/leases/l", lease),
            (Method::GET, "/v1/kv/a", ""),
            (Method::GET, "/v1/kv/a?consistency=linearizable", ""),
            (Method::GET, "/v1/counters/n?consistency=lease", ""),
        ] {
            let answer = follower.http.send(method, path, &[], body).await;
            let problem = answer.problem(ProblemKind::NotLeader);
            assert_eq!(problem.leader, Some(leader.id()));
            assert_eq!(answer.header("location"), format!("http://{address}{path}"));
        }
        let status = follower.http.status().await;
        assert_eq!(status.role, "follower");
        assert_eq!(status.leader_http, Some(address.to_string()));
    }
    assert_eq!(leader.http.get("/v1/kv/a").await.text(), "1");
    let status = leader.http.status().await;
    assert_eq!(status.peers.len(), 2);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_session_reads_its_own_writes_on_a_follower() {
    let dir = directory();
    let nodes = three(dir.path(), |_| {}).await;
    let [leader, followers @ ..] = &nodes[..] else {
        unreachable!()
    };
    for round in 0..20 {
        let value = round.to_string();
        let put = leader.http.put("/v1/kv/a", value.clone()).await.ok();
        let session = put.header("session-token").to_owned();
        for follower in followers {
            let headers = [("session-token", &session[..])];
            let path = "/v1/kv/a?consistency=session";
            let got = follower.http.send(Method::GET, path, &headers, "").await;
            assert_eq!(got.ok().text(), value);
        }
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_answers_stale_reads_and_reports_the_staleness() {
    let dir = directory();
    let nodes = three(dir.path(), |_| {}).await;
    let [leader, follower, _] = &nodes[..] else {
        unreachable!()
    };
    let put = leader.http.put("/v1/kv/a", "1").await.ok();
    caught_up(follower, put.revision()).await;
    let got = follower
        .http
        .get("/v1/kv/a?consistency=eventual")
        .await
        .ok();
    assert_eq!(got.text(), "1");
    assert_eq!(got.header("consistency-served"), "eventual");
    assert_eq!(got.header("quorate-node"), follower.id().to_string());
    let got = follower
        .http
        .get("/v1/kv/a?consistency=bounded-30000")
        .await
        .ok();
    assert_eq!(got.header("consistency-served"), "bounded-30000");
    assert!(got.header("staleness-ms").parse::<u64>().unwrap() <= 30_000);
    // A follower is always behind by some time.
    follower
        .http
        .get("/v1/kv/a?consistency=bounded-0")
        .await
        .problem(ProblemKind::NotLeader);
    let got = leader.http.get("/v1/kv/a?consistency=bounded-0").await.ok();
    assert_eq!(got.header("staleness-ms"), "0");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_disconnected_follower_answers_only_eventual_reads() {
    let dir = directory();
    let nodes = three(dir.path(), |options| options.allow_faults = true).await;
    let [leader, follower, _] = &nodes[..] else {
        unreachable!()
    };
    let put = leader.http.put("/v1/kv/a", "1").await.ok();
    caught_up(follower, put.revision()).await;
    disconnect(follower, &nodes).await;
    follower
        .wait_for("the loss of the leader", |status| status.leader.is_none())
        .await;
    for level in ["linearizable", "lease", "bounded-1"] {
        let path = format!("/v1/kv/a?consistency={level}");
        let answer = follower.http.get(&path).await;
        assert_eq!(answer.status, StatusCode::SERVICE_UNAVAILABLE, "{answer:?}");
        assert_eq!(answer.header("retry-after"), "1");
    }
    let answer = follower.http.put("/v1/kv/a", "x").await;
    answer.problem(ProblemKind::NoLeader);
    assert_eq!(answer.header("retry-after"), "1");
    let got = follower
        .http
        .get("/v1/kv/a?consistency=eventual")
        .await
        .ok();
    assert_eq!(got.text(), "1");
    assert!(got.header("staleness-ms").parse::<u64>().unwrap() > 0);

    // The others continue, and this node catches up when it is connected again.
    let put = leader.http.put("/v1/kv/a", "2").await.ok();
    reconnect(follower).await;
    follower
        .wait_for("the second write", |status| {
            status.applied >= put.revision()
        })
        .await;
    let got = follower
        .http
        .get("/v1/kv/a?consistency=eventual")
        .await
        .ok();
    assert_eq!(got.text(), "2");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_write_that_times_out_has_an_unknown_outcome_and_its_retry_runs_once() {
    let dir = directory();
    let mut nodes = three(dir.path(), |options| {
        options.allow_faults = true;
        // The request must time out before the leader steps down.
        options.election_timeout = Duration::from_secs(4);
        options.request_timeout = Duration::from_millis(1_500);
    })
    .await;
    let key = fresh_key();
    let leader = &nodes[0];
    disconnect(leader, &nodes).await;
    let (one, other) = tokio::join!(keyed_add(&leader.http, &key), keyed_add(&leader.http, &key));
    // The first one is still running when the second one arrives.
    let (waited, refused) = if one.status == StatusCode::CONFLICT {
        (other, one)
    } else {
        (one, other)
    };
    refused.problem(ProblemKind::KeyInFlight);
    let problem = waited.problem(ProblemKind::UnknownOutcome);
    assert!(problem.detail.contains("Idempotency-Key"), "{problem:?}");

    reconnect(leader).await;
    let retried = eventually("a successful retry", async || {
        settled(&mut nodes).await;
        let answer = keyed_add(&nodes[0].http, &key).await;
        let status = answer.status.as_u16();
        assert!([200, 503, 504, 307].contains(&status), "{answer:?}");
        answer.status.is_success().then_some(answer)
    })
    .await;
    let sum: CounterValue = retried.json();
    assert_eq!(sum.value, 1);
    // The short request timeout also applies to this read.
    let read: CounterValue = eventually("the counter", async || {
        settled(&mut nodes).await;
        let answer = nodes[0].http.get("/v1/counters/n").await;
        let status = answer.status.as_u16();
        assert!([200, 503, 504, 307].contains(&status), "{answer:?}");
        answer.status.is_success().then(|| answer.json())
    })
    .await;
    assert_eq!(read, sum);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_disconnected_leader_steps_down_and_the_others_elect_a_new_one() {
    let dir = directory();
    let nodes = three(dir.path(), |options| options.allow_faults = true).await;
    let [leader, rest @ ..] = &nodes[..] else {
        unreachable!()
    };
    leader.http.put("/v1/kv/a", "1").await.ok();
    disconnect(leader, &nodes).await;
    rest[0]
        .wait_for("another leader", |status| {
            status.leader.is_some_and(|id| id != leader.id())
        })
        .await;
    leader
        .wait_for("the old leader step down", |status| !status.is_leader())
        .await;
    let answer = leader.http.get("/v1/kv/a").await;
    assert!(!answer.status.is_success(), "{answer:?}");
    let mut rest: Vec<&Running> = rest.iter().collect();
    let id = rest[0].http.status().await.leader;
    rest.sort_by_key(|node| Some(node.id()) != id);
    rest[0].http.put("/v1/kv/a", "2").await.ok();
    reconnect(leader).await;
    let after = rest[0].http.status().await.applied;
    leader
        .wait_for("the old leader catch up", |status| status.applied >= after)
        .await;
    let got = leader.http.get("/v1/kv/a?consistency=eventual").await.ok();
    assert_eq!(got.text(), "2");
}

#[tokio::test]
#[ignore = "slow"]
async fn a_follower_that_is_far_behind_gets_a_snapshot() {
    let dir = directory();
    let nodes = three(dir.path(), |options| {
        options.allow_faults = true;
        options.snapshot_every = 20;
    })
    .await;
    let [leader, follower, _] = &nodes[..] else {
        unreachable!()
    };
    disconnect(follower, &nodes).await;
    let key = fresh_key();
    keyed_add(&leader.http, &key).await.ok();
    let lease = "{\"owner\":\"ann\",\"ttl_ms\":60000}";
    leader.http.post("/v1/leases/l", lease).await.ok();
    let mut last = 0;
    for value in 0..120 {
        let path = format!("/v1/kv/{}", value % 10);
        last = leader
            .http
            .put(&path, value.to_string())
            .await
            .ok()
            .revision();
    }
    reconnect(follower).await;
    // The leader goes on to append ticks. So compare the two at the same entry.
    let (status, of_leader) = eventually("the whole state", async || {
        let status = follower.http.status().await;
        let of_leader = leader.http.status().await;
        let is_level = status.applied >= last && status.applied == of_leader.applied;
        is_level.then_some((status, of_leader))
    })
    .await;
    assert_eq!((status.keys, status.counters, status.leases), (10, 1, 1));
    assert_eq!(status.idempotency_keys, of_leader.idempotency_keys);
    assert_eq!(status.log_time_ms, of_leader.log_time_ms);
    let metrics = follower.http.get("/metrics").await.ok();
    assert!(
        metrics
            .text()
            .lines()
            .any(|line| line == "quorate_snapshots_restored_total 1"),
        "{}",
        metrics.text()
    );
    for key in 0..10 {
        let path = format!("/v1/kv/{key}?consistency=eventual");
        let got = follower.http.get(&path).await.ok();
        assert_eq!(got.text(), (110 + key).to_string());
    }
}

#[tokio::test]
async fn a_node_without_the_http_address_of_the_leader_says_so() {
    let dir = directory();
    let address = free_address();
    let mut options = options(2, dir.path().join("2"));
    options
        .add_peer(format!("1={address}").parse().unwrap())
        .unwrap();
    let config = Config::new(NodeId(1), options.voters());
    let server = Server::start(options).await.unwrap();
    // Node 1 tells no address for clients, like a server that listens on 0.0.0.0.
    let peers = [(NodeId(2), server.raft_address().to_string())].into();
    let tcp = TcpOptions::new(NodeId(1), cluster_number("quorate"), address, peers);
    let tcp = TcpTransport::bind(tcp).await.unwrap();
    let _one = Node::open(&dir.path().join("1"), config, tcp, Replica::default()).unwrap();
    let http = Http::new(server.http_address());
    for (method, body) in [(Method::PUT, "1"), (Method::GET, "")] {
        let answer = eventually("that node 1 leads", async || {
            let _ = server.node().hand_over().await;
            let answer = http.send(method.clone(), "/v1/kv/a", &[], body).await;
            answer
                .text()
                .contains("node 1 is the leader")
                .then_some(answer)
        })
        .await;
        let problem = answer.problem(ProblemKind::LeaderAddressUnknown);
        assert_eq!(problem.leader, Some(1));
        let advice = "restart node 1 with --advertise-http";
        assert!(problem.detail.contains(advice), "{problem:?}");
        // A retry would not help.
        assert_eq!(answer.header("retry-after"), "");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn the_leader_tells_its_http_address_while_a_founder_is_absent() {
    let dir = directory();
    let nodes = founders(dir.path(), 2, |options| {
        for peer in options.peers.values_mut() {
            peer.http = None;
        }
    })
    .await;
    let has_address = |status: &Status| status.leader_http.is_some();
    nodes[1].wait_for("the address", has_address).await;
    let answer = nodes[1].http.put("/v1/kv/a", "1").await;
    let location = format!("http://{}/v1/kv/a", nodes[0].http.address());
    assert_eq!(answer.header("location"), location);
}

#[tokio::test]
#[ignore = "slow"]
async fn a_node_is_ready_while_a_leader_confirms_its_state() {
    let dir = directory();
    let nodes = three(dir.path(), |options| options.allow_faults = true).await;
    let [leader, follower, _] = &nodes[..] else {
        unreachable!()
    };
    for node in [leader, follower] {
        node.http.ready().await;
        assert_eq!(node.http.get("/readyz").await.ok().text(), "ok\n");
    }
    disconnect(follower, &nodes).await;
    // The follower notices only after a while that the leader is gone.
    follower
        .wait_for("the loss of the leader", |status| status.leader.is_none())
        .await;
    let answer = follower.http.get("/readyz").await;
    let detail = answer.problem(ProblemKind::NotReady).detail;
    assert!(
        detail.contains("leader") || detail.contains("leads"),
        "{detail}"
    );
    follower.http.get("/healthz").await.ok();

    let put = leader.http.put("/v1/kv/a", "1").await.ok();
    reconnect(follower).await;
    follower.http.ready().await;
    assert!(follower.http.status().await.applied >= put.revision());
}

#[tokio::test]
#[ignore = "slow"]
async fn a_leader_that_stops_hands_over_before_its_last_requests_end() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| {}).await;
    let leader = nodes.remove(0);
    leader.http.put("/v1/kv/a", "1").await.ok();
    let id = leader.id();
    let address = leader.server.http_address();
    let mut slow = TcpStream::connect(address).await.unwrap();
    let head = b"PUT /v1/kv/slow HTTP/1.1\r\nhost: localhost\r\ncontent-length: 4\r\n\r\nab";
    slow.write_all(head).await.unwrap();
    // The server has read the head of the slow request when it answers a later one.
    leader.http.put("/v1/kv/a", "2").await.ok();

    let stopped = tokio::spawn(leader.server.shutdown());
    nodes[0]
        .wait_for("another leader", |status| {
            status.leader.is_some_and(|leader| leader != id)
        })
        .await;
    settled(&mut nodes).await;
    nodes[0].http.put("/v1/kv/a", "3").await.ok();

    slow.write_all(b"cd").await.unwrap();
    let mut answer = String::new();
    slow.read_to_string(&mut answer).await.unwrap();
    let location = format!("http://{}/v1/kv/slow", nodes[0].server.http_address());
    assert!(answer.starts_with("HTTP/1.1 307"), "{answer}");
    assert!(answer.contains(&location), "{answer}");
    stopped.await.unwrap().unwrap();
}
