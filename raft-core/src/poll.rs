//! Outputs: messages to send, data to write, events for the application, and the next deadline.

use alloc::boxed::Box;

use quorate_clocks::Instant;
use quorate_transport::{Receipt, Transmit, Write};

use crate::progress::ALL_SENT;
use crate::{Event, EventRef, Index, Message, PersistRef, Raft, Role, Save, SaveRef};

/// # Asking the core what to do
impl Raft {
    /// The next message to send. It may already depend on a write: the core returns it only when
    /// that write is durable.
    ///
    /// Proposals and reads since the last call share one message for each peer.
    #[inline]
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        if self.admission.is_some() {
            let may_send = self.next_peer.0 != ALL_SENT || self.gate.has_transmit();
            return if may_send { self.poll_tagged() } else { None };
        }
        self.poll_any()
    }

    #[inline]
    pub(crate) fn poll_any(&mut self) -> Option<Transmit<Message>> {
        if self.gate.has_transmit() {
            return self.gate.poll_transmit();
        }
        match self.next_peer.0 {
            ALL_SENT => None,
            _ => self.next_transmit(),
        }
    }

    fn next_transmit(&mut self) -> Option<Transmit<Message>> {
        let has_message = match self.role {
            Role::Leader => self.send_round(),
            _ => self.send_forwarded(),
        };
        if has_message {
            self.gate.poll_transmit()
        } else {
            self.next_append()
        }
    }

    /// The next data to make durable: a change of the log, the disk's record, or your own snapshot.
    /// Confirm it with [`handle_written`](Self::handle_written).
    #[inline]
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write(&mut self) -> Option<Write<Save>> {
        if self.has_write() {
            self.next_write()
        } else {
            None
        }
    }

    fn next_write(&mut self) -> Option<Write<Save>> {
        self.close_proposals();
        self.gate.poll_write(&self.log)
    }

    /// The next thing for the application or the driver to do or to know.
    #[inline]
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<Event> {
        if self.has_event() {
            self.next_event()
        } else {
            None
        }
    }

    /// When to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let (due, other) = match self.role {
            Role::Leader => {
                let due = self.heartbeat_at.min(self.quorum_check_at);
                (due, self.transfer_due())
            }
            _ => (self.election_at, self.forwarded.due()),
        };
        let due = other.map_or(due, |other| due.min(other));
        let is_settled = || self.admission.is_surely_settled() && self.leader.is_some();
        if !self.admission.is_some() || is_settled() {
            debug_assert_eq!(self.ask_due(), None);
            return Some(due);
        }
        Some(self.ask_due().map_or(due, |ask| due.min(ask)))
    }

    /// Like [`poll_write`](Self::poll_write), but borrows the data until the next call. It is
    /// faster for a driver that writes on the thread that calls the core.
    ///
    /// ```
    /// # use quorate_raft_core::{Config, Instant, NodeId, Raft, Recovered};
    /// use quorate_raft_core::{SaveRef, Write};
    ///
    /// # let config = Config::new(NodeId(1), [NodeId(1)]);
    /// # let now = Instant::ORIGIN;
    /// # let mut raft = Raft::start(config, Recovered::default(), None, now)?;
    /// # let (mut log, mut record) = (Vec::new(), None);
    /// while let Some(Write { receipt, what }) = raft.poll_write_ref() {
    ///     match what {
    ///         // ... also write `hard_state` and `snapshot` ...
    ///         SaveRef::Log(write) => log.extend(write.entries.iter().map(|it| it.position)),
    ///         SaveRef::Record(newest) => record = Some(newest.clone()),
    ///         SaveRef::Snapshot(_) => unreachable!("this driver takes no snapshots"),
    ///     }
    ///     raft.handle_written(receipt, now); // Only after the fsync.
    /// }
    /// # assert!(!log.is_empty() && record.is_some());
    /// # Ok::<(), quorate_raft_core::StartError>(())
    /// ```
    #[inline]
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write_ref(&mut self) -> Option<Write<SaveRef<'_>>> {
        if !self.has_write() {
            self.lent.0.release();
            return None;
        }
        self.close_proposals();
        // Usually the write is exactly the newest batch, which the log can lend.
        if let Some(newest) = self.log.newest_entries().first_batch()
            && let Some(receipt) = self.gate.poll_entries_from(newest.first().index)
        {
            let what = SaveRef::Log(PersistRef {
                hard_state: None,
                snapshot: None,
                entries: self.log.newest_entries(),
            });
            return Some(Write { receipt, what });
        }
        let receipt = self.lend_write()?;
        let what = self.lent.0.last.as_ref()?.write.as_ref()?.into();
        Some(Write { receipt, what })
    }

    #[inline(never)]
    fn lend_write(&mut self) -> Option<Receipt> {
        let Write { receipt, what } = self.poll_write()?;
        self.lent.0.last_mut().write = Some(what);
        Some(receipt)
    }

    #[inline]
    pub(crate) fn has_write(&self) -> bool {
        self.log.has_open() || self.gate.has_write()
    }

    /// Like [`poll_event`](Self::poll_event), but leaves committed entries and snapshots in the
    /// core.
    ///
    /// Use it while the application is busy applying, so that other events do not wait.
    #[doc(hidden)]
    #[must_use = "the event is returned only once"]
    pub fn poll_notice(&mut self) -> Option<Event> {
        if let Some(event) = self.events.front()
            && !matches!(event, Event::Restore { .. })
        {
            return self.events.pop_front();
        }
        if self.reads.has_confirmed() {
            return self.reads.poll();
        }
        self.next_load()
    }

    /// On the leader, the committed entries that [`poll_event`](Self::poll_event) holds back until
    /// its own disk has them. A quorum of the other voters has them durably. Returns none while
    /// that disk is far behind, so that callers wait for it and are not refused.
    ///
    /// Only for a state that a crash forgets. Save no snapshot of it until
    /// [`durable`](Self::durable) has reached the snapshot's last entry.
    #[doc(hidden)]
    #[inline]
    #[must_use = "the event is returned only once"]
    pub fn poll_unsynced(&mut self) -> Option<Event> {
        if self.role != Role::Leader || self.applied == self.commit || self.has_event() {
            return None;
        }
        if self.is_disk_far_behind() {
            return None;
        }
        debug_assert!(self.restoring.is_none() && self.gate.durable_index() <= self.applied);
        self.next_committed(self.applied.next(), self.commit)
    }

    /// Like [`poll_event`](Self::poll_event), but borrows the event until the next call. It is
    /// faster for an application that runs on the thread that calls the core.
    ///
    /// ```
    /// # use quorate_clocks::{Instant, NodeId};
    /// # use quorate_raft_core::{Config, EventRef, Payload, Raft, Recovered};
    /// # let config = Config::new(NodeId(1), [NodeId(1)]);
    /// # let now = Instant::ORIGIN;
    /// # let mut raft = Raft::start(config, Recovered::default(), None, now)?;
    /// # while let Some(write) = raft.poll_write() { raft.handle_written(write.receipt, now); }
    /// # raft.propose("x = 1".into(), now)?;
    /// # while let Some(write) = raft.poll_write() { raft.handle_written(write.receipt, now); }
    /// let mut state = Vec::new();
    /// while let Some(event) = raft.poll_event_ref() {
    ///     match event {
    ///         EventRef::Committed { entries } => {
    ///             for entry in entries {
    ///                 if let Payload::Command(command) = entry.payload {
    ///                     state.extend_from_slice(command);
    ///                 }
    ///             }
    ///         }
    ///         EventRef::Other(event) => println!("{event:?}"),
    ///     }
    /// }
    /// assert_eq!(state, b"x = 1");
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[inline]
    #[must_use = "the event is returned only once"]
    pub fn poll_event_ref(&mut self) -> Option<EventRef<'_>> {
        if !self.has_event() {
            self.lent.0.release();
            return None;
        }
        if self.applies_newest_batch() {
            let entries = self.log.newest_entries();
            return Some(EventRef::Committed { entries });
        }
        if !self.lend_event() {
            return None;
        }
        let event = self.lent.0.last.as_ref()?.event.as_ref();
        event.map(EventRef::from)
    }

    #[inline]
    fn lend_event(&mut self) -> bool {
        // Many reads may be confirmed at once. Updating the last one in place halves the time for
        // each.
        if self.events.is_empty()
            && let Some(last) = &mut self.lent.0.last
            && let Some(Event::ReadReady { ticket, index }) = &mut last.event
            && let Some(next) = self.reads.poll_ready()
        {
            (*ticket, *index) = next;
            return true;
        }
        self.lend_next_event()
    }

    #[inline(never)]
    fn lend_next_event(&mut self) -> bool {
        let event = self.next_event();
        let is_some = event.is_some();
        self.lent.0.last_mut().event = event;
        is_some
    }

    #[inline]
    pub(crate) fn has_event(&self) -> bool {
        let can_apply = self.applied < self.applicable();
        let is_drained = self.events.is_empty() && !self.reads.has_confirmed();
        !is_drained || can_apply || self.load_wanted.is_some()
    }

    fn next_event(&mut self) -> Option<Event> {
        if self.applies_newest_batch() {
            let entries = self.log.newest_entries().clone();
            return Some(Event::Committed { entries });
        }
        if !self.events.is_empty() {
            return self.events.pop_front();
        }
        if self.reads.has_confirmed() {
            return self.reads.poll();
        }
        let from = self.applied.next();
        let to = self.applicable();
        if from > to || self.restoring.is_some() {
            return self.next_load();
        }
        self.next_committed(from, to)
    }

    /// The last entry that the application may apply: committed, and durable on this node.
    pub(crate) fn applicable(&self) -> Index {
        self.commit.min(self.gate.durable_index())
    }

    /// If the next event is exactly the newest batch of the log, marks that batch as applied and
    /// returns true. This is the usual case, and needs no search in the log.
    #[inline]
    fn applies_newest_batch(&mut self) -> bool {
        let from = self.applied.next();
        let to = self.applicable();
        let is_newest = self.events.is_empty()
            && !self.reads.has_confirmed()
            && self.restoring.is_none()
            // A witness holds no commands and applies nothing.
            && self.log.ends_with_commands()
            && self
                .log
                .newest(from, to, self.config.max_committed_bytes)
                .is_some();
        if is_newest {
            self.applied = to;
        }
        is_newest
    }

    #[inline(never)]
    fn next_committed(&mut self, from: Index, to: Index) -> Option<Event> {
        if !self.log.ends_with_commands() && self.is_witness() {
            self.applied = to;
            return self.next_load();
        }
        let max_bytes = self.config.max_committed_bytes;
        let Some(entries) = self.log.entries(from, to, max_bytes) else {
            self.next_peer.0 = 0;
            self.want_load(from, to);
            return self.next_load();
        };
        let last = entries.last_position();
        debug_assert!(entries.first().is_some_and(|it| it.position.index == from));
        debug_assert!(last.is_some_and(|last| last.index <= to));
        self.applied = last.map_or(self.applied, |last| last.index);
        Some(Event::Committed { entries })
    }
}

/// The write and the event that `poll_write_ref` and `poll_event_ref` lend when the log cannot lend
/// them itself.
#[derive(Clone, Debug, Default)]
pub(crate) struct Lent {
    is_used: bool,
    /// Allocated at the first use, then reused.
    last: Option<Box<LastLent>>,
}

crate::saved::saved!(struct Lent {
    is_used, last
});

#[derive(Clone, Debug, Default)]
struct LastLent {
    write: Option<Save>,
    event: Option<Event>,
}

crate::saved::saved!(struct LastLent {
    write, event
});

impl Lent {
    fn last_mut(&mut self) -> &mut LastLent {
        self.is_used = true;
        self.last.get_or_insert_default()
    }

    /// Frees the entries and snapshots that were lent.
    #[inline]
    fn release(&mut self) {
        if self.is_used {
            self.clear();
        }
    }

    #[inline(never)]
    fn clear(&mut self) {
        self.is_used = false;
        if let Some(last) = &mut self.last {
            last.write = None;
            // A read holds no memory, and the next one is updated in place.
            last.event
                .take_if(|event| !matches!(event, Event::ReadReady { .. }));
        }
    }
}
