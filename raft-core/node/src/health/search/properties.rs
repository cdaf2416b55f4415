//! What must hold, judged by the real condition of the members.

use quorate_clocks::NodeId;
use quorate_raft_core::Membership;

use super::member::{IDS, Member};
use super::world::World;
use super::{Reached, Trail};
use crate::Stall;

/// Longer than a stall takes to show, a report to expire, and a leader to retry a hand-over.
const QUIET_TICKS: u32 = 10;
const MAX_TICKS: u32 = 60;

impl World {
    /// A leader must know what was true at the last rest in its term, unless a note was lost.
    pub(super) fn check_hand_over(&self, from: NodeId, to: NodeId, trail: &mut Trail) {
        let leader = self.member(from);
        let at_rest = self.at_rest.filter(|(term, _)| *term == leader.raft.term());
        let Some((_, was_unfit)) = at_rest else {
            return;
        };
        let is_unfit = |id| self.member(id).truth.is_unfit(self.now);
        let is_known = |id: NodeId| {
            let at = id.0 as usize;
            self.now >= self.doubt_until[at] && was_unfit[at] == is_unfit(id)
        };
        if !is_known(to) {
            return;
        }
        let members = leader.raft.membership();
        let cause = match leader.truth.hang {
            _ if leader.truth.is_stopping => Reached::StopAvoidsUnfit,
            _ if !members.is_voter(from) => Reached::RemovalAvoidsUnfit,
            Some(Stall::Disk) => Reached::DiskStallAvoidsUnfit,
            Some(Stall::StateMachine) => Reached::ApplyStallAvoidsUnfit,
            None => Reached::MarkAvoidsUnfit,
        };
        let must_go = matches!(
            cause,
            Reached::StopAvoidsUnfit | Reached::RemovalAvoidsUnfit
        );
        // A leader cannot tell at once that a member is down.
        let is_bad = is_unfit(to) && !self.member(to).truth.is_down;
        assert!(
            must_go || !is_bad,
            "{from} could stay, but hands over to the unfit {to}, {trail}"
        );

        let other = IDS.into_iter().find(|id| *id != from && *id != to).unwrap();
        if !is_known(other) || !members.is_voter(other) {
            return;
        }
        if self.member(other).truth.is_sound() {
            assert!(!is_bad, "{from} prefers the unfit {to} to {other}, {trail}");
            let has_delay = self.member(to).has_delay();
            assert!(
                !has_delay,
                "{from} prefers the delayed {to} to {other}, {trail}"
            );
            if self.member(other).has_delay() {
                trail.reach(Reached::DelayedIsAvoided);
            }
        } else if is_unfit(other) && !is_unfit(to) {
            trail.reach(cause);
            if self.member(to).has_delay() {
                trail.reach(Reached::DelayedBeatsUnfit);
            }
        }
    }

    /// Lets time pass without further losses. Hangs and marks stay.
    pub(super) fn check_settled(mut self, trail: &mut Trail) {
        self.loss = None;
        let mut quiet = 0;
        let has_settled = (0..MAX_TICKS).any(|_| {
            let before = self.at_rest;
            self.tick(trail);
            let is_calm = self
                .leader()
                .is_some_and(|it| it.raft.transferring().is_none());
            let is_quiet = is_calm && self.at_rest == before || !self.has_quorum();
            quiet = if is_quiet { quiet + 1 } else { 0 };
            quiet == QUIET_TICKS
        });
        assert!(has_settled, "the leadership does not settle, {trail}");
        if self.has_quorum() && self.leader().unwrap().truth.is_unfit(self.now) {
            let has_choice = self.voters().any(|it| it.truth.is_sound());
            assert!(
                !has_choice,
                "the leadership stays with an unfit member, {trail}"
            );
            trail.reach(Reached::UnfitLeaderStays);
        }
        self.check_verdict(trail);
        self.check_doubts(trail);
    }

    fn check_verdict(&mut self, trail: &mut Trail) {
        let voters = self.voters().count();
        let counts = |it: &&Member| it.truth.can_write() && !it.truth.doubts.is_own;
        let writers = self.voters().filter(counts).count();
        let fit = self
            .voters()
            .filter(|it| !it.truth.is_unfit(self.now))
            .count();
        let spare = writers
            .saturating_sub(voters / 2 + 1)
            .min(fit.saturating_sub(1));
        let is_healthy = self.voters().all(|it| it.truth.is_sound());
        let reporter = self
            .leader()
            .or_else(|| self.running().next())
            .unwrap()
            .id();
        let now = self.now;
        let verdict = self.member_mut(reporter).status(now).verdict();
        let tolerance = verdict.failure_tolerance.unwrap_or(0);
        if is_healthy {
            let is_right = tolerance == spare && !verdict.needs_attention();
            assert!(is_right, "a healthy cluster gets {verdict:?}, {trail}");
        } else if fit < voters {
            let is_right = tolerance <= spare && verdict.needs_attention();
            assert!(
                is_right,
                "lost redundancy is missing from {verdict:?}, {trail}"
            );
            trail.reach(Reached::RedundancyIsLost);
        }
    }

    /// The membership in the most recent log.
    fn membership(&self) -> &Membership {
        let newest = self.running().max_by_key(|it| it.raft.last());
        newest.unwrap().raft.membership()
    }

    fn voters(&self) -> impl Iterator<Item = &Member> {
        (self.members.iter()).filter(|it| self.membership().is_voter(it.id()))
    }

    fn has_quorum(&self) -> bool {
        self.membership()
            .is_quorum(|id| self.member(id).truth.can_write())
    }
}
