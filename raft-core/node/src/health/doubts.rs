//! After an [older copy](super::copy) has returned, a state is *in doubt* until a quorum has the
//! same one.
//!
//! A copy that has taken part can have given one term a second leader. The two leaders then wrote
//! different entries at the same index and term, which Raft cannot tell apart. A member that was
//! away meanwhile keeps the entries of the first leader, and seems to have caught up.
//!
//! 1. The copy saves which members it did not reach when it was recognised. It warns each of them,
//!    until that one has saved the warning.
//! 2. A member in doubt reports [`Condition::Unverified`] to each leader.
//! 3. The leader asks all members for their digests at its last entry, and tells each member in
//!    doubt that agrees with a quorum. If the digests cover only responses, the layer above the
//!    node compares the whole states instead.
//!
//! The copy doubts its own state too, because it may have taken part before its last start. It does
//! so only if a comparison can end the doubt: it has the entries of the members that it has met.

use std::collections::{BTreeMap, BTreeSet};
use std::mem;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::Index;

use super::copy::CopyWatch;
use super::marks::SAVE_AGAIN_AFTER;
use super::note::Note;
use super::{Action, Condition, Exchange, Facts, Health, Notice, Seat, Tally};

/// The pause before a warning or a request for digests is repeated.
const REPEAT_AFTER: Duration = Duration::from_secs(1);

/// What a member saves.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Doubts {
    /// Whether the state of this member is in doubt.
    pub(crate) is_own: bool,
    /// The members that this former copy has yet to warn.
    pub(crate) absent: BTreeSet<Seat>,
}

/// Exists only while there is a doubt.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Inquiry {
    doubts: Doubts,
    /// The end of the log when the doubt began. The wrong entries can be anywhere up to it.
    horizon: Index,
    /// The copies that get their answer when the doubt is durable.
    warned_by: BTreeSet<NodeId>,
    running_saves: u32,
    /// When to try again to save the doubts.
    save_at: Option<Instant>,
    warn_at: Instant,
    ask_at: Instant,
}

impl Inquiry {
    fn is_saved(&self) -> bool {
        self.running_saves == 0 && self.save_at.is_none()
    }
}

impl Health {
    /// `is_comparable` says whether the members can compare their whole states.
    pub(crate) fn with_doubts(
        mut self,
        doubts: Doubts,
        is_comparable: bool,
        facts: Facts<'_>,
    ) -> Self {
        self.is_comparable = is_comparable;
        if doubts != Doubts::default() {
            let inquiry = self.wake().inquiry();
            inquiry.doubts = doubts;
            inquiry.horizon = facts.raft.last().index;
        }
        self
    }

    /// Whether this member has taken part, and nobody has recognised it as a copy.
    pub(crate) fn would_be_late_copy(&self) -> bool {
        self.copy == CopyWatch::TakesPart
    }

    /// This member has turned out to be a copy, after it has taken part with the members `present`.
    pub(crate) fn handle_late_copy(&mut self, present: &[NodeId], facts: Facts<'_>) {
        let members = facts.raft.membership().members().iter();
        let absent = members.filter(|id| **id != facts.id() && !present.contains(id));
        let exchange = self.wake();
        (exchange.inquiry().doubts.absent).extend(absent.map(|id| facts.seat(*id)));
        exchange.save_doubts();
    }

    /// Answers one `SaveDoubts`.
    pub(crate) fn handle_saved_doubts(&mut self, has_failed: bool, now: Instant) {
        let inquiry = self.wake().inquiry();
        inquiry.running_saves -= 1;
        inquiry.save_at = has_failed.then_some(now + SAVE_AGAIN_AFTER);
    }

    /// A member that has greeted may be one of the absent ones.
    pub(super) fn hasten_warnings(&mut self) {
        if (self.exchange.as_ref()).is_some_and(|it| it.inquiry.is_some()) {
            self.wake().inquiry().warn_at = Instant::ORIGIN;
        }
    }

    pub(super) fn is_in_doubt(&self) -> bool {
        self.exchange.as_deref().is_some_and(Exchange::is_in_doubt)
    }
}

impl Exchange {
    fn inquiry(&mut self) -> &mut Inquiry {
        self.inquiry.get_or_insert_default()
    }

    fn is_in_doubt(&self) -> bool {
        self.inquiry.as_ref().is_some_and(|it| it.doubts.is_own)
    }

    fn save_doubts(&mut self) {
        let inquiry = self.inquiry();
        inquiry.running_saves += 1;
        let doubts = Box::new(inquiry.doubts.clone());
        self.actions.push_back(Action::SaveDoubts(doubts));
    }

    /// A witness has no state.
    pub(super) fn begin_doubt(&mut self, facts: Facts<'_>) {
        if facts.raft.is_witness() {
            return;
        }
        let inquiry = self.inquiry();
        inquiry.horizon = facts.raft.last().index;
        if !mem::replace(&mut inquiry.doubts.is_own, true) {
            self.actions
                .extend([Action::Log(Notice::Doubt), Action::Publish]);
            self.save_doubts();
        }
    }

    pub(super) fn end_doubt(&mut self) {
        if self.is_in_doubt() {
            self.inquiry().doubts.is_own = false;
            self.actions
                .extend([Action::Log(Notice::DoubtEnded), Action::Publish]);
            self.save_doubts();
        }
    }

    pub(super) fn take_warning(&mut self, from: NodeId, facts: Facts<'_>) {
        self.begin_doubt(facts);
        self.inquiry().warned_by.insert(from);
    }

    pub(super) fn take_answer_to_warning(&mut self, from: NodeId, facts: Facts<'_>) {
        let inquiry = self.inquiry.as_mut();
        if inquiry.is_some_and(|it| it.doubts.absent.remove(&facts.seat(from))) {
            self.save_doubts();
        }
    }

    /// After the entry at `index`, a quorum had the state of this member.
    pub(super) fn take_verification(&mut self, index: Index, facts: Facts<'_>) {
        // A member that replays its log also sends digests from before the wrong entries.
        let last = facts.raft.last().index;
        if (self.inquiry.as_ref()).is_some_and(|it| index >= it.horizon.min(last)) {
            self.end_doubt();
        }
    }

    pub(super) fn tend_doubts(&mut self, facts: Facts<'_>) {
        let is_awaited = self.awaits_digests(facts);
        if is_awaited {
            self.ask_for_digests(facts);
        }
        let Some(inquiry) = &mut self.inquiry else {
            return;
        };
        // A member with a new disk has none of the wrong entries.
        let absent = &mut inquiry.doubts.absent;
        let before = absent.len();
        absent.retain(|seat| facts.is_current(*seat));
        if absent.len() < before || inquiry.save_at.take_if(|at| facts.now >= *at).is_some() {
            self.save_doubts();
        }
        self.warn_absent(facts);
        let inquiry = self.inquiry();
        if inquiry.is_saved() {
            let is_over = inquiry.doubts == Doubts::default() && !is_awaited;
            for copy in mem::take(&mut inquiry.warned_by) {
                self.send(copy, Note::Warned, facts);
            }
            self.inquiry.take_if(|_| is_over);
        }
    }

    fn warn_absent(&mut self, facts: Facts<'_>) {
        let inquiry = self.inquiry();
        if facts.now >= inquiry.warn_at {
            inquiry.warn_at = facts.now + REPEAT_AFTER;
            for (id, _) in inquiry.doubts.absent.clone() {
                self.send(id, Note::Warning, facts);
            }
        }
    }

    /// Whether this leader knows of a doubt that digests can end.
    fn is_doubted(&self, id: NodeId, facts: Facts<'_>) -> bool {
        let is_in_doubt = if id == facts.id() {
            self.is_in_doubt()
        } else {
            let reported = self.followers.fitness(facts.seat(id));
            reported.conditions.contains(Condition::Unverified)
        };
        is_in_doubt && !facts.options.compares_responses && self.mark_of(id, facts).is_none()
    }

    pub(super) fn awaits_digests(&self, facts: Facts<'_>) -> bool {
        let mut members = facts.raft.membership().members().iter();
        facts.leads() && members.any(|id| self.is_doubted(*id, facts))
    }

    /// No member has passed the last entry of its leader, so a quiet cluster needs no new one.
    fn ask_for_digests(&mut self, facts: Facts<'_>) {
        let inquiry = self.inquiry();
        if facts.now < inquiry.ask_at {
            return;
        }
        inquiry.ask_at = facts.now + REPEAT_AFTER;
        let index = facts.raft.last().index;
        for &id in facts.raft.membership().members() {
            if id == facts.id() {
                self.actions.push_back(Action::TakeDigest(index));
            } else {
                self.send(id, Note::DigestWanted(index), facts);
            }
        }
    }

    /// Ends the doubts of the members whose digest at `index` is that of a quorum.
    pub(super) fn verify_doubted(
        &mut self,
        index: Index,
        digests: &BTreeMap<NodeId, u64>,
        facts: Facts<'_>,
    ) {
        let is_marked = |id| self.mark_of(id, facts).is_some();
        let tally = Tally::of(facts.raft.membership(), digests, is_marked);
        for (&id, &digest) in digests {
            if tally != Tally::Quorum(digest) || !self.is_doubted(id, facts) {
                continue;
            }
            if id == facts.id() {
                self.take_verification(index, facts);
            } else {
                self.send(id, Note::Verified(index), facts);
            }
        }
    }
}
