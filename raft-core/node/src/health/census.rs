//! Whether the members can read a copy with folders, which 0.1.2 and earlier cannot.
//!
//! A follower that is asked for a [report](super::reports) includes its fitness since 0.1.3. So the
//! leader asks all members before it sends such a copy. A silent member does not count, because the
//! copy may be for its replacement.

use std::collections::BTreeSet;

use quorate_clocks::{Instant, NodeId};

use super::note::Note;
use super::reports::NEWS_ARRIVES;
use super::{Action, Facts, Health, Notice};

/// The answers since the leader has begun to ask.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Census {
    began: Instant,
    answered: BTreeSet<NodeId>,
    upgraded: BTreeSet<NodeId>,
    /// Whether the last copy was withheld.
    is_awaited: bool,
}

impl Census {
    pub(super) fn count(&mut self, from: NodeId, note: Note) {
        self.answered.insert(from);
        if matches!(note, Note::Fitness(_)) {
            self.upgraded.insert(from);
        }
    }

    /// The members that keep a copy from `receiver`.
    fn obstacles(&self, receiver: NodeId, members: &[NodeId]) -> Vec<NodeId> {
        let counts = |id: &NodeId| *id == receiver || self.answered.contains(id);
        let is_obstacle = |id: &NodeId| counts(id) && !self.upgraded.contains(id);
        members.iter().copied().filter(is_obstacle).collect()
    }
}

impl Health {
    /// Whether this leader may send a copy with folders. If not, call again with the next attempt.
    pub(crate) fn allows_folders(&mut self, to: NodeId, facts: Facts<'_>) -> bool {
        let exchange = self.wake();
        let members = facts.raft.membership().members();
        let census = &mut exchange.followers.census;
        // A member can roll back, so answers expire.
        let expired = census.take_if(|it| facts.now.since(it.began) >= NEWS_ARRIVES);
        let is_recent = |it: &Census| facts.now.since(it.began) < 2 * NEWS_ARRIVES;
        if let Some(expired) = expired.filter(|it| it.is_awaited && is_recent(it)) {
            let notice = |older| Action::Log(Notice::FoldersWithheld { to, older });
            let obstacles = expired.obstacles(to, members);
            exchange.actions.extend(obstacles.into_iter().map(notice));
        }
        let census = census.get_or_insert_with(|| {
            Box::new(Census {
                began: facts.now,
                ..Census::default()
            })
        });
        census.is_awaited = !census.obstacles(to, members).is_empty();
        if !census.is_awaited {
            return true;
        }
        let is_open = |id: &NodeId| *id != facts.id() && !census.upgraded.contains(id);
        for id in Vec::from_iter(members.iter().copied().filter(is_open)) {
            exchange.ask_for_report(id, facts);
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use quorate_raft_core::Index;

    use super::*;

    #[test]
    fn the_receiver_and_each_member_that_answers_must_be_upgraded() {
        let members = [1, 2, 3, 4].map(NodeId);
        let [_, other, _, receiver] = members;
        let fitness = Note::Fitness(Default::default());
        let applied = Note::Applied(Index(7));
        let mut census = Census::default();
        for (from, note, expected) in [
            (other, applied, &[other, receiver][..]),
            (receiver, applied, &[other, receiver]),
            (receiver, fitness, &[other]),
            (other, fitness, &[]),
            (other, applied, &[]),
        ] {
            census.count(from, note);
            assert_eq!(census.obstacles(receiver, &members), expected);
        }
    }
}
