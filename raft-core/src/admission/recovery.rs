//! Recovery after a quorum is lost for good. [`survivors`](super::survivors) has the checks.
//!
//! Raft has no such step, so the protocol is our own. It replaces the quorum by *all* survivors.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};

use super::introduce::Purpose;
use super::loss::Loss;
use super::peers::Link;
use super::survivors::Survivors;
use crate::membership::sorted;
use crate::{
    Cause, Event, HardState, Membership, MembershipError, Message, Payload, Position, Raft,
    RecoverError, Survey, SurveyReply, Term,
};

/// How long the members have to answer, and then to vote, in election timeouts. Within this time, a
/// leader without a quorum steps down and its followers forget it.
const PATIENCE: u32 = 4;

/// How far the term of a recovery is above those of the survivors. Lost members that still run must
/// not have a leader in the same term.
const TERM_GAP: u64 = 1 << 16;

/// The result of [`Raft::recover`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[non_exhaustive]
pub struct Recovery {
    /// The entry with the new members.
    pub position: Position,
    /// The members that were given up, and the survivors that were left out.
    pub lost: Vec<NodeId>,
    /// The survivors that had entries which the cluster drops, each with its last entry. The
    /// entries are in its log, or damage has removed them from there. They may have been
    /// acknowledged.
    pub dropped: Vec<(NodeId, Position)>,
}

crate::saved::saved!(struct Recovery {
    position, lost, dropped
});

/// A recovery that waits for answers.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(super) struct Attempt {
    survey: Survey,
    /// Sorted. `None` stands for all that do not answer.
    lost: Option<Vec<NodeId>>,
    command: Option<Bytes>,
    pub(super) replies: BTreeMap<NodeId, SurveyReply>,
    pub(super) ask_at: Instant,
    until: Instant,
}

crate::saved::saved!(struct Attempt {
    survey, lost, command, replies, ask_at, until
});

/// # Recovering from a lost quorum
impl Raft {
    /// Continues the cluster **without a quorum**, after most voters are lost for good. Call it on
    /// one survivor.
    ///
    /// **This loses the committed entries that only the `lost` members held.** With `None`, all
    /// members that do not answer count as lost. The survivors apply `command` before any later
    /// proposal, for example to raise fencing tokens.
    ///
    /// 1. This member asks all others for four election timeouts. It refuses if other members are
    ///    silent than the lost ones, if a survivor knows a leader, if the survivors can elect one,
    ///    if one of them has newer entries, or if damage has left them none.
    /// 2. Every survivor votes for it durably, and so accepts no more entries. Then it repeats the
    ///    checks.
    /// 3. It leads the survivors, under a new [`ClusterId`](crate::ClusterId). A lost member that
    ///    returns cannot take over. If it has the id that the cluster had before, it does not vote
    ///    while it reaches a survivor.
    ///
    /// Voters stay voters, and a majority of them decides. The result is [`Event::Recovering`] or
    /// [`Event::NotRecovered`].
    ///
    /// # Errors
    ///
    /// If this member was rejected, or recovers already.
    pub fn recover(
        &mut self,
        lost: Option<Vec<NodeId>>,
        command: Option<Bytes>,
        now: Instant,
    ) -> Result<(), RecoverError> {
        self.advance(now);
        self.close_proposals();
        let salt = self.salt(());
        let own = self.admission.as_mut().ok_or(RecoverError::CanNotLead)?;
        if own.rejected.is_some() {
            return Err(RecoverError::CanNotLead);
        }
        if own.recovery.is_some() {
            return Err(RecoverError::Interrupted);
        }
        let survey = Survey {
            number: self.random.next_u64() ^ salt,
            committed: Position::ZERO,
            vote_in: Term::ZERO,
        };
        own.recovery = Some(Box::new(Attempt {
            survey,
            lost: lost.map(sorted),
            command,
            replies: BTreeMap::new(),
            ask_at: self.now,
            until: self.now + self.config.election_timeout * PATIENCE,
        }));
        Ok(())
    }

    /// The last entry of a state on disk that was ahead of its repaired log at the start. That
    /// entry was committed, so a recovery must keep it.
    #[doc(hidden)]
    pub fn state_ahead(&self) -> Option<Position> {
        Some(self.admission.as_ref()?.state_ahead).filter(|it| *it != Position::ZERO)
    }

    /// Sets [`state_ahead`](Self::state_ahead).
    #[doc(hidden)]
    pub fn set_state_ahead(&mut self, last: Option<Position>) {
        if let Some(own) = self.admission.as_mut() {
            own.state_ahead = last.unwrap_or_default();
        }
    }

    /// The last committed entry, and then the last entry of each term from there on. With them,
    /// the plan of a recovery can tell which entries this log holds. Empty while there is a leader.
    #[doc(hidden)]
    pub fn log_outline(&self) -> Vec<Position> {
        if self.leader.is_some() {
            return Vec::new();
        }
        let mut outline = Vec::new();
        let commit = self.commit.max(self.log.start().index);
        let mut end = self.log.last();
        while end.index > commit {
            outline.push(end);
            let earlier = Term(end.term.0.saturating_sub(1));
            end = self.log.last_at_most(end.index.prev(), earlier);
        }
        outline.extend(self.log.position_at(commit));
        outline.reverse();
        outline
    }

    /// Decides about the recovery if it is time, and otherwise asks again.
    pub(crate) fn continue_recovery(&mut self) {
        let now = self.now;
        let own = self.admission.as_mut();
        let Some(mut attempt) =
            own.and_then(|own| own.recovery.take_if(|attempt| attempt.ask_at <= now))
        else {
            return;
        };
        match self.judge_attempt(&mut attempt) {
            Err(error) => self.push_event(Event::NotRecovered(error)),
            Ok(Some(recovery)) => self.push_event(Event::Recovering(Box::new(recovery))),
            Ok(None) => {
                attempt.ask_at = now + self.config.heartbeat_interval;
                if let Some(own) = self.admission.as_mut() {
                    own.recovery = Some(attempt);
                }
            }
        }
    }

    /// Advances a recovery by one step. Returns `None` while the attempt continues.
    ///
    /// Invariant: the new leader has every entry that a survivor with commands knows as committed.
    /// An attempt has two phases: the survey, while `vote_in` is zero, and the vote.
    fn judge_attempt(&mut self, attempt: &mut Attempt) -> Result<Option<Recovery>, RecoverError> {
        let me = self.config.id;
        let is_over = self.now >= attempt.until;
        let own = self.report(me, attempt.survey);
        let ids = attempt.replies.keys().copied().chain([me]);
        let disks = &ids.filter_map(|id| Some((id, self.disk_of(id)?))).collect();
        let (committed, _) = Survivors {
            me,
            own: &own,
            others: &attempt.replies,
            disks,
        }
        .committed();
        // Each survivor must say whether it holds this entry, so this member's own report is made
        // again.
        attempt.survey.committed = committed;
        let own = self.report(me, attempt.survey);
        let survivors = Survivors {
            me,
            own: &own,
            others: &attempt.replies,
            disks,
        };
        let lost = attempt.lost.as_deref();
        let vote_in = attempt.survey.vote_in;
        // When the survey ends, fix the set of lost members and start the vote. From then on, the
        // attempt fails if one of them answers.
        if vote_in == Term::ZERO && is_over {
            survivors.check(lost)?;
            let highest = survivors.all().map(|(_, reply)| reply.term).max();
            attempt.survey.vote_in = Term(highest.unwrap_or_default().0.saturating_add(TERM_GAP));
            attempt.lost = Some(survivors.silent());
            attempt.until = self.now + self.config.election_timeout * PATIENCE;
        } else if vote_in == Term::ZERO && survivors.silent().is_empty() {
            // All members have answered. If they need no recovery, say so without waiting.
            survivors.check_need()?;
        } else if vote_in > Term::ZERO {
            survivors.check(lost)?;
            // The checks above ran again, because a lost leader may have sent more entries since
            // the survey. A survivor's log is final once its vote is durable: it refuses appends of
            // the older terms. A node that is not admitted accepts none anyway.
            let is_final = |reply: &SurveyReply| {
                reply.to == attempt.survey && (reply.has_voted || !reply.is_admitted)
            };
            if own.has_voted && survivors.others.values().all(is_final) {
                return self.take_over(&survivors, attempt.command.take()).map(Some);
            }
            if is_over || survivors.all().any(|(_, reply)| reply.term > vote_in) {
                return Err(RecoverError::Interrupted);
            }
        }
        self.vote_in_recovery(me, attempt.survey);
        self.send_survey(&survivors, attempt.survey);
        Ok(None)
    }

    /// Whether surveys go from and to a node. Unlike Raft's messages, they need no admitted disks.
    pub(super) fn surveys(&self, id: NodeId) -> bool {
        let peer = self.peer(id).filter(|peer| peer.link == Link::Checked);
        peer.is_some_and(|peer| peer.said.is_some() && self.conflict(peer).is_none())
    }

    /// Also asks nodes that this log does not name yet. Greets the silent members, so that the
    /// transport reports one that runs a version that it refuses.
    fn send_survey(&mut self, survivors: &Survivors<'_>, survey: Survey) {
        let peers = self.admission.peers();
        let mut asked = survivors.asked();
        asked.extend(peers.map(|peer| peer.id).filter(|id| self.surveys(*id)));
        for id in asked {
            let mut contacts = survivors
                .all()
                .filter_map(|(_, reply)| reply.membership.contact(id));
            // Another survivor may have named this node before, without an address.
            let is_member = self.membership().contains(id);
            let needs_address = self
                .peer(id)
                .is_none_or(|peer| !is_member && peer.address.is_empty());
            let Some(own) = self.admission.as_mut() else {
                return;
            };
            own.peers.entry(id, self.now);
            if self.surveys(id) {
                self.reply_after_term(id, Message::Survey(survey));
            }
            if let Some(contact) = contacts.next().filter(|_| needs_address) {
                self.learn_address(id, &contact.address);
            }
            if !survivors.others.contains_key(&id) {
                self.introduce(id, Purpose::Ask);
            }
        }
    }

    /// Tells that `peer` runs, but that the transport refuses its version: see
    /// [`Transport::is_too_old`](quorate_transport::Transport::is_too_old). Call it whenever a
    /// message to such a peer is refused. A running recovery then fails, because that member is not
    /// lost, and may be a part of a working majority.
    pub fn handle_too_old(&mut self, peer: NodeId, now: Instant) {
        self.advance(now);
        self.refuse_recovery_beside(peer);
    }

    /// Fails a recovery, because a member is alive but cannot greet, and so answers no survey.
    pub(super) fn refuse_recovery_beside(&mut self, member: NodeId) {
        let is_member = self.membership().contains(member);
        if let Some(own) = self.admission.as_mut()
            && own.recovery.take_if(|_| is_member).is_some()
        {
            self.push_event(Event::NotRecovered(RecoverError::OldVersion { member }));
        }
    }

    #[inline(never)]
    pub(crate) fn handle_survey(&mut self, from: NodeId, survey: Survey) {
        if !self.surveys(from) {
            self.counters.0.dropped_messages += 1;
            return;
        }
        if self.is_admitted() {
            self.vote_in_recovery(from, survey);
        }
        let mut reply = self.report(from, survey);
        // The reply leaves when the vote is durable.
        reply.has_voted = self.has_vote_for(from, survey);
        self.reply_after_term(from, Message::SurveyReply(Box::new(reply)));
    }

    #[inline(never)]
    pub(crate) fn handle_survey_reply(&mut self, from: NodeId, reply: SurveyReply) {
        if let Some(own) = self.admission.as_mut()
            && let Some(attempt) = &mut own.recovery
            && reply.to.number == attempt.survey.number
            && attempt
                .replies
                .get(&from)
                .is_none_or(|known| known.term <= reply.term)
        {
            attempt.replies.insert(from, reply);
        } else {
            self.counters.0.dropped_messages += 1;
        }
    }

    /// Votes without comparing logs, unlike §5.4.1. The candidate compares them, because they
    /// cannot change after the votes. A member that knows a leader refuses.
    fn vote_in_recovery(&mut self, candidate: NodeId, survey: Survey) {
        if survey.vote_in > self.hard_state.term && self.leader.is_none() && !self.is_in_lease() {
            self.note_vote(survey.vote_in, candidate);
            if self.is_older_copy() {
                self.note_voted_disk(candidate);
            }
        }
    }

    fn has_vote_for(&self, candidate: NodeId, survey: Survey) -> bool {
        let term = survey.vote_in;
        let vote = Some(candidate);
        term > Term::ZERO && self.hard_state == HardState { term, vote }
    }

    fn report(&self, candidate: NodeId, to: Survey) -> SurveyReply {
        let id = self.config.id;
        let memberships = self.log.members();
        let is_witness = memberships.has_witness(id);
        // A leader that was about to remove itself may have the newest entries.
        let was_added =
            self.has_reached_admission() && memberships.iter().any(|it| it.membership.contains(id));
        let is_whole = self.superseded_by().is_none() && self.log.has_room();
        let has_lost = self.lacks_lost_entries() || self.is_older_copy();
        let mut records = self.seats().records().clone();
        // The candidate asks its own peers anyway.
        if candidate != id {
            self.add_newcomers(&mut records);
        }
        // An older copy cannot tell what it has lost.
        if has_lost && self.lacks_lost_entries() {
            let loss = Loss {
                last: self.lost,
                members: self.remembered_members(),
            };
            records.removed = loss.into_list();
            // The loss needs the whole list, which read replicas would share.
            for (_, contact) in &mut records.contacts {
                contact.is_read_replica = false;
            }
        }
        let commit = self.log.position_at(self.commit);
        SurveyReply {
            to,
            term: self.hard_state.term,
            leader: self.leader,
            membership: self.membership().with_records(records),
            last: self.log.last(),
            commit: commit.max(self.state_ahead()).unwrap_or_default(),
            holds_committed: to.committed.index <= self.log.start().index
                || self.log.holds(to.committed),
            is_admitted: self.is_admitted(),
            is_witness,
            has_lost,
            has_state: was_added && !is_witness && is_whole,
            has_voted: self.has_vote_for(candidate, to)
                && self.gate.is_durable(self.hard_state_gate),
        }
    }

    /// Appends the new membership, and leads it.
    fn take_over(
        &mut self,
        survivors: &Survivors<'_>,
        command: Option<Bytes>,
    ) -> Result<Recovery, RecoverError> {
        // A snapshot from the old leader was written before the vote, which is durable.
        debug_assert!(self.restoring.is_none());
        let holds = |position: Position| {
            position.index <= self.log.start().index || self.log.holds(position)
        };
        // A witness may know an entry as committed that no other survivor has. It could never
        // follow this log.
        let stays = |id: NodeId, reply: &SurveyReply| {
            (id == self.config.id || self.membership().contains(id)) && holds(reply.commit)
        };
        let staying = Vec::from_iter(survivors.all().filter(|(id, reply)| stays(*id, reply)));
        let dropped = survivors.all().filter_map(|(id, reply)| {
            let had = Loss::of(reply).map(|loss| loss.last).into_iter();
            let last = had.chain([reply.last]).find(|last| !holds(*last))?;
            Some((id, last))
        });
        let dropped = dropped.collect();
        let members = self
            .members_of(&staying)
            .map_err(|_| RecoverError::CanNotLead)?;
        let lost = survivors
            .asked()
            .into_iter()
            .filter(|id| !members.contains(*id))
            .collect();
        let disk = self.disk_record().ok_or(RecoverError::CanNotLead)?.disk;
        let lineage = self.next_id(disk);
        let members = self.with_forced_records(&members, Some(lineage));

        let term = self.hard_state.term;
        let index = self.log.last().index;
        // Everything that can fail is above, so a failed recovery leaves the log unchanged.
        self.become_follower(term, None, Cause::Recovered);
        self.proposals
            .begin_after(Position { term, index }, self.applied);
        // The command comes first, so that every log with the new members has it.
        if let Some(command) = command {
            self.append_own(Payload::Command(command));
        }
        let position = self.append_own(Payload::Membership(members));
        // The operator has accepted the loss.
        self.forget_loss();
        self.admit_by_force(position.index);
        // Lead only after the log names the new members, so that they are the quorum that commits
        // the entry. Each new voter has voted in this term.
        self.begin_leading(Cause::Recovered);
        self.term_start = position.index;
        self.reads.want_round();
        Ok(Recovery {
            position,
            lost,
            dropped,
        })
    }

    /// A voter that is not admitted yet becomes a learner, because the others could not commit
    /// without it.
    fn members_of(
        &self,
        staying: &[(NodeId, &SurveyReply)],
    ) -> Result<Membership, MembershipError> {
        let me = self.config.id;
        let before = self.membership();
        let votes = |(id, reply): &&(NodeId, &SurveyReply)| {
            *id == me || reply.is_admitted && before.is_voter(*id)
        };
        let voters = staying.iter().filter(votes).map(|(id, _)| *id);
        let learners = staying
            .iter()
            .filter(|member| !votes(member))
            .map(|(id, _)| *id);
        Membership::of_voters(voters.clone())?
            .with_witnesses(voters.filter(|id| before.is_witness(*id)))?
            .with_learners(learners.filter(|id| !before.is_witness(*id)))
    }
}
