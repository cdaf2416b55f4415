//! The common heartbeats of all groups, and how groups go to sleep and wake up.
//!
//! # How a group goes to sleep
//!
//! 1. When the group has been unused for a while and all members have committed all its entries,
//!    the leader asks its followers in a heartbeat to sleep.
//! 2. A follower that is up to date and has no work goes to sleep, and says so in its reply.
//! 3. When all followers have said so, the leader sleeps too. It waits for the replies for up to
//!    half an election timeout, so that groups also sleep if a round trip takes longer than a
//!    heartbeat interval.
//!
//! Members on nodes that have been silent for an election timeout need not agree, as long as the
//! others are a quorum. So a node that is down does not keep its groups awake.
//!
//! # How it wakes up
//!
//! Any command wakes a member, and so does any message for its group. The member then wakes the
//! others: a leader sends heartbeats until they answer, and a follower with a command sends its
//! leader a wake-up. If that is lost, the follower stands for election after a while, its request
//! wakes the leader, and the leader's next heartbeat ends the election.
//!
//! While groups sleep, the nodes show each other that they are alive, once in a heartbeat interval
//! for all groups. If a node is silent for an election timeout or has restarted, the groups that it
//! leads wake up and elect another leader. The leaders of its followers wake up too: when the node
//! falls silent, to check their quorum, and when it returns, to bring it up to date.
//!
//! # Why it is safe
//!
//! *Raft's guarantees do not depend on time, except leases.* To all others, a sleeping member is
//! one whose timers are late and whose messages are delayed. Raft allows both without bound.
//! Whatever a member must remember is kept exactly: term, vote, log, commit index, the number of
//! the last round, and how long its promise to a leader lasts. All of it is durable where it must
//! be before the member may sleep.
//!
//! *A sleeping leader has no lease.* A leader stays awake while it asks for promises, and signs of
//! life between nodes are no promises. Those of the followers run out on their own clocks, which
//! continue during the sleep.
//!
//! *Signs of life can only prevent an election.* A waking member treats the last one from its
//! leader's node as the last heartbeat, and refuses votes for an election timeout after that.
//! Refusing a vote is always safe. So a member that did not notice that the others fell asleep
//! cannot depose a live leader. If the leader no longer leads, the member's own election timer runs
//! from that last sign of life.
//!
//! *No lost wake-up is lost forever.* A leader that is awake sends heartbeats, and each of them
//! wakes a follower. A follower sleeps only while its leader's node shows that it is alive. Until
//! that node restarts, its member either sleeps as the leader, or is awake and sends heartbeats to
//! its followers, or follows another leader, which sends heartbeats to all members whose nodes are
//! alive. One case remains: a leader that was [removed](MultiRaft::remove) from its node wakes its
//! followers once. If that message is lost, they sleep until they are used.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

use quorate_clocks::{NodeId, TimingWheel};

use super::awake::{Awake, SleepRequest};
use super::followers::{Absent, is_absent, is_up_to_date};
use super::group::State;
use super::packed::{PackedRaft, Stored};
use super::parcel::{GroupHeartbeat, GroupReply};
use super::{MultiRaft, Place};
use crate::progress::Progress;
use crate::{Message, Raft, Role};

/// Queues with a larger capacity, and a wheel that had more timers, are freed when they become
/// empty.
const MAX_IDLE_CAPACITY: usize = 1_024;

/// The number of bits in [`SleepRequest::Sent`]. Larger groups never sleep.
const MAX_PEERS: usize = u64::BITS as usize;

/// Heartbeats.
impl MultiRaft {
    /// Whether this node must send heartbeats or show that it is alive.
    pub(super) fn needs_beats(&self) -> bool {
        !self.led.is_empty() || self.peers.need_beats() || self.peers.requests_support()
    }

    /// Sends the heartbeats of all groups that are led here.
    pub(super) fn beat(&mut self) {
        let interval = self.config.groups.heartbeat_interval;
        let next = self.beat_at + interval;
        self.beat_at = if next > self.now {
            next
        } else {
            self.now + interval
        };
        self.miss_support();
        let mut at = 0;
        while let Some(&place) = self.led.get(at) {
            if !self.beat_dozing(place) {
                self.beat_awake(place);
            }
            // If the group has left `led`, another one took its position.
            if self.led.get(at) == Some(&place) {
                at += 1;
            }
        }
        let timeout = self.config.groups.election_timeout;
        for silent in self.peers.take_silent(timeout, self.now) {
            self.counters.silences += 1;
            self.wake_groups_shared_with(silent, false);
        }
        self.peers.beat();
        let outbox = &mut self.outbox;
        self.peers
            .add_support_rounds(self.now, |full| outbox.push_back(full));
    }

    fn beat_awake(&mut self, place: Place) {
        let now = self.now;
        let interval = self.config.groups.heartbeat_interval;
        let hibernate_after = self.config.hibernate_after;
        let patience = self.config.groups.election_timeout / 2;
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        if let SleepRequest::Sent { at, .. } = awake.sleep_request {
            if now.since(at) + interval <= patience {
                // Another heartbeat would wake followers that have agreed.
                return;
            }
            // A follower did not agree. Wait before asking again, or the others would sleep and
            // wake at every beat.
            awake.used_at = now;
        }
        let raft = &mut awake.raft;
        // Groups send their heartbeats together. One that has just sent a round for a read waits
        // for the next beat.
        if raft.heartbeat_at <= now + interval / 2 {
            raft.heartbeat_at = raft.heartbeat_at.min(now);
        }
        let unused = now.since(awake.used_at);
        let is_unused = hibernate_after.is_some_and(|after| unused >= after);
        let agrees = |peer| is_up_to_date(raft, peer) || is_absent(raft, peer, &self.peers);
        let asks_to_sleep = is_unused
            && raft.is_settled()
            && raft.peers.len() <= MAX_PEERS
            && raft.peers.iter().all(agrees);
        if !is_unused {
            self.doze_as_leader(place);
            if self.beat_dozing(place) {
                return;
            }
        }
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        let raft = &mut awake.raft;
        self.busy_links.tell(raft, now);
        raft.handle_timeout(now);
        awake.sleep_request = if asks_to_sleep {
            SleepRequest::Sent {
                round: raft.reads.round() + 1,
                agreed: 0,
                at: now,
            }
        } else {
            SleepRequest::None
        };
        self.schedule(place);
    }

    /// Handles a heartbeat for an awake group.
    pub(super) fn handle_heartbeat(&mut self, place: Place, from: NodeId, beat: &GroupHeartbeat) {
        let heartbeat = beat.heartbeat;
        let tag = beat.tag;
        let may_sleep = self.config.hibernate_after.is_some();
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        let raft = &mut awake.raft;
        raft.handle_message(from, Message::Heartbeat(heartbeat).with_tag(tag), self.now);
        let follows = raft.role == Role::Follower
            && raft.leader == Some(from)
            && raft.hard_state.term == heartbeat.term;
        let is_up_to_date =
            raft.commit == heartbeat.commit && raft.log.last().index == heartbeat.commit;
        awake.sleep_request = if beat.asks_to_sleep && may_sleep && follows && is_up_to_date {
            let round = heartbeat.round;
            SleepRequest::Accepted { round }
        } else {
            SleepRequest::None
        };
        self.schedule(place);
    }

    /// Handles the reply to a heartbeat for an awake group.
    pub(super) fn handle_reply(&mut self, place: Place, from: NodeId, beat: &GroupReply) {
        let reply = beat.reply;
        let tag = beat.tag;
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        let raft = &mut awake.raft;
        raft.handle_message(from, Message::HeartbeatReply(reply).with_tag(tag), self.now);
        let at = raft.peers.iter().position(|peer| peer.id == from);
        let is_of_term = raft.hard_state.term == reply.term;
        let mut has_agreed = false;
        if let (Some(at), SleepRequest::Sent { round, agreed, .. }) = (at, &mut awake.sleep_request)
            && (beat.sleeps && tag == raft.tag_of(from) && is_of_term && *round == reply.round)
        {
            *agreed |= 1 << at;
            has_agreed = true;
        }
        self.schedule(place);
        if has_agreed {
            self.try_to_sleep(place);
        }
    }
}

/// Going to sleep.
impl MultiRaft {
    /// Puts a group to sleep if this follower has agreed to, or if all present followers of this
    /// leader have.
    pub(super) fn try_to_sleep(&mut self, place: Place) {
        let Some(awake) = self.groups.awake(place) else {
            return;
        };
        let raft = &awake.raft;
        let may_sleep = match awake.sleep_request {
            SleepRequest::None => false,
            SleepRequest::Accepted { .. } => true,
            SleepRequest::Sent { agreed, .. } => {
                let has_agreed = |at: usize| agreed & 1 << at != 0;
                let can_rest = |(at, peer): (usize, &Progress)| {
                    if has_agreed(at) {
                        is_up_to_date(raft, peer)
                    } else {
                        is_absent(raft, peer, &self.peers)
                    }
                };
                let is_asleep = |id: NodeId| {
                    let at = raft.peers.iter().position(|peer| peer.id == id);
                    id == raft.config.id || at.is_some_and(has_agreed)
                };
                raft.peers.iter().enumerate().all(can_rest)
                    && raft.membership().is_quorum(is_asleep)
            }
        };
        if may_sleep && raft.is_idle() {
            self.sleep(place);
        }
    }

    fn sleep(&mut self, place: Place) {
        self.cancel_timer(place);
        self.leave_led(place);
        let Some((mut awake, state)) = self.groups.take_awake(place) else {
            return;
        };
        let is_absent = |peer: &&Progress| is_absent(&awake.raft, peer, &self.peers);
        let absent: Vec<_> = awake.raft.peers.iter().filter(is_absent).collect();
        for peer in absent {
            self.peers.get(peer.id, self.now).is_silent = true;
        }
        for id in watched(&awake.raft) {
            self.peers.watch(id, self.now);
        }
        *state = State::Asleep(PackedRaft::new(&mut awake.raft));
        self.counters.asleep += 1;
        self.counters.slept += 1;
        self.free_idle_memory();
    }

    /// Frees large queues and the timing wheel if they are empty.
    pub(super) fn free_idle_memory(&mut self) {
        for queue in [
            &mut self.to_transmit,
            &mut self.to_write,
            &mut self.to_report,
        ] {
            if queue.is_empty() && queue.capacity() > MAX_IDLE_CAPACITY {
                *queue = VecDeque::new();
            }
        }
        if self.wheel.is_empty() && self.most_timers > MAX_IDLE_CAPACITY {
            self.wheel = TimingWheel::new();
            self.most_timers = 0;
        }
    }
}

/// Waking up.
impl MultiRaft {
    /// Wakes a group that sleeps or dozes.
    #[inline]
    pub(super) fn wake(&mut self, place: Place) {
        if self.groups.awake(place).is_none() {
            self.rebuild(place);
        }
    }

    fn rebuild(&mut self, place: Place) {
        self.count_support(place);
        let config = &self.template;
        let Some(slot) = self.groups.slot_mut(place) else {
            return;
        };
        match core::mem::replace(&mut slot.state, State::Empty) {
            state @ (State::Empty | State::Awake(_)) => {
                slot.state = state;
                return;
            }
            State::DozingLeader(leader) => {
                let absent = leader.absent;
                let has_requested = leader.support_since != 0;
                let used_at = leader.used_at;
                let led_at = leader.led_at;
                let mut awake = Awake::new(leader.unpack(config, self.now), used_at);
                awake.led_at = led_at;
                slot.state = State::Awake(awake);
                self.unwatch(place, absent);
                if has_requested {
                    self.end_support(place, absent);
                }
            }
            State::SupportedLeader(leader) => {
                let absent = leader.absent;
                let sleep_timer = leader.sleep_timer;
                let raft = leader.unpack(config, &self.peers, self.now);
                slot.state = State::Awake(Awake::new(Box::new(raft), leader.used_at));
                if let Some(timer) = sleep_timer {
                    self.wheel.cancel(timer);
                }
                self.unwatch(place, absent);
                self.end_support(place, absent);
            }
            State::DozingFollower(follower) => {
                let followed_at = follower.followed_at;
                let leader = follower.leader;
                let group = slot.group;
                let supports = follower.support_since != 0;
                let used_at = if follower.stored.is_whole() {
                    follower.used_at
                } else {
                    self.now
                };
                let raft = follower.unpack(config, self.now);
                slot.state = State::Awake(Awake::new(raft, used_at));
                if supports {
                    self.withdraw(leader, group);
                } else {
                    self.leave_followed(followed_at);
                }
            }
            State::Asleep(packed) => {
                let mut raft = packed.unpack(config);
                for id in watched(&raft) {
                    self.peers.unwatch(id, self.now);
                }
                let heard = raft.leader.and_then(|leader| self.peers.heard(leader));
                raft.wake(self.now, heard);
                slot.state = State::Awake(Awake::new(Box::new(raft), self.now));
                self.counters.asleep -= 1;
                self.counters.woken += 1;
            }
        }
        self.schedule(place);
    }

    /// Ends the watch on the absent followers of a leader that dozed.
    fn unwatch(&mut self, place: Place, absent: Absent) {
        if let Some(awake) = self.groups.awake(place) {
            for peer in absent.absent(&awake.raft.peers) {
                self.peers.unwatch(peer.id, self.now);
            }
        }
    }

    /// Rebuilds a member that sleeps or dozes, without waking it. Returns nothing if it is awake.
    pub(super) fn unpack(&mut self, place: Place) -> Option<Raft> {
        self.count_support(place);
        let config = &self.template;
        match self.groups.state(place)? {
            State::Asleep(packed) => Some(packed.unpack(config)),
            State::DozingLeader(leader) => Some(*leader.clone().unpack(config, self.now)),
            State::SupportedLeader(leader) => Some(leader.unpack(config, &self.peers, self.now)),
            State::DozingFollower(follower) => Some(*follower.clone().unpack(config, self.now)),
            State::Awake(_) | State::Empty => None,
        }
    }

    /// Replaces a member that sleeps or dozes after its log was compacted, without waking it.
    pub(super) fn replace_packed(&mut self, place: Place, mut raft: Raft) {
        let new = PackedRaft::new(&mut raft);
        match self.groups.state_mut(place) {
            Some(State::Asleep(packed)) => *packed = new,
            Some(State::DozingLeader(leader)) => leader.stored = Stored::Packed(new),
            Some(State::SupportedLeader(leader)) => leader.packed = new,
            Some(State::DozingFollower(follower)) => follower.stored = Stored::Packed(new),
            Some(State::Awake(_) | State::Empty) | None => {}
        }
    }

    /// Wakes the groups that this node leads and in which `id` is a follower: those that sleep, and
    /// those that doze while `id` is absent. Unless `led_only`, also wakes the sleeping groups that
    /// `id` leads.
    pub(super) fn wake_groups_shared_with(&mut self, id: NodeId, led_only: bool) {
        let me = self.config.groups.id;
        for place in self.groups.places() {
            let config = &self.template;
            let is_shared = match self.groups.state(place) {
                Some(State::Asleep(packed)) => match packed.leader() {
                    leader if leader == me => packed.unpack(config).others.contains(&id),
                    leader => leader == id && !led_only,
                },
                Some(State::DozingLeader(leader)) => leader.lacks(id),
                Some(State::SupportedLeader(leader)) => leader.lacks(id, config),
                _ => false,
            };
            if is_shared {
                self.wake(place);
            }
        }
    }
}

/// The nodes that must be alive while a group sleeps: those of the followers if it is led here,
/// otherwise that of the leader.
fn watched(raft: &Raft) -> impl Iterator<Item = NodeId> {
    let leads = raft.role == Role::Leader;
    let followers = raft.peers.iter().map(|peer| peer.id);
    let leader = raft.leader.filter(|_| !leads);
    followers.filter(move |_| leads).chain(leader)
}
