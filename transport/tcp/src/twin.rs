//! Looks for another process with the id of this node.

#[cfg(feature = "tls-no-provider")]
use std::sync::Arc;

use quorate_clocks::Incarnation;
use quorate_transport::{HELLO_BYTES, Hello, LaneGroup};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::TcpOptions;
use crate::security::Security;

impl TcpOptions {
    /// The incarnation of the node at `address`, if it has this id and this cluster, and answers
    /// within the handshake timeout.
    #[doc(hidden)]
    pub async fn twin_at(&self, address: &str) -> Option<Incarnation> {
        let hello = Hello {
            versions: 0..=u8::MAX,
            group: LaneGroup::Prompt,
            cluster: self.cluster,
            node: self.id,
            to: self.id,
            incarnation: self.incarnation,
        };
        #[cfg(feature = "tls-no-provider")]
        let tls = self
            .tls
            .clone()
            .map(|tls| crate::tls::Current::read(Some(self.id), tls).map(Arc::new));
        let security = Security {
            #[cfg(feature = "tls-no-provider")]
            tls: tls.transpose().ok()?,
            own: None,
        };
        // A node refuses a hello with its own id, but answers it first.
        let ask = async {
            let stream = TcpStream::connect(address).await.ok()?;
            let mut stream = security.dial(stream, self.id).await.ok()?;
            stream.write_all(&hello.encode()).await.ok()?;
            stream.flush().await.ok()?;
            let mut answer = [0; HELLO_BYTES];
            stream.read_exact(&mut answer).await.ok()?;
            Hello::decode(&answer).ok()
        };
        let answer = timeout(self.handshake_timeout, ask).await.ok()??;
        (answer.node == self.id && answer.cluster == self.cluster).then_some(answer.incarnation)
    }
}
