//! Follows the changes of keys.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use http_body_util::BodyExt;
use hyper::header::CONTENT_TYPE;
use serde_json::from_slice;

use crate::answer::Answer;
use crate::api::{KeyChange, Problem, ProblemKind};
use crate::client::{Client, Route};
use crate::env::{Body, Env};
use crate::exchange::Call;
use crate::options::percent_encoded;
use crate::outcome::{Failure, Outcome};

/// A node sends something every 15 s.
const MAX_SILENCE: Duration = Duration::from_secs(40);

/// The changes of keys, from [`Client::watch`].
///
/// The end of the connection is a [`Failure`]. To resume, start a new watch with
/// [`revision`](Self::revision) as `since`. No change is lost or repeated, even on another node. A
/// node that has lost contact with the leader ends the connection, and fails the next watch. Then
/// the client asks the next node.
///
/// A dead link also ends the watch: through a TCP keepalive of 12 s, or else after 40 s of silence.
#[derive(Debug)]
pub struct Watch {
    node: String,
    env: Arc<dyn Env>,
    body: Body,
    received: BytesMut,
    revision: Option<u64>,
    /// When the wait for the next bytes ends. It outlasts a call that the program cancels.
    deadline: Option<Duration>,
}

impl Client {
    /// Watches keys that begin with `prefix`. The first change is the next one after the revision
    /// `since`, or after now.
    pub async fn watch(&mut self, prefix: &str, since: Option<u64>) -> Outcome<Watch> {
        let mut path = format!("/v1/watch/kv?prefix={}", percent_encoded(prefix));
        if let Some(since) = since {
            path.push_str(&format!("&since={since}"));
        }
        let mut call = Call::get(&path, Route::Leader);
        call.streams = true;
        let env = self.env.clone();
        let opened = |answer: Answer| {
            let media_type = answer.headers.get(CONTENT_TYPE);
            if !media_type.is_some_and(|text| text.as_bytes().starts_with(b"text/event-stream")) {
                return Outcome::Failed(answer.unintelligible("the body is no stream of events"));
            }
            Outcome::Ok(Watch {
                node: answer.node,
                env: env.clone(),
                body: answer.stream,
                received: BytesMut::new(),
                revision: since,
                deadline: None,
            })
        };
        self.call(call, opened).await
    }
}

impl Watch {
    /// The watcher has got all changes up to this revision. `None` if the node has not said yet
    /// where it begins.
    pub fn revision(&self) -> Option<u64> {
        self.revision
    }

    /// Waits for the next change. Returns `Refused` if the node has discarded changes that this
    /// watch needs. Then list the keys again, and watch since the revision of the list.
    pub async fn next(&mut self) -> Outcome<KeyChange> {
        loop {
            if let Some(change) = self.next_event().await {
                return change;
            }
        }
    }

    /// Like [`next`](Self::next), but returns `None` for an event that only tells the revision.
    #[doc(hidden)]
    pub async fn next_event(&mut self) -> Option<Outcome<KeyChange>> {
        loop {
            let end = self.received.windows(2).position(|end| end == b"\n\n");
            if let Some(end) = end {
                let event = self.received.split_to(end + 2);
                return self.read(&event);
            }
            let now = self.env.now();
            let deadline = *self.deadline.get_or_insert(now + MAX_SILENCE);
            let left = deadline.saturating_sub(now);
            let frame = self.env.timeout(left, self.body.frame()).await;
            self.deadline = None;
            let source = match frame {
                Some(Some(Ok(frame))) => {
                    // Trailers have no data.
                    self.received
                        .extend_from_slice(frame.data_ref().map_or(&[], |data| data));
                    continue;
                }
                Some(Some(Err(error))) => error.into(),
                Some(None) => io::Error::from(io::ErrorKind::UnexpectedEof).into(),
                None => return Some(Outcome::Failed(Failure::Timeout(MAX_SILENCE))),
            };
            let node = self.node.clone();
            return Some(Outcome::Failed(Failure::ConnectionLost { node, source }));
        }
    }

    fn read(&mut self, event: &[u8]) -> Option<Outcome<KeyChange>> {
        let mut data = None;
        let mut is_problem = false;
        for line in event.split(|byte| *byte == b'\n') {
            if let Some(id) = line.strip_prefix(b"id: ") {
                self.revision = str::from_utf8(id).ok()?.parse().ok();
            }
            data = line.strip_prefix(b"data: ").or(data);
            is_problem |= line == b"event: problem";
        }
        let unreadable = |error: serde_json::Error| {
            Outcome::Failed(Failure::Unintelligible {
                node: self.node.clone(),
                status: 200,
                detail: error.to_string(),
            })
        };
        Some(if is_problem {
            from_slice(data?).map_or_else(unreadable, |problem: Box<Problem>| {
                if problem.kind().is_some_and(ProblemKind::is_worth_a_retry) {
                    return Outcome::Failed(Failure::Unavailable(problem));
                }
                Outcome::Refused(problem)
            })
        } else {
            from_slice(data?).map_or_else(unreadable, Outcome::Ok)
        })
    }
}
