//! Every quorum of a membership overlaps with every quorum of the previous one, and a leader
//! changes the members only after the previous change is committed (Raft §6; thesis §4.1, §4.3). So
//! two memberships can never decide independently.

use std::collections::BTreeSet;

use quorate_clocks::NodeId;
use quorate_raft_core::{Index, Membership, Role};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::label::names;

/// Larger clusters have too many quorums to check them all.
const MAX_MEMBERS: usize = 12;

#[derive(Clone, Default)]
pub(crate) struct ConfigurationSafety {
    /// The newest membership of each node, with the index of its entry.
    newest: ByNode<Option<(Index, Membership)>>,
}

impl Invariant for ConfigurationSafety {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        let Some((id, raft)) = step.touched else {
            return Ok(());
        };
        let index = raft.membership_index();
        let new = raft.membership();
        let newest = self.newest.of(id);
        let is_known = |(at, known): &(Index, Membership)| *at == index && known == new;
        if newest.as_ref().is_some_and(is_known) {
            return Ok(());
        }
        *newest = Some((index, new.clone()));
        let before = index.0.checked_sub(1).map(Index);
        let Some(old) = before.and_then(|before| raft.membership_at(before)) else {
            return Ok(());
        };
        if let Some(half) = disjoint_quorum(old, new) {
            return Err(format!(
                "{id} changed the members from {old} to {new} at index {index}, but their quorums \
                 need not overlap: {} and the other members can decide independently",
                names(&half)
            ));
        }
        let commit = raft.commit();
        // An entry that only binds seats or records addresses may follow a pending change.
        let is_open = old != new && commit < index && raft.membership_at(commit) != Some(old);
        if is_open && raft.role() == Role::Leader {
            return Err(format!(
                "leader {id} changed the members to {new} at index {index}, but the previous \
                 change to {old} is not committed: the commit index is {commit}"
            ));
        }
        Ok(())
    }
}

/// A quorum of one membership whose complement is a quorum of the other. `None` if all quorums
/// overlap.
fn disjoint_quorum(one: &Membership, other: &Membership) -> Option<Vec<NodeId>> {
    let everybody = BTreeSet::from_iter(one.members().iter().chain(other.members()));
    let everybody: Vec<NodeId> = everybody.into_iter().copied().take(MAX_MEMBERS).collect();
    let is_in = |half: u64, id: NodeId| {
        let at = everybody.iter().position(|other| *other == id);
        at.is_some_and(|at| half >> at & 1 == 1)
    };
    let decides_alone = |half: &u64| {
        one.is_quorum(|id| is_in(*half, id)) && other.is_quorum(|id| !is_in(*half, id))
    };
    let half = (0..1 << everybody.len()).find(decides_alone)?;
    let members = everybody.iter().copied();
    Some(members.filter(|id| is_in(half, *id)).collect())
}
