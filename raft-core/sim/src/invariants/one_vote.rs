//! A node votes for at most one candidate in a term, and its term never goes back. Both also hold
//! after a crash (Raft §5.2, §5.4 and figure 2: persistent state).
//!
//! Each disk of a node has its own votes. Only the seated one counts.

use quorate_clocks::NodeId;
use quorate_raft_core::HardState;

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label::vote;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct OneVote {
    states: ByNode<HardState>,
}

impl Invariant for OneVote {
    const NEEDS_OBSERVATIONS: bool = true;

    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            match seen {
                Fact::Voted { node, state } => self.store(*node, *state)?,
                Fact::DiskLost { node } => *self.states.of(*node) = HardState::default(),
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
}
