//! A node warns at its start if the log has a torn end or a damaged snapshot.

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::Config;
use quorate_raft_node::Node;
use quorate_test_kit::soon;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::common::{Ledger, alone};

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
    let (index, term) = (kept.index.0, kept.term.0);
    let snapshot = format!("snapshot-{index:020}-{term:020}.snapshot");
    fs::write(directory.path().join(&snapshot), "half").unwrap();
    let snapshot = directory.path().join("damaged-1").join(snapshot);

    // While only one subscriber exists, the first thread that reaches a warning decides whether it
    // is enabled. That can be the thread of another test, which has no subscriber.
    let _second = Dispatch::new(NoSubscriber::new());
    let subscriber = tracing_subscriber::fmt()
        .with_writer(|| Output)
        .with_ansi(false)
        .finish();
    let node = tracing::subscriber::with_default(subscriber, || open(directory.path()));
    soon("a shutdown", node.shutdown()).await.unwrap();
    let output = String::from_utf8(OUTPUT.lock().unwrap().clone()).unwrap();
    let warnings = [(&log, "an unfinished write"), (&snapshot, "is damaged")];
    for (file, what) in warnings {
        let file = file.to_str().unwrap();
        let warned =
            |line: &str| line.contains("WARN") && line.contains(file) && line.contains(what);
        assert!(output.lines().any(warned), "{file}: {output}");
    }
}
