//! The state of one peer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use quorate_clocks::NodeId;
use quorate_transport::LaneGroup;
use tokio::sync::watch;

use crate::caller::Caller;
use crate::large_packets::Stalls;
use crate::outbox::Outbox;
use crate::setup::Setup;

/// A snapshot of the peers, for lookups without a lock.
pub(crate) type Known = Arc<BTreeMap<NodeId, Arc<Peer>>>;

/// The state that all connections with one peer share. It lasts until the peer is removed or gets
/// another address.
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    /// `host:port`.
    pub(crate) address: String,
    /// Another address to try in turn: the one from the options, if the protocol knows a different
    /// one. If all nodes have moved, the protocol cannot learn the new addresses before they are
    /// connected.
    pub(crate) other_address: Option<String>,
    is_dismissed: watch::Sender<bool>,
    /// Whether a failure to connect was logged since the last success.
    pub(crate) has_warned: AtomicBool,
    /// Whether the last attempt to connect has met a version that is too old.
    pub(crate) is_too_old: AtomicBool,
    /// Whether the last prompt connection went to `other_address`.
    pub(crate) is_at_other_address: AtomicBool,
    pub(crate) stalls: Stalls,
    prompt: Outbox,
    bulk: Outbox,
    pub(crate) caller: Arc<Caller>,
}

impl Peer {
    pub(crate) fn new(
        setup: &Setup,
        id: NodeId,
        address: String,
        other_address: Option<String>,
    ) -> Self {
        let outbox = || {
            Outbox::new(
                setup.queue_frames,
                setup.max_frame_bytes,
                Arc::clone(&setup.counters),
            )
        };
        let caller = Caller::new(id, setup.max_frame_bytes, setup.receive_bytes);
        Self {
            id,
            address,
            other_address,
            is_dismissed: watch::Sender::new(false),
            has_warned: AtomicBool::new(false),
            is_too_old: AtomicBool::new(false),
            is_at_other_address: AtomicBool::new(false),
            stalls: Stalls::default(),
            prompt: outbox(),
            bulk: outbox(),
            caller: Arc::new(caller),
        }
    }

    /// The address for an attempt to connect, and how often it was tried before.
    pub(crate) fn address_for(&self, attempt: u32) -> (&str, u32) {
        match &self.other_address {
            None => (&self.address, attempt),
            Some(other) if attempt % 2 == 1 => (other, attempt / 2),
            Some(_) => (&self.address, attempt / 2),
        }
    }

    /// The address of the prompt connection, while that is open.
    pub(crate) fn connected_address(&self) -> Option<&str> {
        let other = self.other_address.as_deref();
        let other = other.filter(|_| self.is_at_other_address.load(Relaxed));
        (self.prompt.is_open()).then(|| other.unwrap_or(&self.address))
    }

    pub(crate) const fn outbox(&self, group: LaneGroup) -> &Outbox {
        match group {
            LaneGroup::Prompt => &self.prompt,
            LaneGroup::Bulk => &self.bulk,
        }
    }

    /// Ends all connections, and refuses new ones.
    pub(crate) fn dismiss(&self) {
        self.is_dismissed.send_replace(true);
        self.caller.registry.close();
    }

    /// Returns when this state is no longer used.
    pub(crate) async fn dismissed(&self) {
        let _ = self.is_dismissed.subscribe().wait_for(|it| *it).await;
    }
}
