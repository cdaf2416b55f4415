//! Linearizable reads on a member that does not lead: it asks the leader for the index (thesis
//! §6.4).

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use quorate_clocks::internal::mix;
use quorate_clocks::{Instant, NodeId, SplitMix64};
use quorate_transport::{Lane, Transmit};

use crate::relay::Requests;
use crate::{
    Cause, Event, Index, Message, ProposeTicket, Raft, ReadError, ReadLoss, ReadReply, ReadRequest,
    ReadTicket, Role,
};

/// The lowest number of a request. Until the first one, [`Forwarded::number`] is below it.
const MIN_NUMBER: u64 = 1 << 56;

/// Reads and proposals of this member that wait for an answer from the leader.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Forwarded {
    /// The number of the newest request. The first number after a restart is random: a late answer
    /// to a request from before the restart, with an older commit index, must not match. Reads and
    /// proposals share the numbers.
    number: u64,
    /// A request must be sent.
    wanted: bool,
    waiting: VecDeque<ForwardedRead>,
    /// `None` until the first forwarded proposal. Most groups of a `MultiRaft` never have one.
    pub(crate) proposals: Option<Box<Requests>>,
}

crate::saved::saved!(struct Forwarded {
    number, wanted, waiting, proposals
});

/// A read that waits for its index from the leader.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct ForwardedRead {
    ticket: ReadTicket,
    /// The number of the request that covers this read.
    number: u64,
    /// The read is lost if the leader has not answered by this time.
    until: Instant,
}

crate::saved::saved!(struct ForwardedRead {
    ticket, number, until
});

impl Forwarded {
    pub(crate) fn new(seed: u64) -> Self {
        Self::resume(SplitMix64::new(!seed).below(MIN_NUMBER))
    }

    /// The state that a sleeping member keeps, or `None` if a read or a proposal waits.
    pub(crate) fn rest(&self) -> Option<u64> {
        let has_proposals = self.proposals.as_ref().is_some_and(|open| !open.is_empty());
        let is_idle = self.waiting.is_empty() && !self.wanted && !has_proposals;
        is_idle.then_some(self.number)
    }

    /// Restores [`rest`](Self::rest).
    pub(crate) fn resume(number: u64) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// The earliest deadline.
    pub(crate) fn due(&self) -> Option<Instant> {
        let read = self.waiting.front().map(|read| read.until);
        match &self.proposals {
            None => read,
            Some(proposals) => read.into_iter().chain(proposals.due()).min(),
        }
    }

    pub(crate) fn next_proposal(&mut self) -> ProposeTicket {
        debug_assert!(self.number >= MIN_NUMBER);
        self.number += 1;
        ProposeTicket(self.number)
    }
}

/// # Reading on any member
impl Raft {
    /// Starts a linearizable read of *this* member's state, whether it leads or not.
    ///
    /// The result is exactly one [`Event::ReadReady`] or [`Event::ReadLost`]. The read is lost if
    /// the leader changes, or does not answer within an election timeout. All reads before the next
    /// [`poll_transmit`](Self::poll_transmit) share one request. Learners can read too.
    ///
    /// # Errors
    ///
    /// If no leader is known, or too many reads wait.
    pub fn read_anywhere(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.advance(now);
        if self.role == Role::Leader {
            return self.read(now);
        }
        if self.leader.is_none() {
            return Err(ReadError::NotLeader { leader: None });
        }
        let ticket = self.next_read_ticket()?;
        self.begin_numbering(&[]);
        let until = self.now + self.config.election_timeout;
        self.forwarded.wanted = true;
        self.next_peer.0 = 0;
        let number = self.forwarded.number + 1;
        self.forwarded.waiting.push_back(ForwardedRead {
            ticket,
            number,
            until,
        });
        Ok(ticket)
    }

    /// Call it before each request gets its number. The first number is chosen that late, because
    /// two starts then differ in the most ways.
    #[inline]
    pub(crate) fn begin_numbering(&mut self, command: &[u8]) {
        if self.forwarded.number < MIN_NUMBER {
            // Only half of the range, so that counting up cannot overflow.
            let random = mix(self.forwarded.number) ^ self.salt(command);
            self.forwarded.number = MIN_NUMBER + (random >> 1);
        }
    }

    /// Sends a request for the reads since the last one, or for a proposal. Returns whether there
    /// is a message to send.
    pub(crate) fn send_forwarded(&mut self) -> bool {
        if !self.forwarded.wanted {
            return self.forwarded.proposals.is_some() && self.send_proposal();
        }
        self.forwarded.wanted = false;
        self.forwarded.number += 1;
        let Some(to) = self.leader else {
            return false;
        };
        let request = ReadRequest {
            term: self.hard_state.term,
            number: self.forwarded.number,
        };
        self.gate.send(Transmit {
            to,
            lane: Lane::Urgent,
            message: Message::ReadRequest(request),
        });
        true
    }

    #[inline(never)]
    pub(crate) fn handle_read_reply(&mut self, from: NodeId, reply: ReadReply) {
        if reply.term > self.hard_state.term {
            self.become_follower(reply.term, None, Cause::HigherTerm { from });
            return;
        }
        let is_expected = self.leader == Some(from) && reply.number <= self.forwarded.number;
        if reply.term < self.hard_state.term || !is_expected {
            self.counters.0.dropped_messages += 1;
            return;
        }
        // The answer also covers earlier requests, whose answers were lost.
        while let Some(&ForwardedRead { ticket, number, .. }) = self.forwarded.waiting.front()
            && number <= reply.number
        {
            self.forwarded.waiting.pop_front();
            self.push_event(match reply.index {
                Some(index) => Event::ReadReady { ticket, index },
                None => Event::ReadLost {
                    ticket,
                    cause: ReadLoss::Refused,
                },
            });
        }
    }

    /// Ends the reads and proposals whose deadline has passed.
    pub(crate) fn expire_forwarded(&mut self) {
        if self.forwarded.proposals.is_some() {
            self.expire_proposals();
        }
        while let Some(&ForwardedRead { ticket, until, .. }) = self.forwarded.waiting.front()
            && until <= self.now
        {
            self.forwarded.waiting.pop_front();
            let cause = ReadLoss::NoAnswer;
            self.push_event(Event::ReadLost { ticket, cause });
        }
    }

    /// Ends all reads, and the proposals that were not sent, because the node we asked is no longer
    /// the leader.
    pub(crate) fn lose_forwarded(&mut self) {
        if self.forwarded.proposals.is_some() {
            self.refuse_unsent_proposals();
            self.end_proposals_to_stopped_leader();
        }
        self.forwarded.wanted = false;
        while let Some(ForwardedRead { ticket, .. }) = self.forwarded.waiting.pop_front() {
            let cause = ReadLoss::LeaderChanged;
            self.push_event(Event::ReadLost { ticket, cause });
        }
    }
}

// On the leader.
impl Raft {
    #[inline(never)]
    pub(crate) fn handle_read_request(&mut self, from: NodeId, request: ReadRequest) {
        let leads = self.role == Role::Leader && request.term == self.hard_state.term;
        if !leads || self.is_paused || !self.register_forwarded(from, request.number) {
            self.answer_read(from, request.number, None);
        }
    }

    pub(crate) fn answer_read(&mut self, to: NodeId, number: u64, index: Option<Index>) {
        let reply = ReadReply {
            term: self.hard_state.term,
            number,
            index,
        };
        self.reply_after_term(to, Message::ReadReply(reply));
    }
}
