//! What snapshots of a large state cost a running cluster.
//!
//! Three members keep a gigabyte in memory. While clients go on, each takes a snapshot, and two new
//! members get all of it.
// A measurement reads the clock, prints and starts processes.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    missing_docs
)]

mod member;
mod values;

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::TryRecvError;
use std::time::{Duration, Instant};

use quorate_benches::memory_bytes;
use quorate_raft_node::{Config, Node, NodeId};
use tokio::time::timeout;

use member::{FAST, FOUNDERS, PACED};
use values::{LONGEST_PAUSE, VALUE_BYTES, Values, command, is_writing};

const CALLERS: u64 = 64;

struct Clients {
    leader: Node<Values>,
    /// The number of values in the state.
    values: u64,
    written: u64,
}

impl Clients {
    /// Each caller writes a value. Returns the time until all have their answer.
    async fn round(&mut self) -> Duration {
        let begin = Instant::now();
        let numbers = self.written..self.written + CALLERS;
        let propose = |number| tokio::spawn(self.leader.propose(command(number % self.values)));
        for proposal in numbers.map(propose).collect::<Vec<_>>() {
            proposal.await.expect("a task").expect("a leader");
        }
        self.written += CALLERS;
        begin.elapsed()
    }
}

fn print(what: &str, mut rounds: Vec<Duration>) {
    rounds.sort_unstable();
    let at = |percent: usize| {
        let at = rounds.len().saturating_sub(1) * percent / 100;
        rounds.get(at).copied().unwrap_or_default()
    };
    let [p50, p90, p99, longest] = [50, 90, 99, 100].map(at);
    println!(
        "{what}: {} rounds of {CALLERS} commands, p50 {p50:.1?}, p90 {p90:.1?}, p99 {p99:.1?}, at most {longest:.1?}",
        rounds.len()
    );
}

fn main() {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    if let [first, rest @ ..] = &arguments[..]
        && first == member::JOIN
    {
        return runtime.block_on(member::join(rest));
    }
    // `cargo test` and `cargo bench` pass other arguments, and expect a quick end from the former.
    let is_bench = arguments.iter().any(|argument| argument == "--bench");
    let megabytes = if is_bench { 1_000 } else { 4 };
    let run = run(megabytes * 1_000_000 / VALUE_BYTES as u64);
    let ended = runtime.block_on(async { timeout(Duration::from_secs(600), run).await });
    ended.expect("all snapshots are saved and transferred within ten minutes");
}

async fn run(values: u64) {
    let state_bytes = memory_of_state(values);
    let base = std::env::var_os("QUORATE_BENCH_DIR").unwrap_or_else(|| std::env::temp_dir().into());
    let directory = tempfile::tempdir_in(Path::new(&base)).expect("a directory");
    let (listeners, addresses): (Vec<_>, Vec<_>) =
        FOUNDERS.map(|_| member::listen()).into_iter().unzip();
    let mut nodes = Vec::new();
    for (id, listener) in FOUNDERS.into_iter().zip(listeners) {
        let config = Config::new(id, FOUNDERS);
        // Each founder takes a snapshot some time after the state is complete.
        nodes.push(member::start(config, listener, &addresses, directory.path(), 2 * values).await);
    }
    let leader = nodes[0].leader().await.expect("a leader");
    let mut clients = Clients {
        leader: nodes[leader.0 as usize - 1].clone(),
        values,
        written: 0,
    };
    while clients.written < values {
        clients.round().await;
    }
    take_snapshots(&mut clients, &nodes).await;
    for (id, how) in [(FAST, "no limit"), (PACED, "the default limit")] {
        println!("a new member with {how}:");
        add_member(&mut clients, id, directory.path(), &addresses, state_bytes).await;
    }
    for node in &nodes {
        node.shutdown().await.expect("a shutdown");
    }
}

/// In bytes.
fn memory_of_state(values: u64) -> u64 {
    let before = memory_bytes();
    let mut state = Values::default();
    (0..values).for_each(|number| state.set(&command(number)));
    memory_bytes().saturating_sub(before)
}

async fn take_snapshots(clients: &mut Clients, nodes: &[Node<Values>]) {
    let mut usual = Vec::new();
    let mut during = Vec::new();
    let has_saved = |node: &Node<Values>| node.status().counters.snapshots_saved > 0;
    while !nodes.iter().all(has_saved) {
        let took = clients.round().await;
        if is_writing() {
            during.push(took);
        } else if during.is_empty() {
            usual.push(took);
        }
    }
    print("usual", usual);
    print("while members write a snapshot", during);
    let pause = Duration::from_micros(LONGEST_PAUSE.load(Ordering::Relaxed));
    println!("the longest pause of the commands for a snapshot: {pause:.1?}");
}

async fn add_member(
    clients: &mut Clients,
    id: NodeId,
    directory: &Path,
    founders: &[String],
    state_bytes: u64,
) {
    let before = memory_bytes();
    let begin = Instant::now();
    let (address, its_memory) = member::spawn(id, directory, founders);
    let change = clients.leader.change().learner(id).at(id, address);
    let added = clients.leader.change_membership(change).await;
    added.expect("a new member");
    for (what, state_bytes) in [("travels", 0), ("is loaded", state_bytes)] {
        let mut rounds = Vec::new();
        let mut most = before;
        let its_bytes = loop {
            let took = clients.round().await;
            // Only the cost of the new member counts.
            if !is_writing() {
                rounds.push(took);
            }
            most = most.max(memory_bytes());
            match its_memory.try_recv() {
                Err(TryRecvError::Empty) => {}
                told => break told.expect("the member runs"),
            }
        };
        print(&format!("  while the snapshot {what}"), rounds);
        println!(
            "  done after {:.1?}; {} MiB beyond its state, and {} MiB more on the founders",
            begin.elapsed(),
            its_bytes.saturating_sub(state_bytes) >> 20,
            (most - before) >> 20
        );
    }
    let change = clients.leader.change().remove(id);
    let removed = clients.leader.change_membership(change).await;
    removed.expect("a removal");
}
