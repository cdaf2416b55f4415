use std::fmt;
use std::sync::{Arc, Weak};

use quorate_clocks::NodeId;
use quorate_transport::LaneGroup;
use tokio::sync::watch;

use crate::counters::{Counters, TcpCounts};
use crate::peer::{Known, Peer};
use crate::setup::Setup;

/// Reads the counters and connections of a transport. Cheap to clone.
///
/// ```
/// # use quorate_tcp::{TcpOptions, TcpTransport};
/// # use quorate_transport::bulk::BulkMessage;
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// # let options = TcpOptions::new(quorate_clocks::NodeId(1), 1, "127.0.0.1:0".parse()?, [].into());
/// let transport = TcpTransport::<BulkMessage>::bind(options).await?;
/// let stats = transport.stats();
/// tokio::spawn(async move { transport.close().await });
/// println!("{:?} to {:?}", stats.counts(), stats.connected());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct TcpStats {
    pub(crate) counters: Arc<Counters>,
    pub(crate) known: watch::Receiver<Known>,
    pub(crate) setup: Weak<Setup>,
}

impl TcpStats {
    /// The connected peers, ordered by id. Ignores the connections for the bulk lane.
    pub fn connected(&self) -> Vec<NodeId> {
        let known = Known::clone(&self.known.borrow());
        let is_open = |peer: &&Arc<Peer>| peer.outbox(LaneGroup::Prompt).is_open();
        let connected = known.values().filter(is_open);
        connected.map(|peer| peer.id).collect()
    }

    /// Whether the connection to `peer` for the lanes of `group` is open.
    pub fn is_connected(&self, peer: NodeId, group: LaneGroup) -> bool {
        let known = self.known.borrow();
        let peer = known.get(&peer);
        peer.is_some_and(|peer| peer.outbox(group).is_open())
    }

    /// The counters since the start.
    pub fn counts(&self) -> TcpCounts {
        self.counters.read()
    }
}

impl fmt::Debug for TcpStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TcpStats")
            .field("connected", &self.connected())
            .field("counts", &self.counts())
            .finish()
    }
}
