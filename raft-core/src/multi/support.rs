//! One heartbeat for all idle groups that one node leads and another follows in.
//!
//! Two nodes can share thousands of groups in which nothing happens. Their heartbeats would all say
//! the same. So the node of the leaders asks the other node once for each group to *support* it.
//! From then on it sends one *support round* in each heartbeat interval: "I still lead all groups
//! that you support". The reply means "I still follow in all of them". Each group treats the round
//! as its own heartbeat, and the reply as that of its follower. (CockroachDB also bases the leases
//! of many groups on the liveness of whole nodes.)
//!
//! # Why it is safe
//!
//! Both nodes always agree on the groups that a round speaks for:
//!
//! * Rounds are numbered. A round contains every change (a group begins or ends) since the newest
//!   round that the receiver has answered. So a node that accepts a round has made all earlier
//!   changes, whatever was lost. It drops late and repeated rounds.
//! * A follower that stops supporting a group, for whatever reason, names the group in every reply
//!   until the leader's node ends the support. So a reply speaks for all supported groups that it
//!   does not name.
//! * If the two nodes may disagree, all support between them ends. New support has a new *epoch*, a
//!   random number, and nothing said in another epoch counts. This happens if a reply is missing
//!   for half an election timeout, if a round is missing for a whole one, if either node restarts,
//!   and if a message would become too long.
//!
//! So the guarantees of single heartbeats hold:
//!
//! * A follower that withdraws its support counts its election timeout from the last round that it
//!   accepted. A leader of 0.1.4 takes its lease on the replies, and relies on that.
//! * A leader that steps down, or whose group is removed from its node, ends its support in the
//!   next round. Its followers count their election timeout from the round before, even though the
//!   node is alive.
//! * A leader whose follower's node does not answer for half an election timeout sends its own
//!   heartbeats again, and checks its quorum, counting from the last reply.

use alloc::collections::{BTreeSet, VecDeque};
use alloc::vec::Vec;

use quorate_clocks::Instant;

use super::GroupId;
use super::parcel::{SupportChange, SupportReply, SupportRound};
use crate::Term;
use crate::tagged::Tag;

/// Limit of [`GrantedSupport::answered`]. A proof that takes more rounds than this is too old to be
/// useful.
const MAX_ANSWERED: usize = 32;

/// A queue with a larger capacity is freed when it becomes empty.
const MAX_IDLE_CAPACITY: usize = 64;

/// The number of a round, and when this node sent or answered it.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct TimedRound {
    round: u64,
    at: Instant,
}

impl TimedRound {
    const NONE: Self = Self {
        round: 0,
        at: Instant::ORIGIN,
    };
}

/// The leaders' side: the support that this node requests from one other node.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct RequestedSupport {
    pub(super) epoch: u64,
    /// The newest answered round. All support requested up to this round is granted, unless it was
    /// withdrawn.
    pub(super) answered: u64,
    /// The round whose reply is awaited, and when it was sent.
    awaited: TimedRound,
    /// The send time of the newest awaited round that has a reply. Each supported group treats this
    /// as an answered heartbeat.
    pub(super) confirmed_at: Instant,
    /// The value of `answered` when the current proving round was sent, and the newest proved one.
    /// See [`SupportRound::proved`].
    held: u64,
    proved: u64,
    /// Changes that the other node has not acknowledged, oldest first.
    changes: VecDeque<SupportChange>,
    /// The number of groups whose support is requested or granted.
    groups: u32,
}

impl RequestedSupport {
    pub(super) const fn new(epoch: u64) -> Self {
        Self {
            epoch,
            answered: 0,
            awaited: TimedRound::NONE,
            confirmed_at: Instant::ORIGIN,
            held: 0,
            proved: 0,
            changes: VecDeque::new(),
            groups: 0,
        }
    }

    /// Whether no rounds are necessary.
    pub(super) fn is_idle(&self) -> bool {
        self.groups == 0 && self.changes.is_empty()
    }

    pub(super) const fn has_groups(&self) -> bool {
        self.groups > 0
    }

    /// The [length](SupportRound::len) of the next round.
    pub(super) fn len(&self) -> usize {
        1 + self.changes.len()
    }

    /// Requests support for a group, starting with `round`.
    pub(super) fn begin(&mut self, group: GroupId, term: Term, tag: Tag, round: u64) {
        if self.is_idle() {
            // No round was sent while idle, so none is overdue.
            self.awaited.round = self.answered;
        }
        self.groups += 1;
        self.changes.push_back(SupportChange {
            round,
            group,
            tag,
            term,
        });
    }

    /// Ends the support of a group, starting with `round`.
    pub(super) fn end(&mut self, group: GroupId, round: u64) {
        self.groups = self.groups.saturating_sub(1);
        let term = Term::ZERO;
        let tag = Tag::NONE;
        self.changes.push_back(SupportChange {
            round,
            group,
            tag,
            term,
        });
    }

    /// The send time of the round whose reply is missing.
    pub(super) fn missed_since(&self) -> Option<Instant> {
        let TimedRound { round, at: sent_at } = self.awaited;
        (self.answered < round && !self.is_idle()).then_some(sent_at)
    }

    /// Makes the next round. `proves` says that all nodes have answered the last proving round, and
    /// that this is the next one.
    pub(super) fn next_round(&mut self, round: u64, proves: bool, now: Instant) -> SupportRound {
        if proves {
            self.proved = self.held;
            self.held = self.answered;
        }
        if self.answered >= self.awaited.round {
            self.awaited = TimedRound { round, at: now };
        }
        SupportRound {
            epoch: self.epoch,
            round,
            answered: self.answered,
            proved: self.proved,
            changes: self.changes.iter().copied().collect(),
        }
    }

    /// Whether a reply is of this epoch and newer than all others.
    pub(super) const fn is_new(&self, reply: &SupportReply) -> bool {
        reply.epoch == self.epoch && (reply.round == 0 || reply.round > self.answered)
    }

    /// Accepts the reply to a round. The caller has handled the withdrawn groups.
    pub(super) fn handle_reply(&mut self, round: u64) {
        self.answered = round;
        if round >= self.awaited.round {
            self.confirmed_at = self.awaited.at;
        }
        while self
            .changes
            .front()
            .is_some_and(|change| change.round <= round)
        {
            self.changes.pop_front();
        }
        if self.changes.is_empty() && self.changes.capacity() > MAX_IDLE_CAPACITY {
            self.changes = VecDeque::new();
        }
    }
}

/// The followers' side: the support that this node grants to one other node.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct GrantedSupport {
    epoch: u64,
    /// The newest round since the other node started.
    seen: u64,
    /// The newest round of this epoch. All changes up to this round are made.
    accepted: u64,
    /// When the round `accepted` arrived. Each supported group treats this as a heartbeat.
    pub(super) heard: Instant,
    /// The number of supported groups.
    groups: u32,
    /// Groups whose support is requested, but which are not supported.
    withdrawn: BTreeSet<GroupId>,
    /// Answered rounds, and when they were answered.
    answered: VecDeque<TimedRound>,
    /// The newest answered round that is proved: supported groups have all that was committed when
    /// it was answered.
    proved: TimedRound,
}

impl GrantedSupport {
    pub(super) const fn new() -> Self {
        Self {
            epoch: 0,
            seen: 0,
            accepted: 0,
            heard: Instant::ORIGIN,
            groups: 0,
            withdrawn: BTreeSet::new(),
            answered: VecDeque::new(),
            proved: TimedRound::NONE,
        }
    }

    pub(super) const fn has_groups(&self) -> bool {
        self.groups > 0
    }

    /// Whether a round is late or repeated.
    pub(super) const fn is_old(&self, round: &SupportRound) -> bool {
        round.round <= self.seen
    }

    /// Whether this node has all changes that the other node leaves out of the round.
    pub(super) const fn can_continue(&self, round: &SupportRound) -> bool {
        round.epoch == self.epoch && round.answered <= self.accepted
    }

    /// Whether an earlier round contained the change.
    pub(super) const fn has_made(&self, change: &SupportChange) -> bool {
        change.round <= self.accepted
    }

    pub(super) const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Forgets everything except which rounds are old. The caller has ended the support of all
    /// groups.
    pub(super) fn restart(&mut self, epoch: u64) {
        *self = Self {
            epoch,
            seen: self.seen,
            ..Self::new()
        };
    }

    pub(super) const fn add_group(&mut self) {
        self.groups += 1;
    }

    pub(super) const fn remove_group(&mut self) {
        self.groups = self.groups.saturating_sub(1);
    }

    /// Tells the other node in every reply that the group is not supported, until
    /// [`forget`](Self::forget).
    pub(super) fn withdraw(&mut self, group: GroupId) {
        self.withdrawn.insert(group);
    }

    /// The other node has ended the support of the group.
    pub(super) fn forget(&mut self, group: GroupId) {
        self.withdrawn.remove(&group);
    }

    /// Answers a round. The caller has made its changes.
    pub(super) fn answer(&mut self, round: &SupportRound, now: Instant) -> SupportReply {
        self.seen = round.round;
        self.accepted = round.round;
        self.heard = now;
        let proved = self
            .answered
            .iter()
            .position(|answered| answered.round == round.proved);
        if let Some(proved) = proved.and_then(|at| self.answered.drain(..=at).next_back()) {
            self.proved = proved;
        }
        if self.answered.len() == MAX_ANSWERED {
            self.answered.pop_front();
        }
        self.answered.push_back(TimedRound {
            round: round.round,
            at: now,
        });
        SupportReply {
            epoch: self.epoch,
            round: round.round,
            withdrawn: self.withdrawn.iter().copied().collect(),
        }
    }

    /// Answers a round that this node cannot continue from. The other node must request all support
    /// again.
    pub(super) const fn refuse(&mut self, round: &SupportRound) -> SupportReply {
        self.seen = round.round;
        SupportReply {
            epoch: round.epoch,
            round: 0,
            withdrawn: Vec::new(),
        }
    }

    /// A group that is supported since round `since` has everything that was committed at this
    /// moment.
    pub(super) fn current_at(&self, since: u64) -> Option<Instant> {
        let TimedRound { round, at } = self.proved;
        (round >= since).then_some(at)
    }
}

#[cfg(test)]
mod tests;
