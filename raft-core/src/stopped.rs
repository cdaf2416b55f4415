//! Elections after a hint that the leader's process has stopped.
//!
//! A hint can be wrong, so it only changes *when* a member stands and votes. Raft's safety does not
//! depend on that, but the leader's lease does. So a follower keeps each
//! [promise](crate::promises) not to vote.

use core::time::Duration;

use quorate_clocks::{Instant, NodeId};

use crate::{Cause, LeaseSetting, Message, Raft, Role, Term};

/// How often a follower asks one leader about its leases. A question or its answer can be lost.
const MAX_QUESTIONS: u8 = 8;

/// The first voter waits for this fraction of a heartbeat interval, because the others get their
/// hints and the leader's last message a little later.
const FIRST_TURN_FRACTION: u32 = 20;
/// The length of a turn, as a fraction of a heartbeat interval.
const TURN_FRACTION: u32 = 4;

/// What a member knows about the leader of its term. Nothing of it is durable.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Hints {
    /// The leader has said that it takes no lease on the answers to its heartbeats. So only the
    /// promises that it asks for bind this member.
    pub(crate) is_explicit: bool,
    /// 0 once the leader has answered.
    pub(crate) questions_left: u8,
    /// After a hint, this member stands in each of its turns until this time.
    pub(crate) turns_until: Option<Instant>,
}

crate::saved::saved!(struct Hints {
    is_explicit, questions_left, turns_until
});

impl Hints {
    /// The state at the beginning of a term.
    pub(crate) const NEW: Self = Self {
        questions_left: MAX_QUESTIONS,
        ..Self::settled(false)
    };

    /// The state without a further question or a hint.
    pub(crate) const fn settled(is_explicit: bool) -> Self {
        Self {
            is_explicit,
            questions_left: 0,
            turns_until: None,
        }
    }

    pub(crate) const fn is_settled(self) -> bool {
        self.questions_left == 0 && self.turns_until.is_none()
    }
}

/// The last hint on which a member has given up its leader before an election timeout.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct EarlyHint {
    term: Term,
    at: Instant,
}

crate::saved::saved!(struct EarlyHint {
    term, at
});

/// # Replacing a crashed leader sooner
impl Raft {
    /// Handles a hint that the process of `peer` has stopped, for example because its port refuses
    /// connections. Only a follower of `peer` acts on it. The call is optional, and it is safe even
    /// if `peer` still runs.
    ///
    /// The voters then stand for election in turn, in place of the timeout and the random wait.
    /// Each one first waits for its [`election_delay`](crate::Config::election_delay). A message of
    /// the leader cancels the hint, so pass the messages that have arrived first.
    ///
    /// A voter still waits for up to an election timeout
    ///
    /// * if it has promised that for [lease reads](Self::lease_read), or has just restarted,
    /// * if the leader runs 0.1.4 with leases, or has not told this voter otherwise yet, and
    /// * if it has given up the leader of another term within the last election timeout. So hints
    ///   make it help to depose at most one leader in each election timeout, however many arrive.
    ///
    /// The election begins with a pre-vote. So a leader stays while a quorum without hints hears
    /// it.
    pub fn handle_stopped(&mut self, peer: NodeId, now: Instant) {
        self.handle_stopped_rotated(peer, 0, now);
    }

    /// The voters take their turns in the order of their ids, rotated by `rotation`.
    pub(crate) fn handle_stopped_rotated(&mut self, peer: NodeId, rotation: u64, now: Instant) {
        self.advance(now);
        if self.role != Role::Follower || self.leader != Some(peer) {
            return;
        }
        let term = self.hard_state.term;
        let timeout = self.config.election_timeout;
        if self.hints.is_explicit && self.stopped_term().is_none_or(|last| last == term) {
            // The leases of all earlier terms had ended when this leader was elected.
            self.leader_heard = None;
            self.early_hint = Some(EarlyHint { term, at: self.now });
        }
        if !self.is_promotable() {
            return;
        }
        let members = self.membership();
        let voters = members.members().iter().copied();
        let successors = voters.filter(|id| *id != peer && members.can_lead(*id));
        let count = successors.clone().count().max(1) as u64;
        let earlier = successors.filter(|id| *id < self.config.id).count() as u64;
        let turn = (earlier + rotation % count) % count;
        let stands_at = self.now.max(self.promise_ends_at())
            + self.config.election_delay
            + self.config.heartbeat_interval / FIRST_TURN_FRACTION
            + self.turn_length().saturating_mul(turn as u32);
        self.election_at = self.election_at.min(stands_at);
        self.hints.turns_until = Some(self.election_at + timeout);
    }

    /// The term whose leader this member has given up on a hint, within the last election timeout.
    pub(crate) fn stopped_term(&self) -> Option<Term> {
        let last = self.early_hint?;
        (self.now.since(last.at) < self.config.election_timeout).then_some(last.term)
    }

    fn turn_length(&self) -> Duration {
        (self.config.heartbeat_interval / TURN_FRACTION).max(Duration::from_nanos(1))
    }

    /// Stands for election, because the timer has expired.
    pub(crate) fn stand_when_due(&mut self) {
        let now = self.now;
        // A promise from before the start can outlast the timer.
        if now < self.no_vote_until {
            return self.reset_election_timer();
        }
        self.hints.turns_until.take_if(|until| *until <= now);
        if self.hints.turns_until.is_none() {
            return self.stand_for_election(Cause::Timeout);
        }
        self.stand_for_election(Cause::LeaderStopped);
        // The others may refuse because their own hint or the end of their promise comes later. So
        // this member asks again after each of them has had a turn.
        if self.role == Role::PreCandidate {
            let turns = self.other_voters().len().max(1) as u32;
            let again_at = now + self.turn_length().saturating_mul(turns);
            self.election_at = self.election_at.min(again_at);
        }
    }

    /// Gives up this member's turns after it has granted a pre-vote to `rival`. If a round trip is
    /// longer than a turn, both would otherwise become candidates, and split the vote.
    pub(crate) fn yield_turns_to(&mut self, rival: NodeId) {
        // Of two members that both stand already, the one with the lower id goes on.
        let goes_on = self.role == Role::PreCandidate && self.config.id < rival;
        if !goes_on && self.hints.turns_until.take().is_some() {
            self.become_follower(self.hard_state.term, None, Cause::LeaderStopped);
            self.reset_election_timer();
        }
    }

    /// Asks the leader whether its heartbeats bind, unless this member knows that or has given up.
    pub(crate) fn ask_about_leases(&mut self, leader: NodeId) {
        if self.hints.questions_left > 0 && self.reaches(leader) {
            self.hints.questions_left -= 1;
            self.send_lease_setting(leader);
        }
    }

    /// A leader answers the setting of a follower with its own.
    pub(crate) fn handle_lease_setting(&mut self, from: NodeId, setting: LeaseSetting) {
        let is_of_this_term = setting.term == self.hard_state.term;
        if is_of_this_term && self.role == Role::Leader {
            self.send_lease_setting(from);
        } else if is_of_this_term && self.leader == Some(from) {
            // The answer holds for the whole term: only a restart changes the leader's version, and
            // a leader that restarts never leads in the same term again.
            self.hints.is_explicit = !setting.takes_leases;
            self.hints.questions_left = 0;
        } else {
            self.counters.0.dropped_messages += 1;
        }
    }

    fn send_lease_setting(&mut self, to: NodeId) {
        let setting = LeaseSetting {
            term: self.hard_state.term,
            takes_leases: false,
        };
        self.reply_after_term(to, Message::LeaseSetting(setting));
    }
}
