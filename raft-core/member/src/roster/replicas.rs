//! Read replicas: learners that get no vote unless an operator promotes them.
//!
//! The membership records them, so every leader knows them. A release without read replicas would
//! promote them, so a cluster with read replicas has no voter of such a release.

use std::sync::Arc;

use quorate_raft_node::env::Env;
use quorate_raft_node::{NodeId, NodeStatus, Status};

use super::steps::{Next, Obstacle, still_member, unchanged, without_vote_of};
use crate::start::peers::{Peers, ask, join_all};

/// The plan that adds a read replica, or gives it new addresses. An empty address stays as it is.
pub fn add(raft: &Status, id: NodeId, address: &str, for_clients: &str) -> Result<Next, Obstacle> {
    if raft.membership.is_voter(id) {
        return Err(Obstacle::IsVoter(id));
    }
    let change = unchanged(raft).read_replica(id).at(id, address);
    Ok(Next::Change(change.clients_at(id, for_clients)))
}

/// The plan that makes a member a read replica.
pub fn demote(leader: &NodeStatus, id: NodeId) -> Result<Next, Obstacle> {
    let raft = &leader.raft;
    let members = &raft.membership;
    if !still_member(members, id)? {
        return Err(Obstacle::NotAdded(id));
    }
    if members.is_read_replica(id) {
        return Ok(Next::Done);
    }
    without_vote_of(leader, unchanged(raft).read_replica(id), id)
}

/// Whether a node without data asks for another role than its id has. A member keeps its role after
/// the loss of its disk, so the node must ask again.
pub fn has_other_role(raft: &Status, id: NodeId, wants_replica: bool) -> bool {
    let members = &raft.membership;
    if wants_replica {
        members.is_voter(id) && members.contact(id).is_some_and(|it| it.disk.is_some())
    } else {
        members.is_read_replica(id)
    }
}

/// Asks members which release they run.
#[allow(missing_docs)]
pub struct Releases<'a> {
    pub env: &'a Arc<dyn Env>,
    pub peers: &'a dyn Peers,
    /// The address at which `peers` reach a member.
    pub address: &'a (dyn Fn(NodeId) -> Option<String> + Sync),
}

impl Releases<'_> {
    /// Fails unless the cluster has a read replica, or all members know them. A `newcomer` has
    /// shown that by its request.
    pub async fn allow_replica(
        &self,
        raft: &Status,
        newcomer: Option<NodeId>,
    ) -> Result<(), Obstacle> {
        if has_replicas(raft) {
            return Ok(());
        }
        let members = raft.membership.members().iter().copied();
        // An initial member that has never taken part has no address at which to ask. It must run
        // the release of the others anyway. If it returns as a read replica, it comes here too.
        let is_recorded = |id| raft.membership.contact(id).is_some();
        let is_absent =
            |id| is_recorded(raft.id) && !is_recorded(id) && (self.address)(id).is_none();
        let others =
            members.filter(|id| *id != raft.id && Some(*id) != newcomer && !is_absent(*id));
        let checked = join_all(others.map(|id| self.check(id)).collect()).await;
        checked.into_iter().collect()
    }

    /// Fails if the learner `id` could become a leader that promotes the read replicas.
    pub async fn allow_voter(&self, raft: &Status, id: NodeId) -> Result<(), Obstacle> {
        let members = &raft.membership;
        if has_replicas(raft) && members.is_learner(id) && !members.is_read_replica(id) {
            self.check(id).await?;
        }
        Ok(())
    }

    async fn check(&self, id: NodeId) -> Result<(), Obstacle> {
        let unknown = |why| Obstacle::UnknownRelease { id, why };
        let address = (self.address)(id).filter(|address| !address.is_empty());
        let address = address.ok_or_else(|| unknown("its address is unknown".to_owned()))?;
        let card = ask(self.env, self.peers, address).await.card;
        let card = card.map_err(unknown)?;
        if card.id.is_some_and(|found| found != id) {
            return Err(unknown("another node has its address".to_owned()));
        }
        card.process.map(drop).ok_or(Obstacle::OldRelease(id))
    }
}

fn has_replicas(raft: &Status) -> bool {
    let contacts = raft.membership.contacts();
    contacts.iter().any(|(_, contact)| contact.is_read_replica)
}
