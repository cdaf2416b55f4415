//! Finds out which node answers at an address, without replacing a connection to that node.

use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_transport::{Hello, LaneGroup};
use tokio::time::timeout;

use crate::TcpStats;
use crate::attempt::Attempt;
use crate::setup::Setup;

/// The sender and the receiver in the hello of an inquiry. A node of 0.1.4 refuses such a hello,
/// but answers it first.
const NOBODY: NodeId = NodeId(u64::MAX);

pub(crate) fn is_inquiry(hello: &Hello) -> bool {
    hello.node == NOBODY && hello.to == NOBODY
}

impl TcpStats {
    /// Whether `peer` is connected at another address, and does not answer at `address` within
    /// `limit`. The connection shows that the peer runs, and that the network works.
    #[doc(hidden)]
    pub async fn is_wrong_address(&self, peer: NodeId, address: &str, limit: Duration) -> bool {
        let is_elsewhere = || {
            let known = self.known.borrow();
            let connected = known.get(&peer).and_then(|it| it.connected_address());
            connected.is_some_and(|it| it != address)
        };
        let Some(setup) = self.setup.upgrade().filter(|_| is_elsewhere()) else {
            return false;
        };
        let found = timeout(limit, node_at(&setup, address)).await;
        found != Ok(Some(peer)) && is_elsewhere()
    }
}

/// `None` unless a node of this cluster answers.
async fn node_at(setup: &Setup, address: &str) -> Option<NodeId> {
    let identity = &setup.identity;
    let hello = Hello {
        node: NOBODY,
        ..identity.hello(NOBODY, LaneGroup::Prompt)
    };
    let attempt = Attempt {
        security: &setup.security,
        cluster: identity.cluster,
        address,
        peer: None,
        earlier: 0,
        handshake_timeout: setup.handshake_timeout,
        write_timeout: setup.write_timeout,
    };
    let (_, answer) = attempt.greet(&hello.encode()).await.ok()?;
    let answer = Hello::decode(&answer).ok()?;
    (answer.cluster == identity.cluster).then_some(answer.node)
}
