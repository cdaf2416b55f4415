//! One attempt to reach a node. Every outgoing connection begins here.

use std::net::SocketAddr;
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_transport::HELLO_BYTES;
use tokio::time::timeout;

use crate::calls::CallHello;
use crate::handshake::{HandshakeError, read_hello, write_hello};
use crate::security::Security;
use crate::stream::Stream;
use crate::{Origin, net, socket};

#[derive(Clone, Copy)]
pub(crate) struct Attempt<'a> {
    pub(crate) security: &'a Security,
    pub(crate) cluster: u128,
    pub(crate) address: &'a str,
    /// Whose certificate must answer. `None` accepts that of any node.
    pub(crate) peer: Option<NodeId>,
    /// The number of earlier attempts at this address.
    pub(crate) earlier: u32,
    pub(crate) handshake_timeout: Duration,
    pub(crate) write_timeout: Duration,
}

type Greeted = (Stream, [u8; HELLO_BYTES]);

impl Attempt<'_> {
    /// Connects and sends `hello`. Returns the stream and the hello of the other side.
    pub(crate) async fn greet(self, hello: &[u8; HELLO_BYTES]) -> Result<Greeted, HandshakeError> {
        let limit = self.handshake_timeout;
        let greeted = if let Some(own) = &self.security.own {
            let stream = own.connect(self.address, self.earlier, limit).await;
            let stream = Stream::Own(stream.map_err(HandshakeError::Io)?);
            timeout(limit, exchange(stream, hello)).await
        } else {
            let found = timeout(limit, net::resolve(self.address)).await;
            let found = found.or(Err(HandshakeError::SlowLookup(limit)))?;
            let addresses = found.map_err(HandshakeError::Io)?;
            timeout(limit, async {
                exchange(self.open(addresses).await?, hello).await
            })
            .await
        };
        greeted.unwrap_or(Err(HandshakeError::Timeout(limit)))
    }

    /// Whether a new connection works. It greets as a caller, so it replaces no other connection.
    pub(crate) async fn is_answered(self) -> bool {
        let hello = CallHello::new(self.cluster, Origin::Client);
        let greeted = Box::pin(self.greet(&hello.encode())).await;
        let answer = greeted
            .ok()
            .and_then(|(_, bytes)| CallHello::decode(&bytes));
        answer.is_some_and(|answer| answer.has_room())
    }

    async fn open(self, mut addresses: Vec<SocketAddr>) -> Result<Stream, HandshakeError> {
        // Each attempt prefers the next address, because the wrong process may answer at one.
        let first = self.earlier as usize % addresses.len().max(1);
        addresses.rotate_left(first);
        let socket = net::connect(addresses).await.map_err(HandshakeError::Io)?;
        socket::prepare(&socket, self.write_timeout).map_err(HandshakeError::Io)?;
        match self.peer {
            Some(peer) => self.security.dial(socket, peer).await,
            None => self.security.dial_any(socket).await,
        }
    }
}

async fn exchange(
    mut stream: Stream,
    hello: &[u8; HELLO_BYTES],
) -> Result<Greeted, HandshakeError> {
    write_hello(&mut stream, hello).await?;
    let answer = read_hello(&mut stream).await?;
    Ok((stream, answer))
}
