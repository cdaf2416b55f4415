//! A node of any state, and the operations that need no other process: readiness, removal and
//! handing over.

use std::future::pending;
use std::time::Duration;

use quorate_raft_node::env::Env;
use quorate_raft_node::{
    ChangeFailed, DiskState, Fault, Index, MembershipChange, Node, NodeId, NodeStatus, Position,
    ReadFailed, ReadLevel, RecoverFailed, Recovery, Replicated, Stopped, TransferError,
    TransferFailed,
};
use tokio::sync::watch;

use crate::calls::Boxed;

/// The methods of a [`Node`] that do not depend on the type of its state.
#[allow(missing_docs)]
pub trait Handle: Send + Sync {
    fn id(&self) -> NodeId;
    fn subscribe(&self) -> watch::Receiver<NodeStatus>;
    fn fresh_status(&self) -> Boxed<'_, Result<NodeStatus, Stopped>>;
    /// An empty read with [`ReadLevel::Anywhere`]: it returns when this node has caught up.
    fn confirm(&self) -> Boxed<'_, Result<(), ReadFailed>>;
    fn change(&self, change: MembershipChange) -> Boxed<'_, Result<Position, ChangeFailed>>;
    fn recover(&self, lost: Option<Vec<NodeId>>) -> Boxed<'_, Result<Recovery, RecoverFailed>>;
    fn transfer(&self, to: Option<NodeId>) -> Boxed<'_, Result<NodeId, TransferFailed>>;
    fn shutdown(&self) -> Boxed<'_, Result<(), Fault>>;
    fn failed(&self) -> Boxed<'_, Option<Fault>>;
}

impl<S: Replicated> Handle for Node<S> {
    fn id(&self) -> NodeId {
        Self::id(self)
    }

    fn subscribe(&self) -> watch::Receiver<NodeStatus> {
        Self::subscribe(self)
    }

    fn fresh_status(&self) -> Boxed<'_, Result<NodeStatus, Stopped>> {
        Box::pin(Self::fresh_status(self))
    }

    fn confirm(&self) -> Boxed<'_, Result<(), ReadFailed>> {
        Box::pin(self.read(ReadLevel::Anywhere, |_, _| ()))
    }

    fn change(&self, change: MembershipChange) -> Boxed<'_, Result<Position, ChangeFailed>> {
        Box::pin(self.change_membership(change))
    }

    fn recover(&self, lost: Option<Vec<NodeId>>) -> Boxed<'_, Result<Recovery, RecoverFailed>> {
        Box::pin(self.recover_with(lost, None))
    }

    fn transfer(&self, to: Option<NodeId>) -> Boxed<'_, Result<NodeId, TransferFailed>> {
        match to {
            Some(to) => Box::pin(self.transfer_leadership(to)),
            None => Box::pin(self.hand_over()),
        }
    }

    fn shutdown(&self) -> Boxed<'_, Result<(), Fault>> {
        Box::pin(Self::shutdown(self))
    }

    fn failed(&self) -> Boxed<'_, Option<Fault>> {
        Box::pin(Self::failed(self))
    }
}

/// Why a node cannot serve a current read.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum NotReady {
    #[error("no leader is known. A majority of the voters must run and reach each other")]
    NoLeader,
    #[error("node {} leads, but has not answered this node", .0.0)]
    Unanswered(NodeId),
    #[error(
        "this node has applied {} of at least {} committed entries of the log, and did not catch \
         up within {} ms",
        applied.0, commit.0, limit.as_millis()
    )]
    Behind {
        applied: Index,
        commit: Index,
        limit: Duration,
    },
    #[error(transparent)]
    Read(ReadFailed),
}

/// Asks the leader how far the log is committed, and waits until the node has applied all of it.
pub async fn catch_up(
    node: &dyn Handle,
    env: &(dyn Env + 'static),
    limit: Duration,
) -> Result<(), NotReady> {
    let read = env.timeout(limit, node.confirm()).await;
    let status = node.subscribe();
    let status = status.borrow();
    match (read, status.raft.leader) {
        (Ok(Ok(())), _) => Ok(()),
        (Ok(Err(ReadFailed::NoLeader)), None) => Err(NotReady::NoLeader),
        (Ok(Err(ReadFailed::NoLeader)), Some(leader)) => Err(NotReady::Unanswered(leader)),
        (Ok(Err(failed)), _) => Err(NotReady::Read(failed)),
        (Err(_), _) => Err(NotReady::Behind {
            applied: status.applied,
            commit: status.raft.commit,
            limit,
        }),
    }
}

/// Waits until the node has learned from its own log that it was removed, and follows no leader.
pub async fn removed(node: &dyn Handle) {
    let has_left = |node: &NodeStatus| is_removed(node) && node.raft.leader.is_none();
    if node.subscribe().wait_for(has_left).await.is_err() {
        pending().await
    }
}

pub(super) fn is_removed(node: &NodeStatus) -> bool {
    let raft = &node.raft;
    // While a node catches up, it also sees the removal of an earlier member with its id.
    let is_earlier = match node.disk {
        Some((_, DiskState::Admitted { since })) => raft.membership_index < since,
        _ => false,
    };
    raft.membership.removed().contains(&raft.id)
        && raft.membership_index <= raft.commit
        && !is_earlier
}

/// Lets another voter lead, if this node leads. Takes at most an election timeout, or a few if the
/// successor stops, too.
pub async fn hand_over(node: &dyn Handle) {
    match node.transfer(None).await {
        Ok(leader) => tracing::info!(leader = leader.0, "another node leads now"),
        Err(
            TransferFailed::NoSuccessor
            | TransferFailed::Stopped
            | TransferFailed::Refused(TransferError::NotLeader { .. }),
        ) => {}
        Err(error) => tracing::warn!(
            %error,
            "cannot transfer the leadership. Writes wait until the other nodes have elected a \
             leader"
        ),
    }
}
