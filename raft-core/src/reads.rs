//! Linearizable reads on the leader, with a heartbeat round (thesis §6.4).

use alloc::collections::VecDeque;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::marks::ProvedMark;
use crate::{
    Config, Event, Heartbeat, Index, Message, Raft, ReadError, ReadLoss, ReadTicket, Role,
};

/// Maximum number of unanswered rounds that are remembered. Later rounds still confirm reads, but
/// their times are not known.
const MAX_ROUNDS: usize = 1024;

/// # Reading on the leader
impl Raft {
    /// Starts a linearizable read on the leader.
    ///
    /// The result is exactly one [`Event::ReadReady`] or [`Event::ReadLost`]. All reads before the
    /// next [`poll_transmit`](Self::poll_transmit) share one heartbeat round.
    #[inline]
    pub fn read(&mut self, now: Instant) -> Result<ReadTicket, ReadError> {
        self.advance(now);
        if self.role != Role::Leader || self.is_paused {
            return Err(ReadError::NotLeader {
                leader: self.leader.filter(|_| !self.is_paused),
            });
        }
        let ticket = self.next_read_ticket()?;
        self.register_read(Reader::Here(Tickets {
            first: ticket.0,
            last: ticket.0,
        }));
        Ok(ticket)
    }

    /// When the newest round that a majority has answered was sent.
    pub(crate) const fn round_confirmed_at(&self) -> Option<Instant> {
        self.reads.confirmed_sent_at
    }

    #[inline]
    pub(crate) fn next_read_ticket(&mut self) -> Result<ReadTicket, ReadError> {
        if !self.has_room_to_read() {
            let limit = self.reads.max_waiting;
            return Err(ReadError::Full { limit });
        }
        let ticket = ReadTicket(self.reads.next_ticket);
        self.reads.next_ticket += 1;
        Ok(ticket)
    }

    fn has_room_to_read(&self) -> bool {
        let waiting = self.reads.count + self.forwarded.len();
        waiting.saturating_add(self.events.len()) < self.reads.max_waiting
    }

    /// Registers the reads of another member. Returns false if too many reads wait.
    pub(crate) fn register_forwarded(&mut self, from: NodeId, number: u64) -> bool {
        let has_room = self.has_room_to_read();
        if has_room {
            self.register_read(Reader::Member(from, number));
        }
        has_room
    }

    #[inline]
    fn register_read(&mut self, reader: Reader) {
        debug_assert!(self.role == Role::Leader && !self.is_paused);
        self.reads.wait(reader);
        if self.others.is_empty() {
            self.send_round();
        }
    }

    /// Sends a heartbeat round if one is wanted. Returns whether there are messages to send.
    #[inline]
    pub(crate) fn send_round(&mut self) -> bool {
        let is_wanted = self.reads.wanted;
        if is_wanted {
            self.send_wanted_round();
        }
        is_wanted && !self.peers.is_empty()
    }

    #[inline(never)]
    fn send_wanted_round(&mut self) {
        if self.gate.durable_index() < self.log.last().index {
            self.watch_writes();
        }
        self.reads.wanted = false;
        self.reads.round += 1;
        self.counters.0.rounds += 1;
        // Keep the oldest rounds: they are answered first.
        if self.reads.sent.len() < MAX_ROUNDS {
            self.reads.sent.push_back((self.reads.round, self.now));
        }
        self.heartbeat_at = self.now + self.config.heartbeat_interval;
        // Before the heartbeats, because a full outbox drops its oldest messages.
        if self.wants_promises() {
            self.ask_for_promises();
        }
        let round = self.reads.round;
        let commit = self.commit;
        // Until an entry of its own term is committed, the leader does not know what is committed
        // (§8).
        let knows_commit = commit >= self.term_start;
        for peer in &mut self.peers {
            if knows_commit {
                peer.marks.hold(round, commit);
            }
            let ProvedMark {
                mark,
                commit: mark_commit,
            } = peer.marks.proved();
            let heartbeat = Heartbeat {
                term: self.hard_state.term,
                commit: commit.min(peer.matched),
                round,
                mark,
                mark_commit,
            };
            self.gate.send(Transmit {
                to: peer.id,
                lane: Lane::Urgent,
                message: Message::Heartbeat(heartbeat),
            });
        }
        // This node alone may be a quorum.
        self.advance_reads();
    }

    /// Confirms the reads whose round a majority has answered.
    pub(crate) fn advance_reads(&mut self) {
        // Invariant: a read sees every entry that was committed before the read began. If a quorum
        // answers a round that was sent after the read, no newer leader existed when the read
        // began. So this leader's commit index covers all those entries (thesis §6.4).
        let own = self.reads.round;
        let Some(confirmed) = self.reached_by_quorum(own, |peer| peer.round) else {
            return;
        };
        debug_assert!(confirmed <= own);
        // The answers show that this node still led when the round was sent, and no later.
        while let Some(&(round, at)) = self.reads.sent.front()
            && round <= confirmed
        {
            self.reads.confirmed_sent_at = Some(at);
            self.reads.sent.pop_front();
        }
        for peer in &mut self.peers {
            peer.marks.prove(confirmed);
        }
        // A new leader's commit index can be behind that of the previous leader until it commits an
        // entry of its own term (§8). The reads stay queued, and `advance_commit` calls this
        // function again.
        if self.commit < self.term_start {
            return;
        }
        if self.admission.is_some() && !self.admission.is_surely_settled() {
            self.send_verdicts(confirmed);
        }
        // The commit index at the start of the read would be enough. The current one is at least as
        // high, and need not be stored for each read.
        let index = self.commit;
        while let Some(&(reader, round)) = self.reads.waiting.front()
            && round <= confirmed
        {
            self.reads.waiting.pop_front();
            match reader {
                Reader::Here(tickets) => self.reads.confirmed.push_back((tickets, index)),
                Reader::Member(from, number) => {
                    self.reads.count -= 1;
                    self.answer_read(from, number, Some(index));
                }
            }
        }
    }

    /// Ends all waiting reads, because this node no longer leads.
    pub(crate) fn fail_reads(&mut self) {
        while let Some((reader, _)) = self.reads.waiting.pop_front() {
            match reader {
                Reader::Here(Tickets { first, last }) => {
                    for ticket in (first..=last).map(ReadTicket) {
                        self.reads.count -= 1;
                        let cause = ReadLoss::LeadershipLost;
                        self.push_event(Event::ReadLost { ticket, cause });
                    }
                }
                Reader::Member(from, number) => {
                    self.reads.count -= 1;
                    self.answer_read(from, number, None);
                }
            }
        }
    }
}

/// Waiting reads, and the heartbeat rounds that confirm them.
///
/// Only a round that is sent after a read can confirm it. Answers to earlier rounds say nothing
/// about the present (etcd #20418).
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Reads {
    next_ticket: u64,
    max_waiting: usize,
    /// The number of the newest round. It never restarts, so old answers cannot match new rounds.
    round: u64,
    /// A round must be sent.
    wanted: bool,
    /// Rounds that no majority has answered, and when they were sent.
    sent: VecDeque<(u64, Instant)>,
    /// When the newest round that a majority has answered in this term was sent.
    confirmed_sent_at: Option<Instant>,
    /// This leader gives no more leases in its term.
    leases_ended: bool,
    /// Reads, each with the round that confirms it.
    waiting: VecDeque<(Reader, u64)>,
    /// Confirmed reads of this node that were not polled, each with the entry that must be applied
    /// first.
    confirmed: VecDeque<(Tickets, Index)>,
    /// The number of reads in `waiting` and `confirmed`.
    count: usize,
}

crate::saved::saved!(struct Reads {
    next_ticket, max_waiting, round, wanted, sent, confirmed_sent_at, leases_ended, waiting,
    confirmed, count
});

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
enum Reader {
    /// The application of this node.
    Here(Tickets),
    /// Another member, with the number of its request.
    Member(NodeId, u64),
}

crate::saved::saved!(enum Reader {
    0 => Here(tickets),
    1 => Member(id, number),
});

/// Consecutive tickets. Reads that arrive together share one, so many cost little more than one.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Tickets {
    first: u64,
    last: u64,
}

crate::saved::saved!(struct Tickets {
    first, last
});

/// The fields of [`Reads`] that a sleeping member keeps.
#[derive(Clone, Copy)]
pub(crate) struct RestingReads {
    pub(crate) next_ticket: u64,
    pub(crate) round: u64,
    pub(crate) confirmed_sent_at: Option<Instant>,
    pub(crate) leases_ended: bool,
}

impl Reads {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            next_ticket: 0,
            max_waiting: config.max_reads,
            round: 0,
            wanted: false,
            sent: VecDeque::new(),
            confirmed_sent_at: None,
            leases_ended: false,
            waiting: VecDeque::new(),
            confirmed: VecDeque::new(),
            count: 0,
        }
    }

    /// The state that a sleeping member keeps.
    pub(crate) const fn rest(&self) -> RestingReads {
        RestingReads {
            next_ticket: self.next_ticket,
            round: self.round,
            confirmed_sent_at: self.confirmed_sent_at,
            leases_ended: self.leases_ended,
        }
    }

    /// Restores [`rest`](Self::rest).
    pub(crate) fn resume(config: &Config, rest: RestingReads) -> Self {
        Self {
            next_ticket: rest.next_ticket,
            round: rest.round,
            confirmed_sent_at: rest.confirmed_sent_at,
            leases_ended: rest.leases_ended,
            ..Self::new(config)
        }
    }

    /// Continues after rounds that were sent for this group by its node.
    pub(crate) fn catch_up(
        &mut self,
        round: u64,
        unanswered: Option<(u64, Instant)>,
        confirmed_sent_at: Option<Instant>,
    ) {
        self.round = round;
        self.sent.clear();
        self.sent.extend(unanswered);
        self.confirmed_sent_at = confirmed_sent_at;
    }

    /// Whether no read waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.count == 0 && self.confirmed.is_empty()
    }

    /// Whether a majority has answered every round, and no new one is wanted.
    pub(crate) fn is_answered(&self) -> bool {
        !self.wanted && self.sent.is_empty()
    }

    /// When the newest round was sent, unless a majority has answered it.
    pub(crate) fn newest_sent_at(&self) -> Option<Instant> {
        self.sent.back().map(|(_, at)| *at)
    }

    /// Registers a read, which the next round will confirm.
    fn wait(&mut self, reader: Reader) {
        // Not the current round: its heartbeats were sent before this read began.
        let round = self.round + 1;
        self.count += 1;
        self.wanted = true;
        if let Reader::Here(Tickets { last, .. }) = reader
            && let Some((Reader::Here(before), its_round)) = self.waiting.back_mut()
            && (*its_round, before.last + 1) == (round, last)
        {
            before.last = last;
            return;
        }
        self.waiting.push_back((reader, round));
    }

    pub(crate) fn has_confirmed(&self) -> bool {
        !self.confirmed.is_empty()
    }

    /// The next confirmed read, as an event.
    pub(crate) fn poll(&mut self) -> Option<Event> {
        let (ticket, index) = self.poll_ready()?;
        Some(Event::ReadReady { ticket, index })
    }

    /// The next confirmed read, and the entry that must be applied first.
    #[inline]
    pub(crate) fn poll_ready(&mut self) -> Option<(ReadTicket, Index)> {
        debug_assert!(self.count >= self.waiting.len() + self.confirmed.len());
        let (tickets, index) = self.confirmed.front_mut()?;
        let ticket = ReadTicket(tickets.first);
        let index = *index;
        self.count -= 1;
        if tickets.first == tickets.last {
            self.confirmed.pop_front();
        } else {
            tickets.first += 1;
        }
        Some((ticket, index))
    }

    /// Forgets the rounds of an earlier term.
    pub(crate) fn start_term(&mut self) {
        debug_assert!(self.waiting.is_empty(), "reads end with their term");
        self.sent.clear();
        self.confirmed_sent_at = None;
        self.wanted = false;
        self.leases_ended = false;
    }

    pub(crate) const fn end_leases(&mut self) {
        self.leases_ended = true;
    }

    pub(crate) const fn has_ended_leases(&self) -> bool {
        self.leases_ended
    }

    pub(crate) const fn want_round(&mut self) {
        self.wanted = true;
    }

    pub(crate) const fn round(&self) -> u64 {
        self.round
    }
}
