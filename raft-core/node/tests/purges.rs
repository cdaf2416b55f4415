//! How a node lets its log remove old entries.

use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};

use quorate_raft_core::{HardState, Persist, Snapshot};
use quorate_raft_node::{
    Bytes, Config, Entry, Index, Log, LogOptions, LogStore, Node, NodeId, NodeOptions, StoreError,
};
use quorate_test_kit::soon;

use crate::common::{Ledger, alone};

/// A log that tells its purges, and never finishes freeing their space.
struct Watched(Box<dyn LogStore>, Sender<Index>);

impl LogStore for Watched {
    fn hard_state(&mut self) -> Result<HardState, StoreError> {
        self.0.hard_state()
    }

    fn snapshot(&mut self) -> Result<Option<Snapshot>, StoreError> {
        self.0.snapshot()
    }

    fn identity(&mut self) -> Result<Bytes, StoreError> {
        self.0.identity()
    }

    fn entries(&mut self, from: Index, to: Index, bytes: usize) -> Result<Vec<Entry>, StoreError> {
        self.0.entries(from, to, bytes)
    }

    fn write(&mut self, persist: &Persist) -> Result<(), StoreError> {
        self.0.write(persist)
    }

    fn save_snapshot(&mut self, snapshot: &Snapshot) -> Result<(), StoreError> {
        self.0.save_snapshot(snapshot)
    }

    fn save_identity(&mut self, identity: &Bytes) -> Result<(), StoreError> {
        self.0.save_identity(identity)
    }

    fn purge(&mut self, through: Index) -> Result<(), StoreError> {
        self.1.send(through)?;
        self.0.purge(through)
    }

    fn free_space(&mut self) -> Result<bool, StoreError> {
        Ok(true)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }
}

/// A leader that takes a snapshot after at most 48 entries, and its purges.
async fn start(directory: &Path) -> (Node<Ledger>, Receiver<Index>) {
    let id = NodeId(1);
    let mut options = NodeOptions::new(Config::new(id, [id]));
    options.snapshot_every = 48;
    options.keep_entries = 0;
    let (log, _) = Log::open(directory, LogOptions::default()).unwrap();
    let (tell, purges) = channel();
    let log = Watched(Box::new(log), tell);
    let transport = alone(id);
    let node =
        Node::open_with_store(directory, options, log, transport, Ledger::default()).unwrap();
    soon("a leader", node.leader()).await.unwrap();
    (node, purges)
}

#[tokio::test]
async fn neither_snapshots_nor_a_shutdown_wait_until_all_space_is_freed() {
    let directory = tempfile::tempdir().unwrap();
    let (node, _purges) = start(directory.path()).await;
    for _ in 0..200 {
        node.propose("x".into()).await.unwrap();
    }
    let mut status = node.subscribe();
    let saved = status.wait_for(|status| status.snapshot > Index(150));
    soon("later snapshots", saved).await.unwrap();
    soon("the shutdown", node.shutdown()).await.unwrap();
}

#[tokio::test]
async fn old_entries_are_removed_in_steps_and_a_shutdown_waits_for_the_last() {
    let directory = tempfile::tempdir().unwrap();
    let (node, purges) = start(directory.path()).await;
    let mebibyte = Bytes::from(vec![7; 1 << 20]);
    for _ in 0..48 {
        node.propose(mebibyte.clone()).await.unwrap();
    }
    let mut status = node.subscribe();
    let saved = status.wait_for(|status| status.snapshot > Index(0));
    let snapshot = soon("a snapshot", saved).await.unwrap().snapshot;
    node.shutdown().await.unwrap();

    let mut removed = Index(0);
    for through in purges {
        assert!(through.0 - removed.0 <= 12, "from {removed} to {through}");
        removed = through;
    }
    assert_eq!(removed, snapshot);
}
