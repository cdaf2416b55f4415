//! Proposals on a member that does not lead: it asks the leader to append them.
//!
//! The member sends each request once. The answer names the position of the command, and the member
//! then watches that position like a proposal of its own.

use alloc::collections::{BTreeMap, VecDeque};
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::entries::ENTRY_OVERHEAD;
use crate::{
    Cause, Event, Fate, Message, Position, ProposeError, ProposeReply, ProposeRequest,
    ProposeTicket, Raft, Role, Term,
};

/// Maximum number of requests that are sent and not answered. More could overflow the leader's
/// queue of answers, or wait there until their deadline, and their commands would run without a
/// known result.
const MAX_SENT: usize = 256;
/// Requests that are still on a long link wait in no queue. So as long as no answer is overdue,
/// [`MAX_SENT`] further ones may leave within each such time. No timer sends them: they leave
/// with a later proposal or answer.
const PACE: Duration = Duration::from_millis(5);

/// Requests of this member without an answer.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Requests {
    unsent: VecDeque<(ProposeTicket, Bytes)>,
    /// Ordered by ticket and by deadline.
    sent: VecDeque<Request>,
    /// The size of all commands in both queues, with an overhead for each.
    cost: usize,
    /// The most time that was left until a deadline, when this leader answered.
    best_margin: Option<Duration>,
}

crate::saved::saved!(struct Requests {
    unsent, sent, cost, best_margin
});

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Request {
    ticket: ProposeTicket,
    to: NodeId,
    term: Term,
    until: Instant,
    cost: usize,
}

crate::saved::saved!(struct Request {
    ticket, to, term, until, cost
});

impl Requests {
    pub(crate) fn is_empty(&self) -> bool {
        self.unsent.is_empty() && self.sent.is_empty()
    }

    /// The earliest deadline.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.sent.front().map(|request| request.until)
    }

    fn may_send(&self, now: Instant, timeout: Duration) -> bool {
        let Some(earlier) = self.sent.len().checked_sub(MAX_SENT) else {
            return true;
        };
        let age = |at: usize| timeout.saturating_sub(self.sent[at].until.since(now));
        let round_trip = timeout.saturating_sub(self.best_margin.unwrap_or(timeout));
        age(earlier) >= PACE && age(0) < round_trip + round_trip / 4
    }

    /// Removes the request that this reply answers.
    fn take_answered(
        &mut self,
        from: NodeId,
        reply: ProposeReply,
        now: Instant,
    ) -> Option<ProposeTicket> {
        let ticket = ProposeTicket(reply.number);
        let at = self.sent.binary_search_by_key(&ticket, |sent| sent.ticket);
        let request = *self.sent.get(at.ok()?)?;
        let is_in_term = |position: Position| position.term == request.term;
        if from != request.to
            || reply.session != ticket.session()
            || !reply.position.is_none_or(is_in_term)
        {
            return None;
        }
        self.sent.remove(at.ok()?);
        self.cost -= request.cost;
        debug_assert_eq!(self.is_empty(), self.cost == 0);
        self.best_margin = self.best_margin.max(Some(request.until.since(now)));
        Some(ticket)
    }
}

impl ProposeTicket {
    /// Tickets count up from a random number. Their upper half identifies the incarnation of the
    /// member.
    const fn session(self) -> u64 {
        self.0 >> 32
    }
}

/// # Proposing on any member
impl Raft {
    /// Proposes a command on any member. A member that does not lead asks the leader to append it.
    ///
    /// The result is exactly one event with the returned ticket:
    ///
    /// | event | the command |
    /// |---|---|
    /// | [`Event::ProposalPlaced`] | is in the leader's log. Then it ends like a [proposal](Self::propose) of this node |
    /// | [`Event::ProposalRefused`] | never runs. Retry it here or on the leader |
    /// | [`Event::ProposalUnanswered`] | may run or not, because the leader did not answer within an election timeout, or [has stopped](Self::handle_stopped) |
    ///
    /// The command runs at most once, even if the transport repeats messages. At most 256 requests
    /// are on their way, and the others wait here. So a single burst leaves at 256 for each round
    /// trip. While further proposals keep coming, a long link takes up to 256 in each 5 ms.
    ///
    /// # Errors
    ///
    /// If no leader is known, or a limit is reached. The error contains the command.
    pub fn propose_anywhere(
        &mut self,
        command: Bytes,
        now: Instant,
    ) -> Result<ProposeTicket, ProposeError> {
        self.advance(now);
        let cost = command.len() + ENTRY_OVERHEAD;
        let limit_bytes = self.config.max_uncommitted_bytes;
        let requests = self.forwarded.proposals.get_or_insert_default();
        let waiting_bytes = requests.cost + self.events.len() * ENTRY_OVERHEAD;
        if waiting_bytes > 0 && waiting_bytes.saturating_add(cost) > limit_bytes {
            return Err(ProposeError::Full {
                waiting_bytes,
                limit_bytes,
                command,
            });
        }
        if self.leader.is_none() {
            let leader = None;
            return Err(ProposeError::NotLeader { leader, command });
        }
        self.begin_numbering(&command);
        if self.role == Role::Leader {
            let position = self.propose(command, now)?;
            let ticket = self.forwarded.next_proposal();
            self.push_event(Event::ProposalPlaced { ticket, position });
            return Ok(ticket);
        }
        let limit_bytes = self.config.max_command_bytes;
        if command.len() > limit_bytes {
            return Err(ProposeError::TooLarge {
                limit_bytes,
                command,
            });
        }
        let ticket = self.forwarded.next_proposal();
        let requests = self.forwarded.proposals.get_or_insert_default();
        requests.unsent.push_back((ticket, command));
        requests.cost += cost;
        self.next_peer.0 = 0;
        Ok(ticket)
    }

    /// Sends the next proposal to the leader. Returns whether there is a message to send.
    #[inline(never)]
    pub(crate) fn send_proposal(&mut self) -> bool {
        let (Some(to), Some(requests)) = (self.leader, &mut self.forwarded.proposals) else {
            return false;
        };
        if !requests.may_send(self.now, self.config.election_timeout) {
            return false;
        }
        let Some((ticket, command)) = requests.unsent.pop_front() else {
            return false;
        };
        let term = self.hard_state.term;
        requests.sent.push_back(Request {
            ticket,
            to,
            term,
            until: self.now + self.config.election_timeout,
            cost: command.len() + ENTRY_OVERHEAD,
        });
        let request = ProposeRequest {
            term,
            session: ticket.session(),
            number: ticket.0,
            command,
        };
        self.gate.send(Transmit {
            to,
            lane: Lane::Log,
            message: Message::ProposeRequest(request),
        });
        true
    }

    #[inline(never)]
    pub(crate) fn handle_propose_reply(&mut self, from: NodeId, reply: ProposeReply) {
        // The answer of a former leader counts, too: only that member knows what became of the
        // request.
        let requests = self.forwarded.proposals.as_mut();
        // The next request may have waited for this answer.
        self.next_peer.0 = 0;
        match requests.and_then(|requests| requests.take_answered(from, reply, self.now)) {
            None => self.counters.0.dropped_messages += 1,
            Some(ticket) => match reply.position {
                Some(position) => self.watch_proposal(ticket, position),
                None => self.push_event(Event::ProposalRefused { ticket }),
            },
        }
        if reply.term > self.hard_state.term {
            self.become_follower(reply.term, None, Cause::HigherTerm { from });
        }
    }

    /// Reports a proposal that a leader has appended, and its fate if that is already known.
    fn watch_proposal(&mut self, ticket: ProposeTicket, position: Position) {
        self.push_event(Event::ProposalPlaced { ticket, position });
        let is_committed = position.index <= self.commit;
        let newest_committed = self.log.term_at(self.commit).unwrap_or_default();
        let fate = if !is_committed && newest_committed > position.term {
            Some(Fate::Replaced)
        } else if !is_committed {
            None
        } else if position.index <= self.log.start().index {
            Some(Fate::Unknown)
        } else if !self.log.holds(position) {
            Some(Fate::Replaced)
        } else {
            // The application may have the entry already, without knowing whose it was.
            (position.index <= self.applied).then_some(Fate::Unknown)
        };
        match fate {
            Some(fate) => self.push_event(Event::ProposalLost { position, fate }),
            None => self.proposals.watch(position, is_committed, self.applied),
        }
    }

    /// Ends the proposals whose deadline has passed.
    #[inline(never)]
    pub(crate) fn expire_proposals(&mut self) {
        let Some(requests) = &mut self.forwarded.proposals else {
            return;
        };
        let was_full = requests.sent.len() >= MAX_SENT;
        while let Some(&Request {
            ticket,
            until,
            cost,
            ..
        }) = requests.sent.front()
            && until <= self.now
        {
            requests.sent.pop_front();
            requests.cost -= cost;
            self.events.push_back(Event::ProposalUnanswered { ticket });
        }
        // The leader does not answer. Refuse the unsent proposals too, because they have no
        // deadline of their own.
        if was_full && requests.sent.len() < MAX_SENT {
            self.refuse_unsent_proposals();
        }
    }

    /// Ends the proposals that went to a leader whose process seems to have stopped. Otherwise
    /// their callers would wait for an election timeout, although another member leads at once.
    pub(crate) fn end_proposals_to_stopped_leader(&mut self) {
        let (Some(term), Some(requests)) = (self.stopped_term(), &mut self.forwarded.proposals)
        else {
            return;
        };
        for request in requests.sent.iter_mut().take_while(|it| it.term <= term) {
            request.until = self.now;
        }
        self.expire_proposals();
    }

    /// Refuses the proposals that were not sent. The others wait for their answer, which even a
    /// former leader gives.
    #[inline(never)]
    pub(crate) fn refuse_unsent_proposals(&mut self) {
        let Some(requests) = &mut self.forwarded.proposals else {
            return;
        };
        requests.best_margin = None;
        for (ticket, command) in requests.unsent.drain(..) {
            requests.cost -= command.len() + ENTRY_OVERHEAD;
            self.events.push_back(Event::ProposalRefused { ticket });
        }
    }
}

// On the leader.
impl Raft {
    /// Appends the command of another member, and answers with its position at once.
    ///
    /// Only the first copy of a request gets an answer. A member that no longer leads refuses the
    /// requests that arrive late, so that the command can be retried on the next leader.
    #[inline(never)]
    pub(crate) fn handle_propose_request(&mut self, from: NodeId, request: ProposeRequest) {
        let ProposeRequest {
            term,
            session,
            number,
            command,
        } = request;
        if !self.proposals.decides(term, (from, session), number) {
            self.counters.0.dropped_messages += 1;
            return;
        }
        let leads = self.role == Role::Leader && self.hard_state.term == term;
        // Only a member will see the command committed.
        let is_taken = leads && self.membership().contains(from);
        let position = is_taken.then(|| self.propose(command, self.now).ok());
        let reply = ProposeReply {
            term: self.hard_state.term,
            session,
            number,
            position: position.flatten(),
        };
        self.reply_after_term(from, Message::ProposeReply(reply));
    }
}

/// The requests that this node has decided as the leader of its newest term, for each member and
/// session.
pub(crate) type Decided = BTreeMap<(NodeId, u64), Window>;

/// Recognises repeated numbers, like the replay window of IPsec (RFC 4303 §3.4.3).
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Window {
    newest: u64,
    /// Bit `n` says whether `newest - n` has arrived.
    arrived: u64,
}

crate::saved::saved!(struct Window {
    newest, arrived
});

impl Window {
    /// Whether the number arrives for the first time. False for numbers that are too old to know.
    pub(crate) fn admits(&mut self, number: u64) -> bool {
        let shift = |distance: u64| u32::try_from(distance).unwrap_or(u32::MAX);
        if number > self.newest {
            let ahead = shift(number - self.newest);
            self.arrived = self.arrived.checked_shl(ahead).unwrap_or(0) | 1;
            self.newest = number;
            return true;
        }
        let bit = 1_u64.checked_shl(shift(self.newest - number)).unwrap_or(0);
        let is_new = bit & !self.arrived != 0;
        self.arrived |= bit;
        is_new
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_window_admits_each_number_once(start in any::<u64>(), steps in prop::collection::vec(0_u64..200, 1..300)) {
            let mut window = Window::default();
            let mut arrived = BTreeSet::new();
            for step in steps {
                let number = start.saturating_add(step);
                let is_known = arrived.last().is_none_or(|newest| newest - number.min(*newest) < 64);
                prop_assert_eq!(window.admits(number), is_known && arrived.insert(number));
            }
        }
    }
}
