//! The connections of clients: how many there may be, and how long each may wait.
//!
//! A node exits when its log cannot open a file, so clients must not use up the file descriptors.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io::ErrorKind;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use rustix::process::{Resource, getrlimit};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore, watch};
use tokio::time::Instant;
use tokio_rustls::TlsAcceptor;

use super::socket::{self, Stream};
use crate::sync::{Lock, lock};

/// How long a connection may wait for the head of a request. Many proxies reuse a connection that
/// was idle for up to 60 s.
const MAX_WAIT: Duration = Duration::from_secs(75);
/// The content type of [`watch`](super::watch).
pub(super) const EVENTS: &str = "text/event-stream";
/// A client that sends nothing of a request body for this long may have to make room.
const STALLED: Duration = Duration::from_secs(1);
/// The time until another connection is closed to make room, or until accepting is tried again
/// after an error.
const PAUSE: Duration = Duration::from_millis(20);
/// File descriptors for the log, the other nodes and everything else.
const RESERVED_DESCRIPTORS: usize = 256;
/// Each connection takes some KiB of memory.
pub(super) const MAX_CONNECTIONS: usize = 16_384;
const MIN_CONNECTIONS: usize = 16;
/// The buffer of a connection, and so the longest head of a request. This is hyper's default.
const BUFFER_BYTES: usize = 408 << 10;
/// Each unfinished upload keeps its buffer, so a node that limits its clients has smaller ones.
const SMALL_BUFFER_BYTES: usize = 64 << 10;

/// Answers the requests of clients.
pub(crate) type Routes = Arc<dyn Fn(Request) -> BoxFuture<'static, Response> + Send + Sync>;

/// How many clients may be connected at the same time. The limit of file descriptors may allow
/// fewer than usual.
pub(super) fn max_connections(wanted: Option<u32>) -> usize {
    let descriptors = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
    let descriptors = usize::try_from(descriptors).unwrap_or(usize::MAX);
    let reserved = RESERVED_DESCRIPTORS.min(descriptors / 2);
    let wanted = wanted.map_or(MAX_CONNECTIONS, |wanted| wanted as usize);
    (descriptors - reserved).min(wanted.clamp(MIN_CONNECTIONS, MAX_CONNECTIONS))
}

pub(super) fn buffer_bytes(max_connections: Option<u32>) -> usize {
    max_connections.map_or(BUFFER_BYTES, |_| SMALL_BUFFER_BYTES)
}

/// Serves clients until `stopping` is true and their running requests are answered.
///
/// `tls` returns the current certificate, if there is one. `free` has a permit for each connection.
/// If none is left, a new one replaces the one whose client has sent nothing for longest, unless it
/// waits for an answer.
pub(super) async fn serve(
    listener: TcpListener,
    tls: impl Fn() -> Option<TlsAcceptor>,
    router: Routes,
    free: Arc<Semaphore>,
    buffer_bytes: usize,
    stopping: watch::Receiver<bool>,
) {
    let max = free.available_permits();
    let waiting = Arc::new(Lock::new(Waiting::default()));
    let mut stop = stopping.clone();
    let mut stop = pin!(stop.wait_for(|stop| *stop));
    loop {
        let accepted = async {
            let stream = accept(&listener).await;
            (stream, make_room(&free, &waiting).await)
        };
        let (stream, permit) = tokio::select! {
            accepted = accepted => accepted,
            _ = &mut stop => break,
        };
        let client = Arc::new(Client::new(waiting.clone()));
        let tls = tls();
        let router = router.clone();
        let stopping = stopping.clone();
        tokio::spawn(async move {
            serve_connection(stream, tls, router, buffer_bytes, client, stopping).await;
            drop(permit);
        });
    }
    drop(listener);
    // Every connection returns its permit when it ends.
    let all = u32::try_from(max).unwrap_or(u32::MAX);
    let _ = free.acquire_many(all).await;
}

async fn accept(listener: &TcpListener) -> TcpStream {
    loop {
        match listener.accept().await {
            Ok((stream, _)) => return stream,
            // The client has closed the connection before it was accepted.
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => {}
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection of a client, and tries again");
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

/// Closes waiting connections until there is room for a new one.
async fn make_room(free: &Arc<Semaphore>, waiting: &Lock<Waiting>) -> Option<OwnedSemaphorePermit> {
    if let Ok(permit) = free.clone().try_acquire_owned() {
        return Some(permit);
    }
    loop {
        if let Some(leave) = lock(waiting).take_first() {
            leave.notify_one();
        }
        // A client that is slow to accept its last answer does not leave at once.
        if let Ok(permit) = tokio::time::timeout(PAUSE, free.clone().acquire_owned()).await {
            return permit.ok();
        }
    }
}

/// Serves one connection from its handshake to its end.
async fn serve_connection(
    mut socket: TcpStream,
    tls: Option<TlsAcceptor>,
    router: Routes,
    buffer_bytes: usize,
    client: Arc<Client>,
    mut stopping: watch::Receiver<bool>,
) {
    let opening = socket::open(&mut socket, tls);
    let was_closed = match client.unless_closed(opening, &mut stopping).await {
        Ok(Ok(stream)) => answer(stream, router, buffer_bytes, &client, &mut stopping)
            .await
            .is_err(),
        Ok(Err(error)) => {
            tracing::debug!(%error, "the TLS handshake with a client failed");
            false
        }
        Err(_) => true,
    };
    if !was_closed {
        client.wait(false);
        let lingering = socket::linger(&mut socket);
        let _ = client.unless_closed(lingering, &mut stopping).await;
    }
}

/// Why the node closes a connection.
#[derive(Clone, Copy, PartialEq)]
enum CloseReason {
    Evicted,
    Stop,
}

/// Answers the requests of one client, until the connection ends or the client has to leave.
async fn answer(
    stream: Box<dyn Stream + '_>,
    router: Routes,
    buffer_bytes: usize,
    client: &Arc<Client>,
    stopping: &mut watch::Receiver<bool>,
) -> Result<(), CloseReason> {
    let service = service_fn(|request| {
        client.work();
        let response = router(request.map(|body| {
            let client = client.clone();
            axum::body::Body::new(Upload { body, client })
        }));
        async {
            let answer = response.await;
            // A watcher waits for events, so it would not leave.
            if answer
                .headers()
                .get(CONTENT_TYPE)
                .is_none_or(|kind| kind != EVENTS)
            {
                client.wait(false);
            }
            Ok::<_, Infallible>(answer)
        }
    });
    let mut connection = pin!(
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(MAX_WAIT)
            .max_buf_size(buffer_bytes)
            // Some clients close their half of the connection after the request.
            .half_close(true)
            .serve_connection(TokioIo::new(stream), service)
    );
    let Err(reason) = client.unless_closed(connection.as_mut(), stopping).await else {
        return Ok(());
    };
    // Hyper would wait for the rest of the first head, or of a body.
    let is_stalled = reason == CloseReason::Evicted && client.is_uploading.load(Ordering::Relaxed);
    if client.has_sent_request.load(Ordering::Relaxed) && !is_stalled {
        connection.as_mut().graceful_shutdown();
        let _ = connection.await;
    }
    Err(reason)
}

/// The connections that wait for their clients. The one that has waited longest is the first.
#[derive(Default)]
struct Waiting {
    clients: BTreeMap<u64, Waiter>,
    last: u64,
}

struct Waiter {
    leave: Arc<Notify>,
    /// The connection may be closed for a new one from this time on.
    from: Instant,
}

impl Waiting {
    /// Removes the connection that has waited longest, if it may be closed.
    fn take_first(&mut self) -> Option<Arc<Notify>> {
        let now = Instant::now();
        let mut clients = self.clients.iter();
        let (&place, _) = clients.find(|(_, waiter)| waiter.from <= now)?;
        self.clients.remove(&place).map(|waiter| waiter.leave)
    }
}

/// A connection. It waits for a request or the rest of one, or works on one.
struct Client {
    waiting: Arc<Lock<Waiting>>,
    /// Its key in [`Waiting::clients`].
    place: AtomicU64,
    has_sent_request: AtomicBool,
    /// Whether it waits for a part of a body.
    is_uploading: AtomicBool,
    /// Closes this connection, to make room for a new one.
    leave: Arc<Notify>,
}

impl Client {
    fn new(waiting: Arc<Lock<Waiting>>) -> Self {
        let client = Self {
            waiting,
            place: AtomicU64::new(0),
            has_sent_request: AtomicBool::new(false),
            is_uploading: AtomicBool::new(false),
            leave: Arc::default(),
        };
        client.wait(false);
        client
    }

    async fn unless_closed<T>(
        &self,
        work: impl Future<Output = T>,
        stopping: &mut watch::Receiver<bool>,
    ) -> Result<T, CloseReason> {
        tokio::select! {
            // A request that has arrived is answered before the client has to leave.
            biased;
            done = work => Ok(done),
            () = self.leave.notified() => Err(CloseReason::Evicted),
            _ = stopping.wait_for(|stop| *stop) => Err(CloseReason::Stop),
        }
    }

    fn wait(&self, is_uploading: bool) {
        self.is_uploading.store(is_uploading, Ordering::Relaxed);
        let patience = if is_uploading {
            STALLED
        } else {
            Duration::ZERO
        };
        let waiter = Waiter {
            leave: self.leave.clone(),
            from: Instant::now() + patience,
        };
        let mut waiting = lock(&self.waiting);
        waiting.last += 1;
        let place = waiting.last;
        waiting.clients.insert(place, waiter);
        let before = self.place.swap(place, Ordering::Relaxed);
        waiting.clients.remove(&before);
    }

    fn work(&self) {
        self.has_sent_request.store(true, Ordering::Relaxed);
        self.is_uploading.store(false, Ordering::Relaxed);
        let place = self.place.load(Ordering::Relaxed);
        lock(&self.waiting).clients.remove(&place);
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        let place = self.place.load(Ordering::Relaxed);
        lock(&self.waiting).clients.remove(&place);
    }
}

/// The body of a request. While the next part does not arrive, the connection waits for its client.
struct Upload {
    body: Incoming,
    client: Arc<Client>,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, hyper::Error>>> {
        let frame = Pin::new(&mut self.body).poll_frame(context);
        let waited = self.client.is_uploading.load(Ordering::Relaxed);
        if frame.is_pending() && !waited {
            self.client.wait(true);
        } else if frame.is_ready() && waited {
            self.client.work();
        }
        frame
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::Router;
    use axum::routing::{get, put};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::task::JoinHandle;

    use super::socket::MAX_STALL;
    use super::*;
    use crate::serve::router::routes_of;

    const LARGE: usize = 64 << 20;

    async fn start(max: usize) -> (SocketAddr, watch::Sender<bool>, JoinHandle<()>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new()
            .route("/", get(|| async { "hello" }))
            .route("/", put(|body: Bytes| async { body }))
            .route("/large", get(|| async { vec![0; LARGE] }));
        let (stop, stopping) = watch::channel(false);
        let free = Arc::new(Semaphore::new(max));
        let served = tokio::spawn(serve(
            listener,
            || None,
            routes_of(router),
            free,
            BUFFER_BYTES,
            stopping,
        ));
        (address, stop, served)
    }

    async fn ask(address: SocketAddr, path: &str) -> TcpStream {
        let mut client = TcpStream::connect(address).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: x\r\n\r\n");
        client.write_all(request.as_bytes()).await.unwrap();
        client
    }

    /// Sends a part of a body.
    async fn begin_upload(address: SocketAddr) -> TcpStream {
        let mut client = TcpStream::connect(address).await.unwrap();
        let request = b"PUT / HTTP/1.1\r\nhost: x\r\ncontent-length: 3\r\n\r\na";
        client.write_all(request).await.unwrap();
        client
    }

    /// The number of bytes until the connection ends.
    async fn rest(client: &mut TcpStream) -> usize {
        let mut bytes = Vec::new();
        // The server may also reset the connection.
        let _ = client.read_to_end(&mut bytes).await;
        bytes.len()
    }

    /// The time runs ahead whenever all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn clients_that_wait_too_long_are_disconnected() {
        let (address, _stop, _served) = start(100).await;
        let begin = tokio::time::Instant::now();
        let mut silent = TcpStream::connect(address).await.unwrap();
        assert_eq!(rest(&mut silent).await, 0);
        let mut idle = ask(address, "/").await;
        assert!(rest(&mut idle).await > 0);
        assert!(begin.elapsed() >= MAX_WAIT * 2);

        let mut stalled = ask(address, "/large").await;
        tokio::time::sleep(MAX_STALL * 3).await;
        let received = rest(&mut stalled).await;
        assert!((1..LARGE).contains(&received), "{received}");
    }

    #[tokio::test]
    async fn a_stop_waits_for_answers_but_not_for_requests() {
        let (address, stop, served) = start(100).await;
        let _silent = TcpStream::connect(address).await.unwrap();
        let mut half = TcpStream::connect(address).await.unwrap();
        half.write_all(b"GET / HT").await.unwrap();
        let mut idle = ask(address, "/").await;
        idle.read_u8().await.unwrap();
        let mut busy = ask(address, "/large").await;
        busy.read_u8().await.unwrap();
        stop.send(true).unwrap();
        assert!(rest(&mut busy).await >= LARGE);
        served.await.unwrap();
    }

    #[tokio::test]
    async fn the_client_that_has_waited_longest_makes_room() {
        let (address, _stop, _served) = start(2).await;
        let mut clients = Vec::new();
        for _ in 0..3 {
            let mut client = ask(address, "/").await;
            client.read_u8().await.unwrap();
            clients.push(client);
        }
        rest(&mut clients[0]).await;
        // The others are still connected.
        for client in &mut clients[1..] {
            client
                .write_all(b"GET / HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")
                .await
                .unwrap();
            assert!(rest(client).await > 200);
        }
    }

    /// The time runs ahead whenever all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn an_upload_without_progress_makes_room() {
        let (address, _stop, _served) = start(2).await;
        let mut stalled = begin_upload(address).await;
        tokio::time::sleep(STALLED).await;
        let mut slow = begin_upload(address).await;
        let mut new = ask(address, "/").await;
        new.read_u8().await.unwrap();
        assert_eq!(rest(&mut stalled).await, 0);
        slow.write_all(b"bc").await.unwrap();
        let mut answer = Vec::new();
        while !answer.ends_with(b"abc") {
            assert!(slow.read_buf(&mut answer).await.unwrap() > 0, "{answer:?}");
        }
    }
}
