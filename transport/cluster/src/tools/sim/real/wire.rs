//! The way from a client to the nodes. It delays, duplicates and drops requests, and checks what
//! holds for all answers.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, future};

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame;
use hyper::header::LOCATION;
use hyper::{Method, Request, Response};
use quorate_clocks::NodeId;
use quorate_raft_sim::real::Computer;

use super::cluster::{Answer, Cluster, http_address, node_at};
use crate::api::{Problem, ProblemKind, header as names};
use crate::client::Failure;
use crate::client::seam::{Body, Env, Pending};
use crate::sync::{Lock, lock};

/// The longest delay of most requests on their way to the node.
pub(super) const LATENCY: Duration = Duration::from_millis(2);
/// The longest delay of a request that is held up, or of its copy.
pub(super) const LATE: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(super) struct Wire {
    pub(super) cluster: Arc<Cluster>,
    pub(super) computer: Computer,
    /// The number of the client.
    pub(super) number: u64,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {}", self.number)
    }
}

impl Env for Wire {
    fn now(&self) -> Duration {
        Duration::from_nanos(self.computer.true_now().as_nanos())
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        pending(self.computer.sleep(span))
    }

    /// After the faults, a client waits as long as the node needs. So no timeout hides a request
    /// that never ends.
    fn expiry(&self, timeout: Duration) -> Pending<'_, ()> {
        if self.computer.is_calm() {
            return pending(future::pending());
        }
        self.sleep(timeout)
    }

    fn send(
        &self,
        node: String,
        request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        pending(async move {
            let answer = self.carry(node_at(&node), self.forwarded(request)).await?;
            Ok(response_of(answer))
        })
    }
}

impl Wire {
    pub(super) fn one_in(&self, count: u64) -> bool {
        self.computer.below(count) == 0
    }

    pub(super) async fn pause(&self, most: Duration) {
        self.computer.sleep(self.computer.up_to(most)).await;
    }

    /// The request as a node gets it. Half of the watchers resume as a browser does.
    fn forwarded(&self, mut request: Request<Bytes>) -> Request<Bytes> {
        let uri = request.uri().clone();
        let mut path = uri.path_and_query().map_or("/", |path| path.as_str());
        if let Some((rest, since)) = path.split_once("&since=").filter(|_| self.one_in(2)) {
            let since = since.parse().expect("a number is a valid header");
            request.headers_mut().insert(names::LAST_EVENT_ID, since);
            path = rest;
        }
        *request.uri_mut() = path.parse().expect("it is from a valid URI");
        request
    }

    async fn carry(&self, node: NodeId, request: Request<Bytes>) -> Result<Answer, Failure> {
        let computer = &self.computer;
        computer
            .sleep(computer.up_to(LATENCY) + Duration::from_nanos(1))
            .await;
        let is_removal = is_deletion(&request, "/v1/members/");
        if computer.is_calm() || !self.one_in(if is_removal { 2 } else { 8 }) {
            let answer = self.deliver(node, &request).await?;
            if answer.status() != ProblemKind::StorageFull.status() || self.one_in(2) {
                return Ok(answer);
            }
            // As if the request were held up until there is room for it.
            self.cluster.observations().held_up = Some(request);
            return Err(lost(node));
        }
        let soon = computer.up_to(Duration::from_micros(1 << computer.below(16)));
        if request.method() == Method::GET || self.one_in(3) {
            if let Some(answer) = computer.timeout(soon, self.deliver(node, &request)).await {
                return answer;
            }
            computer.count("a client drops its request");
        } else {
            // The connection breaks, but a proxy still delivers the request.
            self.deliver_within(if self.one_in(2) { LATE } else { soon }, node, request);
            computer.sleep(soon).await;
        }
        Err(lost(node))
    }

    fn deliver_within(&self, most: Duration, node: NodeId, request: Request<Bytes>) {
        let wire = self.clone();
        self.computer.spawn(async move {
            wire.pause(most).await;
            if !wire.computer.is_calm() {
                let _ = wire.deliver(node, &request).await;
            }
        });
    }

    async fn deliver(&self, node: NodeId, request: &Request<Bytes>) -> Result<Answer, Failure> {
        let listener = self.cluster.listener(node).ok_or_else(|| refused(node))?;
        let method = request.method();
        let path = request.uri();
        let headers = request.headers();
        let body = request.body();
        self.computer
            .note(|| format!("{self:?} to {node}: {method} {path} {headers:?} {body:?}"));
        let key = headers.get(names::IDEMPOTENCY_KEY);
        let is_stored = key.is_some_and(|key| self.cluster.observations().stored.contains_key(key));
        let leader = listener.node.clone();
        let mut before = None;
        if let Some(leader) = &leader
            && is_deletion(request, "/v1/members/")
        {
            before = leader.fresh_status().await.ok();
        }
        self.note_join(request);
        let answer = listener.send(request.clone().map(Into::into)).await;
        // The request may have waited for a removal.
        self.note_join(request);
        let answer = answer.map_err(|_| lost(node))?;
        let text = || String::from_utf8_lossy(&answer.body().0);
        self.computer
            .note(|| format!("{node} to {self:?}: {}", text()));
        if let Err(kind) = self.check(node, request, &answer, is_stored) {
            self.computer
                .fail(format!("{kind}: {method} {path} got {}", text()));
        }
        if let Some(before) = before.filter(|_| answer.status().is_success())
            && let Some(leader) = leader
            && let Ok(now) = leader.fresh_status().await
            && now.raft.term == before.raft.term
            && now.raft.commit < before.raft.membership_index
        {
            self.computer
                .fail(format!("early answer: {method} {path} is not committed"));
        }
        if is_deletion(request, "/v1/kv/")
            && answer.status().is_success()
            && let Some(write) = self.cluster.observations().held_up.take()
        {
            self.deliver_within(LATENCY, node, write);
        }
        Ok(answer)
    }

    fn note_join(&self, request: &Request<Bytes>) {
        if request.method() == Method::POST && request.uri().path() == "/v1/members" {
            let id = self.computer.id();
            let mut observations = self.cluster.observations();
            if !observations.have_entries.contains(&id) {
                observations.joining.insert(id);
            }
        }
    }

    /// Checks each answer, also those that a retry hides from the workload. `is_stored` says
    /// that the request had its final answer before it was sent.
    fn check(
        &self,
        node: NodeId,
        request: &Request<Bytes>,
        answer: &Answer,
        is_stored: bool,
    ) -> Result<(), &str> {
        const UNEXPECTED: &str = "unexpected answer";
        let body = &answer.body().0;
        let headers = answer.headers();
        self.cluster.observations().answers.update(body);
        if headers.contains_key(names::IDEMPOTENT_REPLAYED) {
            self.computer.count("a retry gets the stored answer");
        }
        if !answer.status().is_success() {
            let problem: Problem = serde_json::from_slice(body).unwrap_or_default();
            let kind = problem.kind().ok_or(UNEXPECTED)?;
            self.computer.count(kind.name());
            if let Some(leader) = problem.leader {
                let expected = format!("http://{}{}", http_address(NodeId(leader)), request.uri());
                headers
                    .get(LOCATION)
                    .filter(|it| **it == expected)
                    .ok_or(UNEXPECTED)?;
            }
            let is_refusal = problem.status >= 400 && !kind.is_worth_a_retry();
            if !(kind.is_final() || is_stored && is_refusal) {
                return Ok(());
            }
        }
        let Some(key) = request.headers().get(names::IDEMPOTENCY_KEY) else {
            return Ok(());
        };
        let first = self
            .cluster
            .observations()
            .stored
            .insert(key.clone(), body.clone());
        if first.is_some_and(|first| first != body) {
            return Err("idempotency: a retry has another answer");
        }
        if self.one_in(8) {
            self.deliver_within(LATE, node, request.clone());
        }
        Ok(())
    }
}

fn is_deletion(request: &Request<Bytes>, below: &str) -> bool {
    request.method() == Method::DELETE && request.uri().path().starts_with(below)
}

pub(super) fn response_of(answer: Answer) -> Response<Body> {
    answer.map(|(whole, mut rest)| {
        let rest = stream::poll_fn(move |context| rest.poll_recv(context));
        let pieces = stream::iter([whole]).chain(rest);
        BodyExt::boxed(StreamBody::new(pieces.map(|piece| Ok(Frame::data(piece)))))
    })
}

pub(super) fn refused(node: impl fmt::Display) -> Failure {
    let problem = Problem::new(ProblemKind::NotReady, format!("{node} does not listen"));
    Failure::Unavailable(problem.into())
}

pub(super) fn lost(node: impl fmt::Display) -> Failure {
    let node = node.to_string();
    let source = "reset".into();
    Failure::ConnectionLost { node, source }
}

/// The lock only makes the future `Sync`.
pub(super) fn pending<'a, T>(future: impl Future<Output = T> + Send + 'a) -> Pending<'a, T> {
    let future = Lock::new(Box::pin(future));
    Box::pin(future::poll_fn(move |context| {
        lock(&future).as_mut().poll(context)
    }))
}
