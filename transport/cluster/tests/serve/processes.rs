//! Nodes as `quorate serve` processes.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::Duration;
use std::{fs, thread};

use quorate::api::{MemberRole, Members};
use quorate_test_kit::{Process, Signal, eventually, until};
use serde_json::Value;
use tempfile::{NamedTempFile, TempDir};

use super::support::{Answer, Http, REQUEST_TIMEOUT, STEADY, directory, nowhere};

/// The command, with its output piped.
pub(crate) fn quorate(arguments: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
    // A node would warn of the variables of the tests.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"QUORATE_") {
            command.env_remove(name);
        }
    }
    command
        .args(arguments)
        .env("RUST_LOG", "warn")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

/// `quorate serve`. Unless `more` says otherwise, it is node 1 on any free ports.
pub(crate) fn serve(data: &Path, more: &[&str]) -> Command {
    let mut command = quorate(&["serve", "--data"]);
    command.arg(data);
    let request_timeout = REQUEST_TIMEOUT.as_millis().to_string();
    for (flag, default) in [
        ("--id", "1"),
        ("--listen", "127.0.0.1:0"),
        ("--http", "127.0.0.1:0"),
        ("--election-timeout-ms", "100"),
        ("--request-timeout-ms", &request_timeout),
    ] {
        if !more.contains(&flag) {
            command.args([flag, default]);
        }
    }
    command.args(more);
    command
}

/// Starts a node that needs no others.
pub(crate) fn start(data: &Path, more: &[&str]) -> Node {
    Node::start(serve(data, more))
}

/// A `quorate serve` process. Dropping it kills the process.
pub(crate) struct Node {
    pub(crate) process: Process,
    pub(crate) http: Http,
    log: NamedTempFile,
}

impl Node {
    /// Starts a node, and waits until it is ready.
    pub(crate) fn start(mut command: Command) -> Self {
        let log = NamedTempFile::new().unwrap();
        command.stderr(log.reopen().unwrap());
        Self::ready(command, log)
    }

    /// Like [`start`](Self::start), but the node logs to a pipe.
    pub(crate) fn start_piped(mut command: Command) -> Self {
        command.stderr(Stdio::piped());
        Self::ready(command, NamedTempFile::new().unwrap())
    }

    fn ready(mut command: Command, log: NamedTempFile) -> Self {
        let process = Process::start(command.stdout(Stdio::piped()));
        let line = process.line().unwrap_or_default();
        let json: Value = serde_json::from_str(&line).unwrap_or_default();
        let plain = line.rsplit_once(" http=");
        let plain = plain.filter(|(start, _)| start.starts_with("ready id="));
        let http = json["http"]
            .as_str()
            .or_else(|| plain.map(|(_, http)| http));
        let said = || fs::read_to_string(&log).unwrap();
        let http = http.unwrap_or_else(|| panic!("{line:?}\n{}", said()));
        let http = Http::new(http);
        Self { process, http, log }
    }

    /// Starts a node that may wait for a cluster, and returns when its HTTP port is open.
    pub(crate) fn listening(mut command: Command, address: &str) -> Self {
        let log = NamedTempFile::new().unwrap();
        let process = Process::start(command.stderr(log.reopen().unwrap()));
        let http = Http::new(address);
        let mut node = Self { process, http, log };
        quorate_test_kit::block_until("the HTTP port", || {
            assert_eq!(node.process.status(), None);
            std::net::TcpStream::connect(address).is_ok()
        });
        node
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap()
    }

    /// Waits until the node, which must go on, has logged this text.
    pub(crate) async fn logs(&mut self, text: &str) {
        until(&format!("{text:?} in the log"), || {
            assert_eq!(self.process.status(), None, "{}", self.log());
            self.log().contains(text)
        })
        .await;
    }

    /// Waits until the node names these voters.
    pub(crate) async fn sees_voters(&self, expected: &[u64]) {
        eventually(&format!("the voters {expected:?}"), async || {
            let members = self.http.get("/v1/members").await.json();
            (voters(&members) == expected).then_some(())
        })
        .await;
    }

    /// Sends a signal, and waits for the end of the process.
    pub(crate) fn end(&mut self, signal: Signal) -> ExitStatus {
        self.process.signal(signal);
        self.process.wait()
    }

    /// Stops the node in order.
    pub(crate) fn stop(&mut self) {
        assert!(self.end(Signal::TERM).success(), "{}", self.log());
    }

    /// Waits until the process ends by itself. Returns its exit code and its error.
    pub(crate) fn fails(mut self) -> (Option<i32>, String) {
        let status = self.process.wait();
        let error = self.log().lines().last().unwrap_or_default().to_owned();
        (status.code(), error)
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if thread::panicking() {
            // A second panic would abort all tests.
            let log = fs::read(&self.log).unwrap_or_default();
            let log = String::from_utf8_lossy(&log);
            eprintln!("The log of the node at {}:\n{log}", self.http.address());
        }
    }
}

/// The addresses and the data directories of some nodes.
pub(crate) struct Cluster {
    pub(crate) dir: TempDir,
    /// For the nodes that start next.
    pub(crate) election_timeout: Duration,
    /// The addresses of each node: for other nodes, and for clients.
    addresses: Mutex<BTreeMap<u64, [String; 2]>>,
}

impl Cluster {
    /// Has fast elections. On a busy machine, its leader can change at any time.
    pub(crate) fn new() -> Self {
        Self {
            dir: directory(),
            election_timeout: Duration::from_millis(300),
            addresses: Mutex::default(),
        }
    }

    /// For tests that rely on one leader: see [`STEADY`].
    pub(crate) fn steady() -> Self {
        Self {
            election_timeout: STEADY,
            ..Self::new()
        }
    }

    fn addresses(&self, id: u64) -> [String; 2] {
        let mut all = self.addresses.lock().unwrap();
        let of_node = all.entry(id).or_insert_with(|| [nowhere(), nowhere()]);
        of_node.clone()
    }

    pub(crate) fn raft(&self, id: u64) -> String {
        let [raft, _] = self.addresses(id);
        raft
    }

    pub(crate) fn http(&self, id: u64) -> String {
        let [_, http] = self.addresses(id);
        http
    }

    /// The HTTP addresses of all nodes.
    pub(crate) fn servers(&self) -> Vec<String> {
        let all = self.addresses.lock().unwrap();
        all.values().map(|[_, http]| http.clone()).collect()
    }

    /// Gives a node new addresses for its next start.
    pub(crate) fn relocate(&self, id: u64) {
        let new = [nowhere(), nowhere()];
        self.addresses.lock().unwrap().insert(id, new);
    }

    pub(crate) fn data(&self, id: u64) -> PathBuf {
        self.dir.path().join(id.to_string())
    }

    pub(crate) fn command(&self, id: u64, more: &[&str]) -> Command {
        let [raft, http] = self.addresses(id);
        let name = id.to_string();
        let timeout = self.election_timeout.as_millis().to_string();
        let mut options = vec!["--id", &name, "--listen", &raft, "--http", &http];
        options.extend(["--election-timeout-ms", &timeout]);
        options.extend(more);
        let mut command = serve(&self.data(id), &options);
        command.env("RUST_LOG", "info");
        command
    }

    /// The command of a node in a new cluster with these ids.
    pub(crate) fn founder(&self, id: u64, ids: &[u64], more: &[&str]) -> Command {
        let mut command = self.command(id, more);
        for other in ids.iter().filter(|other| **other != id) {
            let addresses = self.addresses(*other).join(",");
            command.args(["--peer", &format!("{other}={addresses}")]);
        }
        command
    }

    pub(crate) fn start(&self, id: u64, more: &[&str]) -> Node {
        Node::start(self.command(id, more))
    }

    pub(crate) fn start_founder(&self, id: u64, ids: &[u64], more: &[&str]) -> Node {
        Node::start(self.founder(id, ids, more))
    }

    pub(crate) fn join(&self, id: u64, through: u64) -> Node {
        self.start(id, &["--join", &self.http(through)])
    }

    /// Starts a node with options that name no other node, and that never bootstrap.
    pub(crate) fn resume(&self, id: u64, more: &[&str]) -> Node {
        self.start(id, &[&["--found", "never"], more].concat())
    }

    /// Lets a node bootstrap alone, and restarts it so that it takes further members.
    pub(crate) async fn start_first(&self, id: u64, more: &[&str]) -> Node {
        let mut alone = self.start(id, more);
        alone.http.ready().await;
        alone.stop();
        let first = self.resume(id, more);
        first.http.ready().await;
        first
    }

    /// Starts node 1, lets nodes 2 and 3 join, and waits until all vote.
    pub(crate) async fn grow_to_three(&self, more: &[&str]) -> Vec<Node> {
        let mut nodes = vec![self.start_first(1, more).await];
        let first = self.http(1);
        let mut ids = vec![1];
        for id in [2, 3] {
            nodes.push(self.start(id, &[&["--join", &first], more].concat()));
            ids.push(id);
            for node in &nodes {
                node.sees_voters(&ids).await;
            }
        }
        nodes
    }
}

pub(crate) fn voters(members: &Members) -> Vec<u64> {
    let voters = members.members.iter();
    let voters = voters.filter(|member| member.role == MemberRole::Voter);
    voters.map(|member| member.id).collect()
}

/// Waits until one of the nodes leads.
pub(crate) async fn leader(nodes: &[Node]) -> &Http {
    eventually("a leader", async || {
        for node in nodes {
            if node.http.status().await.is_leader() {
                return Some(&node.http);
            }
        }
        None
    })
    .await
}

/// Whether a request succeeded. Panics on a failure that a change of the leader does not explain.
fn is_served(answer: &Answer) -> bool {
    let is_served = answer.status.is_success();
    let may_retry = [503, 504, 307].contains(&answer.status.as_u16());
    assert!(is_served || may_retry, "{answer:?}");
    is_served
}

/// Writes the key `a` at whichever node leads.
pub(crate) async fn put(nodes: &[&Node], value: &'static str) {
    eventually("a node that takes a write", async || {
        for node in nodes {
            if is_served(&node.http.put("/v1/kv/a", value).await) {
                return Some(());
            }
        }
        None
    })
    .await;
}

/// Reads at whichever node leads.
pub(crate) async fn get(nodes: &[&Node], path: &str) -> Answer {
    eventually("a node that answers a read", async || {
        for node in nodes {
            let answer = node.http.get(path).await;
            if is_served(&answer) {
                return Some(answer);
            }
        }
        None
    })
    .await
}
