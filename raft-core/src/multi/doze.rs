//! Members that only exchange heartbeats, stored in as few bytes as possible.
//!
//! A [`Raft`] takes more than a kilobyte, but a member of an idle group only needs a few numbers to
//! exchange heartbeats. So the member *dozes*: these numbers are kept ready, and the rest is
//! [`Stored`]. Other nodes see no difference. A dozing member sends the same heartbeats, replies
//! and marks, and keeps its promise not to vote. It is rebuilt before it handles anything else. A
//! leader that asks for promises stays awake.

use alloc::boxed::Box;
use core::time::Duration;

use quorate_clocks::{Instant, NodeId, SplitMix64, TimerId};

use super::awake::Awake;
use super::followers::{Absent, is_up_to_date};
use super::packed::{PackedRaft, Stored};
use super::peers::Peers;
use super::support::GrantedSupport;
use super::{NOWHERE, Place};
use crate::marks::{self, HeldMark, MadeMark, NO_MARK, ProvedMark};
use crate::progress::Progress;
use crate::tagged::Tag;
use crate::{Config, Heartbeat, HeartbeatReply, Index, Raft, Role, Term};

/// How long a dozing member waits for another member before it wakes: half an election timeout, so
/// well before a node counts as lost.
pub(super) fn patience(config: &Config) -> Duration {
    config.election_timeout / 2
}

/// A dozing leader that sends its own heartbeats.
///
/// It awaits the replies to one round at a time, until all present followers have answered that
/// round or a later one. So it confirms the same rounds as an awake leader if
/// replies take less than a heartbeat interval, and otherwise at earlier ones. It needs no reply
/// from followers on absent nodes, as long as the others are a quorum.
#[derive(Clone, Debug)]
pub(super) struct DozingLeader {
    pub(super) stored: Stored,
    pub(super) term: Term,
    /// The last entry, which all present followers have.
    last: Index,
    pub(super) absent: Absent,
    round: u64,
    /// The round whose replies are awaited, and when it was sent.
    awaited: u64,
    sent_at: Instant,
    /// When the newest round that all present followers have answered was sent.
    confirmed_at: Instant,
    pub(super) used_at: Instant,
    /// Its position in `MultiRaft::led`.
    pub(super) led_at: Place,
    /// The number of followers that have not answered the awaited round.
    missing: u32,
    /// The first [support round](super::support) that requested support for this group, or `0`.
    pub(super) support_since: u64,
    followers: Box<[Follower]>,
}

#[derive(Clone, Debug)]
struct Follower {
    id: NodeId,
    tag: Tag,
    /// Three marks of the follower: the newest one, the newest one when the awaited round was sent,
    /// and the newest proved one.
    mark: u64,
    held: u64,
    proved: u64,
    /// The group after this one in the last message of the follower's node. Most likely it follows
    /// in the next message too.
    next: Place,
    /// Whether it has answered the awaited round or a later one.
    has_answered: bool,
}

impl DozingLeader {
    /// Returns false if the member has more to do than to send heartbeats, or if a present follower
    /// does not answer them.
    pub(super) fn is_possible(raft: &Raft, absent: Absent, now: Instant) -> bool {
        let answers = |peer: &Progress| {
            is_up_to_date(raft, peer) && now.since(peer.answered) < patience(&raft.config)
        };
        raft.role == Role::Leader
            && absent.present(&raft.peers).all(answers)
            && raft.round_confirmed_at().is_some()
            && raft.is_settled()
            && absent.leaves_a_quorum(raft)
    }

    /// Dozing must be [possible](Self::is_possible).
    pub(super) fn new(awake: Awake, absent: Absent) -> Self {
        let Awake {
            raft,
            used_at,
            led_at,
            ..
        } = awake;
        debug_assert!(raft.role == Role::Leader && raft.is_settled());
        let round = raft.reads.round();
        let confirmed_at = raft.round_confirmed_at().unwrap_or(Instant::ORIGIN);
        let missing = absent
            .present(&raft.peers)
            .filter(|peer| peer.round < round);
        let followers = raft.peers.iter().map(|peer| Follower {
            id: peer.id,
            tag: raft.tag_of(peer.id),
            mark: peer.marks.newest().unwrap_or(NO_MARK),
            held: peer.marks.newest().unwrap_or(NO_MARK),
            proved: peer.marks.proved().mark,
            next: NOWHERE,
            has_answered: peer.round >= round,
        });
        Self {
            term: raft.hard_state.term,
            last: raft.commit,
            absent,
            round,
            awaited: round,
            sent_at: raft.reads.newest_sent_at().unwrap_or(confirmed_at),
            led_at,
            missing: missing.count() as u32,
            support_since: 0,
            confirmed_at,
            used_at,
            followers: followers.collect(),
            stored: Stored::Whole(raft),
        }
    }

    /// Whether a follower has not answered for so long that the leader must wake.
    pub(super) fn misses_a_reply(&self, config: &Config, now: Instant) -> bool {
        !self.is_answered() && now.since(self.sent_at) >= patience(config)
    }

    /// The present followers.
    pub(super) fn followers(&self) -> impl Iterator<Item = NodeId> {
        self.tags().map(|(id, _)| id)
    }

    /// The present followers, with the tags of their messages.
    pub(super) fn tags(&self) -> impl Iterator<Item = (NodeId, Tag)> {
        let followers = self.absent.present(&self.followers);
        followers.map(|follower| (follower.id, follower.tag))
    }

    /// Whether a node has an absent follower.
    pub(super) fn lacks(&self, id: NodeId) -> bool {
        let mut absent = self.absent.absent(&self.followers);
        absent.any(|follower| follower.id == id)
    }

    const fn is_answered(&self) -> bool {
        self.missing == 0
    }

    /// Begins a round of heartbeats.
    #[inline]
    pub(super) fn beat(&mut self, now: Instant, mut send: impl FnMut(NodeId, Tag, Heartbeat)) {
        self.round += 1;
        let is_awaited = self.is_answered();
        if is_awaited {
            self.awaited = self.round;
            self.sent_at = now;
            self.missing = self.followers.len() as u32 - self.absent.count();
        }
        for (at, follower) in self.followers.iter_mut().enumerate() {
            if self.absent.has(at) {
                continue;
            }
            if is_awaited {
                follower.held = follower.mark;
                follower.has_answered = false;
            }
            let mark_commit = match follower.proved {
                NO_MARK => Index::ZERO,
                _ => self.last,
            };
            let heartbeat = Heartbeat {
                term: self.term,
                commit: self.last,
                round: self.round,
                mark: follower.proved,
                mark_commit,
            };
            send(follower.id, follower.tag, heartbeat);
        }
        if self.is_answered() {
            // There are no followers to wait for.
            self.confirmed_at = now;
        }
    }

    /// Handles the reply to a heartbeat. Returns the group that most likely comes next in the
    /// message, or nothing if an awake member must handle the reply.
    pub(super) fn handle_reply(
        &mut self,
        from: NodeId,
        tag: Tag,
        reply: &HeartbeatReply,
    ) -> Option<Place> {
        let mut followers = self.followers.iter_mut().enumerate();
        let (at, follower) = followers.find(|(_, it)| (it.id, it.tag) == (from, tag))?;
        if reply.term != self.term || reply.round > self.round || self.absent.has(at) {
            return None;
        }
        let next = follower.next;
        if reply.mark != NO_MARK {
            follower.mark = reply.mark;
        }
        if reply.round >= self.awaited && !follower.has_answered {
            follower.has_answered = true;
            self.missing -= 1;
            if self.missing == 0 {
                self.confirmed_at = self.sent_at;
                for follower in &mut self.followers {
                    follower.proved = follower.held;
                }
            }
        }
        Some(next)
    }

    /// The group after this one in the messages of a node.
    pub(super) fn next(&mut self, from: NodeId) -> Option<&mut Place> {
        let mut followers = self.followers.iter_mut();
        let follower = followers.find(|follower| follower.id == from)?;
        Some(&mut follower.next)
    }

    /// Rebuilds the member as if it had been awake.
    pub(super) fn unpack(self, template: &Config, now: Instant) -> Box<Raft> {
        let is_answered = self.is_answered();
        let is_whole = self.stored.is_whole();
        let mut raft = self.stored.into_raft(template);
        raft.advance(now);
        raft.counters.0.rounds += self.round - raft.reads.round();
        let awaited = (!is_answered).then_some((self.awaited, self.sent_at));
        let confirmed_at = self.confirmed_at;
        raft.reads.catch_up(self.round, awaited, Some(confirmed_at));
        raft.quorum_check_at = if is_answered {
            self.sent_at + raft.config.election_timeout
        } else {
            // Followers get time to answer the heartbeats that are sent from now on.
            raft.now + patience(&raft.config)
        };
        let followers = raft.peers.iter_mut().zip(&self.followers).enumerate();
        let present = followers.filter(|(at, _)| !self.absent.has(*at));
        for (_, (peer, follower)) in present {
            peer.answered = peer.answered.max(confirmed_at);
            if follower.has_answered {
                peer.answered = peer.answered.max(self.sent_at);
                peer.round = self.awaited;
            }
            let held = (!is_answered).then_some(HeldMark {
                round: self.awaited,
                mark: follower.held,
                commit: self.last,
            });
            let proved = ProvedMark {
                mark: follower.proved,
                commit: self.last,
            };
            peer.marks.catch_up(follower.mark, held, proved);
        }
        if is_whole && !is_answered && self.support_since == 0 {
            // A quorum confirms the rounds of a group that is in use, even if one follower is slow.
            raft.advance_reads();
        }
        raft
    }
}

/// A dozing leader that sends no heartbeats, because the nodes of all present followers
/// [support](super::support) it.
///
/// The [`Peers`] know when its followers last answered.
#[derive(Clone, Debug)]
pub(super) struct SupportedLeader {
    pub(super) packed: PackedRaft,
    pub(super) term: Term,
    pub(super) absent: Absent,
    pub(super) used_at: Instant,
    /// Fires when the group must wake to go to sleep.
    pub(super) sleep_timer: Option<TimerId>,
}

impl SupportedLeader {
    /// Rebuilds the member as if the support rounds had been its heartbeats.
    pub(super) fn unpack(&self, template: &Config, peers: &Peers, now: Instant) -> Raft {
        let mut raft = self.packed.unpack(template);
        raft.advance(now);
        let mut confirmed_at = now;
        let mut missed_since = now;
        for (at, peer) in raft.peers.iter_mut().enumerate() {
            if self.absent.has(at) {
                continue;
            }
            let requested = peers.find(peer.id).map(|node| &node.requested);
            let answered = requested.map_or(Instant::ORIGIN, |requested| requested.confirmed_at);
            let missed = requested.and_then(|requested| requested.missed_since());
            peer.answered = peer.answered.max(answered);
            // Count from the slowest follower, because the others may not be a quorum.
            confirmed_at = confirmed_at.min(answered);
            missed_since = missed_since.min(missed.unwrap_or(now));
        }
        let confirmed_at = raft.round_confirmed_at().max(Some(confirmed_at));
        raft.reads.catch_up(raft.reads.round(), None, confirmed_at);
        // Followers get time to answer the heartbeats that are sent from now on.
        let timeout = raft.config.election_timeout;
        raft.quorum_check_at = (missed_since + timeout).max(now + patience(&raft.config));
        raft
    }

    /// Whether a node has an absent follower.
    pub(super) fn lacks(&self, id: NodeId, template: &Config) -> bool {
        let raft = (self.absent != Absent::default()).then(|| self.packed.unpack(template));
        raft.is_some_and(|raft| self.absent.absent(&raft.peers).any(|peer| peer.id == id))
    }
}

/// A follower that only answers the heartbeats of its leader.
#[derive(Clone, Debug)]
pub(super) struct DozingFollower {
    pub(super) stored: Stored,
    pub(super) term: Term,
    /// The last entry, which is committed.
    last: Index,
    pub(super) leader: NodeId,
    pub(super) tag: Tag,
    /// When the leader was last heard.
    pub(super) heard: Instant,
    pub(super) used_at: Instant,
    /// Up to two marks that have not come back, oldest first, and when they were made.
    made: [MadeMark; 2],
    /// The member has everything that was committed at this moment. `Instant::ORIGIN` if unknown.
    current_at: Instant,
    /// The first [support round](super::support) in which this node supports the leader. `0` if the
    /// leader sends its own heartbeats.
    pub(super) support_since: u64,
    /// Its position in `MultiRaft::followed`.
    pub(super) followed_at: Place,
    /// The group after this one in the last message of the leader's node. Most likely it follows in
    /// the next message too.
    pub(super) next: Place,
}

impl DozingFollower {
    /// Returns false if the member has more to do than to answer heartbeats.
    pub(super) fn is_possible(raft: &Raft, now: Instant) -> bool {
        let is_recent = |heard| now.since(heard) < patience(&raft.config);
        let (_, known) = raft.marks.rest().unwrap_or_default();
        raft.role == Role::Follower
            && raft.leader_heard.is_some_and(is_recent)
            && known <= raft.commit
            && raft.is_idle()
    }

    /// Dozing must be [possible](Self::is_possible).
    pub(super) fn new(Awake { raft, used_at, .. }: Awake) -> Self {
        debug_assert!(raft.role == Role::Follower && raft.is_idle());
        Self {
            term: raft.hard_state.term,
            last: raft.commit,
            leader: raft.leader.unwrap_or_default(),
            tag: raft.tag_of(raft.leader.unwrap_or_default()),
            heard: raft.leader_heard.unwrap_or(Instant::ORIGIN),
            used_at,
            made: raft.marks.newest_made(),
            current_at: raft.marks.rest().unwrap_or_default().0,
            support_since: 0,
            followed_at: NOWHERE,
            next: NOWHERE,
            stored: Stored::Whole(raft),
        }
    }

    /// Counts the support rounds of the leader's node as heartbeats, if this node supports the
    /// leader.
    pub(super) fn count_support(&mut self, granted: &GrantedSupport) {
        if self.support_since == 0 {
            return;
        }
        self.heard = self.heard.max(granted.heard);
        if let Some(at) = granted.current_at(self.support_since) {
            self.current_at = self.current_at.max(at);
        }
        // These marks are older than the support, so they can prove nothing new.
        self.made = [MadeMark::NONE; 2];
    }

    /// Answers a heartbeat. Returns nothing if an awake member must handle it.
    #[inline]
    pub(super) fn answer(
        &mut self,
        from: NodeId,
        heartbeat: &Heartbeat,
        random: &mut SplitMix64,
        now: Instant,
    ) -> Option<HeartbeatReply> {
        let is_from_leader = (from, heartbeat.term) == (self.leader, self.term);
        if !is_from_leader || heartbeat.commit.max(heartbeat.mark_commit) > self.last {
            return None;
        }
        self.heard = now;
        if heartbeat.mark != NO_MARK {
            self.redeem(heartbeat.mark);
        }
        Some(HeartbeatReply {
            term: self.term,
            round: heartbeat.round,
            mark: self.make_mark(random, heartbeat.round, now),
        })
    }

    /// A mark came back: the member has everything that was committed when the mark was made.
    fn redeem(&mut self, mark: u64) {
        let [older, newer] = self.made;
        if older.mark == mark {
            self.current_at = older.at;
            self.made = [newer, MadeMark::NONE];
        } else if newer.mark == mark {
            self.current_at = newer.at;
            self.made = [MadeMark::NONE; 2];
        }
    }

    fn make_mark(&mut self, random: &mut SplitMix64, round: u64, now: Instant) -> u64 {
        let [older, newer] = &mut self.made;
        let free = match (older.mark, newer.mark) {
            (NO_MARK, _) => older,
            (_, NO_MARK) => newer,
            // Replies are slow, and both marks are in flight. Send the newer one again.
            (_, mark) => return mark,
        };
        *free = MadeMark {
            mark: marks::draw(random, round, now),
            at: now,
        };
        free.mark
    }

    /// Rebuilds the member as if it had been awake.
    pub(super) fn unpack(self, template: &Config, now: Instant) -> Box<Raft> {
        let mut raft = self.stored.into_raft(template);
        let made = self.made.into_iter().filter(|made| made.mark != NO_MARK);
        let is_known = self.current_at != Instant::ORIGIN;
        let current = is_known.then_some((self.current_at, self.last));
        raft.marks.catch_up(made, current);
        raft.wake(now, Some(self.heard));
        raft
    }
}

#[cfg(test)]
mod tests;
