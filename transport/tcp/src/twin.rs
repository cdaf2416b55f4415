//! Looks for another process with the id of this node.

#[cfg(feature = "tls-no-provider")]
use std::sync::Arc;

use quorate_clocks::Incarnation;
use quorate_transport::{Hello, LaneGroup};
use tokio::time::timeout;

use crate::TcpOptions;
use crate::attempt::Attempt;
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
        let attempt = Attempt {
            security: &security,
            cluster: self.cluster,
            address,
            peer: Some(self.id),
            earlier: 0,
            handshake_timeout: self.handshake_timeout,
            write_timeout: self.write_timeout,
        };
        let greeted = timeout(self.handshake_timeout, attempt.greet(&hello.encode())).await;
        let (_, answer) = greeted.ok()?.ok()?;
        let answer = Hello::decode(&answer).ok()?;
        (answer.node == self.id && answer.cluster == self.cluster).then_some(answer.incarnation)
    }
}
