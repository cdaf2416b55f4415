//! Three nodes in one process, with the log and the network in memory. Their state only counts the
//! commands, and a read of any key returns that count.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::Result;
use bytes::{Buf, Bytes};
use quorate_raft_node::{
    Config, Index, Memory, MemoryLog, Node, NodeId, NodeOptions, ReadLevel, RestoreError, Role,
    StateMachine,
};

use super::Store;

/// Writes go to the leader that [`Store::leads`] has found last. A read returns the lowest count.
pub struct Nodes<S> {
    all: Vec<S>,
    leader: AtomicUsize,
}

impl<S> Nodes<S> {
    pub fn new(all: Vec<S>) -> Self {
        let leader = AtomicUsize::new(0);
        Self { all, leader }
    }

    fn leader(&self) -> &S {
        &self.all[self.leader.load(Ordering::Relaxed)]
    }
}

impl<S: Store> Store for Nodes<S> {
    async fn leads(&self) -> Result<bool> {
        for (at, node) in self.all.iter().enumerate() {
            if node.leads().await? {
                self.leader.store(at, Ordering::Relaxed);
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn put(&self, key: u64, value: Bytes) -> Result<()> {
        self.leader().put(key, value).await
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        self.leader().put_many(pairs).await
    }

    async fn get(&self, key: u64, _: bool) -> Result<Bytes> {
        let mut lowest = u64::MAX;
        for node in &self.all {
            lowest = lowest.min(node.get(key, false).await?.try_get_u64_le()?);
        }
        Ok(encode(lowest))
    }
}

pub fn encode(count: u64) -> Bytes {
    count.to_le_bytes().to_vec().into()
}

#[derive(Default)]
pub struct Counter {
    applied: u64,
}

impl StateMachine for Counter {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {
        self.applied += 1;
    }

    fn snapshot(&self) -> Bytes {
        encode(self.applied)
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        self.applied = snapshot.clone().get_u64_le();
        Ok(())
    }
}

/// Starts Quorate's nodes on the current runtime.
pub fn start(folder: &Path) -> Result<Nodes<Node<Counter>>> {
    let ids = [1, 2, 3].map(NodeId);
    let mut nodes = Vec::new();
    for (id, network) in ids.into_iter().zip(Memory::mesh(ids, 4_096)) {
        let mut options = NodeOptions::new(Config::new(id, ids));
        // openraft's state machine is a task too.
        options.apply_on_runtime = true;
        let folder = folder.join(id.to_string());
        let log = MemoryLog::default();
        let node = Node::open_with_store(&folder, options, log, network, Counter::default())?;
        nodes.push(node);
    }
    Ok(Nodes::new(nodes))
}

impl Store for Node<Counter> {
    async fn leads(&self) -> Result<bool> {
        Ok(self.status().raft.role == Role::Leader)
    }

    async fn put(&self, _: u64, value: Bytes) -> Result<()> {
        self.propose(value).await?;
        Ok(())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let commands = pairs.into_iter().map(|(_, value)| value).collect();
        for result in self.propose_many(commands).await {
            result?;
        }
        Ok(())
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        let count = self.read(ReadLevel::Local, |counter, _| counter.applied);
        Ok(encode(count.await?))
    }
}
