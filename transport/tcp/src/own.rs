//! Connections that the program makes and accepts.

use std::fmt;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use quorate_clocks::internal::lock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::calls::Limits;
use crate::{Origin, net, socket};

/// Maximum number of calls of the connector for one connection.
const MAX_PENDING: u32 = 4;

/// The accepted streams that may wait for the transport.
const BACKLOG: usize = 1_024;

/// Byte streams that your program makes and accepts, in place of sockets of the transport. So a
/// node shares your port, your TLS and your service discovery. Clones share their state, so each
/// node needs a value of its own.
///
/// Your program encrypts the streams, checks who answers, and says who has connected. The
/// transport itself notices a [dead link](crate#dead-links). For TCP, begin with
/// [`open_socket`](Self::open_socket) and [`prepare_socket`](Self::prepare_socket).
///
/// ```
/// use quorate_tcp::{Connections, Origin};
/// use tokio::net::TcpListener;
///
/// fn on_a_private_network(listener: TcpListener) -> Connections {
///     let connections = Connections::new(Connections::open_socket);
///     let incoming = connections.clone();
///     tokio::spawn(async move {
///         while let Ok((socket, _)) = listener.accept().await {
///             let _ = Connections::prepare_socket(&socket);
///             incoming.accept_as(socket, Origin::Node);
///         }
///     });
///     connections
/// }
/// ```
#[derive(Clone)]
pub struct Connections {
    connect: Arc<Connect>,
    /// The oldest transport that still runs gets the streams. So a second start, which fails at the
    /// lock of its directory, takes nothing from the first one.
    transports: Arc<Mutex<Vec<mpsc::Sender<OwnStream>>>>,
}

type Connect = dyn Fn(String) -> Connecting + Send + Sync;
type Connecting = Pin<Box<dyn Future<Output = io::Result<Pin<Box<dyn ByteStream>>>> + Send>>;

pub(crate) trait ByteStream: AsyncRead + AsyncWrite + Send {}

impl<S: AsyncRead + AsyncWrite + Send> ByteStream for S {}

/// A stream of the program.
pub(crate) struct OwnStream {
    pub(crate) bytes: Pin<Box<dyn ByteStream>>,
    /// Who is at the other end.
    pub(crate) origin: Origin,
}

impl Connections {
    /// `connect` opens a stream to the node at an address. The address has the form `host:port`,
    /// but only your function gives it a meaning.
    ///
    /// The future runs on the runtime of the transport, or on a thread that all members and clients
    /// of `quorate-raft` share. So neither it nor a task that it spawns may block.
    ///
    /// An error or a panic fails only that attempt. A future that is still pending after the
    /// handshake timeout, 3 s by default, is followed by another call. On a later attempt, up to
    /// four such futures run side by side, so a slow one has 12 s.
    pub fn new<S, F>(connect: impl Fn(String) -> F + Send + Sync + 'static) -> Self
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
        F: Future<Output = io::Result<S>> + Send + 'static,
    {
        let connect = move |address| -> Connecting {
            let connecting = connect(address);
            Box::pin(async { Ok(Box::pin(connecting.await?) as _) })
        };
        Self {
            connect: Arc::new(connect),
            transports: Arc::default(),
        }
    }

    /// Connects to `host:port` as the transport does without `Connections`, and
    /// [prepares](Self::prepare_socket) the socket. While the name servers are slow or down, it
    /// uses the host's last known address.
    ///
    /// # Errors
    ///
    /// The name has never been resolved, or none of its addresses accepts the connection.
    pub async fn open_socket(address: impl AsRef<str>) -> io::Result<TcpStream> {
        let socket = net::connect(net::resolve(address.as_ref()).await?).await?;
        Self::prepare_socket(&socket)?;
        Ok(socket)
    }

    /// Sets `TCP_NODELAY`, without which small messages wait. Also sets a keepalive and, on Linux,
    /// `TCP_USER_TIMEOUT`, both for 5 s.
    ///
    /// # Errors
    ///
    /// The system refuses an option.
    pub fn prepare_socket(socket: &TcpStream) -> io::Result<()> {
        socket::prepare(socket, Limits::DEFAULT.write_timeout)
    }

    /// Hands over an incoming stream with the least permissions, those of [`Origin::Client`].
    pub fn accept(&self, stream: impl AsyncRead + AsyncWrite + Send + 'static) {
        self.accept_as(stream, Origin::Client);
    }

    /// Hands over an incoming stream whose other end your program has authenticated. It never
    /// waits. While no node runs, it drops the stream, and the other side connects again.
    ///
    /// The runtime that has opened a socket still reports its events. So keep that runtime free of
    /// long work, or the messages of peers arrive late.
    pub fn accept_as(&self, stream: impl AsyncRead + AsyncWrite + Send + 'static, origin: Origin) {
        let bytes = Box::pin(stream);
        let running = lock(&self.transports)
            .iter()
            .find(|it| !it.is_closed())
            .cloned();
        if let Some(transport) = running {
            let _ = transport.try_send(OwnStream { bytes, origin });
        }
    }

    /// Calls the connector, and again after each `limit`, once for each `earlier` attempt.
    ///
    /// A pending call may wait for a slow name server, and then needs more time. Or its packets
    /// were lost, and then a new call is faster. So both run, and the first result counts.
    pub(crate) async fn connect(
        &self,
        address: &str,
        earlier: u32,
        limit: Duration,
    ) -> io::Result<OwnStream> {
        let calls = earlier.saturating_add(1).min(MAX_PENDING);
        let mut pending = JoinSet::new();
        for _ in 0..calls {
            let connect = Arc::clone(&self.connect);
            let address = address.to_owned();
            pending.spawn(async move { connect(address).await });
            if let Ok(Some(ended)) = timeout(limit, pending.join_next()).await {
                let panicked = |error| io::Error::other(format!("the connector's {error}"));
                return Ok(OwnStream {
                    bytes: ended.map_err(panicked)??,
                    origin: Origin::Node,
                });
            }
        }
        let text = format!(
            "the connector gave no stream within {:?}",
            limit.saturating_mul(calls)
        );
        Err(io::Error::new(io::ErrorKind::TimedOut, text))
    }

    pub(crate) fn listen(&self) -> mpsc::Receiver<OwnStream> {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        let mut transports = lock(&self.transports);
        transports.retain(|earlier| !earlier.is_closed());
        transports.push(sender);
        receiver
    }
}

// A panic of `connect` fails only its own attempt.
impl UnwindSafe for Connections {}
impl RefUnwindSafe for Connections {}

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connections").finish_non_exhaustive()
    }
}

impl fmt::Debug for OwnStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("OwnStream").field(&self.origin).finish()
    }
}
