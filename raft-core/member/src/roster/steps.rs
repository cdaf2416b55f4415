//! The leader's side of a change of members. A plan looks at the leader's status and names the next
//! step; [`change`] takes it.
//!
//! A plan depends on the status alone. So a request can be repeated, also at the next leader. The
//! service, `Member` and `Groups` all judge their requests by these plans.

use quorate_clocks::Instant;
use quorate_raft_node::env::Env;
use quorate_raft_node::health::Condition;
use quorate_raft_node::{
    ChangeError, ChangeFailed, Index, Membership, MembershipChange, NodeId, NodeStatus, Role,
    Status,
};
use quorate_transport::phrases::STILL_ANSWERS;

use super::Handle;
use crate::settings::RAISE_VERSION;

/// What [`change`] does next.
#[derive(Debug)]
pub enum Next {
    /// Make this change, which completes the plan.
    Change(MembershipChange),
    /// The members are as requested.
    Done,
    /// Try again when the status has changed. At the deadline, this is the error.
    Wait(Obstacle),
}

/// Why a change is not complete. The service replaces the texts that name settings.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum Obstacle {
    #[error("this node is not the leader")]
    NotLeader(Option<NodeId>),
    #[error("no majority has confirmed the change")]
    Unconfirmed,
    #[error("node {} is not a member. The members are {}", id.0, numbers(members))]
    NeverMember { id: NodeId, members: Vec<NodeId> },
    #[error("node {} is not a member", .0.0)]
    NotAdded(NodeId),
    #[error(
        "node {id} is a member already, on another disk. Use another id. If node {id} has lost \
         data, empty its directory, and set `replaces` to {id}",
        id = .0.0
    )]
    Taken(NodeId),
    #[error("node {} is a member already, at {address}. Use another id", id.0)]
    OtherAddress { id: NodeId, address: String },
    #[error("node {} {STILL_ANSWERS}", .0.0)]
    Answers(NodeId),
    #[error(
        "node {} votes already, so it cannot take the place of node {old}. Name a new member. To \
         have one voter less, remove node {old}",
        id.0, old = old.0
    )]
    BothVote { id: NodeId, old: NodeId },
    #[error(
        "node {} has not announced `App::VERSION` {needed}, which the cluster has reached. {}",
        id.0,
        RAISE_VERSION
    )]
    TooOld { id: NodeId, needed: u32 },
    #[error("node {} is the only voter. Add another member first", .0.0)]
    OnlyVoter(NodeId),
    #[error(
        "without node {}, the cluster would stop, because these voters do not answer: {}. Start \
         or remove them first",
        id.0, numbers(silent)
    )]
    WouldStop { id: NodeId, silent: Vec<NodeId> },
    #[error(
        "node {} is the last voter that may lead: node {other} {condition}. {}",
        id.0,
        advice_on_last_leader(*other, *condition),
        other = other.0
    )]
    LastLeader {
        id: NodeId,
        /// A voter that would remain, and why it may not lead.
        other: NodeId,
        condition: Condition,
    },
    #[error(
        "node {} has {} of {} entries of the log{}. Retry later",
        id.0, matched.0, last.0, if *answers { "" } else { ", and does not answer" }
    )]
    Behind {
        id: NodeId,
        matched: Index,
        last: Index,
        answers: bool,
    },
    #[error(
        "node {} is a voter, so it cannot join as a read replica. Start it as a voter, and demote \
         it",
        .0.0
    )]
    IsVoter(NodeId),
    #[error("another change of the members is not complete yet. Retry later")]
    Busy,
    #[error(transparent)]
    Failed(ChangeFailed),
}

fn advice_on_last_leader(other: NodeId, condition: Condition) -> String {
    let other = other.0;
    if condition == Condition::Diverged {
        format!(
            "Replace node {other} first, or accept its data with `quorate members clear-diverged \
             {other}`"
        )
    } else {
        format!("Retry when node {other} has recovered, or add a voter first")
    }
}

fn numbers(ids: &[NodeId]) -> String {
    Vec::from_iter(ids.iter().map(|id| id.0.to_string())).join(", ")
}

/// Follows a plan on the leader, and returns when the change is complete.
///
/// A node counts as active for an election timeout after it has stopped. So before the voters
/// change, the leader appends a [`roll_call`], and waits until a quorum of the new voters has it.
pub async fn change(
    node: &dyn Handle,
    env: &(dyn Env + 'static),
    deadline: Instant,
    plan: impl Fn(&NodeStatus) -> Result<Next, Obstacle> + Sync,
) -> Result<(), Obstacle> {
    follow(node, env, deadline, &plan).await
}

async fn follow(
    node: &dyn Handle,
    env: &(dyn Env + 'static),
    deadline: Instant,
    plan: &(dyn Fn(&NodeStatus) -> Result<Next, Obstacle> + Sync),
) -> Result<(), Obstacle> {
    const STOPPED: Obstacle = Obstacle::Failed(ChangeFailed::Stopped);
    let mut reason = None;
    let changes = async {
        let mut statuses = node.subscribe();
        let mut called_at = None;
        loop {
            let leader = node.fresh_status().await.map_err(|_| STOPPED)?;
            let raft = &leader.raft;
            if raft.role != Role::Leader {
                return Err(Obstacle::NotLeader(raft.leader));
            }
            // The status has the newest members in the log. Until they are committed, another
            // leader can replace them.
            let is_complete = raft.membership_index <= raft.commit && !raft.membership.is_joint();
            reason = None;
            let mut next = plan(&leader)?;
            if let Next::Change(change) = &next
                && let Some(absent) = absent_voter(raft, change, called_at)
            {
                next = Next::Wait(absent);
                if called_at.is_none() {
                    reason = Some(Obstacle::Busy);
                    match node.change(roll_call(raft)).await {
                        Ok(position) => {
                            called_at = Some(position.index);
                            continue;
                        }
                        Err(failed) => {
                            next = Next::Wait(temporary(failed).map_err(Obstacle::Failed)?)
                        }
                    }
                }
            }
            reason = match next {
                Next::Done if is_complete => return Ok(()),
                Next::Done => None,
                Next::Wait(why) => Some(why),
                Next::Change(change) => match node.change(change).await {
                    Ok(_) => return Ok(()),
                    Err(ChangeFailed::Refused(ChangeError::NothingChanges)) if is_complete => {
                        return Ok(());
                    }
                    Err(ChangeFailed::Refused(ChangeError::NothingChanges)) => None,
                    Err(failed) => Some(temporary(failed).map_err(Obstacle::Failed)?),
                },
            };
            // The progress of the members and of earlier changes is in the status.
            statuses.changed().await.map_err(|_| STOPPED)?;
        }
    };
    match env.timeout_at(deadline, changes).await {
        Ok(changed) => changed,
        Err(_) => Err(reason.unwrap_or(Obstacle::Unconfirmed)),
    }
}

/// A change that repeats the current members. Whoever acknowledges it has answered just now.
pub fn roll_call(raft: &Status) -> MembershipChange {
    // The core accepts any change with an address, and an empty address stays as it is.
    unchanged(raft).at(raft.id, "")
}

/// A voter that the new quorum needs, and that lacks the roll call at the index `called_at`.
fn absent_voter(
    raft: &Status,
    change: &MembershipChange,
    called_at: Option<Index>,
) -> Option<Obstacle> {
    debug_assert_eq!(raft.role, Role::Leader);
    let target = change.target().ok()?;
    let has_call = |matched| called_at.is_some_and(|index| matched >= index);
    let mut absent = raft.peers.iter().filter(|peer| !has_call(peer.matched));
    let is_present = |id| absent.clone().all(|peer| peer.id != id);
    if target.voters() == raft.membership.voters() || target.is_quorum(is_present) {
        return None;
    }
    let peer = absent.find(|peer| target.is_voter(peer.id))?;
    Some(Obstacle::Behind {
        id: peer.id,
        matched: peer.matched,
        last: raft.last.index,
        answers: peer.active,
    })
}

/// The reason to wait, if this leader can make the change later.
fn temporary(failed: ChangeFailed) -> Result<Obstacle, ChangeFailed> {
    match failed {
        ChangeFailed::Refused(
            ChangeError::NotReady
            | ChangeError::Pending { .. }
            | ChangeError::Stale { .. }
            | ChangeError::Joint,
        ) => Ok(Obstacle::Busy),
        ChangeFailed::Refused(ChangeError::NotCaughtUp { id, matched, last }) => {
            Ok(Obstacle::Behind {
                id,
                matched,
                last,
                answers: true,
            })
        }
        failed => Err(failed),
    }
}

/// The plan that adds a learner, or gives it new addresses. An empty address stays as it is.
pub fn add(raft: &Status, id: NodeId, address: &str, for_clients: &str) -> Result<Next, Obstacle> {
    if raft.membership.is_voter(id) {
        return Err(Obstacle::Taken(id));
    }
    let change = unchanged(raft).learner(id).at(id, address);
    Ok(Next::Change(change.clients_at(id, for_clients)))
}

/// The plan that makes a learner a voter when it has caught up. `replaced` leaves in the same step.
pub fn promote(
    leader: &NodeStatus,
    id: NodeId,
    replaced: Option<NodeId>,
) -> Result<Next, Obstacle> {
    let raft = &leader.raft;
    let members = &raft.membership;
    // The node may have been started a moment ago.
    if !members.contains(id) {
        return Ok(Next::Wait(Obstacle::NotAdded(id)));
    }
    let leaves = match replaced {
        Some(old) => still_member(members, old)?.then_some(old),
        None => None,
    };
    if members.is_voter(id) && leaves.is_none() {
        return Ok(Next::Done);
    }
    leaves.map_or(Ok(()), |old| check_replacement(raft, id, old, true))?;
    if let Some(behind) = behind(raft, id) {
        return Ok(Next::Wait(behind));
    }
    let change = unchanged(raft).voter(id);
    match leaves {
        Some(old) => without_vote_of(leader, change.remove(old), old),
        None => Ok(Next::Change(change)),
    }
}

/// Like [`promote`], for an operator's request in a cluster whose learners get their votes unasked.
///
/// A voter that replaces itself is a learner for a moment. In the place of one of the other two, it
/// would leave two voters. So this plan waits for its vote, and the request is then refused.
pub fn promote_on_request(
    leader: &NodeStatus,
    id: NodeId,
    replaced: Option<NodeId>,
) -> Result<Next, Obstacle> {
    let raft = &leader.raft;
    let voters = raft.membership.voters().members();
    let is_working_voter = |old| voters.contains(&old) && answers(raft, old);
    if awaits_vote(raft, id) && voters.len() == 2 && replaced.is_some_and(is_working_voter) {
        return Ok(Next::Wait(behind(raft, id).unwrap_or(Obstacle::Busy)));
    }
    promote(leader, id, replaced)
}

/// The plan that removes a member.
pub fn remove(leader: &NodeStatus, id: NodeId) -> Result<Next, Obstacle> {
    if still_member(&leader.raft.membership, id)? {
        without_vote_of(leader, unchanged(&leader.raft).remove(id), id)
    } else {
        Ok(Next::Done)
    }
}

/// The plan that frees an id for a node without data, unless the member with that id still answers.
pub fn evict(leader: &NodeStatus, id: NodeId, disk: Option<u128>) -> Result<Next, Obstacle> {
    if !is_taken(&leader.raft, id, disk) {
        Ok(Next::Done)
    } else if answers(&leader.raft, id) {
        Ok(Next::Wait(Obstacle::Answers(id)))
    } else {
        remove(leader, id)
    }
}

/// Whether a member has this id on another disk than `disk`. The service names no disk, because it
/// asks before it has one.
///
/// Only a known disk can take the seat of a voter that has never taken part. A cluster without an
/// id may just not have recorded the disks of its voters.
pub fn is_taken(raft: &Status, id: NodeId, disk: Option<u128>) -> bool {
    match raft.membership.contact(id).and_then(|contact| contact.disk) {
        Some(recorded) => Some(recorded.0) != disk,
        None => raft.membership.is_voter(id) && (disk.is_none() || raft.cluster.is_none()),
    }
}

/// Fails if putting `id` in the place of `old` would only remove a voter. In a joint membership,
/// that replacement may be under way.
///
/// If a newcomer `votes_unasked`, it can do so before the replacement is requested. An initial
/// member is no such newcomer, and neither is the third of three working voters.
pub(super) fn check_replacement(
    raft: &Status,
    id: NodeId,
    old: NodeId,
    votes_unasked: bool,
) -> Result<(), Obstacle> {
    let members = &raft.membership;
    let may_be_new = votes_unasked
        && members.contact(id).is_none_or(|told| told.has_joined)
        && (members.voters().members().len() != 3 || !answers(raft, old));
    if members.is_voter(id) && members.is_voter(old) && !members.is_joint() && !may_be_new {
        return Err(Obstacle::BothVote { id, old });
    }
    Ok(())
}

pub(super) fn unchanged(raft: &Status) -> MembershipChange {
    MembershipChange::of(raft.membership_index, &raft.membership)
}

/// Fails if the node has never been a member, which is probably a typing error.
pub(super) fn still_member(members: &Membership, id: NodeId) -> Result<bool, Obstacle> {
    if members.contains(id) || members.removed().contains(&id) {
        return Ok(members.contains(id));
    }
    let members = members.members().to_vec();
    Err(Obstacle::NeverMember { id, members })
}

/// Whether the leader has heard from a member within an election timeout.
pub fn answers(raft: &Status, id: NodeId) -> bool {
    id == raft.id || raft.peers.iter().any(|peer| peer.id == id && peer.active)
}

/// Makes a change after which `id` has no vote, unless the others could not continue then.
pub(super) fn without_vote_of(
    leader: &NodeStatus,
    change: MembershipChange,
    id: NodeId,
) -> Result<Next, Obstacle> {
    let raft = &leader.raft;
    let invalid = |error| Obstacle::Failed(ChangeError::Invalid(error).into());
    let target = change.target().map_err(invalid)?;
    if target.voters().is_empty() {
        return Err(Obstacle::OnlyVoter(id));
    }
    if !target.is_quorum(|voter| answers(raft, voter)) {
        let mut silent = target.voters().members();
        silent.retain(|voter| !answers(raft, *voter));
        return Err(Obstacle::WouldStop { id, silent });
    }
    check_leader_remains(leader, &target, id)?;
    Ok(Next::Change(change))
}

/// Fails if `id` may lead, and no voter of `target` may. A member that may not lead can always go,
/// so this refuses no repair.
fn check_leader_remains(
    leader: &NodeStatus,
    target: &Membership,
    id: NodeId,
) -> Result<(), Obstacle> {
    // The change gives a learner of `target` its vote.
    let matters = |it: &Condition| !it.may_lead() && *it != Condition::LacksVote;
    let against = |id| leader.conditions(id).iter().find(matters);
    if !leader.raft.membership.can_lead(id) || against(id).is_some() {
        return Ok(());
    }
    let remaining = target.members().iter().filter(|it| target.can_lead(**it));
    let unfit: Option<Vec<_>> = remaining.map(|&it| Some((it, against(it)?))).collect();
    // A condition that passes by itself comes first, because a retry then helps.
    let nearest = unfit.into_iter().flatten();
    match nearest.min_by_key(|(_, it)| *it == Condition::Diverged) {
        Some((other, condition)) => Err(Obstacle::LastLeader {
            id,
            other,
            condition,
        }),
        None => Ok(()),
    }
}

/// Whether a member still lacks entries that it needs before it may vote.
fn behind(raft: &Status, id: NodeId) -> Option<Obstacle> {
    if raft.membership.is_voter(id) {
        return None;
    }
    let peer = raft.peers.iter().find(|peer| peer.id == id)?;
    // A member that has the entry that added it can be reached in both directions. The core limits
    // how many of the newest entries it may lack.
    let has_caught_up = peer.active && peer.matched >= raft.membership_index;
    (!has_caught_up).then_some(Obstacle::Behind {
        id,
        matched: peer.matched,
        last: raft.last.index,
        answers: peer.active,
    })
}

fn awaits_vote(raft: &Status, id: NodeId) -> bool {
    raft.membership.is_learner(id) && !raft.membership.is_read_replica(id)
}

/// While the node leads, lets all learners but the read replicas vote when they have caught up.
/// Ends with the node.
///
/// A `Member` does not run this: a replacement would become a further voter before its predecessor
/// leaves.
pub async fn promote_learners(node: &dyn Handle) {
    let mut statuses = node.subscribe();
    loop {
        let raft = statuses.borrow().raft.clone();
        let is_due = |id: &NodeId| {
            raft.role == Role::Leader && awaits_vote(&raft, *id) && behind(&raft, *id).is_none()
        };
        if let Some(id) = raft.membership.learners().iter().copied().find(is_due) {
            match node.change(unchanged(&raft).voter(id)).await {
                Ok(_) => tracing::info!(id = id.0, "a new member has caught up, and votes now"),
                Err(error) => tracing::debug!(id = id.0, %error, "a new member cannot vote yet"),
            }
        }
        if statuses.changed().await.is_err() {
            return;
        }
    }
}

/// Whether all other members have told the leader a state version of at least `needed`.
pub fn all_read(needed: u32, leader: &NodeStatus) -> bool {
    let told = &leader.state_versions;
    let reads = |id: &NodeId| {
        *id == leader.raft.id
            || told
                .iter()
                .any(|(member, version)| member == id && *version >= needed)
    };
    leader.raft.membership.members().iter().all(reads)
}
