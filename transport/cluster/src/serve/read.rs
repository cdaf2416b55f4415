//! Reads, at the consistency level that the client asks for.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue};
use axum::response::IntoResponse;
use quorate_clocks::{Instant, NodeId};
use quorate_consistency::Level;
use quorate_consistency::session::{Admit, Op, Session};
use quorate_raft_core::{Index, Role};
use quorate_raft_node::{ReadAt, ReadFailed, ReadLevel};

use super::Failure;
use super::answer::{Answered, at_revision, json, set_revision, typed};
use super::app::{App, SHARD, set_session};
use super::request::{Head, Name};
use crate::api::{CounterValue, KeyFence, LeaseState, ProblemKind, header as names};
use crate::service::{HeldLease, Job, Service, millis_up};

pub(super) async fn get_value(
    State(app): State<Arc<App>>,
    Name(key): Name,
    head: Head,
) -> Answered {
    let preconditions = head.preconditions()?;
    let level = head.level()?;
    let (found, freshness) = read(&app, head, level, move |service| service.get(&key)).await?;
    let revision = found.as_ref().map(|(revision, _)| *revision);
    let mut response = match (found, preconditions.answer_read(revision)) {
        // Preconditions do not apply to what is missing (RFC 9110, section 13.2.1).
        (None, _) => Failure::new(ProblemKind::NotFound, "the key does not exist").into_response(),
        (Some(_), Some(response)) => response,
        (Some((revision, value)), None) => {
            at_revision(revision, typed("application/octet-stream", value))
        }
    };
    freshness.set(response.headers_mut());
    Ok(response)
}

pub(super) async fn get_fence(
    State(app): State<Arc<App>>,
    Name(key): Name,
    head: Head,
) -> Answered {
    let level = head.level()?;
    let (token, freshness) = read(&app, head, level, move |it| it.fence_of(&key)).await?;
    let mut response = json(&KeyFence { token });
    freshness.set(response.headers_mut());
    Ok(response)
}

pub(super) async fn get_counter(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
) -> Answered {
    let preconditions = head.preconditions()?;
    let level = head.level()?;
    let view = move |service: &Service| service.counter(&name);
    let (counter, freshness) = read(&app, head, level, view).await?;
    let found = counter.map(|(revision, _)| revision);
    let (revision, value) = counter.unwrap_or_default();
    let body = json(&CounterValue { value, revision });
    let mut response = match preconditions.answer_read(found) {
        Some(response) => response,
        None if found.is_some() => at_revision(revision, body),
        None => {
            // No `ETag`: nothing exists yet.
            let mut response = body;
            set_revision(response.headers_mut(), 0);
            response
        }
    };
    freshness.set(response.headers_mut());
    Ok(response)
}

pub(super) async fn get_lease(
    State(app): State<Arc<App>>,
    Name(name): Name,
    head: Head,
) -> Answered {
    let wanted = name.clone();
    let view = move |service: &Service| (service.lease(&wanted), service.now());
    let level = head.level()?;
    let ((lease, log_time), freshness) = read(&app, head, level, view).await?;
    let mut response = match lease {
        Some(lease) => json(&lease_state(name, lease, log_time_now(&app, log_time))),
        None => Failure::new(ProblemKind::NotFound, "nobody holds the lease").into_response(),
    };
    freshness.set(response.headers_mut());
    Ok(response)
}

/// A lease for clients.
pub(super) fn lease_state(name: String, held: HeldLease, now: Instant) -> LeaseState {
    let mut state = LeaseState::default();
    state.name = name;
    state.owner = held.owner;
    state.token = held.token;
    state.remaining_ms = millis_up(held.expires_at.since(now));
    state.has_job = held.job.is_some();
    state.released = held.job == Some(Job::Released);
    state
}

/// The log's time. The state knows only the time of the last write; a leader knows how much time
/// has passed since.
pub(super) fn log_time_now(app: &App, applied: Instant) -> Instant {
    let raft = app.node.status().raft;
    if raft.role != Role::Leader {
        return applied;
    }
    applied.max(app.log_clock.stamp_by(raft.term.0, || app.env.now()))
}

pub(super) struct Freshness {
    /// The last entry of the log that the read has seen.
    pub(super) applied: Index,
    pub(super) served: Level,
    /// `None` if unknown.
    pub(super) staleness: Option<Duration>,
    session: Session,
}

impl Freshness {
    pub(super) fn set(self, headers: &mut HeaderMap) {
        if let Ok(level) = HeaderValue::try_from(self.served.to_string()) {
            headers.insert(HeaderName::from_static(names::CONSISTENCY_SERVED), level);
        }
        let staleness = match self.staleness {
            Some(staleness) => HeaderValue::from(millis_up(staleness)),
            None => HeaderValue::from_static("unknown"),
        };
        headers.insert(HeaderName::from_static(names::STALENESS_MS), staleness);
        set_session(headers, self.session);
    }
}

/// Reads the state with `view`.
pub(super) async fn read<R: Send + 'static>(
    app: &App,
    head: Head,
    level: Level,
    view: impl Fn(&Service) -> R + Clone + Send + 'static,
) -> Result<(R, Freshness), Failure> {
    let _permit = app.admit()?;
    let reading = read_at(app, &head, level, &view);
    let Ok(read) = app.env.timeout(app.request_timeout, reading).await else {
        return Err(Failure::new(
            ProblemKind::ReadTimeout,
            format!(
                "the read was not confirmed within {} ms. Retry",
                app.request_timeout.as_millis()
            ),
        ));
    };
    let (found, at, served) = read?;
    let mut session = head.session;
    session.observe_read(SHARD, at.applied.0);
    let freshness = Freshness {
        applied: at.applied,
        served,
        staleness: match served {
            Level::Linearizable | Level::Lease => Some(Duration::ZERO),
            _ => at.staleness,
        },
        session,
    };
    Ok((found, freshness))
}

/// Returns the level that was served, too.
async fn read_at<R: Send + 'static>(
    app: &App,
    head: &Head,
    level: Level,
    view: &(impl Fn(&Service) -> R + Clone + Send + 'static),
) -> Result<(R, ReadAt, Level), Failure> {
    let may_read_here = match level {
        Level::Linearizable | Level::Lease => false,
        Level::Session => catch_up(app, head).await?,
        Level::Bounded(_) | Level::Eventual => true,
    };
    if may_read_here {
        let (found, at) = read_here(app, head, ReadLevel::Local, view).await?;
        let Level::Bounded(bound) = level else {
            return Ok((found, at, level));
        };
        if at.staleness.is_some_and(|staleness| staleness <= bound) {
            return Ok((found, at, level));
        }
        if leader(app).is_none() {
            return Err(too_stale(bound, at.staleness));
        }
    }
    let leader = leader(app);
    if leader != Some(app.id) {
        return Err(app.redirect(leader, &head.uri));
    }
    let wanted = match level {
        Level::Lease => ReadLevel::Lease,
        _ => ReadLevel::Linearizable,
    };
    let (found, at) = read_here(app, head, wanted, view).await?;
    let served = match at.level_served {
        ReadLevel::Lease => Level::Lease,
        _ => Level::Linearizable,
    };
    Ok((found, at, served))
}

async fn read_here<R: Send + 'static>(
    app: &App,
    head: &Head,
    level: ReadLevel,
    view: &(impl Fn(&Service) -> R + Clone + Send + 'static),
) -> Result<(R, ReadAt), Failure> {
    let view = view.clone();
    let read = app
        .node
        .read(level, move |replica, at| (view(replica.service()), at));
    read.await.map_err(|failed| match failed {
        ReadFailed::NotLeader { leader } => app.redirect(leader, &head.uri),
        other => Failure::from_read(&other),
    })
}

/// Waits until this node has applied everything that the session has seen.
///
/// Returns false if the session token does not say what the session has seen. Then only a
/// linearizable read is safe.
async fn catch_up(app: &App, head: &Head) -> Result<bool, Failure> {
    let required = match head.session.admit(Op::Read, SHARD, 0) {
        Admit::Serve => return Ok(true),
        Admit::Wait { until_index } => until_index,
        // The token is from another log, or was shortened to fit a header.
        Admit::Redirect | Admit::EpochChanged { .. } => return Ok(false),
    };
    let wait = app.session_wait.min(app.request_timeout);
    match app
        .env
        .timeout(wait, app.node.wait_applied(Index(required)))
        .await
    {
        Ok(Ok(())) => Ok(true),
        Ok(Err(_)) => Err(Failure::stopped()),
        Err(_) => match leader(app) {
            Some(leader) if leader != app.id => Err(app.redirect(Some(leader), &head.uri)),
            _ => Err(Failure::new(
                ProblemKind::SessionBehind,
                format!(
                    "the session has seen index {required} of the log, but after {} ms this node \
                     has applied only {}. Retry, or use another node",
                    wait.as_millis(),
                    app.node.status().applied.0
                ),
            )),
        },
    }
}

fn leader(app: &App) -> Option<NodeId> {
    app.statuses.borrow().raft.leader
}

fn too_stale(bound: Duration, staleness: Option<Duration>) -> Failure {
    let known = match staleness {
        Some(staleness) => format!("may be {} ms old", staleness.as_millis()),
        None => "is of unknown age".to_owned(),
    };
    Failure::new(
        ProblemKind::TooStale,
        format!(
            "the state of this node {known}, and the request allows {} ms. No leader is known \
             that could answer. Retry later, or use consistency=eventual",
            bound.as_millis()
        ),
    )
}
