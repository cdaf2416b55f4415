//! Damaged and deleted files, and disks and state machines that hang.

use std::fs;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use quorate_raft_core::{HardState, Persist, Snapshot};
use quorate_raft_node::{
    Bytes, Durable, Entry, Index, Log, LogStore, Membership, Node, NodeId, NodeOptions, ReadLevel,
    Role, Stall, StoreError,
};
use quorate_test_kit::{eventually, soon, until};

use crate::common::{Cluster, Ledger, Lines, no_elections};

/// Member 1 has applied three lines, and its log has lost two. Also counts what it applies.
async fn with_state_ahead(stopped: &[usize]) -> (Cluster<Durable<Lines>>, Arc<AtomicUsize>) {
    let applied: [Arc<AtomicUsize>; 3] = Default::default();
    let count = Arc::clone(&applied[1]);
    let state = move |at: usize| {
        let applied = Arc::clone(&applied[at]);
        Durable::new(move |place: &Path| Lines::open(place, Arc::clone(&applied)))
            .sync_every_bytes(0)
    };
    let mut cluster = Cluster::of(3, Box::new(|_| {}), Box::new(state.clone()));
    for line in ["first line", "second line", "third line"] {
        let index = cluster.propose(line).await.position.index;
        cluster.applied(1, index).await;
    }
    for &at in [1].iter().chain(stopped) {
        cluster.stop_node(at).await;
    }
    let directory = cluster.log_dir(1);
    let segment = directory.join(format!("segment-{:020}.log", 1));
    let mut bytes = fs::read(&segment).unwrap();
    let at = bytes.windows(6).rposition(|it| it == b"second").unwrap();
    bytes[at] ^= 1;
    fs::write(segment, bytes).unwrap();

    let node = Node::open(
        &directory,
        cluster.options(1),
        cluster.transport(1),
        state(1),
    )
    .unwrap();
    assert!(node.status().raft.lost.is_some());
    cluster.nodes[1] = Some(node);
    (cluster, count)
}

#[tokio::test]
async fn a_state_on_disk_refuses_a_recovery_that_drops_its_entries_and_ends_if_forced() {
    let (cluster, _) = with_state_ahead(&[0, 2]).await;
    let refused = soon("a recovery", cluster.node(1).recover(&[0, 2].map(NodeId))).await;
    assert!(refused.unwrap_err().to_string().contains("stale backup"));
    let alone = Membership::of_voters([NodeId(1)]).unwrap();
    let _ = soon("the change", cluster.node(1).force_membership(alone)).await;
    let fault = soon("the end", cluster.node(1).failed()).await.unwrap();
    assert!(fault.to_string().contains("has dropped"), "{fault}");
}

#[tokio::test]
async fn a_state_on_disk_that_is_ahead_of_its_repaired_log_applies_nothing_twice() {
    let (cluster, count) = with_state_ahead(&[]).await;
    cluster
        .wait_status(1, "healing", |it| it.raft.lost.is_none())
        .await;
    let last = cluster.propose("fourth line").await;
    cluster.applied(1, last.position.index).await;
    assert_eq!(count.load(Ordering::Relaxed), last.response);
}

#[tokio::test]
async fn a_node_whose_directory_is_deleted_ends() {
    let cluster = Cluster::calm(1, no_elections).await;
    cluster.propose("a").await;
    let aside = cluster.log_dir(1);
    fs::rename(cluster.log_dir(0), &aside).unwrap();
    let fault = soon("the end", cluster.node(0).failed()).await.unwrap();
    assert!(
        fault
            .to_string()
            .contains(cluster.log_dir(0).to_str().unwrap()),
        "{fault}"
    );
}

#[tokio::test]
#[allow(clippy::await_holding_lock, reason = "it holds up the state machines")]
async fn a_leader_whose_state_machine_hangs_hands_over_once_another_one_works() {
    let cluster = Cluster::calm(3, |options: &mut NodeOptions| {
        no_elections(options);
        options.raft.stall_timeout = Duration::from_millis(400);
    });
    let cluster = cluster.await;
    let brakes: [Arc<RwLock<()>>; 3] = Default::default();
    let mut held = Vec::from_iter(brakes.iter().map(|brake| brake.write().unwrap()));
    for (at, brake) in brakes.iter().cloned().enumerate() {
        let (has_begun, begun) = tokio::sync::oneshot::channel();
        tokio::spawn(cluster.node(at).read(ReadLevel::Local, move |_, _| {
            has_begun.send(()).unwrap();
            drop(brake.read());
        }));
        soon("the read", begun).await.unwrap();
    }
    tokio::spawn(cluster.node(0).propose("a".into()));
    for at in 0..3 {
        cluster
            .wait_status(at, "a stall", |it| it.stall == Some(Stall::StateMachine))
            .await;
    }
    held.pop();
    cluster
        .wait_status(2, "the hand-over", |it| it.raft.role == Role::Leader)
        .await;
    held.clear();
    cluster
        .wait_status(0, "the end of the stall", |it| it.stall.is_none())
        .await;
}

/// A log that reads no entries while a test holds the lock.
struct HangingReads(Box<dyn LogStore>, Arc<RwLock<()>>);

impl LogStore for HangingReads {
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
        drop(self.1.read());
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
        self.0.purge(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }
}

#[tokio::test]
#[allow(clippy::await_holding_lock, reason = "it holds up the disk")]
async fn a_leader_that_cannot_read_its_backlog_steps_down_and_releases_its_callers() {
    let mut cluster = Cluster::start_with(3, |options| {
        options.raft.stall_timeout = Duration::from_millis(200);
        options.raft.window_bytes = 1;
    });
    let brakes: [Arc<RwLock<()>>; 3] = Default::default();
    for (at, brake) in brakes.iter().cloned().enumerate() {
        cluster.stop_node(at).await;
        let directory = cluster.log_dir(at);
        let (log, _) = Log::open(&directory, cluster.log_options.clone()).unwrap();
        let node = Node::open_with_store(
            &directory,
            cluster.options(at),
            HangingReads(Box::new(log), brake),
            cluster.transport(at),
            Ledger::default(),
        );
        cluster.nodes[at] = Some(node.unwrap());
    }
    let first = cluster.propose("first").await.position.index;
    for at in 0..3 {
        cluster.applied(at, first).await;
    }

    let bad = cluster.leader().await;
    let lose_entries = |loses| {
        let followers = cluster.tricks.loses_entries.iter();
        followers.for_each(|it| it.store(loses, Ordering::Relaxed));
    };
    lose_entries(true);
    let held = brakes[bad].write().unwrap();
    let caller = tokio::spawn(cluster.node(bad).propose("backlog".into()));
    let is_synced = || cluster.node(bad).status().raft.durable > first;
    until("a backlog", || is_synced() || caller.is_finished()).await;
    lose_entries(false);

    let other = cluster.node((bad + 1) % 3);
    let write = async || {
        let leader = other.status().raft.leader;
        leader.filter(|leader| *leader != cluster.node(bad).id())?;
        other.propose_anywhere("next".into()).await.ok()
    };
    let next = eventually("a write under another leader", write).await;
    assert!(soon("an answer", caller).await.unwrap().is_err());
    drop(held);
    let ledger = cluster.ledger(bad, next.position.index).await;
    assert_eq!(ledger.last().unwrap(), "next");
}
