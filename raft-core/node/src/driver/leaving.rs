//! A shutdown that first hands over the leadership, so that the others need not wait for an
//! election timeout.

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Role;

use super::Driver;
use crate::Replicated;

/// A shutdown that has been requested.
pub(super) struct Leaving {
    /// When the node stops in any case.
    pub(super) until: Instant,
    /// The node has led during the shutdown. It waits for the next leader, to send its callers
    /// there.
    has_led: bool,
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn leave(&mut self) {
        let until = self.now + self.raft.config().election_timeout;
        self.member.stop.leaving.get_or_insert(Leaving {
            until,
            has_led: false,
        });
    }

    /// Stops the node once another member leads and all open proposals have a result, or after an
    /// election timeout.
    pub(super) fn stop_when_ready(&mut self) {
        let Some(mut leaving) = self.member.stop.leaving.take() else {
            return;
        };
        let waits = match self.raft.role() {
            Role::Leader => {
                leaving.has_led = true;
                self.raft.transferring().is_some() || self.hand_over()
            }
            // It may be the successor of a leader that also stops.
            Role::Candidate => true,
            Role::Follower | Role::PreCandidate => {
                let has_leader = self.raft.leader().is_some();
                let has_open = self.member.proposals.len() > 0;
                // A removed member does not hear from the next leader.
                let is_member = self.raft.membership().contains(self.member.id);
                if has_leader {
                    has_open
                } else {
                    leaving.has_led && is_member
                }
            }
        };
        self.member.stop.is_due |= !waits || self.now >= leaving.until;
        self.member.stop.leaving = Some(leaving);
    }

    /// Returns false if no voter can take over.
    fn hand_over(&mut self) -> bool {
        self.review_voters();
        let successor = self.raft.successor();
        // The review may have begun a transfer.
        self.raft.transferring().is_some()
            || successor.is_some_and(|to| self.raft.transfer_leadership(to, self.now).is_ok())
    }

    /// Stops at once if the chosen successor is unreachable.
    pub(super) fn peer_is_unreachable(&mut self, peer: NodeId) {
        if let Some(leaving) = &mut self.member.stop.leaving
            && self.raft.transferring() == Some(peer)
        {
            leaving.until = self.now;
        }
    }
}
