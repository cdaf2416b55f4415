//! Leadership transfers and elections.

use std::io;

use quorate_clocks::NodeId;
use quorate_raft_core::{Explanation, Index};
use tokio::sync::oneshot;

use crate::command::Command;
use crate::{Node, Replicated, Stopped, TransferFailed};

impl<S: Replicated> Node<S> {
    /// Transfers the leadership to another voter, and waits until there is a new leader. Returns
    /// the new leader, which is nearly always `to`. Before you stop a leader, you need not call it:
    /// [`shutdown`](Self::shutdown) hands over first.
    ///
    /// Meanwhile, proposals and lease reads are refused, for at most an election timeout.
    ///
    /// ```
    /// # use quorate_raft_node::{Node, StateMachine, TransferFailed};
    /// use quorate_raft_node::NodeId;
    ///
    /// /// Moves the leadership to the machine that is closest to the clients.
    /// async fn move_to<S: StateMachine>(node: &Node<S>, closest: NodeId) -> Result<(), TransferFailed> {
    ///     let leader = node.transfer_leadership(closest).await?;
    ///     println!("{leader} leads");
    ///     Ok(())
    /// }
    /// ```
    pub fn transfer_leadership(
        &self,
        to: NodeId,
    ) -> impl Future<Output = Result<NodeId, TransferFailed>> + Send + use<S> {
        self.request_handover(Some(to))
    }

    /// Like [`transfer_leadership`](Self::transfer_leadership), but chooses the successor. It
    /// avoids a voter that [stalls](crate::Stall) or has diverged, then one that is not being sent
    /// entries, then one with a slow disk, and then one with a longer
    /// [`election_delay`](crate::Config::election_delay). Of the rest, it takes the longest log.
    ///
    /// [`shutdown`](Self::shutdown) does this, too. Call it before that if your program still has
    /// to finish other work, such as the requests of slow clients: then others can write meanwhile.
    pub fn hand_over(
        &self,
    ) -> impl Future<Output = Result<NodeId, TransferFailed>> + Send + use<S> {
        self.request_handover(None)
    }

    fn request_handover(
        &self,
        to: Option<NodeId>,
    ) -> impl Future<Output = Result<NodeId, TransferFailed>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            let queued = inbox.send(Command::Handover { to, reply }).await;
            queued.map_err(|_| TransferFailed::Stopped)?;
            answer.await.unwrap_or(Err(TransferFailed::Stopped))
        }
    }

    /// Makes this node stand for election now, without waiting for the election timeout. It cannot
    /// disturb a working leader, because it first asks the others whether they still hear one. Does
    /// not wait for the result.
    ///
    /// If this node has promised a leader not to vote, or has just restarted, it first waits for up
    /// to an election timeout: see [`Raft::campaign`](quorate_raft_core::Raft::campaign).
    pub fn campaign(&self) -> impl Future<Output = Result<(), TransferFailed>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            let queued = inbox.send(Command::Campaign { reply }).await;
            queued.map_err(|_| TransferFailed::Stopped)?;
            answer.await.unwrap_or(Err(TransferFailed::Stopped))
        }
    }

    /// Tells this node that the leader is certainly gone, for example because its machine was
    /// turned off, so that it can vote for another one immediately.
    ///
    /// Returns `false` if this node leads, or while a lease may rely on its vote, as for
    /// [`campaign`](Self::campaign).
    pub fn forget_leader(&self) -> impl Future<Output = Result<bool, Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            inbox.send(Command::ForgetLeader { reply }).await?;
            answer.await.map_err(|_| Stopped)
        }
    }

    /// Replaces [`Config::founding`](crate::Config::founding), for a program that first looks for a
    /// running cluster.
    #[doc(hidden)]
    pub fn set_founding(&self, founding: crate::Founding) {
        self.inbox().post(Command::SetFounding(founding));
    }

    /// Makes the next snapshot due at once.
    #[doc(hidden)]
    pub fn request_snapshot(&self) {
        self.inbox().post(Command::Snapshot);
    }

    /// Durably marks this member's state as diverged at an index, or with `None` clears the mark. A
    /// marked member lists itself in its status, hands over, and sends no snapshot.
    #[doc(hidden)]
    pub fn mark_diverged(
        &self,
        found_at: Option<Index>,
    ) -> impl Future<Output = io::Result<()>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            let queued = inbox.send(Command::Mark { found_at, reply }).await;
            queued.map_err(io::Error::other)?;
            answer.await.map_err(|_| io::Error::other(Stopped))?
        }
    }

    /// Notes that a comparison of whole states has ended in a tie, or else with a quorum. A tie
    /// needs attention until a later comparison has a quorum, or the mark is cleared.
    #[doc(hidden)]
    pub fn note_comparison(
        &self,
        at: Index,
        is_tie: bool,
    ) -> impl Future<Output = Result<(), Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            inbox.send(Command::Compared { at, is_tie, reply }).await?;
            answer.await.map_err(|_| Stopped)
        }
    }

    /// Offers an address to try while `peer` is silent. On a host, it serves all groups.
    #[doc(hidden)]
    pub fn suggest_address(&self, peer: NodeId, address: String) {
        self.inbox().post(Command::SuggestAddress(peer, address));
    }

    /// Explains why there is no leader, what a commit waits for, or why a member lags. Print the
    /// result with `Display`.
    pub fn explain(&self) -> impl Future<Output = Result<Explanation, Stopped>> + Send + use<S> {
        let inbox = self.inbox();
        async move {
            let (reply, answer) = oneshot::channel();
            inbox.send(Command::Explain { reply }).await?;
            answer.await.map_err(|_| Stopped)
        }
    }
}
