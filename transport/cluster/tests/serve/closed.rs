//! By default, strangers cannot use a node.

use std::net::TcpListener;

use axum::http::Method;
use quorate::api::ProblemKind;
use quorate::serve::{ServeOptions, Server};
use quorate_test_kit::{eventually, has_own_network};

use super::access::{ADMIN, DATA, METRICS, Secrets, bearer};
use super::process::failure;
use super::processes::{Cluster, Node, put, serve};
use super::support::{Answer, Http, directory, options};
use super::tls::Authority;

const OTHER_HOST: [(&str, &str); 1] = [("host", "other.example:8101")];

async fn get_as(http: &Http, path: &str, token: &str) -> Answer {
    let headers = [("authorization", &*bearer(token))];
    http.send(Method::GET, path, &headers, "").await
}

async fn refusal(options: ServeOptions) -> String {
    let data = options.data.clone();
    let error = Server::start(options).await.err().expect("a refusal");
    assert!(error.exit_code() == 2 && !data.exists(), "{error}");
    error.to_string()
}

#[tokio::test]
#[ignore = "slow"]
async fn beyond_loopback_a_node_needs_protection_or_trust() {
    let name = "serve::closed::beyond_loopback_a_node_needs_protection_or_trust";
    if !has_own_network(name, &[]) {
        return;
    }
    let dir = directory();
    let data = dir.path().join("data");
    let open = ["--listen", "10.0.0.1:7101", "--http", "0.0.0.0:8101"];

    // The port is in use, so an attempt to open it would end with another code.
    let in_use = TcpListener::bind("0.0.0.0:8101").unwrap();
    let (code, said) = failure(serve(&data, &open));
    assert_eq!(code, Some(2), "{said}");
    for advice in [
        "--tls-cert",
        "--http-cert",
        "--data-token-file",
        "`quorate certs`",
        "QUORATE_TRUSTED_NETWORK=raft,http",
    ] {
        assert!(said.contains(advice), "{said}");
    }
    // The address of a given socket counts, not that in the options.
    let raft = TcpListener::bind("10.0.0.1:0").unwrap();
    let started = Server::start_on(options(1, &data), raft, in_use).await;
    let said = started.err().expect("a refusal").to_string();
    assert!(said.contains("=raft,http") && !data.exists(), "{said}");

    let mut trusted = serve(&data, &open);
    trusted.env("QUORATE_TRUSTED_NETWORK", "raft,http");
    let mut node = Node::start(trusted);
    put(&[&node], "1").await;
    node.stop();

    let secrets = Secrets::new();
    let tls = Authority::new().certify(dir.path(), 1, 1);
    let mut protected = serve(&dir.path().join("protected"), &open);
    protected.args(secrets.options());
    protected.args(["--cluster", &tls.domain]);
    protected.arg("--tls-cert").arg(tls.certificate);
    protected.arg("--tls-key").arg(tls.key);
    protected.arg("--tls-ca").arg(tls.authorities);
    let _node = Node::start(protected);
    for (token, status) in [("wrong", " 401 "), (DATA, " 200 ")] {
        let answer = secrets.send("10.0.0.1:8101", "GET /v1/status", token, b"");
        let answer = answer.await;
        assert!(answer.contains(status), "{answer}");
    }
}

#[tokio::test]
async fn an_admin_or_metrics_token_needs_a_data_token() {
    let dir = directory();
    let secrets = Secrets::new();
    let mut node = options(1, dir.path().join("data"));
    node.admin_token_file = Some(secrets.path("admin-token-file").into());
    let said = refusal(node.clone()).await;
    assert!(said.contains("needs --data-token-file"), "{said}");

    node.trusted_network.http = true;
    node.metrics_token_file = Some(secrets.path("metrics-token-file").into());
    let said = refusal(node).await;
    assert!(said.contains("--metrics-token-file needs"), "{said}");
}

#[tokio::test]
async fn only_a_node_without_tokens_and_trust_refuses_other_hosts() {
    let secrets = Secrets::new();
    for (has_token, trusted, is_refused) in [
        (false, "", true),
        (false, "raft", true),
        (false, "http", false),
        (true, "", false),
    ] {
        let dir = directory();
        let mut node = options(1, dir.path());
        node.advertise_http = Some("https://kv.example/1".to_owned());
        node.trusted_network = trusted.parse().unwrap();
        node.data_token_file = has_token.then(|| secrets.path("data-token-file").into());
        let server = Server::start(node).await.unwrap();
        let http = Http::new(server.http_address());
        http.ready().await;
        let token = bearer(DATA);
        for (method, path) in [
            (Method::PUT, "/v1/kv/a"),
            (Method::GET, "/v1/kv/a"),
            (Method::GET, "/v1/backup"),
            (Method::GET, "/healthz"),
            (Method::GET, "/"),
        ] {
            let headers = [OTHER_HOST[0], ("authorization", &token)];
            let answer = http.send(method.clone(), path, &headers, "").await;
            if is_refused {
                let problem = answer.problem(ProblemKind::MalformedRequest);
                assert!(problem.detail.contains("other.example"), "{problem:?}");
            } else {
                answer.ok();
            }
            for own in ["localhost:9", "kv.example"] {
                let headers = [("host", own), ("authorization", &token)];
                http.send(method.clone(), path, &headers, "").await.ok();
            }
        }
        server.shutdown().await.unwrap();
    }
}

#[tokio::test]
async fn a_node_that_waits_for_its_cluster_refuses_other_hosts() {
    let cluster = Cluster::new();
    let node = cluster.start_manual(1, 2, &[]).await;
    node.is_not_ready_because("").await;
    for (method, path) in [(Method::GET, "/healthz"), (Method::POST, "/v1/init")] {
        let answer = node.http.send(method, path, &OTHER_HOST, "").await;
        let problem = answer.problem(ProblemKind::MalformedRequest);
        assert!(problem.detail.contains("other.example"), "{problem:?}");
    }
}

#[tokio::test]
async fn a_metrics_token_is_reloaded_and_differs_from_the_others() {
    let dir = directory();
    let secrets = Secrets::new();
    let mut node = options(1, dir.path().join("data"));
    node.data_token_file = Some(secrets.path("data-token-file").into());
    node.admin_token_file = Some(secrets.path("admin-token-file").into());
    node.metrics_token_file = Some(secrets.path("metrics-token-file").into());
    for (token, option) in [(DATA, "--data-token-file"), (ADMIN, "--admin-token-file")] {
        secrets.write("metrics-token-file", &format!("{METRICS}\n{token}\n"));
        let said = refusal(node.clone()).await;
        assert!(said.contains(option) && !said.contains("s3cret"), "{said}");
    }

    secrets.write("metrics-token-file", METRICS);
    let server = Server::start(node).await.unwrap();
    let http = Http::new(server.http_address());
    let scrapes = async |token| get_as(&http, "/metrics", token).await.status.is_success();
    eventually("metrics", async || scrapes(METRICS).await.then_some(())).await;
    secrets.write("metrics-token-file", "new");
    server.reload();
    assert!(scrapes("new").await && !scrapes(METRICS).await);

    // After a clash, the old metrics token stays, but the revoked data token does not.
    secrets.write("metrics-token-file", "both");
    secrets.write("data-token-file", "both");
    server.reload();
    assert!(scrapes("new").await && !scrapes(DATA).await);
    let status = get_as(&http, "/v1/status", "new").await;
    status.problem(ProblemKind::Forbidden);
    server.shutdown().await.unwrap();
}
