//! What a host reads when it starts with far more entries than it keeps in memory.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_raft_core::{Entry, HardState, Payload, Persist};
use quorate_raft_log::files::{Fate, Operation, Simulated};
use quorate_raft_log::{LogStore, SharedLog};
use quorate_test_kit::{eventually, soon};

use super::HostOptions;
use crate::env::System;
use crate::snapshots::crashes::on_simulated;
use crate::{
    GroupId, Host, Index, Memory, Node, NodeId, Position, ReadLevel, RestoreError, StateMachine,
    Term,
};

const ID: NodeId = NodeId(1);
const DIRECTORY: &str = "/host";
const GROUPS: u64 = 16;
const COMMANDS: u64 = 60;
const COMMAND_BYTES: usize = 600;
const LOAD_BYTES: usize = 4 << 10;
const NEVER: Duration = Duration::from_secs(3_600);

fn command(group: u64, number: u64) -> Bytes {
    let text = format!("{group}/{number} ");
    text.bytes().cycle().take(COMMAND_BYTES).collect()
}

struct Disk {
    files: Simulated,
    /// The segment of each read.
    reads: Mutex<Vec<PathBuf>>,
    /// The bytes that had been read when the host was open, and those of the commands since.
    accounted_bytes: AtomicU64,
    /// The most that the reads have been ahead of the state machines.
    most_ahead_bytes: AtomicU64,
}

/// Checks that it gets the commands of its group in order.
struct Counter {
    group: u64,
    count: u64,
    disk: Arc<Disk>,
}

impl StateMachine for Counter {
    type Response = ();

    fn apply(&mut self, _: Index, found: &Bytes) {
        assert_eq!(*found, command(self.group, self.count));
        self.count += 1;
        let disk = &self.disk;
        let accounted = disk
            .accounted_bytes
            .fetch_add(COMMAND_BYTES as u64, Relaxed);
        let ahead = disk.files.read_bytes().saturating_sub(accounted);
        disk.most_ahead_bytes.fetch_max(ahead, Relaxed);
    }

    fn snapshot(&self) -> Bytes {
        unreachable!("the log is too short for a snapshot")
    }

    fn restore(&mut self, _: &Bytes) -> Result<(), RestoreError> {
        unreachable!("the log is too short for a snapshot")
    }
}

fn options(election_timeout: Duration) -> HostOptions {
    let mut options = HostOptions::new(ID);
    options.log.segment_bytes = 8 << 10;
    options.apply_threads = 2;
    options.groups.apply_on_runtime = true;
    options.groups.host_log_bytes = Some(u64::MAX);
    options.groups.host_memory_bytes = Some(256 << 10);
    let raft = &mut options.groups.raft;
    raft.max_append_bytes = LOAD_BYTES;
    raft.max_committed_bytes = LOAD_BYTES;
    raft.election_timeout = election_timeout;
    raft.heartbeat_interval = election_timeout / 4;
    raft.stall_timeout = Duration::ZERO;
    options
}

impl Disk {
    /// Has the log of a host whose groups have written their commands in turn.
    async fn with_long_log() -> Arc<Self> {
        let disk = Arc::new(Self {
            files: Simulated::new(1),
            reads: Mutex::default(),
            accounted_bytes: AtomicU64::new(0),
            most_ahead_bytes: AtomicU64::new(0),
        });
        let host = disk.open(NEVER);
        let nodes = Vec::from_iter((0..GROUPS).map(|group| disk.start(&host, group)));
        for node in &nodes {
            elect(node).await;
        }
        for number in 0..COMMANDS {
            let write = |(node, group): (&Node<_>, _)| node.propose(command(group, number));
            let writes: tokio::task::JoinSet<_> = nodes.iter().zip(0..).map(write).collect();
            for written in soon("the writes", writes.join_all()).await {
                written.unwrap();
            }
        }
        soon("a shutdown", host.shutdown()).await;
        disk
    }

    fn open(self: &Arc<Self>, election_timeout: Duration) -> Host {
        let disk = Arc::downgrade(self);
        let files = self.files.start(move |operation, path: &Path| {
            if let Some(disk) = disk.upgrade()
                && operation == Operation::Read
            {
                disk.reads.lock().unwrap().push(path.to_owned());
            }
            Fate::Succeeds
        });
        let env = on_simulated(System::current().unwrap(), files);
        let transport = Memory::mesh([ID], 8).remove(0);
        let host = Host::open_in(
            env,
            DIRECTORY.as_ref(),
            options(election_timeout),
            transport,
        );
        self.reads.lock().unwrap().clear();
        self.accounted_bytes.store(self.files.read_bytes(), Relaxed);
        self.most_ahead_bytes.store(0, Relaxed);
        host.unwrap()
    }

    fn start(self: &Arc<Self>, host: &Host, group: u64) -> Node<Counter> {
        let disk = Arc::clone(self);
        let state = Counter {
            group,
            count: 0,
            disk,
        };
        host.group(GroupId(group), [ID], state).unwrap()
    }

    /// Fails if the log was read more than twice since `before` bytes had been read.
    fn assert_read_twice(&self, before: u64) {
        let log_bytes: u64 = self.files.sizes().into_values().flatten().sum();
        let read_bytes = self.files.read_bytes() - before;
        assert!(read_bytes <= 2 * log_bytes, "{read_bytes} of {log_bytes}");
    }
}

async fn elect(node: &Node<Counter>) {
    // Fails if the member leads already.
    let _ = node.campaign().await;
    soon("a leader", node.leader()).await.unwrap();
}

async fn await_commands(node: &Node<Counter>) {
    let count = || node.read(ReadLevel::Local, |state, _| state.count);
    let has_all = async || (count().await.unwrap() == COMMANDS).then_some(());
    eventually("all commands", has_all).await;
}

#[tokio::test]
async fn the_groups_apply_their_entries_from_one_sweep_over_the_files() {
    let disk = Disk::with_long_log().await;
    let before = disk.files.read_bytes();
    let host = disk.open(NEVER);
    let mut nodes = Vec::new();
    // Each group wants its entries before the next one starts.
    for group in (0..GROUPS).rev() {
        let node = disk.start(&host, group);
        elect(&node).await;
        nodes.push(node);
    }
    for node in &nodes {
        await_commands(node).await;
    }
    // The budget is 16 loads, and the commands are accounted without their headers.
    let most_ahead = disk.most_ahead_bytes.load(Relaxed);
    assert!(
        most_ahead <= 16 * LOAD_BYTES as u64 + GROUPS * COMMANDS * 40,
        "{most_ahead}"
    );
    let reads = disk.reads.lock().unwrap().clone();
    assert!(reads.len() > 1 && reads.is_sorted(), "{reads:?}");
    disk.assert_read_twice(before);
    soon("a shutdown", host.shutdown()).await;
}

#[tokio::test]
async fn groups_go_on_without_those_that_start_later_or_have_no_leader() {
    let disk = Disk::with_long_log().await;
    let leaderless = GroupId(GROUPS);
    {
        let files = disk.files.start(|_, _: &Path| Fate::Succeeds);
        let log = SharedLog::open_in(files, DIRECTORY.as_ref(), options(NEVER).log).unwrap();
        let term = Term(1);
        let entry = |index| Entry {
            position: Position { term, index },
            payload: Payload::Command(command(GROUPS, 0)),
        };
        let persist = Persist {
            hard_state: Some(HardState { term, vote: None }),
            entries: (1..=10).map(Index).map(entry).collect(),
            ..Persist::default()
        };
        log.group(leaderless).unwrap().write(&persist).unwrap();
        log.sync().unwrap();
    }
    let before = disk.files.read_bytes();
    let host = disk.open(Duration::from_millis(200));
    let state = Counter {
        group: GROUPS,
        count: 0,
        disk: Arc::clone(&disk),
    };
    let _waits = host.group(leaderless, [], state).unwrap();
    // Group 0 never starts.
    for group in 1..GROUPS {
        let node = disk.start(&host, group);
        elect(&node).await;
        await_commands(&node).await;
    }
    disk.assert_read_twice(before);
    soon("a shutdown", host.shutdown()).await;
}
