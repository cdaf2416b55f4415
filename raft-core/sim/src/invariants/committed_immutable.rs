//! A committed entry never changes, and is the same on all nodes (Raft §5.3, §5.4).

use quorate_raft_core::{Index, Position};

use super::{Invariant, Step};
use crate::by_node::ByNode;

#[derive(Clone, Default)]
pub(crate) struct CommittedImmutable {
    /// By index. `None` if the entry was only seen in snapshots.
    committed: Vec<Option<Position>>,
    /// The last index compared for each node.
    compared: ByNode<Index>,
}

impl Invariant for CommittedImmutable {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        step.reset_started(&mut self.compared);
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let commit = raft.commit();
        // Compare the last entry again, because it must not have changed.
        let from = core::mem::replace(self.compared.of(id), commit);
        for index in (from.0..=commit.0).map(Index) {
            // The entry is only in a snapshot.
            let Some(position) = raft.position_at(index) else {
                continue;
            };
            let at = index.0 as usize;
            if at >= self.committed.len() {
                self.committed.resize(at + 1, None);
            }
            let first = *self.committed[at].get_or_insert(position);
            if first != position {
                return Err(format!(
                    "{id} committed entry {position}, but {first} was committed at this index \
                     before"
                ));
            }
        }
        Ok(())
    }
}
