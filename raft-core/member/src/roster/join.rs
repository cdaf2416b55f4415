//! How a member joins its cluster, or replaces another one.
//!
//! Each round starts from the member's own disk and the leader's members. So a restart completes a
//! join after a crash at any point.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use quorate_raft_node::{DiskState, Index, Message, NodeId, NodeStatus, Transport};
use quorate_transport::{Received, Refused, Transmit};

use super::requests::MemberChange;
use super::{PAUSE, Roster};
use crate::Error;

const WARN_EVERY: Duration = Duration::from_secs(10);

impl Roster {
    /// Returns when this member votes, or has ended. A final refusal ends it.
    ///
    /// `address` is this member's own. `gate` belongs to its transport.
    pub(crate) async fn join(&self, address: &str, replaces: Option<NodeId>, gate: &Gate) {
        let env = &self.link.env;
        let mut warn_at = env.now();
        while let Ok(node) = self.node.fresh_status().await {
            if !is_empty(&node) {
                gate.open();
            }
            match self.round(&node, address, replaces, gate).await {
                Ok(()) => return,
                Err(Error::Refused(why)) => {
                    let _ = self.refusal.set(format!("cannot join the cluster: {why}"));
                    let _ = self.node.shutdown().await;
                    return;
                }
                Err(Error::NotDone(why) | Error::Unknown(why)) if env.now() >= warn_at => {
                    tracing::warn!(id = self.id().0, why, "cannot join the cluster yet");
                    warn_at = env.now().saturating_add(WARN_EVERY);
                }
                Err(_) => {}
            }
            env.sleep(PAUSE * 2).await;
        }
    }

    async fn round(
        &self,
        node: &NodeStatus,
        address: &str,
        replaces: Option<NodeId>,
        gate: &Gate,
    ) -> Result<(), Error> {
        let (id, members) = (self.id(), &node.raft.membership);
        let own = node.disk.map(|(disk, _)| disk);
        // While this member catches up, its log can name an earlier voter with the same id.
        let is_mine = members.contact(id).is_some_and(|told| told.disk == own);
        if is_mine && members.is_voter(id) && !members.is_joint() {
            // Until the promotion is committed, another leader can undo it.
            let mut statuses = self.node.subscribe();
            let is_settled = |node: &NodeStatus| {
                node.raft.membership_index <= node.raft.commit || !node.raft.membership.is_voter(id)
            };
            let settled = statuses.wait_for(is_settled).await;
            if settled.map_or(true, |node| node.raft.membership.is_voter(id)) {
                return Ok(());
            }
        }
        let disk = own.map(|disk| disk.0);
        let deadline = self.link.env.now().saturating_add(Duration::MAX);
        // A member with data never adds itself: it may have been removed.
        if is_empty(node) {
            let address = address.to_owned();
            let add = MemberChange::Add {
                id,
                address,
                disk,
                replaces,
            };
            self.ask(&add, deadline).await?;
            gate.open();
        }
        let promote = MemberChange::Promote { id, disk, replaces };
        self.ask(&promote, deadline).await?;
        tracing::info!(id = id.0, "this member has joined the cluster, and votes");
        Ok(())
    }
}

/// Whether the member has never taken part on this disk.
fn is_empty(node: &NodeStatus) -> bool {
    matches!(node.disk, Some((_, DiskState::New))) && node.raft.last.index == Index::ZERO
}

/// Keeps the messages of Raft from a member with an empty disk, until the leader has added it.
///
/// Before that, the leader may know the member's id on another disk. The leader's greeting would
/// then stop the member.
#[derive(Clone, Debug)]
pub(crate) struct Gate(Arc<AtomicBool>);

impl Gate {
    /// A founder's gate is open from the start. [`Roster::join`] opens that of another member.
    pub(crate) fn new(is_open: bool) -> Self {
        Self(Arc::new(AtomicBool::new(is_open)))
    }

    pub(crate) fn around<T>(&self, transport: T) -> Gated<T> {
        let gate = self.clone();
        Gated { gate, transport }
    }

    pub(super) fn open(&self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// A transport that drops what arrives while its [`Gate`] is closed.
pub(crate) struct Gated<T> {
    gate: Gate,
    transport: T,
}

impl<T: Transport<Message = Message>> Transport for Gated<T> {
    type Message = Message;

    fn max_message_bytes(&self) -> usize {
        self.transport.max_message_bytes()
    }

    fn send(&mut self, transmit: Transmit<Message>) -> Result<(), Refused<Message>> {
        self.transport.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<Message>> {
        loop {
            let received = ready!(self.transport.poll_recv(cx));
            if self.gate.0.load(Ordering::Relaxed) {
                return Poll::Ready(received);
            }
        }
    }

    fn connect(&mut self, peer: NodeId, address: &str) {
        self.transport.connect(peer, address);
    }

    fn disconnect(&mut self, peer: NodeId) {
        self.transport.disconnect(peer);
    }

    fn accept_strangers(&mut self) {
        self.transport.accept_strangers();
    }

    fn report_new_connections(&mut self) {
        self.transport.report_new_connections();
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.transport.poll_close(cx)
    }
}
