//! Consistency levels on one node. `cluster.rs` tests followers.

use axum::http::Method;
use quorate::api::ProblemKind;
use quorate_consistency::session::{Op, Position, Session, Token};
use quorate_test_kit::Signal;

use super::processes::{Cluster, get, leader, put};
use super::support::{directory, options, single, single_with};

#[tokio::test]
async fn a_leader_serves_every_level() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    http.put("/v1/kv/a", "1").await.ok();
    http.post("/v1/counters/n", "{\"add\":1}").await.ok();
    for path in ["/v1/kv/a", "/v1/counters/n"] {
        let unasked = http.get(path).await.ok();
        assert_eq!(unasked.header("consistency-served"), "linearizable");
        for level in [
            "linearizable",
            "lease",
            "session",
            "bounded-100",
            "eventual",
        ] {
            let got = http.get(&format!("{path}?consistency={level}")).await.ok();
            let served = got.header("consistency-served");
            match level {
                // If the leader has no read lease, it asks a majority.
                "lease" => assert!(["lease", "linearizable"].contains(&served), "{served}"),
                "bounded-100" => {
                    assert!(
                        ["bounded-100", "linearizable"].contains(&served),
                        "{served}"
                    );
                }
                _ => assert_eq!(served, level),
            }
            let staleness = got.header("staleness-ms");
            match served {
                "lease" | "linearizable" => assert_eq!(staleness, "0"),
                "bounded-100" => assert!(staleness.parse::<u64>().unwrap() <= 100),
                _ => assert!(staleness == "unknown" || staleness.parse::<u64>().is_ok()),
            }
            assert!(!got.header("session-token").is_empty());
        }
    }
}

/// The positions that a session with this token requires.
fn required(token: &str) -> Vec<Position> {
    let session = Session::default().with_token(token.parse().unwrap());
    session.requirement(Op::Read, 0).positions().collect()
}

#[tokio::test]
async fn a_session_token_without_a_position_gets_a_linearizable_read() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    let put = http.put("/v1/kv/a", "1").await.ok();
    let mut token: Token = put.header("session-token").parse().unwrap();
    assert!(!token.fit(0).is_nothing());
    let path = "/v1/kv/a?consistency=session";
    let headers = [("session-token", &token.to_string()[..])];
    let got = http.send(Method::GET, path, &headers, "").await.ok();
    assert_eq!(got.header("consistency-served"), "linearizable");
    assert_eq!(got.text(), "1");
    // So does a token from another log.
    let mut session = Session::default();
    session.observe_read(0, Position::new(3, 7));
    let headers = [("session-token", &session.token().to_string()[..])];
    let got = http.send(Method::GET, path, &headers, "").await.ok();
    assert_eq!(got.header("consistency-served"), "linearizable");
}

#[tokio::test]
async fn a_long_session_token_is_shortened_to_fit_a_header() {
    let dir = directory();
    let node = single(dir.path()).await;
    let mut session = Session::default().with_service(9);
    for shard in 0..800 {
        session.observe_read(shard, 1_000 + shard * shard);
    }
    let headers = [("session-token", &session.token().to_string()[..])];
    let put = node
        .http
        .send(Method::PUT, "/v1/kv/a", &headers, "1")
        .await
        .ok();
    let text = put.header("session-token");
    assert!(text.len() <= 4_096 && text.len() > 3_000, "{}", text.len());
    let token: Token = text.parse().unwrap();
    assert!(token.is_coarsened());
    // The shortened token requires at least as much of the other service.
    let elsewhere = Session::default().with_service(9).with_token(token);
    for shard in 0..800 {
        let before = session.requirement(Op::Read, shard).positions().next();
        let now = elsewhere.requirement(Op::Read, shard).positions().next();
        assert!(
            now >= before && now.is_some(),
            "{shard}: {now:?}, {before:?}"
        );
    }
    // The part for this service is exact.
    assert_eq!(required(text).len(), 1);
}

#[tokio::test]
async fn a_node_that_is_behind_the_session_says_so() {
    let near = directory();
    let far = directory();
    let node = single(near.path()).await;
    let mut changed = options(1, far.path());
    changed.session_wait = std::time::Duration::from_millis(30);
    let other = single_with(changed).await;
    let mut session = String::new();
    for _ in 0..20 {
        session = node
            .http
            .put("/v1/kv/a", "1")
            .await
            .ok()
            .header("session-token")
            .to_owned();
    }
    let headers = [("session-token", &session[..])];
    let path = "/v1/kv/a?consistency=session";
    node.http.send(Method::GET, path, &headers, "").await.ok();
    let answer = other.http.send(Method::GET, path, &headers, "").await;
    answer.problem(ProblemKind::SessionBehind);
    assert_eq!(answer.header("retry-after"), "1");
    // Other levels ignore the session, but keep its token.
    let eventual = "/v1/kv/a?consistency=eventual";
    let answer = other.http.send(Method::GET, eventual, &headers, "").await;
    answer.problem(ProblemKind::NotFound);
    assert_eq!(required(answer.header("session-token")), required(&session));
}

#[tokio::test]
async fn without_read_leases_a_lease_read_is_linearizable_also_after_a_crash() {
    let cluster = Cluster::steady();
    let mut nodes = cluster.grow_to_three(&["--read-leases", "false"]).await;
    put(&Vec::from_iter(&nodes), "1").await;
    let leader = leader(&nodes).await.address().to_string();
    let at = nodes.iter().position(|it| it.http.address() == leader);
    let mut old = nodes.remove(at.unwrap());
    let path = "/v1/kv/a?consistency=lease";
    for _ in 0..10 {
        let got = get(&[&old, &nodes[0], &nodes[1]], path).await;
        assert_eq!(got.header("consistency-served"), "linearizable");
    }

    old.end(Signal::KILL);
    assert_eq!(get(&Vec::from_iter(&nodes), path).await.text(), "1");
}
