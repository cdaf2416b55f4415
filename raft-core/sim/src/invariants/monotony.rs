//! Between two restarts of a node, its term, commit index and applied index only grow. It never
//! applies more than is committed (Raft figure 2).

use quorate_raft_core::{Index, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;

#[derive(Clone, Default)]
pub(crate) struct Monotony {
    before: ByNode<Reached>,
}

/// The values of a node that only grow.
#[derive(Clone, Copy, Default)]
struct Reached {
    term: Term,
    commit: Index,
    applied: Index,
}

impl Invariant for Monotony {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        step.reset_started(&mut self.before);
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let now = Reached {
            term: raft.term(),
            commit: raft.commit(),
            applied: raft.applied(),
        };
        let before = core::mem::replace(self.before.of(id), now);
        if now.term < before.term || now.commit < before.commit || now.applied < before.applied {
            return Err(format!(
                "{id} went back from {}, commit index {}, applied index {} to {}, {}, {}",
                before.term, before.commit, before.applied, now.term, now.commit, now.applied
            ));
        }
        if now.applied > now.commit {
            return Err(format!(
                "{id} applied index {}, but its commit index is {}",
                now.applied, now.commit
            ));
        }
        Ok(())
    }
}
