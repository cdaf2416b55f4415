//! The node's side: the transport admits a connection, and the runtime of `serve` runs it.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::{JoinSet, yield_now};
use tokio::time::Instant;
use tracing::{debug, warn};

use super::Origin;
use super::hello::{CallHello, Verdict};
use super::limits::{ANSWER_BYTES, Budget, CALL_BYTES, Charge, Limits, OPERATOR_CONNECTIONS};
use super::message::{self, End, Header, Kind, Reader, Writer};
use crate::counters::count;
use crate::handshake::{HandshakeError, write_hello};
use crate::liveness::{Activity, Silence};
use crate::panics::task;
use crate::seldom::LazyTimer;
use crate::setup::{Setup, closed};
use crate::stream::Stream;

/// How many refusals may wait to be written. After that, the connection is not read.
const REFUSALS: usize = 256;

/// The least time between two warnings about a full quota.
const WARN_EVERY: Duration = Duration::from_secs(60);

/// Passes connections from the transport to the latest call of `serve`.
#[derive(Default)]
pub(crate) struct CallListener(Mutex<Option<Arc<Server>>>);

struct Server {
    /// The quotas of connections limit its length.
    admitted: mpsc::UnboundedSender<Admitted>,
    nodes: Quota,
    clients: Quota,
    /// Keeps waiting clients from locking an operator out.
    operators: Quota,
}

/// The limits that one kind of callers shares.
struct Quota {
    callers: &'static str,
    max_connections: usize,
    connections: Arc<Semaphore>,
    bytes: Arc<Semaphore>,
    warned_at: Mutex<Option<Instant>>,
}

impl Quota {
    fn take(&self) -> Option<(Arc<Semaphore>, OwnedSemaphorePermit)> {
        let permit = Arc::clone(&self.connections).try_acquire_owned().ok()?;
        Some((Arc::clone(&self.bytes), permit))
    }

    fn refuse(&self) -> Verdict {
        let mut warned_at = lock(&self.warned_at);
        if warned_at.is_none_or(|at| at.elapsed() >= WARN_EVERY) {
            *warned_at = Some(Instant::now());
            warn!(
                limit = self.max_connections,
                "refusing connections of {}, because all are in use. Let callers share a client, \
                 or raise `max_client_connections` for clients",
                self.callers
            );
        }
        Verdict::Full
    }
}

/// An admitted connection, which waits for the node's hello.
struct Admitted {
    stream: Stream,
    /// The hello to answer with.
    hello: CallHello,
    origin: Origin,
    /// From the quota of its kind of callers.
    bytes: Arc<Semaphore>,
    permit: OwnedSemaphorePermit,
}

impl CallListener {
    /// Passes the connection on, or tells the caller why not. Fails if the caller is set up
    /// wrongly.
    pub(crate) async fn admit(
        &self,
        setup: &Setup,
        mut stream: Stream,
        hello: CallHello,
    ) -> Result<(), HandshakeError> {
        let answer = |verdict| CallHello::answer(setup.identity.cluster, verdict);
        let proved = hello
            .verify(&answer(Verdict::Accepted))
            .map_err(|error| match error {
                HandshakeError::NoProbes if hello.claim != Origin::Node => {
                    HandshakeError::OldClient
                }
                other => other,
            })
            .and_then(|()| setup.security.origin(&stream));
        let proved = match proved {
            Ok(proved) => proved,
            Err(error) => {
                let _ = write_hello(&mut stream, &answer(Verdict::Forbidden).encode()).await;
                return Err(error);
            }
        };
        match self.reserve(proved, hello.claim) {
            Ok((server, bytes, permit)) => {
                count(&setup.counters.connections_accepted, 1);
                let _ = server.admitted.send(Admitted {
                    stream,
                    hello: answer(Verdict::Accepted),
                    origin: proved.unwrap_or(Origin::Node),
                    bytes,
                    permit,
                });
            }
            Err(verdict) => {
                count(&setup.counters.connections_refused, 1);
                let _ = write_hello(&mut stream, &answer(verdict).encode()).await;
            }
        }
        Ok(())
    }

    fn reserve(
        &self,
        proved: Option<Origin>,
        claim: Origin,
    ) -> Result<(Arc<Server>, Arc<Semaphore>, OwnedSemaphorePermit), Verdict> {
        let server = lock(&self.0);
        let server = server
            .as_ref()
            .filter(|server| !server.admitted.is_closed());
        let server = server.ok_or(Verdict::NotServing)?;
        let (first, usual) = match (proved, claim) {
            (Some(Origin::Node | Origin::Admin), _) | (None, Origin::Node) => (None, &server.nodes),
            (_, Origin::Admin) => (Some(&server.operators), &server.clients),
            _ => (None, &server.clients),
        };
        let taken = first.and_then(Quota::take).or_else(|| usual.take());
        let (bytes, permit) = taken.ok_or_else(|| usual.refuse())?;
        Ok((Arc::clone(server), bytes, permit))
    }
}

/// Makes the transport admit connections at once, and returns the future that runs them.
pub(super) fn serve<F, A>(
    setup: &Setup,
    limits: Limits,
    answer: A,
) -> impl Future<Output = ()> + Send + use<F, A>
where
    F: Future<Output = Bytes> + Send + 'static,
    A: Fn(Origin, Bytes) -> F + Send + Sync + 'static,
{
    let quota = |callers, max_connections| Quota {
        callers,
        max_connections,
        connections: Arc::new(Semaphore::new(max_connections)),
        bytes: Arc::new(Semaphore::new(limits.total_bytes)),
        warned_at: Mutex::default(),
    };
    let (admitted, mut waiting) = mpsc::unbounded_channel();
    let server = Server {
        admitted,
        nodes: quota("nodes", limits.connections),
        clients: quota("clients", limits.client_connections),
        operators: quota("operators", OPERATOR_CONNECTIONS),
    };
    let call_listener = &setup.call_listener.0;
    *lock(call_listener) = Some(Arc::new(server));

    let mut closing = setup.closing.clone();
    let answer = Arc::new(answer);
    async move {
        // Dropping this ends all connections.
        let mut connections = JoinSet::new();
        loop {
            let connection = tokio::select! {
                biased;
                () = closed(&mut closing) => None,
                Some(_) = connections.join_next() => continue,
                connection = waiting.recv() => connection,
            };
            let Some(connection) = connection else { return };
            let answer = Arc::clone(&answer);
            connections.spawn(task("an incoming connection for calls", async move {
                let Err(end) = connection.run(limits, answer).await;
                debug!("an incoming connection for calls ended: {end}");
            }));
        }
    }
}

impl Admitted {
    async fn run<F: Future<Output = Bytes> + Send + 'static>(
        self,
        limits: Limits,
        answer: Arc<impl Fn(Origin, Bytes) -> F + Send + Sync + 'static>,
    ) -> Result<Infallible, End> {
        let Self {
            mut stream,
            hello,
            origin,
            bytes,
            permit: _permit,
        } = self;
        stream.move_to_this_runtime()?;
        // The send buffer is empty, so this does not wait for the caller.
        let said = write_hello(&mut stream, &hello.encode()).await;
        said.or(Err(End::Closed))?;

        let heard = Activity::default();
        let (reader, writer) = message::split(stream, limits.write_timeout, &heard);
        let (replies, ready) = mpsc::channel(limits.connection_bytes / CALL_BYTES + REFUSALS);
        let budget = Budget::new(limits.connection_bytes, &bytes);
        let handle = |request, reply: Reply| {
            let answer = Arc::clone(&answer);
            async move { reply.send(answer(origin, request).await) }
        };
        tokio::select! {
            biased;
            end = write_replies(writer, ready, &heard, limits) => end,
            end = read_requests(reader, limits, budget, replies, handle) => end,
        }
    }
}

/// Starts a task for each request that has room, and refuses the others.
async fn read_requests<F: Future<Output = ()> + Send + 'static>(
    mut reader: Reader<'_>,
    limits: Limits,
    budget: Budget,
    replies: mpsc::Sender<Ready>,
    handle: impl Fn(Bytes, Reply) -> F,
) -> Result<Infallible, End> {
    // Dropping this aborts the open calls.
    let mut calls = JoinSet::new();
    let mut idle = LazyTimer::new();
    loop {
        let header = next_header(&mut reader, &budget, limits, &mut idle).await?;
        let place = replies.clone().reserve_owned().await;
        let place = place.or(Err(End::Closed))?;
        if header.kind != Kind::Request {
            return Err(End::Unexpected(header.kind as u8));
        }
        let call = header.call;
        if let Some(charge) = budget.charge(header.length) {
            let request = reader.body(&header).await?;
            let open = Some((place, charge));
            while calls.try_join_next().is_some() {}
            calls.spawn(handle(request, Reply { call, open }));
        } else {
            reader.skip(&header).await?;
            place.send(Ready {
                call,
                kind: Kind::Busy,
                body: Bytes::new(),
                charge: None,
            });
        }
    }
}

/// Skips probes, which do not keep an idle connection open.
async fn next_header(
    reader: &mut Reader<'_>,
    budget: &Budget,
    limits: Limits,
    idle: &mut LazyTimer,
) -> Result<Header, End> {
    let mut header = pin!(async {
        loop {
            reader.arrival().await?;
            let header = reader.header().await?;
            if header.kind != Kind::Probe {
                return Ok(header);
            }
            reader.skip(&header).await?;
        }
    });
    loop {
        // A period only counts as idle if no call was open at its start.
        let was_idle = !budget.has_open_calls();
        tokio::select! {
            biased;
            header = &mut header => return header,
            () = idle.sleep(limits.idle) => {}
        }
        if was_idle {
            return Err(End::Idle);
        }
    }
}

/// Sends the reply to one call. If the call's task panics, dropping this tells the caller.
struct Reply {
    call: u64,
    open: Option<(mpsc::OwnedPermit<Ready>, Charge)>,
}

/// A reply that waits to be written.
struct Ready {
    call: u64,
    kind: Kind,
    body: Bytes,
    charge: Option<Charge>,
}

impl Reply {
    fn send(mut self, answer: Bytes) {
        let bytes = answer.len();
        let fits = |(_, charge): &mut (_, Charge)| charge.grow_to(bytes);
        if bytes > ANSWER_BYTES {
            let reason = format!("the answer has {bytes} bytes, the limit is {ANSWER_BYTES}");
            self.finish(Kind::Lost, reason.into());
        } else if self.open.as_mut().is_some_and(fits) {
            self.finish(Kind::Answer, answer);
        } else {
            let reason = format!(
                "the node is busy, and dropped the answer of {bytes} bytes; make fewer calls at \
                 once"
            );
            self.finish(Kind::Lost, reason.into());
        }
    }

    fn finish(&mut self, kind: Kind, body: Bytes) {
        if let Some((place, charge)) = self.open.take() {
            place.send(Ready {
                call: self.call,
                kind,
                body,
                charge: Some(charge),
            });
        }
    }
}

impl Drop for Reply {
    fn drop(&mut self) {
        let reason = "the node's task for the call panicked or was stopped; see the node's log";
        self.finish(Kind::Lost, reason.into());
    }
}

async fn write_replies(
    mut writer: Writer,
    mut ready: mpsc::Receiver<Ready>,
    heard: &Activity,
    limits: Limits,
) -> Result<Infallible, End> {
    // A reply holds its memory until it is written.
    let mut charges = Vec::new();
    let limit = limits.write_timeout.max(2 * limits.idle);
    let mut silence = Silence::new(heard);
    loop {
        let mut next = tokio::select! {
            biased;
            first = ready.recv() => Some(first.ok_or(End::Closed)?),
            () = silence.tick() => {
                // Only the caller can dial again, so this side is in no hurry. The runtime of a
                // blocking client does not run between its calls.
                silence.check(limit).map_err(End::Dead)?;
                if !silence.is_suspect() {
                    writer.probe().await?;
                }
                continue;
            }
        };
        // Other calls finish first, so that their replies share this write. Each has a place.
        if ready.capacity() < ready.max_capacity() {
            yield_now().await;
        }
        while let Some(reply) = next {
            writer.put(reply.call, reply.kind, &reply.body);
            charges.extend(reply.charge);
            next = writer.has_room().then(|| ready.try_recv().ok()).flatten();
        }
        writer.write().await?;
        charges.clear();
    }
}
