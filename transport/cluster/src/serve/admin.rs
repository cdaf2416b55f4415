//! Status, health and faults: for operators.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderValue;
use quorate_clocks::NodeId;
use quorate_raft::Report;
use quorate_raft::seam::Explained;
use quorate_raft::seam::handle::{NotReady, catch_up};
use quorate_raft_node::NodeStatus;
use quorate_raft_node::health::Condition;

use super::answer::{Answered, json, typed};
use super::app::{App, Usage};
use super::verdict::verdict_body;
use super::{Failure, cards, front, gate, request};
use crate::api::{Faults, MAX_FAULT_DELAY_MS, PeerProgress, ProblemKind, Status, header as names};
use crate::sync::lock;

pub(super) async fn status(State(app): State<Arc<App>>) -> Answered {
    let (node, usage) = inspect(&app).await?;
    Ok(json(&status_of(&app, &node, &usage)))
}

/// Fails if the Raft node has stopped. If the state machine does not answer, the usage is old.
pub(super) async fn inspect(app: &App) -> Result<(NodeStatus, Usage), Failure> {
    let usage = app.read_local(|service, applied| Usage {
        applied,
        sizes: service.sizes(),
        limits: service.limits(),
        waiters: service.all_waiters(),
    });
    let usage = usage.await;
    let mut node = app.fresh_status().await?;
    let mut last = lock(&app.usage);
    if let Ok(usage) = usage {
        node.applied = usage.applied;
        *last = usage;
    }
    Ok((node, *last))
}

pub(super) fn status_of(app: &App, node: &NodeStatus, usage: &Usage) -> Status {
    let sizes = &usage.sizes;
    let raft = &node.raft;
    let peers = raft.peers.iter().map(|peer| {
        let mut progress = PeerProgress::default();
        progress.id = peer.id.0;
        progress.matched = peer.matched.0;
        progress.next = peer.next.0;
        progress.active = peer.active;
        progress
    });
    let mut status = Status::default();
    status.id = app.id.0;
    status.incarnation = app.incarnation.0;
    status.cluster = app.cluster.clone();
    status.role = Report::of(node).role;
    status.term = raft.term.0;
    status.leader = raft.leader.map(|leader| leader.0);
    status.leader_http = raft
        .leader
        .and_then(|leader| app.addresses.http(&raft.membership, leader));
    status.last = raft.last.index.0;
    status.commit = raft.commit.0;
    status.applied = node.applied.0;
    status.durable = raft.durable.0;
    status.peers = peers.collect();
    status.keys = sizes.keys;
    status.counters = sizes.counters;
    status.leases = sizes.leases;
    status.idempotency_keys = sizes.idempotency_keys;
    status.log_time_ms = sizes.log_time.as_nanos() / 1_000_000;
    status.allow_faults = app.faults.is_some();
    status.verdict = verdict_body(&app.evidence(node, usage).judge());
    status
}

pub(super) async fn explain(State(app): State<Arc<App>>) -> Answered {
    let (text, mut explained) = explanation(&app).await?;
    explained.wrong_addresses = app.wrong_addresses().await;
    explained.owns_http_address = app.addresses.own.is_own_socket(app.hints.http);
    let mut answer = typed("text/plain; charset=utf-8", text);
    // JSON escapes the control characters, which a header cannot have.
    let facts = serde_json::to_string(&explained).unwrap_or_default();
    if let Ok(value) = HeaderValue::try_from(facts) {
        answer.headers_mut().insert(names::EXPLAINED, value);
    }
    Ok(answer)
}

/// Why there is no leader, what the next commit waits for, who lags, and whose state differs. Each
/// fact has a line.
pub(super) async fn explanation(app: &App) -> Result<(String, Explained), Failure> {
    let of_raft = app.node.explain().await.map_err(|_| Failure::stopped())?;
    let node = app.fresh_status().await?;
    let mut text = Report::explain(&of_raft, &node);
    if let Some(advice) = app.desk.unlisted() {
        text.extend([advice, "\n"]);
    }
    Ok((text, Explained::of(&of_raft, &node)))
}

/// Does not wait for the state machine, which can be busy with a snapshot for minutes.
pub(super) async fn health(State(app): State<Arc<App>>) -> Answered {
    app.fresh_status().await?;
    Ok(cards::healthy(&app.desk.card()))
}

pub(super) async fn init(State(app): State<Arc<App>>, body: Body) -> Answered {
    front::init(&app.desk, &app.env, body).await
}

/// Asks the leader how far the log is committed, and waits until this node has applied all of it.
pub(super) async fn ready(State(app): State<Arc<App>>) -> Answered {
    check_conditions(&app)?;
    match catch_up(&app.node, &*app.env, 2 * app.election_timeout).await {
        Ok(()) => Ok(typed("text/plain; charset=utf-8", "ok\n")),
        Err(NotReady::Read(failed)) => Err(Failure::from_read(&failed)),
        Err(why) => Err(not_ready(why.to_string())),
    }
}

fn check_conditions(app: &App) -> Result<(), Failure> {
    let second_voter = app.desk.check_second_voter();
    let known = app.statuses.borrow().conditions(app.id);
    let obstacle = known
        .with(Condition::Stopping, app.is_stopping.load(Ordering::Acquire))
        .with(Condition::AwaitsSecondVoter, second_voter.is_err())
        .iter()
        // A learner serves like a follower. Its vote can depend on the other nodes, whose rollout
        // or start waits until this one is ready.
        .filter(|it| *it != Condition::LacksVote)
        .find(|it| !it.is_ready());
    let Some(condition) = obstacle else {
        return Ok(());
    };
    let with_advice = match condition {
        Condition::AwaitsSecondVoter => second_voter.err().map(not_ready),
        Condition::Paused => app.pause(),
        Condition::Diverged => Some(gate::marked(app)),
        _ => None,
    };
    Err(with_advice.unwrap_or_else(|| not_ready(format!("this node {condition}"))))
}

fn not_ready(why: impl Into<String>) -> Failure {
    Failure::new(ProblemKind::NotReady, why)
}

pub(super) async fn get_faults(State(app): State<Arc<App>>) -> Answered {
    match &app.faults {
        Some(switch) => Ok(json(&switch.get())),
        None => Err(not_allowed()),
    }
}

pub(super) async fn put_faults(State(app): State<Arc<App>>, body: Body) -> Answered {
    let Some(switch) = &app.faults else {
        return Err(not_allowed());
    };
    let faults: Faults = request::json(&app, body).await?;
    let members = app.fresh_status().await?.raft.membership;
    for id in faults.cut.iter().chain(faults.delay_ms.keys()) {
        if *id == app.id.0 || !members.contains(NodeId(*id)) {
            return Err(Failure::malformed(format!(
                "node {id} is not another member of the cluster. GET /v1/members lists the members"
            )));
        }
    }
    for (id, delay) in &faults.delay_ms {
        if *delay > MAX_FAULT_DELAY_MS {
            return Err(Failure::malformed(format!(
                "delay_ms for node {id} is {delay}; the limit is {MAX_FAULT_DELAY_MS}"
            )));
        }
    }
    tracing::warn!(
        ?faults,
        "PUT /v1/faults has changed the faults of this node"
    );
    switch.set(faults.clone());
    Ok(json(&faults))
}

pub(super) fn not_allowed() -> Failure {
    Failure::new(
        ProblemKind::FaultsNotAllowed,
        "this node does not allow faults. Restart it with --allow-faults",
    )
}
