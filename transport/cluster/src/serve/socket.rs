//! How the connection of a client begins and ends: the TLS handshake, and a close that loses no
//! answer.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, sink};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_io_timeout::TimeoutStream;
use tokio_rustls::TlsAcceptor;

use super::Failure;
use crate::api::{Problem, ProblemKind};

/// How long a client may take to accept the next part of an answer.
pub(super) const MAX_STALL: Duration = Duration::from_secs(30);
/// How long a client may take for the TLS handshake.
const MAX_HANDSHAKE: Duration = Duration::from_secs(10);
/// How long a client may go on sending after its last answer.
const MAX_LINGER: Duration = Duration::from_secs(30);
/// The first byte that a client sends in TLS.
const HANDSHAKE_RECORD: u8 = 22;

/// A connection with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Prepares a new connection for requests.
pub(super) async fn open(
    socket: &mut TcpStream,
    tls: Option<TlsAcceptor>,
) -> io::Result<Box<dyn Stream + '_>> {
    // With Nagle's algorithm, small answers would wait for the acknowledgement of earlier ones.
    if let Err(error) = socket.set_nodelay(true) {
        tracing::debug!(%error, "cannot disable Nagle's algorithm; answers may be delayed");
    }
    let Some(tls) = tls else {
        return Ok(Box::new(with_write_timeout(socket)));
    };
    let handshake = async move {
        let mut first = [0];
        socket.peek(&mut first).await?;
        if first != [HANDSHAKE_RECORD] {
            socket.write_all(use_https().as_bytes()).await?;
            return Err(io::Error::other("the client does not speak TLS"));
        }
        tls.accept(with_write_timeout(socket)).await
    };
    Ok(Box::new(timeout(MAX_HANDSHAKE, handshake).await??))
}

fn with_write_timeout(socket: &mut TcpStream) -> impl Stream {
    let mut stream = TimeoutStream::new(socket);
    stream.set_write_timeout(Some(MAX_STALL));
    Box::pin(stream)
}

/// The answer to plain HTTP.
fn use_https() -> String {
    let body = Failure::new(
        ProblemKind::HttpsRequired,
        "this node speaks HTTPS. Begin its address with https://",
    )
    .json();
    format!(
        "HTTP/1.1 400 Bad Request\r\ncontent-type: {}\r\ncontent-length: {}\r\nconnection: \
         close\r\n\r\n{body}",
        Problem::CONTENT_TYPE,
        body.len()
    )
}

/// Ends the answers, and discards what the client still sends.
///
/// Closing a socket with unread data resets the connection. A client that sends its whole body
/// before it reads would then get an error in place of the answer (RFC 9112, section 9.6).
pub(super) async fn linger(socket: &mut TcpStream) {
    let discard = async {
        socket.shutdown().await?;
        // Most clients have closed the connection, and need no buffer.
        socket.read_u8().await?;
        tokio::io::copy(socket, &mut sink()).await
    };
    let _ = timeout(MAX_LINGER, discard).await;
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use quorate_tcp::loader::provider;
    use tokio::net::TcpListener;
    use tokio_rustls::rustls::ServerConfig;
    use tokio_rustls::rustls::server::ResolvesServerCertUsingSni;

    use super::*;

    /// The time runs ahead whenever all tasks wait.
    #[tokio::test(start_paused = true)]
    async fn a_client_that_stalls_in_its_handshake_is_given_up() {
        let config = ServerConfig::builder_with_provider(provider().unwrap());
        let config = config.with_safe_default_protocol_versions().unwrap();
        let certificates = Arc::new(ResolvesServerCertUsingSni::new());
        let config = config
            .with_no_client_auth()
            .with_cert_resolver(certificates);
        let tls = TlsAcceptor::from(Arc::new(config));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        for sent in [&[][..], &[HANDSHAKE_RECORD, 3]] {
            let client = TcpStream::connect(listener.local_addr().unwrap()).await;
            let mut client = client.unwrap();
            client.write_all(sent).await.unwrap();
            let (mut socket, _) = listener.accept().await.unwrap();
            let error = open(&mut socket, Some(tls.clone())).await.err().unwrap();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
            linger(&mut socket).await;
        }
    }
}
