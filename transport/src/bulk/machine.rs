//! The machine that sends and receives transfers.

use alloc::collections::btree_map::RangeMut;
use alloc::collections::{BTreeMap, VecDeque};
use core::ops::Bound::{Excluded, Unbounded};
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::{Instant, NodeId, SplitMix64};

use super::incoming::{ChunkWrite, Incoming, IncomingEvent};
use super::outgoing::{Outgoing, Progress, Spans};
use super::{
    AcceptError, BulkConfig, BulkConfigError, BulkCounts, BulkEvent, BulkMessage, BulkWrite,
    Manifest, OfferError, SupplyError, TransferId, WINDOW_LIMIT_CHUNKS,
};
use crate::{Lane, Machine, Receipt, Transmit, Write};

/// Maximum number of refusals that wait to be sent. If one is dropped, the sender offers again.
const REFUSALS: usize = 64;

/// Sends and receives large data: see [the module](super).
///
/// It keeps the contract of a [`Machine`]. Chunks and offers travel in [`Lane::Bulk`],
/// acknowledgements in [`Lane::Urgent`].
///
/// ```
/// use quorate_transport::bulk::{Bulk, BulkConfig, BulkMessage, Manifest, TransferId};
/// use quorate_transport::{Instant, NodeId};
///
/// let mut bulk = Bulk::new(BulkConfig::default(), 1)?;
/// let manifest = Manifest { id: TransferId(7), length: 1 << 30, tag: 0 };
/// bulk.offer(NodeId(2), manifest, Instant::ORIGIN)?;
/// let offer = bulk.poll_transmit().unwrap();
/// assert!(matches!(offer.message, BulkMessage::Offer { .. }));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Clone, Debug)]
pub struct Bulk {
    config: BulkConfig,
    random: SplitMix64,
    /// The latest time of all calls.
    now: Instant,
    outgoing: BTreeMap<Key, Outgoing>,
    /// The transfer that sent the last message. The next one in order has its turn.
    turn: Option<Key>,
    incoming: BTreeMap<Key, Incoming>,
    refusals: VecDeque<Refusal>,
    receipt: Receipt,
    /// Writes that are not durable yet.
    unwritten: VecDeque<Unwritten>,
    /// The number of incoming transfers that have begun. Numbers them, so that late writes of an
    /// earlier one are ignored.
    generation: u64,
    counts: BulkCounts,
}

/// The refusal of an offer, which waits to be sent.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
struct Refusal {
    to: NodeId,
    id: TransferId,
    attempt: u64,
}

type Key = (NodeId, TransferId);

#[derive(Clone, Debug)]
struct Unwritten {
    receipt: Receipt,
    key: Key,
    generation: u64,
    chunk: u64,
}

/// # Starting
impl Bulk {
    /// Starts without transfers.
    ///
    /// `seed` only spreads the retries of nodes that lost the same peer. The node's id will do,
    /// also after a restart. But a [`TransferId`] must never be reused for other data.
    ///
    /// # Errors
    ///
    /// An option of `config` is invalid.
    pub fn new(config: BulkConfig, seed: u64) -> Result<Self, BulkConfigError> {
        config.check()?;
        Ok(Self {
            config,
            random: SplitMix64::new(seed),
            now: Instant::ORIGIN,
            outgoing: BTreeMap::new(),
            turn: None,
            incoming: BTreeMap::new(),
            refusals: VecDeque::new(),
            receipt: Receipt::default(),
            unwritten: VecDeque::new(),
            generation: 0,
            counts: BulkCounts::default(),
        })
    }
}

/// # Sending
impl Bulk {
    /// Offers data to a peer. Once the peer accepts, [`BulkEvent::Wanted`] asks for the bytes.
    ///
    /// # Errors
    ///
    /// The transfer is already in progress, or there are too many others.
    pub fn offer(
        &mut self,
        to: NodeId,
        manifest: Manifest,
        now: Instant,
    ) -> Result<(), OfferError> {
        let now = self.advance(now);
        let key = (to, manifest.id);
        if self.outgoing.contains_key(&key) {
            let id = manifest.id;
            return Err(OfferError::Known { to, id });
        }
        let limit = self.config.max_outgoing;
        if self.outgoing.len() >= limit {
            return Err(OfferError::TooMany { limit });
        }
        let spans = self.spans();
        let outgoing = Outgoing::new(manifest, self.config.chunk_bytes, spans, now);
        self.outgoing.insert(key, outgoing);
        Ok(())
    }

    /// Supplies the bytes that [`BulkEvent::Wanted`] asked for. They are not copied.
    ///
    /// # Errors
    ///
    /// The bytes are no longer needed, which is normal, or have the wrong length. The error returns
    /// them.
    pub fn supply(
        &mut self,
        to: NodeId,
        id: TransferId,
        offset: u64,
        bytes: Bytes,
    ) -> Result<(), SupplyError> {
        let result = match self.outgoing.get_mut(&(to, id)) {
            Some(outgoing) => outgoing.supply(offset, bytes),
            None => Err((None, bytes)),
        };
        result.map_err(|(wanted, bytes)| match wanted {
            Some(wanted) => SupplyError::Length {
                id,
                offset,
                wanted,
                bytes,
            },
            None => SupplyError::Unwanted {
                to,
                id,
                offset,
                bytes,
            },
        })
    }

    /// Stops sending, without an event. The receiver gives up after a while. Returns `false` if
    /// there is no such transfer.
    pub fn cancel(&mut self, to: NodeId, id: TransferId) -> bool {
        self.outgoing.remove(&(to, id)).is_some()
    }
}

/// # Receiving
impl Bulk {
    /// Accepts an offer ([`BulkEvent::Offered`]). `have` is the number of bytes from the start that
    /// are durable from an earlier attempt. The rest of the last chunk may arrive again.
    ///
    /// # Errors
    ///
    /// There is no such offer, or the transfer is shorter than `have`.
    pub fn accept(
        &mut self,
        from: NodeId,
        id: TransferId,
        have: u64,
        now: Instant,
    ) -> Result<(), AcceptError> {
        let now = self.advance(now);
        let patience = self.config.patience;
        let incoming = self.incoming.get_mut(&(from, id));
        let incoming = incoming.filter(|incoming| incoming.is_offered());
        let Some(incoming) = incoming else {
            return Err(AcceptError::NotOffered { from, id });
        };
        let length = incoming.length();
        if have > length {
            return Err(AcceptError::Beyond { id, have, length });
        }
        incoming.accept(have, patience, now);
        Ok(())
    }

    /// Refuses an offer, or stops receiving, without an event. The sender is told. Returns `false`
    /// if there is no such transfer.
    pub fn refuse(&mut self, from: NodeId, id: TransferId) -> bool {
        let Some(incoming) = self.incoming.remove(&(from, id)) else {
            return false;
        };
        self.push_refusal(from, id, incoming.attempt());
        true
    }

    /// Returns how many bytes from the start are durable here. `None` if there is no such transfer.
    pub fn received(&self, from: NodeId, id: TransferId) -> Option<u64> {
        self.incoming.get(&(from, id)).map(Incoming::received)
    }

    /// Returns how many bytes the receiver has made durable, and the length of the transfer. `None`
    /// if this node sends no such transfer.
    #[doc(hidden)]
    pub fn delivered(&self, to: NodeId, id: TransferId) -> Option<(u64, u64)> {
        self.outgoing.get(&(to, id)).map(Outgoing::delivered)
    }
}

/// # Driving the machine
impl Bulk {
    /// Handles a message. Stale, unknown and invalid ones are counted and dropped.
    pub fn handle_message(&mut self, from: NodeId, message: BulkMessage, now: Instant) {
        let now = self.advance(now);
        match message {
            BulkMessage::Offer {
                manifest,
                attempt,
                chunk_bytes,
            } => self.handle_offer(from, &manifest, attempt, chunk_bytes, now),
            BulkMessage::Chunk {
                id,
                offset,
                crc,
                bytes,
            } => self.handle_chunk((from, id), (offset, crc, bytes)),
            BulkMessage::Progress {
                id,
                attempt,
                received,
                arrived,
                window,
            } => {
                let spans = self.spans();
                let Some(outgoing) = self.outgoing.get_mut(&(from, id)) else {
                    self.counts.stale_answers += 1;
                    return;
                };
                let progress = Progress {
                    attempt,
                    received,
                    arrived,
                    window,
                };
                outgoing.handle_progress(&progress, spans, &mut self.counts, now);
            }
            BulkMessage::Refusal { id, attempt } => match self.outgoing.get_mut(&(from, id)) {
                Some(outgoing) => outgoing.refused(attempt, &mut self.counts),
                None => self.counts.stale_answers += 1,
            },
        }
    }

    /// Tells the machine the time. Harmless when called early, late or twice.
    pub fn handle_timeout(&mut self, now: Instant) {
        let now = self.advance(now);
        let Self {
            config,
            random,
            outgoing,
            incoming,
            ..
        } = self;
        for outgoing in outgoing.values_mut() {
            if outgoing.deadline().is_some_and(|deadline| deadline <= now) {
                let retry = retry(config, outgoing.unanswered().saturating_add(1), random);
                outgoing.handle_timeout(retry, now);
            }
        }
        incoming.retain(|_, incoming| !incoming.handle_timeout(now));
    }

    /// Reports that every write up to and including `receipt` is durable.
    pub fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        let now = self.advance(now);
        let written = self
            .unwritten
            .partition_point(|unwritten| unwritten.receipt <= receipt);
        for unwritten in self.unwritten.drain(..written) {
            let incoming = self.incoming.get_mut(&unwritten.key);
            if let Some(incoming) = incoming
                && incoming.generation() == unwritten.generation
            {
                incoming.handle_written(unwritten.chunk, self.config.patience, now);
            }
        }
    }

    /// Does nothing: the machine finds lost messages without this hint.
    pub const fn handle_unreachable(&mut self, _to: NodeId, _now: Instant) {}

    /// Returns the next message to send. Any other call may produce more of them.
    #[must_use = "the message is lost unless the caller sends it"]
    pub fn poll_transmit(&mut self) -> Option<Transmit<BulkMessage>> {
        if let Some(Refusal { to, id, attempt }) = self.refusals.pop_front() {
            return Some(Transmit {
                to,
                lane: Lane::Urgent,
                message: BulkMessage::Refusal { id, attempt },
            });
        }
        let mut incoming = self.incoming.iter_mut();
        let answer =
            incoming.find_map(|((to, _), incoming)| Some((*to, incoming.poll_transmit()?)));
        if let Some((to, message)) = answer {
            return Some(Transmit {
                to,
                lane: Lane::Urgent,
                message,
            });
        }
        // Start after the transfer that sent last, so that they take turns.
        let after = self.turn.map_or(Unbounded, Excluded);
        let Self {
            outgoing, counts, ..
        } = self;
        let mut first_message = |mut transfers: RangeMut<'_, Key, Outgoing>| {
            transfers.find_map(|(key, outgoing)| Some((*key, outgoing.poll_transmit(counts)?)))
        };
        let next = first_message(outgoing.range_mut((after, Unbounded)));
        let (key, message) = match next {
            Some(next) => next,
            None => first_message(outgoing.range_mut::<Key, _>(..))?,
        };
        self.turn = Some(key);
        Some(Transmit {
            to: key.0,
            lane: Lane::Bulk,
            message,
        })
    }

    /// Returns the next write, in order.
    #[must_use = "the write is lost unless the caller stores it"]
    pub fn poll_write(&mut self) -> Option<Write<BulkWrite>> {
        let ((from, id), generation, write) =
            self.incoming.iter_mut().find_map(|(key, incoming)| {
                let write = incoming.poll_write()?;
                Some((*key, incoming.generation(), write))
            })?;
        let ChunkWrite {
            chunk,
            offset,
            bytes,
        } = write;
        self.receipt = self.receipt.next();
        self.unwritten.push_back(Unwritten {
            receipt: self.receipt,
            key: (from, id),
            generation,
            chunk,
        });
        Some(Write {
            receipt: self.receipt,
            what: BulkWrite {
                from,
                id,
                offset,
                bytes,
            },
        })
    }

    /// Returns the next event for the application.
    #[must_use = "the event is returned only once"]
    pub fn poll_event(&mut self) -> Option<BulkEvent> {
        self.poll_incoming_event()
            .or_else(|| self.poll_outgoing_event())
    }

    /// Returns when to call [`handle_timeout`](Self::handle_timeout) next.
    pub fn poll_timeout(&self) -> Option<Instant> {
        let outgoing = self.outgoing.values().filter_map(Outgoing::deadline);
        let incoming = self.incoming.values().filter_map(Incoming::deadline);
        outgoing.chain(incoming).min()
    }

    /// Returns how often things happened.
    pub const fn counts(&self) -> BulkCounts {
        self.counts
    }

    fn poll_incoming_event(&mut self) -> Option<BulkEvent> {
        let patience = self.config.patience;
        let now = self.now;
        let (&(from, id), event) = self
            .incoming
            .iter_mut()
            .find_map(|(key, incoming)| Some((key, incoming.poll_event(patience, now)?)))?;
        Some(match event {
            IncomingEvent::Offered(manifest) => BulkEvent::Offered { from, manifest },
            IncomingEvent::Received => BulkEvent::Received { from, id },
            IncomingEvent::Abandoned { received } => {
                self.incoming.remove(&(from, id));
                BulkEvent::Abandoned { from, id, received }
            }
        })
    }

    fn poll_outgoing_event(&mut self) -> Option<BulkEvent> {
        let ended = self
            .outgoing
            .iter()
            .find_map(|(key, outgoing)| Some((*key, outgoing.end()?)));
        if let Some(((to, id), end)) = ended {
            self.outgoing.remove(&(to, id));
            return Some(match end {
                Ok(()) => BulkEvent::Delivered { to, id },
                Err(why) => BulkEvent::Failed { to, id, why },
            });
        }
        self.outgoing.iter_mut().find_map(|((to, id), outgoing)| {
            let (offset, length) = outgoing.wanted()?;
            Some(BulkEvent::Wanted {
                to: *to,
                id: *id,
                offset,
                length,
            })
        })
    }

    fn handle_offer(
        &mut self,
        from: NodeId,
        manifest: &Manifest,
        attempt: u64,
        chunk_bytes: u32,
        now: Instant,
    ) {
        let key = (from, manifest.id);
        let is_allowed = manifest.length <= self.config.max_length_bytes
            && (1..=self.config.max_chunk_bytes).contains(&chunk_bytes);
        if is_allowed && !self.incoming.contains_key(&key) {
            if !self.make_room(from) {
                self.counts.busy_offers += 1;
                return;
            }
            self.generation += 1;
            let give_up_at = now.saturating_add(self.config.patience);
            let incoming = Incoming::new(
                self.generation,
                *manifest,
                chunk_bytes,
                self.config.window_chunks,
                give_up_at,
            );
            self.incoming.insert(key, incoming);
        }
        let known = self.incoming.get_mut(&key);
        if known
            .is_some_and(|known| is_allowed && known.handle_offer(manifest, chunk_bytes, attempt))
        {
            return;
        }
        self.counts.bad_offers += 1;
        self.push_refusal(from, manifest.id, attempt);
    }

    /// Returns whether `from` may start one more transfer. Forgets a finished one if that makes
    /// room.
    fn make_room(&mut self, from: NodeId) -> bool {
        let of_peer = self.incoming.keys().filter(|(peer, _)| *peer == from);
        let peer_full = of_peer.count() >= self.config.max_incoming_per_peer;
        if !peer_full && self.incoming.len() < self.config.max_incoming {
            return true;
        }
        // If the peer itself has too many transfers, forget one of its own.
        let done = self.incoming.iter().find_map(|(key, incoming)| {
            (incoming.is_done() && (!peer_full || key.0 == from)).then_some(*key)
        });
        done.is_some_and(|done| self.incoming.remove(&done).is_some())
    }

    fn handle_chunk(&mut self, key: Key, chunk: (u64, u32, Bytes)) {
        let Some(incoming) = self.incoming.get_mut(&key) else {
            self.counts.unknown_chunks += 1;
            return;
        };
        // Abandoned transfers may have writes that are not durable yet. They count too.
        let bound = self.config.max_incoming * usize::from(WINDOW_LIMIT_CHUNKS);
        if self.unwritten.len() >= bound {
            self.counts.held_back += 1;
            return;
        }
        incoming.handle_chunk(chunk, &mut self.counts);
    }

    fn push_refusal(&mut self, to: NodeId, id: TransferId, attempt: u64) {
        if self.refusals.len() < REFUSALS {
            self.refusals.push_back(Refusal { to, id, attempt });
        }
    }

    /// Ignores a time that goes back.
    fn advance(&mut self, now: Instant) -> Instant {
        self.now = self.now.max(now);
        self.now
    }

    fn spans(&mut self) -> Spans {
        Spans {
            retry: retry(&self.config, 0, &mut self.random),
            patience: self.config.patience,
        }
    }
}

/// Doubles the wait with each offer that got no answer. Half of the wait is random.
fn retry(config: &BulkConfig, unanswered: u32, random: &mut SplitMix64) -> Duration {
    let factor = 1_u32.checked_shl(unanswered).unwrap_or(u32::MAX);
    let span = config
        .retry_base
        .saturating_mul(factor)
        .min(config.retry_cap);
    let nanos = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
    let half = nanos / 2;
    Duration::from_nanos((half + random.below(nanos - half)).max(1))
}

impl Machine for Bulk {
    type Message = BulkMessage;
    type Write = BulkWrite;
    type Event = BulkEvent;

    fn handle_message(&mut self, from: NodeId, message: BulkMessage, now: Instant) {
        self.handle_message(from, message, now);
    }

    fn handle_timeout(&mut self, now: Instant) {
        self.handle_timeout(now);
    }

    fn handle_written(&mut self, receipt: Receipt, now: Instant) {
        self.handle_written(receipt, now);
    }

    fn handle_unreachable(&mut self, to: NodeId, now: Instant) {
        self.handle_unreachable(to, now);
    }

    fn poll_transmit(&mut self) -> Option<Transmit<BulkMessage>> {
        self.poll_transmit()
    }

    fn poll_write(&mut self) -> Option<Write<BulkWrite>> {
        self.poll_write()
    }

    fn poll_event(&mut self) -> Option<BulkEvent> {
        self.poll_event()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.poll_timeout()
    }
}
