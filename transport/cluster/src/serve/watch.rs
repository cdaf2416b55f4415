//! `GET /v1/watch/kv`: the changes of keys as server-sent events.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use quorate_clocks::Instant;
use quorate_raft_node::{ReadFailed, ReadLevel};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::coop::unconstrained;

use super::Failure;
use super::answer::{Answered, typed};
use super::app::App;
use super::changes::{NoPiece, Quiet};
use super::connections::EVENTS;
use super::request::Head;
use crate::api::{KeyChange, ProblemKind};

/// How often a watcher is sent its position. This also keeps the connection open, as many proxies
/// close idle ones after a minute.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// The least time between two checks of the age of the state.
const PAUSE: Duration = Duration::from_millis(50);
/// A node ends its streams if its state may be older than this many election timeouts. An election
/// takes less.
const MAX_AGE_IN_ELECTIONS: u32 = 6;
/// The least value of that limit. With a short election timeout, a busy machine would otherwise end
/// streams.
const MIN_MAX_AGE: Duration = Duration::from_secs(3);

pub(super) async fn watch_keys(
    State(app): State<Arc<App>>,
    headers: HeaderMap,
    head: Head,
) -> Answered {
    let is_event_source = is_event_source(&headers);
    let failure = match open(app, &head, headers).await {
        Err(failure) if is_event_source => failure,
        answered => return answered,
    };
    let problem = failure.json();
    let response = failure.into_response();
    if response.status() != StatusCode::SERVICE_UNAVAILABLE {
        return Ok(response);
    }
    Ok(reconnect_later(&problem))
}

pub(super) fn is_event_source(headers: &HeaderMap) -> bool {
    headers.get(header::ACCEPT).is_some_and(|it| it == EVENTS)
}

/// After another status than 200, an `EventSource` never connects again. It does after an empty
/// stream, and ignores the comment.
pub(super) fn reconnect_later(problem: &str) -> Response {
    typed(EVENTS, format!("retry: 1000\n: {problem}\n\n"))
}

async fn open(app: Arc<App>, head: &Head, headers: HeaderMap) -> Answered {
    let (prefix, since) = head.watch()?;
    let place = app.watchers.clone().try_acquire_owned().map_err(|_| {
        Failure::new(
            ProblemKind::Overloaded,
            format!(
                "this node has {} watchers, the limit: a quarter of --max-connections. Use \
                 another node",
                app.max_watchers
            ),
        )
    })?;
    let position = begin(&app, since).await?;
    let now = app.env.now();
    // The client then connects again, and can go on with another token. A task that has used up
    // its budget must notice a reload, too.
    let revoked = unconstrained(app.credentials.clone().revoked(headers));
    let watcher = Watcher {
        stopping: app.stopping.clone(),
        checked: app.checked.subscribe(),
        app,
        prefix: prefix.into(),
        position,
        told: None,
        quiet: None,
        opened: now,
        heartbeat: now,
        phase: Phase::Running,
        _place: place,
    };
    let events = stream::unfold(Some(watcher), async |watcher| {
        let mut watcher = watcher?;
        match watcher.next().await {
            // The client continues at another node, after the last id that it has got.
            _ if !watcher.app.node.may_answer() => None,
            Ok(events) => Some((Ok::<_, Infallible>(events?), Some(watcher))),
            Err(failure) => Some((Ok(last_event(&failure)), None)),
        }
    });
    let mut response = typed(EVENTS, Body::from_stream(events.take_until(revoked)));
    // nginx would collect the events otherwise.
    response.headers_mut().insert(
        HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    );
    Ok(response)
}

/// The revision after which the events begin. By default, the newest one of the cluster.
async fn begin(app: &App, since: Option<u64>) -> Result<u64, Failure> {
    let state = position(app, ReadLevel::Local);
    let state = app.env.timeout(max_age(app), state).await;
    let mut state = state.map_err(|_| behind(app, since, app.node.status().applied.0))?;
    if let Ok(Position { applied, age, .. }) = state
        && (since.is_none_or(|since| since > applied) || age >= max_age(app))
    {
        // This node may lack the last revisions, also if it has just become the leader.
        let current = app
            .env
            .timeout(app.session_wait, current_position(app))
            .await;
        state = current.map_err(|_| behind(app, since, applied))?;
    }
    let Position {
        applied, forgotten, ..
    } = state.map_err(|failed| match failed {
        ReadFailed::Overloaded => Failure::from_read(&failed),
        _ => Failure::stopped(),
    })?;
    match since {
        Some(since) if since > applied => Err(Failure::new(
            ProblemKind::RevisionGone,
            format!(
                "this cluster has no revision {since}; the newest is {applied}. Revision {since} \
                 is from another cluster, or was lost. List the keys again, and watch from the \
                 revision of the list"
            ),
        )),
        Some(since) if since < forgotten => Err(missed(since)),
        since => Ok(since.unwrap_or(applied)),
    }
}

/// How far this node is.
#[derive(Clone, Copy)]
struct Position {
    /// The newest revision.
    applied: u64,
    /// The changes up to this revision are forgotten.
    forgotten: u64,
    /// How old the state may be.
    age: Duration,
}

fn max_age(app: &App) -> Duration {
    MIN_MAX_AGE.max(MAX_AGE_IN_ELECTIONS * app.election_timeout)
}

async fn position(app: &App, level: ReadLevel) -> Result<Position, ReadFailed> {
    let read = app.node.read(level, |replica, at| Position {
        applied: at.applied.0,
        forgotten: replica.changes().begin(at.applied.0),
        age: at.staleness.unwrap_or(Duration::MAX),
    });
    read.await
}

/// Like [`position`], when this node has applied everything that was committed before. Waits for a
/// leader.
async fn current_position(app: &App) -> Result<Position, ReadFailed> {
    loop {
        if app.node.leader().await.is_err() {
            return Err(ReadFailed::Stopped);
        }
        match position(app, ReadLevel::Anywhere).await {
            Err(ReadFailed::NoLeader) => {}
            read => return read,
        }
    }
}

/// Reads how far this node is, once for all watchers. Ends their streams if the node may lack
/// changes for too long, or is marked as diverged. Runs forever.
pub(super) async fn check_age(app: &App) {
    loop {
        let mut left = max_age(app);
        if !app.checked.is_closed() {
            left = left.saturating_sub(check(app).await);
        }
        if !app.node.may_answer() {
            left = Duration::ZERO;
        }
        if left.is_zero() {
            app.checked.send_modify(|_| {});
        }
        app.env.sleep(left.clamp(PAUSE, MIN_MAX_AGE)).await;
    }
}

/// Updates [`App::checked`] without waking a watcher, and returns how old the state may be.
async fn check(app: &App) -> Duration {
    let read = position(app, ReadLevel::Local);
    match app.env.timeout(max_age(app), read).await {
        Ok(Ok(position)) => {
            app.checked.send_if_modified(|applied| {
                *applied = position.applied.max(*applied);
                false
            });
            position.age
        }
        Ok(Err(ReadFailed::Overloaded)) => Duration::ZERO,
        _ => Duration::MAX,
    }
}

fn behind(app: &App, since: Option<u64>, applied: u64) -> Failure {
    let wait = app.session_wait.as_millis();
    let lacks = match since {
        Some(since) if since > applied => format!("and not {since} yet"),
        _ => "and may lack newer ones".to_owned(),
    };
    Failure::new(
        ProblemKind::SessionBehind,
        format!(
            "this node has applied only revision {applied}, {lacks}. No leader has told it the \
             newest one within {wait} ms. Retry, or use another node"
        ),
    )
}

fn missed(position: u64) -> Failure {
    Failure::new(
        ProblemKind::RevisionGone,
        format!(
            "this node does not know all changes since revision {position} any more. List the \
             keys again, and watch from the revision of the list"
        ),
    )
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Running,
    /// The node stops or is out of date. It sends at most one more piece of changes.
    Ending,
    /// Only the position is left to send.
    Ended,
}

struct Watcher {
    app: Arc<App>,
    prefix: Arc<str>,
    /// The client has got all changes up to this revision.
    position: u64,
    /// The last id that the client has got.
    told: Option<u64>,
    /// Begins at or before `position`.
    quiet: Option<Quiet>,
    checked: watch::Receiver<u64>,
    stopping: watch::Receiver<bool>,
    opened: Instant,
    /// When the position is sent next.
    heartbeat: Instant,
    phase: Phase,
    _place: OwnedSemaphorePermit,
}

impl Watcher {
    /// The next events. `None` at the end of the stream, after which the client should connect
    /// again.
    ///
    /// Fails only if the client has missed changes, because clients take the event of a problem for
    /// final.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        while self.phase != Phase::Ended {
            if self.phase == Phase::Running && *self.stopping.borrow() {
                check(&self.app).await;
                self.phase = Phase::Ending;
            }
            let applied = *self.checked.borrow();
            if let Some(quiet) = &self.quiet {
                self.position = self.position.max(quiet.until());
            }
            let changes = &self.app.changes;
            let max_wait = max_age(&self.app);
            let piece = match changes.after(self.position, &self.prefix, max_wait).await {
                Ok(piece) => piece,
                Err(NoPiece::Gone) => return Err(missed(self.position)),
                // The client has missed nothing, and can go on at another node.
                Err(NoPiece::Late) => break,
            };
            self.position = piece.position;
            if piece.is_last {
                // `applied` was read before the piece, so all changes up to it were looked at.
                self.position = self.position.max(applied);
                self.quiet = changes.quiet(self.position, &self.prefix);
            }
            if let (Some(first), Some(last)) = (piece.changes.first(), piece.changes.last()) {
                let cluster = self.app.statuses.borrow().raft.cluster;
                let Ok(events) = self.app.unsent.share(cluster, &piece.changes, events) else {
                    self.position = first.revision - 1;
                    break;
                };
                self.told = Some(last.revision);
                if self.phase == Phase::Ending {
                    self.phase = Phase::Ended;
                }
                return Ok(Some(events));
            }
            if !piece.is_last {
                continue;
            }
            if self.phase == Phase::Ending {
                break;
            }
            let now = self.app.env.now();
            if now >= self.heartbeat {
                self.heartbeat = now + HEARTBEAT;
                return Ok(Some(self.tell_position()));
            }
            self.wait().await;
        }
        self.phase = Phase::Ended;
        Ok((self.told != Some(self.position)).then(|| self.tell_position()))
    }

    /// Waits for a change of its keys, for the next heartbeat, or for the end of the stream.
    async fn wait(&mut self) {
        let Some(quiet) = &mut self.quiet else {
            return;
        };
        let has_ended = tokio::select! {
            biased;
            stopping = self.stopping.changed() => stopping.is_err(),
            // The state was current when the stream began, which may be after this check.
            _ = self.checked.changed() => self.app.env.now() >= self.opened + MIN_MAX_AGE,
            () = quiet.ended() => false,
            () = self.app.env.sleep_until(self.heartbeat) => false,
        };
        if has_ended {
            self.phase = Phase::Ending;
        }
    }

    /// Without data, it is no event for the client, but a browser remembers the id.
    fn tell_position(&mut self) -> Bytes {
        self.told = Some(self.position);
        format!("id: {}\n\n", self.position).into()
    }
}

fn events(changes: &[KeyChange]) -> Vec<u8> {
    let mut events = Vec::new();
    for change in changes {
        events.extend_from_slice(format!("id: {}\ndata: ", change.revision).as_bytes());
        // Cannot fail: a change has only text and numbers.
        let _ = serde_json::to_writer(&mut events, change);
        events.extend_from_slice(b"\n\n");
    }
    events
}

/// Tells the client why the stream ends.
fn last_event(failure: &Failure) -> Bytes {
    format!("event: problem\ndata: {}\n\n", failure.json()).into()
}
