//! Calls to another process, on the port that also carries Raft.
//!
//! ```text
//! request: format u8 = 1, topic u8, 0u8 or (1u8, group u64), body
//! answer:  0u8 and a body, or a text after 1u8 (retry), 2u8 (refused), 3u8 (outcome unknown) or
//!          4u8 (cannot read the request)
//! ```
//!
//! A body is [MessagePack](crate::codec).
//!
//! A caller learns from [`CallError::Unsupported`] that a request is too new for a process. 0.1.4
//! says so with 2u8 and [`UNKNOWN_REQUEST`]. It never gets 4u8, because all its requests are read.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::codec::{Reader, Truncated};
use quorate_raft_node::env::Env;
use quorate_raft_node::small::SmallSet;
use quorate_raft_node::{GroupId, NodeId};
use quorate_tcp::{CallError, Connections, Origin, TcpCalls};
use quorate_transport::OLD_RELEASE_ADVICE;
use quorate_transport::phrases::UNKNOWN_REQUEST;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{codec, standby};

const FORMAT: u8 = 1;
/// Enough for the request or the answer of one small write.
const USUAL_BYTES: usize = 128;
/// The requests of this crate are flat.
const MAX_DEPTH: usize = 16;
/// How long the lookup of a name may take. A resolver asks its second server after 5 s.
pub(crate) const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);

/// The error about a member that cannot run beside this process.
pub(crate) fn too_old(address: &str) -> String {
    format!("cannot use {address}: {OLD_RELEASE_ADVICE}")
}

/// A future on the heap.
pub type Boxed<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// The seam between a member and its connections for calls.
pub trait Calls: Send + Sync {
    /// The process at `address` handles the request at most once.
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>>;

    /// Like [`call`](Self::call), for at most `limit`. An implementation that knows which requests
    /// have left reports the others as not sent.
    fn call_within<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            let answer = env.timeout(limit, self.call(address, request)).await;
            answer.map_err(|_| unanswered(address, limit))?
        })
    }

    /// Like [`call_within`](Self::call_within), until `expired` returns the time that has passed.
    fn call_until<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        expired: Boxed<'a, Duration>,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            tokio::select! {
                biased;
                answer = self.call(address, request) => answer,
                waited = expired => Err(unanswered(address, waited)),
            }
        })
    }

    /// Like [`call_within`](Self::call_within), but arriving bytes restart `limit`. Echoes arrive
    /// for as long as the process runs, so use it only for requests that it always answers soon.
    fn call_while_heard<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        self.call_within(env, address, request, limit)
    }

    /// Waits for at most `limit` until a call to `address` needs no lookup.
    fn await_address<'a>(&'a self, _address: &'a str, _limit: Duration) -> Boxed<'a, ()> {
        Box::pin(async {})
    }

    /// One address for each IP address of a name. Just the name if it has one, and nothing if the
    /// lookup fails.
    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move { vec![address.to_owned()] })
    }

    /// When the certificate of this process and its CAs expire, in Unix time.
    fn certificate_expiries(&self) -> [Option<u64>; 2] {
        [None; 2]
    }
}

fn unanswered(address: &str, limit: Duration) -> CallError {
    CallError::Unanswered(format!("{address} did not answer within {limit:.1?}"))
}

/// Answers the calls that arrive at a port.
pub type Answerer = Arc<dyn Fn(Origin, Bytes) -> Boxed<'static, Bytes> + Send + Sync>;

/// `own` are the streams of the program, if `calls` use them.
pub(crate) fn shared(calls: TcpCalls, own: Option<&Connections>) -> Arc<dyn Calls> {
    calls.set_backing(standby::BACKING);
    match own {
        Some(_) => Arc::new(WithoutDns(calls)),
        None => Arc::new(calls),
    }
}

/// With streams of the program, only the program knows what a name means.
struct WithoutDns(TcpCalls);

impl Calls for WithoutDns {
    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Calls::call(&self.0, address, request)
    }

    fn call_within<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        self.0.call_within(env, address, request, limit)
    }

    fn call_until<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        expired: Boxed<'a, Duration>,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Calls::call_until(&self.0, address, request, expired)
    }

    fn call_while_heard<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        self.0.call_while_heard(env, address, request, limit)
    }
}

impl Calls for TcpCalls {
    fn certificate_expiries(&self) -> [Option<u64>; 2] {
        Self::certificate_expiries(self)
    }

    fn call<'a>(&'a self, address: &'a str, request: Bytes) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(Self::call(self, address, request))
    }

    fn call_within<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(self.call_until(address, request, async move {
            env.sleep(limit).await;
            limit
        }))
    }

    fn call_until<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        expired: Boxed<'a, Duration>,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        Box::pin(Self::call_until(self, address, request, expired))
    }

    fn call_while_heard<'a>(
        &'a self,
        env: &'a Arc<dyn Env>,
        address: &'a str,
        request: Bytes,
        limit: Duration,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        const LOOKS: u32 = 10;
        Box::pin(self.call_until(address, request, async move {
            // The request is queued by now, so this is its own connection.
            let arrivals = self.arrivals(address);
            let mut silent_looks = 0;
            while silent_looks < LOOKS {
                let before = arrivals();
                env.sleep(limit / LOOKS).await;
                let is_silent = arrivals() == before;
                silent_looks = if is_silent { silent_looks + 1 } else { 0 };
            }
            limit
        }))
    }

    fn await_address<'a>(&'a self, address: &'a str, limit: Duration) -> Boxed<'a, ()> {
        Box::pin(async move {
            // The call reports a failure.
            let _ = tokio::time::timeout(limit, quorate_tcp::net::resolve(address)).await;
        })
    }

    fn resolve<'a>(&'a self, address: &'a str) -> Boxed<'a, Vec<String>> {
        Box::pin(async move {
            let found = quorate_tcp::net::resolve_current(address)
                .await
                .into_iter()
                .flatten();
            let found = SmallSet::from_iter(found);
            if found.len() == 1 {
                return vec![address.to_owned()];
            }
            found.iter().map(ToString::to_string).collect()
        })
    }
}

/// How long a call waits for its answer.
pub(crate) enum Limit<'a> {
    Fixed(Duration),
    /// See [`Calls::call_while_heard`].
    Silence(Duration),
    /// See [`Calls::call_until`].
    Until(Boxed<'a, Duration>),
}

/// How a process reaches the members of one cluster or group.
#[derive(Clone)]
#[allow(missing_docs)]
pub struct Link {
    pub env: Arc<dyn Env>,
    pub calls: Arc<dyn Calls>,
    pub group: Option<GroupId>,
    /// How long a call of the public API retries.
    pub timeout: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Topic {
    Commands = 0,
    Members = 1,
    Groups = 2,
    Admin = 3,
    Clock = 4,
    /// Whether a process reads bundles. 0.1.4 does not know it.
    Bundles = 5,
}

impl Link {
    /// The id of the process at `address`, and its wall clock in µs since 1970.
    pub(crate) async fn clock(
        &self,
        address: &str,
        patience: Duration,
    ) -> Result<(NodeId, u64), CallError> {
        self.ask(address, Topic::Clock, &(), patience).await
    }

    /// Call it before a single call whose silence decides something, so that a slow name server
    /// does not hide a running member.
    pub(crate) async fn await_address(&self, address: &str) {
        let limit = LOOKUP_TIMEOUT.min(self.timeout);
        self.calls.await_address(address, limit).await;
    }

    pub(crate) fn tell_clock(&self, id: NodeId) -> Result<Bytes, CallError> {
        reply(&(id, self.micros()))
    }

    /// This process's wall clock in µs since 1970.
    pub(crate) fn micros(&self) -> u64 {
        self.env.wall().as_nanos() / 1_000
    }

    /// Calls once, and waits for the answer for at most `patience`.
    pub(crate) fn ask<'a, Q: Serialize, R: DeserializeOwned>(
        &'a self,
        address: &'a str,
        topic: Topic,
        request: &Q,
        patience: Duration,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'a, Q, R> {
        self.ask_within(address, topic, request, Limit::Fixed(patience))
    }

    pub(crate) fn call<'a>(
        &'a self,
        address: &'a str,
        request: Bytes,
        limit: Limit<'a>,
    ) -> Boxed<'a, Result<Bytes, CallError>> {
        match limit {
            Limit::Fixed(limit) => self.calls.call_within(&self.env, address, request, limit),
            Limit::Silence(limit) => self
                .calls
                .call_while_heard(&self.env, address, request, limit),
            Limit::Until(expired) => self.calls.call_until(address, request, expired),
        }
    }

    /// Like [`ask`](Self::ask), with any limit.
    pub(crate) fn ask_within<'a, Q: Serialize, R: DeserializeOwned>(
        &'a self,
        address: &'a str,
        topic: Topic,
        request: &Q,
        limit: Limit<'a>,
    ) -> impl Future<Output = Result<R, CallError>> + Send + use<'a, Q, R> {
        let request = codec::write_own(self.head(topic), request).into();
        async move {
            let answer = self.call(address, request, limit).await?;
            codec::read_own(body_of(&answer, address)?).map_err(|error| unreadable(address, &error))
        }
    }

    fn head(&self, topic: Topic) -> Vec<u8> {
        let mut head = Vec::with_capacity(USUAL_BYTES);
        head.extend([FORMAT, topic as u8, self.group.is_some().into()]);
        head.extend(self.group.iter().flat_map(|group| group.0.to_le_bytes()));
        head
    }
}

fn body_of<'a>(answer: &'a [u8], address: &str) -> Result<&'a [u8], CallError> {
    let text = |text| format!("{address}: {}", String::from_utf8_lossy(text));
    match answer {
        [0, body @ ..] => Ok(body),
        [1, why @ ..] => Err(CallError::NotSent(text(why))),
        [2, why @ ..] if why.starts_with(UNKNOWN_REQUEST.as_bytes()) => {
            let why = format!("{}. Perhaps {OLD_RELEASE_ADVICE}", text(why));
            Err(CallError::Unsupported(why))
        }
        [2, why @ ..] => Err(CallError::Refused(text(why))),
        [4, why @ ..] => Err(CallError::Unsupported(text(why))),
        why => Err(CallError::Unanswered(text(why.get(1..).unwrap_or(why)))),
    }
}

fn unreadable(address: &str, error: &str) -> CallError {
    CallError::Unanswered(format!("cannot read the answer of {address}: {error}"))
}

/// A request whose caller has the right to its topic. [`Topic::Admin`] checks each request.
pub(crate) struct Request {
    pub(crate) group: Option<GroupId>,
    pub(crate) topic: Topic,
    pub(crate) origin: Origin,
    body: Bytes,
}

impl Request {
    pub(crate) fn body<T: DeserializeOwned>(&self) -> Result<T, CallError> {
        codec::read_all_own(&self.body, MAX_DEPTH).map_err(is_newer)
    }

    fn decode(origin: Origin, bytes: &Bytes) -> Result<Self, CallError> {
        let short = |_: Truncated| CallError::Refused("the request is too short".to_owned());
        let mut reader = Reader::new(bytes);
        let (topic, has_group) = match reader.array().map_err(short)? {
            [FORMAT, 0, has_group] => (Topic::Commands, has_group),
            [FORMAT, 1, has_group] => (Topic::Members, has_group),
            [FORMAT, 2, has_group] => (Topic::Groups, has_group),
            [FORMAT, 3, has_group] => (Topic::Admin, has_group),
            [FORMAT, 4, has_group] => (Topic::Clock, has_group),
            [FORMAT, 5, has_group] => (Topic::Bundles, has_group),
            [format, topic, _] => return Err(is_newer(format!("format {format}, topic {topic}"))),
        };
        if matches!(topic, Topic::Members | Topic::Groups) && origin != Origin::Node {
            return Err(CallError::Refused(
                "changes of members and groups need the certificate of a node, or a stream of \
                 `Origin::Node`"
                    .to_owned(),
            ));
        }
        let group = (has_group != 0).then(|| reader.u64()).transpose();
        Ok(Self {
            group: group.map_err(short)?.map(GroupId),
            topic,
            origin,
            body: bytes.slice(reader.position()..),
        })
    }
}

/// Whether the process that was called is too old to know the request, and so has ignored it.
pub(crate) const fn is_too_new(error: &CallError) -> bool {
    matches!(error, CallError::Unsupported(_))
}

fn is_newer(what: String) -> CallError {
    CallError::Unsupported(format!(
        "{UNKNOWN_REQUEST}{what}). Upgrade quorate-raft on this member"
    ))
}

/// Lets `handle` answer a request. Its success comes from [`reply`].
pub(crate) async fn answer<F: Future<Output = Result<Bytes, CallError>>>(
    origin: Origin,
    bytes: Bytes,
    handle: impl FnOnce(Request) -> F,
) -> Bytes {
    let answer = async { handle(Request::decode(origin, &bytes)?).await };
    let (tag, why) = match answer.await {
        Ok(answer) => return answer,
        Err(CallError::NotSent(why)) => (1, why),
        Err(CallError::Refused(why)) => (2, why),
        Err(CallError::Unsupported(why)) => (4, why),
        Err(other) => (3, other.to_string()),
    };
    [&[tag], why.as_bytes()].concat().into()
}

pub(crate) fn reply(body: &impl Serialize) -> Result<Bytes, CallError> {
    let mut head = Vec::with_capacity(USUAL_BYTES);
    head.push(0);
    Ok(codec::write_own(head, body).into())
}
