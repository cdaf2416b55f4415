//! Answers requests from the moment that the port is open, also before there is a Raft node.

use std::future::ready;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use quorate_raft::seam::start::Desk;
use quorate_raft_node::env::Env;

use super::access::Needs;
use super::answer::{Answered, json};
use super::own_names::OwnNames;
use super::{Failure, Routes, Settings, cards, other_sites};
use crate::api::{ProblemKind, header as names};

/// Maximum size of the body of `POST /v1/init`.
const MAX_INIT_BYTES: usize = 16 << 10;
/// How long that body may take.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// The start machine of a node, and its routes once it runs.
pub(crate) struct Front {
    pub(super) desk: Arc<Desk>,
    settings: Settings,
    env: Arc<dyn Env>,
    running: OnceLock<Routes>,
}

impl Front {
    pub(crate) fn new(settings: &Settings, env: &Arc<dyn Env>) -> Arc<Self> {
        Arc::new(Self {
            desk: Desk::new(settings.plan.clone(), env.clone()),
            settings: settings.clone(),
            env: env.clone(),
            running: OnceLock::new(),
        })
    }

    pub(crate) fn routes(self: &Arc<Self>) -> Routes {
        let front = self.clone();
        let settings = &self.settings;
        let is_guarded = settings.options.trusted_network.http
            || settings.credentials.tokens.required(Needs::Data).is_some();
        let names = (!is_guarded).then(|| OwnNames::new(&settings.own));
        Arc::new(move |request| {
            if let Some(Err(refusal)) = names.as_ref().map(|names| names.check(&request)) {
                return Box::pin(ready(front.respond(Err(refusal))));
            }
            match front.running.get() {
                Some(running) => running(request),
                None => Box::pin(front.clone().answer(request)),
            }
        })
    }

    /// From now on, the running node answers, also on open connections.
    pub(crate) fn hand_over(&self, routes: Routes) {
        let _ = self.running.set(routes);
    }

    async fn answer(self: Arc<Self>, request: Request) -> Response {
        let answered = match (request.method(), request.uri().path()) {
            (&Method::GET | &Method::HEAD, "/healthz") => Ok(cards::healthy(&self.desk.card())),
            (&Method::POST, "/v1/init") => self.init(request).await,
            _ => Err(Failure::new(
                ProblemKind::NotReady,
                self.desk.why_not_ready(),
            )),
        };
        self.respond(answered)
    }

    fn respond(&self, answered: Answered) -> Response {
        let mut response = answered.into_response();
        let headers = response.headers_mut();
        headers.insert(names::NODE, self.settings.options.id.0.into());
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn init(&self, request: Request) -> Answered {
        let (head, body) = request.into_parts();
        other_sites::check(&head.method, &head.headers, &self.settings.own.http)?;
        let tokens = &self.settings.credentials.tokens;
        tokens.check(Needs::Admin, &head.headers)?;
        init(&self.desk, &self.env, body).await
    }
}

/// `POST /v1/init`, after the check of the token.
pub(super) async fn init(desk: &Desk, env: &Arc<dyn Env>, body: Body) -> Answered {
    let bytes = env.timeout(BODY_TIMEOUT, to_bytes(body, MAX_INIT_BYTES));
    let Ok(Ok(bytes)) = bytes.await else {
        return Err(Failure::malformed(format!(
            "the body must have at most {MAX_INIT_BYTES} bytes, and arrive within {BODY_TIMEOUT:?}"
        )));
    };
    let request = serde_json::from_slice(&bytes).map_err(|error| {
        Failure::malformed(format!(
            "the JSON body is invalid: {error}. Use quorate init"
        ))
    })?;
    Ok(json(&desk.request_init(request)))
}
