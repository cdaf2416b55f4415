//! Read replicas: learners that get no vote unless an operator promotes them.
//!
//! The membership records them, so every leader knows them.

use quorate_raft_node::{NodeId, NodeStatus, Status};

use super::steps::{Next, Obstacle, still_member, unchanged, without_vote_of};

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
