//! Members on loopback TCP. A new member has a process of its own, so that its memory can be
//! measured.

use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;

use quorate_benches::memory_bytes;
use quorate_raft_node::{Config, Node, NodeId, NodeOptions};
use quorate_tcp::{TcpOptions, TcpTransport};

use crate::values::{IS_LOADING, Values};

pub(crate) const FOUNDERS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];
/// A new member that gets the state as fast as it can.
pub(crate) const FAST: NodeId = NodeId(4);
/// A new member with the default settings.
pub(crate) const PACED: NodeId = NodeId(5);

/// The first argument of a new member's process.
pub(crate) const JOIN: &str = "--join";

pub(crate) fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("an address").to_string();
    (listener, address)
}

/// Starts a member in this process. `founders` has the addresses of [`FOUNDERS`].
pub(crate) async fn start(
    config: Config,
    listener: TcpListener,
    founders: &[String],
    directory: &Path,
    snapshot_every: u64,
) -> Node<Values> {
    let id = config.id;
    let address = listener.local_addr().expect("an address");
    let peers = FOUNDERS.into_iter().zip(founders.iter().cloned());
    let mut tcp = TcpOptions::new(id, 1, address, peers.collect());
    tcp.listener = Some(listener);
    let transport = TcpTransport::bind(tcp).await.expect("a transport");
    let mut options = NodeOptions::new(config);
    options.address = address.to_string();
    options.raft.election_timeout = Duration::from_secs(3);
    options.snapshot_every = snapshot_every;
    options.snapshot_every_bytes = 0;
    // A new member needs the state, not the log.
    options.keep_entries = 0;
    options.keep_bytes = 1;
    if id == FAST {
        options.snapshot_bytes_per_second = 0;
    }
    let directory = directory.join(id.to_string());
    Node::open(&directory, options, transport, Values::default()).expect("a node")
}

/// Starts the process of a new member. Returns its address, and the most memory in bytes that it
/// has needed: once when the snapshot has arrived, and once when it is loaded. Then the process
/// ends.
pub(crate) fn spawn(id: NodeId, directory: &Path, founders: &[String]) -> (String, Receiver<u64>) {
    let mut process = Command::new(std::env::current_exe().expect("this program"))
        .args([JOIN, &id.0.to_string()])
        .arg(directory)
        .args(founders)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("a process");
    let mut lines = BufReader::new(process.stdout.take().expect("a pipe")).lines();
    let address = lines.next().and_then(Result::ok).expect("an address");
    let (send, memory) = channel();
    thread::spawn(move || {
        let numbers = lines.map_while(|line| line.ok()?.parse().ok());
        numbers.for_each(|bytes| send.send(bytes).expect("a receiver"));
        process.wait().expect("its end");
    });
    (address, memory)
}

/// The process that [`spawn`] starts.
pub(crate) async fn join(arguments: &[String]) {
    let [id, directory, founders @ ..] = arguments else {
        panic!("expected an id, a directory and addresses: {arguments:?}");
    };
    // The input ends with the other process.
    thread::spawn(|| {
        let _ = std::io::stdin().read_line(&mut String::new());
        std::process::exit(1);
    });
    let config = Config::joining(NodeId(id.parse().expect("an id")));
    let (listener, address) = listen();
    let node = start(config, listener, founders, Path::new(directory), 0).await;
    println!("{address}");
    print_memory_when(|| IS_LOADING.load(Ordering::Relaxed)).await;
    print_memory_when(|| node.status().counters.snapshots_restored > 0).await;
    std::process::exit(0);
}

/// Prints the most memory that this process needs until `has_happened`.
async fn print_memory_when(has_happened: impl Fn() -> bool) {
    let mut most_bytes = memory_bytes();
    while !has_happened() {
        tokio::time::sleep(Duration::from_millis(10)).await;
        most_bytes = most_bytes.max(memory_bytes());
    }
    println!("{most_bytes}");
}
