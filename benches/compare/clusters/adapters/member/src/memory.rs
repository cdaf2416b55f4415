//! Quorate's `Node` in one process. The network is in memory, and the state counts the commands.

use anyhow::Result;
use bytes::{Buf, Bytes};
use quorate_compare_system::harness::encode_count;
use quorate_compare_system::{Place, Store};
use quorate_raft_node::{
    Config, Index, Memory, MemoryLog, Node, NodeId, NodeOptions, ReadLevel, RestoreError, Role,
    StateMachine,
};

#[derive(Default)]
struct Counter {
    applied: u64,
}

impl StateMachine for Counter {
    type Response = ();

    fn apply(&mut self, _: Index, _: &Bytes) {
        self.applied += 1;
    }

    fn snapshot(&self) -> Bytes {
        encode_count(self.applied)
    }

    fn restore(&mut self, snapshot: &Bytes) -> Result<(), RestoreError> {
        self.applied = snapshot.clone().get_u64_le();
        Ok(())
    }
}

pub struct Running(Node<Counter>);

/// Starts Quorate's nodes on the current runtime.
pub async fn start(place: &Place) -> Result<Vec<Running>> {
    let ids = [1, 2, 3].map(NodeId);
    let mut nodes = Vec::new();
    for (id, network) in ids.into_iter().zip(Memory::mesh(ids, 4_096)) {
        let mut options = NodeOptions::new(Config::new(id, ids));
        // openraft's state machine is a task too.
        options.apply_on_runtime = true;
        let folder = place.folder.join(id.to_string());
        let log = MemoryLog::default();
        let node = Node::open_with_store(&folder, options, log, network, Counter::default())?;
        nodes.push(Running(node));
    }
    Ok(nodes)
}

impl Store for Running {
    async fn leads(&self) -> Result<bool> {
        Ok(self.0.status().raft.role == Role::Leader)
    }

    async fn put(&self, _: u64, value: Bytes) -> Result<()> {
        self.0.propose(value).await?;
        Ok(())
    }

    async fn put_many(&self, pairs: Vec<(u64, Bytes)>) -> Result<()> {
        let commands = pairs.into_iter().map(|(_, value)| value).collect();
        for result in self.0.propose_many(commands).await {
            result?;
        }
        Ok(())
    }

    async fn get(&self, _: u64, _: bool) -> Result<Bytes> {
        let count = self.0.read(ReadLevel::Local, |counter, _| counter.applied);
        Ok(encode_count(count.await?))
    }
}
