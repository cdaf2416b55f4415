//! A leader that was removed from the cluster.

use super::Driver;
use crate::{ProposeFailed, Replicated, TransferFailed};

impl<S: Replicated> Driver<'_, S> {
    /// Answers the open proposals and changes if this node has stepped down and is no longer a
    /// member.
    ///
    /// Its peers send it no further messages, not even that its removal is committed. So it can
    /// never learn the results of uncommitted entries.
    pub(super) fn settle_if_removed(&mut self) {
        if self.raft.membership().contains(self.member.id) {
            return;
        }
        // Committed entries are answered when they are applied.
        let commit = self.raft.commit();
        for (position, reply) in self.member.proposals.placed.take_all() {
            if position.index <= commit {
                self.member.proposals.placed.insert(position, reply);
            } else {
                reply.send(Err(ProposeFailed::Unknown));
            }
        }
        if self.raft.membership_index() > commit {
            self.end_changes();
        }
        self.end_handover(TransferFailed::Unknown);
    }
}
