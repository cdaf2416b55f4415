//! A leader only appends to its log. It never changes or removes an entry (Raft §5.3, figure 3).

use quorate_raft_core::{Position, Role, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label::entry;

#[derive(Clone, Default)]
pub(crate) struct AppendOnly {
    /// Each leader's term and last entry.
    lasts: ByNode<Option<(Term, Position)>>,
}

impl Invariant for AppendOnly {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        step.reset_started(&mut self.lasts);
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        if raft.role() != Role::Leader {
            *self.lasts.of(id) = None;
            return Ok(());
        }
        let term = raft.term();
        let last = raft.last();
        let before = self.lasts.of(id).replace((term, last));
        let Some((_, before)) = before.filter(|(led, _)| *led == term) else {
            return Ok(());
        };
        // A snapshot may have replaced the entry.
        let held = raft.position_at(before.index);
        let is_compacted = held.is_none() && before.index <= raft.applied();
        if held != Some(before) && !is_compacted {
            return Err(format!(
                "leader {id} of {term} had entry {before}, but now has {} at this index",
                entry(held)
            ));
        }
        Ok(())
    }
}
