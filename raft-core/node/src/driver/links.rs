//! The reports between nodes, and the evidence on the voters. A [host](crate::host) exchanges the
//! reports for all its groups.

use std::mem;

use quorate_clocks::NodeId;
use quorate_raft_core::{LinkReport, Message, Role};
use quorate_transport::{Lane, Refused, Transmit};

use super::Driver;
use crate::Replicated;
use crate::health::Observed;

impl<S: Replicated> Driver<'_, S> {
    /// Ends the inputs of a turn.
    #[inline]
    pub(super) fn watch_voters(&mut self) {
        if !self.common.is_host && self.now >= self.common.links.due() {
            self.send_link_reports();
        }
        if self.member.lag.is_due(self.now) {
            self.advance_lag();
        }
    }

    #[cold]
    fn send_link_reports(&mut self) {
        let members = self.raft.membership();
        let leader = self.raft.leader();
        (self.common.links).retain(|id| members.contains(id) || Some(id) == leader);
        let has_expired = self.outlet.has_expired_certificate();
        let loses_large_packets = |peer| self.outlet.loses_large_packets(peer);
        for (to, report) in self
            .common
            .poll_links(has_expired, loses_large_packets, self.now)
        {
            // A report takes the same way as a vote, so that it shows whether a vote would arrive.
            if !self.raft.reaches(to) {
                continue;
            }
            let lane = Lane::Urgent;
            let message = self.raft.seal(to, Message::LinkReport(report.into()));
            match self.outlet.send(Transmit { to, lane, message }, self.now) {
                Ok(()) => self.member.counters.messages_sent += 1,
                Err(Refused::Unreachable(_)) => self.raft.handle_unreachable(to, self.now),
                Err(_) => {}
            }
        }
    }

    pub(super) fn take_link_report(&mut self, from: NodeId, report: LinkReport) {
        if report.is_receiving {
            self.raft.handle_busy_link(from, self.now);
        }
        self.common.links.handle_report(from, report);
    }

    pub(super) fn take_arriving(&mut self, from: NodeId) {
        self.raft.handle_busy_link(from, self.now);
        self.common.links.handle_arriving(from);
    }

    #[cold]
    fn advance_lag(&mut self) {
        let timeout = self.raft.config().election_timeout;
        (self.member.lag).advance(self.raft.commit(), timeout, self.now);
        self.check_room_for_snapshot();
        self.review_voters();
    }

    /// A snapshot uses up free space while it is written, and the old one goes a moment later. So
    /// the measurement counts only if no snapshot has been under way since the last check.
    fn check_room_for_snapshot(&mut self) {
        let member = &mut *self.member;
        let is_receiving = member
            .transfers
            .as_ref()
            .is_some_and(|it| it.has_incoming());
        let snapshots = &mut member.snapshots;
        let resting_at = (snapshots.is_idle() && !is_receiving).then_some(snapshots.durable);
        let was_resting_at = mem::replace(&mut snapshots.resting_at, resting_at);
        if resting_at.is_some() && resting_at == was_resting_at && !member.apply.is_on_disk {
            // A spare file takes free space, which the next snapshot gets back.
            let reserved_bytes = match snapshots.spare {
                Some(_) => 0,
                None => self.common.limits.reserved_bytes,
            };
            let bytes = snapshots.state_bytes.saturating_add(reserved_bytes);
            self.common.space.expect(member.disk.slot, bytes);
        }
    }

    /// Lets the choice of a successor use the present evidence.
    pub(super) fn review_voters(&mut self) {
        if self.raft.role() != Role::Leader {
            return;
        }
        let observed = Observed {
            overdue: self.member.lag.overdue(),
            troubles: self.common.links.troubles().cloned(),
            free_bytes: None,
        };
        let raft = self.raft.status();
        let members = raft.membership.members().iter();
        let found = members.map(|&id| (id, observed.conditions(&raft, id)));
        let found = found.filter(|(_, it)| !it.is_empty()).collect();
        self.tell_health(|health, _| health.handle_review(found));
    }

    /// The disk has refused a snapshot, although it had `free_bytes`.
    pub(super) fn note_no_room(&mut self, free_bytes: u64) {
        let mut bytes = free_bytes.saturating_add(1);
        if !self.member.apply.is_on_disk {
            bytes = bytes.max(self.member.snapshots.state_bytes);
        }
        let needed = bytes.saturating_add(self.common.limits.reserved_bytes);
        (self.common.space).handle_refusal(self.member.disk.slot, needed);
    }
}
