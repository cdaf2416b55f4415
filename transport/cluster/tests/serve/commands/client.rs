//! What all commands share: addresses, retries, tokens and HTTPS.

use std::fs;
use std::process::Output;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use quorate::api::{Problem, ProblemKind};
use quorate_test_kit::{free_address, until};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::{done, quorate};
use crate::serve::support::{directory, single, three};

const TOKEN: &str = "s3cret";

async fn run(servers: &str, arguments: &[&str]) -> Output {
    quorate(servers, arguments).output().await.unwrap()
}

/// Checks the exit code, and returns all that the command has printed.
async fn ends(servers: &str, arguments: &[&str], code: i32) -> String {
    let output = run(servers, arguments).await;
    assert_eq!(
        output.status.code(),
        Some(code),
        "{servers} {arguments:?}: {output:?}"
    );
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

/// A server that answers as the test says.
struct Mock {
    url: String,
    /// The path and the `Authorization` of each request.
    requests: Arc<Mutex<Vec<(String, String)>>>,
}

impl Mock {
    async fn start(
        tls: Option<TlsAcceptor>,
        answer: impl Fn(&Request) -> Response + Clone + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = format!("{scheme}://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        let router = Router::new().fallback(async move |request: Request| {
            let token = request.headers().get("authorization");
            let token = token.map_or("", |token| token.to_str().unwrap());
            let path = request.uri().path();
            seen.lock()
                .unwrap()
                .push((path.to_owned(), token.to_owned()));
            answer(&request)
        });
        tokio::spawn(async move {
            let Some(tls) = tls else {
                return axum::serve(listener, router).await.unwrap();
            };
            while let Ok((stream, _)) = listener.accept().await {
                if let Ok(stream) = tls.accept(stream).await {
                    let service = TowerToHyperService::new(router.clone());
                    tokio::spawn(
                        http1::Builder::new().serve_connection(TokioIo::new(stream), service),
                    );
                }
            }
        });
        Self { url, requests }
    }

    async fn with_value(tls: Option<TlsAcceptor>) -> Self {
        Self::start(tls, |_| ([("revision", "7")], "red").into_response()).await
    }

    async fn redirecting(tls: Option<TlsAcceptor>, to: String) -> Self {
        Self::start(tls, move |request| {
            let location = [("location", format!("{to}{}", request.uri()))];
            (StatusCode::TEMPORARY_REDIRECT, location).into_response()
        })
        .await
    }

    fn requests(&self) -> Vec<(String, String)> {
        self.requests.lock().unwrap().clone()
    }
}

/// The acceptor for a certificate of 127.0.0.1, and this certificate as PEM.
#[allow(deprecated)] // why: the test needs no post-quantum key exchange.
fn certified() -> (Option<TlsAcceptor>, String) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![made.cert.der().clone()], key);
    (Some(Arc::new(config.unwrap()).into()), made.cert.pem())
}

#[tokio::test]
#[ignore = "slow"]
async fn an_address_works_or_is_refused_and_never_hides_a_key() {
    let dir = directory();
    let node = single(dir.path()).await;
    let address = node.http.address();
    done(&node, &["kv", "put", "colour", "red"]).await;
    done(&node, &["lease", "acquire", "held", "--ttl", "600"]).await;
    for form in ["@/", "http://@/v1", " HTTP://@/v1/ , @"] {
        let servers = form.replace('@', address);
        assert_eq!(ends(&servers, &["kv", "get", "colour"], 0).await, "red");
        ends(&servers, &["members"], 0).await;
    }
    for entry in ["", "8101", "ftp://@", "@/v1/kv"] {
        let entry = entry.replace('@', address);
        for command in ["members", "status"] {
            let said = ends(&format!("{address},{entry}"), &[command], 2).await;
            assert!(said.contains("--server") && said.contains(&entry), "{said}");
        }
    }
    let stranger = Mock::start(None, |_| StatusCode::NOT_FOUND.into_response()).await;
    let page = Mock::start(None, |_| "<html>".into_response()).await;
    for wrong in [&format!("{address}/wrong"), &stranger.url, &page.url] {
        ends(wrong, &["kv", "get", "colour"], 3).await;
        ends(wrong, &["kv", "watch"], 3).await;
        ends(wrong, &["lease", "show", "held"], 3).await;
        ends(wrong, &["lease", "run", "free", "true"], 125).await;
        ends(&format!("{wrong},{address}"), &["kv", "get", "colour"], 0).await;
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn commands_leave_a_server_that_is_down_or_hangs() {
    let dir = directory();
    let node = single(dir.path()).await;
    let hung = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hung = hung.local_addr().unwrap();
    let servers = format!("{},{hung},{}", free_address(), node.http.address());
    tokio::join!(
        ends(&servers, &["members", "promote", "1"], 0),
        ends(&servers, &["kv", "put", "a", "1"], 0),
    );
    let recover = ["members", "recover", "--accept-data-loss"];
    let mut command = tokio::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
    command
        .args(recover)
        .args(["--timeout", "1", "--server", &hung.to_string()]);
    let said = String::from_utf8(command.output().await.unwrap().stderr).unwrap();
    assert!(
        said.contains("no answer") && !said.contains("may have"),
        "{said}"
    );
}

#[tokio::test]
#[ignore = "slow"]
async fn only_the_default_timeout_is_shortened_for_an_address_that_never_answers() {
    let address = free_address();
    let servers = address.to_string();
    let mut patient = quorate(&servers, &["kv", "get", "a"]);
    let patient = patient.spawn().unwrap();
    // Together, these take longer than the short limit.
    for _ in 0..2 {
        let mut hasty = tokio::process::Command::new(env!("CARGO_BIN_EXE_quorate"));
        let hasty = hasty.args(["kv", "get", "a", "--server", &servers]);
        assert_eq!(hasty.output().await.unwrap().status.code(), Some(3));
    }
    let listener = TcpListener::bind(address).await.unwrap();
    let router = Router::new().fallback(async || ([("revision", "7")], "red"));
    tokio::spawn(async move { axum::serve(listener, router).await });
    assert_eq!(patient.wait_with_output().await.unwrap().stdout, b"red");
}

#[tokio::test]
async fn a_proxy_without_its_node_is_asked_again() {
    let proxy = Mock::start(None, |_| StatusCode::BAD_GATEWAY.into_response()).await;
    let mut members = quorate(&proxy.url, &["members"]).spawn().unwrap();
    until("several attempts", || proxy.requests().len() > 2).await;
    members.kill().await.unwrap();
}

#[tokio::test]
#[ignore = "slow"]
async fn only_a_lost_majority_brings_the_advice_to_recover() {
    let dir = directory();
    let mut nodes = three(dir.path(), |_| {}).await;
    let leader = nodes[0].http.status().await.leader.unwrap();
    let at = nodes.iter().position(|node| node.id() == leader).unwrap();
    let removed = nodes.remove(at);
    let said = done(&removed, &["members", "remove", &leader.to_string()]).await;
    assert!(!said.contains("recover"), "{said}");

    nodes.remove(0).server.shutdown().await.unwrap();
    nodes[0]
        .wait_for("no leader", |status| status.leader.is_none())
        .await;
    let said = done(&nodes[0], &["members"]).await;
    assert!(said.contains("quorate members recover"), "{said}");
}

#[tokio::test]
async fn the_token_follows_redirects_except_from_https_to_http() {
    let dir = directory();
    let (tls, pem) = certified();
    let file = |name: &str, text: &str| {
        let path = dir.path().join(name);
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let token = file("token", &format!("\u{feff}{TOKEN}\r\n"));
    let authority = file("ca", &pem);
    let get = [
        "kv",
        "get",
        "a",
        "--token-file",
        &token,
        "--ca-file",
        &authority,
    ];

    let leader = Mock::with_value(tls.clone()).await;
    let follower = Mock::redirecting(None, format!("{}/n1", leader.url)).await;
    assert_eq!(ends(&follower.url, &get, 0).await, "red");
    let sent = ("/n1/v1/kv/a".to_owned(), format!("Bearer {TOKEN}"));
    assert_eq!(leader.requests(), [sent]);
    let said = ends(&leader.url, &get[..5], 3).await;
    assert!(said.contains("--ca-file"), "{said}");

    let plain = Mock::with_value(None).await;
    let downgrading = Mock::redirecting(tls, plain.url.clone()).await;
    let said = ends(&downgrading.url, &get, 3).await;
    assert!(
        said.contains("from HTTPS to HTTP") && !said.contains(TOKEN),
        "{said}"
    );
    assert_eq!(plain.requests(), []);

    for (option, wrong) in [("--token-file", &authority), ("--ca-file", &token)] {
        let said = ends(&plain.url, &["status", option, wrong], 2).await;
        assert!(said.contains(option) && !said.contains(TOKEN), "{said}");
    }
}

#[tokio::test]
async fn a_denial_is_final_and_no_missing_key() {
    for status in [StatusCode::UNAUTHORIZED, StatusCode::FORBIDDEN] {
        let guard = Mock::start(None, move |_| status.into_response()).await;
        for command in [&["kv", "get", "a"][..], &["members"]] {
            let said = ends(&guard.url, command, 2).await;
            assert!(said.contains("--token-file"), "{said}");
        }
        assert_eq!(guard.requests().len(), 2);
    }
}

#[tokio::test]
async fn a_closed_standard_error_keeps_the_exit_code() {
    let dir = directory();
    let node = single(dir.path()).await;
    for command in [&["kv", "get", "a"][..], &["members", "remove", "9"]] {
        let (_, closed) = std::io::pipe().unwrap();
        let ended = quorate(node.http.address(), command)
            .stderr(closed)
            .status()
            .await;
        assert_eq!(ended.unwrap().code(), Some(1));
    }
}

#[tokio::test]
async fn a_refusal_after_an_attempt_that_can_still_run_is_an_unknown_outcome() {
    for (command, kind, codes) in [
        (
            &["kv", "put", "a", "1"][..],
            ProblemKind::StorageFull,
            [4, 1],
        ),
        (&["lease", "acquire", "a"], ProblemKind::LeaseHeld, [4, 1]),
        // In neither case has the job run.
        (
            &["lease", "run", "a", "true"],
            ProblemKind::LeaseHeld,
            [124, 124],
        ),
    ] {
        let has_failed = Arc::new(AtomicBool::new(false));
        let proxy = Mock::start(None, move |request| {
            if request.method() == "GET" || !has_failed.swap(true, Ordering::Relaxed) {
                return StatusCode::GATEWAY_TIMEOUT.into_response();
            }
            let body = serde_json::to_string(&Problem::new(kind, "because")).unwrap();
            (StatusCode::from_u16(kind.status()).unwrap(), body).into_response()
        })
        .await;
        for code in codes {
            ends(&proxy.url, command, code).await;
        }
    }
}

#[tokio::test]
async fn a_job_keeps_its_lease_when_the_only_named_node_is_gone() {
    let dir = directory();
    let node = single(dir.path()).await;
    let members = node.http.get("/v1/members").await.body;
    let granted = node
        .http
        .post("/v1/leases/job", r#"{"owner":"me","ttl_ms":600000}"#)
        .await
        .body;
    // It stands for a leader that grants the lease, and stops.
    let named = Mock::start(None, move |request| match request.method().as_str() {
        "GET" => members.clone().into_response(),
        "POST" => granted.clone().into_response(),
        _ => StatusCode::BAD_GATEWAY.into_response(),
    })
    .await;
    let job = ["lease", "run", "job", "--ttl", "60", "echo", "renewed"];
    assert_eq!(ends(&named.url, &job, 0).await, "renewed\n");
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_write_whose_answer_cannot_be_printed_is_no_refusal() {
    let node = Mock::start(None, |_| r#"{"revision":7}"#.into_response()).await;
    let mut put = quorate(&node.url, &["kv", "put", "a", "1"]);
    put.stdout(fs::File::create("/dev/full").unwrap());
    assert_eq!(put.status().await.unwrap().code(), Some(4));
}
