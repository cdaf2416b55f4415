//! The verdict of a member on its cluster.

use quorate_raft_node::health::{Condition, Conditions, Evidence};
use quorate_raft_node::{NodeStatus, Verdict};

use super::Roster;
use crate::Error;

impl Roster {
    /// How many more voters may fail, and what needs attention. It is current, also for an idle
    /// group. Only the leader knows the number, and the troubles of other members. Fails if this
    /// member is stopping or has stopped.
    pub async fn verdict(&self) -> Result<Verdict, Error> {
        let Ok(node) = self.node.fresh_status().await else {
            return Err(self.end_within(self.link.timeout).await);
        };
        Ok(self.evidence(&node).judge())
    }

    pub(crate) fn evidence(&self, node: &NodeStatus) -> Evidence {
        let mut evidence = Evidence::of(node);
        let waits = self.check_second_voter().is_err();
        evidence.add(
            self.id(),
            Conditions::default().with(Condition::AwaitsSecondVoter, waits),
        );
        evidence
    }
}
