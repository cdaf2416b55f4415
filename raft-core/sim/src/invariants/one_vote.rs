//! A node votes for at most one candidate in a term, and its term never goes back. Both also hold
//! after a crash (Raft §5.2, §5.4 and figure 2: persistent state).
//!
//! A new disk starts without a term or a vote. But it must not vote in a term in which the node has
//! sent another vote from a lost disk.

use std::collections::BTreeMap;

use quorate_clocks::NodeId;
use quorate_raft_core::{HardState, Message, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label::vote;
use crate::record::Seen;

type Votes = BTreeMap<Term, NodeId>;

#[derive(Clone, Default)]
pub(crate) struct OneVote {
    states: ByNode<HardState>,
    /// The votes that each node has sent from its disk.
    sent: ByNode<Votes>,
    /// The votes that each node has sent from lost disks.
    lost: ByNode<Votes>,
}

impl Invariant for OneVote {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            match seen {
                Seen::Voted { node, state } => self.store(*node, *state)?,
                Seen::DiskLost { node } => {
                    *self.states.of(*node) = HardState::default();
                    let sent = core::mem::take(self.sent.of(*node));
                    self.lost.of(*node).extend(sent);
                }
                Seen::Said { node, to, message } if step.world.process().identities.is_some() => {
                    match message {
                        Message::Vote(request) => self.send(*node, request.term, *node)?,
                        Message::VoteReply(reply) if reply.granted => {
                            self.send(*node, reply.term, *to)?;
                        }
                        _ => {}
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl OneVote {
    fn store(&mut self, node: NodeId, state: HardState) -> Result<(), String> {
        let before = core::mem::replace(self.states.of(node), state);
        let changed =
            state.term == before.term && before.vote.is_some() && state.vote != before.vote;
        if state.term < before.term || changed {
            return Err(format!(
                "{node} changed its vote or went back to an earlier term: it stored {}, then {}",
                vote(&before),
                vote(&state)
            ));
        }
        Ok(())
    }

    fn send(&mut self, node: NodeId, term: Term, candidate: NodeId) -> Result<(), String> {
        self.sent.of(node).insert(term, candidate);
        match self.lost.of(node).get(&term) {
            Some(before) if *before != candidate => Err(format!(
                "{node} votes for {candidate} in {term}, but it voted for {before} before it lost its disk"
            )),
            _ => Ok(()),
        }
    }
}
