//! The members of the cluster: listing, adding, promoting, replacing and removing them.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::Uri;
use quorate_clocks::NodeId;
use quorate_raft_core::{ChangeError, Membership, MembershipChange, Role, Status};
use quorate_raft_node::{ChangeFailed, NodeStatus};

use super::answer::{Answered, json};
use super::app::App;
use super::{Failure, addresses, request};
use crate::api::{
    AddMember, LogEntry, Member, MemberProgress, MemberRole, Members, ProblemKind, PromoteMember,
};

type IdInPath = Result<Path<u64>, PathRejection>;

/// What [`change`] does next.
enum Next {
    Change(MembershipChange),
    /// The members are as requested.
    Done,
    /// Try again when the status has changed. If the request times out, this is the answer.
    Wait(Failure),
}

pub(super) async fn list(State(app): State<Arc<App>>) -> Answered {
    let node = app.node.fresh_status().await;
    let node = node.map_err(|_| Failure::stopped())?;
    Ok(json(&members(&app, &node)))
}

/// The members, as this node knows them.
pub(super) fn members(app: &App, node: &NodeStatus) -> Members {
    let raft = &node.raft;
    let mut members = raft.membership.members().to_vec();
    members.sort_unstable();
    let members = members.into_iter().map(|id| Member {
        id: id.0,
        role: if raft.membership.is_learner(id) {
            MemberRole::Learner
        } else {
            MemberRole::Voter
        },
        address: app.addresses.raft(&raft.membership, id),
        http: app.addresses.http(&raft.membership, id),
        progress: progress(node, id),
    });
    Members {
        cluster: app.cluster.clone(),
        leader: raft.leader.map(|leader| leader.0),
        members: members.collect(),
        last_entry: LogEntry {
            term: raft.last.term.0,
            index: raft.last.index.0,
        },
        cluster_id: raft.cluster.map(|id| id.to_string()),
        recovery: None,
    }
}

fn progress(node: &NodeStatus, id: NodeId) -> Option<MemberProgress> {
    let raft = &node.raft;
    if raft.role != Role::Leader {
        return None;
    }
    let (active, matched) = if id == raft.id {
        (true, raft.last.index)
    } else {
        let peer = raft.peers.iter().find(|peer| peer.id == id)?;
        (peer.active, peer.matched)
    };
    let diverged = node.diverged.iter().find(|(member, _)| *member == id);
    Some(MemberProgress {
        active,
        behind: raft.last.index.0.saturating_sub(matched.0),
        diverged_at: diverged.map(|(_, index)| index.0),
    })
}

pub(super) async fn add(State(app): State<Arc<App>>, uri: Uri, body: Body) -> Answered {
    let AddMember { id, address, http } = request::json(&app, body).await?;
    let malformed = |field: &'static str| move |what| Failure::malformed(format!("{field} {what}"));
    let address = addresses::host_and_port(&address).map_err(malformed("address"))?;
    let http = http.unwrap_or_default();
    if !http.is_empty() {
        addresses::url(&http).map_err(malformed("http"))?;
    }
    let new = NodeId(id);
    change(&app, &uri, |raft| {
        if app.addresses.own.raft.is_empty() {
            // The next leader may have one.
            return Err(Failure::new(ProblemKind::NotApplied, format!(
                "a new member cannot reach node {0}, which leads: it does not tell its address. Restart node {0} with \
                 --advertise HOST:PORT",
                app.id.0
            )));
        }
        if raft.membership.is_voter(new) {
            return Err(conflict(format!(
                "node {id} is a member already. Use another --id. If node {id} has lost its data, remove it first: quorate \
                 members remove {id}"
            )));
        }
        let members = MembershipChange::of(raft.membership_index, &raft.membership);
        let members = members.learner(new).at(new, &address);
        Ok(Next::Change(members.clients_at(new, &http)))
    })
    .await?;
    list(State(app)).await
}

pub(super) async fn promote(
    State(app): State<Arc<App>>,
    id: IdInPath,
    uri: Uri,
    body: Body,
) -> Answered {
    let id = id_in(id)?;
    let body: Option<PromoteMember> = request::optional_json(&app, body).await?;
    let replaced = body.unwrap_or_default().replaces.map(NodeId);
    if replaced == Some(id) {
        return Err(Failure::malformed(format!(
            "node {} cannot replace itself. Remove it, and let it join again with an empty directory",
            id.0
        )));
    }
    change(&app, &uri, |raft| {
        let members = &raft.membership;
        // The node may have been started a moment ago.
        if !members.contains(id) {
            return Ok(Next::Wait(Failure::new(
                ProblemKind::NotFound,
                format!(
                    "node {0} is not a member. Start it first: quorate serve --id {0} --data DIR --listen ADDR --http ADDR \
                     --join ADDR",
                    id.0
                ),
            )));
        }
        let leaves = replaced.map(|old| still_member(members, old)).transpose()?;
        if members.is_voter(id) && leaves != Some(true) {
            return Ok(Next::Done);
        }
        if let Some(behind) = behind(raft, id) {
            return Ok(Next::Wait(behind));
        }
        let change = MembershipChange::of(raft.membership_index, members).voter(id);
        match replaced {
            Some(old) if leaves == Some(true) => without(raft, change, old).map(Next::Change),
            _ => Ok(Next::Change(change)),
        }
    })
    .await?;
    list(State(app)).await
}

pub(super) async fn remove(State(app): State<Arc<App>>, id: IdInPath, uri: Uri) -> Answered {
    let id = id_in(id)?;
    change(&app, &uri, |raft| {
        if !still_member(&raft.membership, id)? {
            return Ok(Next::Done);
        }
        let change = MembershipChange::of(raft.membership_index, &raft.membership);
        without(raft, change, id).map(Next::Change)
    })
    .await?;
    list(State(app)).await
}

fn id_in(path: IdInPath) -> Result<NodeId, Failure> {
    let Path(id) = path.map_err(|_| {
        Failure::malformed("the member in the path is not a number. Use the --id of the node")
    })?;
    Ok(NodeId(id))
}

/// Fails if the node has never been a member, which is probably a typing error.
fn still_member(members: &Membership, id: NodeId) -> Result<bool, Failure> {
    if members.contains(id) {
        return Ok(true);
    }
    if members.removed().contains(&id) {
        return Ok(false);
    }
    let ids: Vec<String> = members
        .members()
        .iter()
        .map(|id| id.0.to_string())
        .collect();
    Err(Failure::new(
        ProblemKind::NotFound,
        format!(
            "node {} is not a member. The members are {}",
            id.0,
            ids.join(", ")
        ),
    ))
}

/// Removes a member, unless the others could not continue without it.
fn without(
    raft: &Status,
    change: MembershipChange,
    id: NodeId,
) -> Result<MembershipChange, Failure> {
    let change = change.remove(id);
    let target = change
        .target()
        .map_err(|error| conflict(error.to_string()))?;
    if target.voters().is_empty() {
        return Err(conflict(format!(
            "node {} is the only voter. Add another member first",
            id.0
        )));
    }
    let answers = |voter| {
        voter == raft.id
            || raft
                .peers
                .iter()
                .any(|peer| peer.id == voter && peer.active)
    };
    if target.is_quorum(answers) {
        return Ok(change);
    }
    let silent: Vec<String> = target
        .voters()
        .members()
        .into_iter()
        .filter(|voter| !answers(*voter))
        .map(|voter| voter.0.to_string())
        .collect();
    Err(conflict(format!(
        "without node {}, the cluster would stop, because these voters do not answer: {}. Start or remove them first",
        id.0,
        silent.join(", ")
    )))
}

/// Whether a member still lacks entries that it needs before it may vote.
fn behind(raft: &Status, id: NodeId) -> Option<Failure> {
    if raft.membership.is_voter(id) {
        return None;
    }
    let peer = raft.peers.iter().find(|peer| peer.id == id)?;
    // A member that has the entry that added it can be reached in both directions. The core limits how many of the
    // newest entries it may lack.
    if peer.active && peer.matched >= raft.membership_index {
        return None;
    }
    let state = if peer.active {
        ""
    } else {
        ", and does not answer"
    };
    Some(Failure::new(
        ProblemKind::MemberBehind,
        format!(
            "node {} has {} of {} entries of the log{state}. Retry later",
            id.0, peer.matched.0, raft.last.index.0
        ),
    ))
}

/// Changes the members on the leader, and returns when the change is complete. `next` says what to do in a state of the
/// cluster.
async fn change(
    app: &App,
    uri: &Uri,
    next: impl Fn(&Status) -> Result<Next, Failure>,
) -> Result<(), Failure> {
    let mut reason = None;
    let changes = async {
        let mut statuses = app.node.subscribe();
        loop {
            let node = app.node.fresh_status().await;
            let raft = node.map_err(|_| Failure::stopped())?.raft;
            if raft.role != Role::Leader {
                return Err(app.redirect(raft.leader, uri));
            }
            // The status has the newest members in the log. Until they are committed, another leader can replace them.
            let is_complete = raft.membership_index <= raft.commit && !raft.membership.is_joint();
            reason = None;
            reason = match next(&raft)? {
                Next::Done if is_complete => return Ok(()),
                Next::Done => None,
                Next::Wait(why) => Some(why),
                Next::Change(change) => match app.node.change_membership(change).await {
                    Ok(_) => return Ok(()),
                    Err(ChangeFailed::Refused(ChangeError::NothingChanges)) if is_complete => {
                        return Ok(());
                    }
                    Err(ChangeFailed::Refused(ChangeError::NothingChanges)) => None,
                    Err(failed) if is_temporary(&failed) => Some(change_failed(failed)),
                    Err(failed) => return Err(change_failed(failed)),
                },
            };
            // The progress of the members and of earlier changes is in the status.
            if statuses.changed().await.is_err() {
                return Err(Failure::stopped());
            }
        }
    };
    match app.env.timeout(app.request_timeout, changes).await {
        Ok(changed) => changed,
        Err(_) => Err(reason.unwrap_or_else(|| unknown_outcome(app))),
    }
}

fn is_temporary(failed: &ChangeFailed) -> bool {
    matches!(
        failed,
        ChangeFailed::Refused(
            ChangeError::NotReady
                | ChangeError::Pending { .. }
                | ChangeError::Stale { .. }
                | ChangeError::Joint
                | ChangeError::NotCaughtUp { .. }
                | ChangeError::AddressNotRecorded { .. }
        )
    )
}

fn change_failed(failed: ChangeFailed) -> Failure {
    match failed {
        ChangeFailed::Refused(ChangeError::NotCaughtUp { id, matched, last }) => Failure::new(
            ProblemKind::MemberBehind,
            format!(
                "node {} has {} of {} entries of the log. Retry later",
                id.0, matched.0, last.0
            ),
        ),
        ChangeFailed::Refused(ChangeError::AddressNotRecorded { id, member }) => Failure::new(
            ProblemKind::NotApplied,
            format!(
                "node {} cannot join yet: node {1} has never reached the leader, or runs a version without `quorate members`. Start or \
                 upgrade node {1}, or remove it",
                id.0, member.0
            ),
        ),
        ChangeFailed::Refused(ChangeError::NotLeader { .. } | ChangeError::Transferring { .. })
        | ChangeFailed::Lost => Failure::new(
            ProblemKind::NotApplied,
            "the leader changed, and the members did not. Retry",
        ),
        ChangeFailed::Unknown => Failure::new(
            ProblemKind::UnknownOutcome,
            "the leader changed, and this node cannot tell whether the members did. Retry: a repeated change does no harm",
        ),
        ChangeFailed::Stopped => Failure::stopped(),
        ref failed if is_temporary(failed) => Failure::new(
            ProblemKind::NotApplied,
            "another change of the members is not complete yet. Retry later",
        ),
        other => conflict(other.to_string()),
    }
}

fn unknown_outcome(app: &App) -> Failure {
    Failure::new(
        ProblemKind::UnknownOutcome,
        format!(
            "no majority has confirmed the change within {} ms. It may be complete later. Retry: a repeated change does no \
             harm",
            app.request_timeout.as_millis()
        ),
    )
}

pub(super) fn conflict(detail: impl Into<String>) -> Failure {
    Failure::new(ProblemKind::MembershipConflict, detail)
}

/// Whether all members can read version 2 of [commands](crate::service::Command::encode_v2).
///
/// Nodes that cannot read it cannot read records in a membership either. The leader writes the first records only when all members
/// have shown that they can. A node that is added later has to read records before it can vote.
pub(super) fn all_read_v2(members: &Membership) -> bool {
    !members.contacts().is_empty() || members.members().len() == 1
}

/// Whether all members can read this version of [commands](crate::service::Command). A node that cannot read it stops at such a command.
pub(super) fn all_read(needed: u32, leader: &NodeStatus) -> bool {
    let told = &leader.state_versions;
    let reads = |id: &NodeId| {
        *id == leader.raft.id
            || told
                .iter()
                .any(|(member, version)| member == id && *version >= needed)
    };
    leader.raft.membership.members().iter().all(reads)
}

/// While this node leads, lets new members vote when they have caught up. Ends with the node.
pub(super) async fn maintain(app: &App) {
    let mut statuses = app.node.subscribe();
    loop {
        let raft = app.node.status().raft;
        let mut learners = raft.membership.learners().iter();
        if raft.role == Role::Leader
            && let Some(&id) = learners.find(|id| behind(&raft, **id).is_none())
        {
            let change = MembershipChange::of(raft.membership_index, &raft.membership);
            match app.node.change_membership(change.voter(id)).await {
                Ok(_) => tracing::info!(id = id.0, "a new member has caught up, and votes now"),
                Err(error) => tracing::debug!(id = id.0, %error, "a new member cannot vote yet"),
            }
        }
        if statuses.changed().await.is_err() {
            return;
        }
    }
}
