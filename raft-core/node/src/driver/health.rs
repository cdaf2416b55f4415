//! Feeds the [health machine](crate::health), and executes its actions.

use quorate_clocks::NodeId;
use quorate_raft_core::{Commitment, Explanation, Index, Message, PeerState, StateDigest};
use quorate_transport::{Lane, Refused, Transmit};

use super::Driver;
use crate::apply::ApplyJob;
use crate::command::MarkReply;
use crate::health::{Action, Condition, Facts, Health, Notice};
use crate::snapshots::TransferJob;
use crate::{ReadFailed, Replicated, Stall};

impl<S: Replicated> Driver<'_, S> {
    #[inline]
    pub(super) fn facts(&self) -> Facts<'_> {
        Facts {
            raft: self.raft,
            options: &self.common.options,
            applied: self.member.apply.applied,
            now: self.now,
        }
    }

    fn with_health<R>(&mut self, call: impl FnOnce(&mut Health, Facts<'_>) -> R) -> R {
        // A state that is ahead of its repaired log skips entries without a job.
        let apply = &self.member.apply;
        let is_idle = apply.batches() == 0;
        let facts = Facts {
            raft: self.raft,
            options: &self.common.options,
            applied: if is_idle {
                self.raft.applied()
            } else {
                apply.applied
            },
            now: self.now,
        };
        call(&mut self.member.health, facts)
    }

    /// Acts on an input at once, because the next input of this turn may choose a successor.
    pub(super) fn tell_health(&mut self, input: impl FnOnce(&mut Health, Facts<'_>)) {
        self.with_health(input);
        self.drain_health();
    }

    /// The condition of a member that answers no to `question`.
    pub(super) fn against(&self, id: NodeId, question: fn(Condition) -> bool) -> Option<Condition> {
        let conditions = self.member.health.conditions(id, self.facts());
        conditions.against(question)
    }

    /// The condition for which a transfer of the leadership to `to` is refused.
    pub(super) fn against_transfer(&self, to: NodeId) -> Option<Condition> {
        let expired = Condition::CertificateExpired;
        let has_expired = self.status_now().conditions(to).contains(expired);
        self.against(to, Condition::may_lead)
            .or_else(|| has_expired.then_some(expired))
    }

    /// Passes a greeting to the core. The reached members are read first, because the core forgets
    /// them if the greeting reveals that this member is an older copy.
    pub(super) fn pass_greeting(&mut self, from: NodeId, greeting: Message) {
        let present = self.member.health.would_be_late_copy().then(|| {
            let members = self.raft.membership().members().iter().copied();
            Vec::from_iter(members.filter(|id| *id != from && self.raft.reaches(*id)))
        });
        let was_copy = self.raft.is_older_copy();
        self.raft.handle_message(from, greeting, self.now);
        if let Some(present) = present.filter(|_| !was_copy && self.raft.is_older_copy()) {
            self.with_health(|health, facts| health.handle_late_copy(&present, facts));
        }
    }

    /// Begins a turn, after the finished batches were counted.
    pub(super) fn note_idle_workers(&mut self) {
        if self.member.disk.is_idle() {
            self.member.health.handle_disk_progress(self.now);
        }
        if self.member.apply.batches() == 0 {
            self.member.health.handle_apply_progress(self.now);
        }
    }

    pub(super) fn set_mark(&mut self, found_at: Option<Index>, reply: MarkReply) {
        self.with_health(|health, facts| health.set_mark(found_at, facts));
        self.execute_health(Some(reply));
    }

    #[inline]
    pub(super) fn drain_health(&mut self) {
        if self.member.health.is_due(self.now) {
            self.execute_health(None);
        }
    }

    #[inline(never)]
    fn execute_health(&mut self, mut mark_reply: Option<MarkReply>) {
        while let Some(action) = self.with_health(Health::poll) {
            match action {
                Action::Send(to, digest) => self.send_digest(to, digest),
                Action::SaveMark(mark) => {
                    let reply = mark_reply.take();
                    self.transfers().ask(TransferJob::Mark { mark, reply });
                }
                Action::SaveTie(tie) => self.transfers().ask(TransferJob::Tie(tie)),
                Action::SaveDoubts(doubts) => self.transfers().ask(TransferJob::Doubts(doubts)),
                Action::TakeDigest(index) if self.member.standing.has_state() => {
                    self.member.apply.ask(ApplyJob::Digest(index));
                }
                Action::TakeDigest(_) => {}
                Action::SetHandicaps(handicaps) => self.raft.set_handicaps(handicaps),
                // After a refusal, the machine tries again.
                Action::HandOver(to) => _ = self.raft.transfer_leadership(to, self.now),
                Action::ReleaseCallers => {
                    let leader = self.raft.leader();
                    let job = ApplyJob::FailReads(ReadFailed::NotLeader { leader });
                    self.member.proposals.abandon_placed();
                    self.member.apply.ask(job);
                }
                Action::Publish => {
                    let own = self.member.health.conditions(self.member.id, self.facts());
                    self.member.inbox.0.published.set_conditions(own);
                    self.publish();
                }
                Action::CountComparedDigest => self.member.counters.digests_compared += 1,
                Action::CountSkippedDigest => self.member.counters.digests_skipped += 1,
                Action::Log(notice) => {
                    log(self.member.id.0, self.common.options.digest_every, notice)
                }
            }
        }
    }

    fn send_digest(&mut self, to: NodeId, digest: StateDigest) {
        let lane = Lane::Urgent;
        let message = self.raft.seal(to, Message::Digest(digest));
        let sent = self.outlet.send(Transmit { to, lane, message }, self.now);
        if let Err(Refused::Unreachable(_)) = sent {
            self.raft.handle_unreachable(to, self.now);
        }
    }

    pub(super) fn may_send_state(&self) -> bool {
        self.against(self.member.id, Condition::may_send_state)
            .is_none()
    }

    /// Returns true, and tells the core, if this member must not send its state to a follower.
    pub(super) fn withholds_snapshot_from(&mut self, to: NodeId) -> bool {
        if self.may_send_state() {
            return false;
        }
        self.raft.provide_snapshot(to, None, self.now);
        self.tell_health(|health, facts| health.handle_withheld_snapshot(to, facts));
        true
    }

    pub(super) fn explain(&self) -> Explanation {
        let mut explanation = self.raft.explain(self.now);
        match self.member.health.stall() {
            Some(Stall::Disk) => explanation.commit = Commitment::DiskStalls,
            Some(Stall::StateMachine) => explanation.commit = Commitment::StateMachineStalls,
            None => {}
        }
        // The core knows nothing of a snapshot that travels as files.
        for (id, state) in &mut explanation.peers {
            let transfers = self.member.transfers.as_ref();
            if *state == PeerState::NeedsSnapshot
                && let Some((arrived, total)) = transfers.and_then(|it| it.delivered(*id))
            {
                *state = PeerState::TakesSnapshot { arrived, total };
            }
        }
        explanation
    }
}

fn log(id: u64, digest_every: u64, notice: Notice) {
    match notice {
        Notice::Stall(Some(stall)) => {
            tracing::warn!(
                id,
                "{stall}. A leader hands over if another member does better"
            );
        }
        Notice::Stall(None) => tracing::info!(id, "the disk and the state machine work again"),
        Notice::SlowDisk(took) => tracing::warn!(
            id,
            "the disk is slow: a sync of the log takes {took:.0?}. Check whether the volume is \
             throttled or failing"
        ),
        Notice::FastDisk => tracing::info!(id, "the disk is fast again"),
        Notice::NoRecentSlowSync => tracing::info!(id, "no recent sync has been slow"),
        Notice::Differs(member, index) => tracing::error!(
            id,
            member = member.0,
            index = index.0,
            digest_every,
            "the state of this member differs from the leader's: a command had another result \
             there, at this index or up to digest_every before. See NodeStatus::diverged"
        ),
        Notice::Marked(index) => tracing::error!(
            id,
            index = index.0,
            "the state of this member differs from that of the others. It hands over, and serves \
             no client, snapshot or backup. Fix the cause, and replace the member once the others \
             are a working majority"
        ),
        Notice::LateCopy => tracing::error!(
            id,
            "this member had taken part before it was recognised as an older copy of its disk. \
             Acknowledged writes may be lost, so check the data"
        ),
        Notice::MarkCleared => tracing::warn!(id, "the divergence is cleared on request"),
        Notice::Tie(index) => tracing::error!(
            id,
            index = index.0,
            "the members have different states, and no quorum agrees on one. They keep serving. \
             Fix the cause, and replace those with a wrong state, each while the others are a \
             working majority"
        ),
        Notice::TieEnded => tracing::info!(id, "the tie between the members' states has ended"),
        Notice::Doubt => tracing::warn!(
            id,
            "an older copy of a disk has returned, so this member may have different data. It does \
             not count for the failure tolerance until a comparison shows that its state is right. \
             If no comparison is possible, replace it"
        ),
        Notice::DoubtEnded => tracing::info!(id, "the state of this member is no longer in doubt"),
        Notice::SnapshotWithheld(to) => tracing::warn!(
            id,
            "{to} needs a snapshot, but the state of this leader has diverged. Start a member \
             with the right state. If none is left, run `quorate members clear-diverged {id}`"
        ),
    }
}
