//! Opens one connection: the lookup, TCP and TLS.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper::Uri;
use hyper_rustls::MaybeHttpsStream;
use hyper_util::rt::TokioIo;
use quorate_tcp::net;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::pki_types::ServerName;
use tower_service::Service;

use crate::env::Pending;
use crate::names::Names;
use crate::trust::Trust;

/// Longer than between nodes, because a download or a long request cannot resume.
const KEEPALIVE: Duration = Duration::from_secs(12);

type Stream = MaybeHttpsStream<TokioIo<TcpStream>>;
/// [`resolve`], unless a test replaces it.
pub(crate) type Resolve = fn(&Uri) -> Pending<'static, io::Result<Vec<SocketAddr>>>;

/// Connects to one node. It has no time limit, because that of a request grows on a slow link.
#[derive(Clone, Debug)]
pub(crate) struct Dialer {
    pub(crate) resolve: Resolve,
    pub(crate) names: Names,
    pub(crate) trust: Arc<Trust>,
    /// Set by the first successful lookup. Later ones can use the last known address.
    pub(crate) is_resolved: Arc<AtomicBool>,
}

impl Service<Uri> for Dialer {
    type Response = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        Box::pin(self.clone().dial(uri))
    }
}

impl Dialer {
    async fn dial(self, uri: Uri) -> io::Result<Stream> {
        let addresses = (self.resolve)(&uri).await?;
        self.is_resolved.store(true, Relaxed);
        let socket = TokioIo::new(open(addresses).await?);
        if uri.scheme_str() != Some("https") {
            return Ok(MaybeHttpsStream::Http(socket));
        }
        self.trust.refresh().await;
        let connector = TlsConnector::from(self.trust.config().map_err(io::Error::other)?);
        let handshake = connector.connect(self.server_name(&uri)?, TokioIo::new(socket));
        Ok(MaybeHttpsStream::Https(TokioIo::new(handshake.await?)))
    }

    fn server_name(&self, uri: &Uri) -> io::Result<ServerName<'static>> {
        let name = self.names.of(uri);
        let host = name.as_ref().map(|name| name.host()).or_else(|| uri.host());
        // An IPv6 address has brackets in a URI.
        let host = host.unwrap_or_default().trim_matches(['[', ']']);
        ServerName::try_from(host.to_owned()).map_err(io::Error::other)
    }
}

/// The URI has a port, like each endpoint.
pub(crate) fn resolve(uri: &Uri) -> Pending<'static, io::Result<Vec<SocketAddr>>> {
    let mut address = uri.authority().map(ToString::to_string).unwrap_or_default();
    // Only the system knows the zone in `[fe80::1%eth0]`, and it accepts no brackets.
    if address.contains('%') {
        address = address.replace(['[', ']'], "");
    }
    Box::pin(async move { net::resolve(&address).await })
}

/// HTTP/1.1 has no probes, so TCP's keepalive checks idle connections and watches.
pub(crate) async fn open(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let socket = net::connect(addresses).await?;
    // If the system refuses an option, the timeouts still notice a dead link.
    let _ = net::keep_alive(&socket, KEEPALIVE);
    Ok(socket)
}
