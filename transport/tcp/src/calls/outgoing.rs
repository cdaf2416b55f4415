//! The caller's side: one connection and one task for each address.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use quorate_clocks::internal::lock;
use quorate_transport::Hello;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::timeout;

use super::CallError;
use super::hello::{CallHello, Verdict};
use super::limits::{Budget, Charge, Limits, REQUEST_BYTES};
use super::message::{self, End, Kind, Reader, Writer};
use crate::dial;
use crate::handshake::{HandshakeError, read_hello, write_hello};
use crate::security::Security;
use crate::stream::Stream;

/// The connections of a caller. Dropping it ends them.
pub(super) struct Pool {
    dialer: Arc<Dialer>,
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
}

/// A call without an answer. It keeps its charge when the caller gives up, because the node still
/// works on it.
struct Waiter {
    answer: oneshot::Sender<Result<Bytes, CallError>>,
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

    pub(super) async fn call(&self, address: &str, request: Bytes) -> Result<Bytes, CallError> {
        if request.len() > REQUEST_BYTES {
            return Err(CallError::Refused(format!(
                "cannot call {address}: the request has {} bytes, the limit is {REQUEST_BYTES}",
                request.len()
            )));
        }
        let (answer, answered) = oneshot::channel();
        self.enqueue(address, request, answer)
            .map_err(|reason| CallError::NotSent(format!("cannot call {address}: {reason}")))?;
        answered.await.unwrap_or_else(|_| {
            Err(CallError::Unanswered(format!(
                "no answer from {address}: the runtime of the connection has shut down"
            )))
        })
    }

    fn enqueue(
        &self,
        address: &str,
        request: Bytes,
        answer: oneshot::Sender<Result<Bytes, CallError>>,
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
        let queued = connection.queue.send((request, Waiter { answer, charge }));
        queued.or(Err("the connection has just ended; retry"))
    }

    fn open(&self, address: &str, attempts: u32) -> Connection {
        let (queue, queued) = mpsc::unbounded_channel();
        tokio::spawn(Arc::clone(&self.dialer).run(address.to_owned(), attempts, queued));
        Connection {
            queue,
            budget: Budget::new(self.dialer.limits.connection_bytes, &self.total),
            attempts,
        }
    }
}

/// Opens and runs connections.
pub(super) struct Dialer {
    pub(super) hello: CallHello,
    pub(super) security: Security,
    pub(super) limits: Limits,
}

type Queue = mpsc::UnboundedReceiver<(Bytes, Waiter)>;

/// The calls that may have reached the node, by their numbers.
type Sent = Mutex<BTreeMap<u64, Waiter>>;

impl Dialer {
    /// Runs one connection. A call is either in `queue` or in `sent`, and that decides its error at
    /// the end.
    async fn run(self: Arc<Self>, address: String, attempts: u32, mut queue: Queue) {
        let error = match self.connect(&address, attempts).await {
            Ok(stream) => {
                let (reader, writer) = message::split(stream, self.limits.write_timeout);
                let sent = Sent::default();
                // The reader comes first: no request is written to a connection whose end has
                // arrived.
                let Err(end) = tokio::select! {
                    biased;
                    end = read_answers(reader, &sent, &address) => end,
                    end = write_requests(writer, &sent, &mut queue, self.limits.idle / 2) => end,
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

    async fn connect(&self, address: &str, attempts: u32) -> Result<Stream, CallError> {
        let limit = self.limits.handshake_timeout;
        let greeted = timeout(limit, self.greet(address, attempts)).await;
        let text = |reason: &str| format!("cannot call {address}: {reason}");
        match greeted.unwrap_or(Err(HandshakeError::Timeout(limit))) {
            Ok((stream, Verdict::Accepted)) => Ok(stream),
            Ok((_, Verdict::NotServing)) => Err(CallError::NotSent(text(
                "the node does not serve calls; retry if it is starting or stopping",
            ))),
            Ok((_, Verdict::Full)) => Err(CallError::NotSent(text(
                "the node is busy with too many connections; retry later",
            ))),
            Ok((_, Verdict::Forbidden)) => Err(CallError::Refused(text(
                "the node refuses this caller; check the name in the certificate, and see the \
                 node's log",
            ))),
            Err(error) if is_permanent(&error) => Err(CallError::Refused(text(&error.to_string()))),
            Err(error) => Err(CallError::NotSent(text(&error.to_string()))),
        }
    }

    async fn greet(
        &self,
        address: &str,
        attempts: u32,
    ) -> Result<(Stream, Verdict), HandshakeError> {
        let mut stream = match self.security.dial_own(address).await? {
            Some(stream) => stream,
            None => {
                let addresses = dial::look_up(address.to_owned()).await?;
                let socket = dial::open(addresses, attempts, self.limits.write_timeout).await?;
                self.security.dial_any(socket).await?
            }
        };
        write_hello(&mut stream, &self.hello.encode()).await?;
        let bytes = read_hello(&mut stream).await?;
        let Some(answer) = CallHello::decode(&bytes) else {
            Hello::decode(&bytes)?;
            return Ok((stream, Verdict::NotServing));
        };
        answer.verify(&self.hello)?;
        Ok((stream, answer.verdict))
    }
}

/// Whether the next handshake would fail in the same way.
fn is_permanent(error: &HandshakeError) -> bool {
    match error {
        // The address is not `host:port`.
        HandshakeError::Io(error) => error.kind() == io::ErrorKind::InvalidInput,
        HandshakeError::Hello(error) => *error != quorate_transport::HelloError::Damaged,
        HandshakeError::SpeaksTls => true,
        #[cfg(feature = "tls-no-provider")]
        HandshakeError::Tls(_) => true,
        _ => false,
    }
}

async fn write_requests(
    mut writer: Writer,
    sent: &Sent,
    queue: &mut Queue,
    idle: Duration,
) -> Result<Infallible, End> {
    let mut call = 0;
    loop {
        let mut next = match timeout(idle, queue.recv()).await {
            Ok(Some(first)) => Some(first),
            Err(_) if lock(sent).values().any(|sent| !sent.answer.is_closed()) => continue,
            Ok(None) | Err(_) => return Err(End::Idle),
        };
        while let Some((request, waiter)) = next {
            if !waiter.answer.is_closed() {
                call += 1;
                writer.put(call, Kind::Request, &request);
                lock(sent).insert(call, waiter);
            }
            next = writer.has_room().then(|| queue.try_recv().ok()).flatten();
        }
        writer.write().await?;
        // Other callers run first, so that their requests share the next write.
        yield_now().await;
    }
}

async fn read_answers(mut reader: Reader, sent: &Sent, address: &str) -> Result<Infallible, End> {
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
            Kind::Request => return Err(End::Unexpected(header.kind as u8)),
        };
        let waiter = lock(sent).remove(&header.call);
        waiter
            .ok_or(End::Unexpected(header.kind as u8))?
            .finish(result);
    }
}
