//! State machines that keep their data on disk.
// The state machine of these tests does I/O on files.
#![allow(clippy::disallowed_methods, clippy::disallowed_types)]

mod common;
#[path = "common/lines.rs"]
mod lines;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use common::soon;
use lines::Lines;
use quorate_raft_node::{
    Batch, Bytes, Config, Durable, DurableStateMachine, Index, Memory, Message, Node, NodeId,
    NodeOptions, Position, ReadLevel, Rest, Role, StoreError,
};
use tempfile::TempDir;

struct Cluster {
    directory: TempDir,
    control: Memory<Message>,
    nodes: Vec<Option<Node<Durable<Lines>>>>,
    applied: Vec<Arc<AtomicUsize>>,
}

impl Cluster {
    fn start() -> Self {
        let mut mesh = Memory::mesh((0..4).map(NodeId), 1_024);
        let mut cluster = Self {
            directory: tempfile::tempdir().unwrap(),
            control: mesh.pop().unwrap(),
            nodes: vec![None, None, None],
            applied: (0..3).map(|_| Arc::default()).collect(),
        };
        drop(mesh);
        for at in 0..3 {
            cluster.start_node(at);
        }
        cluster
    }

    fn place(&self, at: usize) -> PathBuf {
        self.directory.path().join(at.to_string())
    }

    fn start_node(&mut self, at: usize) {
        let id = NodeId(at as u64);
        let mut options = NodeOptions::new(Config::new(id, (0..3).map(NodeId)));
        options.raft.election_timeout = Duration::from_millis(400);
        options.raft.heartbeat_interval = Duration::from_millis(50);
        options.snapshot_every = 20;
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
        let transport = self.control.rejoin(id).unwrap();
        let applied = Arc::clone(&self.applied[at]);
        let state = Durable::new(move |place: &Path| Lines::open(place, Arc::clone(&applied)));
        self.nodes[at] = Some(Node::open(&self.place(at), options, transport, state).unwrap());
    }

    async fn stop_node(&mut self, at: usize) {
        let node = self.nodes[at].take().unwrap();
        soon("a shutdown", node.shutdown()).await.unwrap();
    }

    async fn propose(&self, command: &str) -> (Index, usize) {
        let mut retries = 0;
        loop {
            for node in self.nodes.iter().flatten() {
                if node.status().raft.role == Role::Leader
                    && let Ok(applied) = node.propose(Bytes::from(command.to_owned())).await
                {
                    return (applied.position.index, applied.response);
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
            retries += 1;
            assert!(retries < 3_000, "no leader");
        }
    }

    async fn lines(&self, at: usize, index: Index) -> Vec<String> {
        let node = self.nodes[at].as_ref().unwrap();
        soon("an entry to be applied", node.wait_applied(index))
            .await
            .unwrap();
        let read = node.read(ReadLevel::Local, |state: &Lines, _| state.lines.clone());
        read.await.unwrap()
    }

    fn states(&self, at: usize) -> usize {
        fs::read_dir(self.place(at).join("states")).unwrap().count()
    }
}

#[tokio::test]
async fn a_state_on_disk_is_opened_in_place() {
    let mut cluster = Cluster::start();
    let mut last = (Index(0), 0);
    for number in 0..50 {
        last = cluster.propose(&format!("line {number}")).await;
    }
    let before = cluster.lines(1, last.0).await;
    assert_eq!(before.len(), 50);
    cluster.stop_node(1).await;
    let applied = cluster.applied[1].load(Ordering::Relaxed);
    assert_eq!(applied, 50);
    cluster.start_node(1);
    let last = cluster.propose("another").await;
    let after = cluster.lines(1, last.0).await;
    assert_eq!(after[..50], before);
    // Nothing was applied twice. If the leader has already removed the last command from its log, it has sent a copy.
    assert!(cluster.applied[1].load(Ordering::Relaxed) <= 51);
}

#[tokio::test]
async fn a_member_that_is_far_behind_opens_a_copy() {
    let mut cluster = Cluster::start();
    cluster.propose("first").await;
    cluster.stop_node(1).await;
    for number in 0..100 {
        cluster.propose(&format!("line {number}")).await;
    }
    cluster.start_node(1);
    let last = cluster.propose("last").await;
    let lines = cluster.lines(1, last.0).await;
    assert_eq!(lines.len(), last.1);
    assert!(cluster.applied[1].load(Ordering::Relaxed) < 100);
    assert_eq!(cluster.states(1), 1);

    cluster.stop_node(1).await;
    cluster.start_node(1);
    let last = cluster.propose("after a restart").await;
    let again = cluster.lines(1, last.0).await;
    assert_eq!(again[..lines.len()], lines);
    assert_eq!(again.len(), last.1);
}

#[tokio::test]
async fn a_lost_state_is_refused() {
    let mut cluster = Cluster::start();
    for number in 0..50 {
        cluster.propose(&format!("line {number}")).await;
    }
    cluster.stop_node(1).await;
    fs::remove_dir_all(cluster.place(1).join("states")).unwrap();
    let id = NodeId(1);
    let transport = cluster.control.rejoin(id).unwrap();
    let config = Config::new(id, (0..3).map(NodeId));
    let state = Durable::new(|place: &Path| Lines::open(place, Arc::default()));
    let error = Node::open(&cluster.place(1), config, transport, state).unwrap_err();
    let error = error.to_string();
    assert!(error.contains("states"), "{error}");
    assert!(error.contains("replace this member"), "{error}");
}

/// Only counts its syncs.
struct Syncs(usize);

impl DurableStateMachine for Syncs {
    /// The number of syncs before the command.
    type Response = usize;

    fn applied(&self) -> Result<Position, StoreError> {
        Ok(Position::ZERO)
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<usize>, StoreError> {
        Ok(batch.commands().map(|_| self.0).collect())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0 += 1;
        Ok(())
    }

    fn copy(&mut self, _: &Path) -> Result<Rest, StoreError> {
        Ok(Rest::none())
    }
}

#[tokio::test]
async fn a_state_is_synced_after_the_chosen_number_of_bytes() {
    let (directory, id) = (tempfile::tempdir().unwrap(), NodeId(1));
    let transport = Memory::mesh([id], 1).remove(0);
    let state = Durable::new(|_| Ok(Syncs(0))).sync_every_bytes(10);
    let node = Node::open(directory.path(), Config::new(id, [id]), transport, state).unwrap();
    node.leader().await.unwrap();
    for syncs in [0, 0, 0, 1, 1, 1, 2] {
        assert_eq!(node.propose("four".into()).await.unwrap().response, syncs);
    }
    node.shutdown().await.unwrap();
}
