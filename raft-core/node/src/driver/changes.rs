//! Open membership changes, and handovers of the leadership.

use quorate_clocks::{Instant, NodeId};
use quorate_raft_core::{
    Entries, Fate, Membership, Payload, Position, Role, Snapshot, Term, TransferError, TransferLoss,
};

use super::Driver;
use crate::command::{ChangeReply, HandoverReply, MembersRequest, RecoverReply};
use crate::{ChangeFailed, Replicated, TransferFailed};

/// How many election timeouts a handover waits for the next leader after this node has stepped
/// down. Each election starts after one to two timeouts.
const MAX_LEADERLESS: u32 = 5;

#[derive(Default)]
pub(super) struct Changes {
    /// Membership changes without a result. There can be several if this node has led before.
    open: Vec<OpenChange>,
    handover: Option<Box<Handover>>,
    /// A recovery that waits for the survivors.
    pub(super) recovery: Option<RecoverReply>,
}

impl Changes {
    pub(super) fn handover_until(&self) -> Option<Instant> {
        self.handover.as_ref()?.until
    }
}

struct OpenChange {
    /// The entry that began the change.
    position: Position,
    /// Whether the joint membership is committed, and still has to be left.
    is_leaving: bool,
    reply: ChangeReply,
}

struct Handover {
    to: NodeId,
    /// The term of this node as the leader.
    term: Term,
    /// Set when this node has stepped down: how long to wait for the next leader.
    until: Option<Instant>,
    reply: HandoverReply,
}

impl<S: Replicated> Driver<'_, S> {
    pub(super) fn change_members(&mut self, request: MembersRequest, reply: ChangeReply) {
        if self.member.stop.is_due {
            let _ = reply.send(Err(ChangeFailed::Stopped));
            return;
        }
        let taken = match request {
            MembersRequest::Change(change) => self.raft.change_membership(&change, self.now),
            MembersRequest::LeaveJoint => self.raft.leave_joint(self.now),
        };
        match taken {
            Ok(position) => self.await_change(position, reply),
            Err(refused) => {
                let _ = reply.send(Err(ChangeFailed::Refused(refused)));
            }
        }
    }

    pub(super) fn await_change(&mut self, position: Position, reply: ChangeReply) {
        self.member.changes.open.push(OpenChange {
            position,
            is_leaving: false,
            reply,
        });
    }

    /// Answers the changes that these committed entries complete.
    pub(super) fn settle_changes(&mut self, entries: &Entries) {
        if self.member.changes.open.is_empty() {
            return;
        }
        for entry in entries {
            if let Payload::Membership(membership) = entry.payload {
                self.settle_change(entry.position, membership);
            }
        }
    }

    fn settle_change(&mut self, position: Position, membership: &Membership) {
        for mut open in std::mem::take(&mut self.member.changes.open) {
            // The next membership entry leaves the joint membership, even if a new leader wrote it.
            let is_next = open.is_leaving && position.index > open.position.index;
            if open.position == position && membership.is_joint() && membership.leaves_alone() {
                open.is_leaving = true;
                self.member.changes.open.push(open);
            } else if open.position == position || is_next {
                let _ = open.reply.send(Ok(position));
            } else {
                self.member.changes.open.push(open);
            }
        }
    }

    /// Answers the changes that a snapshot from the leader completes.
    pub(super) fn settle_covered_changes(&mut self, snapshot: &Snapshot) {
        for open in std::mem::take(&mut self.member.changes.open) {
            let membership = &snapshot.membership;
            let is_left = !membership.is_joint() || !membership.leaves_alone();
            if open.is_leaving && is_left {
                let _ = open.reply.send(Ok(snapshot.position));
            } else {
                self.member.changes.open.push(open);
            }
        }
    }

    pub(super) fn change_lost(&mut self, position: Position, fate: Fate) {
        if fate == Fate::InSnapshot {
            // The snapshot follows, and shows whether the joint membership has been left.
            let mut changes = self.member.changes.open.iter_mut();
            if let Some(open) = changes.find(|open| open.position == position) {
                open.is_leaving = true;
            }
            return;
        }
        let lost = |open: &mut OpenChange| open.position == position;
        for open in self.member.changes.open.extract_if(.., lost) {
            let _ = open.reply.send(Err(match fate {
                Fate::Replaced => ChangeFailed::Lost,
                Fate::Unknown | Fate::InSnapshot => ChangeFailed::Unknown,
            }));
        }
    }

    /// Transfers the leadership to a member, or to the best successor.
    pub(super) fn hand_over_to(&mut self, to: Option<NodeId>, reply: HandoverReply) {
        match self.begin_handover(to) {
            Err(failed) => {
                let _ = reply.send(Err(failed));
            }
            Ok(to) => {
                let term = self.raft.term();
                self.member.changes.handover = Some(Box::new(Handover {
                    to,
                    term,
                    until: None,
                    reply,
                }));
            }
        }
    }

    fn begin_handover(&mut self, to: Option<NodeId>) -> Result<NodeId, TransferFailed> {
        if self.member.stop.is_due {
            return Err(TransferFailed::Stopped);
        }
        let leader = self.raft.leader();
        if to.is_none() && self.raft.role() != Role::Leader {
            return Err(TransferError::NotLeader { leader }.into());
        }
        if let Some(to) = to.filter(|to| *to != self.member.id)
            && let Some(condition) = self.against_transfer(to)
        {
            let why = condition.to_string();
            return Err(TransferFailed::Unfit { to, why });
        }
        self.review_voters();
        let to = to.or_else(|| self.raft.successor());
        let to = to.ok_or(TransferFailed::NoSuccessor)?;
        self.raft.transfer_leadership(to, self.now)?;
        Ok(to)
    }

    pub(super) fn handover_failed(&mut self, to: NodeId, cause: TransferLoss) {
        if let Some(open) = self.member.changes.handover.take_if(|open| open.to == to) {
            let _ = open.reply.send(Err(match cause {
                TransferLoss::CanNotLead => TransferError::CanNotLead { to }.into(),
                _ => TransferFailed::GivenUp { to },
            }));
        }
    }

    /// Answers the open handover when there is a leader in a later term.
    pub(super) fn settle_handover(&mut self) {
        let term = self.raft.term();
        let leader = self.raft.leader();
        if let Some(leader) = leader
            && let Some(open) = self
                .member
                .changes
                .handover
                .take_if(|open| open.term < term)
        {
            // If the other member lost its election, this node can be the leader again.
            let ended = if leader == self.member.id {
                Err(TransferFailed::GivenUp { to: open.to })
            } else {
                Ok(leader)
            };
            let _ = open.reply.send(ended);
        }
        if self.raft.role() != Role::Leader
            && let Some(open) = &mut self.member.changes.handover
        {
            let timeout = self.raft.config().election_timeout;
            let until = self.now + timeout.saturating_mul(MAX_LEADERLESS);
            open.until.get_or_insert(until);
        }
    }

    /// Ends the open handover if nobody takes over. The other members may have stopped, too.
    pub(super) fn expire_handover(&mut self) {
        if self
            .member
            .changes
            .handover_until()
            .is_some_and(|until| until <= self.now)
        {
            self.end_handover(TransferFailed::NoLeader);
        }
    }

    pub(super) fn campaign(&mut self) -> Result<(), TransferFailed> {
        if self.member.stop.is_due {
            return Err(TransferFailed::Stopped);
        }
        self.raft
            .campaign(self.now)
            .map_err(TransferFailed::Refused)
    }

    /// Answers all open changes when this node can no longer learn their results.
    pub(super) fn end_changes(&mut self) {
        for open in std::mem::take(&mut self.member.changes.open) {
            let _ = open.reply.send(Err(ChangeFailed::Unknown));
        }
    }

    pub(super) fn end_handover(&mut self, why: TransferFailed) {
        if let Some(open) = self.member.changes.handover.take() {
            let _ = open.reply.send(Err(why));
        }
    }
}
