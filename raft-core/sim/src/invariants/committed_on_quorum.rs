//! An entry that a node considers committed is durable on a quorum (Raft §5.3, §5.4.2; §5.5 for
//! crashes).

use quorate_raft_core::Index;

use super::deciders::Decided;
use super::{Invariant, Step};

#[derive(Clone, Default)]
pub(crate) struct CommittedOnQuorum {
    /// The highest commit index of any node. Log matching covers the entries before it.
    committed: Index,
    decided: Decided,
}

impl Invariant for CommittedOnQuorum {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        if let Some((id, raft)) = step.touched
            && raft.commit() > self.committed
        {
            self.committed = raft.commit();
            if let Some(position) = raft.position_at(raft.commit()) {
                let said = || format!("is committed according to {id}");
                self.decided.check(step, position, said)?;
            }
        }
        self.decided
            .check_restarts(step, || "was committed".to_owned())
    }
}
