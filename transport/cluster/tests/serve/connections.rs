//! Clients that are slow, idle, or close early.

use std::net::SocketAddr;

use axum::http::Method;
use quorate::api::{MAX_VALUE_BYTES, ProblemKind};
use quorate_test_kit::{eventually, soon};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::support::{directory, options, single, single_with};

/// Sends a whole body or a part of it.
async fn send(address: SocketAddr, head: &str, length: usize, body: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(address).await.unwrap();
    let head = format!("{head} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n");
    stream.write_all(head.as_bytes()).await.unwrap();
    stream.write_all(body).await.unwrap();
    stream
}

/// The answer up to the end of the connection, or up to its head if the connection stays open.
async fn answer(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    let read = async {
        while !answer.ends_with(b"}") && stream.read_buf(&mut answer).await.unwrap() > 0 {}
    };
    soon("an answer", read).await;
    String::from_utf8(answer).unwrap()
}

#[tokio::test]
async fn no_cache_may_keep_an_answer() {
    let dir = directory();
    let node = single(dir.path()).await;
    let written = node.http.put("/v1/kv/a", "1").await.ok();
    let tag = [("if-none-match", written.header("etag"))];
    let unchanged = node.http.send(Method::GET, "/v1/kv/a", &tag, "").await;
    assert_eq!(unchanged.status, 304);
    let mut answers = vec![written, unchanged];
    for path in ["/v1/kv/a", "/v1/kv/missing", "/nothing", "/v1/status"] {
        answers.push(node.http.get(path).await);
    }
    for answer in answers {
        assert_eq!(answer.header("cache-control"), "no-store", "{answer:?}");
    }
}

#[tokio::test]
async fn a_client_that_has_finished_sending_gets_its_answer() {
    let dir = directory();
    let node = single(dir.path()).await;
    for _ in 0..20 {
        let mut stream = send(node.server.http_address(), "PUT /v1/kv/a", 1, b"1").await;
        stream.shutdown().await.unwrap();
        let answer = answer(&mut stream).await;
        assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
    }
}

#[tokio::test]
async fn a_refusal_reaches_clients_that_are_still_sending() {
    let dir = directory();
    let node = single(dir.path()).await;
    let large = vec![b'x'; 4 * MAX_VALUE_BYTES];
    for (head, status) in [
        ("PUT /nothing", "404"),
        ("PATCH /v1/kv/a", "405"),
        ("PUT /v1/kv/%ff", "400"),
        ("PUT /v1/kv/a", "413"),
    ] {
        for _ in 0..5 {
            let address = node.server.http_address();
            let mut stream = send(address, head, large.len(), &large).await;
            let answer = answer(&mut stream).await;
            assert!(
                answer.starts_with(&format!("HTTP/1.1 {status}")),
                "{head}: {answer}"
            );
        }
    }
}

#[tokio::test]
async fn a_client_that_asks_first_does_not_send_a_body_for_nothing() {
    let dir = directory();
    let node = single(dir.path()).await;
    for (head, status) in [("PUT /nothing", "404"), ("PUT /v1/kv/a", "100")] {
        let head = format!("{head} HTTP/1.1\r\nexpect: 100-continue\r\nx: y");
        let mut stream = send(node.server.http_address(), &head, 1, b"").await;
        let mut start = [0; 12];
        let read = stream.read_exact(&mut start);
        soon("an answer", read).await.unwrap();
        assert_eq!(start, format!("HTTP/1.1 {status}").as_bytes());
    }
}

#[tokio::test]
async fn unfinished_bodies_take_only_room_for_what_has_arrived() {
    let dir = directory();
    let mut changed = options(1, dir.path());
    changed.max_bodies = 2;
    let node = single_with(changed).await;
    let http = &node.http;
    let address = node.server.http_address();
    let mut slow = Vec::new();
    for _ in 0..50 {
        slow.push(send(address, "PUT /v1/kv/slow", MAX_VALUE_BYTES, b"ab").await);
    }
    http.put("/v1/kv/a", "1").await.ok();

    // Two of these fit without the others.
    let most = vec![b'x'; MAX_VALUE_BYTES - 60];
    let send_large = async || send(address, "PUT /v1/kv/slow", MAX_VALUE_BYTES, &most).await;
    let mut large = [send_large().await, send_large().await];
    let refused = eventually("a refused body", async || {
        // A large body is refused if its last bytes arrive while the small one below has the room.
        for stream in &mut large {
            if stream.try_read(&mut [0]).is_ok() {
                *stream = send_large().await;
            }
        }
        let answer = http.put("/v1/kv/a", "x".repeat(100)).await;
        (!answer.status.is_success()).then_some(answer)
    })
    .await;
    refused.problem(ProblemKind::Overloaded);
    assert_eq!(refused.header("retry-after"), "1");
    http.get("/v1/kv/a").await.ok();
    http.send(Method::DELETE, "/v1/kv/a", &[], "").await.ok();
    let renewal = format!("{:100}", "{\"token\":1,\"ttl_ms\":1000}");
    http.put("/v1/leases/a", renewal)
        .await
        .problem(ProblemKind::LeaseLost);

    drop((slow, large));
    eventually("room for a body", async || {
        let answer = http.put("/v1/kv/a", "x".repeat(100)).await;
        answer.status.is_success().then_some(())
    })
    .await;
}
