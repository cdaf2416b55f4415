//! Nodes within this process, and a simple HTTP client.

use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use axum::http::{HeaderMap, Method, Request, StatusCode};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use quorate::api::{Problem, ProblemKind, Status};
use quorate::serve::{Peer, ServeOptions, Server};
pub(crate) use quorate_test_kit::nowhere;
use quorate_test_kit::{PATIENCE, eventually, free_address, soon};
use serde::de::DeserializeOwned;

/// The election timeout for tests that rely on one leader. A busy machine does not stall a node for
/// this long.
///
/// It cannot be as long as [`PATIENCE`], because a node that starts must not vote for one election
/// timeout.
pub(crate) const STEADY: Duration = Duration::from_secs(2);

/// Long enough for a write on an overloaded disk.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers
            .get(name)
            .map_or("", |value| str::from_utf8(value.as_bytes()).unwrap())
    }

    pub(crate) fn json<T: DeserializeOwned>(&self) -> T {
        assert!(self.status.is_success(), "{self:?}");
        assert_eq!(self.header("content-type"), "application/json");
        serde_json::from_slice(&self.body).unwrap()
    }

    #[track_caller]
    pub(crate) fn problem(&self, kind: ProblemKind) -> Problem {
        assert_eq!(self.status.as_u16(), kind.status(), "{self:?}");
        assert_eq!(self.header("content-type"), Problem::CONTENT_TYPE);
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem.kind(), Some(kind), "{problem:?}");
        assert_eq!(problem.status, kind.status());
        assert!(!problem.detail.is_empty() && !problem.title.is_empty());
        problem
    }

    #[track_caller]
    pub(crate) fn ok(self) -> Self {
        assert_eq!(self.status, StatusCode::OK, "{self:?}");
        self
    }

    pub(crate) fn revision(&self) -> u64 {
        self.header("revision").parse().unwrap()
    }

    pub(crate) fn text(&self) -> &str {
        std::str::from_utf8(&self.body).unwrap()
    }
}

/// Does not follow redirects.
#[derive(Clone)]
pub(crate) struct Http {
    client: Client<HttpConnector, Full<Bytes>>,
    address: String,
}

impl Http {
    pub(crate) fn new(address: impl ToString) -> Self {
        Self {
            client: Client::builder(TokioExecutor::new()).build_http(),
            address: address.to_string(),
        }
    }

    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Answer {
        let mut request = Request::builder()
            .method(method)
            .uri(format!("http://{}{path}", self.address));
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let request = request.body(Full::new(body.into())).unwrap();
        let exchange = async {
            let response = self.client.request(request).await.unwrap();
            let (parts, body) = response.into_parts();
            Answer {
                status: parts.status,
                headers: parts.headers,
                body: body.collect().await.unwrap().to_bytes(),
            }
        };
        soon(&format!("an answer for {path}"), exchange).await
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.send(Method::GET, path, &[], "").await
    }

    pub(crate) async fn put(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.send(Method::PUT, path, &[], body).await
    }

    pub(crate) async fn post(&self, path: &str, body: impl Into<Bytes>) -> Answer {
        self.send(Method::POST, path, &[], body).await
    }

    pub(crate) async fn watch(&self, path: &str, headers: &[(&str, &str)]) -> Events {
        let events = Events::open(&self.address, path, headers).await;
        events.expect("no events")
    }

    pub(crate) async fn status(&self) -> Status {
        self.get("/v1/status").await.json()
    }

    /// Waits until the status of the node fulfils `holds`.
    pub(crate) async fn wait_for(&self, awaited: &str, holds: &dyn Fn(&Status) -> bool) -> Status {
        eventually(awaited, async || Some(self.status().await).filter(holds)).await
    }

    /// Waits until a leader has confirmed that the node is up to date.
    pub(crate) async fn ready(&self) {
        let is_ready = async || self.get("/readyz").await.status.is_success().then_some(());
        eventually("a ready node", is_ready).await;
    }
}

/// Server-sent events.
pub(crate) struct Events {
    body: Incoming,
    text: String,
}

#[derive(Debug, Default)]
pub(crate) struct Event {
    pub(crate) id: String,
    /// Empty for a message.
    pub(crate) kind: String,
    pub(crate) data: String,
}

impl Events {
    /// `None` if the node does not answer with events.
    pub(crate) async fn open(address: &str, path: &str, headers: &[(&str, &str)]) -> Option<Self> {
        let mut request = Request::get(format!("http://{address}{path}"));
        for (name, value) in headers {
            request = request.header(*name, value.as_bytes());
        }
        let client = Client::builder(TokioExecutor::new()).build_http();
        let request = request.body(Full::<Bytes>::default()).unwrap();
        let response = client.request(request).await.ok()?;
        response.status().is_success().then(|| Self {
            body: response.into_body(),
            text: String::new(),
        })
    }

    /// `None` at the end.
    pub(crate) async fn next(&mut self) -> Option<Event> {
        loop {
            if let Some((event, rest)) = self.text.split_once("\n\n") {
                let mut found = Event::default();
                for line in event.lines() {
                    let (field, value) = line.split_once(": ").unwrap();
                    match field {
                        "id" => found.id = value.to_owned(),
                        "event" => found.kind = value.to_owned(),
                        "data" => found.data = value.to_owned(),
                        _ => panic!("{line}"),
                    }
                }
                self.text = rest.to_owned();
                return Some(found);
            }
            let frame = soon("an event", self.body.frame()).await?.ok()?;
            let bytes = frame.into_data().unwrap();
            self.text.push_str(std::str::from_utf8(&bytes).unwrap());
        }
    }
}

/// A node within this process.
pub(crate) struct Running {
    pub(crate) server: Server,
    pub(crate) http: Http,
}

impl Running {
    pub(crate) fn id(&self) -> u64 {
        self.server.id().0
    }

    /// Waits until the status of the node fulfils `holds`.
    pub(crate) async fn wait_for(&self, awaited: &str, holds: impl Fn(&Status) -> bool) -> Status {
        self.http.wait_for(awaited, &holds).await
    }
}

pub(crate) fn directory() -> tempfile::TempDir {
    tempfile::tempdir().unwrap()
}

/// Loopback addresses, and an election timeout that lets a single node lead soon.
pub(crate) fn options(id: u64, data: impl Into<PathBuf>) -> ServeOptions {
    let mut options = ServeOptions::new(id, data);
    options.election_timeout = Duration::from_millis(100);
    options.request_timeout = REQUEST_TIMEOUT;
    options
}

/// A cluster of one node.
pub(crate) async fn single(dir: &Path) -> Running {
    single_with(options(1, dir)).await
}

pub(crate) async fn single_with(options: ServeOptions) -> Running {
    let server = Server::start(options).await.unwrap();
    let node = Running {
        http: Http::new(server.http_address()),
        server,
    };
    node.wait_for("the node lead", |status| {
        status.is_leader() && status.applied > 0
    })
    .await;
    node
}

/// A cluster of three nodes. The first one is the leader.
pub(crate) async fn three(dir: &Path, change: impl Fn(&mut ServeOptions)) -> Vec<Running> {
    founders(dir, 3, change).await
}

/// Some nodes of a new cluster of three. The first one is the leader.
pub(crate) async fn founders(
    dir: &Path,
    count: usize,
    change: impl Fn(&mut ServeOptions),
) -> Vec<Running> {
    let listen = || TcpListener::bind(free_address()).unwrap();
    let sockets: Vec<_> = (1..=3).map(|id| (id, listen(), listen())).collect();
    let peers: Vec<Peer> = sockets
        .iter()
        .map(|(id, raft, http)| Peer {
            id: *id,
            raft: raft.local_addr().unwrap().to_string(),
            http: Some(http.local_addr().unwrap().to_string()),
        })
        .collect();
    let mut nodes = Vec::new();
    for (id, raft, http) in sockets.into_iter().take(count) {
        let mut options = options(id, dir.join(id.to_string()));
        options.election_timeout = STEADY;
        options.session_wait = PATIENCE;
        for peer in peers.iter().filter(|peer| peer.id != id) {
            options.add_peer(peer.clone()).unwrap();
        }
        if count < peers.len() {
            options.founding = quorate::serve::Founding::Auto;
        }
        change(&mut options);
        let server = Server::start_on(options, raft, http).await.unwrap();
        nodes.push(Running {
            http: Http::new(server.http_address()),
            server,
        });
    }
    // This saves the random part of the election timeout.
    let _ = nodes[0].server.node().campaign().await;
    settled(&mut nodes).await;
    nodes
}

/// Waits until all nodes agree on a leader, and moves it to the front.
pub(crate) async fn settled(nodes: &mut [Running]) {
    let leader = eventually("a leader that all nodes follow", async || {
        let mut seen = Vec::new();
        for node in nodes.iter() {
            let status = node.http.status().await;
            seen.push((status.term, status.leader, status.applied > 0));
        }
        let (term, leader, _) = seen[0];
        let is_agreed = seen.iter().all(|seen| *seen == (term, leader, true));
        // The nodes may still name a leader that has stopped.
        leader.filter(|leader| is_agreed && nodes.iter().any(|node| node.id() == *leader))
    })
    .await;
    nodes.sort_by_key(|node| node.id() != leader);
}

/// An unused idempotency key.
pub(crate) fn fresh_key() -> String {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    format!("key-{}", NEXT.fetch_add(1, Ordering::Relaxed))
}
