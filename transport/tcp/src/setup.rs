//! The state that all connections of a node share.

use std::sync::Arc;
use std::time::Duration;

use quorate_clocks::NodeId;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{mpsc, watch};

use crate::calls::CallListener;
use crate::counters::Counters;
use crate::handshake::Identity;
use crate::security::Security;
use crate::strangers::Strangers;

/// The identity of the node, and settings from [`TcpOptions`](crate::TcpOptions).
pub(crate) struct Setup {
    pub(crate) identity: Identity,
    pub(crate) security: Security,
    /// `true` once the transport closes. See [`closed`].
    pub(crate) closing: watch::Receiver<bool>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) strangers: Strangers,
    pub(crate) call_listener: CallListener,
    pub(crate) max_frame_bytes: usize,
    pub(crate) queue_frames: usize,
    pub(crate) receive_bytes: usize,
    pub(crate) handshake_timeout: Duration,
    pub(crate) write_timeout: Duration,
    pub(crate) redial_base: Duration,
    pub(crate) redial_cap: Duration,
    pub(crate) seed: u64,
    /// Takes the peers that seem to have stopped.
    pub(crate) stopped: mpsc::Sender<NodeId>,
    /// Takes the peers of which a message is arriving slowly.
    pub(crate) arriving: mpsc::Sender<NodeId>,
}

impl Setup {
    pub(crate) const fn id(&self) -> NodeId {
        self.identity.id
    }
}

/// Returns when the transport closes or is dropped.
pub(crate) async fn closed(closing: &mut watch::Receiver<bool>) {
    let _ = closing.wait_for(|closing| *closing).await;
}

/// Whether the current runtime runs all its tasks on one thread.
pub(crate) fn has_one_thread() -> bool {
    Handle::current().runtime_flavor() == RuntimeFlavor::CurrentThread
}

#[cfg(test)]
impl Setup {
    /// A node of cluster 7 with long timeouts. Dropping the sender closes it.
    pub(crate) fn of(id: NodeId) -> (Self, watch::Sender<bool>) {
        let (close, closing) = watch::channel(false);
        let setup = Self {
            identity: Identity {
                versions: 1..=1,
                upgrade_advice: "upgrade the peer",
                cluster: 7,
                id,
                incarnation: quorate_clocks::Incarnation(0),
            },
            security: Security::default(),
            closing,
            counters: Arc::default(),
            strangers: Strangers::default(),
            call_listener: CallListener::default(),
            max_frame_bytes: 1,
            queue_frames: 1,
            receive_bytes: 1,
            handshake_timeout: Duration::from_secs(30),
            write_timeout: Duration::from_secs(30),
            redial_base: Duration::from_micros(10),
            redial_cap: Duration::from_millis(1),
            seed: 3,
            stopped: mpsc::channel(1).0,
            arriving: mpsc::channel(1).0,
        };
        (setup, close)
    }
}
