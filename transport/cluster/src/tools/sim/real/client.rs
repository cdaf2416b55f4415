//! An HTTP client that follows redirects, retries, and sometimes drops a request.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderValue, Method, Request, header};
use bytes::Bytes;
use quorate_clocks::NodeId;
use quorate_raft_sim::real::Computer;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::oneshot;

use super::cluster::{Answer, Cluster, REQUEST_TIMEOUT, http_address};
use crate::api::{ProblemKind, header as names};
use crate::tools::demo::Span;

/// How often a call is sent, including redirects.
const ATTEMPTS: u32 = 8;
/// The longest pause before a retry.
const BACK_OFF: Duration = Duration::from_millis(300);
/// The maximum delay of a request on its way to the node.
const LATENCY: Duration = Duration::from_millis(2);
/// Longer than any run.
const FOREVER: Duration = Duration::from_secs(1 << 30);

/// One session. It sends one request at a time.
pub(super) struct Client {
    pub(super) cluster: Arc<Cluster>,
    pub(super) computer: Computer,
    pub(super) number: u64,
    /// The node that gets the next request.
    pub(super) node: NodeId,
    session: Option<HeaderValue>,
    /// A request that the client has given up. The node does not notice that, and goes on.
    abandoned: Option<oneshot::Receiver<Answer>>,
}

/// A request that can be sent several times.
#[derive(Debug)]
pub(super) struct Call {
    method: Method,
    path: String,
    headers: Vec<(&'static str, String)>,
    body: Bytes,
    /// Whether it may be sent again although it may have run.
    is_repeatable: bool,
}

pub(super) enum Ended {
    /// A success, or a refusal that a retry would not change.
    Answered(Box<Answer>),
    /// The call has not run, and never will.
    Failed,
    /// The call may have run, or may run later.
    Unknown,
}

impl Call {
    pub(super) fn new(method: Method, path: impl Into<String>) -> Self {
        Self {
            is_repeatable: method == Method::GET,
            method,
            path: path.into(),
            headers: Vec::new(),
            body: Bytes::new(),
        }
    }

    pub(super) fn header(mut self, name: &'static str, value: impl ToString) -> Self {
        self.headers.push((name, value.to_string()));
        self
    }

    /// Sets the body. The values of keys are numbers, so this serves for them too.
    pub(super) fn json(mut self, body: &impl Serialize) -> Self {
        // Cannot fail: the bodies have only text and numbers.
        self.body = serde_json::to_vec(body).unwrap_or_default().into();
        self
    }

    pub(super) fn repeatable(mut self) -> Self {
        self.is_repeatable = true;
        self
    }
}

impl Client {
    pub(super) fn new(cluster: &Arc<Cluster>, computer: &Computer) -> Self {
        let number = cluster.observations().number();
        let mut client = Self {
            cluster: cluster.clone(),
            computer: computer.clone(),
            number,
            node: NodeId(1),
            session: None,
            abandoned: None,
        };
        client.choose_node();
        client
    }

    pub(super) fn choose_node(&mut self) {
        let computers = &self.cluster.observations().computers;
        let place = self.computer.below(computers.len() as u64) as usize;
        self.node = computers.iter().nth(place).copied().unwrap_or(self.node);
    }

    pub(super) fn pick<T: Copy>(&self, choices: &[T]) -> T {
        choices[self.computer.below(choices.len() as u64) as usize]
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.computer.below(count) == 0
    }

    pub(super) async fn pause(&self, most: Duration) {
        self.computer.sleep(self.computer.up_to(most)).await;
    }

    /// Pauses until the client may begin an operation. Returns false when the faults have ended.
    pub(super) async fn next_turn(&self, most: Duration) -> bool {
        loop {
            self.pause(most).await;
            if self.computer.may_act() || self.computer.is_calm() {
                return !self.computer.is_calm();
            }
        }
    }

    /// The true time in nanoseconds.
    pub(super) fn now(&self) -> u64 {
        self.computer.true_now().as_nanos()
    }

    pub(super) fn span_from(&self, call: u64) -> Span {
        let ret = self.now();
        Span { call, ret }
    }

    /// Sends most writes with an idempotency key, and some of those again after their answer.
    pub(super) async fn write(&mut self, call: Call) -> (Call, Ended) {
        if self.one_in(4) {
            let ended = self.call(&call).await;
            return (call, ended);
        }
        let key = self.cluster.observations().number();
        let call = call.header(names::IDEMPOTENCY_KEY, key).repeatable();
        let ended = self.call(&call).await;
        if let Ended::Answered(first) = &ended
            && first.kind() != Some(ProblemKind::LeaseHeld)
            && self.one_in(8)
            && let Ended::Answered(again) = self.call(&call).await
            && again.body != first.body
        {
            let (first, again) = (&first.body, &again.body);
            self.computer.fail(format!(
                "idempotency: {call:?} got {first:?}, and its retry got {again:?}"
            ));
        }
        (call, ended)
    }

    pub(super) async fn call(&mut self, call: &Call) -> Ended {
        let mut ended = Ended::Failed;
        for _ in 0..ATTEMPTS {
            self.computer
                .sleep(self.computer.up_to(LATENCY) + Duration::from_nanos(1))
                .await;
            let (may_run, stays) = match self.attempt(call).await {
                Ended::Answered(answer) => match answer.kind() {
                    Some(ProblemKind::NotLeader) => {
                        self.follow(call, &answer);
                        continue;
                    }
                    // The answer is not stored, so an earlier attempt can still run.
                    Some(ProblemKind::StorageFull) => break,
                    Some(ProblemKind::UnknownOutcome | ProblemKind::Stopped) => (true, false),
                    Some(kind) if kind.is_worth_a_retry() => (false, false),
                    _ => return Ended::Answered(answer),
                },
                Ended::Failed => (false, false),
                Ended::Unknown => (true, self.one_in(2)),
            };
            if may_run {
                ended = Ended::Unknown;
                if !call.is_repeatable {
                    break;
                }
            }
            if !stays {
                self.choose_node();
                self.pause(BACK_OFF).await;
            }
        }
        ended
    }

    /// Sends a request once. After the faults, the client waits as long as the node needs.
    pub(super) async fn attempt(&mut self, call: &Call) -> Ended {
        let (computer, node) = (&self.computer, self.node);
        let mut request = Request::builder().method(&call.method).uri(&call.path);
        for (name, value) in &call.headers {
            request = request.header(*name, value);
        }
        if let Some(session) = &self.session {
            request = request.header(names::SESSION_TOKEN, session);
        }
        let request = request.body(Body::from(call.body.clone()));
        let request = request.expect("the calls of the simulation are valid");
        let Some(listener) = self.cluster.listener(node) else {
            return Ended::Failed;
        };
        let patience = if computer.is_calm() {
            FOREVER
        } else if self.one_in(10) {
            computer.up_to(Duration::from_micros(1 << computer.below(16)))
        } else {
            REQUEST_TIMEOUT * 3 / 2
        };
        let who = self.number;
        computer.note(|| {
            format!(
                "client {who} to {node}: {} {} {:?} {:?}",
                call.method, call.path, call.headers, call.body
            )
        });
        let mut reply = listener.send(request);
        let answer = match computer.timeout(patience, &mut reply).await {
            Some(Ok(answer)) => answer,
            Some(Err(_)) => return Ended::Unknown,
            None if call.method != Method::GET && self.one_in(2) => {
                self.abandoned = Some(reply);
                return Ended::Unknown;
            }
            None => {
                computer.count("a client drops its request");
                return Ended::Unknown;
            }
        };
        computer.note(|| match &answer.problem {
            Some(problem) => format!(
                "{node} to client {who}: {} {}",
                problem.status, problem.detail
            ),
            None => format!(
                "{node} to client {who}: {}",
                String::from_utf8_lossy(&answer.body)
            ),
        });
        self.cluster.observations().answers.update(&answer.body);
        if let Some(kind) = answer.kind() {
            computer.count(kind.name());
        }
        if answer.headers.contains_key(names::IDEMPOTENT_REPLAYED) {
            computer.count("a retry gets the stored answer");
        }
        if let Some(session) = answer.headers.get(names::SESSION_TOKEN) {
            self.session = Some(session.clone());
        }
        Ended::Answered(Box::new(answer))
    }

    fn follow(&mut self, call: &Call, answer: &Answer) {
        let leader = answer.problem.as_ref().and_then(|problem| problem.leader);
        self.node = NodeId(leader.unwrap_or_default());
        let expected = format!("http://{}{}", http_address(self.node), call.path);
        if answer.header(header::LOCATION.as_str()) != Some(expected) {
            self.unexpected(call, answer);
        }
    }

    /// The body of a success. Any other answer fails the run.
    pub(super) fn body<T: DeserializeOwned>(&self, call: &Call, answer: &Answer) -> Option<T> {
        let body = serde_json::from_slice(&answer.body).ok();
        let body = body.filter(|_| answer.problem.is_none());
        if body.is_none() {
            self.unexpected(call, answer);
        }
        body
    }

    pub(super) fn unexpected(&self, call: &Call, answer: &Answer) {
        let Call { method, path, .. } = call;
        let (status, body) = (answer.status, String::from_utf8_lossy(&answer.body));
        self.computer.fail(format!(
            "unexpected answer: {method} {path} got {status} {body}"
        ));
    }

    pub(super) fn check(&self, result: Result<(), String>) {
        if let Err(what) = result {
            self.computer.fail(what);
        }
    }
}
