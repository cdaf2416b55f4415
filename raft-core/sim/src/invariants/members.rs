//! A node uses the newest membership in its log (thesis §4.1), also after entries were removed or a
//! snapshot replaced the log. This is checked once the entry of the membership is applied.

use quorate_raft_core::{Index, Membership, Payload, Raft};

use super::{Invariant, Step};
use crate::by_node::ByNode;
use crate::record::Fact;

#[derive(Clone, Default)]
pub(crate) struct Members {
    through: Index,
    /// All applied memberships, with the index of their entry.
    named: Vec<(Index, Membership)>,
    /// The last correct membership of each node.
    right: ByNode<Option<Verified>>,
}

/// A membership of a node that has passed the check.
#[derive(Clone)]
struct Verified {
    /// How many memberships the node had applied.
    named: usize,
    index: Index,
    membership: Membership,
}

impl Invariant for Members {
    fn check(&mut self, step: &Step<'_>) -> Result<(), String> {
        for seen in step.seen {
            if let Fact::Applied { entry, .. } = seen
                && entry.position.index > self.through
            {
                self.through = entry.position.index;
                if let Payload::Membership(membership) = &entry.payload {
                    self.named.push((self.through, membership.clone()));
                }
            }
        }
        // A witness applies no entries, so it may be ahead of all others.
        let has_applied = |(_, raft): &(_, &Raft)| {
            raft.membership_index() <= raft.applied() && raft.applied() <= self.through
        };
        let Some((id, raft)) = step.touched.filter(has_applied) else {
            return Ok(());
        };
        let is_applied = |(index, _): &(Index, _)| *index <= raft.applied();
        let until = if self.named.last().is_none_or(is_applied) {
            self.named.len()
        } else {
            self.named.partition_point(is_applied)
        };
        // Usually nothing has changed, and comparing a value with itself is fast.
        let right = self.right.of(id);
        let index = raft.membership_index();
        let is_right = |it: &Verified| {
            it.named == until && it.index == index && it.membership.is_identical(raft.membership())
        };
        if right.as_ref().is_some_and(is_right) {
            return Ok(());
        }
        let newest = until.checked_sub(1).and_then(|at| self.named.get(at));
        // A joining node has no members until it receives an entry or a snapshot.
        let founders = match index {
            Index::ZERO => &raft.config().founders,
            _ => &step.world.process().config.founders,
        };
        let expected = newest.map_or(founders, |(_, members)| members);
        if raft.membership() != expected {
            return Err(format!(
                "{id} has applied entries up to {} and uses the members {}, but the log names \
                 {expected}",
                raft.applied(),
                raft.membership()
            ));
        }
        if !raft.membership().is_identical(expected) {
            return Err(format!(
                "{id} has other contacts or removed members than entry {index} records"
            ));
        }
        *right = Some(Verified {
            named: until,
            index,
            membership: raft.membership().clone(),
        });
        Ok(())
    }
}
