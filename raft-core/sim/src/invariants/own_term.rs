//! A leader first commits an entry of its own term. Earlier entries are only committed together
//! with it (Raft §5.4.2, figure 8). Before that, it must not change the members (Ongaro, raft-dev,
//! July 2015).

use quorate_raft_core::{Index, Role, Term};

use super::{Invariant, Step};
use crate::by_node::ByNode;

#[derive(Clone, Default)]
pub(crate) struct OwnTerm {
    /// The last commit index of each leader.
    before: ByNode<(Term, Index)>,
}

impl Invariant for OwnTerm {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let Some((id, raft)) = step.touched.filter(|(_, raft)| raft.role() == Role::Leader) else {
            return Ok(());
        };
        let term = raft.term();
        let commit = raft.commit();
        let (term_before, commit_before) = core::mem::replace(self.before.of(id), (term, commit));
        let grew = term_before == term && commit_before < commit;
        let Some(last) = raft.position_at(commit).filter(|last| last.term != term) else {
            return Ok(());
        };
        if grew {
            return Err(format!(
                "leader {id} of {term} advanced its commit index to {last}, an entry of an \
                 earlier term"
            ));
        }
        match raft.position_at(raft.membership_index()) {
            Some(named) if named.term == term => Err(format!(
                "leader {id} of {term} changed the members with entry {named} before it committed \
                 an entry of its term: it has committed up to {last}"
            )),
            _ => Ok(()),
        }
    }
}
