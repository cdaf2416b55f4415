//! Cheap heartbeats between two uses of a group.
//!
//! If thousands of groups are each used now and then, they send several heartbeats for each
//! command. An awake member spreads the numbers for a heartbeat over many cache lines. So a member
//! [dozes](super::doze) early, as soon as it has no work. Its [`Raft`](crate::Raft) stays whole,
//! and waking only copies a few numbers back. The member is packed when its group has not been
//! used for an election timeout.

use super::awake::SleepRequest;
use super::doze::{DozingFollower, DozingLeader};
use super::followers::Absent;
use super::group::State;
use super::{MultiRaft, Place};
use crate::Role;

impl MultiRaft {
    /// Lets a member doze if it has no work. It must have sent all its messages.
    pub(super) fn doze_early(&mut self, place: Place) {
        let now = self.now;
        let config = &self.config.groups;
        let Some(slot) = self.groups.slot_mut(place) else {
            return;
        };
        let State::Awake(awake) = &slot.state else {
            return;
        };
        let raft = &awake.raft;
        if raft.commit != raft.log.last().index
            || awake.sleep_request != SleepRequest::None
            || !slot.early_dozes.has_room(now, config.heartbeat_interval)
            || raft.has_questions()
        {
            return;
        }
        // Dozing must lose nothing that an awake member knows: no round or mark may be in flight
        // that a dozing one cannot keep.
        if raft.role == Role::Leader {
            let round = raft.reads.round();
            if raft.reads.is_answered()
                && raft.peers.iter().all(|peer| peer.round == round)
                && DozingLeader::is_possible(raft, Absent::default(), now)
            {
                slot.early_dozes.count += 1;
                self.begin_dozing_as_leader(place, Absent::default());
            }
        } else if raft.marks.count_made() <= 2 && DozingFollower::is_possible(raft, now) {
            slot.early_dozes.count += 1;
            self.begin_dozing_as_follower(place);
        }
    }

    /// Whether a member dozes with a whole `Raft`, and can wake without a message to another node.
    pub(super) fn dozes_early(&self, place: Place) -> bool {
        match self.groups.state(place) {
            Some(State::DozingLeader(leader)) => {
                leader.stored.is_whole() && leader.support_since == 0
            }
            Some(State::DozingFollower(follower)) => follower.stored.is_whole(),
            _ => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use quorate_clocks::{Instant, NodeId};

    use super::*;
    use crate::multi::awake::MAX_EARLY_DOZES;
    use crate::multi::packed::tests::{follower, leader};
    use crate::multi::{GroupId, MultiConfig};
    use crate::{Membership, Raft};

    const GROUP: GroupId = GroupId(7);

    fn node_with(raft: Raft) -> MultiRaft {
        let mut config = MultiConfig::new(raft.config.clone());
        let now = raft.now;
        config.hibernate_after = None;
        let mut node = MultiRaft::new(config, 1, now).unwrap();
        node.insert(GROUP, raft, now).unwrap();
        node
    }

    fn dozes_after_a_loan(node: &mut MultiRaft, now: Instant) -> bool {
        node.lend_at(0, now, |raft| (raft, ())).unwrap();
        while node.poll_transmit().is_some() {}
        node.dozes_early(0)
    }

    #[test]
    fn a_member_dozes_between_uses_unless_they_are_frequent() {
        let members = Membership::of_voters([1, 2, 3].map(NodeId)).unwrap();
        for raft in [leader(&[2, 3], 1), follower(&[1], 0, &members, false)] {
            let now = raft.now;
            let interval = raft.config.heartbeat_interval;
            let mut node = node_with(raft);
            for _ in 0..MAX_EARLY_DOZES {
                assert!(dozes_after_a_loan(&mut node, now));
            }
            assert!(!dozes_after_a_loan(&mut node, now));
            assert!(dozes_after_a_loan(&mut node, now + interval));
            assert_eq!(node.counters().dozed, 0);
        }
    }

    #[test]
    fn a_leader_does_not_doze_before_all_have_answered() {
        let mut raft = leader(&[2, 3], 1);
        let now = raft.now;
        raft.peers[1].round -= 1;
        assert!(!dozes_after_a_loan(&mut node_with(raft), now));
    }
}
