//! Handing over the leadership, from any member.

use quorate_raft_node::{NodeId, TransferError, TransferFailed};

use super::Roster;
use super::handle::NotReady;
use super::requests::{MemberChange, Reply};
use crate::Error;
use crate::audience::Audience;

impl Roster {
    /// Hands over the leadership to the voter `to`, or with `None` to the one that can lead
    /// soonest. Works on any member, and returns the member that leads afterwards.
    ///
    /// Writes wait meanwhile, for at most an election timeout. The call is refused if the leader
    /// knows that `to` stalls, repairs its log or has [diverged](crate::Member::verify).
    pub async fn transfer(&self, to: Option<NodeId>) -> Result<NodeId, Error> {
        self.transfer_from(self.leader().await?, to).await
    }

    /// The request names the old leader, so that a retry does not hand the leadership back.
    pub(crate) async fn transfer_from(
        &self,
        from: NodeId,
        to: Option<NodeId>,
    ) -> Result<NodeId, Error> {
        let deadline = self.link.env.now().saturating_add(self.link.timeout);
        self.retry(&MemberChange::Transfer { from, to }, deadline)
            .await?;
        let unknown = |why| Error::Unknown(format!("the new leader is not known here: {why}"));
        self.leader().await.map_err(unknown)
    }

    /// The leader, after a majority has confirmed one.
    pub(crate) async fn leader(&self) -> Result<NodeId, Error> {
        self.ready_for(Audience::Maintenance).await?;
        let node = self.node.fresh_status().await.ok();
        let leader = node.and_then(|node| node.raft.leader);
        leader.ok_or_else(|| Error::NotDone(NotReady::NoLeader.to_string()))
    }

    /// The leader's side.
    pub(super) async fn transfer_as_leader(&self, from: NodeId, to: Option<NodeId>) -> Reply {
        let fits = |leader| to.map_or(leader != from, |to| leader == to);
        if fits(self.id()) {
            return Reply::Done;
        }
        match self.node.transfer(to).await {
            Ok(leader) if fits(leader) => Reply::Done,
            Ok(leader) => Reply::Unknown(format!("{leader} has won the election")),
            // After `GivenUp`, each retry would stop the writes for another election timeout.
            Err(
                why @ (TransferFailed::Refused(TransferError::CanNotLead { .. })
                | TransferFailed::NoSuccessor
                | TransferFailed::Unfit { .. }
                | TransferFailed::GivenUp { .. }),
            ) => Reply::Refused(why.to_string()),
            Err(TransferFailed::Refused(why)) => Reply::Later(why.to_string()),
            Err(why) => Reply::Unknown(why.to_string()),
        }
    }
}
