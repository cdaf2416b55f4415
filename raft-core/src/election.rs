//! Elections: pre-votes, votes and check-quorum (Raft §5.2, §5.4.1; thesis §6.2, §6.4.1, §9.6).

use core::time::Duration;

use quorate_clocks::internal::nanos;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::promises::Lease;
use crate::stopped::Hints;
use crate::{
    Cause, HardState, Message, Payload, Position, Raft, Role, Term, TransferError, VoteReply,
    VoteRequest,
};

/// # Starting an election
impl Raft {
    /// Stands for election now instead of at the election timeout.
    ///
    /// This node first asks whether it could win, so it does not disturb a working leader. If it
    /// has promised a leader not to vote, as for [lease reads](Self::lease_read), it may not vote
    /// for itself either. It then stands as soon as the promise has ended, unless it hears from a
    /// leader again.
    ///
    /// A restarted node waits too, because it does not know what it has promised. A sole voter
    /// skips that wait if its log shows that it was the only voter throughout its last term. A
    /// snapshot of that term shows this only for a member that has always been alone.
    ///
    /// A sole voter need not call this after a restart. It stands as soon as it may, once its
    /// learners have answered: they could show that its disk is an
    /// [older copy](crate::admission#older-copies). A silent learner costs one election timeout.
    ///
    /// # Errors
    ///
    /// If this node already leads or cannot lead.
    pub fn campaign(&mut self, now: Instant) -> Result<(), TransferError> {
        self.advance(now);
        self.close_proposals();
        if self.role == Role::Leader {
            return Err(TransferError::LeadsAlready);
        }
        if !self.is_admitted() {
            self.stand_when_admitted();
            return Ok(());
        }
        if !self.is_promotable() {
            let to = self.config.id;
            return Err(TransferError::CanNotLead { to });
        }
        if self.has_open_promise() {
            self.election_at = self.election_at.min(self.promise_ends_at());
            return Ok(());
        }
        self.stand_for_election(Cause::Asked);
        self.report_role();
        Ok(())
    }

    /// Forgets a leader that is known to have stopped, so that this node votes at once instead of
    /// after an election timeout.
    ///
    /// Returns false and does nothing if this node leads, or while a lease may rely on its vote, as
    /// for [`campaign`](Self::campaign). [`handle_stopped`](Self::handle_stopped) also starts an
    /// election.
    pub fn forget_leader(&mut self, now: Instant) -> bool {
        self.advance(now);
        if self.role == Role::Leader || self.has_open_promise() {
            return false;
        }
        self.leader = None;
        self.leader_heard = None;
        self.note_role_change(Cause::LeaderForgotten);
        self.report_role();
        true
    }
}

// Standing for election: follower, pre-candidate, candidate, leader.
impl Raft {
    /// Sets the election timeout to a random time between one and two timeouts, so that members do
    /// not keep splitting the vote (Raft §5.2).
    pub(crate) fn reset_election_timer(&mut self) {
        let timeout = self.config.election_timeout;
        let extra = Duration::from_nanos(self.random.below(nanos(timeout)));
        self.election_at = self.now + timeout + extra + self.config.election_delay;
    }

    /// Lets a sole voter that has just started stand as soon as it may. The election timeout only
    /// keeps voters from competing.
    pub(crate) fn hasten_sole_election(&mut self) {
        if self.cause == Cause::Started
            && self.other_voters().is_empty()
            && self.is_promotable()
            && self.has_heard_all_members()
        {
            let soonest = self.election_at.min(self.now + self.config.election_delay);
            // The last leader may have removed itself, and may still read on its lease.
            self.election_at = soonest.max(self.promise_ends_at());
        }
    }

    /// Becomes a pre-candidate: asks whether a quorum would vote for this node (thesis §9.6).
    pub(crate) fn stand_for_election(&mut self, cause: Cause) {
        self.reset_election_timer();
        let term = self.hard_state.term.next();
        // The greatest term has no next one. A snapshot that is being installed is not yet a log to
        // win with.
        if term == self.hard_state.term || self.restoring.is_some() || !self.is_promotable() {
            if self.leader.take().is_some() {
                self.note_role_change(cause);
            }
            return;
        }
        self.leave_leadership();
        self.role = Role::PreCandidate;
        self.leader = None;
        self.note_role_change(cause);
        self.counters.0.pre_votes += 1;
        self.votes.clear();
        self.votes.insert(self.config.id, true);
        let request = VoteRequest {
            term,
            last: self.log.last(),
            is_transfer: false,
        };
        self.broadcast_after_term(Message::PreVote(request));
        self.count_pre_votes();
    }

    /// Whether this node may stand for election: it must be a voter that holds commands.
    ///
    /// A node may also stand if the newest membership removes it, unless it knows that the removal
    /// is committed: if the other members lack the entry that removed the node, nobody else can win
    /// (thesis §4.2.2). The node still needs the votes of the newest voters.
    ///
    /// A node whose disk has lost acknowledged entries may not stand until it has them again.
    pub(crate) fn is_promotable(&self) -> bool {
        let me = self.config.id;
        // A member that joins replays the memberships of an earlier member with its id. Those have
        // another disk, or without seats, precede the entry that admitted this one.
        let own_from = self.admitted_since().prev();
        let mut memberships = self.log.members().since(self.commit.max(own_from));
        memberships.any(|membership| membership.can_lead(me) && self.counts_in(membership, me))
            && (self.counts(me) || !self.membership().contains(me))
            // A witness lacks the commands, even if it trusts any disk.
            && !self.log.members().has_witness(me)
            && self.log.last() >= self.lost
            && !self.is_older_copy()
            && self.is_admitted()
            && self.has_reached_admission()
    }

    /// Starts a new term, votes for itself, and requests votes.
    pub(crate) fn become_candidate(&mut self, cause: Cause) {
        debug_assert!(self.role != Role::Leader);
        debug_assert!(self.restoring.is_none());
        let is_transfer = matches!(cause, Cause::HandedOver { .. });
        self.note_role_change(cause);
        self.counters.0.candidacies += 1;
        let term = self.hard_state.term.next();
        self.role = Role::Candidate;
        self.leader = None;
        self.votes.clear();
        self.set_hard_state(HardState {
            term,
            vote: Some(self.config.id),
        });
        self.reset_election_timer();
        let request = VoteRequest {
            term,
            last: self.log.last(),
            is_transfer,
        };
        self.broadcast_after_term(Message::Vote(request));
    }

    /// Repeats the request for a vote, for a voter that could not be sent it before.
    pub(crate) fn request_vote_of(&mut self, to: NodeId) {
        let term = self.hard_state.term;
        let request = |term| VoteRequest {
            term,
            last: self.log.last(),
            is_transfer: false,
        };
        let message = match self.role {
            Role::PreCandidate => Message::PreVote(request(term.next())),
            Role::Candidate => Message::Vote(request(term)),
            Role::Follower | Role::Leader => return,
        };
        if self.membership().is_voter(to) {
            self.reply_after_term(to, message);
        }
    }

    fn become_leader(&mut self) {
        debug_assert_eq!(self.hard_state.vote, Some(self.config.id));
        debug_assert!(self.role == Role::Candidate && self.has_won());
        self.begin_leading(Cause::Elected);
        // An entry of its own term lets the leader commit those of earlier terms (Raft §8).
        let start = self.append_own(Payload::Empty);
        self.term_start = start.index;
        self.proposals.begin_after(start, self.applied);
    }

    /// Takes the role of the leader. The caller sets the first entry of the term.
    pub(crate) fn begin_leading(&mut self, cause: Cause) {
        self.role = Role::Leader;
        self.hints = Hints::settled(false);
        self.next_peer.0 = 0;
        self.leader = Some(self.config.id);
        self.note_role_change(cause);
        self.counters.0.elected += 1;
        self.votes.clear();
        self.peers.clear();
        self.track_members();
        self.begin_admitting();
        self.disk_watch.begin_term();
        if self.loading.is_some() {
            self.disk_watch.begin_load(self.now);
        }
        self.quorum_check_at = self.now + self.config.election_timeout;
        self.heartbeat_at = self.now + self.config.heartbeat_interval;
        self.reads.start_term();
    }

    /// Becomes a follower in `term`, of `leader` if known.
    #[inline(never)]
    pub(crate) fn become_follower(&mut self, term: Term, leader: Option<NodeId>, cause: Cause) {
        debug_assert!(term >= self.hard_state.term);
        if self.role == Role::Follower && term == self.hard_state.term {
            if self.leader != leader {
                self.leader = leader;
                self.note_role_change(cause);
            }
            return;
        }
        self.note_role_change(cause);
        self.leave_leadership();
        if term > self.hard_state.term {
            self.set_hard_state(HardState { term, vote: None });
        }
        if self.role != Role::Follower {
            self.role = Role::Follower;
            self.reset_election_timer();
        }
        self.votes.clear();
        self.leader = leader;
    }

    fn leave_leadership(&mut self) {
        if self.role != Role::Leader {
            return;
        }
        // The permits also rely on this node's own vote.
        self.no_vote_until = self.no_vote_until.max(self.permits_until);
        self.lease = Lease::NONE;
        self.peers.clear();
        self.transfer = None;
        self.role = Role::Follower;
        self.recount();
        self.fail_reads();
        self.reset_election_timer();
    }

    /// Steps down if no quorum has answered for an election timeout, so that clients look for
    /// another leader (thesis §6.2).
    pub(crate) fn check_quorum(&mut self) {
        if self.reached_by_quorum(true, |peer| self.is_active(peer)) == Some(true) {
            self.quorum_check_at = self.now + self.config.election_timeout;
        } else {
            self.counters.0.quorums_lost += 1;
            self.become_follower(self.hard_state.term, None, Cause::QuorumLost);
        }
    }

    /// Counts as a voter of the leader of this term, so that this member cannot help to elect
    /// another one.
    pub(crate) fn note_vote(&mut self, term: Term, leader: NodeId) {
        if term > self.hard_state.term {
            self.become_follower(term, None, Cause::HigherTerm { from: leader });
        }
        if term == self.hard_state.term && self.hard_state.vote.is_none() {
            let vote = Some(leader);
            self.set_hard_state(HardState { term, vote });
        }
    }

    fn set_hard_state(&mut self, state: HardState) {
        // The term never goes back, and a vote is final within its term.
        debug_assert!(state.term >= self.hard_state.term);
        debug_assert!(state.term > self.hard_state.term || self.hard_state.vote.is_none());
        if state.term > self.hard_state.term {
            self.hints = Hints::NEW;
        }
        self.hard_state = state;
        self.hard_state_gate = self.gate.write_hard_state(state);
        // Another leader does not continue the snapshot of an earlier one.
        self.incoming = None;
    }
}

// Requests for votes.
impl Raft {
    #[inline(never)]
    pub(crate) fn handle_pre_vote(&mut self, from: NodeId, request: VoteRequest) {
        // A pre-vote asks "would you vote for me in this term?", and changes no term and no vote
        // here. So a node that cannot win never raises the term and never deposes a leader (thesis
        // §9.6). A grant promises nothing, and several nodes can get one.
        let granted = request.term > self.hard_state.term
            && self.is_up_to_date(request.last)
            && !self.is_in_lease();
        // A refusal has this node's term, so that a pre-candidate with an old term catches up.
        let term = if granted {
            request.term
        } else {
            self.hard_state.term
        };
        let reply = VoteReply {
            term,
            asked: request.term,
            granted,
        };
        self.reply_after_term(from, Message::PreVoteReply(reply));
        if granted {
            self.yield_turns_to(from);
        }
    }

    #[inline(never)]
    pub(crate) fn handle_vote(&mut self, from: NodeId, request: VoteRequest) {
        // Invariant: a node votes for at most one candidate in a term, also across restarts. Any
        // two quorums share a voter, so a term has at most one leader (§5.2).
        //
        // Decide first whether a leader binds this node. If so, even the candidate's term is
        // ignored, because adopting it would depose that leader (thesis §4.2.3). The exception is
        // the successor in a leadership transfer: the leader has ended its lease before.
        let may_transfer = self.role != Role::Leader || self.transferring() == Some(from);
        let is_bound = self.is_in_lease() && !(request.is_transfer && may_transfer);
        // Adopt a higher term before the checks below: that clears the vote of the old term.
        if request.term > self.hard_state.term && !is_bound {
            self.become_follower(request.term, None, Cause::HigherTerm { from });
        }
        // The rules of figure 2, RequestVote. A repeated request of the same candidate is granted
        // again, because the first answer may be lost.
        let granted = request.term == self.hard_state.term
            && request.term > Term::ZERO
            && matches!(self.role, Role::Follower | Role::PreCandidate)
            && self.leader.is_none()
            && self.hard_state.vote.is_none_or(|vote| vote == from)
            && (self.hard_state.vote.is_none() || self.has_voted_for_disk_of(from))
            && self.is_up_to_date(request.last)
            && !is_bound;
        if granted {
            if self.role != Role::Follower {
                self.role = Role::Follower;
                self.note_role_change(Cause::Voted { whom: from });
            }
            // The reply waits for this write. Otherwise a restart could forget a vote that the
            // candidate has counted.
            if self.hard_state.vote.is_none() {
                self.set_hard_state(HardState {
                    vote: Some(from),
                    ..self.hard_state
                });
                self.note_voted_disk(from);
            }
            self.reset_election_timer();
        }
        let reply = VoteReply {
            term: self.hard_state.term,
            asked: request.term,
            granted,
        };
        self.reply_after_term(from, Message::VoteReply(reply));
    }

    /// Whether a candidate's log contains every entry that may be committed (§5.4.1). An older copy
    /// of a disk cannot tell.
    fn is_up_to_date(&self, last: Position) -> bool {
        !self.is_older_copy() && last >= self.last_to_vote_by()
    }

    /// Whether this node must not vote, because a leader may still be alive or hold a lease (thesis
    /// §6.4.1).
    pub(crate) fn is_in_lease(&self) -> bool {
        self.role == Role::Leader || self.hears_leader() || self.now < self.no_vote_until
    }

    /// Whether a leader was heard within an election timeout.
    pub(crate) fn hears_leader(&self) -> bool {
        self.leader_heard
            .is_some_and(|heard| self.now.since(heard) < self.config.election_timeout)
    }

    /// When a node that does not lead is no longer [in a lease](Self::is_in_lease).
    pub(crate) fn promise_ends_at(&self) -> Instant {
        let heard = self.leader_heard;
        let promised = heard.map(|heard| heard + self.config.election_timeout);
        self.no_vote_until.max(promised.unwrap_or(Instant::ORIGIN))
    }

    /// Whether the recovered state proves that no other node holds a lease.
    ///
    /// This node has waited for the leases of earlier terms before it stood in the current one. If
    /// it was the only voter then, nobody else has won that term. Being the only voter now is not
    /// enough, because the leader may just have removed itself.
    pub(crate) fn was_only_possible_leader(&self) -> bool {
        let HardState { term, vote } = self.hard_state;
        let changed_at = self.membership_index().max(self.log.start().index);
        let is_older = self.log.term_at(changed_at).is_some_and(|then| then < term);
        // Only a membership with records lists the removed members.
        let has_records = !self.membership().records().is_empty();
        vote == Some(self.config.id)
            && self.other_voters().is_empty()
            && (is_older || has_records && self.has_always_been_alone())
    }

    /// Sends a message to all other voters once this node's term and vote are durable.
    fn broadcast_after_term(&mut self, message: Message) {
        for to in self.other_voters() {
            self.reply_after_term(to, message.clone());
        }
    }

    /// Sends a message once this node's term and vote are durable.
    pub(crate) fn reply_after_term(&mut self, to: NodeId, message: Message) {
        let transmit = Transmit {
            to,
            lane: Lane::Urgent,
            message,
        };
        self.gate.send_after(self.hard_state_gate, transmit);
    }
}

// Counting votes.
impl Raft {
    #[inline(never)]
    pub(crate) fn handle_pre_vote_reply(&mut self, from: NodeId, reply: VoteReply) {
        if !reply.granted && reply.term > self.hard_state.term {
            self.become_follower(reply.term, None, Cause::HigherTerm { from });
            return;
        }
        if self.role != Role::PreCandidate || reply.asked != self.hard_state.term.next() {
            self.counters.0.dropped_messages += 1;
            return;
        }
        self.record_vote(from, reply.granted);
        self.count_pre_votes();
    }

    #[inline(never)]
    pub(crate) fn handle_vote_reply(&mut self, from: NodeId, reply: VoteReply) {
        if reply.term > self.hard_state.term {
            self.become_follower(reply.term, None, Cause::HigherTerm { from });
            return;
        }
        if self.role != Role::Candidate || reply.asked != self.hard_state.term {
            self.counters.0.dropped_messages += 1;
            return;
        }
        self.record_vote(from, reply.granted);
        self.count_votes();
    }

    /// Counts this candidate's own vote once it is durable.
    pub(crate) fn count_own_vote(&mut self) {
        if self.gate.is_durable(self.hard_state_gate) {
            self.votes.insert(self.config.id, true);
            self.count_votes();
        }
    }

    fn record_vote(&mut self, from: NodeId, granted: bool) {
        if self.membership().is_voter(from) {
            self.votes.insert(from, granted);
        } else {
            self.counters.0.dropped_messages += 1;
        }
    }

    fn has_won(&self) -> bool {
        let granted = |id| self.votes.get(&id) == Some(&true) && self.counts(id);
        self.membership().is_quorum(granted)
    }

    fn count_pre_votes(&mut self) {
        if self.role == Role::PreCandidate && self.has_won() {
            self.become_candidate(Cause::WouldWin);
        }
    }

    fn count_votes(&mut self) {
        if self.role == Role::Candidate && self.has_won() {
            self.become_leader();
        }
    }
}
