//! The state of one node that connects to this one.

use std::sync::Arc;

use quorate_clocks::NodeId;
use quorate_transport::LaneGroup;

use crate::inbox::Allowance;
use crate::liveness::Activity;
use crate::presence::Presence;
use crate::registry::Registry;

/// The state that all incoming connections of one node share. The node is a peer or a stranger.
pub(crate) struct Caller {
    pub(crate) id: NodeId,
    pub(crate) max_frame_bytes: usize,
    prompt: Allowance,
    bulk: Allowance,
    pub(crate) presence: Presence,
    /// Any bytes from this node.
    pub(crate) heard: Activity,
    pub(crate) registry: Arc<Registry>,
}

impl Caller {
    /// `receive_bytes` of its messages may wait, for each lane group.
    pub(crate) fn new(id: NodeId, max_frame_bytes: usize, receive_bytes: usize) -> Self {
        Self {
            id,
            max_frame_bytes,
            prompt: Allowance::new(receive_bytes),
            bulk: Allowance::new(receive_bytes),
            heard: Activity::default(),
            presence: Presence::default(),
            registry: Arc::default(),
        }
    }

    pub(crate) const fn allowance(&self, group: LaneGroup) -> &Allowance {
        match group {
            LaneGroup::Prompt => &self.prompt,
            LaneGroup::Bulk => &self.bulk,
        }
    }

    /// Whether messages of this node wait to be received.
    pub(crate) fn has_messages(&self) -> bool {
        !self.prompt.is_whole() || !self.bulk.is_whole()
    }
}
