//! The memory and the log of all groups together.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use quorate_raft_node::{
    Bytes, GroupId, HostOptions, Index, Node, ReadLevel, RestoreError, StateMachine,
};
use quorate_test_kit::{eventually, soon, until};

use super::LONG_QUEUES;
use super::cluster::{Cluster, FOUNDERS};

const GROUPS: u64 = 32;
const COMMAND_BYTES: usize = 2 << 10;
const MEMORY_BYTES: usize = 128 << 10;
const LOG_BYTES: u64 = 1 << 20;

/// Counts its commands. Its snapshot has `bytes`.
struct Counter {
    count: u8,
    bytes: usize,
}

impl StateMachine for Counter {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {
        self.count += 1;
    }

    fn snapshot(&self) -> Bytes {
        vec![self.count; self.bytes].into()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        self.count = data[0];
        Ok(())
    }
}

/// No group changes its leader or becomes idle during a test.
fn small_budgets(options: &mut HostOptions) {
    options.groups.raft.election_timeout = Duration::from_secs(600);
    options.groups.host_memory_bytes = Some(MEMORY_BYTES);
    options.groups.host_log_bytes = Some(LOG_BYTES);
    options.log.segment_bytes = LOG_BYTES / 64;
}

/// Starts groups whose states have these sizes. The first founder leads them.
async fn start(cluster: &Cluster, bytes: fn(u64) -> usize) -> Vec<Vec<Node<Counter>>> {
    let start = |group| {
        let bytes = bytes(group);
        cluster.group_of(group, || Counter { count: 0, bytes })
    };
    let groups: Vec<_> = (0..GROUPS).map(start).collect();
    for members in &groups {
        eventually("a campaign", async || members[0].campaign().await.ok()).await;
    }
    for members in &groups {
        soon("a leader", members[2].leader()).await.unwrap();
    }
    groups
}

/// Writes to each group once. Each entry holds a reference to `command` while it is in memory.
async fn write(groups: &[Vec<Node<Counter>>], command: &Arc<[u8]>) {
    let write = |members: &Vec<Node<_>>| members[0].propose(Bytes::from_owner(Arc::clone(command)));
    for groups in groups.chunks(8) {
        let writes: tokio::task::JoinSet<_> = groups.iter().map(write).collect();
        for result in soon("the writes", writes.join_all()).await {
            result.unwrap();
        }
    }
}

async fn await_count(groups: &[Vec<Node<Counter>>], count: u8) {
    for member in groups.iter().flatten() {
        let read = || member.read(ReadLevel::Local, |state, _| state.count);
        let has_all = async || (read().await.unwrap() == count).then_some(());
        eventually("all commands", has_all).await;
    }
}

#[tokio::test]
async fn memory_and_log_stay_within_the_budgets_while_a_host_is_down() {
    let mut cluster = Cluster::with_queues(LONG_QUEUES, small_budgets);
    let mut groups = start(&cluster, |_| 1).await;
    let command = Arc::from([0; COMMAND_BYTES]);
    let in_memory = || (Arc::strong_count(&command) - 1) * COMMAND_BYTES;
    write(&groups, &command).await;
    until("no entry in memory", || in_memory() == 0).await;

    cluster.cut(FOUNDERS[2]);
    for _ in 1..60 {
        write(&groups, &command).await;
        until("few entries in memory", || in_memory() <= MEMORY_BYTES).await;
    }
    for id in FOUNDERS {
        let files = || std::fs::read_dir(cluster.path(id)).unwrap().flatten();
        let sizes = || files().filter_map(|file| Some(file.metadata().ok()?.len()));
        until("a short log", || sizes().sum::<u64>() <= LOG_BYTES).await;
    }
    cluster.mend(FOUNDERS[2]);
    await_count(&groups, 60).await;

    // Most groups must load their entries after a restart. The leaders restart last, and hand over.
    for (at, id) in FOUNDERS.into_iter().enumerate().rev() {
        soon("a shutdown", cluster.host(id).shutdown()).await;
        cluster.open(id);
        for (group, members) in (0..).map(GroupId).zip(&mut groups) {
            let state = Counter { count: 0, bytes: 1 };
            members[at] = cluster.host(id).group(group, FOUNDERS, state).unwrap();
        }
        await_count(&groups, 60).await;
    }
}

#[tokio::test]
async fn a_large_state_is_not_saved_for_a_short_log() {
    let cluster = Cluster::with_queues(LONG_QUEUES, small_budgets);
    let groups = start(&cluster, |group| if group < 4 { 200 << 10 } else { 1 }).await;
    for _ in 0..60 {
        write(&groups, &Arc::from([0; COMMAND_BYTES])).await;
    }
    for (group, members) in groups.iter().enumerate() {
        let saved = || members[0].status().counters.snapshots_saved;
        // The first snapshot shows the size of the state.
        until("a snapshot", || saved() > 0).await;
        assert!(saved() <= if group < 4 { 1 } else { 20 }, "{}", saved());
    }
}

#[tokio::test]
async fn a_follower_that_catches_up_needs_no_second_snapshot() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        small_budgets(options);
        options.groups.keep_entries = 0;
    });
    let groups = &start(&cluster, |_| 1).await[..1];
    let restored = || groups[0][2].status().counters.snapshots_restored;
    let loses_entries = &cluster.wires[&FOUNDERS[0]].loses_entries;
    let command = Arc::from(vec![0; LOG_BYTES as usize / 32]);
    loses_entries.store(true, Relaxed);
    write(groups, &command).await;
    until("a snapshot at the follower", || {
        groups[0][0].request_snapshot();
        restored() == 1
    })
    .await;
    for _ in 1..40 {
        write(groups, &command).await;
    }
    loses_entries.store(false, Relaxed);
    await_count(groups, 40).await;
    assert_eq!(restored(), 1);
}

#[tokio::test]
async fn a_raised_window_keeps_applied_entries() {
    let cluster = Cluster::with_queues(LONG_QUEUES, |options| {
        small_budgets(options);
        options.groups.host_memory_bytes = None;
        options.groups.raft.window_bytes = 2 << 20;
    });
    let groups = &start(&cluster, |_| 1).await[..1];
    let command = Arc::from([0; COMMAND_BYTES]);
    for count in 1..=10 {
        write(groups, &command).await;
        await_count(groups, count).await;
    }
    assert_eq!(Arc::strong_count(&command) - 1, 10);
}
