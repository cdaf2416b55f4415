//! A node warns of a torn end of its log, a snapshot that is damaged or hangs, and a missing peer.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::Config;
use quorate_raft_node::{Node, NodeOptions};
use quorate_test_kit::{soon, until};
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::common::{Ledger, alone};
use crate::late_snapshot::{Gate, Nothing};

static OUTPUT: Mutex<Vec<u8>> = Mutex::new(Vec::new());

struct Output;

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        OUTPUT.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Collects the log lines of this thread, until the result is dropped.
pub(crate) fn listen() -> impl Sized {
    // While only one subscriber exists, the first thread that reaches a warning decides whether it
    // is enabled. That can be the thread of another test, which has no subscriber.
    let second = Dispatch::new(NoSubscriber::new());
    let subscriber = tracing_subscriber::fmt()
        .with_writer(|| Output)
        .with_ansi(false)
        .finish();
    (second, tracing::subscriber::set_default(subscriber))
}

pub(crate) fn output() -> String {
    String::from_utf8(OUTPUT.lock().unwrap().clone()).unwrap()
}

fn open(directory: &Path) -> Node<Ledger> {
    let id = NodeId(1);
    let transport = alone(id);
    Node::open(
        directory,
        Config::new(id, [id]),
        transport,
        Ledger::default(),
    )
    .unwrap()
}

#[tokio::test]
async fn a_torn_end_and_a_damaged_snapshot_cause_warnings() {
    let directory = tempfile::tempdir().unwrap();
    let node = open(directory.path());
    soon("a leader", node.leader()).await.unwrap();
    let command = Bytes::from("a command");
    let kept = soon("an answer", node.propose(command.clone())).await;
    let kept = kept.unwrap().position;
    soon("an answer", node.propose(command)).await.unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();

    let is_log = |path: &PathBuf| path.extension().is_some_and(|end| end == "log");
    let mut files = fs::read_dir(directory.path()).unwrap();
    let log = files.find_map(|file| Some(file.unwrap().path()).filter(is_log));
    let log = log.unwrap();
    let mut bytes = fs::read(&log).unwrap();
    let end = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    // The beginning of a write that was never synced.
    bytes[end + 1] = b'Q';
    fs::write(&log, bytes).unwrap();
    let index = kept.index.0;
    let term = kept.term.0;
    let snapshot = format!("snapshot-{index:020}-{term:020}.snapshot");
    fs::write(directory.path().join(&snapshot), "half").unwrap();
    let snapshot = directory.path().join("damaged-1").join(snapshot);

    let _listening = listen();
    let node = open(directory.path());
    soon("a shutdown", node.shutdown()).await.unwrap();
    let output = output();
    let warnings = [(&log, "an unfinished write"), (&snapshot, "is damaged")];
    for (file, what) in warnings {
        let file = file.to_str().unwrap();
        let warned =
            |line: &str| line.contains("WARN") && line.contains(file) && line.contains(what);
        assert!(output.lines().any(warned), "{file}: {output}");
    }
}

#[tokio::test]
async fn a_snapshot_that_hangs_causes_a_warning() {
    let _listening = listen();
    let directory = tempfile::tempdir().unwrap();
    let id = NodeId(1);
    let mut options = NodeOptions::new(Config::new(id, [id]));
    options.raft.stall_timeout = Duration::from_millis(10);
    options.snapshot_every = 1;
    let gate = Arc::<Gate>::default();
    gate.is_held.store(true, Ordering::Relaxed);
    let state = Nothing(Arc::clone(&gate));
    let node = Node::open(directory.path(), options, alone(id), state).unwrap();
    soon("a leader", node.leader()).await.unwrap();
    soon("an answer", node.propose("a".into())).await.unwrap();
    until("the warning", || output().contains("still being written")).await;
    gate.is_held.store(false, Ordering::Relaxed);
    soon("a shutdown", node.shutdown()).await.unwrap();
}

#[tokio::test]
async fn a_peer_that_the_transport_keeps_lacking_causes_a_warning() {
    let _listening = listen();
    let directory = tempfile::tempdir().unwrap();
    let id = NodeId(1);
    let mut config = Config::new(id, [id, NodeId(2)]);
    config.election_timeout = Duration::from_millis(100);
    config.heartbeat_interval = Duration::from_millis(20);
    let node = Node::open(directory.path(), config, alone(id), Ledger::default()).unwrap();
    until("the warning", || output().contains("n2 is not a peer")).await;
    soon("a shutdown", node.shutdown()).await.unwrap();
}
