//! Writes: a request becomes a command, the cluster replicates it, and its outcome becomes the
//! answer.
//!
//! [`Service::apply`](crate::service::Service::apply) runs the command on every node.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue};
use axum::response::IntoResponse;
use quorate_raft::seam::steps::all_read;
use quorate_raft_core::Role;
use quorate_raft_node::{NodeStatus, ProposeFailed, ReadAt, ReadLevel, Term};
use serde::Deserialize;

use super::answer::{Answered, fenced_by_other, from_outcome};
use super::app::{App, SHARD, set_session};
use super::numbering::Unstarted;
use super::request::{self, Head, Name};
use super::{Failure, Replica};
use crate::api::{
    AcquireLease, Add, MAX_LEASE_TTL_MS, MAX_OWNER_BYTES, MIN_LEASE_TTL_MS, ProblemKind,
    ReleaseLease, RenewLease, header as names,
};
use crate::service::{Answer, Operation, Outcome, StampClock};

pub(super) async fn put_value(
    State(app): State<Arc<App>>,
    Name(key): Name,
    head: Head,
    body: Body,
) -> Answered {
    let condition = head.preconditions()?.of_write()?;
    let guard = head.guard()?;
    let value = request::value(&app, body).await?;
    let operation = condition.guard(|condition| Operation::Put {
        key,
        value,
        condition,
        guard,
    });
    write(&app, head, operation).await
}

pub(super) async fn delete_value(
    State(app): State<Arc<App>>,
    Name(key): Name,
    head: Head,
) -> Answered {
    let guard = head.guard()?;
    let condition = head.preconditions()?.of_write()?;
    let operation = condition.guard(|condition| Operation::Delete {
        key,
        condition,
        guard,
    });
    write(&app, head, operation).await
}

pub(super) async fn add(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
    body: Body,
) -> Answered {
    head.no_preconditions()?;
    let guard = head.guard()?;
    let Add { add: amount } = request::json(&app, body).await?;
    let operation = Operation::Add {
        name,
        amount,
        guard,
    };
    write(&app, head, operation).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct AcquireQuery {
    #[serde(default)]
    queue: bool,
}

pub(super) async fn acquire(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
    body: Body,
) -> Answered {
    head.no_preconditions()?;
    let AcquireQuery { queue } = head.query("queue=true")?;
    let AcquireLease { owner, ttl_ms } = request::json(&app, body).await?;
    if owner.is_empty() || owner.len() > MAX_OWNER_BYTES {
        return Err(Failure::malformed(format!(
            "owner has {} bytes; it must have 1 to {MAX_OWNER_BYTES}",
            owner.len()
        )));
    }
    let ttl_ms = checked_ttl(ttl_ms)?;
    if queue && head.idempotency_key()?.is_none() {
        return Err(Failure::malformed(
            "queue=true needs an Idempotency-Key, which identifies the waiter. Send the same key \
             with each retry",
        ));
    }
    let operation = if queue {
        Operation::Queue {
            name,
            owner,
            ttl_ms,
        }
    } else {
        Operation::Acquire {
            name,
            owner,
            ttl_ms,
        }
    };
    write(&app, head, operation).await
}

pub(super) async fn renew(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
    body: Body,
) -> Answered {
    head.no_preconditions()?;
    let RenewLease { token, ttl_ms } = request::json(&app, body).await?;
    let operation = Operation::Renew {
        name,
        token,
        ttl_ms: checked_ttl(ttl_ms)?,
    };
    let operation = with_job(&app, &head, operation).await?;
    write(&app, head, operation).await
}

pub(super) async fn release(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
    body: Body,
) -> Answered {
    head.no_preconditions()?;
    let in_query = head.token()?;
    let in_body: Option<ReleaseLease> = request::optional_json(&app, body).await?;
    let token = match (in_query, in_body) {
        (Some(token), None) | (None, Some(ReleaseLease { token })) => token,
        (Some(_), Some(_)) => {
            return Err(Failure::malformed(
                "the token is in both the query and the body. Send it in one of them",
            ));
        }
        (None, None) => {
            return Err(Failure::malformed(
                "the token is missing. Add ?token=N to the path, or send the body {\"token\":N}",
            ));
        }
    };
    let operation = with_job(&app, &head, Operation::Release { name, token }).await?;
    write(&app, head, operation).await
}

/// Adds what a renewal or release says about its job, if all members can read that.
async fn with_job(app: &App, head: &Head, request: Operation) -> Result<Operation, Failure> {
    Ok(match head.job_runs()? {
        Some(runs) if all_read_v5(app, head).await? => {
            let request = Box::new(request);
            Operation::OfJob { runs, request }
        }
        _ => request,
    })
}

/// Whether this leader may write version 5. The first such command ends the rollback to 0.1.4.
///
/// A new leader may never hear from a member that is down, but the state remembers the first
/// command. A node that has just started may not have applied it, so a quorum confirms a no.
async fn all_read_v5(app: &App, head: &Head) -> Result<bool, Failure> {
    if all_read(5, &app.statuses.borrow()) {
        return Ok(true);
    }
    let view = |replica: &Replica, _: ReadAt| replica.service().has_seen_v5();
    let has_seen = async {
        match app.node.read(ReadLevel::Local, view).await {
            Ok(true) => Ok(true),
            _ => app.node.read(ReadLevel::Linearizable, view).await,
        }
    };
    match app.env.timeout(app.request_timeout, has_seen).await {
        Ok(Ok(has_seen)) => Ok(has_seen),
        _ => Err(app.redirect(app.node.status().raft.leader, &head.uri)),
    }
}

fn checked_ttl(ttl_ms: u64) -> Result<u64, Failure> {
    if (MIN_LEASE_TTL_MS..=MAX_LEASE_TTL_MS).contains(&ttl_ms) {
        return Ok(ttl_ms);
    }
    Err(Failure::malformed(format!(
        "ttl_ms is {ttl_ms}; it must be {MIN_LEASE_TTL_MS} to {MAX_LEASE_TTL_MS}"
    )))
}

/// Proposes an operation, waits until this node has applied it, and answers with its outcome.
async fn write(app: &App, head: Head, operation: Operation) -> Answered {
    // The requests of other clients must not end a lease, or cost a waiter its place. The limit of
    // connections bounds these.
    let is_urgent = matches!(
        operation,
        Operation::Renew { .. }
            | Operation::Release { .. }
            | Operation::Queue { .. }
            | Operation::OfJob { .. }
    );
    let _permit = (!is_urgent).then(|| app.admit()).transpose()?;
    let idempotency_key = head.idempotency_key()?;
    let (role, leader, term) = {
        let node = app.statuses.borrow();
        let raft = &node.raft;
        (raft.role, raft.leader, raft.term)
    };
    if role != Role::Leader {
        return Err(app.redirect(leader, &head.uri));
    }
    let has_second_voter = app.desk.check_second_voter();
    has_second_voter.map_err(|why| Failure::new(ProblemKind::NotReady, why))?;
    let _running = match idempotency_key.as_deref() {
        None => None,
        Some(key) => Some(app.running_keys.enter(key).ok_or_else(|| {
            Failure::new(
                ProblemKind::KeyInFlight,
                "the first request with this Idempotency-Key is still running. Retry later to get \
                 its answer",
            )
        })?),
    };
    if !app.tokens_started.initialized() {
        Box::pin(await_tokens(app, &head, term)).await?;
    }
    // The mark can come while the body arrives, and the stamp must not be from a wrong state.
    if !app.node.may_answer() {
        return Err(super::gate::marked(app));
    }
    let is_lease = operation.is_of_lease();
    let proposal = app.propose(term, operation, idempotency_key.clone());
    // From here on, the command may be in the log. So a timeout must be answered as an unknown
    // outcome, never as a refusal: only a retry with the same idempotency key is safe.
    let applied = match app.env.timeout(app.request_timeout, proposal).await {
        Ok(Ok(applied)) => applied,
        Ok(Err(failed)) => return Err(not_applied(app, &head, failed)),
        Err(_) => {
            let timeout = app.request_timeout.as_millis();
            return Err(unknown_outcome(&format!(
                "the write was not confirmed within {timeout} ms"
            )));
        }
    };
    let (outcome, is_replayed) = match applied.response {
        Answer::Ran(Outcome::Full) => return Err(app.storage_full(is_lease).await),
        Answer::Ran(outcome) => (outcome, false),
        Answer::Replayed(outcome) => (outcome, true),
        Answer::KeyReused => {
            return Err(Failure::new(
                ProblemKind::KeyReused,
                "this Idempotency-Key was used for a request with another method, path, body or \
                 condition. Use a new key for each request",
            ));
        }
        Answer::KeysFull { retry_after } => return Err(app.keys_full(retry_after).await),
        Answer::Malformed(error) => return Err(Failure::malformed(error.to_string())),
    };
    let explained = match outcome {
        Outcome::StaleToken { newest } => Box::pin(explain_stale(app, &head, newest)).await,
        _ => None,
    };
    // A command that wrote nothing has still seen the state at its index, so later reads of the
    // session must not be older.
    let mut session = head.session;
    match outcome.revision() {
        Some(revision) => session.observe_write(SHARD, revision),
        None => session.observe_read(SHARD, applied.position.index.0),
    }
    let mut response = explained
        .map_or_else(|| from_outcome(outcome), Err)
        .into_response();
    let headers = response.headers_mut();
    set_session(headers, session);
    if is_replayed {
        headers.insert(
            HeaderName::from_static(names::IDEMPOTENT_REPLAYED),
            HeaderValue::from_static("true"),
        );
    }
    Ok(response)
}

/// The stored outcome names no lease, and a member of 0.1.4 must store the same. So the state says
/// which lease has shut the write out.
async fn explain_stale(app: &App, head: &Head, newest: u64) -> Option<Failure> {
    let guard = head.guard().ok()??;
    let explained = app.read_local(move |service, _| fenced_by_other(service, &guard, newest));
    explained.await.ok()?
}

/// The write is not proposed yet, so each failure is a refusal.
async fn await_tokens(app: &App, head: &Head, term: Term) -> Result<(), Failure> {
    let started = app.env.timeout(app.request_timeout, app.start_tokens(term));
    match started.await {
        Ok(Ok(())) => Ok(()),
        Ok(Err(Unstarted::Clock(error))) => {
            Err(Failure::new(ProblemKind::NotReady, error.to_string()))
        }
        Ok(Err(Unstarted::Unconfirmed)) | Err(_) => {
            Err(app.redirect(app.node.status().raft.leader, &head.uri))
        }
    }
}

fn not_applied(app: &App, head: &Head, failed: ProposeFailed) -> Failure {
    match failed {
        ProposeFailed::NotLeader { leader } => app.redirect(leader, &head.uri),
        ProposeFailed::Transferring { to } => app.redirect(Some(to), &head.uri),
        ProposeFailed::Overloaded => Failure::new(
            ProblemKind::Overloaded,
            "too many writes are waiting to be committed. Retry later",
        ),
        ProposeFailed::Lost => Failure::new(
            ProblemKind::NotApplied,
            "the leader changed, and the write did not happen. Retry",
        ),
        ProposeFailed::Unknown => unknown_outcome(
            "the leader changed, and this node cannot tell what became of the write",
        ),
        ProposeFailed::Stopped => Failure::stopped(),
        other => Failure::new(ProblemKind::ValueTooLarge, other.to_string()),
    }
}

pub(super) fn unknown_outcome(why: &str) -> Failure {
    Failure::new(
        ProblemKind::UnknownOutcome,
        format!(
            "{why}. It may have happened, or may happen later. Retry with the same \
             Idempotency-Key; without a key, the write may happen twice"
        ),
    )
}

/// While this node leads, starts the fencing tokens, sets the limits of the cluster, and proposes
/// an [`Operation::Tick`] when [`StampClock::tick_by`] asks for one. Runs forever.
pub(super) async fn tick(app: &App) {
    let mut due = app.env.now();
    let mut statuses = app.statuses.clone();
    loop {
        app.env.sleep_until(due).await;
        // A new cluster gets its floor at once: the next leader may run 0.1.4, which writes none.
        drop(statuses.wait_for(|it| it.raft.role == Role::Leader).await);
        due = app.env.now() + StampClock::TICK;
        let node = app.node.status();
        // The limits and the stamp come from this state. A wrong stamp would end leases everywhere.
        if node.raft.role != Role::Leader || !app.node.may_answer() {
            continue;
        }
        let term = node.raft.term;
        // After a failure, the next tick or write tries again.
        let _ = app.start_tokens(term).await;
        app.set_limits(&node).await;
        if must_record_version(app, &node).await
            || app.log_clock.tick_by(term.0, || app.env.now()).is_some()
        {
            // If this tick is lost, the next one replaces it.
            let _ = app.propose(term, Operation::Tick, None).await;
        }
    }
}

/// Whether all members have told this leader that they read version 4, and the log lacks a command
/// of that version.
///
/// A leader of 0.1.4 has no queues before the log has such a command, so a tick gives one to an
/// idle cluster. That command proves nothing about the members: each write has version 4, which
/// every release reads. A newer version must wait for [`all_read`] before its first command.
async fn must_record_version(app: &App, leader: &NodeStatus) -> bool {
    let has_peers = leader.raft.membership.members().len() > 1;
    let is_recorded = app.read_local(|service, _| service.has_seen_v4());
    has_peers && all_read(4, leader) && matches!(is_recorded.await, Ok(false))
}
