//! What snapshots of a large state cost a running cluster.
//!
//! Three members in one process keep a gigabyte in memory. While clients go on, the leader takes a snapshot, and a two new members get all of it.
// A measurement reads the clock and prints.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    missing_docs
)]

use std::io::{self, BufRead, Read};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes};
use imbl::OrdMap;
use quorate_raft_node::{
    Config, Frozen, Index, Memory, Message, Node, NodeId, NodeOptions, RestoreError, StateMachine,
};

const VALUE_BYTES: usize = 1_000;
const CALLERS: u64 = 64;
/// A new member that gets the state as fast as it can.
const FAST: NodeId = NodeId(4);
/// A new member with the default settings.
const PACED: NodeId = NodeId(5);

/// Values by number. A clone shares everything.
#[derive(Default)]
struct Values {
    values: OrdMap<u64, Bytes>,
    /// The longest time in microseconds for which a freeze, or a command after one, stopped the commands.
    longest_pause: Arc<AtomicU64>,
}

impl StateMachine for Values {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        let begin = Instant::now();
        let mut value = command.clone();
        self.values.insert(value.get_u64_le(), value);
        self.note(begin);
    }

    fn snapshot(&self) -> Bytes {
        self.freeze().into_bytes().unwrap_or_default()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.restore_from(&mut &data[..])
    }

    fn freeze(&self) -> Frozen {
        let begin = Instant::now();
        let values = self.values.clone();
        self.note(begin);
        Frozen::new(move |out| {
            values.iter().try_for_each(|(number, value)| {
                out.write_all(&number.to_le_bytes())?;
                out.write_all(value)
            })
        })
    }

    fn restore_from(&mut self, source: &mut dyn Read) -> Result<(), RestoreError> {
        let mut source = io::BufReader::new(source);
        self.values.clear();
        while !source.fill_buf()?.is_empty() {
            let mut value = vec![0; 8 + VALUE_BYTES];
            source.read_exact(&mut value)?;
            let mut value = Bytes::from(value);
            self.values.insert(value.get_u64_le(), value);
        }
        Ok(())
    }
}

impl Values {
    fn note(&self, begin: Instant) {
        let micros = begin.elapsed().as_micros() as u64;
        self.longest_pause.fetch_max(micros, Ordering::Relaxed);
    }
}

struct Cluster {
    directory: tempfile::TempDir,
    control: Memory<Message>,
    longest_pause: Arc<AtomicU64>,
}

impl Cluster {
    fn start(&self, id: NodeId, founders: &[u64], snapshot_every: u64) -> Node<Values> {
        let ids = founders.iter().copied().map(NodeId);
        let mut options = NodeOptions::new(Config::new(id, ids));
        options.raft.election_timeout = Duration::from_secs(3);
        options.snapshot_every = snapshot_every;
        options.snapshot_every_bytes = 0;
        // A new member needs the state, not the log.
        options.keep_entries = 0;
        options.keep_bytes = 1;
        if id == FAST {
            options.snapshot_bytes_per_second = 0;
        }
        let state = Values {
            longest_pause: Arc::clone(&self.longest_pause),
            ..Values::default()
        };
        let transport = self.control.rejoin(id).expect("a free id");
        let place = self.directory.path().join(id.to_string());
        Node::open(&place, options, transport, state).expect("a node")
    }
}

/// Writes values from many callers while `goes_on`, and returns the sorted latencies in microseconds.
async fn write(leader: &Node<Values>, numbers: u64, goes_on: impl Fn(u64) -> bool) -> Vec<u64> {
    let mut latencies = Vec::new();
    let mut number = 0;
    while goes_on(number) {
        let begin = Instant::now();
        let open: Vec<_> = (0..CALLERS)
            .map(|caller| {
                let mut command = ((number + caller) % numbers).to_le_bytes().to_vec();
                command.resize(8 + VALUE_BYTES, 7);
                tokio::spawn(leader.propose(command.into()))
            })
            .collect();
        for proposal in open {
            proposal.await.expect("a task").expect("a leader");
        }
        latencies.push(begin.elapsed().as_micros() as u64);
        number += CALLERS;
    }
    latencies.sort_unstable();
    latencies
}

fn print(what: &str, latencies: &[u64]) {
    let at = |percent: usize| latencies[(latencies.len() * percent / 100).min(latencies.len() - 1)];
    println!(
        "{what}: {} rounds of {CALLERS} commands, p50 {} us, p90 {} us, p99 {} us",
        latencies.len(),
        at(50),
        at(90),
        at(99)
    );
}

/// In MiB.
fn memory() -> u64 {
    quorate_benches::memory_bytes() >> 20
}

fn main() {
    // `cargo test` and `cargo bench` pass other arguments, and expect a quick end from the former.
    let is_bench = std::env::args().any(|argument| argument == "--bench");
    let megabytes = if is_bench { 1_000 } else { 4 };
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(run(megabytes * 1_000_000 / VALUE_BYTES as u64));
}

async fn run(numbers: u64) {
    let base = std::env::var_os("QUORATE_BENCH_DIR").unwrap_or_else(|| std::env::temp_dir().into());
    let cluster = Cluster {
        directory: tempfile::tempdir_in(Path::new(&base)).expect("a directory"),
        control: Memory::mesh((0..6).map(NodeId), 4_096).remove(0),
        longest_pause: Arc::default(),
    };
    // The founders take one snapshot when the state is complete, and the next much later.
    let every = numbers + numbers / 4;
    let nodes = [1, 2, 3].map(|id| cluster.start(NodeId(id), &[1, 2, 3], every));
    let leader = nodes[0].leader().await.expect("a leader");
    let leader = &nodes[leader.0 as usize - 1];
    write(leader, numbers, |written| written < numbers * 15 / 16).await;
    let saved = || leader.status().counters.snapshots_saved;
    let usual = write(leader, numbers, |written| written < numbers / 8).await;
    print("usual", &usual);

    let before = memory();
    cluster.longest_pause.store(0, Ordering::Relaxed);
    let most = AtomicU64::new(0);
    let note_memory = || most.fetch_max(memory(), Ordering::Relaxed);
    let begin = Instant::now();
    let during = write(leader, numbers, |_| {
        note_memory();
        saved() == 0
    })
    .await;
    print("during a snapshot", &during);
    println!(
        "  {:.1} s until it was saved; longest pause of the commands {} us; memory {before} MiB, at most {} MiB",
        begin.elapsed().as_secs_f64(),
        cluster.longest_pause.load(Ordering::Relaxed),
        most.load(Ordering::Relaxed)
    );

    for (new, what) in [
        (PACED, "while a new member gets the state"),
        (FAST, "while a new member gets the state as fast as it can"),
    ] {
        let before = memory();
        most.store(0, Ordering::Relaxed);
        let member = cluster.start(new, &[], every);
        let begin = Instant::now();
        let change = leader.change().learner(new);
        leader
            .change_membership(change)
            .await
            .expect("a new member");
        let restored = || member.status().counters.snapshots_restored;
        let during = write(leader, numbers, |_| {
            note_memory();
            restored() == 0
        })
        .await;
        print(what, &during);
        println!(
            "  {:.1} s until it had all; memory {before} MiB, at most {} MiB, of which its state takes about {} MiB",
            begin.elapsed().as_secs_f64(),
            most.load(Ordering::Relaxed),
            (numbers * (VALUE_BYTES as u64 + 8)) >> 20
        );
        leader
            .change_membership(leader.change().remove(new))
            .await
            .expect("a removal");
        member.shutdown().await.expect("a shutdown");
    }
    for node in &nodes {
        node.shutdown().await.expect("a shutdown");
    }
}
