//! Between two restarts of a node, its term, commit index and applied index only grow. It never
//! applies more than is committed (Raft figure 2).

use quorate_raft_core::{Index, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;

#[derive(Clone, Default)]
pub(crate) struct Monotony {
    before: ByNode<(Term, Index, Index)>,
}

impl Invariant for Monotony {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        step.reset_started(&mut self.before);
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let now = (raft.term(), raft.commit(), raft.applied());
        let before = core::mem::replace(self.before.of(id), now);
        if now.0 < before.0 || now.1 < before.1 || now.2 < before.2 {
            return Err(format!(
                "{id} went back from {}, commit index {}, applied index {} to {}, {}, {}",
                before.0, before.1, before.2, now.0, now.1, now.2
            ));
        }
        if now.2 > now.1 {
            return Err(format!(
                "{id} applied index {}, but its commit index is {}",
                now.2, now.1
            ));
        }
        Ok(())
    }
}
