//! What the tests share.

mod brakes;
mod cluster;
mod erased;
mod forced;
mod lines;
mod tampering;

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_raft_node::{
    Applied, Index, Memory, Node, NodeId, ProposeFailed, Replicated, RestoreError, Role,
    StateMachine,
};
use quorate_test_kit::{soon, until};

pub(crate) use cluster::{Cluster, no_elections};
pub(crate) use erased::{AnyState, AnyTransport};
pub(crate) use forced::force_membership;
pub(crate) use lines::Lines;
pub(crate) use tampering::{LATE_OFFERS, NEVER_ARRIVES};

/// Every command that was ever applied, in order.
#[derive(Debug, Default)]
pub(crate) struct Ledger(pub(crate) Vec<Bytes>);

impl StateMachine for Ledger {
    type Response = usize;

    fn apply(&mut self, _: Index, command: &Bytes) -> usize {
        assert_ne!(command, "panic", "the test requested this panic");
        self.0.push(command.clone());
        self.0.len()
    }

    fn snapshot(&self) -> Bytes {
        let mut data = BytesMut::new();
        data.put_u32_le(self.0.len() as u32);
        for command in &self.0 {
            data.put_u32_le(command.len() as u32);
            data.put_slice(command);
        }
        data.freeze()
    }

    fn restore(&mut self, data: &Bytes) -> Result<(), RestoreError> {
        let mut data = data.clone();
        self.0.clear();
        if data.len() < 4 {
            return Err(RestoreError::new("the snapshot is empty"));
        }
        for _ in 0..data.get_u32_le() {
            let length = data.get_u32_le() as usize;
            if data.len() < length {
                return Err(RestoreError::new("a command is cut off"));
            }
            self.0.push(data.split_to(length));
        }
        Ok(())
    }
}

/// The transport of a node without peers.
pub(crate) fn alone(id: NodeId) -> AnyTransport {
    AnyTransport::new(Memory::mesh([id], 64).remove(0))
}

/// Waits until one of the members leads.
pub(crate) async fn leader<S: Replicated>(members: &[Node<S>]) -> &Node<S> {
    let mut leader = None;
    until("a leader", || {
        let leaders = members.iter().filter(|node| {
            let status = node.status();
            status.raft.role == Role::Leader && !status.stopped
        });
        leader = leaders.max_by_key(|node| node.status().raft.term);
        leader.is_some()
    })
    .await;
    leader.unwrap()
}

/// Proposes a command to the leader, and retries until it is applied. It runs once.
pub(crate) async fn propose<S: Replicated>(
    members: &[Node<S>],
    command: Bytes,
) -> Applied<S::Response> {
    soon("an applied command", async {
        loop {
            match leader(members).await.propose(command.clone()).await {
                Ok(applied) => return applied,
                Err(
                    ProposeFailed::NotLeader { .. }
                    | ProposeFailed::Transferring { .. }
                    | ProposeFailed::Lost,
                ) => tokio::time::sleep(Duration::from_millis(5)).await,
                Err(other) => panic!("{other}"),
            }
        }
    })
    .await
}

/// Returns different commands.
pub(crate) fn commands(count: usize) -> Vec<Bytes> {
    let command = |number| Bytes::from(format!("command {number}"));
    (0..count).map(command).collect()
}
