//! Snapshots that are too large for the log travel as files.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_core::{Config, MembershipChange};
use quorate_raft_node::{Index, Node, NodeOptions, NodeStatus, RestoreError, StateMachine};
use quorate_test_kit::{eventually, soon, until};

use crate::common::{AnyState, Cluster, LATE_OFFERS, alone};

const CHUNK_BYTES: usize = 4 << 10;
const COMMAND_BYTES: usize = 100_000;
const COMMANDS: usize = 40;
/// The number of chunks that the state needs.
const CHUNKS: usize = COMMANDS * COMMAND_BYTES / CHUNK_BYTES;
/// Chunks that can arrive before any of them is durable.
const WINDOW: usize = 32;

fn options(options: &mut NodeOptions) {
    options.snapshot_every = 20;
    options.keep_entries = 0;
    options.keep_bytes = 1;
    options.raft.snapshot_chunk_bytes = CHUNK_BYTES;
    options.raft.election_timeout = Duration::from_secs(2);
}

/// Starts a cluster whose leader has a large snapshot that another member lacks. Returns both. The
/// other one is stopped.
async fn with_one_behind() -> (Cluster, usize, usize) {
    let mut cluster = Cluster::start_with(3, options);
    cluster.propose("before").await;
    let leader = cluster.leader().await;
    let away = (leader + 1) % 3;
    cluster.stop_node(away).await;
    let mut large = Index(0);
    for _ in 0..COMMANDS {
        large = cluster.propose(vec![7; COMMAND_BYTES]).await.position.index;
    }
    let has_all =
        |status: &NodeStatus| status.snapshot >= large && status.raft.start.index >= large;
    while !cluster.running().all(|(_, node)| has_all(&node.status())) {
        cluster.propose("more").await;
    }
    (cluster, leader, away)
}

async fn catches_up(cluster: &Cluster, away: usize) {
    let last = cluster.propose("last").await;
    let ledger = cluster.ledger(away, last.position.index).await;
    assert_eq!(ledger.len(), last.response);
    let status = cluster.node(away).fresh_status().await.unwrap();
    assert!(status.counters.snapshots_restored > 0);
}

fn files(cluster: &Cluster, at: usize) -> Vec<PathBuf> {
    let folder = cluster.log_dir(at).join("snapshots");
    let entries = fs::read_dir(folder).into_iter().flatten();
    entries.map(|entry| entry.unwrap().path()).collect()
}

/// The member accepts the first late offer. The other two wait, and it keeps only one of them.
#[tokio::test]
async fn an_offer_that_another_one_replaces_is_answered() {
    let (mut cluster, _, away) = with_one_behind().await;
    cluster.tricks.has_late_offers[away].store(true, Ordering::Relaxed);
    cluster.start_node(away);
    let refused = || cluster.tricks.first_refused[away].get();
    until("a refusal", || refused().is_some()).await;
    assert!(refused() > Some(&LATE_OFFERS[0]), "{:?}", refused());
    catches_up(&cluster, away).await;
}

#[tokio::test]
async fn the_leader_explains_how_much_of_a_snapshot_has_arrived() {
    let (mut cluster, leader, away) = with_one_behind().await;
    cluster.tricks.chunks[away].store(CHUNKS / 2, Ordering::Relaxed);
    cluster.start_node(away);
    let is_half = |(_, state): &(_, _)| {
        matches!(state, quorate_raft_core::PeerState::TakesSnapshot { arrived, total }
            if (total / 4..*total).contains(arrived))
    };
    quorate_test_kit::eventually("the bytes in the explanation", async || {
        let explanation = cluster.node(leader).explain().await.unwrap();
        explanation.peers.iter().any(is_half).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_member_continues_to_receive_after_a_restart() {
    let (mut cluster, _, away) = with_one_behind().await;
    let first = CHUNKS * 3 / 4;
    cluster.tricks.chunks[away].store(first, Ordering::Relaxed);
    cluster.start_node(away);
    until("the first chunks", || {
        cluster.tricks.chunks[away].load(Ordering::Relaxed) == 0
    })
    .await;
    cluster.stop_node(away).await;
    let many = 1_000_000;
    cluster.tricks.chunks[away].store(many, Ordering::Relaxed);
    cluster.start_node(away);
    catches_up(&cluster, away).await;
    let rest = many - cluster.tricks.chunks[away].load(Ordering::Relaxed);
    // It may have lost what was in flight, and what was not durable yet.
    assert!(rest <= CHUNKS - first + 3 * WINDOW, "{rest} chunks");

    // It starts from the received files.
    cluster.stop_node(away).await;
    cluster.start_node(away);
    let last = cluster.propose("restarted").await;
    let ledger = cluster.ledger(away, last.position.index).await;
    assert_eq!(ledger.len(), last.response);
}

#[tokio::test]
async fn a_member_catches_up_although_its_answer_to_the_snapshot_was_lost() {
    let (mut cluster, leader, away) = with_one_behind().await;
    cluster.tricks.acknowledged.store(0, Ordering::Relaxed);
    cluster.start_node(away);
    let has_restored = |status: &NodeStatus| status.counters.snapshots_restored > 0;
    cluster
        .wait_status(away, "the snapshot", has_restored)
        .await;
    cluster
        .tricks
        .acknowledged
        .store(u64::MAX, Ordering::Relaxed);
    // Without a command, because that could lead to a newer snapshot.
    let id = cluster.node(away).id();
    let has_all = |status: &NodeStatus| {
        let mut peers = status.raft.peers.iter();
        peers.any(|peer| peer.id == id && peer.matched == status.raft.last.index)
    };
    cluster.wait_status(leader, "all entries", has_all).await;
}

#[tokio::test]
async fn damaged_files_are_replaced_when_a_follower_needs_them() {
    let (mut cluster, _, away) = with_one_behind().await;
    // After this restart, only damage causes a snapshot.
    cluster.adjust = Box::new(|it| {
        options(it);
        it.snapshot_every = 0;
    });
    for at in (0..3).filter(|at| *at != away) {
        cluster.stop_node(at).await;
        cluster.start_node(at);
        for folder in files(&cluster, at) {
            let file = File::options().write(true).open(folder.join("state"));
            file.unwrap().write_all_at(b"damaged", 1_000).unwrap();
        }
    }
    cluster.start_node(away);
    // A new snapshot needs a new entry.
    soon("a restored snapshot", async {
        while cluster.node(away).status().counters.snapshots_restored == 0 {
            cluster.propose("more").await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    })
    .await;
    catches_up(&cluster, away).await;
    until("the kept files", || {
        let mut all = (0..3).flat_map(|at| files(&cluster, at));
        all.any(|it| it.to_str().unwrap().contains("damaged-"))
    })
    .await;
}

#[tokio::test]
async fn only_the_files_of_the_newest_snapshot_and_a_spare_stay() {
    let (mut cluster, leader, away) = with_one_behind().await;
    cluster.start_node(away);
    catches_up(&cluster, away).await;
    for _ in 0..25 {
        cluster.propose("more").await;
    }
    for at in [leader, away] {
        until("the removal of old files", || {
            let spare = format!("unfinished-{0:020}-{0:020}", 0);
            let mut files = files(&cluster, at);
            files.retain(|path| !path.ends_with(&spare));
            files.len() == 1
        })
        .await;
    }
}

/// A state of 80 MB, whatever the commands are.
struct Large(Bytes);

impl StateMachine for Large {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {}

    fn snapshot(&self) -> Bytes {
        self.0.clone()
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        Ok(())
    }
}

#[tokio::test]
async fn a_large_state_is_saved_again_only_when_the_log_has_grown_by_a_quarter_of_it() {
    let id = NodeId(1);
    let mut options = NodeOptions::new(Config::new(id, [id]));
    options.snapshot_every = 10;
    options.snapshot_every_bytes = 0;
    let dir = tempfile::tempdir().unwrap();
    let transport = alone(id);
    let state = AnyState::new(Large(vec![7; 80_000_000].into()));
    let node = Node::open(dir.path(), options, transport, state).unwrap();
    soon("a leader", node.leader()).await.unwrap();

    let write = async |commands: u64, bytes: usize| {
        for _ in 0..commands {
            node.propose(vec![7; bytes].into()).await.unwrap();
        }
    };
    let saved = async |count: u64| {
        let mut status = node.subscribe();
        let saved = status.wait_for(|status| status.counters.snapshots_saved >= count);
        soon("a snapshot", saved).await.unwrap().snapshot
    };
    write(10, 1).await;
    let first = saved(1).await;
    // Many entries and few bytes, then the other way round.
    write(100, 1_000).await;
    write(20, 1_000_000).await;
    assert!(saved(2).await.0 > first.0 + 100);
    node.shutdown().await.unwrap();
}

/// A former leader may not know that the id belongs to a witness by now.
#[tokio::test]
async fn a_member_begins_no_transfer_from_a_former_leader() {
    let (mut cluster, former, away) = with_one_behind().await;
    cluster.tricks.chunks[away].store(1, Ordering::Relaxed);
    cluster.start_node(away);
    let has_begun = || cluster.tricks.chunks[away].load(Ordering::Relaxed) == 0;
    until("the first chunk", has_begun).await;
    cluster.stop_node(away).await;
    let next = 3 - former - away;
    soon("a new leader", async {
        while cluster.leader().await != next {
            let _ = cluster.node(former).hand_over().await;
        }
    })
    .await;
    // The former leader keeps offering its snapshot, and no other offer can arrive.
    cluster.cut(next);
    let many = 1_000_000;
    cluster.tricks.chunks[away].store(many, Ordering::Relaxed);
    cluster.tricks.loses_votes[former].store(true, Ordering::Relaxed);
    cluster.start_node(away);
    let has_refused = || cluster.tricks.first_refused[away].get().is_some();
    until("a refusal", has_refused).await;
    assert_eq!(cluster.tricks.chunks[away].load(Ordering::Relaxed), many);
    cluster.mend(next);
    catches_up(&cluster, away).await;
}

#[tokio::test]
async fn a_witness_gets_no_snapshot_that_was_meant_for_an_earlier_member() {
    let (mut cluster, leader, away) = with_one_behind().await;
    cluster.tricks.chunks[away].store(1, Ordering::Relaxed);
    cluster.start_node(away);
    let has_begun = || cluster.tricks.chunks[away].load(Ordering::Relaxed) == 0;
    until("the first chunk", has_begun).await;
    let id = cluster.node(away).id();
    let leader = cluster.node(leader).clone();
    cluster.stop_node(away).await;
    fs::remove_dir_all(cluster.log_dir(away)).unwrap();
    for step in [MembershipChange::remove, MembershipChange::witness] {
        let change = async || {
            leader
                .change_membership(step(leader.change(), id))
                .await
                .ok()
        };
        eventually("the change", change).await;
    }
    let many = 1_000_000;
    cluster.tricks.chunks[away].store(many, Ordering::Relaxed);
    let mut options = cluster.options(away);
    let transport = cluster.transport(away);
    options.raft.founders = quorate_raft_core::Membership::default();
    let state = crate::common::Ledger::default();
    cluster.nodes[away] =
        Some(Node::open(&cluster.log_dir(away), options, transport, state).unwrap());
    let last = cluster.propose("last").await.position.index;
    until("the witness", || {
        cluster.node(away).status().raft.commit >= last
    })
    .await;
    // Its own snapshot has one chunk, and others may have been on their way.
    let arrived = many - cluster.tricks.chunks[away].load(Ordering::Relaxed);
    assert!(arrived <= 1 + WINDOW, "{arrived} chunks");
}
