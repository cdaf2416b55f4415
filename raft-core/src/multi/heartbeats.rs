//! The heartbeats of dozing groups.
//!
//! Nodes list their groups in the same order in every message. So each dozing group remembers the
//! group after it, and most groups of a message are found without a search.

use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::NodeId;

use super::awake::SleepRequest;
use super::doze::{DozingFollower, DozingLeader};
use super::followers::Absent;
use super::group::State;
use super::parcel::{GroupHeartbeat, GroupReply};
use super::{GroupId, MultiRaft, NOWHERE, Place};

/// Dozing leaders.
impl MultiRaft {
    /// Lets a leader doze if its group was not used for an election timeout.
    pub(super) fn doze_as_leader(&mut self, place: Place) {
        let now = self.now;
        let after = self.config.groups.election_timeout;
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        if awake.sleep_request != SleepRequest::None || now.since(awake.used_at) < after {
            return;
        }
        let raft = &awake.raft;
        let absent = Absent::new(&awake.raft, &self.peers);
        if DozingLeader::is_possible(raft, absent, now) {
            for peer in absent.absent(&raft.peers) {
                self.peers.await_return(peer.id, now);
            }
            self.begin_dozing_as_leader(place, absent);
        }
    }

    pub(super) fn begin_dozing_as_leader(&mut self, place: Place, absent: Absent) {
        self.cancel_timer(place);
        if let Some((awake, state)) = self.groups.take_awake(place) {
            *state = State::DozingLeader(DozingLeader::new(*awake, absent).into());
        }
    }

    /// Sends the heartbeats of a dozing leader. Returns `false` if the group is awake, perhaps
    /// because it was just woken: a reply is missing, or it is time to sleep.
    pub(super) fn beat_dozing(&mut self, place: Place) -> bool {
        let now = self.now;
        let config = &self.config;
        let Some(State::DozingLeader(leader)) = self.groups.state(place) else {
            return false;
        };
        let unused = now.since(leader.used_at);
        let may_sleep = config.hibernate_after.is_some_and(|after| unused >= after);
        if may_sleep || leader.misses_a_reply(&config.groups, now) {
            self.wake(place);
            return false;
        }
        if self.is_supported(place) {
            return true;
        }
        let Some(slot) = self.groups.slot_mut(place) else {
            return false;
        };
        let group = slot.group;
        let State::DozingLeader(leader) = &mut slot.state else {
            return false;
        };
        leader.beat(now, |to, tag, heartbeat| {
            let heartbeat = GroupHeartbeat {
                group,
                tag,
                heartbeat,
                asks_to_sleep: false,
            };
            if let Some(full) = self.peers.add_heartbeat(to, heartbeat, now) {
                self.outbox.push_back(full);
            }
        });
        true
    }

    /// Handles the replies of one message.
    pub(super) fn handle_replies(&mut self, from: NodeId, replies: &[GroupReply]) {
        let mut before = NOWHERE;
        let mut guess = NOWHERE;
        for beat in replies {
            let mut place = guess;
            let mut next = self.handle_reply_dozing(place, from, beat);
            if next.is_none() {
                let Some(found) = self.find_after(before, beat.group, from) else {
                    continue;
                };
                if found != place {
                    place = found;
                    next = self.handle_reply_dozing(place, from, beat);
                }
            }
            before = place;
            guess = next.unwrap_or(NOWHERE);
            if next.is_none() {
                self.wake(place);
                self.handle_reply(place, from, beat);
            }
        }
    }

    /// Handles a reply if its group is at `place` and need not wake. Returns the group that most
    /// likely comes next.
    #[inline]
    fn handle_reply_dozing(
        &mut self,
        place: Place,
        from: NodeId,
        beat: &GroupReply,
    ) -> Option<Place> {
        let slot = self.groups.slot_mut(place)?;
        if slot.group != beat.group {
            return None;
        }
        match &mut slot.state {
            State::DozingLeader(leader) => leader.handle_reply(from, beat.tag, &beat.reply),
            // A late reply, from before the support.
            State::SupportedLeader(leader) => (leader.term == beat.reply.term).then_some(NOWHERE),
            // The late or repeated reply of a follower that went to sleep, as this leader did.
            State::Asleep(_) if beat.sleeps => {
                let raft = self.unpack(place)?;
                let leads = raft.leader == Some(raft.config.id);
                (leads && raft.hard_state.term == beat.reply.term).then_some(NOWHERE)
            }
            _ => None,
        }
    }

    /// Finds a group, and remembers that it follows the one at `before`.
    fn find_after(&mut self, before: Place, group: GroupId, from: NodeId) -> Option<Place> {
        let place = self.find(group, from)?;
        if let Some(next) = self.groups.next(before, from) {
            *next = place;
        }
        Some(place)
    }
}

/// Dozing followers.
impl MultiRaft {
    /// Lets a follower doze if its group was not used for `after`.
    pub(super) fn doze_as_follower(&mut self, place: Place, after: Duration) {
        let now = self.now;
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        if awake.sleep_request != SleepRequest::None || now.since(awake.used_at) < after {
            return;
        }
        if DozingFollower::is_possible(&awake.raft, now) {
            self.begin_dozing_as_follower(place);
            self.pack_follower(place);
        }
    }

    pub(super) fn begin_dozing_as_follower(&mut self, place: Place) {
        self.cancel_timer(place);
        if let Some((awake, state)) = self.groups.take_awake(place) {
            *state = State::DozingFollower(DozingFollower::new(*awake).into());
            self.await_heartbeats(place);
        }
    }

    /// Packs a dozing follower.
    pub(super) fn pack_follower(&mut self, place: Place) {
        if let Some(State::DozingFollower(follower)) = self.groups.state_mut(place)
            && follower.stored.pack()
        {
            self.counters.dozed += 1;
            self.free_idle_memory();
        }
    }

    /// Adds a dozing follower to `followed`, because its leader sends it heartbeats.
    pub(super) fn await_heartbeats(&mut self, place: Place) {
        let timeout = self.config.groups.election_timeout;
        let Some(State::DozingFollower(follower)) = self.groups.state_mut(place) else {
            return;
        };
        follower.followed_at = self.followed.len() as Place;
        let due = follower.heard + timeout;
        self.followed_due = if self.followed.is_empty() {
            due
        } else {
            self.followed_due.min(due)
        };
        self.followed.push(place);
    }

    /// Removes a group from `followed`.
    pub(super) fn leave_followed(&mut self, followed_at: Place) {
        let at = followed_at as usize;
        if at >= self.followed.len() {
            return;
        }
        self.followed.swap_remove(at);
        if let Some(&moved) = self.followed.get(at)
            && let Some(State::DozingFollower(moved)) = self.groups.state_mut(moved)
        {
            moved.followed_at = followed_at;
        }
    }

    /// Handles the heartbeats of one message.
    pub(super) fn handle_heartbeats(&mut self, from: NodeId, heartbeats: &[GroupHeartbeat]) {
        let mut before = NOWHERE;
        let mut guess = NOWHERE;
        let mut replies = Vec::new();
        for beat in heartbeats {
            let mut place = guess;
            let mut answer = self.answer_dozing(place, from, beat);
            if answer.is_none() {
                let Some(found) = self.find_after(before, beat.group, from) else {
                    continue;
                };
                if found != place {
                    place = found;
                    answer = self.answer_dozing(place, from, beat);
                }
            }
            before = place;
            if let Some((reply, next)) = answer {
                guess = next;
                if replies.is_empty() {
                    replies.reserve_exact(heartbeats.len());
                }
                replies.push(reply);
            } else {
                guess = NOWHERE;
                self.wake(place);
                self.handle_heartbeat(place, from, beat);
            }
        }
        for reply in self.peers.add_replies(from, replies, self.now) {
            let full = self.peers.add_reply(from, reply, self.now);
            self.outbox.extend(full);
        }
    }

    /// Answers a heartbeat if its group is at `place` and need not wake. Also returns the group
    /// that most likely comes next.
    #[inline]
    fn answer_dozing(
        &mut self,
        place: Place,
        from: NodeId,
        beat: &GroupHeartbeat,
    ) -> Option<(GroupReply, Place)> {
        let slot = self.groups.slot_mut(place)?;
        let State::DozingFollower(follower) = &mut slot.state else {
            return None;
        };
        let may_sleep = beat.asks_to_sleep && self.config.hibernate_after.is_some();
        if slot.group != beat.group || follower.tag != beat.tag || may_sleep {
            return None;
        }
        let reply = follower.answer(from, &beat.heartbeat, &mut self.random, self.now)?;
        let reply = GroupReply {
            group: beat.group,
            tag: beat.tag,
            reply,
            sleeps: false,
        };
        let next = follower.next;
        if follower.stored.is_whole()
            && self.now.since(follower.used_at) >= self.config.groups.election_timeout
        {
            self.pack_follower(place);
        }
        Some((reply, next))
    }

    /// Wakes dozing followers that have not heard their leader for an election timeout.
    pub(super) fn miss_leaders(&mut self) {
        let now = self.now;
        let timeout = self.config.groups.election_timeout;
        for missed in self.peers.take_missed_leaders(timeout, now) {
            self.stop_supporting(missed);
        }
        if self.followed.is_empty() || now < self.followed_due {
            return;
        }
        let mut earliest = now;
        let mut at = 0;
        while let Some(&place) = self.followed.get(at) {
            let heard = match self.groups.state(place) {
                Some(State::DozingFollower(follower)) => follower.heard,
                _ => now,
            };
            if now.since(heard) >= timeout {
                // Removes it from `followed`: another group takes its position.
                self.wake(place);
            } else {
                earliest = earliest.min(heard);
                at += 1;
            }
        }
        self.followed_due = earliest + timeout;
    }
}
