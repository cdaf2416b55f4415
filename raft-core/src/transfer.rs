//! Leadership transfer (thesis §3.10).

use alloc::boxed::Box;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::{Cause, Event, Message, Raft, Role, TimeoutNow, TransferError, TransferLoss};

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Transfer {
    to: NodeId,
    /// When this leader gives up the transfer.
    until: Instant,
    /// When the successor was last told to stand for election.
    told: Option<Instant>,
}

crate::saved::saved!(struct Transfer {
    to, until, told
});

/// # Transferring the leadership
impl Raft {
    /// Transfers the leadership to another voter.
    ///
    /// It succeeds when [`Event::RoleChanged`] says that this node no longer leads. It fails with
    /// [`Event::TransferFailed`] after an election timeout, or if the successor is removed. Until
    /// then, this leader refuses lease reads and, once all [`LeasePermit`](crate::LeasePermit)s
    /// have expired, proposals.
    ///
    /// The successor stands for election once it has the whole log and all permits have expired, so
    /// lease reads stay correct. This leader gives no more permits in its term after that, even if
    /// the transfer fails.
    ///
    /// # Errors
    ///
    /// If the transfer cannot start. Nothing has changed then.
    pub fn transfer_leadership(&mut self, to: NodeId, now: Instant) -> Result<(), TransferError> {
        self.advance(now);
        self.close_proposals();
        if self.role != Role::Leader {
            let leader = self.leader;
            return Err(TransferError::NotLeader { leader });
        }
        if to == self.config.id {
            return Err(TransferError::LeadsAlready);
        }
        if let Some(to) = self.transferring() {
            return Err(TransferError::Transferring { to });
        }
        if !self.membership().can_lead(to) {
            return Err(TransferError::CanNotLead { to });
        }
        let peer = self.peers.iter().find(|peer| peer.id == to);
        if !peer.is_some_and(|peer| peer.counts && self.is_active(peer)) {
            return Err(TransferError::Silent { to });
        }
        self.begin_transfer(to);
        Ok(())
    }

    /// The successor, while this leader transfers its leadership.
    pub fn transferring(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }

    pub(crate) fn begin_transfer(&mut self, to: NodeId) {
        debug_assert!(self.role == Role::Leader && self.transfer.is_none());
        self.transfer = Some(Box::new(Transfer {
            to,
            until: self.now.max(self.permits_until) + self.config.election_timeout,
            told: None,
        }));
        self.counters.0.transfers += 1;
        // The answer brings a new mark, which `TimeoutNow` needs.
        self.reads.want_round();
        self.advance_transfer();
    }

    pub(crate) fn abort_transfer(&mut self, cause: TransferLoss) {
        if let Some(to) = self.transfer.take().map(|transfer| transfer.to) {
            self.push_event(Event::TransferFailed { to, cause });
        }
    }

    /// The successor, if proposals must stop so that it can catch up.
    pub(crate) fn refuses_proposals_for(&self) -> Option<NodeId> {
        self.transferring()
            .filter(|_| self.now >= self.permits_until)
    }

    /// Tells the successor to stand for election once it has the whole log, or gives up after the
    /// deadline.
    #[inline]
    pub(crate) fn advance_transfer(&mut self) {
        if let Some(&transfer) = self.transfer.as_deref() {
            self.continue_transfer(transfer);
        }
    }

    #[inline(never)]
    fn continue_transfer(&mut self, transfer: Transfer) {
        if self.now >= transfer.until {
            if self.is_retiring() {
                self.step_down_removed();
            } else {
                self.abort_transfer(TransferLoss::TimedOut);
            }
            return;
        }
        let is_due = transfer
            .told
            .is_none_or(|told| self.now.since(told) >= self.config.heartbeat_interval);
        let last = self.log.last().index;
        let peer = self.peers.iter().find(|peer| peer.id == transfer.to);
        // A removed leader hears nothing after it has left, so its proposals must be committed
        // before.
        let is_settled = !self.is_retiring() || self.commit == last;
        let is_ready = is_settled && peer.is_some_and(|peer| peer.matched == last);
        if is_ready
            && is_due
            && self.now >= self.permits_until
            && self.send_timeout_now(transfer.to)
        {
            // The message may arrive late, and members vote for the successor even while this
            // leader holds a lease.
            self.reads.end_leases();
            self.transfer = Some(Box::new(Transfer {
                told: Some(self.now),
                ..transfer
            }));
            if self.is_retiring() {
                self.step_down_removed();
            }
        }
    }

    /// The next deadline of a transfer.
    pub(crate) fn transfer_due(&self) -> Option<Instant> {
        let transfer = self.transfer.as_ref()?;
        let waits_for_permits = transfer.told.is_none() && self.now < self.permits_until;
        Some(if waits_for_permits {
            self.permits_until.min(transfer.until)
        } else {
            transfer.until
        })
    }

    /// Tells a member to stand for election. Returns false if no mark of the member is known yet.
    fn send_timeout_now(&mut self, to: NodeId) -> bool {
        debug_assert!(self.now >= self.permits_until, "a lease read may still run");
        let peer = self.peers.iter().find(|peer| peer.id == to);
        let Some(mark) = peer.and_then(|peer| peer.marks.newest()) else {
            return false;
        };
        let timeout = TimeoutNow {
            term: self.hard_state.term,
            last: self.log.last(),
            mark,
        };
        self.gate.send(Transmit {
            to,
            lane: Lane::Urgent,
            message: Message::TimeoutNow(timeout),
        });
        true
    }

    #[inline(never)]
    pub(crate) fn handle_timeout_now(&mut self, from: NodeId, timeout: TimeoutNow) {
        let age = self.marks.age(timeout.mark, self.now);
        let is_recent = age.is_some_and(|age| age < self.config.election_timeout);
        let is_from_leader = timeout.term == self.hard_state.term
            && self.role == Role::Follower
            && self.leader == Some(from);
        if !is_recent
            || !is_from_leader
            || timeout.last != self.log.last()
            || !self.is_promotable()
            || self.restoring.is_some()
            || self.hard_state.term.next() == self.hard_state.term
        {
            self.counters.0.dropped_messages += 1;
            return;
        }
        self.become_candidate(Cause::HandedOver { by: from });
    }
}
