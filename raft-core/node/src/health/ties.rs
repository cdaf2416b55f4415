//! A *tie* is a comparison in which the states differ, and no quorum has the same one. Nobody is
//! known to be wrong, so nobody is [marked](super::marks).
//!
//! A member that knows of a tie saves it, and reports it to each leader. For digests, that is the
//! leader that has compared them. The tie ends when a quorum agrees in a later comparison.

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Index;

use super::marks::SAVE_AGAIN_AFTER;
use super::note::Note;
use super::{Action, Condition, Exchange, Facts, Health, Notice};

/// What the members have compared, and after which entry.
///
/// Whole states rank higher, because they can differ while the digests of the responses are equal.
#[derive(Clone, Copy, Debug, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub(crate) enum Compared {
    Digests(Index),
    States(Index),
}

impl Compared {
    const fn index(self) -> Index {
        match self {
            Self::Digests(index) | Self::States(index) => index,
        }
    }
}

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Tie {
    pub(super) found_in: Option<Compared>,
    /// When to try again to save it.
    save_at: Option<Instant>,
}

impl Tie {
    pub(super) const fn needs_turns(&self) -> bool {
        self.found_in.is_some() || self.save_at.is_some()
    }
}

impl Health {
    /// A comparison of whole states has ended in a tie, or else with a quorum.
    pub(crate) fn handle_compared_states(&mut self, at: Index, is_tie: bool, facts: Facts<'_>) {
        let exchange = self.wake();
        if is_tie {
            return exchange.take_tie(Compared::States(at));
        }
        exchange.take_agreement(Compared::States(at));
        // A member that the quorum has outvoted is marked first.
        if exchange.mark.found_at.is_none() {
            exchange.take_verification(at, facts);
        }
    }

    pub(crate) fn handle_unsaved_tie(&mut self, now: Instant) {
        self.wake().tie.save_at = Some(now + SAVE_AGAIN_AFTER);
    }

    pub(super) fn knows_tie(&self) -> bool {
        (self.exchange.as_ref()).is_some_and(|it| it.tie.found_in.is_some())
    }
}

impl Exchange {
    pub(super) fn take_tie(&mut self, compared: Compared) {
        let known = self.tie.found_in;
        self.tie.found_in = known.max(Some(compared));
        if known.is_none() {
            self.actions
                .extend([Action::Log(Notice::Tie(compared.index())), Action::Publish]);
        }
        // Digests can tie many times in a second, so only the first time is saved.
        if known.is_none() || matches!(compared, Compared::States(_)) {
            self.actions.push_back(Action::SaveTie(self.tie.found_in));
        }
    }

    pub(super) fn take_agreement(&mut self, compared: Compared) {
        let is_settled = |tie: Compared| tie <= compared && tie.index() <= compared.index();
        if self.tie.found_in.is_some_and(is_settled) {
            self.end_tie();
        }
    }

    /// Tells each member that knows of a tie that the digests of a quorum are equal.
    pub(super) fn announce_agreement(&mut self, index: Index, facts: Facts<'_>) {
        self.take_agreement(Compared::Digests(index));
        for &id in facts.raft.membership().members() {
            if self.has_reported_tie(id, facts) {
                self.send(id, Note::Agreed(index), facts);
            }
        }
    }

    fn has_reported_tie(&self, id: NodeId, facts: Facts<'_>) -> bool {
        let reported = self.followers.fitness(facts.seat(id));
        reported.conditions.contains(Condition::Tied)
    }

    pub(super) fn end_tie(&mut self) {
        if self.tie.found_in.take().is_some() {
            self.actions.extend([
                Action::Log(Notice::TieEnded),
                Action::Publish,
                Action::SaveTie(None),
            ]);
        }
    }

    pub(super) fn tend_tie(&mut self, facts: Facts<'_>) {
        // The only member has nobody to compare with.
        if facts.leads() && facts.raft.membership().members() == [facts.id()] {
            self.end_tie();
        }
        if self.tie.save_at.take_if(|at| facts.now >= *at).is_some() {
            self.actions.push_back(Action::SaveTie(self.tie.found_in));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Compared::{Digests, States};
    use super::*;

    #[test]
    fn only_a_later_comparison_that_sees_as_much_ends_a_tie() {
        let [early, late] = [1, 2].map(Index);
        for (tie, agreement, ends) in [
            (Digests(early), Digests(late), true),
            (Digests(early), States(late), true),
            (States(early), States(late), true),
            (States(early), Digests(late), false),
            (States(late), States(early), false),
            (Digests(late), Digests(early), false),
            (Digests(late), States(early), false),
        ] {
            let mut exchange = Exchange::default();
            exchange.take_tie(tie);
            exchange.take_agreement(agreement);
            let has_ended = exchange.tie.found_in.is_none();
            assert_eq!(has_ended, ends, "{tie:?}, {agreement:?}");
        }
    }
}
