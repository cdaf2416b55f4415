//! Sends requests, and follows redirects.

use std::time::Duration;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, LOCATION};
use hyper::http::request::Builder;
use hyper::{Method, Request, StatusCode};
use serde::Serialize;

use crate::address::{self, normalize};
use crate::answer::Answer;
use crate::api::header as names;
use crate::arrival::{Arrival, Overtime};
use crate::client::{Client, Route};
use crate::env::{Stage, Unsent};
use crate::options::WriteOptions;
use crate::outcome::{Failure, Outcome};
use crate::retry::{Repeat, Retries};

/// Maximum number of redirects for one request.
const MAX_REDIRECTS: usize = 4;

/// A request that can be sent several times.
pub(crate) struct Call<'a> {
    method: Method,
    path: &'a str,
    pub(crate) route: Route,
    pub(crate) body: Bytes,
    is_json: bool,
    pub(crate) seen: Option<u64>,
    options: Option<&'a WriteOptions>,
    repeat: Repeat,
    /// Whether the caller reads the body of a success, without a timeout.
    pub(crate) streams: bool,
}

impl<'a> Call<'a> {
    pub(crate) fn get(path: &'a str, route: Route) -> Self {
        Self {
            method: Method::GET,
            path,
            route,
            body: Bytes::new(),
            is_json: false,
            seen: None,
            options: None,
            repeat: Repeat::Read,
            streams: false,
        }
    }

    /// A write that does no harm if it runs twice.
    pub(crate) fn harmless(
        method: Method,
        path: &'a str,
        options: Option<&'a WriteOptions>,
    ) -> Self {
        Self {
            method,
            options,
            repeat: Repeat::Harmless,
            ..Self::get(path, Route::Leader)
        }
    }

    /// A write that must not run twice.
    pub(crate) fn once(method: Method, path: &'a str, options: &'a WriteOptions) -> Self {
        let key = options.idempotency_key.as_ref();
        Self {
            repeat: key.map_or(Repeat::Never, |_| Repeat::Keyed),
            ..Self::harmless(method, path, Some(options))
        }
    }

    pub(crate) fn json(mut self, body: &impl Serialize) -> Self {
        // Cannot fail: the bodies have only numbers and text.
        self.body = serde_json::to_vec(body).unwrap_or_default().into();
        self.is_json = true;
        self
    }
}

impl Client {
    /// Sends a request, with retries if they are enabled. `read` gets a success, or an answer that
    /// [says that something is absent](Answer::is_absent).
    pub(crate) async fn call<T>(
        &mut self,
        call: Call<'_>,
        read: impl Fn(Answer) -> Outcome<T>,
    ) -> Outcome<T> {
        let is_for_leader = call.route == Route::Leader;
        let patience = self.patience.filter(|_| is_for_leader);
        let mut retries = patience.map(|patience| Retries::new(self, patience, call.repeat));
        let start = self.env.now();
        self.env.prepare(&self.nodes);
        loop {
            let timeout = retries.as_ref().map_or(self.timeout, Retries::timeout);
            let overtime = retries
                .as_ref()
                .map_or(Overtime::None, |it| it.overtime(self));
            let arrival = Arrival::default();
            let outcome = self
                .attempt(&call, timeout, overtime, &arrival)
                .await
                .and_then(&read);
            if !is_for_leader
                && matches!(outcome, Outcome::Failed(Failure::Lookup { .. }))
                && self.env.now() - start < self.lookup_patience
            {
                continue;
            }
            let is_denied = matches!(&outcome, Outcome::Refused(problem) if problem.is_denial());
            self.was_admitted |= outcome.is_definite() && !is_denied;
            if is_for_leader && (is_denied || !outcome.is_definite()) {
                self.leave_node();
            }
            let Some(retries) = &mut retries else {
                return outcome;
            };
            retries.discount(self, arrival.span());
            if let Some(outcome) = retries.judge(self, outcome).await {
                return outcome;
            }
        }
    }

    async fn attempt(
        &mut self,
        call: &Call<'_>,
        timeout: Duration,
        overtime: Overtime,
        arrival: &Arrival,
    ) -> Outcome<Answer> {
        let env = self.env.clone();
        let unsent = Unsent::default();
        let answer = arrival.wait(&*env, timeout, overtime, async {
            let mut answer = self.follow(call, &unsent).await?;
            if matches!(answer.status.as_u16(), 401 | 403) && self.reload_token() {
                answer = self.follow(call, &unsent).await?;
            }
            if !call.streams || !answer.status.is_success() {
                let arrived = |bytes, missing| arrival.note(env.now(), bytes, missing);
                answer.collect(arrived).await?;
            }
            Ok(answer)
        });
        let answer = answer.await;
        // This concerns the last request. Any earlier one of this attempt was redirected or denied.
        if let Some(stage) = unsent.get() {
            return Outcome::Failed(match stage {
                Stage::Lookup { node } => Failure::Lookup { node: node.clone() },
                Stage::Connection => Failure::Timeout(timeout),
            });
        }
        let outcome = match answer.unwrap_or_else(|waited| Err(Failure::Timeout(waited))) {
            Ok(answer) if answer.status.is_success() || answer.is_absent() => Outcome::Ok(answer),
            Ok(answer) => answer.error(call.path),
            // Only a request that was sent may have run.
            Err(failure @ (Failure::ConnectionLost { .. } | Failure::Timeout(_))) => {
                Outcome::Unknown(failure)
            }
            Err(failure) => Outcome::Failed(failure),
        };
        match outcome {
            // The request changes nothing.
            Outcome::Unknown(failure) if call.streams => Outcome::Failed(failure),
            outcome => outcome,
        }
    }

    /// Returns the first answer that is no redirect.
    async fn follow(&mut self, call: &Call<'_>, unsent: &Unsent) -> Result<Answer, Failure> {
        let route = call.route;
        let mut at = match route {
            Route::Leader => self.leader,
            Route::Node(node) | Route::Only(node) => node,
        };
        let mut redirects = 0;
        let mut redirected_by = None;
        loop {
            let node = self.endpoint_at(at)?;
            let mut request = self.request(&node, call)?;
            let pinned = self.pin.borrow().clone();
            if let Some(id) = &pinned {
                request = request.header(names::CLUSTER_ID, id);
            }
            let request = request
                .extension(Unsent::clone(unsent))
                .body(call.body.clone())
                .map_err(Failure::Unsendable)?;
            let mut answer = Answer::new(node.clone(), self.env.send(node.clone(), request).await?);
            let status = answer.status;
            let headers = &answer.headers;
            if let Some(id) = headers
                .get(names::CLUSTER_ID)
                .filter(|id| Some(*id) != pinned.as_ref())
            {
                self.pin.send_modify(|pin| {
                    // A clone may have met another cluster meanwhile. A paused leader answers 503.
                    if *pin == pinned && status != StatusCode::SERVICE_UNAVAILABLE {
                        *pin = Some(id.clone());
                    }
                });
            }
            self.has_reached_a_node |= headers.contains_key(names::NODE)
                && (status != StatusCode::NOT_FOUND
                    || headers.contains_key(names::CONSISTENCY_SERVED));
            self.was_replayed = headers.contains_key(names::IDEMPOTENT_REPLAYED);
            if let Some(session) = headers.get(names::SESSION_TOKEN) {
                self.session = Some(session.clone());
            }
            // A proxy that the cluster advertises says nothing about the token. The leader may also
            // be among the named nodes.
            if at >= self.named
                && matches!(status.as_u16(), 401 | 403)
                && !headers.contains_key(names::NODE)
            {
                return Err(Failure::Redirect {
                    node: redirected_by.unwrap_or_else(|| node.clone()),
                    location: node,
                    detail: "a proxy denies access there; name the addresses on which all nodes \
                             listen",
                });
            }
            if status != StatusCode::TEMPORARY_REDIRECT {
                // After a failure, the next node must follow the one that was asked first.
                // Otherwise, some are never asked.
                if route == Route::Leader && !status.is_server_error() {
                    self.leader = at;
                }
                return Ok(answer);
            }
            let location = headers.get(LOCATION).and_then(|l| l.to_str().ok());
            let location = location.unwrap_or_default().to_owned();
            // The connection can be used again only after the whole body.
            let _ = answer.collect(|_, _| {}).await;
            let target = if matches!(route, Route::Only(_)) {
                Err("Route::Only allows no redirects")
            } else if redirects >= MAX_REDIRECTS {
                Err("there were too many redirects; retry when the cluster has a leader")
            } else {
                let target = address::of_redirect(&location, call.path);
                target.ok_or("the location is no address of a node")
            };
            let unfollowed = |detail| Failure::Redirect {
                node: node.clone(),
                location: location.clone(),
                detail,
            };
            let target = target.map_err(unfollowed)?;
            self.check_step(&node, &target)?;
            if !self.discovers_nodes && self.find(&target).is_none() {
                return Err(unfollowed("the node is not in the list of Client::new"));
            }
            at = self.position(target);
            redirected_by = Some(node);
            redirects += 1;
        }
    }

    fn endpoint_at(&self, position: usize) -> Result<String, Failure> {
        let node = self.nodes.get(position).map_or("", String::as_str);
        let address = normalize(node).map_err(|detail| Failure::Address {
            node: node.to_owned(),
            detail,
        })?;
        Ok(self.schemes.endpoint(&address))
    }

    /// `node` is an endpoint.
    fn request(&self, node: &str, call: &Call<'_>) -> Result<Builder, Failure> {
        let mut request = Request::builder()
            .method(&call.method)
            .uri(address::url(node, call.path));
        if let Some(options) = call.options {
            request = options.apply(request);
        }
        if call.is_json {
            request = request.header(CONTENT_TYPE, "application/json");
        }
        if call.streams {
            // A node sends the format of 0.1.4 in answer to `GET /v1/backup` without this header.
            request = request.header(ACCEPT, "*/*");
        }
        if let Some(seen) = call.seen {
            request = request.header(names::SEEN_INDEX, seen);
        }
        if let Some(session) = &self.session {
            request = request.header(names::SESSION_TOKEN, session);
        }
        if let Some(token) = &self.token {
            // Each token leaves here, however its address has come into the list.
            self.schemes.check(node)?;
            request = request.header(AUTHORIZATION, token.header());
        }
        Ok(request)
    }
}
