//! Damaged and deleted files, and disks and state machines that hang.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, RwLock};
use std::time::Duration;

use quorate_raft_node::env::System;
use quorate_raft_node::{
    Config, DiskState, Durable, Index, Log, LogOptions, Membership, Node, NodeId, NodeOptions,
    NodeStatus, ReadLevel, Role, Stall, StartError, discard_prepared, is_prepared, prepare_log,
};
use quorate_test_kit::{eventually, soon, until};

use crate::common::{Cluster, Ledger, Lines, alone, no_elections};

/// Member 1 has applied three lines, and its log has lost two. Also counts what it applies.
///
/// With `is_alone` the others are stopped, and member 2 has only the first line.
async fn with_state_ahead(is_alone: bool) -> (Cluster<Durable<Lines>>, Arc<AtomicUsize>) {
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
        if is_alone && line == "first line" {
            cluster.applied(2, index).await;
            cluster.stop_node(2).await;
        }
    }
    cluster.stop_node(1).await;
    if is_alone {
        cluster.stop_node(0).await;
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

/// Forces a membership in the log of a stopped member. Unlike a recovery, that can drop the
/// commands of a state on disk.
fn force_membership(cluster: &OnDisk, at: usize, members: Membership) {
    let (log, _) = Log::open(&cluster.log_dir(at), LogOptions::default()).unwrap();
    crate::common::force_membership(log, members);
}

#[tokio::test]
async fn a_state_on_disk_refuses_a_recovery_that_drops_its_entries_and_ends_if_forced() {
    let (mut cluster, _) = with_state_ahead(true).await;
    let refused = soon("a recovery", cluster.node(1).recover(&[0, 2].map(NodeId))).await;
    assert!(refused.unwrap_err().to_string().contains("stale backup"));
    let alone = Membership::of_voters([NodeId(2)]).unwrap();
    force_membership(&cluster, 2, alone.with_learners([NodeId(1)]).unwrap());
    cluster.start_node(2);
    let fault = soon("the end", cluster.node(1).failed()).await.unwrap();
    assert!(fault.to_string().contains("has dropped"), "{fault}");
}

#[tokio::test]
async fn a_state_on_disk_that_is_ahead_of_its_repaired_log_applies_nothing_twice() {
    let (cluster, count) = with_state_ahead(false).await;
    cluster
        .wait_status(1, "healing", |it| it.raft.lost.is_none())
        .await;
    let last = cluster.propose("fourth line").await;
    cluster.applied(1, last.position.index).await;
    assert_eq!(count.load(Ordering::Relaxed), last.response);
}

type OnDisk = Cluster<Durable<Lines>>;

fn lines_on_disk() -> Durable<Lines> {
    Durable::new(|place: &Path| Lines::open(place, Arc::default()))
}

/// Three members that take a snapshot only on request, and then keep no entries.
async fn without_old_entries() -> OnDisk {
    let adjust = |options: &mut NodeOptions| {
        if options.raft.id == NodeId(0) {
            no_elections(options);
        } else {
            // These members vote soon after a restart, and stand only when they are asked to.
            options.raft.election_delay = Duration::from_secs(3_600);
        }
        options.keep_entries = 0;
        options.keep_bytes_for_followers = 0;
    };
    let cluster = Cluster::of(3, Box::new(adjust), Box::new(|_| lines_on_disk()));
    cluster.elect().await;
    for at in 0..3 {
        let is_admitted =
            |it: &NodeStatus| matches!(it.disk, Some((_, DiskState::Admitted { .. })));
        cluster.wait_status(at, "an admission", is_admitted).await;
    }
    write_everywhere(&cluster, "one").await;
    cluster
}

async fn write_everywhere(cluster: &OnDisk, line: &'static str) -> Index {
    let index = cluster.propose(line).await.position.index;
    for (at, _) in cluster.running() {
        cluster.applied(at, index).await;
    }
    index
}

/// Writes a line, and removes all entries from the log of the `leader`.
async fn write_and_compact(cluster: &OnDisk, leader: usize, line: &'static str) -> Index {
    let index = write_everywhere(cluster, line).await;
    cluster.node(leader).request_snapshot();
    cluster
        .wait_status(leader, "a compaction", |it| it.raft.start.index >= index)
        .await;
    index
}

/// The member `late` has received the lines up to "two" in a snapshot. All have applied "three".
async fn with_received_snapshot(late: usize) -> OnDisk {
    let mut cluster = without_old_entries().await;
    cluster.stop_node(late).await;
    let index = write_and_compact(&cluster, 0, "two").await;
    cluster.start_node(late);
    cluster.applied(late, index).await;
    write_everywhere(&cluster, "three").await;
    cluster
}

fn paths_in(directory: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).unwrap().map(Result::unwrap);
    let found = entries.filter(|it| it.file_name().to_string_lossy().starts_with(prefix));
    found.map(|it| it.path()).collect()
}

fn overwrite(directory: &Path, prefix: &str) {
    let files = paths_in(directory, prefix);
    assert!(!files.is_empty(), "no file begins with {prefix}");
    for file in files {
        fs::write(file, "rot").unwrap();
    }
}

/// Starts the stopped member 1 after its files with this prefix were damaged.
fn repair(cluster: &mut OnDisk, prefix: &str) {
    let directory = cluster.log_dir(1);
    overwrite(&directory, prefix);
    let options = cluster.options(1);
    let node = Node::open(&directory, options, cluster.transport(1), lines_on_disk());
    cluster.nodes[1] = Some(node.unwrap());
}

/// A repaired member starts in a higher term, which ends the term of the leader.
async fn elect_again(cluster: &OnDisk) {
    cluster
        .wait_status(0, "a new term", |it| it.raft.role != Role::Leader)
        .await;
    // A restarted member withholds its vote at first.
    eventually("a leader", async || {
        let role = cluster.node(0).fresh_status().await.unwrap().raft.role;
        if matches!(role, Role::Follower | Role::PreCandidate) {
            let _ = cluster.node(0).campaign().await;
        }
        (role == Role::Leader).then_some(())
    })
    .await;
}

async fn lines_of(node: &Node<Durable<Lines>>) -> Vec<String> {
    let read = node.read(ReadLevel::Local, |state, _| state.lines.clone());
    soon("a local read", read).await.unwrap()
}

/// The lines of the only state in a folder.
fn lines_in(folder: &Path) -> Vec<String> {
    let [state] = &paths_in(folder, "")[..] else {
        panic!("{} does not have one state", folder.display());
    };
    Lines::open(state, Arc::default()).unwrap().lines
}

#[tokio::test]
async fn a_received_state_outlives_the_record_of_its_snapshot() {
    let mut cluster = with_received_snapshot(1).await;
    for at in 0..3 {
        cluster.stop_node(at).await;
    }
    repair(&mut cluster, "snapshot-");
    assert_eq!(lines_of(cluster.node(1)).await, ["one", "two", "three"]);
    let refused = soon("a recovery", cluster.node(1).recover(&[0, 2].map(NodeId))).await;
    assert!(refused.unwrap_err().to_string().contains("stale backup"));
}

#[tokio::test]
async fn a_repaired_member_receives_the_snapshot_that_its_state_began_with() {
    let mut cluster = with_received_snapshot(1).await;
    cluster.stop_node(1).await;
    repair(&mut cluster, "snapshot-");
    elect_again(&cluster).await;
    write_everywhere(&cluster, "four").await;
    let all = ["one", "two", "three", "four"];
    assert_eq!(lines_of(cluster.node(1)).await, all);
    assert_eq!(lines_in(&cluster.log_dir(1).join("states")), all);
}

#[tokio::test]
async fn an_older_snapshot_does_not_replace_a_state() {
    let mut cluster = without_old_entries().await;
    cluster.stop_node(2).await;
    write_and_compact(&cluster, 0, "two").await;
    // The leader keeps the copy that it makes for member 2, because that transfer does not end.
    cluster.tricks.chunks[2].store(0, Ordering::Relaxed);
    cluster.start_node(2);
    let folder = cluster.log_dir(2).join("snapshots");
    let is_arriving = || folder.exists() && !paths_in(&folder, "incoming-").is_empty();
    until("a transfer", is_arriving).await;
    let third = cluster.propose("three").await.position.index;
    cluster.applied(1, third).await;
    cluster.stop_node(1).await;
    let states = cluster.log_dir(1).join("states");
    let before = paths_in(&states, "");
    repair(&mut cluster, "segment-");
    elect_again(&cluster).await;
    cluster
        .wait_status(1, "healing", |it| {
            it.raft.lost.is_none() && it.counters.snapshots_restored == 1
        })
        .await;
    assert_eq!(paths_in(&states, ""), before);

    cluster.tricks.chunks[2].store(usize::MAX, Ordering::Relaxed);
    cluster.stop_node(1).await;
    let options = cluster.options(1);
    let transport = cluster.transport(1);
    let node = Node::open(&cluster.log_dir(1), options, transport, lines_on_disk());
    cluster.nodes[1] = Some(node.unwrap());
    write_everywhere(&cluster, "four").await;
    assert_eq!(paths_in(&states, ""), before);
    assert_eq!(lines_in(&states), ["one", "two", "three", "four"]);
    assert!(paths_in(&cluster.log_dir(1), "damaged-2").is_empty());
}

#[tokio::test]
async fn a_state_with_commands_that_a_recovery_has_dropped_is_set_aside() {
    let mut cluster = without_old_entries().await;
    cluster.stop_node(2).await;
    write_everywhere(&cluster, "dropped").await;
    cluster.stop_node(1).await;
    cluster.stop_node(0).await;

    let members = Membership::of_voters([NodeId(2)]).unwrap();
    let members = members.with_learners([NodeId(1)]).unwrap();
    force_membership(&cluster, 2, members);
    cluster.start_node(2);
    soon("a campaign", cluster.node(2).campaign())
        .await
        .unwrap();
    cluster
        .wait_status(2, "an election", |it| it.raft.role == Role::Leader)
        .await;
    let index = write_and_compact(&cluster, 2, "two").await;

    repair(&mut cluster, "segment-");
    cluster.applied(1, index).await;
    assert_eq!(lines_of(cluster.node(1)).await, ["one", "two"]);
    let kept = cluster.log_dir(1).join("set-aside");
    assert_eq!(lines_in(&kept), ["one", "dropped"]);
}

const SOLE: NodeId = NodeId(1);

fn prepare_first_state(directory: &Path) -> Log {
    let (mut log, _) = Log::open(directory, LogOptions::default()).unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let mut first = Lines::open(elsewhere.path(), Arc::default()).unwrap();
    first.lines.push("first".into());
    let env = System::without_runtime();
    let config = Config::new(SOLE, [SOLE]);
    prepare_log::<Durable<Lines>>(&env, &mut log, &config, Index::ZERO, &mut first).unwrap();
    log
}

fn open_sole(directory: &Path) -> Result<Node<Durable<Lines>>, StartError> {
    let config = Config::new(SOLE, [SOLE]);
    Node::open(directory, config, alone(SOLE), lines_on_disk())
}

/// The directory of a sole member that has begun with a first state, and has added a line.
async fn with_first_state() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    drop(prepare_first_state(directory.path()));
    let node = open_sole(directory.path()).unwrap();
    soon("a leader", node.leader()).await.unwrap();
    soon("a line", node.propose("next".into())).await.unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();
    directory
}

#[tokio::test]
async fn a_salvaged_log_does_not_hide_a_first_state() {
    let directory = with_first_state().await;
    let directory = directory.path();
    overwrite(directory, "snapshot-");
    Log::salvage(directory, LogOptions::default()).unwrap();
    let refused = open_sole(directory).unwrap_err().to_string();
    assert!(refused.contains("which is not in the log"), "{refused}");
    assert_eq!(lines_in(&directory.join("states")), ["first", "next"]);
}

#[tokio::test]
async fn a_first_state_does_not_replace_a_state_that_has_lost_its_log() {
    let directory = with_first_state().await;
    let directory = directory.path();
    for file in paths_in(directory, "").iter().filter(|it| it.is_file()) {
        fs::remove_file(file).unwrap();
    }
    discard_prepared(&System::without_runtime(), prepare_first_state(directory)).unwrap();
    assert_eq!(lines_in(&directory.join("set-aside")), ["first", "next"]);
}

#[tokio::test]
async fn a_salvaged_log_that_looks_prepared_keeps_its_state() {
    let directory = with_first_state().await;
    let directory = directory.path();
    fs::remove_file(directory.join("disk")).unwrap();
    overwrite(directory, "segment-");
    Log::salvage(directory, LogOptions::default()).unwrap();
    let (log, opened) = Log::open(directory, LogOptions::default()).unwrap();
    assert!(is_prepared(SOLE, &opened));
    discard_prepared(&System::without_runtime(), log).unwrap();
    assert_eq!(lines_in(&directory.join("set-aside")), ["first", "next"]);
}

/// After a repair, 0.1.1 began an empty state beside the old one.
#[tokio::test]
async fn a_whole_log_without_a_snapshot_continues_the_state_that_began_empty() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    let node = open_sole(directory).unwrap();
    soon("a leader", node.leader()).await.unwrap();
    soon("a line", node.propose("new".into())).await.unwrap();
    soon("a shutdown", node.shutdown()).await.unwrap();
    let old = directory.join(format!("states/{:020}-{:020}", 98, 1));
    fs::create_dir(&old).unwrap();
    fs::write(old.join("lines"), "1 99\nold").unwrap();
    fs::write(old.join("name"), "lines").unwrap();

    let node = open_sole(directory).unwrap();
    assert_eq!(lines_of(&node).await, ["new"]);
    assert_eq!(lines_in(&directory.join("set-aside")), ["old"]);
}

#[tokio::test]
async fn an_unreadable_state_does_not_keep_a_later_snapshot_from_opening() {
    let directory = tempfile::tempdir().unwrap();
    let directory = directory.path();
    drop(prepare_first_state(directory));
    let old = directory.join(format!("states/{0:020}-{0:020}", 0));
    fs::create_dir_all(&old).unwrap();
    fs::write(old.join("lines"), "rot").unwrap();

    let node = open_sole(directory).unwrap();
    assert_eq!(lines_of(&node).await, ["first"]);
    assert_eq!(paths_in(&directory.join("set-aside"), "").len(), 1);
}

#[tokio::test]
async fn a_repair_keeps_the_files_of_a_snapshot_whose_record_it_has_lost() {
    let mut cluster = with_received_snapshot(1).await;
    cluster.stop_node(1).await;
    let newer = format!("snapshots/{:020}-{:020}", 99, 1);
    let newer = cluster.log_dir(1).join(newer);
    fs::create_dir(&newer).unwrap();
    fs::write(newer.join("lines"), "1 99\nlater").unwrap();
    fs::write(newer.join("name"), "lines").unwrap();
    repair(&mut cluster, "segment-");
    assert_eq!(lines_in(&cluster.log_dir(1).join("set-aside")), ["later"]);
}

#[cfg(unix)]
#[tokio::test]
async fn a_node_acknowledges_no_write_into_a_replaced_segment() {
    let cluster = Cluster::calm(1, no_elections).await;
    cluster.propose("a").await;
    let other = cluster.log_dir(1);
    fs::write(&other, "another file").unwrap();
    fs::rename(other, &paths_in(&cluster.log_dir(0), "segment-")[0]).unwrap();
    let answer = soon("an answer", cluster.node(0).propose("b".into())).await;
    assert!(answer.is_err());
    let fault = soon("the end", cluster.node(0).failed()).await.unwrap();
    assert!(fault.to_string().contains("replaced"), "{fault}");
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

#[tokio::test]
#[allow(clippy::await_holding_lock, reason = "it holds up the disk")]
async fn a_leader_that_cannot_read_its_backlog_steps_down_and_releases_its_callers() {
    let mut cluster = Cluster::start_with(3, |options| {
        options.raft.stall_timeout = Duration::from_millis(200);
        options.raft.window_bytes = 1;
    });
    let mut brakes = Vec::new();
    for at in 0..3 {
        brakes.push(cluster.restart_with_brakes(at, Ledger::default()).await);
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
    let held = brakes[bad].hold_reads();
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
