//! Timeouts while a large message blocks a link.
//!
//! On a thin link, heartbeats and their answers wait behind a large entry. A hint about that only
//! delays an election or a step-down. It answers no heartbeat, so it extends no lease and confirms
//! no read.

use quorate_clocks::{Instant, NodeId};

use crate::{Raft, Role};

/// Hints have no effect after this many election timeouts without a whole message.
const MAX_TIMEOUTS: u32 = 20;

/// # Tolerating a thin link
impl Raft {
    /// Handles a hint that a large message is making progress on the link with `peer`, in either
    /// direction. Repeat the call several times in each election timeout while that lasts. The call
    /// is optional, and it is safe even if the hint is wrong.
    ///
    /// A follower of `peer` neither stands nor votes for another election timeout. A leader does
    /// not step down for as long, so the receiver of the message must tell its sender too.
    ///
    /// Hints stop counting twenty election timeouts after the last whole message of the leader, or
    /// after the last answers of a quorum. So a leader that only trickles bytes is replaced.
    pub fn handle_busy_link(&mut self, peer: NodeId, now: Instant) {
        self.advance(now);
        let timeout = self.config.election_timeout;
        let is_recent = |at| self.now.since(at) < timeout.saturating_mul(MAX_TIMEOUTS);
        if self.role == Role::Leader {
            let has_quorum = self.reached_by_quorum(true, |it| is_recent(it.answered));
            if has_quorum == Some(true) && self.membership().is_voter(peer) {
                self.quorum_check_at = self.quorum_check_at.max(self.now + timeout);
            }
        } else if self.leader == Some(peer) && self.leader_heard.is_some_and(is_recent) {
            self.no_vote_until = self.no_vote_until.max(self.now + timeout);
            self.reset_election_timer();
        }
    }
}
