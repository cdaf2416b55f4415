//! Starts and ends the [support](super::support) of single groups, on both sides. `support.rs` has
//! the protocol between two nodes.

use core::time::Duration;

use quorate_clocks::NodeId;

use super::doze::{SupportedLeader, patience};
use super::followers::Absent;
use super::group::State;
use super::packed::PackedRaft;
use super::parcel::{SupportReply, SupportRound};
use super::{GroupId, MultiRaft, NOWHERE, Place};
use crate::Term;
use crate::tagged::Tag;

/// The leaders' side.
impl MultiRaft {
    /// Whether a dozing leader needs no heartbeats of its own from now on. Requests support if that
    /// was not done.
    pub(super) fn is_supported(&mut self, place: Place) -> bool {
        let now = self.now;
        let config = &self.config;
        let Some(slot) = self.groups.slot_mut(place) else {
            return false;
        };
        let State::DozingLeader(leader) = &mut slot.state else {
            return false;
        };
        let since = leader.support_since;
        if since == 0 {
            let timeout = config.groups.election_timeout;
            let unused = now.since(leader.used_at);
            if unused < timeout {
                return false;
            }
            self.counters.dozed += u64::from(leader.stored.is_whole());
            // Support is not worth it for a group that will soon sleep.
            let stays = config
                .hibernate_after
                .is_none_or(|after| after.saturating_sub(unused) > timeout);
            if stays && leader.followers().all(|id| self.peers.can_request(id)) {
                leader.support_since = self.peers.next_round();
                for (id, tag) in leader.tags() {
                    self.peers
                        .request_support(id, slot.group, leader.term, tag, now);
                }
            } else {
                // With support, the member is packed when the support is granted.
                leader.stored.pack();
            }
            return false;
        }
        if !leader
            .followers()
            .all(|id| self.peers.has_answered(id, since))
        {
            return false;
        }
        let absent = leader.absent;
        let used_at = leader.used_at;
        let sleep_timer = config
            .hibernate_after
            .map(|after| self.wheel.insert(used_at + after, place));
        self.most_timers = self.most_timers.max(self.wheel.len());
        self.leave_led(place);
        self.counters.supported += 1;
        if let Some(state) = self.groups.state_mut(place)
            && let State::DozingLeader(leader) = core::mem::replace(state, State::Empty)
        {
            let mut raft = leader.unpack(&self.template, now);
            let leader = SupportedLeader {
                term: raft.hard_state.term,
                packed: PackedRaft::new(&mut raft),
                absent,
                used_at,
                sleep_timer,
            };
            *state = State::SupportedLeader(leader.into());
        }
        true
    }

    /// Ends the support of a group that woke up.
    pub(super) fn end_support(&mut self, place: Place, absent: Absent) {
        let group = self.groups.slot(place).map(|slot| slot.group);
        if let (Some(group), Some(awake)) = (group, self.groups.awake(place)) {
            for peer in absent.present(&awake.raft.peers) {
                self.peers.end_support(peer.id, group, self.now);
            }
        }
    }

    /// Wakes a supported leader whose sleep timer fired, so that its next heartbeats ask the
    /// followers to sleep. Returns `false` for any other group.
    pub(super) fn wake_to_sleep(&mut self, place: Place) -> bool {
        let Some(State::SupportedLeader(leader)) = self.groups.state_mut(place) else {
            return false;
        };
        leader.sleep_timer = None;
        self.wake(place);
        true
    }

    pub(super) fn handle_support_reply(&mut self, from: NodeId, reply: &SupportReply) {
        let was_sent = reply.round < self.peers.next_round();
        if !was_sent || !self.peers.get(from, self.now).requested.is_new(reply) {
            return;
        }
        if reply.round == 0 {
            self.lose_support(from);
            return;
        }
        // First wake the withdrawn groups: the reply does not speak for them.
        for &group in &reply.withdrawn {
            let Some(place) = self.groups.place(group) else {
                continue;
            };
            let is_requested = match self.groups.state(place) {
                Some(State::DozingLeader(leader)) => {
                    leader.support_since != 0 && leader.support_since <= reply.round
                }
                Some(State::SupportedLeader(_)) => true,
                _ => false,
            };
            if is_requested {
                self.wake(place);
                if let Some(awake) = self.groups.awake(place) {
                    // The follower is busy, and would refuse again at once.
                    awake.note_use(self.now);
                }
            }
        }
        self.peers
            .get(from, self.now)
            .requested
            .handle_reply(reply.round);
    }

    /// Ends the support of nodes that do not answer.
    pub(super) fn miss_support(&mut self) {
        let patience = patience(&self.config.groups);
        for id in self.peers.unsupportive(patience, self.now) {
            self.lose_support(id);
        }
    }

    /// Ends all support of a node. The groups send their own heartbeats again.
    pub(super) fn lose_support(&mut self, of: NodeId) {
        let node = self.peers.find(of);
        if node.is_some_and(|node| node.requested.has_groups()) {
            for place in self.groups.places() {
                let is_affected = match self.groups.state(place) {
                    Some(State::DozingLeader(leader)) => {
                        leader.support_since != 0 && leader.followers().any(|id| id == of)
                    }
                    Some(State::SupportedLeader(leader)) => {
                        let raft = leader.unpack(&self.template, &self.peers, self.now);
                        raft.others.contains(&of)
                    }
                    _ => false,
                };
                if is_affected {
                    self.wake(place);
                }
            }
        }
        self.peers.restart_support(of, self.now);
    }
}

/// The followers' side.
impl MultiRaft {
    pub(super) fn handle_support_round(&mut self, from: NodeId, round: &SupportRound) {
        let granted = &self.peers.get(from, self.now).granted;
        if granted.is_old(round) {
            return;
        }
        if !granted.can_continue(round) {
            self.stop_supporting(from);
            self.peers.get(from, self.now).granted.restart(round.epoch);
        }
        let granted = &mut self.peers.get(from, self.now).granted;
        let reply = if granted.can_continue(round) {
            self.answer_support_round(from, round)
        } else {
            granted.refuse(round)
        };
        let full = self.peers.set_support_reply(from, reply, self.now);
        self.outbox.extend(full);
    }

    fn answer_support_round(&mut self, from: NodeId, round: &SupportRound) -> SupportReply {
        for change in &round.changes {
            if self.peers.get(from, self.now).granted.has_made(change) {
                continue;
            }
            match change.term {
                Term::ZERO => self.end_supporting(from, change.group),
                term => self.begin_supporting(from, change.group, term, change.tag, round.round),
            }
        }
        let max_beats = self.config.max_beats;
        let granted = &mut self.peers.get(from, self.now).granted;
        let reply = granted.answer(round, self.now);
        if reply.len() < max_beats {
            return reply;
        }
        self.stop_supporting(from);
        self.peers.get(from, self.now).granted.refuse(round)
    }

    /// A node requests support for a group that it leads.
    fn begin_supporting(
        &mut self,
        leader: NodeId,
        group: GroupId,
        term: Term,
        tag: Tag,
        round: u64,
    ) {
        let place = self.groups.place(group);
        if let Some(place) = place {
            self.doze_as_follower(place, Duration::ZERO);
            self.pack_follower(place);
        }
        let state = place.and_then(|place| self.groups.state_mut(place));
        let timeout = self.config.groups.election_timeout;
        match state {
            Some(State::DozingFollower(follower))
                if (follower.leader, follower.term, follower.tag) == (leader, term, tag) =>
            {
                if core::mem::replace(&mut follower.support_since, round) == 0 {
                    let followed_at = core::mem::replace(&mut follower.followed_at, NOWHERE);
                    self.leave_followed(followed_at);
                    self.peers.add_supported(leader, timeout, self.now);
                }
            }
            _ => self.peers.get(leader, self.now).granted.withdraw(group),
        }
    }

    /// A node ends the support of a group.
    fn end_supporting(&mut self, leader: NodeId, group: GroupId) {
        self.peers.get(leader, self.now).granted.forget(group);
        if let Some(place) = self.groups.place(group) {
            self.release(place, leader);
        }
    }

    /// Ends the support of all groups that a node leads.
    pub(super) fn stop_supporting(&mut self, leader: NodeId) {
        let node = self.peers.find(leader);
        if node.is_some_and(|node| node.granted.has_groups()) {
            for place in self.groups.places() {
                self.release(place, leader);
            }
        }
        let granted = &mut self.peers.get(leader, self.now).granted;
        let epoch = granted.epoch();
        granted.restart(epoch);
    }

    /// If a dozing follower supports this leader, it waits for heartbeats of its own again.
    fn release(&mut self, place: Place, leader: NodeId) {
        self.count_support(place);
        if let Some(State::DozingFollower(follower)) = self.groups.state_mut(place)
            && follower.support_since != 0
            && follower.leader == leader
        {
            follower.support_since = 0;
            self.peers.remove_supported(leader, self.now);
            self.await_heartbeats(place);
        }
    }

    /// A follower woke up and no longer supports its leader, which must be told.
    pub(super) fn withdraw(&mut self, leader: NodeId, group: GroupId) {
        self.peers.remove_supported(leader, self.now);
        self.peers.get(leader, self.now).granted.withdraw(group);
    }

    /// Counts the support rounds as heartbeats of a dozing follower. Call this before its support
    /// ends or it is rebuilt.
    pub(super) fn count_support(&mut self, place: Place) {
        if let Some(State::DozingFollower(follower)) = self.groups.state_mut(place)
            && let Some(node) = self.peers.find(follower.leader)
        {
            follower.count_support(&node.granted);
        }
    }
}
