//! HTTPS and tokens for clients.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use axum::http::Method;
use quorate::api::ProblemKind;
use quorate::serve::Server;
use quorate_raft::seam::cluster_number;
use quorate_tcp::{CallError, TcpCalls};
use quorate_test_kit::{Signal, eventually, soon};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::crypto::ring;
use tokio_rustls::rustls::{ClientConfig, RootCertStore};

use super::processes::{Cluster, Node, quorate, serve};
use super::support::{Http, STEADY, directory, options, single};
use super::tls::Authority;

pub(crate) const DATA: &str = "s3cret-for-data";
pub(crate) const ADMIN: &str = "s3cret-for-admins";
pub(crate) const METRICS: &str = "s3cret-for-metrics";

pub(crate) fn bearer(token: &str) -> String {
    format!("Bearer {token}")
}

/// The files for HTTPS and all tokens, each with the name of its option.
pub(crate) struct Secrets {
    dir: tempfile::TempDir,
    authority: Authority,
}

impl Secrets {
    pub(crate) fn new() -> Self {
        let secrets = Self {
            dir: directory(),
            authority: Authority::new(),
        };
        secrets.write("http-ca", &secrets.authority.0.pem());
        secrets.write("data-token-file", &format!("{DATA}\n"));
        secrets.write("admin-token-file", ADMIN);
        secrets.write("metrics-token-file", METRICS);
        secrets.certify(2100);
        secrets
    }

    pub(super) fn path(&self, option: &str) -> String {
        self.dir.path().join(option).display().to_string()
    }

    pub(super) fn write(&self, option: &str, text: &str) {
        fs::write(self.path(option), text).unwrap();
    }

    /// Writes a certificate that expires when this year begins.
    fn certify(&self, year: i32) {
        self.certify_as("127.0.0.1", 2000, year);
    }

    fn certify_as(&self, host: &str, from: i32, to: i32) {
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.not_before = date_time_ymd(from, 1, 1);
        params.not_after = date_time_ymd(to, 1, 1);
        let key = KeyPair::generate().unwrap();
        let certificate = params.signed_by(&key, &self.authority.0).unwrap();
        self.write("http-cert", &certificate.pem());
        self.write("http-key", &key.serialize_pem());
    }

    /// The options of `quorate serve`.
    pub(crate) fn options(&self) -> [String; 5] {
        [
            "http-cert",
            "http-key",
            "http-ca",
            "data-token-file",
            "admin-token-file",
        ]
        .map(|option| format!("--{option}={}", self.path(option)))
    }

    fn start(&self, data: &Path) -> Node {
        let mut command = serve(data, &[]);
        command.args(self.options()).env("RUST_LOG", "trace");
        Node::start(command)
    }

    /// Sends the whole request over HTTPS, and then reads the answer.
    pub(super) async fn send(
        &self,
        address: &str,
        request: &str,
        token: &str,
        body: &[u8],
    ) -> String {
        let mut roots = RootCertStore::empty();
        roots.add(self.authority.0.der().clone()).unwrap();
        #[allow(deprecated)] // why: the test needs no post-quantum key exchange.
        let config = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap();
        let config = config.with_root_certificates(roots).with_no_client_auth();
        let exchange = async {
            let socket = TcpStream::connect(address).await.unwrap();
            let name = "127.0.0.1".try_into().unwrap();
            let stream = TlsConnector::from(Arc::new(config)).connect(name, socket);
            let mut stream = stream.await.unwrap();
            let head = format!(
                "{request} HTTP/1.1\r\nhost: {address}\r\nauthorization: Bearer {token}\r\n\
                 content-length: {}\r\nconnection: close\r\n\r\n",
                body.len()
            );
            stream.write_all(head.as_bytes()).await.unwrap();
            stream.write_all(body).await.unwrap();
            stream.flush().await.unwrap();
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.unwrap();
            answer
        };
        soon(request, exchange).await
    }

    /// Waits for an answer with this text.
    async fn gets(&self, node: &Node, request: &str, token: &str, text: &str) {
        eventually(&format!("{text} for {request}"), async || {
            let answer = self.send(node.http.address(), request, token, b"").await;
            answer.contains(text).then_some(())
        })
        .await;
    }
}

#[tokio::test]
async fn certificates_and_tokens_are_reloaded_and_never_logged() {
    let dir = directory();
    let secrets = Secrets::new();
    let mut node = secrets.start(dir.path());
    let expiry = |seconds: u64| format!("_timestamp_seconds{{option=\"http-cert\"}} {seconds}\n");
    secrets.gets(&node, "PUT /v1/kv/a", DATA, "200 OK").await;
    let in_2100 = expiry(4_102_444_800);
    let in_2101 = expiry(4_133_980_800);
    secrets.gets(&node, "GET /metrics", DATA, &in_2100).await;

    secrets.certify(2101);
    secrets.write("data-token-file", "s3cret-of-today");
    secrets.write("admin-token-file", "\n");
    node.process.signal(Signal::HUP);
    node.logs("reloaded the certificates of --http-ca").await;
    node.logs("cannot reload the token of --admin-token").await;
    secrets.gets(&node, "GET /v1/kv/a", DATA, " 401 ").await;
    let new = "s3cret-of-today";
    secrets.gets(&node, "GET /metrics", new, &in_2101).await;

    secrets.write("http-key", &KeyPair::generate().unwrap().serialize_pem());
    node.process.signal(Signal::HUP);
    node.logs("cannot reload the certificates of --http").await;
    secrets.gets(&node, "GET /v1/backup", ADMIN, "200 OK").await;

    // A client that never finishes its handshake does not hold up the stop.
    let mut slow = TcpStream::connect(node.http.address()).await.unwrap();
    slow.write_all(&[22, 3]).await.unwrap();
    let plain = node.http.send(Method::PUT, "/v1/kv/a", &[], "1").await;
    plain.problem(ProblemKind::HttpsRequired);
    // The exit code is not that of a missing key.
    let plain = quorate(&["kv", "get", "a", "--server", node.http.address()]).output();
    let plain = plain.unwrap();
    let names_https = String::from_utf8_lossy(&plain.stderr).contains("https://");
    assert!(names_https && plain.status.code() > Some(1), "{plain:?}");
    node.stop();
    let log = node.log();
    assert!(!log.contains("s3cret") && !log.contains("did not finish"));
}

#[tokio::test]
async fn https_renews_without_a_signal_and_keeps_a_sound_certificate() {
    let dir = directory();
    let secrets = Secrets::new();
    secrets.certify(2001);
    let mut node = secrets.start(dir.path());
    node.logs("may refuse --http-cert: the certificate expired")
        .await;
    let url = format!("https://{}", node.http.address());
    let status = quorate(&["kv", "get", "a", "--server", &url]).output();
    let said = String::from_utf8(status.unwrap().stderr).unwrap();
    assert!(said.contains("ago; renew it"), "{said}");

    secrets.certify(2100);
    node.logs("loaded the certificates").await;
    for (host, from, to, cause) in [
        (
            "127.0.0.1",
            2000,
            2002,
            "http-cert: the certificate expired",
        ),
        (
            "127.0.0.1",
            2200,
            2300,
            "http-cert: the certificate becomes valid",
        ),
        (
            "other.test",
            2000,
            2300,
            "http-cert: certificate not valid for name",
        ),
    ] {
        secrets.certify_as(host, from, to);
        node.process.signal(Signal::HUP);
        node.logs(&secrets.path(cause)).await;
        secrets
            .gets(&node, "GET /metrics", DATA, "} 4102444800\n")
            .await;
    }
    let metrics = secrets
        .send(node.http.address(), "GET /metrics", DATA, b"")
        .await;
    let (_, failed) = metrics
        .split_once("failed_total{option=\"http-cert\"} ")
        .unwrap();
    assert!(!failed.starts_with('0'));
}

#[test]
fn an_unusable_file_is_named_before_the_data_directory_is_created() {
    let dir = directory();
    let data = dir.path().join("data");
    for option in [
        "http-cert",
        "http-key",
        "data-token-file",
        "admin-token-file",
    ] {
        let secrets = Secrets::new();
        secrets.write(option, "\n");
        let output = serve(&data, &[]).args(secrets.options()).output().unwrap();
        let said = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{said}");
        let named = format!("--{option} {}", secrets.path(option));
        assert!(said.contains(&named) && !data.exists(), "{said}");
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn a_client_that_sends_a_huge_body_before_it_reads_gets_its_answer() {
    let dir = directory();
    let secrets = Secrets::new();
    let node = secrets.start(dir.path());
    let body = vec![0; 50 << 20];
    for (token, status) in [(DATA, " 413 "), ("wrong", " 401 ")] {
        let answer = secrets
            .send(node.http.address(), "PUT /v1/kv/a", token, &body)
            .await;
        assert!(answer.contains(status), "{answer}");
    }
}

#[tokio::test]
async fn redirects_lead_to_https_and_never_away_from_it() {
    let cluster = Cluster::new();
    let secrets = Secrets::new();
    let start = async |id, is_https: bool| {
        let mut options = options(id, cluster.data(id));
        options.election_timeout = STEADY;
        options.listen = cluster.raft(id).parse().unwrap();
        options.http = cluster.http(id).parse().unwrap();
        let other = 3 - id;
        let peer = format!("{other}={},{}", cluster.raft(other), cluster.http(other));
        options.add_peer(peer.parse().unwrap()).unwrap();
        options.http_cert = is_https.then(|| secrets.path("http-cert").into());
        options.http_key = is_https.then(|| secrets.path("http-key").into());
        Server::start(options).await.unwrap()
    };
    let secure = start(1, true).await;
    let plain = start(2, false).await;
    let lead = async |from: &Server, to: &Server| {
        eventually("the other leader", async || {
            let _ = from.node().hand_over().await;
            (from.node().status().raft.leader == Some(to.id())).then_some(())
        })
        .await;
    };
    lead(&plain, &secure).await;
    let location = format!("https://{}/v1/kv/a", cluster.http(1));
    eventually("a redirect to HTTPS", async || {
        let answer = Http::new(cluster.http(2)).put("/v1/kv/a", "1").await;
        (answer.header("location") == location).then_some(())
    })
    .await;
    lead(&secure, &plain).await;
    let answer = secrets
        .send(&cluster.http(1), "PUT /v1/kv/a", DATA, b"")
        .await;
    assert!(
        answer.contains(" 503 ") && answer.contains("has no HTTPS"),
        "{answer}"
    );
}

#[tokio::test]
async fn the_port_for_nodes_refuses_calls_with_and_without_tokens() {
    let secrets = Secrets::new();
    for has_tokens in [false, true] {
        let data = directory();
        let mut options = options(1, data.path());
        let file = |option| has_tokens.then(|| secrets.path(option).into());
        options.data_token_file = file("data-token-file");
        options.admin_token_file = file("admin-token-file");
        let calls = TcpCalls::new(cluster_number(&options.cluster));
        let server = Server::start(options).await.unwrap();
        soon("a leader", server.node().leader()).await.unwrap();

        // The head of a request about members. The node refuses the connection, so the body does
        // not matter.
        let address = server.raft_address().to_string();
        let answer = soon("an answer", calls.call(&address, vec![1, 1, 0].into())).await;
        assert!(
            matches!(answer, Err(CallError::Refused(_) | CallError::NotSent(_))),
            "{answer:?}"
        );
        let members = server.node().fresh_status().await.unwrap().raft.membership;
        assert_eq!(members.members(), [server.id()]);
        server.shutdown().await.unwrap();
    }
}

#[tokio::test]
#[ignore = "slow"]
async fn two_tokens_overlap_and_a_reload_ends_the_streams_of_the_removed_one() {
    let dir = directory();
    let secrets = Secrets::new();
    secrets.write("data-token-file", "old\r\n\r\nnew\r\n");
    let mut member = options(1, dir.path());
    member.data_token_file = Some(secrets.path("data-token-file").into());
    let server = Server::start(member).await.unwrap();
    let http = Http::new(server.http_address());
    http.ready().await;
    let [old, new] = ["Bearer old", "Bearer new"].map(|token| [("authorization", token)]);
    // JSON needs six bytes for each of these, so the backup is larger than the socket's buffers.
    for key in 0..3 {
        let path = format!("/v1/kv/large-{key}");
        http.send(Method::PUT, &path, &old, vec![1; 1 << 20])
            .await
            .ok();
    }
    let mut revoked = http.watch("/v1/watch/kv", &old).await;
    let mut kept = http.watch("/v1/watch/kv", &new).await;
    assert!(revoked.next().await.is_some());
    let mut backup = TcpStream::connect(http.address()).await.unwrap();
    let request =
        b"GET /v1/backup HTTP/1.1\r\nauthorization: Bearer old\r\nconnection: close\r\n\r\n";
    backup.write_all(request).await.unwrap();
    let mut status = [0; 12];
    soon("the backup", backup.read_exact(&mut status))
        .await
        .unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");

    secrets.write("data-token-file", "new\n");
    server.reload();
    let refused = http.send(Method::PUT, "/v1/kv/a", &old, "later").await;
    refused.problem(ProblemKind::Unauthorized);
    http.send(Method::PUT, "/v1/kv/a", &new, "later").await.ok();
    while !kept.next().await.unwrap().data.contains("later") {}
    while let Some(event) = revoked.next().await {
        assert_eq!(event.data, "");
    }
    let mut rest = Vec::new();
    let _ = soon("the end of the backup", backup.read_to_end(&mut rest)).await;
    assert!(!rest.ends_with(b"\r\n0\r\n\r\n"), "the backup is complete");
}

#[tokio::test]
async fn only_new_directories_become_private() {
    let dir = directory();
    let path = |name| dir.path().join(name);
    fs::create_dir(path("old")).unwrap();
    fs::set_permissions(path("old"), PermissionsExt::from_mode(0o750)).unwrap();
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/backup-format-1.jsonl");
    let mut restore = quorate(&["restore", backup, "--id", "1", "--data"]);
    assert!(
        restore
            .arg(path("restored"))
            .output()
            .unwrap()
            .status
            .success()
    );
    let _nodes = (single(&path("old")).await, single(&path("new")).await);
    let mode = |name| path(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!(["new", "restored", "old/log"].map(mode), [0o700; 3]);
    assert_eq!(mode("old"), 0o750);
}
