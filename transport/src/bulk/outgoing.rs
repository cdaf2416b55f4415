//! One transfer on the side of its sender.

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::{BulkCounts, BulkMessage, Manifest, SendFailure, WINDOW_LIMIT_CHUNKS};

/// How often a receiver may report fewer durable bytes than before. It may do so after a restart.
const MAX_RETREATS: u32 = 16;

/// If this many later chunks have arrived, a missing one is probably lost, not just late.
const OVERTAKEN_BY: u32 = 3;

#[derive(Clone, Debug)]
pub(super) struct Outgoing {
    manifest: Manifest,
    chunk_bytes: u64,
    /// The attempt of the last offer. Grows.
    attempt: u64,
    /// The attempt of the newest answer.
    answered: u64,
    offer_due: bool,
    /// The receiver has made all chunks before this one durable.
    base: u64,
    /// The window of the receiver ends before this chunk.
    limit: u64,
    /// The state of the chunks from `base` on. Chunks after the last slot were never requested.
    slots: VecDeque<Slot>,
    retreats: u32,
    /// The number of offers in a row that got no answer.
    unanswered: u32,
    ask_at: Instant,
    give_up_at: Instant,
    end: Option<Result<(), SendFailure>>,
}

#[derive(Clone, Debug)]
enum Slot {
    /// The application must supply the bytes.
    Needed,
    /// The application was asked for the bytes.
    Asked,
    /// The bytes can be sent.
    Ready(Bytes),
    /// Sent after the offer of that attempt.
    Sent { after: u64 },
    /// Arrived, but perhaps not durable yet.
    Arrived,
}

/// Durations from the configuration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spans {
    pub(super) retry: Duration,
    pub(super) patience: Duration,
}

/// The fields of [`BulkMessage::Progress`].
pub(super) struct Progress {
    pub(super) attempt: u64,
    pub(super) received: u64,
    pub(super) arrived: u64,
    pub(super) window: u8,
}

impl Outgoing {
    /// The bytes that are durable on the receiver, and all bytes.
    pub(super) fn delivered(&self) -> (u64, u64) {
        let length = self.manifest.length;
        let durable = self.base.saturating_mul(self.chunk_bytes);
        (durable.min(length), length)
    }

    pub(super) fn new(manifest: Manifest, chunk_bytes: u32, spans: Spans, now: Instant) -> Self {
        Self {
            manifest,
            chunk_bytes: chunk_bytes.into(),
            attempt: 1,
            answered: 0,
            offer_due: true,
            base: 0,
            limit: 0,
            slots: VecDeque::new(),
            retreats: 0,
            unanswered: 0,
            ask_at: now.saturating_add(spans.retry),
            give_up_at: now.saturating_add(spans.patience),
            end: None,
        }
    }

    pub(super) const fn end(&self) -> Option<Result<(), SendFailure>> {
        self.end
    }

    pub(super) const fn unanswered(&self) -> u32 {
        self.unanswered
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.end.is_none().then(|| self.ask_at.min(self.give_up_at))
    }

    pub(super) fn fail(&mut self, why: SendFailure) {
        self.end = Some(Err(why));
        self.slots.clear();
        self.offer_due = false;
    }

    pub(super) fn refused(&mut self, attempt: u64, counts: &mut BulkCounts) {
        if (1..=self.attempt).contains(&attempt) && self.end.is_none() {
            self.fail(SendFailure::Refused);
        } else {
            counts.stale_answers += 1;
        }
    }

    /// Repeats the offer, to ask for the receiver's progress, or gives up.
    pub(super) fn handle_timeout(&mut self, retry: Duration, now: Instant) {
        if self.end.is_some() {
            return;
        }
        if self.give_up_at <= now {
            self.fail(SendFailure::Silent);
            return;
        }
        if self.ask_at > now {
            return;
        }
        self.ask();
        self.unanswered = self.unanswered.saturating_add(1);
        self.ask_at = now.saturating_add(retry);
    }

    fn ask(&mut self) {
        self.attempt += 1;
        self.offer_due = true;
    }

    pub(super) fn handle_progress(
        &mut self,
        progress: &Progress,
        spans: Spans,
        counts: &mut BulkCounts,
        now: Instant,
    ) {
        let Progress {
            attempt,
            received,
            arrived,
            window,
        } = *progress;
        // An attempt from the future answers an offer that this node sent before it restarted.
        if self.end.is_some() || attempt > self.attempt {
            counts.stale_answers += 1;
            return;
        }
        let is_complete = received == self.manifest.length;
        if received > self.manifest.length
            || !(is_complete || received.is_multiple_of(self.chunk_bytes))
        {
            counts.bad_progress += 1;
            return;
        }
        let is_newest = attempt > self.answered;
        if is_complete {
            self.end = Some(Ok(()));
            self.slots.clear();
            self.offer_due = false;
            return;
        }
        let base = received / self.chunk_bytes;
        if base < self.base {
            // An older answer that was overtaken, unless it answers a newer offer.
            if !is_newest {
                counts.stale_answers += 1;
                return;
            }
            self.retreats += 1;
            if self.retreats > MAX_RETREATS {
                self.fail(SendFailure::Shrunk);
                return;
            }
            self.slots.clear();
            self.base = base;
            self.give_up_at = now.saturating_add(spans.patience);
        }
        self.answered = self.answered.max(attempt);
        if is_newest || base > self.base {
            self.unanswered = 0;
            self.ask_at = now.saturating_add(spans.retry);
        }
        if base > self.base {
            let durable = usize::try_from(base - self.base).unwrap_or(usize::MAX);
            self.slots.drain(..durable.min(self.slots.len()));
            self.base = base;
            self.give_up_at = now.saturating_add(spans.patience);
        }
        let window = window.min(WINDOW_LIMIT_CHUNKS);
        self.limit = self.base.saturating_add(window.into()).min(self.chunks());
        self.update_slots(arrived, attempt, is_newest, counts);
    }

    /// Marks the chunks that have arrived, and those that are lost.
    fn update_slots(
        &mut self,
        arrived: u64,
        attempt: u64,
        is_newest: bool,
        counts: &mut BulkCounts,
    ) {
        let mut is_loss_likely = false;
        for (at, slot) in self.slots.iter_mut().enumerate() {
            let bit = arrived.checked_shr(at as u32).unwrap_or(0);
            match slot {
                _ if bit & 1 == 1 => *slot = Slot::Arrived,
                // The receiver restarted before the chunk was durable.
                Slot::Arrived if is_newest => {
                    counts.chunks_lost += 1;
                    *slot = Slot::Needed;
                }
                // The receiver answered a later offer, and does not have the chunk.
                Slot::Sent { after } if *after < attempt => {
                    counts.chunks_lost += 1;
                    *slot = Slot::Needed;
                }
                Slot::Sent { .. } => is_loss_likely |= bit.count_ones() >= OVERTAKEN_BY,
                _ => {}
            }
        }
        // Ask at most once at a time. The timer repeats the offer if there is no answer.
        if is_loss_likely && self.answered == self.attempt {
            self.ask();
        }
    }

    /// The offset and length of the next bytes that the application must supply.
    pub(super) fn wanted(&mut self) -> Option<(u64, u32)> {
        if self.end.is_some() {
            return None;
        }
        let at = self
            .slots
            .iter()
            .take(self.limit.saturating_sub(self.base) as usize)
            .position(|slot| matches!(slot, Slot::Needed));
        let at = match at {
            Some(at) => at,
            None if self.base + (self.slots.len() as u64) < self.limit => {
                self.slots.push_back(Slot::Needed);
                self.slots.len() - 1
            }
            None => return None,
        };
        *self.slots.get_mut(at)? = Slot::Asked;
        let offset = (self.base + at as u64) * self.chunk_bytes;
        Some((offset, self.length_at(offset)))
    }

    /// If the bytes are not accepted, returns them with the length that is needed there, if any.
    pub(super) fn supply(&mut self, offset: u64, bytes: Bytes) -> Result<(), (Option<u32>, Bytes)> {
        let length = self.length_at(offset);
        let at = (offset / self.chunk_bytes).checked_sub(self.base);
        let slot = at
            .filter(|_| offset.is_multiple_of(self.chunk_bytes))
            .and_then(|at| self.slots.get_mut(usize::try_from(at).ok()?))
            .filter(|slot| matches!(slot, Slot::Asked));
        match slot {
            None => Err((None, bytes)),
            Some(_) if bytes.len() != length as usize => Err((Some(length), bytes)),
            Some(slot) => {
                *slot = Slot::Ready(bytes);
                Ok(())
            }
        }
    }

    pub(super) fn poll_transmit(&mut self, counts: &mut BulkCounts) -> Option<BulkMessage> {
        if core::mem::take(&mut self.offer_due) {
            return Some(BulkMessage::Offer {
                manifest: self.manifest,
                attempt: self.attempt,
                chunk_bytes: self.chunk_bytes as u32,
            });
        }
        let mut slots = self.slots.iter_mut().zip(self.base..);
        let (slot, chunk) = slots.find(|(slot, _)| matches!(slot, Slot::Ready(_)))?;
        let sent = Slot::Sent {
            after: self.attempt,
        };
        let Slot::Ready(bytes) = core::mem::replace(slot, sent) else {
            return None;
        };
        counts.chunks_sent += 1;
        let offset = chunk * self.chunk_bytes;
        Some(BulkMessage::chunk(self.manifest.id, offset, bytes))
    }

    const fn chunks(&self) -> u64 {
        self.manifest.length.div_ceil(self.chunk_bytes)
    }

    fn length_at(&self, offset: u64) -> u32 {
        let left = self.manifest.length.saturating_sub(offset);
        left.min(self.chunk_bytes) as u32
    }
}
