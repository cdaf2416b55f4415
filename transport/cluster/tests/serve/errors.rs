//! Invalid requests.

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use quorate::api::{LeaseGranted, MAX_LEASE_TTL_MS, ProblemKind};
use quorate::serve::Server;
use quorate_consistency::session::Session;
use quorate_test_kit::{PATIENCE, eventually, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::support::{directory, options, single, single_with};

#[tokio::test]
async fn unknown_paths_and_methods_are_refused() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    for path in ["/v1", "/v1/kv/", "/v2/kv/a"] {
        http.get(path).await.problem(ProblemKind::NotFound);
    }
    let answer = http.post("/v1/kv/a", "1").await;
    answer.problem(ProblemKind::MethodNotAllowed);
    assert!(answer.header("allow").contains("PUT"), "{answer:?}");
    http.send(Method::DELETE, "/v1/status", &[], "")
        .await
        .problem(ProblemKind::MethodNotAllowed);
}

#[tokio::test]
async fn invalid_json_is_refused() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    for body in [
        "",
        "{",
        "5",
        "{}",
        "[5]",
        "{\"add\":\"5\"}",
        "{\"add\":5.5}",
        "{\"add\":9223372036854775808}",
        "{\"add\":5,\"sub\":1}",
        "\u{0}\u{1}",
    ] {
        let problem = http
            .post("/v1/counters/n", body)
            .await
            .problem(ProblemKind::MalformedRequest);
        assert!(problem.detail.contains("body"), "{problem:?}");
    }
    http.post("/v1/counters/n", vec![b' '; 20_000])
        .await
        .problem(ProblemKind::ValueTooLarge);
    let beyond = MAX_LEASE_TTL_MS + 1;
    let owner = "o".repeat(257);
    for body in [
        "{\"owner\":\"\",\"ttl_ms\":1000}".to_owned(),
        format!("{{\"owner\":\"{owner}\",\"ttl_ms\":1000}}"),
        "{\"owner\":\"ann\",\"ttl_ms\":0}".to_owned(),
        format!("{{\"owner\":\"ann\",\"ttl_ms\":{beyond}}}"),
        "{\"owner\":\"ann\"}".to_owned(),
    ] {
        http.post("/v1/leases/l", body)
            .await
            .problem(ProblemKind::MalformedRequest);
    }
}

#[tokio::test]
async fn invalid_queries_and_headers_are_refused() {
    let dir = directory();
    let node = single(dir.path()).await;
    let http = &node.http;
    http.put("/v1/kv/a", "1").await.ok();
    for query in [
        "consistency=strong",
        "consistency=bounded-",
        "consistency=bounded-x",
        "consistency=",
        "level=lease",
        "consistency=lease&consistency=session",
    ] {
        http.get(&format!("/v1/kv/a?{query}"))
            .await
            .problem(ProblemKind::MalformedRequest);
    }
    for token in ["x", "", "999:1:2", "1.AgAAExE", "\u{e9}"] {
        let headers = [("session-token", token)];
        http.send(Method::GET, "/v1/kv/a", &headers, "")
            .await
            .problem(ProblemKind::MalformedRequest);
    }
    // Counters do not support conditions.
    let headers = [("if-match", "1")];
    http.send(Method::POST, "/v1/counters/n", &headers, "{\"add\":1}")
        .await
        .problem(ProblemKind::MalformedRequest);
}

#[tokio::test]
async fn bytes_that_are_not_http_do_not_disturb_other_clients() {
    let dir = directory();
    let node = single(dir.path()).await;
    for bytes in [
        &b"\x00\x01\x02\x03\r\n\r\n"[..],
        b"GET\r\n\r\n",
        &[b'A'; 200_000],
    ] {
        let mut stream = TcpStream::connect(node.server.http_address())
            .await
            .unwrap();
        // The server may close before it has read everything.
        let _ = stream.write_all(bytes).await;
        let _ = stream.shutdown().await;
        let mut answer = Vec::new();
        let _ = soon("the end of the connection", stream.read_to_end(&mut answer)).await;
        assert!(!answer.starts_with(b"HTTP/1.1 2"), "{answer:?}");
    }
    node.http.put("/v1/kv/a", "1").await.ok();
}

#[tokio::test]
async fn operators_and_waiters_get_answers_from_an_overloaded_node() {
    let dir = directory();
    let mut changed = options(1, dir.path());
    changed.max_requests = 2;
    changed.session_wait = PATIENCE * 2;
    changed.request_timeout = PATIENCE * 2;
    let node = single_with(changed).await;
    let mut waiting = Vec::new();
    let refused = eventually("an overloaded node", async || {
        let http = node.http.clone();
        waiting.push(tokio::spawn(async move {
            let mut session = Session::default();
            session.observe_write(0, 1_000_000);
            let headers = [("session-token", &session.token().to_string()[..])];
            let path = "/v1/kv/a?consistency=session";
            http.send(Method::GET, path, &headers, "").await
        }));
        let answer = node.http.get("/v1/kv/b?consistency=eventual").await;
        (answer.status == StatusCode::SERVICE_UNAVAILABLE).then_some(answer)
    })
    .await;
    refused.problem(ProblemKind::Overloaded);
    for path in ["/healthz", "/metrics", "/v1/status"] {
        node.http.get(path).await.ok();
    }
    let path = "/v1/leases/a?queue=true";
    let body = r#"{"owner":"a","ttl_ms":60000}"#;
    let key = [("idempotency-key", "k")];
    let granted = node.http.send(Method::POST, path, &key, body).await;
    let path = format!(
        "/v1/leases/a?token={}",
        granted.json::<LeaseGranted>().token
    );
    node.http.send(Method::DELETE, &path, &[], "").await.ok();
    for read in waiting {
        read.abort();
    }
}

#[tokio::test]
async fn clocks_that_are_too_far_off_for_lease_reads_are_refused() {
    let dir = directory();
    let mut options = options(1, dir.path());
    assert_eq!(options.clock_drift, 10);
    options.clock_drift = 51;
    let error = Server::start(options).await.err().unwrap();
    assert_eq!(error.exit_code(), 2);
    assert!(
        error.to_string().contains("--clock-drift is 51 %"),
        "{error}"
    );
}

#[tokio::test]
async fn a_node_stops_at_a_command_of_a_newer_version() {
    let dir = directory();
    let mut node = single(dir.path()).await;
    let newer = Bytes::from_static(&[6, 0, 0]);
    let proposed = node.server.node().propose(newer).await;
    assert!(proposed.is_err(), "{proposed:?}");
    let error = node.server.failed().await.to_string();
    assert!(error.contains("cannot read format version 6"), "{error}");
}
