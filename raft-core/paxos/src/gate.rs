//! The order between writes and messages: a message leaves only when the data behind it is durable.

use alloc::boxed::Box;
use alloc::collections::VecDeque;

use quorate_clocks::NodeId;
use quorate_transport::{Lane, Receipt, Transmit, Write};

use crate::{DiskRecord, Message, Record, Save, Tag};

/// The limit for the values in writes that the driver has not polled, because its disk is behind.
const MAX_WAITING_BYTES: usize = 64 << 20;

/// Writes on their way to the disk, and messages on their way to the nodes.
///
/// A node votes for itself by a message to itself. So its own vote waits for the disk like that of
/// any other.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
pub(crate) struct Gate {
    id: NodeId,
    /// Writes that the driver has not polled.
    writes: VecDeque<Write<Save>>,
    /// The size of the values in `writes`.
    bytes: usize,
    newest: Receipt,
    polled: Receipt,
    durable: Receipt,
    /// Messages that wait for a write, in the order of the writes.
    waiting: VecDeque<(Receipt, Transmit<Message>)>,
    ready: VecDeque<Transmit<Message>>,
    /// Messages to this node itself that are ready to be handled.
    own: VecDeque<Message>,
    /// No message leaves this node before this write is durable.
    opens_at: Receipt,
    /// The tag of each message that leaves.
    tag: Option<Tag>,
    limit: usize,
    dropped: u64,
}

impl Gate {
    pub(crate) fn new(id: NodeId, limit: usize) -> Self {
        Self {
            id,
            limit,
            ..Self::default()
        }
    }

    /// Whether the limit of writes that wait for the disk is reached. Then the node promises
    /// nothing more.
    pub(crate) const fn is_full(&self) -> bool {
        self.newest.0 - self.durable.0 >= self.limit as u64 || self.bytes >= MAX_WAITING_BYTES
    }

    /// Messages that were dropped because too many waited.
    pub(crate) const fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(crate) fn is_durable(&self, write: Receipt) -> bool {
        write <= self.durable
    }

    pub(crate) const fn hold_until(&mut self, write: Receipt) {
        self.opens_at = write;
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_durable(self.opens_at)
    }

    pub(crate) const fn set_tag(&mut self, tag: Tag) {
        self.tag = Some(tag);
    }

    pub(crate) fn write(&mut self, record: Record) -> Receipt {
        self.push(Save::Data(record))
    }

    /// Replaces the newest write if it is a record of the disk, too. So these do not pile up.
    pub(crate) fn write_disk(&mut self, record: DiskRecord) -> Receipt {
        if let Some(Write {
            what: Save::Disk(waiting),
            receipt,
        }) = self.writes.back_mut()
        {
            **waiting = record;
            return *receipt;
        }
        self.push(Save::Disk(Box::new(record)))
    }

    #[inline]
    fn push(&mut self, what: Save) -> Receipt {
        self.newest = self.newest.next();
        self.bytes += value_bytes(&what);
        self.writes.push_back(Write {
            receipt: self.newest,
            what,
        });
        self.newest
    }

    pub(crate) fn poll_write(&mut self) -> Option<Write<Save>> {
        let write = self.writes.pop_front()?;
        self.bytes -= value_bytes(&write.what);
        debug_assert_eq!(write.receipt, self.polled.next());
        debug_assert!(!self.writes.is_empty() || self.bytes == 0);
        self.polled = write.receipt;
        Some(write)
    }

    /// Handles the driver's confirmation. Writes that it has not polled do not count.
    pub(crate) fn written(&mut self, receipt: Receipt) {
        self.durable = self.durable.max(receipt.min(self.polled));
        while let Some((after, _)) = self.waiting.front()
            && *after <= self.durable
            && let Some((_, transmit)) = self.waiting.pop_front()
        {
            self.deliver(transmit);
        }
    }

    /// Sends a message once the write `after` is durable.
    pub(crate) fn send(&mut self, after: Receipt, to: NodeId, message: Message) {
        debug_assert!(after <= self.newest, "the message would wait forever");
        let transmit = Transmit {
            to,
            lane: Lane::Urgent,
            message,
        };
        if after <= self.durable {
            self.deliver(transmit);
            return;
        }
        let at = self.waiting.partition_point(|(gate, _)| *gate <= after);
        self.waiting.insert(at, (after, transmit));
        if self.waiting.len() > self.limit {
            self.waiting.pop_front();
            self.dropped += 1;
        }
    }

    fn deliver(&mut self, transmit: Transmit<Message>) {
        if transmit.to == self.id {
            self.own.push_back(transmit.message);
            return;
        }
        self.ready.push_back(transmit);
        if self.ready.len() > self.limit {
            self.ready.pop_front();
            self.dropped += 1;
        }
    }

    /// Counts from the last durable write, which this returns, and drops messages that are sent
    /// twice. So gates with the same future are equal.
    #[cfg(test)]
    pub(crate) fn renumber(&mut self) -> Receipt {
        let durable = self.durable;
        let waiting = self.waiting.iter_mut().map(|(after, _)| after);
        let writes = self.writes.iter_mut().map(|write| &mut write.receipt);
        let own = [&mut self.newest, &mut self.polled, &mut self.durable];
        for receipt in waiting.chain(writes).chain(own) {
            receipt.0 = receipt.0.saturating_sub(durable.0);
        }
        let waiting = core::mem::take(&mut self.waiting);
        for (receipt, transmit) in waiting {
            if self.waiting.iter().all(|(_, sent)| *sent != transmit) {
                self.waiting.push_back((receipt, transmit));
            }
        }
        durable
    }

    /// The next message to this node.
    pub(crate) fn poll_own(&mut self) -> Option<Message> {
        self.own.pop_front()
    }

    pub(crate) fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        if !self.is_open() {
            return None;
        }
        self.ready.front_mut()?.message.tag = self.tag;
        self.ready.pop_front()
    }
}

fn value_bytes(save: &Save) -> usize {
    match save {
        Save::Data(Record::Held { change, .. }) => change.value.as_deref().map_or(0, <[u8]>::len),
        _ => 0,
    }
}
