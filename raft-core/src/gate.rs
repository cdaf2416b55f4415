//! The order between writes and messages: a message leaves only when the data behind it is durable.
//!
//! Raft requires a member to save its term, its vote and its entries before it answers (figure 2,
//! persistent state). The core never waits for the disk, so the answers wait here:
//!
//! | message | waits for |
//! |---|---|
//! | a request for a vote, a vote, and most other answers | the write of the term and the vote |
//! | an acknowledgement of entries that are not durable | all writes so far |
//! | a leader's append or heartbeat | nothing: its term was durable before its election |

#[cfg(test)]
mod renumber;

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use quorate_clocks::NodeId;
use quorate_transport::{Lane, Receipt, Transmit, Write};

use crate::entries::Batch;
use crate::log::Log;
use crate::queue::Queue;
use crate::{
    AppendOutcome, AppendReply, DiskRecord, Entries, HardState, Index, Message, Persist, Save,
    Snapshot, Term,
};

/// Writes on their way to the disk, and the messages that wait for them.
///
/// Durability is tracked by the number of the write, not by the index of an entry: an entry can be
/// written, replaced and written again, and only the last write counts.
///
/// Write numbers ascend: `durable <= polled <= newest`. Writes up to `closed` cannot take more
/// data; the one after it is open.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub(crate) struct Gate {
    /// The content of the open write.
    open: Open,
    /// Closed writes that the driver has not polled.
    sealed: VecDeque<Write<Save>>,
    newest: Receipt,
    closed: Receipt,
    polled: Receipt,
    durable: Receipt,
    /// The writes that are not durable.
    in_flight: Queue<InFlight>,
    /// The closed writes of the disk's record, with the number of the record, until
    /// `poll_saved_record` returns them.
    records: VecDeque<(Receipt, u64)>,
    /// The last entry that is durable.
    durable_index: Index,
    /// The size of the entries in `in_flight`.
    waiting_bytes: usize,
    /// Messages that can leave.
    ready: VecDeque<Transmit<Message>>,
    /// Messages that wait for a write, in the order of the writes. They stay here until they are
    /// polled.
    gated: VecDeque<(Receipt, Transmit<Message>)>,
    /// Acknowledgements that wait for a write. They are most of the messages, and small until they
    /// are polled.
    acks: Queue<Acknowledgement>,
    max_messages: usize,
    dropped: u64,
}

crate::saved::saved!(struct Gate {
    open, sealed, newest, closed, polled, durable, in_flight, durable_index, waiting_bytes, ready,
    gated, acks, max_messages, dropped, records
});

#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
struct Open {
    hard_state: Option<HardState>,
    snapshot: Option<Snapshot>,
    /// The first entry that is in no write yet. The write takes it and all later ones from the log.
    entries_from: Option<Index>,
    /// The disk's record and its number. It gets a write of its own, after the other fields.
    record: Option<(Box<DiskRecord>, u64)>,
}

crate::saved::saved!(struct Open {
    hard_state, snapshot, entries_from, record
});

/// Tells the leader `to` that the logs match up to `index`, once the write `after` is durable.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Acknowledgement {
    after: Receipt,
    to: NodeId,
    term: Term,
    index: Index,
}

crate::saved::saved!(struct Acknowledgement {
    after, to, term, index
});

impl Acknowledgement {
    #[inline(always)]
    const fn message(self) -> Transmit<Message> {
        let outcome = AppendOutcome::Matched { index: self.index };
        Transmit {
            to: self.to,
            lane: Lane::Urgent,
            message: Message::AppendReply(AppendReply {
                term: self.term,
                outcome,
            }),
        }
    }
}

/// A write that is not durable.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct InFlight {
    receipt: Receipt,
    /// The last entry that is durable after this write.
    through: Index,
    bytes: usize,
}

crate::saved::saved!(struct InFlight {
    receipt, through, bytes
});

impl Gate {
    pub(crate) fn new(durable_index: Index, max_messages: usize) -> Self {
        Self::resume(Receipt::default(), durable_index, max_messages, 0)
    }

    /// An idle gate whose last write was `receipt`.
    pub(crate) fn resume(
        receipt: Receipt,
        durable_index: Index,
        max_messages: usize,
        dropped: u64,
    ) -> Self {
        Self {
            open: Open::default(),
            sealed: VecDeque::new(),
            newest: receipt,
            closed: receipt,
            polled: receipt,
            durable: receipt,
            in_flight: Queue::new(),
            records: VecDeque::new(),
            durable_index,
            waiting_bytes: 0,
            ready: VecDeque::new(),
            gated: VecDeque::new(),
            acks: Queue::new(),
            max_messages,
            dropped,
        }
    }

    /// Whether everything is durable and no message waits.
    pub(crate) fn is_idle(&self) -> bool {
        self.durable == self.newest
            && self.in_flight.is_empty()
            && self.ready.is_empty()
            && self.gated.is_empty()
            && self.acks.is_empty()
    }

    /// The last entry that is durable.
    pub(crate) const fn durable_index(&self) -> Index {
        self.durable_index
    }

    pub(crate) fn is_durable(&self, receipt: Receipt) -> bool {
        receipt <= self.durable
    }

    /// The size of the entries that are not durable.
    pub(crate) const fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// The write after which everything decided so far is durable.
    pub(crate) const fn everything(&self) -> Receipt {
        self.newest
    }

    /// Messages dropped because too many waited.
    pub(crate) const fn dropped(&self) -> u64 {
        self.dropped
    }
}

// Writes.
impl Gate {
    /// Writes a term and a vote. Messages that depend on them must wait for the returned receipt.
    pub(crate) fn write_hard_state(&mut self, state: HardState) -> Receipt {
        self.open().hard_state = Some(state);
        self.newest
    }

    /// Writes entries that are being appended to the log.
    #[inline(always)]
    pub(crate) fn write_entries(&mut self, batch: &Batch) {
        let first = batch.first().index;
        let last = batch.last().index;
        let bytes = batch.cost();
        let open = self.open();
        open.entries_from = Some(open.entries_from.map_or(first, |from| from.min(first)));
        self.waiting_bytes += bytes;
        self.note(last, bytes);
    }

    /// Writes a snapshot that replaces the log. Call it while `log` still has its old entries.
    pub(crate) fn write_snapshot(&mut self, snapshot: Snapshot, log: &Log) -> Receipt {
        // An open write takes its entries from the log when it is closed. Close it now, before the
        // snapshot replaces them.
        self.seal(log);
        self.replace_from(Index::ZERO.next());
        let through = snapshot.position.index;
        self.open().snapshot = Some(snapshot);
        self.note(through, 0);
        self.newest
    }

    /// Writes a snapshot of this member's own state, after everything decided so far. Call it while
    /// `log` still has the entries of the open write.
    pub(crate) fn write_own_snapshot(&mut self, snapshot: Snapshot, log: &Log) {
        self.seal(log);
        self.append(Save::Snapshot(snapshot.into()));
    }

    /// Writes the disk's record. It replaces a record that is still in the open write.
    pub(crate) fn write_record(&mut self, record: &DiskRecord, number: u64) {
        self.open().record = Some((record.clone().into(), number));
    }

    /// Whether a record is on its way to the disk.
    pub(crate) fn is_writing_record(&self) -> bool {
        self.open.record.is_some() || !self.records.is_empty()
    }

    /// The number of the next record that has become durable.
    #[inline]
    pub(crate) fn poll_saved_record(&mut self) -> Option<u64> {
        let durable = self.durable;
        let saved = self.records.pop_front_if(|(after, _)| *after <= durable);
        saved.map(|(_, number)| number)
    }

    /// Keeps the confirmation of this write from counting for its record.
    pub(crate) fn skip_record(&mut self, receipt: Receipt) {
        self.records.retain(|(write, _)| *write != receipt);
    }

    /// Handles the removal of entries from the log: earlier writes no longer make an entry at
    /// `index` or later durable.
    pub(crate) fn replace_from(&mut self, index: Index) {
        // Without this, the late confirmation of the old entry at an index would count for the new
        // entry there, which is not on the disk yet (etcd-raft's "append ABA race").
        let kept = index.prev();
        self.durable_index = self.durable_index.min(kept);
        for write in self.in_flight.iter_mut() {
            write.through = write.through.min(kept);
        }
    }

    #[inline]
    fn is_open(&self) -> bool {
        self.closed < self.newest
    }

    /// The open write. Starts one if there is none.
    #[inline(always)]
    fn open(&mut self) -> &mut Open {
        if !self.is_open() {
            self.newest = self.newest.next();
        }
        &mut self.open
    }

    #[inline(always)]
    fn note(&mut self, through: Index, bytes: usize) {
        debug_assert!(self.is_open());
        let receipt = self.newest;
        match self.in_flight.back_mut() {
            Some(write) if write.receipt == receipt => {
                write.through = through;
                write.bytes += bytes;
            }
            _ => self.in_flight.push_back(InFlight {
                receipt,
                through,
                bytes,
            }),
        }
    }

    /// Closes the open write, which must have no record.
    fn close(&mut self, log: &Log) -> Write<Save> {
        debug_assert!(self.is_open() && self.open.record.is_none());
        self.closed = self.newest;
        let entries_from = self.open.entries_from.take();
        let persist = Persist {
            hard_state: self.open.hard_state.take(),
            snapshot: self.open.snapshot.take(),
            entries: entries_from.map_or_else(Entries::new, |from| log.entries_from(from)),
        };
        Write {
            receipt: self.newest,
            what: Save::Log(persist),
        }
    }

    /// Closes the open write, if any, and queues it for the driver.
    ///
    /// The record follows the change of the log, because it can rely on that change. For example,
    /// a new disk gives up its vote for the current term when it is admitted.
    #[inline(never)]
    fn seal(&mut self, log: &Log) {
        if !self.is_open() {
            return;
        }
        let record = self.open.record.take();
        if record.is_none() || self.open != Open::default() {
            let write = self.close(log);
            self.sealed.push_back(write);
        }
        if let Some((record, number)) = record {
            self.append(Save::Record(record));
            self.records.push_back((self.newest, number));
        }
    }

    /// Queues a whole write. The open write must be empty, and lends its number.
    fn append(&mut self, what: Save) {
        self.open();
        self.closed = self.newest;
        let receipt = self.newest;
        self.sealed.push_back(Write { receipt, what });
    }

    #[inline]
    pub(crate) fn has_write(&self) -> bool {
        self.polled < self.newest
    }

    pub(crate) fn poll_write(&mut self, log: &Log) -> Option<Write<Save>> {
        if self.open.record.is_some() && self.sealed.is_empty() {
            self.seal(log);
        }
        let write = if self.sealed.is_empty() && self.is_open() {
            self.close(log)
        } else {
            self.sealed.pop_front()?
        };
        debug_assert_eq!(write.receipt, self.polled.next());
        self.polled = write.receipt;
        Some(write)
    }

    /// Like [`poll_write`](Self::poll_write), if the next write consists of exactly the entries
    /// from `index` on.
    #[inline]
    pub(crate) fn poll_entries_from(&mut self, index: Index) -> Option<Receipt> {
        let open = &self.open;
        let has_others =
            open.hard_state.is_some() || open.snapshot.is_some() || open.record.is_some();
        if open.entries_from != Some(index) || has_others || !self.sealed.is_empty() {
            return None;
        }
        self.open.entries_from = None;
        self.closed = self.newest;
        self.polled = self.newest;
        Some(self.newest)
    }

    /// Handles the driver's confirmation that all writes up to `receipt` are durable. Writes that
    /// it has not polled do not count.
    pub(crate) fn written(&mut self, receipt: Receipt) {
        debug_assert!(self.durable <= self.polled && self.polled <= self.closed);
        // Invariant: the disk has the entries of the current log up to `durable_index`. Writes
        // become durable in their order, and `replace_from` has cut `through` where entries were
        // replaced. Raising `durable` is all it takes to release the waiting messages.
        let receipt = receipt.min(self.polled);
        if receipt <= self.durable {
            return;
        }
        self.durable = receipt;
        while let Some(write) = self.in_flight.front()
            && write.receipt <= receipt
        {
            self.durable_index = self.durable_index.max(write.through);
            self.waiting_bytes -= write.bytes;
            self.in_flight.pop_front();
        }
        debug_assert!(self.durable < self.newest || self.in_flight.is_empty());
        debug_assert!(!self.in_flight.is_empty() || self.waiting_bytes == 0);
    }
}

// Messages. Beyond `max_messages`, the oldest are dropped. To Raft, that is a loss in the network.
impl Gate {
    /// Sends a message that depends on no write.
    pub(crate) fn send(&mut self, transmit: Transmit<Message>) {
        self.ready.push_back(transmit);
        if self.ready.len() > self.max_messages {
            self.ready.pop_front();
            self.dropped += 1;
        }
    }

    /// Sends a message once the write `after` is durable.
    #[inline(always)]
    pub(crate) fn send_after(&mut self, after: Receipt, transmit: Transmit<Message>) {
        debug_assert!(after <= self.newest, "the message would wait forever");
        if self.is_durable(after) {
            self.send(transmit);
            return;
        }
        // Keep the queue sorted by write, so that a poll only has to look at its front.
        if self.gated.back().is_none_or(|(gate, _)| *gate <= after) {
            self.gated.push_back((after, transmit));
        } else {
            let at = self.gated.partition_point(|(gate, _)| *gate <= after);
            self.gated.insert(at, (after, transmit));
        }
        if self.gated.len() > self.max_messages {
            self.gated.pop_front();
            self.dropped += 1;
        }
    }

    /// Tells the leader of `term` that the logs match up to `index`, once everything decided so far
    /// is durable.
    ///
    /// The entries of one write share one acknowledgement.
    #[inline]
    pub(crate) fn acknowledge(&mut self, to: NodeId, term: Term, index: Index) {
        // Wait for the newest write, not only for that of the entries: the term in the
        // acknowledgement must be durable too.
        let after = self.everything();
        match self.acks.back_mut() {
            Some(ack) if (ack.after, ack.to, ack.term) == (after, to, term) => {
                ack.index = ack.index.max(index);
            }
            _ => {
                self.acks.push_back(Acknowledgement {
                    after,
                    to,
                    term,
                    index,
                });
                if self.acks.len() > self.max_messages {
                    self.acks.pop_front();
                    self.dropped += 1;
                }
            }
        }
    }

    /// Drops the waiting messages for a node, except greetings.
    pub(crate) fn drop_answers_to(&mut self, to: NodeId) {
        let stays =
            |it: &Transmit<Message>| it.to != to || matches!(it.message, Message::Greeting(_));
        self.ready.retain(stays);
        self.gated.retain(|(_, transmit)| stays(transmit));
        self.acks.retain_mut(|ack| ack.to != to);
    }

    #[inline]
    pub(crate) fn has_transmit(&self) -> bool {
        let gated = self.gated.front().map(|(after, _)| after);
        let ack = self.acks.front().map(|ack| &ack.after);
        let can_leave =
            |after: Option<&Receipt>| after.is_some_and(|&after| self.is_durable(after));
        !self.ready.is_empty() || can_leave(ack) || can_leave(gated)
    }

    #[inline(always)]
    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        // A message leaves only if its write is durable. The three queues may overtake each other,
        // because Raft tolerates messages in any order.
        //
        // Look before taking: messages are large, and each move costs time.
        if !self.ready.is_empty() {
            return self.ready.pop_front();
        }
        if let Some(&ack) = self.acks.front()
            && self.is_durable(ack.after)
        {
            self.acks.pop_front();
            return Some(ack.message());
        }
        let (after, _) = self.gated.front()?;
        if !self.is_durable(*after) {
            return None;
        }
        self.gated.pop_front().map(|(_, transmit)| transmit)
    }
}

#[cfg(test)]
mod tests;
