//! The mark of a member whose state has diverged. It is a file, so it outlasts restarts and
//! elections.
//!
//! A leader that finds a quorum with equal digests tells each member with another one, and that
//! member marks itself.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Index;

use super::note::Note;
use super::reports::NEWS_ARRIVES;
use super::{Action, Compared, Exchange, Facts, Health, Notice, Tally};

pub(super) const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, Hash)]
pub(super) struct OwnMark {
    /// The index at which this member was found to differ.
    pub(super) found_at: Option<Index>,
    /// When an operator has cleared the mark, and the applied index then, until the leader must
    /// have heard of that.
    cleared_at: Option<(Instant, Index)>,
    /// When to try again to save the mark.
    save_at: Option<Instant>,
    has_warned_of_snapshot: bool,
}

impl OwnMark {
    pub(super) const fn is_reported(&self) -> bool {
        self.found_at.is_some() || self.cleared_at.is_some()
    }

    pub(super) const fn needs_turns(&self) -> bool {
        self.is_reported() || self.save_at.is_some()
    }
}

impl Health {
    /// Marks this member, or clears its mark, its tie and its doubt. The next polls return one
    /// `SaveMark`.
    pub(crate) fn set_mark(&mut self, found_at: Option<Index>, facts: Facts<'_>) {
        let exchange = self.wake();
        if found_at.is_none() {
            exchange.end_tie();
            exchange.end_doubt();
        }
        exchange.set_mark(found_at, facts);
    }

    pub(crate) fn handle_unsaved_mark(&mut self, now: Instant) {
        self.wake().mark.save_at = Some(now + SAVE_AGAIN_AFTER);
    }

    /// A follower needs a snapshot that this member may not send.
    pub(crate) fn handle_withheld_snapshot(&mut self, to: NodeId, facts: Facts<'_>) {
        let exchange = self.wake();
        if facts.leads() && !mem::replace(&mut exchange.mark.has_warned_of_snapshot, true) {
            exchange
                .actions
                .push_back(Action::Log(Notice::SnapshotWithheld(to)));
        }
    }
}

impl Exchange {
    pub(super) fn mark_of(&self, id: NodeId, facts: Facts<'_>) -> Option<Index> {
        if id == facts.id() {
            self.mark.found_at
        } else {
            self.followers.mark(facts.seat(id))
        }
    }

    /// An older mark keeps its index.
    fn set_mark(&mut self, found_at: Option<Index>, facts: Facts<'_>) {
        let notice = match (self.mark.found_at, found_at) {
            (None, Some(index)) => Some(Notice::Marked(index)),
            (Some(_), None) => Some(Notice::MarkCleared),
            (None, None) | (Some(_), Some(_)) => None,
        };
        let found_at = found_at.map(|index| self.mark.found_at.unwrap_or(index));
        self.mark = OwnMark {
            found_at,
            cleared_at: found_at.is_none().then_some((facts.now, facts.applied)),
            ..OwnMark::default()
        };
        // Earlier comparisons used this member's state as the reference, so they are void.
        self.comparison.forget_all();
        self.reported.at = None;
        self.actions.extend(notice.map(Action::Log));
        // The member stops answering before anybody learns that the mark is saved.
        self.actions
            .extend([Action::Publish, Action::SaveMark(found_at)]);
    }

    pub(super) fn tend_mark(&mut self, facts: Facts<'_>) {
        let mark = &mut self.mark;
        (mark.cleared_at).take_if(|(at, _)| facts.leads() || facts.now.since(*at) >= NEWS_ARRIVES);
        if mark.save_at.take_if(|at| facts.now >= *at).is_some() {
            self.actions.push_back(Action::SaveMark(mark.found_at));
        }
    }

    pub(super) fn take_outvoted(&mut self, index: Index, facts: Facts<'_>) {
        // The leader may not know yet that the mark was cleared.
        let cleared = self.mark.cleared_at.map_or(Index::ZERO, |(_, index)| index);
        if facts.options.marks_diverged && self.mark.found_at.is_none() && index > cleared {
            self.set_mark(Some(index), facts);
        }
    }

    /// Marks the members whose digest at `index` differs from that of a quorum of unmarked ones.
    pub(super) fn judge(
        &mut self,
        index: Index,
        digests: &BTreeMap<NodeId, u64>,
        facts: Facts<'_>,
    ) {
        let is_marked = |id| self.mark_of(id, facts).is_some();
        let usual = match Tally::of(facts.raft.membership(), digests, is_marked) {
            Tally::Quorum(usual) => usual,
            Tally::Tie => return self.take_tie(Compared::Digests(index)),
            Tally::TooFew | Tally::Open => return,
        };
        self.announce_agreement(index, facts);
        for (&id, &digest) in digests {
            if digest == usual || self.mark_of(id, facts).is_some() {
                continue;
            }
            if id == facts.id() {
                self.set_mark(Some(index), facts);
            } else {
                self.followers.outvoted.insert(facts.seat(id), index);
                self.send(id, Note::Outvoted(index), facts);
            }
        }
    }
}
