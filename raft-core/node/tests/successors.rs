//! Who takes over from a leader. Member 0 leads, and member 1 would win a tie.
#![allow(clippy::await_holding_lock, reason = "the locks hold up workers")]

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use quorate_raft_node::health::Condition;
use quorate_raft_node::{
    Batch, Durable, DurableStateMachine, Index, NodeId, NodeOptions, NodeStatus, Position,
    Replicated, Rest, Role, Stall, StoreError, TransferFailed,
};
use quorate_test_kit::{eventually, soon, until};

use crate::common::{Cluster, Ledger, Lines, no_elections};

const AVOIDED: NodeId = NodeId(1);

/// Lets both followers catch up, so that the length of a log does not decide the successor.
async fn level<S: Replicated>(cluster: &Cluster<S>) {
    cluster.propose("level").await;
    let is_level = |it: &NodeStatus| {
        let has_all = |id| {
            it.raft
                .peers
                .iter()
                .any(|peer| peer.id == id && peer.matched == it.raft.last.index)
        };
        cluster
            .running()
            .skip(1)
            .all(|(_, node)| has_all(node.id()))
    };
    cluster.wait_status(0, "equal logs", is_level).await;
}

/// Waits until member 2 leads, and checks that member 1 has not led in between.
async fn assert_avoided<S: Replicated>(cluster: &Cluster<S>) {
    cluster
        .wait_status(2, "the hand-over", |it| it.raft.role == Role::Leader)
        .await;
    let avoided = cluster.node(1).fresh_status().await.unwrap();
    assert_eq!(avoided.counters.elections_won, 0);
}

async fn remove_leader(cluster: &Cluster) {
    let leader = cluster.node(0);
    eventually("the removal", async || {
        let change = leader.change().remove(leader.id());
        leader.change_membership(change).await.ok()
    })
    .await;
}

async fn with_delayed_member() -> Cluster {
    let cluster = Cluster::calm(3, |options| {
        if options.raft.id == AVOIDED {
            options.raft.election_delay = Duration::from_secs(1);
        }
    });
    let cluster = cluster.await;
    cluster
        .wait_status(0, "a report", |it| !it.state_versions.is_empty())
        .await;
    level(&cluster).await;
    cluster
}

async fn mark(cluster: &Cluster) {
    level(cluster).await;
    let marked = cluster.node(1).mark_diverged(Some(Index(1)));
    soon("the mark", marked).await.unwrap();
    let knows = |it: &NodeStatus| it.conditions(AVOIDED).contains(Condition::Diverged);
    cluster.wait_status(0, "a report", knows).await;
}

#[tokio::test]
async fn a_stop_avoids_a_member_with_an_election_delay() {
    let mut cluster = with_delayed_member().await;
    cluster.stop_node(0).await;
    assert_avoided(&cluster).await;
}

#[tokio::test]
async fn a_removal_avoids_a_member_with_an_election_delay() {
    let cluster = with_delayed_member().await;
    remove_leader(&cluster).await;
    assert_avoided(&cluster).await;
}

#[tokio::test]
async fn a_member_with_an_election_delay_takes_over_only_if_it_is_named() {
    let cluster = with_delayed_member().await;
    soon("a hand-over", cluster.node(0).hand_over())
        .await
        .unwrap();
    assert_avoided(&cluster).await;
    let transfer = async || cluster.node(2).transfer_leadership(AVOIDED).await.ok();
    assert_eq!(eventually("a transfer", transfer).await, AVOIDED);
}

#[tokio::test]
async fn a_removal_avoids_a_marked_member() {
    let cluster = Cluster::calm(3, |_| {}).await;
    mark(&cluster).await;
    remove_leader(&cluster).await;
    assert_avoided(&cluster).await;
}

#[tokio::test]
async fn a_leader_whose_disk_hangs_avoids_a_marked_member() {
    let mut cluster = Cluster::start_with(3, no_elections);
    let brakes = cluster.restart_with_brakes(0, Ledger::default()).await;
    cluster.elect().await;
    mark(&cluster).await;
    let _held = brakes.hold_syncs();
    tokio::spawn(cluster.node(0).propose("hangs".into()));
    assert_avoided(&cluster).await;
}

#[tokio::test]
async fn a_transfer_to_a_marked_member_is_refused_until_the_mark_is_cleared() {
    let cluster = Cluster::calm(3, |_| {}).await;
    mark(&cluster).await;
    let transfer = || soon("a transfer", cluster.node(0).transfer_leadership(AVOIDED));
    let refused = transfer().await.unwrap_err();
    assert!(matches!(refused, TransferFailed::Unfit { to: AVOIDED, .. }));
    assert!(refused.to_string().contains("different data"), "{refused}");

    soon("the clearing", cluster.node(1).mark_diverged(None))
        .await
        .unwrap();
    cluster
        .wait_status(0, "a report", |it| it.diverged.is_empty())
        .await;
    assert_eq!(transfer().await.unwrap(), AVOIDED);
}

#[derive(Default)]
struct Copies {
    begun: AtomicUsize,
    /// The first copy waits while a test holds this lock.
    brake: RwLock<()>,
}

struct SlowCopy(Lines, Arc<Copies>);

impl DurableStateMachine for SlowCopy {
    type Response = usize;

    fn applied(&self) -> Result<Position, StoreError> {
        self.0.applied()
    }

    fn apply(&mut self, batch: Batch<'_>) -> Result<Vec<usize>, StoreError> {
        self.0.apply(batch)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.sync()
    }

    fn copy(&mut self, directory: &Path) -> Result<Rest, StoreError> {
        if self.1.begun.fetch_add(1, Ordering::Relaxed) == 0 {
            drop(self.1.brake.read());
        }
        self.0.copy(directory)
    }
}

/// The leader has begun a copy for member 1, and a command waits behind it. Also returns an entry
/// that the copy contains.
async fn copying(copies: &Arc<Copies>, stall_millis: u64) -> (Cluster<Durable<SlowCopy>>, Index) {
    let adjust = move |options: &mut NodeOptions| {
        no_elections(options);
        options.raft.stall_timeout = Duration::from_millis(stall_millis);
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    };
    let shared = Arc::clone(copies);
    let state = move |_| {
        let copies = Arc::clone(&shared);
        Durable::new(move |place: &Path| {
            Ok(SlowCopy(
                Lines::open(place, Arc::default())?,
                Arc::clone(&copies),
            ))
        })
    };
    // One slow sync would move the leadership for good, so the files are in memory if possible.
    let directory = tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir());
    let directory = directory.unwrap();
    let mut cluster = Cluster::in_directory(directory, 3, Box::new(adjust), Box::new(state));
    cluster.elect().await;
    level(&cluster).await;
    cluster.stop_node(1).await;
    let missed = cluster.propose("missed").await.position.index;
    cluster.node(0).request_snapshot();
    cluster
        .wait_status(0, "a compaction", |it| it.raft.start.index == missed)
        .await;
    cluster.start_node(1);
    until("a copy", || copies.begun.load(Ordering::Relaxed) > 0).await;
    tokio::spawn(cluster.node(0).propose("waits".into()));
    (cluster, missed)
}

#[tokio::test]
async fn a_follower_gets_a_slow_copy_without_a_change_of_the_leader() {
    let copies = Arc::<Copies>::default();
    #[allow(clippy::readonly_write_lock, reason = "it must block the readers")]
    let held = copies.brake.write().unwrap();
    let (cluster, missed) = copying(&copies, 400).await;
    let stalls = |it: &NodeStatus| it.stall == Some(Stall::StateMachine);
    let stalled = cluster.wait_status(0, "a stall", stalls).await;
    // A hand-over needs fewer messages.
    let enough = stalled.counters.messages_received + 20;
    cluster
        .wait_status(0, "heartbeats", |it| it.counters.messages_received > enough)
        .await;
    drop(held);
    let follower = cluster.applied(1, missed.next()).await;
    assert_eq!(follower.status().raft.term, stalled.raft.term);
    assert_eq!(follower.status().raft.leader, Some(NodeId(0)));
    assert_eq!(copies.begun.load(Ordering::Relaxed), 1);
}

#[tokio::test]
async fn a_leader_whose_copy_hangs_hands_over() {
    let copies = Arc::<Copies>::default();
    let _held = copies.brake.write().unwrap();
    let (cluster, missed) = copying(&copies, 150).await;
    assert_avoided(&cluster).await;
    cluster.applied(1, missed.next()).await;
}
