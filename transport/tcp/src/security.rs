//! What lies below the first hello: a socket with optional TLS, or a stream of the program.

#[cfg(feature = "tls-no-provider")]
use std::sync::Arc;

use quorate_clocks::NodeId;
use tokio::net::TcpStream;

use crate::handshake::HandshakeError;
use crate::stream::Stream;
use crate::{Connections, Origin};

/// Encrypts and authenticates connections, if TLS is enabled.
#[derive(Clone, Debug, Default)]
pub(crate) struct Security {
    #[cfg(feature = "tls-no-provider")]
    pub(crate) tls: Option<Arc<crate::tls::Current>>,
    /// These replace the sockets and TLS.
    pub(crate) own: Option<Connections>,
}

#[cfg_attr(not(feature = "tls-no-provider"), allow(clippy::unused_async))] // why: only TLS needs to wait
impl Security {
    /// For the dialing side. Checks that `peer` answers.
    pub(crate) async fn dial(
        &self,
        stream: TcpStream,
        peer: NodeId,
    ) -> Result<Stream, HandshakeError> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return tls.dial(stream, peer).await;
        }
        let _ = peer;
        Ok(Stream::Plain(stream))
    }

    /// For a caller. Checks that some node of the domain answers.
    pub(crate) async fn dial_any(&self, stream: TcpStream) -> Result<Stream, HandshakeError> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return tls.dial_any(stream).await;
        }
        Ok(Stream::Plain(stream))
    }

    /// For the dialed side. Checks that a trusted certificate authority (CA) has signed the
    /// certificate. Its name is checked after the hello.
    pub(crate) async fn accept(&self, stream: TcpStream) -> Result<Stream, HandshakeError> {
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return tls.accept(stream).await;
        }
        Ok(Stream::Plain(stream))
    }

    /// For the dialed side. Checks that the certificate is that of `node`, or that the program has
    /// called the stream that of a node.
    pub(crate) fn prove(&self, stream: &Stream, node: NodeId) -> Result<(), HandshakeError> {
        if matches!(stream, Stream::Own(own) if own.origin != Origin::Node) {
            return Err(HandshakeError::NoNode(node));
        }
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return tls.prove(stream, node);
        }
        Ok(())
    }

    /// For the dialed side. Returns what a caller has proved to be, or `None` without TLS.
    pub(crate) fn origin(&self, stream: &Stream) -> Result<Option<Origin>, HandshakeError> {
        if let Stream::Own(own) = stream {
            return Ok(Some(own.origin));
        }
        #[cfg(feature = "tls-no-provider")]
        if let Some(tls) = &self.tls {
            return tls.origin(stream).map(Some);
        }
        Ok(None)
    }
}
