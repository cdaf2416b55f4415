//! A cluster of Quorate's Raft nodes.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::try_join_all;
use quorate_benches::{Replicated, decoded};
use quorate_clocks::NodeId;
use quorate_raft_core::{Config, Index};
use quorate_raft_log::MemoryLog;
use quorate_raft_node::{
    Applied, Node, NodeOptions, ProposeFailed, ReadLevel, RestoreError, StateMachine,
};
use quorate_transport::Memory;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::callers::{Calls, greatest, runtime};
use super::{ELECTION_TIMEOUT, HEARTBEAT_INTERVAL, Logs, MEMBERS, log_folder};

/// Time for new members to introduce themselves. Then they can vote.
const INTRODUCTIONS: Duration = Duration::from_millis(20);

/// The nodes share a runtime of one thread, and a transport in memory.
pub(super) struct NodeCluster {
    runtime: Runtime,
    nodes: Vec<Node<Tally>>,
    leader: usize,
    calls: Calls,
    /// Deletes the files when the cluster is dropped.
    _folder: TempDir,
}

impl NodeCluster {
    pub(super) fn new(logs: Logs, calls: Calls, apply_on_runtime: bool) -> Self {
        let folder =
            TempDir::with_prefix_in("quorate-compare-", log_folder()).expect("a folder for logs");
        let runtime = runtime();
        let ids = (0..MEMBERS).map(NodeId);
        let (nodes, leader) = runtime.block_on(async {
            let start = |(id, transport): (NodeId, _)| {
                let mut config = Config::new(id, ids.clone());
                config.heartbeat_interval = HEARTBEAT_INTERVAL;
                config.election_timeout = ELECTION_TIMEOUT;
                let directory = folder.path().join(id.to_string());
                let mut options = NodeOptions::new(config);
                options.apply_on_runtime = apply_on_runtime;
                let state = Tally::default();
                let node = match logs {
                    Logs::Files => Node::open(&directory, options, transport, state),
                    Logs::Memory => {
                        let log = MemoryLog::default();
                        Node::open_with_store(&directory, options, log, transport, state)
                    }
                };
                node.expect("a new log opens")
            };
            let mesh = Memory::mesh(ids.clone(), 1_024);
            let nodes: Vec<_> = ids.clone().zip(mesh).map(start).collect();
            // Saves the wait for an election timeout. If the campaign fails, that timeout elects a
            // leader.
            tokio::time::sleep(INTRODUCTIONS).await;
            let _ = nodes[0].campaign().await;
            let leader = nodes[0].leader().await.expect("a leader is elected");
            (nodes, leader.0 as usize)
        });
        Self {
            runtime,
            nodes,
            leader,
            calls,
            _folder: folder,
        }
    }

    fn tallies(&self) -> Vec<Tally> {
        let tally = |node: &Node<Tally>| node.read(ReadLevel::Local, |tally, _| *tally);
        let tallies = try_join_all(self.nodes.iter().map(tally));
        self.runtime.block_on(tallies).expect("the nodes run")
    }
}

impl Replicated for NodeCluster {
    fn commit(&mut self, count: usize, template: &[u8]) {
        let leader = &self.nodes[self.leader];
        self.runtime.block_on(async {
            let commands = decoded(count, template);
            let last = match self.calls {
                Calls::Single => {
                    let call = |command| async move { index(leader.propose(command).await) };
                    greatest(commands.map(call)).await
                }
                Calls::Batch => {
                    let results = leader.propose_many(commands.collect()).await;
                    results.into_iter().map(index).max()
                }
            };
            for node in &self.nodes {
                let reached = node.wait_applied(last.unwrap_or(Index::ZERO));
                reached.await.expect("the nodes run");
            }
        });
    }

    fn applied(&self) -> u64 {
        let tallies = self.tallies();
        tallies.iter().map(|tally| tally.entries).min().unwrap_or(0)
    }

    fn checksum(&self) -> u64 {
        self.tallies().iter().map(|tally| tally.checksum).sum()
    }
}

fn index(result: Result<Applied<()>, ProposeFailed>) -> Index {
    result.expect("the leader is stable").position.index
}

impl Drop for NodeCluster {
    fn drop(&mut self) {
        for node in &self.nodes {
            // If a node has failed, `commit` has already reported it.
            let _ = self.runtime.block_on(node.shutdown());
        }
    }
}

/// The entries that a member has applied, and the sum of their first bytes.
#[derive(Clone, Copy, Default)]
struct Tally {
    entries: u64,
    checksum: u64,
}

impl StateMachine for Tally {
    type Response = ();

    fn apply(&mut self, _: Index, command: &Bytes) {
        self.entries += 1;
        self.checksum += u64::from(command.first().copied().unwrap_or_default());
    }

    fn snapshot(&self) -> Bytes {
        let numbers = [self.entries, self.checksum];
        Bytes::from_owner(numbers.map(u64::to_le_bytes).concat())
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        let (&[entries, checksum], []) = snapshot.as_chunks() else {
            return Err(RestoreError::new("expected a snapshot of 16 bytes"));
        };
        self.entries = u64::from_le_bytes(entries);
        self.checksum = u64::from_le_bytes(checksum);
        Ok(())
    }
}
