//! State machines that keep their data on disk.

use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use quorate_raft_node::{
    Batch, Config, Durable, DurableStateMachine, Index, Node, NodeId, NodeOptions, Position,
    ReadLevel, Rest, StoreError,
};
use quorate_test_kit::until;

use crate::common::{Cluster, Lines, alone, no_elections};

/// Starts three members. Also returns the number of commands that the follower with the number 1
/// has applied.
async fn start() -> (Cluster<Durable<Lines>>, Arc<AtomicUsize>) {
    let adjust = |options: &mut NodeOptions| {
        no_elections(options);
        options.snapshot_every = 20;
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    };
    let applied: [Arc<AtomicUsize>; 3] = Default::default();
    let of_follower = Arc::clone(&applied[1]);
    let state = move |at: usize| {
        let applied = Arc::clone(&applied[at]);
        Durable::new(move |place: &Path| Lines::open(place, Arc::clone(&applied)))
    };
    let cluster = Cluster::of(3, Box::new(adjust), Box::new(state));
    cluster.elect().await;
    (cluster, of_follower)
}

/// Proposes a line, and returns all lines of the follower after it.
async fn add(cluster: &Cluster<Durable<Lines>>, line: String) -> Vec<String> {
    let last = cluster.propose(line).await;
    let follower = cluster.applied(1, last.position.index).await;
    let read = follower.read(ReadLevel::Local, |state: &Lines, _| state.lines.clone());
    let lines = read.await.unwrap();
    assert_eq!(lines.len(), last.response);
    lines
}

#[tokio::test]
async fn a_state_on_disk_is_opened_in_place() {
    let (mut cluster, applied) = start().await;
    let mut before = Vec::new();
    // The follower applies each line before the next, so it never needs a copy.
    for number in 0..50 {
        before = add(&cluster, format!("line {number}")).await;
    }
    assert_eq!(before.len(), 50);
    cluster.stop_node(1).await;
    assert_eq!(applied.load(Ordering::Relaxed), 50);
    cluster.start_node(1);
    let after = add(&cluster, "another".into()).await;
    assert_eq!(after[..50], before);
    // Nothing was applied twice. If the leader has already removed the last command from its log,
    // it has sent a copy.
    assert!(applied.load(Ordering::Relaxed) <= 51);
}

#[tokio::test]
async fn a_member_that_is_far_behind_opens_a_copy() {
    let (mut cluster, applied) = start().await;
    cluster.propose("first").await;
    cluster.stop_node(1).await;
    for number in 0..100 {
        cluster.propose(format!("line {number}")).await;
    }
    let compacted = cluster.wait_status(0, "a compacted log", |status| {
        status.raft.start.index.0 > 10
    });
    compacted.await;
    cluster.start_node(1);
    let lines = add(&cluster, "last".into()).await;
    assert!(applied.load(Ordering::Relaxed) < 100);
    let states = fs::read_dir(cluster.log_dir(1).join("states")).unwrap();
    assert_eq!(states.count(), 1);

    cluster.stop_node(1).await;
    cluster.start_node(1);
    let again = add(&cluster, "after a restart".into()).await;
    assert_eq!(again[..lines.len()], lines);
}

/// Proposes lines until the leader has removed the first of them from its log. Returns the index of
/// the last.
async fn outrun(cluster: &Cluster<Durable<Lines>>) -> Index {
    let leader = cluster.node(cluster.leader().await);
    let first = cluster.propose("first").await.position.index;
    loop {
        let last = cluster.propose("another").await.position.index;
        if leader.status().raft.start.index > first {
            return last;
        }
    }
}

#[tokio::test]
async fn a_former_leader_removes_its_copy_before_it_receives_one() {
    let (mut cluster, _) = start().await;
    cluster.stop_node(1).await;
    let last = outrun(&cluster).await;
    cluster.tricks.chunks[1].store(0, Ordering::Relaxed);
    cluster.start_node(1);
    let folder = cluster.log_dir(0).join("snapshots");
    let has = |prefix| {
        let mut names = fs::read_dir(&folder).into_iter().flatten().flatten();
        names.any(|name| name.file_name().to_string_lossy().starts_with(prefix))
    };
    until("a copy", || has("copy-")).await;

    // The copy has the last entry that node 0 applies.
    cluster.tricks.loses_entries[0].store(true, Ordering::Relaxed);
    cluster.tricks.chunks[0].store(0, Ordering::Relaxed);
    cluster
        .node(0)
        .transfer_leadership(NodeId(2))
        .await
        .unwrap();
    cluster.cut(0);
    cluster.tricks.chunks[1].store(usize::MAX, Ordering::Relaxed);
    cluster.applied(1, last).await;
    assert!(has("copy-"), "the interrupted transfer could resume");
    outrun(&cluster).await;
    cluster.tricks.loses_entries[0].store(false, Ordering::Relaxed);
    cluster.mend(0);
    until("a transfer", || has("incoming-")).await;
    assert!(!has("copy-"));
}

#[tokio::test]
async fn a_lost_state_is_refused() {
    let (mut cluster, _) = start().await;
    for number in 0..50 {
        cluster.propose(format!("line {number}")).await;
    }
    let saved = cluster.wait_status(1, "a snapshot", |status| status.snapshot > Index(0));
    saved.await;
    cluster.stop_node(1).await;
    fs::remove_dir_all(cluster.log_dir(1).join("states")).unwrap();
    let config = Config::new(NodeId(1), (0..3).map(NodeId));
    let state = Durable::new(|place: &Path| Lines::open(place, Arc::default()));
    let error = Node::open(&cluster.log_dir(1), config, cluster.transport(1), state).unwrap_err();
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
    let directory = tempfile::tempdir().unwrap();
    let id = NodeId(1);
    let transport = alone(id);
    let state = Durable::new(|_| Ok(Syncs(0))).sync_every_bytes(10);
    let node = Node::open(directory.path(), Config::new(id, [id]), transport, state).unwrap();
    node.leader().await.unwrap();
    for syncs in [0, 0, 0, 1, 1, 1, 2] {
        assert_eq!(node.propose("four".into()).await.unwrap().response, syncs);
    }
    node.shutdown().await.unwrap();
}
