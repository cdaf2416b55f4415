//! Connections that the program makes and accepts.

use std::fmt;
use std::io;
use std::panic::{RefUnwindSafe, UnwindSafe};
use std::pin::Pin;
use std::sync::{Arc, Mutex};

use quorate_clocks::internal::lock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::mpsc;

use crate::Origin;

/// The accepted streams that may wait for the transport.
const BACKLOG: usize = 1_024;

/// Byte streams that your program makes and accepts, in place of sockets of the transport. So a
/// node shares your port, your TLS and your service discovery. Clones share their state, so each
/// node needs a value of its own.
///
/// Your program encrypts the streams, checks who answers, and says who has connected. It should
/// also enable `TCP_NODELAY`, and a keepalive: otherwise a peer that vanishes is noticed only when
/// it returns, or when the stream accepts no more data.
///
/// ```
/// use quorate_tcp::{Connections, Origin};
/// use tokio::net::{TcpListener, TcpStream};
///
/// fn on_a_private_network(listener: TcpListener) -> Connections {
///     let connections = Connections::new(async |address| {
///         let socket = TcpStream::connect(address).await?;
///         socket.set_nodelay(true)?;
///         Ok(socket)
///     });
///     let incoming = connections.clone();
///     tokio::spawn(async move {
///         while let Ok((socket, _)) = listener.accept().await {
///             let _ = socket.set_nodelay(true);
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
    /// The future runs on the runtime of the transport, so it must not block. It has 3 s by
    /// default, and is retried after an error.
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

    pub(crate) async fn connect(&self, address: &str) -> io::Result<OwnStream> {
        Ok(OwnStream {
            bytes: (self.connect)(address.to_owned()).await?,
            origin: Origin::Node,
        })
    }

    pub(crate) fn listen(&self) -> mpsc::Receiver<OwnStream> {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        let mut transports = lock(&self.transports);
        transports.retain(|earlier| !earlier.is_closed());
        transports.push(sender);
        receiver
    }
}

// A panic of `connect` ends only its own connection.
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
