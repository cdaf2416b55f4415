//! The calls of a driver: those of the trait [`Machine`].

use quorate_clocks::{Instant, NodeId};
use quorate_transport::{Machine, Receipt, Transmit, Write};

use crate::{Event, Message, Paxos, Save};

impl Paxos {
    /// Handles a message. `from` is the node that sent it, as the transport verified it.
    pub fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        self.note_time(now);
        match &self.peers {
            Some(peers) if !peers.is_cleared(from, &message) => {
                self.with_peers(|peers, paxos| peers.receive(from, message, paxos));
            }
            _ => {
                self.receive(from, message);
                self.settle();
            }
        }
    }

    /// Retries what has had no answer. Harmless when called early, late or twice.
    pub fn handle_timeout(&mut self, now: Instant) {
        self.note_time(now);
        while let Some((due, key)) = self.timers.first()
            && *due <= self.now
        {
            let key = key.clone();
            self.timers.pop_first();
            self.expire(&key);
        }
        if !self.deleted.is_empty() && self.remove_at <= self.now {
            self.remove_deleted();
        }
        self.settle();
        if self.peers_retry_at().is_some_and(|due| due <= self.now) {
            self.advance_peers();
        }
    }

    /// Reports that every write up to and including `receipt` is durable.
    pub fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        self.note_time(now);
        self.gate.written(receipt);
        self.settle();
        if self.peers.as_ref().is_some_and(|peers| peers.is_saving()) {
            self.advance_peers();
        }
    }

    /// Does nothing: the node sends its messages again after
    /// [`Config::retry_interval`](crate::Config::retry_interval).
    pub const fn handle_unreachable(&mut self, _to: NodeId, _now: Instant) {}

    /// Returns the next message to send.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        self.gate.poll_transmit()
    }

    /// Returns the next write. A write must not become durable before the earlier ones, so save
    /// them in this order, or several of them atomically.
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write(&mut self) -> Option<Write<Save>> {
        self.gate.poll_write()
    }

    /// Returns the next event for the application.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<Event> {
        let event = self.events.pop_front()?;
        if matches!(event, Event::Done { .. }) {
            self.open -= 1;
        }
        Some(event)
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let attempt = self.timers.first().map(|(due, _)| *due);
        let removal = (!self.deleted.is_empty()).then_some(self.remove_at);
        let due = [attempt, removal, self.peers_retry_at()];
        due.into_iter().flatten().min()
    }

    fn peers_retry_at(&self) -> Option<Instant> {
        self.peers.as_ref()?.retry_at()
    }
}

impl Machine for Paxos {
    type Message = Message;
    type Write = Save;
    type Event = Event;

    #[inline]
    fn handle_message(&mut self, from: NodeId, message: Message, now: Instant) {
        Self::handle_message(self, from, message, now);
    }

    #[inline]
    fn handle_timeout(&mut self, now: Instant) {
        Self::handle_timeout(self, now);
    }

    #[inline]
    fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        Self::handle_written(self, receipt, now);
    }

    #[inline]
    fn poll_transmit(&mut self) -> Option<Transmit<Message>> {
        Self::poll_transmit(self)
    }

    #[inline]
    fn poll_write(&mut self) -> Option<Write<Save>> {
        Self::poll_write(self)
    }

    #[inline]
    fn poll_event(&mut self) -> Option<Event> {
        Self::poll_event(self)
    }

    #[inline]
    fn poll_timeout(&self) -> Option<Instant> {
        Self::poll_timeout(self)
    }
}
