//! The doubts after a late copy.
//!
//! - A wrong state that was warned stays in doubt until it is marked, also through restarts.
//! - Each doubt ends without a further write, if a quorum with the right state works.

use quorate_clocks::NodeId;
use quorate_raft_core::{Index, Message};

use super::member::{IDS, Member};
use super::world::{Loss, Step, World};
use super::{Reached, Trail, search};
use crate::health::Doubts;
use crate::health::note::Note;

impl World {
    /// `copy` has taken part while `absent` was away.
    pub(super) fn reveal_copy(&mut self, copy: NodeId, absent: NodeId, trail: &mut Trail) {
        self.has_copy = true;
        let present = Vec::from_iter(IDS.into_iter().filter(|id| *id != absent));
        let now = self.now;
        self.member_mut(copy).with_health(now, |health, facts| {
            health.handle_late_copy(&present, facts);
        });
        self.input(copy, trail, |_, _| {});
    }

    /// The world has settled.
    pub(super) fn check_doubts(&self, trail: &mut Trail) {
        let Some(leader) = self.leader().filter(|_| self.has_copy) else {
            return;
        };
        let members = leader.raft.membership();
        let works =
            |it: &Member| !it.truth.is_down && it.truth.hang.is_none() && members.contains(it.id());
        let is_right = |it: &Member| works(it) && !it.truth.is_marked && it.truth.state() == 0;
        let can_decide = works(leader) && members.is_quorum(|id| is_right(self.member(id)));
        let has_all = self.members.iter().all(works);
        for member in self.members.iter().filter(|it| works(it)) {
            let truth = &member.truth;
            let id = member.id();
            assert!(
                !has_all || truth.doubts.absent.is_empty(),
                "{id} has not warned a member, {trail}"
            );
            assert!(
                !has_all || !truth.is_forked || truth.doubts.is_own || truth.is_marked,
                "the wrong state of {id} counts, {trail}"
            );
            if truth.doubts.is_own && !truth.is_marked {
                assert!(!can_decide, "{id} stays in doubt, {trail}");
                trail.reach(Reached::DoubtStays);
            } else if truth.is_forked && truth.is_marked {
                trail.reach(Reached::ForkIsMarked);
            } else if has_all && truth.doubts == Doubts::default() {
                trail.reach(Reached::DoubtEnds);
            }
        }
    }
}

/// No comparison comes before the first step of the search.
const SILENCE: Step = Step::Lose(Loss::NotesOf(IDS[0]));

#[test]
fn with_a_right_state_in_doubt() {
    let first = [SILENCE, Step::LateCopy(IDS[1], IDS[2])];
    search(None, &first, &[Reached::DoubtEnds, Reached::DoubtStays]);
}

#[test]
fn with_a_wrong_follower_in_doubt() {
    let first = [SILENCE, Step::Fork(IDS[2]), Step::LateCopy(IDS[1], IDS[2])];
    search(None, &first, &[Reached::ForkIsMarked, Reached::DoubtStays]);
}

#[test]
fn with_a_wrong_leader_that_has_missed_its_warning() {
    let first = [SILENCE, Step::Fork(IDS[0]), Step::LateCopy(IDS[1], IDS[0])];
    search(None, &first, &[Reached::ForkIsMarked]);
}

#[test]
fn an_agreement_before_the_end_of_the_log_ends_no_doubt() {
    let trail = &mut Trail::default();
    let mut world = World::new(None, trail);
    world.write(trail);
    world.take(SILENCE, trail);
    world.take(Step::LateCopy(IDS[1], IDS[2]), trail);
    world.take(Step::Restart(IDS[2]), trail);
    let now = world.now;
    let member = world.member_mut(IDS[2]);
    let Index(last) = member.raft.last().index;
    for (index, stays) in [(last - 1, true), (last, false)] {
        let note = Note::Verified(Index(index)).encode(0);
        member.receive(IDS[0], Message::Digest(note), now);
        assert_eq!(member.health.is_in_doubt(), stays);
    }
}
