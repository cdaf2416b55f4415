//! Every proposal, change of the members and read ends exactly once, unless the node crashes
//! (thesis §6.3, §6.4).

use std::collections::BTreeMap;

use quorate_clocks::NodeId;

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::cluster::leading;
use crate::record::{Fact, Ticket};

#[derive(Clone, Default)]
pub(crate) struct Tickets {
    /// How often each request of a node has ended.
    given: ByNode<BTreeMap<Ticket, usize>>,
    /// Requests that ended within the call that began them, before their ticket was recorded.
    early: Vec<(NodeId, Ticket)>,
}

impl Invariant for Tickets {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        self.early.clear();
        for seen in step.seen {
            let (node, ticket, ended) = match seen {
                Fact::Started { node, .. } => {
                    self.given.of(*node).clear();
                    continue;
                }
                Fact::Asked { node, ticket } => {
                    let early = self.early.iter().filter(|it| **it == (*node, *ticket));
                    let ended = self.given.of(*node).entry(*ticket).or_default();
                    *ended += early.count();
                    (node, *ticket, *ended)
                }
                Fact::Applied { node, entry, .. } => {
                    let ticket = Ticket::Proposal(entry.position);
                    (node, ticket, self.end(*node, ticket))
                }
                Fact::Ended { node, ticket } => (node, *ticket, self.end(*node, *ticket)),
                _ => continue,
            };
            if ended > 1 {
                return Err(format!(
                    "{node} reported the end of {ticket} more than once"
                ));
            }
        }
        Ok(())
    }

    fn finish(&mut self, step: &Step<'_>) -> Result<(), String> {
        self.check(step)?;
        // Removed members may never learn the result, and nodes that are down report nothing.
        let leader = leading(step.world);
        let is_member = |id| leader.is_some_and(|(_, raft)| raft.membership().contains(id));
        let mut running = step.world.machines().map(|(id, _)| id);
        running.try_for_each(|id| {
            let mut given = self.given.of(id).iter();
            match given.find(|(_, ended)| is_member(id) && **ended == 0) {
                Some((ticket, _)) => Err(format!("{id} never reported the end of {ticket}")),
                None => Ok(()),
            }
        })
    }
}

impl Tickets {
    /// Counts an end of a request. Returns how often it has ended.
    fn end(&mut self, node: NodeId, ticket: Ticket) -> usize {
        let Some(ended) = self.given.of(node).get_mut(&ticket) else {
            self.early.push((node, ticket));
            return 0;
        };
        *ended += 1;
        *ended
    }
}
