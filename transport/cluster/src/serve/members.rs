//! The members of the cluster: listing, adding, promoting, demoting, replacing and removing them,
//! and choosing their leader.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, Uri};
use quorate_clocks::NodeId;
use quorate_raft::Report;
use quorate_raft::seam::host_and_port;
use quorate_raft::seam::replicas;
use quorate_raft::seam::steps::{self, Next, Obstacle};
use quorate_raft_core::{ChangeError, Role, Status};
use quorate_raft_node::health::Condition;
use quorate_raft_node::{ChangeFailed, NodeStatus, TransferError, TransferFailed};

use super::answer::{Answered, json};
use super::app::App;
use super::backup::VERSION_TIMEOUT;
use super::cards::BACKUP_VERSION;
use super::direct::{health, member_id};
use super::{Failure, addresses, request};
use crate::api::header::SEEN_INDEX;
use crate::api::{
    AddMember, Member, MemberRole, Members, Problem, ProblemKind, PromoteMember, Transfer,
};
use crate::serve::report::members_of;

type IdInPath = Result<Path<u64>, PathRejection>;

pub(super) async fn list(State(app): State<Arc<App>>) -> Answered {
    let node = app.fresh_status().await?;
    let mut view = members(&app, &node);
    view.health = app.health_report(&node);
    Ok(json(&view))
}

/// The members, as this node knows them.
pub(super) fn members(app: &App, node: &NodeStatus) -> Members {
    let mut report = Report::of(node);
    if let Some(details) = &mut report.survivor {
        details.seeds.clone_from(&app.hints.joined_through);
    }
    let mut view = members_of(&app.cluster, &report);
    // A learner without entries knows no member. If it has moved, the others need its address.
    if view.members.is_empty() && view.cluster_id.is_some() {
        let mut own = Member::voter(app.id.0, None, None);
        own.role = MemberRole::Learner;
        view.members.push(own);
    }
    for member in &mut view.members {
        member.address = app.addresses.raft(&node.raft.membership, NodeId(member.id));
        member.http = app.addresses.http(&node.raft.membership, NodeId(member.id));
    }
    view
}

pub(super) async fn add(
    State(app): State<Arc<App>>,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Answered {
    let AddMember {
        id,
        address,
        http,
        replaces_itself,
        read_replica,
        ..
    } = request::json(&app, body).await?;
    let malformed = |field: &'static str| move |what| Failure::malformed(format!("{field} {what}"));
    let address = host_and_port(&address).map_err(malformed("address"))?;
    let seen = request::single_header(&headers, SEEN_INDEX)?;
    let seen = (seen.map(str::parse::<u64>).transpose())
        .map_err(|_| Failure::malformed(format!("the {SEEN_INDEX} header must be a number")))?;
    let http = http.unwrap_or_default();
    if !http.is_empty() {
        addresses::url(&http).map_err(malformed("http"))?;
    }
    if app.addresses.own.raft.is_empty() {
        let raft = app.node.status().raft;
        if raft.role != Role::Leader {
            return Err(app.redirect(raft.leader, &uri));
        }
        // The next leader may have an address.
        return Err(Failure::new(
            ProblemKind::NotApplied,
            format!(
                "a new member cannot reach node {0}, which leads: it does not tell its address. \
                 Restart node {0} with --advertise HOST:PORT",
                app.id.0
            ),
        ));
    }
    app.desk.check_newcomer(NodeId(id)).map_err(conflict)?;
    // A proxy can deliver a request long after its sender has joined and was removed.
    let is_late = |raft: &Status| {
        raft.membership.removed().contains(&NodeId(id))
            && seen.is_some_and(|seen| seen < raft.membership_index.0)
    };
    let raft = app.fresh_status().await?.raft;
    if raft.role == Role::Leader && is_late(&raft) {
        let detail = format!(
            "node {id} was removed, and the members have changed since this request was made. \
             List the members, and ask again"
        );
        return Err(Failure::new(ProblemKind::RevisionMismatch, detail));
    }
    // The node asks again, with the role that it finds in the list of the members.
    if replaces_itself && replicas::has_other_role(&raft, NodeId(id), read_replica) {
        let detail = format!(
            "node {id} keeps its role, so `read_replica` must be {}",
            !read_replica
        );
        return Err(Failure::new(ProblemKind::NotApplied, detail));
    }
    if raft.role == Role::Leader {
        check_version(&app, id, &http).await?;
    }
    if read_replica {
        allow_replica(&app, &uri).await?;
    }
    if replaces_itself {
        free_id(&app, &uri, NodeId(id)).await?;
    }
    let add = if read_replica {
        replicas::add
    } else {
        steps::add
    };
    let plan = |it: &NodeStatus| {
        // The request may have waited for another removal than its own.
        if !replaces_itself && is_late(&it.raft) {
            return Err(Obstacle::Busy);
        }
        add(&it.raft, NodeId(id), &address, &http)
    };
    change(app, &uri, plan).await
}

pub(super) async fn demote(State(app): State<Arc<App>>, id: IdInPath, uri: Uri) -> Answered {
    let id = id_in(id)?;
    allow_replica(&app, &uri).await?;
    change(app, &uri, |it| replicas::demote(it, id)).await
}

/// Refuses a new node of 0.1.4 once the log has a command that it cannot read. It could become a
/// voter before it stops at that command. A node that does not answer at `http` is let in.
async fn check_version(app: &App, id: u64, http: &str) -> Result<(), Failure> {
    let has_seen_v5 = app.read_local(|service, _| service.has_seen_v5());
    if http.is_empty() || !matches!(has_seen_v5.await, Ok(true)) {
        return Ok(());
    }
    let answer = app.env.timeout(VERSION_TIMEOUT, health(&app.client, http));
    let headers = answer.await.unwrap_or_default();
    if member_id(&headers, None) == Some(id) && !headers.contains_key(BACKUP_VERSION) {
        return Err(conflict(format!(
            "node {id} runs 0.1.4, which cannot read the log of this cluster. Upgrade node {id}"
        )));
    }
    Ok(())
}

async fn allow_replica(app: &App, uri: &Uri) -> Result<(), Failure> {
    let raft = app.fresh_status().await?.raft;
    if raft.role != Role::Leader {
        return Err(app.redirect(raft.leader, uri));
    }
    let has_second_voter = app.desk.check_second_voter();
    has_second_voter.map_err(|why| Failure::new(ProblemKind::NotApplied, why))
}

/// Removes the member that has the id of a node without data. If that member runs, the refusal is
/// final: a node that waited would replace the member at its next restart.
async fn free_id(app: &App, uri: &Uri, id: NodeId) -> Result<(), Failure> {
    let deadline = app.env.now().saturating_add(app.request_timeout);
    let before = app.fresh_status().await?.raft;
    // A member also counts as active for a while after its crash. Only its acknowledgement of an
    // entry that is newer than this request shows that it runs.
    if steps::is_taken(&before, id, None) && steps::answers(&before, id) {
        let plan = |it: &NodeStatus| Ok(Next::Change(steps::roll_call(&it.raft)));
        let called = steps::change(&app.node, &*app.env, deadline, plan).await;
        called.map_err(|obstacle| failure(app, uri, obstacle))?;
    }
    let plan = |leader: &NodeStatus| {
        let raft = &leader.raft;
        let has_acknowledged = raft.term == before.term
            && (raft.peers.iter()).any(|peer| peer.id == id && peer.matched > before.last.index);
        if steps::is_taken(raft, id, None) && (id == raft.id || has_acknowledged) {
            return Err(Obstacle::Taken(id));
        }
        // A refusal would end the new node, but the silent voters may come back.
        Ok(steps::evict(leader, id, None).unwrap_or(Next::Wait(Obstacle::Unconfirmed)))
    };
    let freed = steps::change(&app.node, &*app.env, deadline, plan).await;
    freed.map_err(|obstacle| match obstacle {
        Obstacle::Taken(id) => {
            let detail = Obstacle::Answers(id).to_string();
            let mut problem = Problem::new(ProblemKind::MembershipConflict, detail);
            problem.running_member = Some(id.0);
            Failure::of(problem)
        }
        other => failure(app, uri, other),
    })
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
            "node {} cannot replace itself. Remove it, and let it join again with an empty \
             directory",
            id.0
        )));
    }
    change(app, &uri, |it| steps::promote_on_request(it, id, replaced)).await
}

pub(super) async fn remove(State(app): State<Arc<App>>, id: IdInPath, uri: Uri) -> Answered {
    let id = id_in(id)?;
    change(app, &uri, |it| steps::remove(it, id)).await
}

pub(super) async fn transfer(State(app): State<Arc<App>>, uri: Uri, body: Body) -> Answered {
    let body: Option<Transfer> = request::optional_json(&app, body).await?;
    let Transfer { from, to } = body.unwrap_or_default();
    let raft = app.fresh_status().await?.raft;
    if raft.role != Role::Leader {
        return Err(app.redirect(raft.leader, &uri));
    }
    let from = from.map_or(app.id, NodeId);
    let fits = |leader| to.map_or(leader != from, |to| leader == NodeId(to));
    if fits(app.id) {
        return list(State(app)).await;
    }
    let transferred = match to {
        Some(to) => app.node.transfer_leadership(NodeId(to)).await,
        None => app.node.hand_over().await,
    };
    let retry = |why: String| Failure::new(ProblemKind::NotApplied, format!("{why}. Retry"));
    match transferred {
        Ok(leader) if fits(leader) => list(State(app)).await,
        Ok(leader) => Err(retry(format!("node {} has won the election", leader.0))),
        // After `GivenUp`, each retry would stop the writes for another election timeout.
        Err(
            why @ (TransferFailed::Refused(TransferError::CanNotLead { .. })
            | TransferFailed::NoSuccessor
            | TransferFailed::Unfit { .. }
            | TransferFailed::GivenUp { .. }),
        ) => Err(conflict(why.to_string())),
        Err(why) => Err(retry(why.to_string())),
    }
}

pub(super) async fn clear_diverged(State(app): State<Arc<App>>, id: IdInPath) -> Answered {
    let NodeId(id) = id_in(id)?;
    if id != app.id.0 {
        return Err(conflict(format!(
            "this is node {}. Send the request to node {id} itself",
            app.id.0
        )));
    }
    app.node.mark_diverged(None).await.map_err(|error| {
        let detail = format!("cannot clear the divergence of node {id}: {error}");
        Failure::new(ProblemKind::NotReady, detail)
    })?;
    list(State(app)).await
}

fn id_in(path: IdInPath) -> Result<NodeId, Failure> {
    let Path(id) = path.map_err(|_| {
        Failure::malformed("the member in the path is not a number. Use the --id of the node")
    })?;
    Ok(NodeId(id))
}

/// Changes the members on the leader, and lists them when the change is complete.
async fn change(
    app: Arc<App>,
    uri: &Uri,
    plan: impl Fn(&NodeStatus) -> Result<Next, Obstacle> + Sync,
) -> Answered {
    let deadline = app.env.now().saturating_add(app.request_timeout);
    let changed = steps::change(&app.node, &*app.env, deadline, plan).await;
    changed.map_err(|obstacle| failure(&app, uri, obstacle))?;
    list(State(app)).await
}

fn failure(app: &App, uri: &Uri, obstacle: Obstacle) -> Failure {
    let text = obstacle.to_string();
    match obstacle {
        Obstacle::NotLeader(leader) => app.redirect(leader, uri),
        Obstacle::Unconfirmed => Failure::new(
            ProblemKind::UnknownOutcome,
            format!(
                "{text} within {} ms. It may be complete later. Retry: a repeated change does no \
                 harm",
                app.request_timeout.as_millis()
            ),
        ),
        Obstacle::NeverMember { .. } => Failure::new(ProblemKind::NotFound, text),
        Obstacle::NotAdded(NodeId(id)) => Failure::new(
            ProblemKind::NotFound,
            format!(
                "{text}. Start it first: quorate serve --id {id} --data DIR --listen ADDR --http \
                 ADDR --join ADDR"
            ),
        ),
        Obstacle::Taken(NodeId(id)) => conflict(format!(
            "node {id} is a member already. Use another --id. If node {id} has lost its data, \
             remove it first: quorate members remove {id}. Or start it with --replaces-itself"
        )),
        Obstacle::Behind { .. } => Failure::new(ProblemKind::MemberBehind, text),
        Obstacle::LastLeader { condition, .. } if condition != Condition::Diverged => {
            Failure::new(ProblemKind::NotApplied, text)
        }
        Obstacle::Busy | Obstacle::Answers(_) => Failure::new(ProblemKind::NotApplied, text),
        Obstacle::Failed(failed @ ChangeFailed::Refused(ChangeError::NotLeader { .. })) => {
            app.pause().unwrap_or_else(|| change_failed(failed))
        }
        Obstacle::Failed(failed) => change_failed(failed),
        _ => conflict(text),
    }
}

fn change_failed(failed: ChangeFailed) -> Failure {
    match failed {
        ChangeFailed::Refused(ChangeError::NotLeader { .. } | ChangeError::Transferring { .. })
        | ChangeFailed::Lost => Failure::new(
            ProblemKind::NotApplied,
            "the leader changed, and the members did not. Retry",
        ),
        ChangeFailed::Unknown => Failure::new(
            ProblemKind::UnknownOutcome,
            "the leader changed, and this node cannot tell whether the members did. Retry: a \
             repeated change does no harm",
        ),
        ChangeFailed::Stopped => Failure::stopped(),
        other => conflict(other.to_string()),
    }
}

pub(super) fn conflict(detail: impl Into<String>) -> Failure {
    Failure::new(ProblemKind::MembershipConflict, detail)
}
