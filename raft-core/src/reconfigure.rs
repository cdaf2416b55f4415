//! Membership changes (Raft §6; thesis §4).

use alloc::vec::Vec;

use quorate_clocks::{Instant, NodeId};

use crate::progress::{Mode, Progress};
use crate::{
    Cause, ChangeError, Event, Index, Membership, MembershipChange, MembershipError, Payload,
    Position, Raft, Role, TransferLoss, Transition,
};

/// # Changing the members
impl Raft {
    /// The current members, from the newest membership entry of the log, committed or not.
    pub const fn membership(&self) -> &Membership {
        self.log.members().current()
    }

    /// The entry that set the current members; zero for the initial members.
    pub const fn membership_index(&self) -> Index {
        self.log.members().index()
    }

    /// The members at an entry, for a [`Snapshot`](crate::Snapshot) of the state there.
    ///
    /// `None` if the log does not contain the entry, or if this member joined later and does not
    /// know. Then do not take a snapshot there: its receiver would not know the members.
    pub fn membership_at(&self, index: Index) -> Option<&Membership> {
        self.log.membership_at(index)
    }

    /// Starts a change of the current members.
    pub fn change(&self) -> MembershipChange {
        MembershipChange::of(self.membership_index(), self.membership())
    }

    /// Changes the members, on the leader.
    ///
    /// Each member uses the new membership as soon as its log contains it. The change is done when
    /// [`Event::Committed`] contains the returned position. A change through a joint membership
    /// then needs a second entry, which the leader or [`leave_joint`](Self::leave_joint) appends.
    ///
    /// A leader that removes itself leads until the change is committed. Then it transfers its
    /// leadership to the new voter with the longest log, and steps down at the latest after an
    /// election timeout.
    ///
    /// ```
    /// # use quorate_clocks::{Instant, NodeId};
    /// # use quorate_raft_core::{ChangeError, Config, Raft, Recovered};
    /// # let config = Config::new(NodeId(1), [1, 2, 3].map(NodeId));
    /// # let now = Instant::ORIGIN;
    /// # let mut raft = Raft::start(config, Recovered::default(), None, now)?;
    /// // Replace n3 by n4. First let n4 receive the log as a learner.
    /// let change = raft.change().learner(NodeId(4));
    /// let result = raft.change_membership(&change, now);
    /// # assert_eq!(result, Err(ChangeError::NotLeader { leader: None }));
    /// // Later, retry while the error is `Pending` or `NotCaughtUp`.
    /// let change = raft.change().voter(NodeId(4)).remove(NodeId(3));
    /// let result = raft.change_membership(&change, now);
    /// # Ok::<(), quorate_raft_core::StartError>(())
    /// ```
    ///
    /// # Errors
    ///
    /// If the change is not possible. Nothing has changed then.
    pub fn change_membership(
        &mut self,
        change: &MembershipChange,
        now: Instant,
    ) -> Result<Position, ChangeError> {
        self.advance(now);
        self.may_change()?;
        // Invariant: if two memberships can be in use at the same time, their quorums overlap
        // (thesis §4.1). `may_change` has checked that the previous change is committed, so only
        // the current membership and the new one can be in use.
        let base = change.base();
        let newest = self.membership_index();
        // Refuse a change that was built from outdated members. A later entry that only records
        // disks or addresses does not count as a change.
        let is_current = |then: &Membership| {
            let now = self.membership();
            then == now && (then.records().read_replicas()).eq(now.records().read_replicas())
        };
        if base != newest && !self.membership_at(base).is_some_and(is_current) {
            return Err(ChangeError::Stale { base, newest });
        }
        if self.membership().is_joint() {
            return Err(ChangeError::Joint);
        }
        let target = change.target().map_err(ChangeError::Invalid)?;
        // A second member would end the pause of a sole one, and empty nodes join by themselves.
        if self.is_paused && self.has_always_been_alone() && target != *self.membership() {
            return Err(ChangeError::NotLeader { leader: None });
        }
        self.check_target(&target, change)?;
        let current = self.membership();
        let in_one_step = current.voters().is_one_step_from(target.voters());
        // Majorities overlap if the voters differ by one. Any other change goes through a joint
        // membership, which needs a quorum of both the old and the new voters (§6).
        let membership = match change.transition() {
            Transition::Shortest if in_one_step => target,
            Transition::Shortest | Transition::Joint => current.joint_with(&target, true),
            Transition::JointUntilLeft => current.joint_with(&target, false),
        };
        if membership.members().len() > Membership::MAX_MEMBERS {
            // A joint membership contains the old and the new members.
            return Err(ChangeError::Invalid(MembershipError::TooMany));
        }
        let next = self.with_records(&membership, Some(change));
        // The caller vouches for these. A witness cannot be seated as a learner first.
        let is_expected =
            |id| !current.is_voter(id) && (next.is_witness(id) || !change.needs_caught_up_voters());
        if let Some(id) = next
            .needed_open_seats(self.config.id)
            .find(|id| !is_expected(*id))
        {
            let matched = Index::ZERO;
            let last = self.log.last().index;
            return Err(ChangeError::NotCaughtUp { id, matched, last });
        }
        let is_open = |&id| next.is_voter(id) && is_expected(id) && !self.counts_in(&next, id);
        if next.members().iter().any(is_open) {
            // Only a leader can seat the new voters, so give them time.
            self.quorum_check_at = self.now + self.config.election_timeout;
        }
        Ok(self.append_membership(next))
    }

    /// Leaves a joint membership: only the new voters remain.
    ///
    /// # Errors
    ///
    /// If it is not possible. Nothing has changed then.
    pub fn leave_joint(&mut self, now: Instant) -> Result<Position, ChangeError> {
        self.advance(now);
        self.may_change()?;
        if !self.membership().is_joint() {
            return Err(ChangeError::NotJoint);
        }
        // `may_change` has checked that the joint entry is committed. From then on the old voters
        // cannot decide alone, so the new ones may (§6).
        let left = self.membership().left();
        Ok(self.append_membership(self.with_records(&left, None)))
    }

    /// Appends a membership without being the leader.
    pub(crate) fn append_forced(&mut self, membership: Membership) -> Position {
        // Use a term in which no leader has appended entries, as far as is known.
        let term = self.hard_state.term.next();
        self.become_follower(term, None, Cause::MembershipForced);
        let index = self.log.last().index;
        self.proposals
            .begin_after(Position { term, index }, self.applied);
        self.append_own(Payload::Membership(membership))
    }

    /// Checks whether this node can start any membership change.
    pub(crate) fn may_change(&mut self) -> Result<(), ChangeError> {
        self.close_proposals();
        if self.role != Role::Leader {
            let leader = self.leader;
            return Err(ChangeError::NotLeader { leader });
        }
        if let Some(to) = self.transferring() {
            return Err(ChangeError::Transferring { to });
        }
        // A new leader must first commit an entry of its term. Until then, another log may have an
        // uncommitted change of an earlier leader, which can still win. The quorums of the two
        // changes need not overlap (Ongaro, raft-dev, July 2015).
        if self.commit < self.term_start {
            return Err(ChangeError::NotReady);
        }
        let index = self.log.members().changed_at();
        if index > self.commit {
            return Err(ChangeError::Pending { index });
        }
        if self.awaits_binding() {
            let index = self.membership_index();
            return Err(ChangeError::Pending { index });
        }
        if !self.log.has_room() {
            return Err(ChangeError::LogFull);
        }
        Ok(())
    }

    fn check_target(
        &self,
        target: &Membership,
        change: &MembershipChange,
    ) -> Result<(), ChangeError> {
        let current = self.membership();
        if target.voters().is_empty() {
            return Err(ChangeError::NoVoters);
        }
        let keeps_replicas = change.read_replicas().all(|id| current.is_read_replica(id));
        if target == current && change.addresses().is_empty() && keeps_replicas {
            return Err(ChangeError::NothingChanges);
        }
        let members = target.members().len();
        let limit = self.config.max_outbox;
        if members > limit {
            return Err(ChangeError::TooManyForOutbox { members, limit });
        }
        let last = self.log.last().index;
        for &id in target.members() {
            let is_witness = target.is_witness(id);
            if current.contains(id) && is_witness != current.is_witness(id) {
                return Err(ChangeError::WitnessForGood { id });
            }
            let is_new = target.is_voter(id) && !current.is_voter(id) && !is_witness;
            let peer = self.peers.iter().find(|peer| peer.id == id);
            // While the seat is open, an acknowledgement can be a late one from an earlier member
            // with this id.
            let peer = peer.filter(|peer| peer.counts);
            let matched = peer.map_or(Index::ZERO, |peer| peer.matched);
            let lag = last.0.saturating_sub(matched.0);
            let is_behind = matched == Index::ZERO || lag > self.config.max_promotion_lag;
            // A voter that is far behind would delay commits until it has caught up (thesis
            // §4.2.1).
            if is_new && change.needs_caught_up_voters() && is_behind {
                return Err(ChangeError::NotCaughtUp { id, matched, last });
            }
        }
        Ok(())
    }

    fn append_membership(&mut self, membership: Membership) -> Position {
        debug_assert!(self.role == Role::Leader && self.commit >= self.term_start);
        debug_assert!(self.log.members().changed_at() <= self.commit);
        let position = self.append_own(Payload::Membership(membership));
        self.report_role();
        position
    }

    /// Handles a membership that the log has gained or lost, if any. Call it after each change of
    /// the log.
    #[inline]
    pub(crate) fn notice_members(&mut self) {
        if self.log.take_changed_members() {
            self.members_changed();
        }
    }

    fn members_changed(&mut self) {
        self.counters.0.membership_changes += 1;
        let membership = self.membership().clone();
        let me = self.config.id;
        let others = membership.members().iter().copied();
        self.others = others.filter(|&id| id != me).collect();
        self.notice_membership();
        if self.role == Role::Leader {
            self.track_members();
            if self
                .transferring()
                .is_some_and(|to| !membership.can_lead(to))
            {
                self.abort_transfer(TransferLoss::CanNotLead);
            }
            // A smaller quorum may already hold more entries.
            self.advance_commit();
            self.advance_reads();
        }
        let index = self.membership_index();
        let changed = Event::MembershipChanged { index, membership };
        self.replace_event(
            |event| matches!(event, Event::MembershipChanged { .. }),
            changed,
        );
    }

    /// Adds a [`Progress`] for each new member. Removed members keep theirs until the removal is
    /// committed, so that they learn of it.
    pub(crate) fn track_members(&mut self) {
        let membership = self.membership().clone();
        let next = self.log.last().index.next();
        for &id in &self.others {
            if !self.peers.iter().any(|peer| peer.id == id) {
                self.peers.push(Progress::new(id, next, self.now));
            }
        }
        self.peers.sort_unstable_by_key(|peer| peer.id);
        for peer in &mut self.peers {
            // A removed witness still holds no commands.
            let leaves = peer.is_witness && !membership.contains(peer.id);
            peer.is_witness = leaves || membership.is_witness(peer.id);
        }
        self.recount();
    }

    /// Completes a committed membership change: forgets removed members, leaves a joint membership,
    /// or steps down.
    ///
    /// `before` is the commit index that this member knew until now.
    #[inline(never)]
    pub(crate) fn membership_committed(&mut self, before: Index) {
        self.notice_committed(before);
        if self.role != Role::Leader || self.membership_index() > self.commit {
            return;
        }
        let membership = self.membership().clone();
        // The newest membership is committed. Send the commit index to the removed members before
        // their progress is dropped: they get no more appends or heartbeats.
        let gone = |peer: &Progress| !membership.contains(peer.id);
        for at in 0..self.peers.len() {
            if self.peers.get(at).is_some_and(gone) {
                self.send_commit(at);
            }
        }
        self.peers.retain(|peer| !gone(peer));
        if membership.is_joint() {
            // Only a committed joint membership may be left (§6). Otherwise the old and the new
            // voters could each elect a leader. If this leader fails first, the next one gets here
            // through `advance_commit`.
            if membership.leaves_alone() && self.log.has_room() && !self.awaits_binding() {
                let left = self.with_records(&membership.left(), None);
                self.append_own(Payload::Membership(left));
            }
        } else if !membership.is_voter(self.config.id) {
            // A leader that removed itself had to lead until now, to commit the change (thesis
            // §4.2.2).
            self.retire();
        }
    }

    /// Transfers the leadership of a removed leader (thesis §4.2.2, §3.10).
    fn retire(&mut self) {
        self.broadcast_commit();
        if self.transferring().is_some() {
            return;
        }
        match self.successor() {
            Some(successor) => self.begin_transfer(successor),
            None => self.step_down_removed(),
        }
    }

    /// Whether this node still leads although its removal is committed.
    pub(crate) fn is_retiring(&self) -> bool {
        let membership = self.membership();
        self.role == Role::Leader
            && self.membership_index() <= self.commit
            && !membership.is_joint()
            && !membership.is_voter(self.config.id)
    }

    /// Steps down after a removal. First sends the commit index to the others, because they may not
    /// learn of the change otherwise (thesis §4.2.2).
    pub(crate) fn step_down_removed(&mut self) {
        debug_assert!(self.is_retiring());
        self.broadcast_commit();
        self.become_follower(self.hard_state.term, None, Cause::Removed);
    }

    fn broadcast_commit(&mut self) {
        for at in 0..self.peers.len() {
            self.send_commit(at);
        }
    }

    /// Sends the commit index to a follower, if it can use it.
    fn send_commit(&mut self, at: usize) {
        let Some(peer) = self.peers.get_mut(at) else {
            return;
        };
        if !matches!(peer.mode, Mode::Replicate { .. }) {
            return;
        }
        if peer.is_witness && peer.next <= self.commit {
            // A witness gets entries only when they can be committed, so it may lack some.
            let append = self.append_older(at);
            append.into_iter().for_each(|append| self.gate.send(append));
            self.next_peer.0 = 0;
            return;
        }
        let known = self.commit.min(peer.matched);
        if known > peer.sent_commit {
            self.gate.send(peer.commit(self.hard_state.term, known));
        }
    }

    pub(crate) fn other_voters(&self) -> Vec<NodeId> {
        let votes = |id: &NodeId| self.membership().is_voter(*id);
        self.others.iter().copied().filter(votes).collect()
    }
}
