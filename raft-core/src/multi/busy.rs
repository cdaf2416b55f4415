//! Hints that a large message blocks the link with a node.

use alloc::collections::BTreeMap;

use quorate_clocks::{Instant, NodeId};

use super::MultiRaft;
use crate::Raft;

/// Until when each hint counts. A group gets the hints only when it has an input or a timeout, so a
/// hint costs nothing for each group.
#[derive(Clone, Debug, Default)]
pub(super) struct BusyLinks(BTreeMap<NodeId, Instant>);

impl BusyLinks {
    #[inline]
    pub(super) fn tell(&self, raft: &mut Raft, now: Instant) {
        if !self.0.is_empty() {
            for (&node, _) in self.0.iter().filter(|(_, until)| now < **until) {
                raft.handle_busy_link(node, now);
            }
        }
    }

    #[inline]
    pub(super) fn expire(&mut self, now: Instant) {
        if !self.0.is_empty() {
            self.0.retain(|_, until| now < *until);
        }
    }

    pub(super) fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }
}

/// # Tolerating a thin link
impl MultiRaft {
    /// Handles a hint that a large message is making progress on the link with `node`, in every
    /// group that shares this link. See [`Raft::handle_busy_link`].
    ///
    /// A hint counts for half an election timeout.
    pub fn handle_busy_link(&mut self, node: NodeId, now: Instant) {
        self.advance(now);
        let until = self.now + self.config.groups.election_timeout / 2;
        self.busy_links.0.insert(node, until);
    }
}
