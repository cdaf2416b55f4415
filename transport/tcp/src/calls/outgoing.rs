//! The caller's side: one connection and one task for each address.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::lock;
use quorate_transport::{Hello, HelloError};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::CallError;
use super::backing::{Backing, Placement, yield_by_waking};
use super::hello::{CallHello, Verdict};
use super::limits::{Budget, Charge, Limits, REQUEST_BYTES};
use super::message::{self, End, Kind, Reader, Writer};
use super::watch::until_dead;
use crate::attempt::Attempt;
use crate::handshake::HandshakeError;
use crate::liveness::{Activity, Periods};
use crate::panics::task;
use crate::security::Security;
use crate::seldom::seldom;
use crate::stream::Stream;

/// The connections of a caller. Dropping it ends them.
pub(super) struct Pool {
    pub(super) dialer: Arc<Dialer>,
    total: Arc<Semaphore>,
    connections: Mutex<BTreeMap<String, Connection>>,
}

/// The handle to the task of one connection.
struct Connection {
    /// `budget` limits its length. It is closed once the connection has ended.
    queue: mpsc::UnboundedSender<(Bytes, Waiter)>,
    budget: Budget,
    /// The number of earlier connections to this address.
    attempts: u32,
    heard: Arc<Activity>,
    placement: Option<Arc<Placement>>,
}

/// A call without an answer. It keeps its charge when the caller gives up, because the node still
/// works on it.
struct Waiter {
    answer: oneshot::Sender<Result<Bytes, CallError>>,
    /// The writer sets this to send the request, and the caller to withdraw it. The first one wins.
    is_taken: Arc<AtomicBool>,
    charge: Charge,
}

impl Waiter {
    fn finish(self, result: Result<Bytes, CallError>) {
        // Free the bytes before waking the caller, so that its next call fits.
        drop(self.charge);
        let _ = self.answer.send(result);
    }
}

impl Pool {
    pub(super) fn new(dialer: Dialer) -> Self {
        Self {
            total: Arc::new(Semaphore::new(dialer.limits.total_bytes)),
            dialer: Arc::new(dialer),
            connections: Mutex::default(),
        }
    }

    pub(super) fn limits(&self) -> Limits {
        self.dialer.limits
    }

    pub(super) fn arrivals(&self, address: &str) -> impl Fn() -> u64 + Send + use<> {
        let connections = lock(&self.connections);
        let heard = connections.get(address).map(|it| Arc::clone(&it.heard));
        move || heard.as_ref().map_or(0, |it| it.count())
    }

    pub(super) async fn call(
        &self,
        address: &str,
        request: Bytes,
        expired: Pin<&mut (dyn Future<Output = Duration> + Send)>,
    ) -> Result<Bytes, CallError> {
        if request.len() > REQUEST_BYTES {
            return Err(CallError::Refused(format!(
                "cannot call {address}: the request has {} bytes, the limit is {REQUEST_BYTES}",
                request.len()
            )));
        }
        let (answer, answered) = oneshot::channel();
        let is_taken = Arc::<AtomicBool>::default();
        self.enqueue(address, request, answer, Arc::clone(&is_taken))
            .map_err(|reason| CallError::NotSent(format!("cannot call {address}: {reason}")))?;
        let expired = tokio::select! {
            biased;
            answer = answered => match answer {
                Ok(answer) => return answer,
                Err(_) => None,
            },
            limit = expired => Some(limit),
        };
        let ended = "the connection has panicked, or its runtime has shut down";
        Err(if is_taken.swap(true, Relaxed) {
            CallError::Unanswered(match expired {
                Some(limit) => format!("{address} did not answer within {limit:.1?}"),
                None => format!("no answer from {address}: {ended}"),
            })
        } else {
            CallError::NotSent(match expired {
                Some(limit) => format!(
                    "{address} did not answer within {limit:.1?}, and the request was not sent; \
                     check the network and the name servers"
                ),
                None => format!("cannot call {address}: {ended}"),
            })
        })
    }

    fn enqueue(
        &self,
        address: &str,
        request: Bytes,
        answer: oneshot::Sender<Result<Bytes, CallError>>,
        is_taken: Arc<AtomicBool>,
    ) -> Result<(), &'static str> {
        let mut connections = lock(&self.connections);
        let connection = match connections.get(address) {
            Some(connection) if !connection.queue.is_closed() => connection,
            ended => {
                let attempts = ended.map_or(0, |connection| connection.attempts.wrapping_add(1));
                let most = self.dialer.limits.connections;
                if connections.len() >= most {
                    connections.retain(|_, connection| !connection.queue.is_closed());
                }
                if connections.len() >= most {
                    return Err("this process has connections to too many addresses; retry later");
                }
                connections.remove(address);
                let connection = self.open(address, attempts);
                connections.entry(address.to_owned()).or_insert(connection)
            }
        };
        let charge = connection.budget.charge(request.len());
        let charge = charge.ok_or("this process is busy with too many open calls; retry later")?;
        if let Some(placement) = &connection.placement {
            placement.note_caller();
        }
        let queued = connection.queue.send((
            request,
            Waiter {
                answer,
                is_taken,
                charge,
            },
        ));
        queued.or(Err("the connection has just ended; retry"))
    }

    fn open(&self, address: &str, attempts: u32) -> Connection {
        let (queue, queued) = mpsc::unbounded_channel();
        let heard = Arc::default();
        let dialer = Arc::clone(&self.dialer);
        let backing = dialer.backing.get();
        let placement = backing.and_then(|it| Placement::new(*it, dialer.hello.claim));
        let run = dialer.run(
            address.to_owned(),
            attempts,
            queued,
            Arc::clone(&heard),
            placement.clone(),
        );
        let task = task("an outgoing connection for calls", run);
        match placement.clone() {
            Some(placement) => placement.spawn(task),
            None => drop(tokio::spawn(task)),
        }
        Connection {
            queue,
            budget: Budget::new(self.dialer.limits.connection_bytes, &self.total),
            attempts,
            heard,
            placement,
        }
    }
}

/// Opens and runs connections.
pub(super) struct Dialer {
    pub(super) hello: CallHello,
    pub(super) security: Security,
    pub(super) limits: Limits,
    pub(super) backing: OnceLock<Backing>,
    /// See [`TcpCalls::for_operator`](super::TcpCalls::for_operator).
    pub(super) other_cluster: Option<String>,
}

type Queue = mpsc::UnboundedReceiver<(Bytes, Waiter)>;

/// The calls that may have reached the node, by their numbers.
type Sent = Mutex<BTreeMap<u64, Waiter>>;

impl Dialer {
    /// Runs one connection. A call is either in `queue` or in `sent`, and that decides its error at
    /// the end.
    async fn run(
        self: Arc<Self>,
        address: String,
        attempts: u32,
        mut queue: Queue,
        heard: Arc<Activity>,
        placement: Option<Arc<Placement>>,
    ) {
        let limits = self.limits;
        let attempt = Attempt {
            security: &self.security,
            cluster: self.hello.cluster,
            address: &address,
            peer: None,
            earlier: attempts,
            handshake_timeout: limits.handshake_timeout,
            write_timeout: limits.write_timeout,
        };
        let error = match self.connect(attempt).await {
            Ok(mut stream) => {
                if let Some(placement) = placement {
                    stream = placement.attach(stream);
                }
                let (reader, writer) = message::split(stream, limits.write_timeout, &heard);
                let is_silent = AtomicBool::new(false);
                let dead = seldom(until_dead(&heard, attempt, &is_silent, limits.idle));
                let sent = Sent::default();
                // The reader comes first: no request is written to a connection whose end has
                // arrived.
                let Err(end) = tokio::select! {
                    biased;
                    end = read_answers(reader, &sent, &address) => end,
                    dead = dead => Err(End::Dead(dead)),
                    end = write_requests(writer, &sent, &mut queue, &is_silent, &self) => end,
                };
                // Before any caller wakes up, so that its retry opens a new connection.
                queue.close();
                let reason = format!("no answer from {address}: the connection ended: {end}");
                while let Some((_, waiter)) = lock(&sent).pop_first() {
                    waiter.finish(Err(CallError::Unanswered(reason.clone())));
                }
                CallError::NotSent(format!(
                    "cannot call {address}: the connection ended: {end}"
                ))
            }
            Err(error) => error,
        };
        queue.close();
        while let Some((_, waiter)) = queue.recv().await {
            waiter.finish(Err(error.clone()));
        }
    }

    async fn connect(&self, attempt: Attempt<'_>) -> Result<Stream, CallError> {
        let text = |reason: &str| format!("cannot call {}: {reason}", attempt.address);
        let (stream, answer) = match self.greet(attempt).await {
            Ok(greeted) => greeted,
            Err(HandshakeError::Hello(HelloError::WrongCluster { .. }))
                if let Some(why) = &self.other_cluster =>
            {
                let why = format!("the cluster at {} {why}", attempt.address);
                return Err(CallError::Refused(why));
            }
            Err(error) if is_permanent(&error) => {
                return Err(CallError::Refused(text(&error.to_string())));
            }
            Err(error) => return Err(CallError::NotSent(text(&error.to_string()))),
        };
        match answer.verdict {
            Verdict::Accepted => Ok(stream),
            Verdict::NotServing => Err(CallError::NotSent(text(
                "the node does not serve calls; retry if it is starting or stopping",
            ))),
            Verdict::Full => Err(CallError::NotSent(text(
                "the node is busy with too many connections; retry later",
            ))),
            Verdict::Forbidden => Err(CallError::Refused(text(
                "the node refuses this caller; check the name in the certificate, and see the \
                 node's log",
            ))),
        }
    }

    async fn greet(&self, attempt: Attempt<'_>) -> Result<(Stream, CallHello), HandshakeError> {
        let (stream, bytes) = attempt.greet(&self.hello.encode()).await?;
        let Some(answer) = CallHello::decode(&bytes) else {
            let cluster = Hello::decode(&bytes)?.cluster;
            return Ok((stream, CallHello::answer(cluster, Verdict::NotServing)));
        };
        answer.verify(&self.hello)?;
        Ok((stream, answer))
    }
}

/// Whether the next handshake would fail in the same way.
fn is_permanent(error: &HandshakeError) -> bool {
    match error {
        // The address is not `host:port`.
        HandshakeError::Io(error) => error.kind() == io::ErrorKind::InvalidInput,
        HandshakeError::Hello(error) => *error != HelloError::Damaged,
        HandshakeError::SpeaksTls | HandshakeError::NoProbes => true,
        #[cfg(feature = "tls-no-provider")]
        HandshakeError::Tls(_) => true,
        _ => false,
    }
}

async fn write_requests(
    mut writer: Writer,
    sent: &Sent,
    queue: &mut Queue,
    is_silent: &AtomicBool,
    dialer: &Dialer,
) -> Result<Infallible, End> {
    let limits = dialer.limits;
    let is_awaited = || lock(sent).values().any(|sent| !sent.answer.is_closed());
    let mut periods = Periods::new();
    let mut is_drained = false;
    let mut call = 0;
    let mut last_request = Instant::now();
    loop {
        let mut next = tokio::select! {
            biased;
            next = queue.recv(), if !is_drained => next,
            () = periods.tick() => {
                let is_unused = is_drained || last_request.elapsed() >= limits.idle / 2;
                if is_unused && !is_awaited() {
                    return Err(End::Idle);
                }
                if is_silent.load(Relaxed) {
                    // The next call opens another connection. The open calls keep waiting.
                    queue.close();
                }
                writer.probe().await?;
                continue;
            }
        };
        is_drained = next.is_none();
        if is_drained && !is_awaited() {
            return Err(End::Idle);
        }
        last_request = Instant::now();
        while let Some((request, waiter)) = next {
            if !waiter.answer.is_closed() && !waiter.is_taken.swap(true, Relaxed) {
                call += 1;
                writer.put(call, Kind::Request, &request);
                lock(sent).insert(call, waiter);
            }
            next = writer.has_room().then(|| queue.try_recv().ok()).flatten();
        }
        writer.write().await?;
        // Other callers run first, so that their requests share the next write.
        let has_other_callers = lock(sent).len() > 1;
        if has_other_callers {
            match dialer.backing.get() {
                Some(_) => yield_by_waking().await,
                None => yield_now().await,
            }
        }
    }
}

async fn read_answers(
    mut reader: Reader<'_>,
    sent: &Sent,
    address: &str,
) -> Result<Infallible, End> {
    loop {
        reader.arrival().await?;
        let header = reader.header().await?;
        let body = reader.body(&header).await?;
        let result = match header.kind {
            Kind::Answer => Ok(body),
            Kind::Busy => Err(CallError::NotSent(format!(
                "cannot call {address}: the node is busy with too many open calls; retry later"
            ))),
            Kind::Lost => Err(CallError::Unanswered(format!(
                "no answer from {address}: {}",
                String::from_utf8_lossy(&body)
            ))),
            Kind::Probe => continue,
            Kind::Request => return Err(End::Unexpected(header.kind as u8)),
        };
        let waiter = lock(sent).remove(&header.call);
        waiter
            .ok_or(End::Unexpected(header.kind as u8))?
            .finish(result);
    }
}
