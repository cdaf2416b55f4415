//! The mark of a member whose state has diverged. It is a file, so it outlasts restarts and
//! elections.
//!
//! A leader that finds a quorum with equal digests sends a *verdict* to each member with another
//! one, and that member marks itself. A marked follower keeps telling its leader. A marked leader
//! hands over, and sends no snapshot, so that its state does not spread.
//!
//! Both messages are digests at indexes that no log reaches, so older versions ignore them.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{Index, Role, StateDigest};

use super::Driver;
use super::digests::{Seat, seat};
use crate::Replicated;
use crate::command::MarkReply;
use crate::snapshots::TransferJob;

/// From a follower: the index of its mark, or 0 after the mark was cleared.
pub(super) const HAS_MARK: Index = Index(u64::MAX);
/// From the leader: the index at which a quorum has outvoted the receiver.
pub(super) const VERDICT: Index = Index(u64::MAX - 1);

/// A follower repeats its news each second. In this time, at least one message should arrive.
const NEWS_ARRIVES: Duration = Duration::from_secs(5);
const SAVE_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// The election timeouts between two handovers. Writes wait during one that fails.
const HANDOVER_PATIENCE: u32 = 10;

#[derive(Default)]
pub(super) struct Marks {
    /// The index at which this member was found to differ.
    pub(super) own: Option<Index>,
    /// When an operator has cleared the mark.
    cleared_at: Option<Instant>,
    /// The marks that followers have told this leader.
    told: BTreeMap<Seat, Told>,
    /// The followers that this leader has found outvoted.
    outvoted: BTreeMap<Seat, Index>,
    /// The last entries that followers have applied. They tell that after their marks.
    applied: BTreeMap<NodeId, Index>,
    /// What a successor must have applied. One whose state machine hangs would hand back.
    goal: Option<Index>,
    hand_over_at: Instant,
    /// When to try again to save the mark.
    save_at: Option<Instant>,
    has_warned_of_snapshot: bool,
}

struct Told {
    mark: Index,
    at: Instant,
}

impl Marks {
    pub(super) fn with_own(mark: Index) -> Self {
        Self {
            own: Some(mark),
            ..Self::default()
        }
    }

    /// The other members that are marked, or will be.
    pub(super) fn of_others(&self) -> impl Iterator<Item = (Seat, Index)> {
        let told = self.told.iter().map(|(seat, told)| (*seat, told.mark));
        told.chain(self.outvoted.iter().map(|(seat, index)| (*seat, *index)))
    }

    pub(super) fn forget_others(&mut self) {
        self.told.clear();
        self.outvoted.clear();
        self.applied.clear();
        self.goal = None;
    }

    fn keeps_up(&self, follower: NodeId) -> bool {
        let goal = self.goal.unwrap_or(Index::ZERO);
        self.applied.get(&follower).is_some_and(|at| *at >= goal)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.own.is_none() && self.told.is_empty() && self.outvoted.is_empty()
    }

    /// Whether this member has something to tell or to do without any input.
    pub(super) const fn needs_turns(&self) -> bool {
        self.own.is_some() || self.cleared_at.is_some()
    }
}

impl<S: Replicated> Driver<'_, S> {
    fn marks(&mut self) -> &mut Marks {
        &mut self.member.digests().marks
    }

    pub(super) fn is_marked(&self, id: NodeId) -> bool {
        let Some(digests) = &self.member.digests else {
            return false;
        };
        if id == self.member.id {
            return digests.marks.own.is_some();
        }
        let wanted = seat(self.raft, id);
        digests.marks.of_others().any(|(seat, _)| seat == wanted)
    }

    /// Marks this member, or clears its mark. An older mark keeps its index.
    pub(super) fn set_mark(&mut self, found_at: Option<Index>, reply: Option<MarkReply>) {
        let id = self.member.id.0;
        let now = self.now;
        let marks = self.marks();
        match (marks.own, found_at) {
            (None, Some(index)) => tracing::error!(
                id,
                index = index.0,
                "the state of this member differs from that of the others. It hands over, and \
                 sends no snapshot or backup. Fix the cause, and replace the member"
            ),
            (Some(_), None) => tracing::warn!(id, "the mark of a divergence is cleared on request"),
            _ => {}
        }
        let mark = found_at.map(|index| marks.own.unwrap_or(index));
        marks.own = mark;
        marks.cleared_at = mark.is_none().then_some(now);
        marks.has_warned_of_snapshot = false;
        // The list is of those that differed from this member, which was wrong or is judged anew.
        self.member.digests().forget_differences();
        self.transfers().ask(TransferJob::Mark { mark, reply });
        if let Some(leader) = self.raft.leader().filter(|leader| leader.0 != id) {
            self.tell_version(leader);
        }
        self.publish();
    }

    /// Precedes each version that a follower tells its leader.
    pub(super) fn tell_mark(&mut self, to: NodeId) {
        let now = self.now;
        let marks = self.marks();
        marks
            .cleared_at
            .take_if(|at| now.since(*at) >= NEWS_ARRIVES);
        if marks.needs_turns() {
            let mark = marks.own.unwrap_or(Index::ZERO);
            self.send_about_mark(to, HAS_MARK, mark);
        }
    }

    pub(super) fn take_verdict(&mut self, index: Index) {
        // The leader may not know yet that the mark was cleared.
        let is_news = !self.marks().needs_turns();
        if self.common.options.marks_diverged && is_news && index > Index::ZERO {
            self.set_mark(Some(index), None);
        }
    }

    pub(super) fn take_mark_of(&mut self, follower: NodeId, mark: Index) {
        let seat = seat(self.raft, follower);
        let at = self.now;
        let digests = self.member.digests();
        digests.marks.outvoted.remove(&seat);
        if mark == Index::ZERO {
            digests.marks.told.remove(&seat);
            digests.forget_difference_of(seat);
        } else {
            digests.marks.told.insert(seat, Told { mark, at });
        }
    }

    /// Handles a follower that has told its version. A mark that it no longer tells was cleared,
    /// and a verdict that it has not confirmed was lost.
    pub(super) fn review_mark_of(&mut self, follower: NodeId, applied: Index) {
        let seat = seat(self.raft, follower);
        let now = self.now;
        let marks = self.marks();
        marks.applied.insert(follower, applied);
        if (marks.told.get(&seat)).is_some_and(|told| now.since(told.at) >= NEWS_ARRIVES) {
            marks.told.remove(&seat);
        }
        if let Some(&index) = marks.outvoted.get(&seat) {
            self.send_about_mark(follower, VERDICT, index);
        }
    }

    /// Marks the members whose digest at `index` differs from that of a quorum of unmarked ones.
    pub(super) fn judge(&mut self, index: Index, digests: &BTreeMap<NodeId, u64>) {
        let has_quorum = |digest: &u64| {
            let agrees = |id| digests.get(&id) == Some(digest) && !self.is_marked(id);
            self.raft.membership().is_quorum(agrees)
        };
        let Some(usual) = digests.values().copied().find(has_quorum) else {
            return;
        };
        for (&id, &digest) in digests {
            if digest == usual || self.is_marked(id) {
                continue;
            }
            if id == self.member.id {
                self.set_mark(Some(index), None);
            } else {
                let seat = seat(self.raft, id);
                self.marks().outvoted.insert(seat, index);
                self.send_about_mark(id, VERDICT, index);
            }
        }
    }

    fn send_about_mark(&mut self, to: NodeId, kind: Index, index: Index) {
        let digest = StateDigest {
            index: kind,
            version: self.common.options.state_version,
            digest: index.0,
        };
        self.send_digest(Some(to), digest);
    }

    pub(super) fn note_unsaved_mark(&mut self) {
        self.marks().save_at = Some(self.now + SAVE_AGAIN_AFTER);
    }

    #[cold]
    pub(super) fn tend_mark(&mut self) {
        let now = self.now;
        if self.marks().save_at.take_if(|at| now >= *at).is_some() {
            let mark = self.marks().own;
            (self.transfers()).ask(TransferJob::Mark { mark, reply: None });
        }
        if self.raft.role() == Role::Leader {
            self.hand_over_if_marked();
        }
    }

    /// A marked leader stays if no unmarked voter can take over.
    fn hand_over_if_marked(&mut self) {
        let now = self.now;
        if self.marks().own.is_none() {
            self.marks().cleared_at = None;
            self.marks().goal = None;
            return;
        }
        if now < self.marks().hand_over_at {
            return;
        }
        let config = self.raft.config();
        let soon = config.heartbeat_interval;
        let later = config.election_timeout * HANDOVER_PATIENCE;
        let last = self.raft.status().last.index;
        self.marks().goal.get_or_insert(last);
        let successor = self.unmarked_successor();
        let has_begun = successor.is_some_and(|to| self.raft.transfer_leadership(to, now).is_ok());
        self.marks().hand_over_at = now + if has_begun { later } else { soon };
        // An idle follower of a host tells its version, and its mark, only when it is asked.
        for &id in self.raft.membership().clone().members() {
            if id != self.member.id && !self.marks().keeps_up(id) {
                self.tell_version(id);
            }
        }
    }

    /// The voter that can lead soonest, but an unmarked one if possible.
    pub(super) fn successor(&self) -> Option<NodeId> {
        let soonest = self.raft.successor()?;
        if self.is_marked(soonest) {
            self.unmarked_successor().or(Some(soonest))
        } else {
            Some(soonest)
        }
    }

    fn unmarked_successor(&self) -> Option<NodeId> {
        let digests = self.member.digests.as_ref()?;
        let status = self.raft.status();
        let caught_up = (status.peers.iter()).filter(|it| it.active && it.matched >= status.commit);
        caught_up.map(|peer| peer.id).find(|&id| {
            status.membership.can_lead(id) && digests.marks.keeps_up(id) && !self.is_marked(id)
        })
    }

    /// Returns true, and tells the core, if this member must not send its state to a follower.
    pub(super) fn withholds_snapshot_from(&mut self, to: NodeId) -> bool {
        if !self.is_marked(self.member.id) {
            return false;
        }
        let has_warned = std::mem::replace(&mut self.marks().has_warned_of_snapshot, true);
        if !has_warned && self.raft.role() == Role::Leader {
            let id = self.member.id.0;
            tracing::warn!(
                id,
                "{to} needs a snapshot, but the state of this leader has diverged. Start a member \
                 with the right state. If none is left, run `quorate members clear-diverged {id}`"
            );
        }
        self.raft.provide_snapshot(to, None, self.now);
        true
    }
}
