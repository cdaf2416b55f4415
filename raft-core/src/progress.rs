//! A leader's view of one follower.

use core::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Lane, Transmit};

use crate::marks::PeerMarks;
use crate::queue::Queue;
use crate::{Append, Commit, Entries, Index, Message, Position, Snapshot, Term};

/// The value of `Raft::next_peer` when there is nothing to send until the next input.
pub(crate) const ALL_SENT: usize = usize::MAX;

/// Maximum time before a lost message is sent again, in heartbeat intervals.
const MAX_BACKOFF: u32 = 32;

/// Up to this many unanswered appends, each entry leaves at once.
const UNPACED_APPENDS: usize = 512;
/// At most this many appends before the limit wait for more entries.
const PACED_APPENDS: usize = 488;
/// Among those, the smallest append doubles after each of this many.
const APPENDS_OF_ONE_SIZE: usize = 32;

/// The progress of one follower.
///
/// `matched < next` always holds. Within a term, `matched` decreases only for a follower that has
/// lost acknowledged entries.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Progress {
    pub(crate) id: NodeId,
    /// The result of [`Raft::counts`](crate::Raft::counts).
    pub(crate) counts: bool,
    /// A witness is sent no commands.
    pub(crate) is_witness: bool,
    /// The follower has lost acknowledged entries and must become a learner.
    pub(crate) has_regressed: bool,
    /// The last entry that the follower is known to hold durably.
    pub(crate) matched: Index,
    /// The next entry to send.
    pub(crate) next: Index,
    pub(crate) mode: Mode,
    /// The last commit index that the follower was sent and can use.
    pub(crate) sent_commit: Index,
    /// The time of its last answer in this term.
    pub(crate) answered: Instant,
    /// The newest heartbeat round that it answered.
    pub(crate) round: u64,
    /// The end of its newest promise not to vote, on the leader's clock.
    pub(crate) promised_until: Instant,
    pub(crate) marks: PeerMarks,
    /// Set while the follower owes an answer.
    pub(crate) still: Option<Standstill>,
    /// After this many heartbeat intervals without progress, a message counts as lost.
    pub(crate) backoff: u32,
}

crate::saved::saved!(struct Progress {
    id, counts, is_witness, has_regressed, matched, next, mode, sent_commit, answered, round, marks,
    still, backoff, promised_until
});

/// What a follower is being sent.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) enum Mode {
    /// One append at a time, to find the last entry on which the logs agree.
    Probe {
        /// An append is unanswered.
        waiting: bool,
    },
    /// A stream of appends that does not wait for answers.
    Replicate { in_flight: Inflights },
    /// Nothing, until the driver provides a snapshot.
    AwaitSnapshot {
        /// The driver was asked.
        asked: bool,
    },
    /// A snapshot, one chunk at a time.
    SendSnapshot {
        snapshot: Snapshot,
        /// Bytes that have arrived.
        offset: u64,
        /// A chunk is unanswered.
        waiting: bool,
        /// A chunk was sent again. The follower may have restarted, so its next answer may have a
        /// lower offset.
        resync: bool,
    },
}

crate::saved::saved!(enum Mode {
    0 => Probe { waiting },
    1 => Replicate { in_flight },
    2 => AwaitSnapshot { asked },
    3 => SendSnapshot { snapshot, offset, waiting, resync },
});

/// A follower's progress, and since when it has not changed.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Standstill {
    pub(crate) matched: Index,
    pub(crate) snapshot_offset: u64,
    pub(crate) since: Instant,
}

crate::saved::saved!(struct Standstill {
    matched, snapshot_offset, since
});

impl Progress {
    /// The progress of a follower that a new leader knows nothing about. It starts to search at
    /// `next`.
    pub(crate) fn new(id: NodeId, next: Index, now: Instant) -> Self {
        Self {
            id,
            counts: true,
            is_witness: false,
            has_regressed: false,
            matched: Index::ZERO,
            next,
            mode: Mode::Probe { waiting: false },
            sent_commit: Index::ZERO,
            answered: now,
            round: 0,
            promised_until: Instant::ORIGIN,
            marks: PeerMarks::default(),
            still: None,
            backoff: 1,
        }
    }

    /// Makes an append. Without entries, it only asks whether the follower holds `previous`.
    #[inline(always)]
    pub(crate) fn append(
        &mut self,
        term: Term,
        commit: Index,
        previous: Position,
        entries: Entries,
    ) -> Transmit<Message> {
        debug_assert_eq!(previous.index, self.next.prev());
        let end = entries.last_position().map(|last| last.index);
        // The follower commits at most up to the end of the append.
        self.sent_commit = commit.min(end.unwrap_or(previous.index));
        match (&mut self.mode, end) {
            (Mode::Replicate { in_flight }, Some(end)) => {
                in_flight.sent(end, entries.encoded_len());
                self.next = end.next();
            }
            (Mode::Probe { waiting }, _) => *waiting = true,
            _ => {}
        }
        Transmit {
            to: self.id,
            lane: Lane::Log,
            message: Message::Append(Append {
                term,
                previous,
                commit,
                entries,
            }),
        }
    }

    /// Makes a message with a new commit index, for a follower that needs no entries.
    pub(crate) fn commit(&mut self, term: Term, commit: Index) -> Transmit<Message> {
        // The follower commits without comparing terms.
        debug_assert!(commit <= self.matched);
        self.sent_commit = commit;
        Transmit {
            to: self.id,
            lane: Lane::Log,
            message: Message::Commit(Commit { term, commit }),
        }
    }

    /// Handles an acknowledgement of all entries up to `index`. `start` is the start of the
    /// leader's log. Returns whether `matched` has increased.
    pub(crate) fn match_through(&mut self, index: Index, start: Index) -> bool {
        let is_news = index > self.matched;
        self.matched = self.matched.max(index);
        self.next = self.next.max(self.matched.next());
        match &mut self.mode {
            Mode::Replicate { in_flight } => in_flight.arrived(index),
            // The follower still needs the snapshot.
            Mode::SendSnapshot { snapshot, .. } if index < start.min(snapshot.position.index) => {}
            Mode::Probe { .. } | Mode::AwaitSnapshot { .. } | Mode::SendSnapshot { .. } => {
                // The answer may be to an older message than the last probe, and the probe may be
                // lost.
                self.next = self.matched.next();
                self.mode = Mode::Replicate {
                    in_flight: Inflights::new(),
                };
            }
        }
        is_news
    }

    /// Starts to search for the last common entry at `next`, or after `matched` if that is later.
    pub(crate) fn probe_from(&mut self, next: Index) {
        self.next = next.max(self.matched.next());
        self.mode = Mode::Probe { waiting: false };
    }

    /// Whether an unanswered message must count as lost. Call it when the follower answers a
    /// heartbeat, which shows that the follower is running.
    ///
    /// The decision depends on time, not on the number of heartbeats, because reads cause extra
    /// heartbeats. The time doubles with each loss in a row: on a slow link, copies would only make
    /// it slower.
    pub(crate) fn has_lost(&mut self, now: Instant, heartbeat_interval: Duration) -> bool {
        if !self.is_waiting() {
            self.still = None;
            self.backoff = 1;
            return false;
        }
        // A driver may need long to provide a snapshot, or may transfer it by other means.
        let backoff = match self.mode {
            Mode::AwaitSnapshot { .. } => MAX_BACKOFF,
            _ => self.backoff,
        };
        let matched = self.matched;
        let offset = self.snapshot_offset();
        let still = self
            .still
            .filter(|still| still.matched == matched && still.snapshot_offset == offset);
        match still {
            Some(Standstill { since, .. })
                if now.since(since) < heartbeat_interval.saturating_mul(backoff) =>
            {
                return false;
            }
            Some(_) => self.backoff = (self.backoff * 2).min(MAX_BACKOFF),
            None => self.backoff = (self.backoff / 2).max(1),
        }
        self.still = Some(Standstill {
            matched,
            snapshot_offset: offset,
            since: now,
        });
        still.is_some()
    }

    fn is_waiting(&self) -> bool {
        match &self.mode {
            Mode::Probe { waiting } | Mode::SendSnapshot { waiting, .. } => *waiting,
            Mode::Replicate { in_flight } => !in_flight.is_empty(),
            Mode::AwaitSnapshot { asked } => *asked,
        }
    }

    const fn snapshot_offset(&self) -> u64 {
        match &self.mode {
            Mode::SendSnapshot { offset, .. } => *offset,
            _ => 0,
        }
    }
}

/// The appends that a follower has not answered, oldest first.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Inflights {
    appends: Queue<Sent>,
    /// The encoded size of all entries in `appends`.
    bytes: usize,
}

#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Sent {
    last: Index,
    bytes: usize,
}

crate::saved::saved!(struct Inflights { appends, bytes });
crate::saved::saved!(struct Sent { last, bytes });

impl Inflights {
    pub(crate) const fn new() -> Self {
        Self {
            appends: Queue::new(),
            bytes: 0,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.appends.len()
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.appends.is_empty()
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether `waiting` entries are too few for a further append. Small appends would use up the
    /// window early in a round trip, and later entries would wait for all the rest of it.
    #[inline]
    pub(crate) fn wants_more_than(&self, waiting: u64, limit: usize) -> bool {
        let unpaced = limit.saturating_sub(PACED_APPENDS).max(UNPACED_APPENDS);
        let paced = self.len().checked_sub(unpaced);
        paced.is_some_and(|paced| (waiting.ilog2() as usize) < paced / APPENDS_OF_ONE_SIZE)
    }

    #[inline]
    fn sent(&mut self, last: Index, bytes: usize) {
        self.bytes = self.bytes.saturating_add(bytes);
        self.appends.push_back(Sent { last, bytes });
    }

    /// Removes the appends that an acknowledgement of `index` covers.
    #[inline]
    fn arrived(&mut self, index: Index) {
        while let Some(sent) = self.appends.front()
            && sent.last <= index
        {
            self.bytes = self.bytes.saturating_sub(sent.bytes);
            self.appends.pop_front();
        }
        debug_assert!(!self.is_empty() || self.bytes == 0);
    }
}
