//! Keeps the connections to each node, and replaces them when they may be dead.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::error::Error;
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::header::HOST;
use hyper::{Request, Response};
use hyper_util::client::legacy::Client as Pool;
use hyper_util::client::legacy::connect::{CaptureConnection, capture_connection};
use hyper_util::rt::TokioExecutor;
use quorate_clocks::internal::lock;
use quorate_tcp::loader::advice;
use tokio::time::Instant;
use tokio_rustls::rustls;

use crate::address::{is_https, of_member, url};
use crate::dial::{self, Dialer, Resolve};
use crate::env::{Body, Env, Pending, Stage, Unsent};
use crate::names::Names;
use crate::outcome::Failure;
use crate::scheme::PLAIN_PORT;
use crate::trust::Trust;

/// A request that the program cancels sooner says nothing about its connection.
const MIN_SILENCE: Duration = Duration::from_millis(250);
/// At this number of addresses, the client closes its idle connections, and so forgets old nodes.
const MAX_LINKS: usize = 1_024;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub(crate) struct Pools {
    created: Instant,
    /// [`MIN_SILENCE`], or less for a client with a short timeout.
    min_silence: Duration,
    links: Arc<Mutex<BTreeMap<String, Arc<Link>>>>,
    /// The number of answers from all nodes.
    answers: Arc<AtomicU64>,
    is_prepared: Arc<AtomicBool>,
    resolve: Resolve,
    names: Names,
    pub(crate) trust: Arc<Trust>,
}

/// The connections to one node.
#[derive(Debug)]
struct Link {
    pool: Pool<Dialer, Full<Bytes>>,
    is_resolved: Arc<AtomicBool>,
    /// The value of [`Pools::answers`] after the last answer of this node.
    last_answer: AtomicU64,
}

/// A request that waits for the head of its answer. A timeout drops it.
struct Waiting<'a> {
    pools: &'a Pools,
    node: &'a str,
    link: &'a Arc<Link>,
    began: Instant,
    answers_before: u64,
    connection: CaptureConnection,
    unsent: Option<Unsent>,
    has_ended: bool,
}

impl Pools {
    /// `timeout` is that of a request.
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            created: Instant::now(),
            min_silence: MIN_SILENCE.min(timeout / 2),
            links: Arc::default(),
            answers: Arc::default(),
            is_prepared: Arc::default(),
            resolve: dial::resolve,
            names: Names::default(),
            trust: Arc::default(),
        }
    }

    /// The result shares no connections with earlier clones.
    pub(crate) fn trusting(self, trust: Trust) -> Self {
        Self {
            links: Arc::default(),
            trust: Arc::new(trust),
            ..self
        }
    }

    fn link(&self, node: &str) -> Result<Arc<Link>, Failure> {
        let mut links = lock(&self.links);
        if let Some(link) = links.get(node) {
            return Ok(Arc::clone(link));
        }
        let node = node.to_owned();
        if is_https(&node)
            && let Err(detail) = self.trust.config()
        {
            return Err(Failure::Tls { node, detail });
        }
        let dialer = Dialer {
            resolve: self.resolve,
            names: self.names.clone(),
            trust: Arc::clone(&self.trust),
            is_resolved: Arc::default(),
        };
        let link = Arc::new(Link {
            is_resolved: Arc::clone(&dialer.is_resolved),
            pool: Pool::builder(TokioExecutor::new()).build(dialer),
            last_answer: AtomicU64::new(0),
        });
        if links.len() >= MAX_LINKS {
            links.clear();
        }
        links.insert(node, Arc::clone(&link));
        Ok(link)
    }
}

impl Env for Pools {
    fn now(&self) -> Duration {
        self.created.elapsed()
    }

    fn sleep(&self, span: Duration) -> Pending<'_, ()> {
        Box::pin(tokio::time::sleep(span))
    }

    fn resolve(&self, node: String) -> Pending<'_, Vec<String>> {
        Box::pin(async move {
            self.names
                .resolve(&node)
                .await
                .unwrap_or_else(|| vec![node])
        })
    }

    /// Slow lookups then run side by side, and a failover during an outage of the name servers
    /// finds the addresses of the other nodes.
    fn prepare(&self, nodes: &[String]) {
        if nodes.len() < 2 || self.is_prepared.swap(true, Relaxed) {
            return;
        }
        for node in nodes.iter().filter_map(|node| of_member(node).ok()) {
            if let Ok(uri) = url(&node, "/").parse() {
                tokio::spawn((self.resolve)(&uri));
            }
        }
    }

    fn send(
        &self,
        node: String,
        mut request: Request<Bytes>,
    ) -> Pending<'_, Result<Response<Body>, Failure>> {
        let name = self.names.of(request.uri());
        if let Some(host) = name.and_then(|name| name.as_str().parse().ok()) {
            request.headers_mut().insert(HOST, host);
        }
        Box::pin(async move {
            let link = self.link(&node)?;
            let mut waiting = Waiting {
                pools: self,
                node: &node,
                link: &link,
                began: Instant::now(),
                answers_before: self.answers.load(Relaxed),
                connection: capture_connection(&mut request),
                unsent: request.extensions_mut().remove(),
                has_ended: false,
            };
            let response = link.pool.request(request.map(Full::new)).await;
            waiting.has_ended = true;
            let source = match response {
                Ok(response) => {
                    let answers = self.answers.fetch_add(1, Relaxed) + 1;
                    link.last_answer.fetch_max(answers, Relaxed);
                    return Ok(response.map(BodyExt::boxed));
                }
                Err(source) => source,
            };
            let node = node.clone();
            if !source.is_connect() {
                waiting.retire_silent_link();
                let source = source.into();
                return Err(Failure::ConnectionLost { node, source });
            }
            Err(match tls_error(&source).map(explain) {
                Some(detail) => Failure::Tls { node, detail },
                None => Failure::Connect { node, source },
            })
        })
    }
}

impl Waiting<'_> {
    /// A firewall that has forgotten one connection has probably forgotten the idle ones too, and
    /// each would fail another request. So if this node has answered nothing meanwhile, each node
    /// that was silent gets a new pool. Running requests and watches keep their connections.
    fn retire_silent_link(&self) {
        let mut links = lock(&self.pools.links);
        let has_answered = |link: &Link| link.last_answer.load(Relaxed) > self.answers_before;
        let current = links.get(self.node);
        if current.is_some_and(|link| Arc::ptr_eq(link, self.link)) && !has_answered(self.link) {
            links.retain(|_, link| has_answered(link));
        }
    }
}

impl Drop for Waiting<'_> {
    /// The pool's future owns the request. It records a connection, new or reused, before it hands
    /// the request to that connection's task, and it is never polled again. So without that record,
    /// the request cannot leave, even if a dial succeeds later.
    ///
    /// The progress of the dial would prove nothing: the pool may use a connection that another
    /// request frees meanwhile.
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        if self.connection.connection_metadata().is_some() {
            if self.began.elapsed() >= self.pools.min_silence {
                self.retire_silent_link();
            }
        } else if let Some(unsent) = &self.unsent {
            let _ = unsent.set(if self.link.is_resolved.load(Relaxed) {
                Stage::Connection
            } else {
                let node = self.node.to_owned();
                Stage::Lookup { node }
            });
        }
    }
}

fn explain(error: &rustls::Error) -> String {
    match error {
        rustls::Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType) => {
            PLAIN_PORT.to_owned()
        }
        _ => advice(error).unwrap_or_else(|| error.to_string()),
    }
}

fn tls_error<'a>(mut error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    while !error.is::<rustls::Error>() {
        // The `source` of an `io::Error` skips the error that it wraps.
        error = match error.downcast_ref::<io::Error>() {
            Some(wrapper) => wrapper.get_ref()?,
            None => error.source()?,
        };
    }
    error.downcast_ref()
}
