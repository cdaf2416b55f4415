//! Where a token goes, on a network that only records the requests.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::{Request, Response};
use quorate_test_kit::PATIENCE;

use crate::env::{Body, Env, Pending};
use crate::tests::serve;
use crate::{Client, Failure, Outcome, TrustedNetwork, WriteOptions};

const PATH: &str = "/v1/kv/a";

/// Redirects the first request to `leader`, if there is one. All other answers have no body.
#[derive(Debug, Default)]
struct Recorder {
    leader: Option<&'static str>,
    urls: Mutex<Vec<String>>,
}

impl Env for Recorder {
    fn now(&self) -> Duration {
        Duration::ZERO
    }

    fn sleep(&self, _: Duration) -> Pending<'_, ()> {
        Box::pin(std::future::pending())
    }

    fn send(
        &self,
        _: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        let mut urls = self.urls.lock().unwrap();
        let mut answer = Response::builder();
        if let Some(leader) = self.leader.filter(|_| urls.is_empty()) {
            let location = format!("{leader}{PATH}");
            answer = answer.status(307).header("location", location);
        }
        urls.push(request.uri().to_string().replace(PATH, ""));
        let body = Full::default().map_err(|never| match never {}).boxed();
        Box::pin(std::future::ready(Ok(answer.body(body).unwrap())))
    }
}

fn anonymous(nodes: &str) -> Client {
    Client::new(nodes.split(','), PATIENCE)
}

fn client(nodes: &str, trusted: &str) -> Client {
    let trusted: TrustedNetwork = trusted.parse().unwrap();
    let client = anonymous(nodes).with_token("s3cret").unwrap();
    client.with_trusted_network(trusted)
}

/// The nodes that a write has reached, and whether it was stopped for its token and has not run.
async fn put(mut client: Client, leader: Option<&'static str>) -> (Vec<String>, bool) {
    let urls = Mutex::default();
    let recorder = Arc::new(Recorder { leader, urls });
    client.env = recorder.clone();
    let outcome = client.put("a", "1", &WriteOptions::default()).await;
    let is_stopped = matches!(outcome, Outcome::Failed(Failure::Unencrypted { .. }));
    let urls = recorder.urls.lock().unwrap().clone();
    (urls, is_stopped)
}

#[tokio::test]
async fn with_a_token_an_address_beyond_loopback_means_https() {
    for (nodes, trusted, url) in [
        ("node:1", "", "https://node:1"),
        ("node", "", "https://node:443"),
        ("proxy:1/locks", "", "https://proxy:1/locks"),
        ("10.0.0.1:1", "raft", "https://10.0.0.1:1"),
        ("[fd00::1]", "", "https://[fd00::1]:443"),
        ("localhost.example:1", "", "https://localhost.example:1"),
        ("127.0.0.1.example:1", "", "https://127.0.0.1.example:1"),
        ("node:1,http://other:1", "", "https://node:1"),
        ("https://node:1", "http", "https://node:1"),
        ("node:1", "http", "http://node:1"),
        ("node", "http", "http://node:80"),
        ("HTTP://node:1", "", "http://node:1"),
        ("LocalHost:1", "", "http://localhost:1"),
        ("127.0.0.2:1/locks", "", "http://127.0.0.2:1/locks"),
        ("[::1]:1", "", "http://[::1]:1"),
    ] {
        let (urls, _) = put(client(nodes, trusted), None).await;
        assert_eq!(urls, [url], "{nodes} {trusted}");
    }
    assert_eq!(put(anonymous("node:1"), None).await.0, ["http://node:1"]);
}

#[tokio::test]
async fn no_redirect_or_member_leads_a_token_into_clear_text() {
    for (nodes, trusted, leader, is_allowed) in [
        ("a:1", "", "http://b:1", false),
        ("a:1", "", "http://127.0.0.1:1", false),
        ("https://a:1", "http", "http://b:1", false),
        ("127.0.0.1:1", "", "http://b:1", false),
        ("127.0.0.1:1", "raft", "http://b:1", false),
        ("http://localhost:1", "", "http://b:1", false),
        ("http://localhost:1/locks", "", "http://b:1/locks", false),
        ("127.0.0.1:1,b:1", "", "http://b:1", false),
        ("a:1", "", "https://b:1", true),
        ("127.0.0.1:1", "", "https://b:1", true),
        ("127.0.0.1:1", "", "http://127.0.0.1:2", true),
        ("127.0.0.1:1", "http", "http://b:1", true),
        ("http://a:1", "", "http://b:1", true),
        ("127.0.0.1:1,http://a:1", "", "http://b:1", true),
    ] {
        let case = format!("{nodes} {trusted} {leader}");
        let client = client(nodes, trusted).discovering_nodes();
        assert_eq!(client.only_for(leader).is_some(), is_allowed, "{case}");
        let (urls, is_stopped) = put(client, Some(leader)).await;
        assert_eq!(urls[1..], *Vec::from_iter(is_allowed.then_some(leader)));
        assert_eq!(is_stopped, !is_allowed, "{case}");
        let (urls, _) = put(anonymous(nodes).discovering_nodes(), Some(leader)).await;
        assert_eq!(urls[1..], [leader], "{case}");
    }
}

#[tokio::test]
async fn a_redirect_finds_a_named_node_however_it_was_written() {
    for (nodes, trusted, leader) in [
        ("a:1,b:1", "", "https://b:1"),
        ("a:1,b:1", "http", "http://b:1"),
        ("http://a:1,http://b:1", "", "http://b:1"),
    ] {
        let (urls, _) = put(client(nodes, trusted), Some(leader)).await;
        assert_eq!(urls[1..], [leader], "{nodes}");
    }
}

#[tokio::test]
async fn a_check_without_the_token_goes_where_the_token_would() {
    let probe = client("a:1", "").without_token();
    let (urls, _) = put(probe.only_for("a:1").unwrap(), None).await;
    assert_eq!(urls, ["https://a:1"]);
    // The cluster has told this address, so the node speaks HTTP.
    let told = probe.only_for("b:1").unwrap();
    assert_eq!(put(told.clone(), None).await.0, ["http://b:1"]);
    let with_token = told.with_token("s3cret").unwrap();
    assert_eq!(put(with_token, None).await, (Vec::new(), true));
}

#[tokio::test]
async fn https_at_a_plain_port_names_both_ways_forward() {
    let node = format!("https://{}", serve(Router::new()).await);
    let outcome = client(&node, "").status(0).await;
    let Outcome::Failed(Failure::Tls { detail, .. }) = outcome else {
        panic!("{outcome:?}");
    };
    for way in ["--http-cert", "http://", TrustedNetwork::VARIABLE] {
        assert!(detail.contains(way), "{detail}");
    }
}
