//! The leaders of all later terms have every committed entry (Raft §5.4).
//!
//! The term in which an entry was committed cannot be observed. It is at most the term of the node
//! that applied it first.

use quorate_raft_core::{Index, Position, Raft, Role, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct LeaderCompleteness {
    /// Committed entries from index 1 on, each with the term of the node that applied it first.
    committed: Vec<(Position, Term)>,
    compared: ByNode<Compared>,
}

/// The last term of a leader, and how many entries were compared in it.
#[derive(Clone, Default)]
struct Compared {
    term: Term,
    entries: usize,
}

impl Invariant for LeaderCompleteness {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let known = self.committed.len();
        for seen in step.seen {
            if let Fact::Applied { known, entry, .. } = seen
                && entry.position.index.0 == self.committed.len() as u64 + 1
            {
                self.committed.push((entry.position, *known));
            }
        }
        // Nothing has changed if no entry was committed and no leader took part in this step.
        let leads = |(_, raft): (_, &Raft)| raft.role() == Role::Leader;
        if known == self.committed.len() && !step.touched.is_some_and(leads) {
            return Ok(());
        }
        for (id, raft) in step.world.machines() {
            if raft.role() != Role::Leader {
                continue;
            }
            let term = raft.term();
            let compared = self.compared.of(id);
            if compared.term != term {
                *compared = Compared { term, entries: 0 };
            }
            let new = self.committed.iter().enumerate().skip(compared.entries);
            for (at, (position, known)) in new {
                let index = Index(at as u64 + 1);
                let held = raft.position_at(index);
                let compacted = held.is_none() && index <= raft.applied();
                if *known < term && held != Some(*position) && !compacted {
                    return Err(format!(
                        "{id} leads {term} without entry {position}, which was committed by \
                         {known}. At this index it has {}",
                        label::entry(held)
                    ));
                }
            }
            compared.entries = self.committed.len();
        }
        Ok(())
    }
}
