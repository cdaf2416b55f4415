//! Slow lookups, unsent requests, dead links and new certificate authorities (CAs).

use std::fs;
use std::future::pending;
use std::net::SocketAddr;

use hyper::Uri;
use quorate_test_kit::{PATIENCE, Proxy, soon, until};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{self, sleep, timeout};
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::pki_types::PrivateKeyDer;

use super::*;
use crate::api::Written;
use crate::tests::{leading, redirecting, serve};
use crate::{Client, Outcome, WriteOptions};

const SHORT: Duration = Duration::from_millis(20);
/// A timeout that only [`expire`] reaches.
const LONG: Duration = Duration::from_secs(3_600);

/// The number of lookups of each `host:port`.
static LOOKUPS: Mutex<BTreeMap<String, usize>> = Mutex::new(BTreeMap::new());

/// The host says how its lookups behave. All hosts are on loopback.
fn scripted(uri: &Uri) -> Pending<'static, io::Result<Vec<SocketAddr>>> {
    let uri = uri.clone();
    Box::pin(async move {
        let name = uri.authority().unwrap().to_string();
        let count = *lock(&LOOKUPS)
            .entry(name)
            .and_modify(|it| *it += 1)
            .or_insert(1);
        match (uri.host().unwrap(), count) {
            ("hanging", _) | ("late", ..=3) | ("once", 2..) => pending().await,
            ("slow", _) => sleep(3 * SHORT).await,
            ("failing", _) => return Err(io::Error::other("cannot resolve it")),
            _ => {}
        }
        Ok(vec![([127, 0, 0, 1], uri.port_u16().unwrap()).into()])
    })
}

async fn looked_up(name: &str, count: usize) {
    until("a lookup", || lock(&LOOKUPS).get(name) >= Some(&count)).await;
}

fn client(nodes: &[&str], timeout: Duration) -> Client {
    let mut client = Client::new(nodes.to_vec(), timeout);
    client.pools.resolve = scripted;
    client.env = Arc::new(client.pools.clone());
    client
}

/// Begins a write without an idempotency key.
fn put(client: &Client) -> JoinHandle<Outcome<Written>> {
    let mut client = client.clone();
    tokio::spawn(async move { client.put("a", "1", &WriteOptions::default()).await })
}

/// Lets a request with the timeout [`LONG`] time out.
async fn expire(request: JoinHandle<Outcome<Written>>) -> Outcome<Written> {
    time::pause();
    let outcome = request.await.unwrap();
    time::resume();
    outcome
}

/// Also returns the address, with this host.
async fn listen(host: &str) -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = format!("{host}:{}", listener.local_addr().unwrap().port());
    (listener, address)
}

async fn accept(listener: &TcpListener) -> TcpStream {
    soon("a connection", listener.accept()).await.unwrap().0
}

/// Reads the request of [`put`].
async fn receive(stream: &mut (impl AsyncRead + Unpin)) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n1") {
        assert!(
            soon("a request", stream.read_buf(&mut request))
                .await
                .unwrap()
                > 0
        );
    }
}

async fn answer(stream: &mut (impl AsyncWrite + Unpin), headers: &str) {
    let head = format!("HTTP/1.1 200 OK\r\n{headers}content-length: 14\r\n\r\n");
    let text = head + r#"{"revision":9}"#;
    stream.write_all(text.as_bytes()).await.unwrap();
    stream.flush().await.unwrap();
}

async fn succeeds(request: JoinHandle<Outcome<Written>>) {
    let outcome = soon("an outcome", request).await.unwrap();
    assert!(matches!(outcome, Outcome::Ok(_)), "{outcome:?}");
}

#[tokio::test]
async fn a_request_without_an_address_is_not_done_and_names_the_lookup() {
    for node in ["hanging:1", "failing:1"] {
        let outcome = put(&client(&[node], SHORT)).await.unwrap();
        let Outcome::Failed(failure) = outcome else {
            panic!("{outcome:?}");
        };
        assert!(failure.to_string().contains("cannot resolve"), "{failure}");
    }
}

#[tokio::test]
async fn the_first_request_looks_up_all_nodes() {
    let _request = put(&client(&["hanging:2", "hanging:3"], LONG));
    looked_up("hanging:3", 1).await;
}

#[tokio::test]
async fn a_timeout_in_the_lookup_after_a_redirect_is_not_done() {
    let follower = serve(redirecting("hanging:4")).await;
    let request = put(&client(&[&follower], LONG).discovering_nodes());
    looked_up("hanging:4", 1).await;
    let outcome = expire(request).await;
    assert!(matches!(outcome, Outcome::Failed(Failure::Lookup { .. })));
}

#[tokio::test]
async fn a_timeout_in_the_tls_handshake_is_not_done() {
    let (listener, node) = listen("https://127.0.0.1").await;
    let request = put(&client(&[&node], LONG));
    let mut silent = accept(&listener).await;
    silent.read_u8().await.unwrap();
    let outcome = expire(request).await;
    assert!(matches!(outcome, Outcome::Failed(Failure::Timeout(_))));
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_timeout_in_the_tcp_handshake_is_not_done() {
    let (listener, node) = listen("127.0.0.1").await;
    // One connection fills the backlog.
    rustix::net::listen(&listener, 0).unwrap();
    let _queued = TcpStream::connect(&node).await.unwrap();
    let outcome = put(&client(&[&node], SHORT)).await.unwrap();
    assert!(matches!(outcome, Outcome::Failed(Failure::Timeout(_))));
}

#[tokio::test]
async fn a_request_that_takes_a_freed_connection_during_its_own_dial_may_have_run() {
    let (listener, node) = listen("once").await;
    let client = client(&[&node], LONG);
    let first = put(&client);
    let mut only = accept(&listener).await;
    receive(&mut only).await;
    let second = put(&client);
    looked_up(&node, 2).await;
    answer(&mut only, "").await;
    succeeds(first).await;
    receive(&mut only).await;
    assert!(matches!(expire(second).await, Outcome::Unknown(_)));
}

#[tokio::test]
async fn a_dial_may_take_longer_than_the_first_timeout() {
    let node = serve(leading()).await.replace("127.0.0.1", "slow");
    let mut client = client(&[&node], SHORT).with_retries(PATIENCE);
    client.startup_patience = Some(Duration::ZERO);
    let once = WriteOptions::default().idempotency_key("k");
    client.put("a", "1", &once).await.ok().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_slow_lookup_extends_the_patience_once() {
    let mut client = client(&["hanging:5"], SHORT).with_retries(LONG);
    client.lookup_grace = LONG;
    assert!(matches!(put(&client).await.unwrap(), Outcome::Failed(_)));
    assert!((2 * LONG..3 * LONG).contains(&client.env.now()));
}

#[tokio::test]
async fn a_request_for_one_node_can_wait_for_its_lookup() {
    let (_listener, node) = listen("late").await;
    let mut client = client(&[&node], SHORT);
    let is_unresolved = |outcome| matches!(outcome, Outcome::Failed(Failure::Lookup { .. }));
    assert!(is_unresolved(client.status(0).await));
    client.lookup_patience = PATIENCE;
    assert!(!is_unresolved(client.status(0).await));
}

#[tokio::test]
async fn forgotten_flows_cost_one_timeout() {
    let node: SocketAddr = serve(leading()).await.parse().unwrap();
    let firewall = Proxy::start(node.port());
    let node = format!("firewall:{}", firewall.port());
    let client = client(&[&node], LONG);
    for request in [(); 8].map(|()| put(&client)) {
        succeeds(request).await;
    }
    assert_eq!(lock(&LOOKUPS)[&node], 8);
    firewall.silence();
    // The firewall may have accepted some connections only now.
    while expire(put(&client)).await.is_definite() {
        firewall.silence();
    }
    for request in [(); 8].map(|()| put(&client)) {
        succeeds(request).await;
    }
}

#[tokio::test]
async fn one_timeout_also_replaces_the_idle_connections_to_other_nodes() {
    let node: SocketAddr = serve(leading()).await.parse().unwrap();
    let firewall = Proxy::start(node.port());
    let first = client(&[&format!("first:{}", firewall.port())], LONG);
    let mut second = client(&[&format!("second:{}", firewall.port())], LONG);
    second.env = Arc::clone(&first.env);
    succeeds(put(&first)).await;
    succeeds(put(&second)).await;
    firewall.silence();
    assert!(!expire(put(&first)).await.is_definite());
    succeeds(put(&second)).await;
}

#[tokio::test]
async fn a_slow_request_costs_no_other_connection_while_the_node_answers() {
    let (listener, node) = listen("busy").await;
    let client = client(&[&node], LONG);
    let slow = put(&client);
    let mut of_slow = accept(&listener).await;
    receive(&mut of_slow).await;
    let quick = put(&client);
    let mut kept = accept(&listener).await;
    let mut serve = async |request| {
        receive(&mut kept).await;
        answer(&mut kept, "").await;
        succeeds(request).await;
    };
    serve(quick).await;
    assert!(matches!(expire(slow).await, Outcome::Unknown(_)));
    for _ in 0..20 {
        serve(put(&client)).await;
    }
    assert_eq!(lock(&LOOKUPS)[&node], 2);
}

#[tokio::test]
async fn a_watch_notices_silence_although_each_call_is_cancelled_and_resumes() {
    let (listener, node) = listen("127.0.0.1").await;
    let mut client = client(&[&node], LONG);
    let mut since = None;
    for query in ["prefix=a ", "prefix=a&since=7 "] {
        let node = async {
            let mut socket = accept(&listener).await;
            let mut request = Vec::with_capacity(1_024);
            socket.read_buf(&mut request).await.unwrap();
            assert!(String::from_utf8(request).unwrap().contains(query));
            let text = b"HTTP/1.1 200 OK\r\ncontent-type: text/event-stream\r\n\r\nid: 7\n\n";
            socket.write_all(text).await.unwrap();
            socket
        };
        let (watch, _silent) = tokio::join!(client.watch("a", since), node);
        let mut watch = watch.ok().unwrap();
        assert!(watch.next_event().await.is_none());
        time::pause();
        let limit = Duration::from_secs(30);
        timeout(limit, watch.next()).await.unwrap_err();
        let outcome = timeout(limit, watch.next()).await.unwrap();
        assert!(matches!(outcome, Outcome::Failed(Failure::Timeout(_))));
        time::resume();
        since = watch.revision();
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_kernel_probes_an_idle_connection_and_lets_a_node_read_slowly() {
    use rustix::net::sockopt;

    let (_listener, node) = listen("127.0.0.1").await;
    let socket = dial::open(vec![node.parse().unwrap()]).await.unwrap();
    assert!(socket.nodelay().unwrap() && sockopt::socket_keepalive(&socket).unwrap());
    assert_eq!(sockopt::tcp_keepidle(&socket).unwrap().as_secs(), 6);
    assert_eq!(sockopt::tcp_user_timeout(&socket).unwrap(), 0);
}

/// A node that answers one request on each connection. Returns its address and its CA.
async fn serve_https() -> (String, String) {
    let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(made.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(quorate_tcp::loader::provider().unwrap())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![made.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let (listener, node) = listen("https://127.0.0.1").await;
    tokio::spawn(async move {
        while let Ok((socket, _)) = listener.accept().await {
            if let Ok(mut stream) = acceptor.accept(socket).await {
                receive(&mut stream).await;
                answer(&mut stream, "connection: close\r\n").await;
            }
        }
    });
    (node, made.cert.pem())
}

#[tokio::test]
async fn new_connections_follow_the_file_of_authorities_while_it_is_usable() {
    let (old_node, old) = serve_https().await;
    let (new_node, new) = serve_https().await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("ca.pem");
    client(&[], LONG).with_authorities_file(&path).unwrap_err();
    fs::write(&path, &old).unwrap();
    let client = client(&[], LONG).with_authorities_file(&path).unwrap();
    let trusts = async |node| match put(&client.only_for(node).unwrap()).await.unwrap() {
        Outcome::Ok(_) => true,
        Outcome::Failed(Failure::Tls { .. }) => false,
        other => panic!("{other:?}"),
    };
    for (text, expected) in [
        (old.clone(), [true, false]),
        (old + &new, [true, true]),
        (new[..100].to_owned(), [true, true]),
        (new, [false, true]),
    ] {
        fs::write(&path, text).unwrap();
        let read =
            async { while [trusts(&old_node).await, trusts(&new_node).await] != expected {} };
        soon("the CAs of the file", read).await;
    }
}
