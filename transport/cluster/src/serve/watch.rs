//! `GET /v1/watch/kv`: the changes of keys as server-sent events.

use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderName, HeaderValue};
use bytes::Bytes;
use futures_util::stream;
use quorate_raft_node::env::Timer;
use quorate_raft_node::{ReadFailed, ReadLevel};
use tokio::sync::{OwnedSemaphorePermit, watch};

use super::Failure;
use super::answer::{Answered, typed};
use super::app::App;
use super::connections::EVENTS;
use super::request::Head;
use crate::api::{KeyChange, ProblemKind};
use crate::sync::lock;

/// How often a watcher is sent its position. This also keeps the connection open, as many proxies close idle ones after a minute.
const HEARTBEAT: Duration = Duration::from_secs(15);
/// How long a watcher looks at no more changes when the last ones were of other keys. Otherwise, many watchers would slow down every
/// write.
const PAUSE: Duration = Duration::from_millis(50);

pub(super) async fn watch_keys(State(app): State<Arc<App>>, head: Head) -> Answered {
    let (prefix, since) = head.watch()?;
    let place = app.watchers.clone().try_acquire_owned().map_err(|_| {
        Failure::new(
            ProblemKind::Overloaded,
            "this node has as many watchers as it may have, a quarter of its connections. Use another node",
        )
    })?;
    let news = lock(&app.changes).subscribe();
    let position = begin(&app, since).await?;
    let mut heartbeat = app.env.timer();
    heartbeat.set(Some(app.env.now()));
    let watcher = Watcher {
        stopping: app.stopping.clone(),
        app,
        prefix,
        position,
        news,
        heartbeat,
        _place: place,
    };
    let events = stream::unfold(Some(watcher), async |watcher| {
        let mut watcher = watcher?;
        match watcher.next().await {
            Ok(events) => Some((Ok::<_, Infallible>(events?), Some(watcher))),
            Err(failure) => Some((Ok(last_event(&failure)), None)),
        }
    });
    let mut response = typed(EVENTS, Body::from_stream(events));
    // nginx would collect the events otherwise.
    response.headers_mut().insert(
        HeaderName::from_static("x-accel-buffering"),
        HeaderValue::from_static("no"),
    );
    Ok(response)
}

/// The revision after which the events begin. By default, the newest one of the cluster.
async fn begin(app: &App, since: Option<u64>) -> Result<u64, Failure> {
    let mut state = position(app, ReadLevel::Local).await;
    if let Ok((applied, _)) = state
        && since.is_none_or(|since| since > applied)
    {
        // This node may lack the last revisions, also if it has just become the leader.
        let current = app
            .env
            .timeout(app.session_wait, current_position(app))
            .await;
        state = current.map_err(|_| behind(app, since, applied))?;
    }
    let (applied, forgotten) = state.map_err(|failed| match failed {
        ReadFailed::Overloaded => Failure::new(ProblemKind::Overloaded, failed.to_string()),
        _ => Failure::stopped(),
    })?;
    match since {
        Some(since) if since > applied => Err(Failure::new(
            ProblemKind::RevisionGone,
            format!(
                "this cluster has no revision {since}; the newest is {applied}. Revision {since} is from another cluster, \
                 or was lost. List the keys again, and watch from the revision of the list"
            ),
        )),
        Some(since) if since < forgotten => Err(missed(since)),
        since => Ok(since.unwrap_or(applied)),
    }
}

/// The newest revision of this node, and the one up to which it has forgotten the changes.
async fn position(app: &App, level: ReadLevel) -> Result<(u64, u64), ReadFailed> {
    let read = app.node.read(level, |replica, at| {
        (at.applied.0, replica.changes().begin(at.applied.0))
    });
    read.await
}

/// Like [`position`], when this node has applied everything that was committed before. Waits for a leader.
async fn current_position(app: &App) -> Result<(u64, u64), ReadFailed> {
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

fn behind(app: &App, since: Option<u64>, applied: u64) -> Failure {
    let wait = app.session_wait.as_millis();
    let lacks = match since {
        Some(since) => format!("and not {since} yet"),
        None => "and may lack newer ones".to_owned(),
    };
    Failure::new(
        ProblemKind::SessionBehind,
        format!(
            "this node has applied only revision {applied}, {lacks}. No leader has told it the newest one within {wait} ms. Retry, \
             or use another node"
        ),
    )
}

fn missed(position: u64) -> Failure {
    Failure::new(
        ProblemKind::RevisionGone,
        format!(
            "this node does not know all changes since revision {position} any more. List the keys again, and watch from \
             the revision of the list"
        ),
    )
}

struct Watcher {
    app: Arc<App>,
    prefix: String,
    /// The client has got all changes up to this revision.
    position: u64,
    news: watch::Receiver<u64>,
    stopping: watch::Receiver<bool>,
    heartbeat: Box<dyn Timer>,
    _place: OwnedSemaphorePermit,
}

impl Watcher {
    /// The next events. `None` if the node stops.
    async fn next(&mut self) -> Result<Option<Bytes>, Failure> {
        while !*self.stopping.borrow() {
            self.news.mark_unchanged();
            let piece = lock(&self.app.changes).after(self.position, &self.prefix);
            let piece = piece.ok_or_else(|| missed(self.position))?;
            let has_moved = piece.position != self.position;
            self.position = piece.position;
            if !piece.changes.is_empty() {
                return self.app.sent(events(&piece.changes)).map(Some);
            }
            if has_moved {
                if piece.is_last {
                    self.app.env.sleep(PAUSE).await;
                }
                continue;
            }
            let heartbeat = poll_fn(|cx| {
                if self.heartbeat.is_due(cx) {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            });
            tokio::select! {
                biased;
                _ = self.stopping.changed() => break,
                () = heartbeat => {
                    self.heartbeat.set(Some(self.app.env.now() + HEARTBEAT));
                    // Without data, it is no event for the client, but a browser remembers the id.
                    return Ok(Some(format!("id: {}\n\n", self.position).into()));
                }
                news = self.news.changed() => if news.is_err() {
                    break;
                },
            }
        }
        Ok(None)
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
