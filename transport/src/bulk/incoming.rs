//! One transfer on the side of its receiver.

use alloc::collections::VecDeque;
use core::time::Duration;

use bytes::Bytes;
use quorate_clocks::Instant;

use super::message::checksum;
use super::{BulkCounts, BulkMessage, Manifest};

#[derive(Clone, Debug)]
pub(super) struct Incoming {
    /// Distinguishes this transfer from earlier ones with the same id.
    generation: u64,
    manifest: Manifest,
    chunk_bytes: u64,
    window: u8,
    stage: Stage,
    /// The attempt of the last offer that arrived.
    attempt: u64,
    progress_due: bool,
    /// All chunks before this one are durable.
    base: u64,
    /// The chunks from `base` on that have arrived. The lowest bit is `base`.
    arrived: u64,
    /// Those of them that are durable.
    durable: u64,
    to_write: VecDeque<(u64, Bytes)>,
    give_up_at: Instant,
}

/// A chunk that has arrived and must be stored.
pub(super) struct ChunkWrite {
    pub(super) chunk: u64,
    /// Where the chunk begins in the data, in bytes.
    pub(super) offset: u64,
    pub(super) bytes: Bytes,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Stage {
    /// The event `Offered` is due.
    New,
    /// The application has not answered the offer yet.
    Offered,
    Receiving,
    /// Everything is durable, and the event `Received` is due.
    Complete,
    /// The application knows. The transfer is kept to answer a sender that missed the last
    /// acknowledgement.
    Done,
    /// Given up, and the event `Abandoned` is due.
    Abandoned,
}

/// An event for the application.
pub(super) enum IncomingEvent {
    Offered(Manifest),
    Received,
    Abandoned { received: u64 },
}

impl Incoming {
    pub(super) fn new(
        generation: u64,
        manifest: Manifest,
        chunk_bytes: u32,
        window: u8,
        give_up_at: Instant,
    ) -> Self {
        Self {
            generation,
            manifest,
            chunk_bytes: chunk_bytes.into(),
            window,
            stage: Stage::New,
            attempt: 0,
            progress_due: false,
            base: 0,
            arrived: 0,
            durable: 0,
            to_write: VecDeque::new(),
            give_up_at,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.stage == Stage::Done
    }

    pub(super) fn is_offered(&self) -> bool {
        matches!(self.stage, Stage::New | Stage::Offered)
    }

    pub(super) const fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) const fn attempt(&self) -> u64 {
        self.attempt
    }

    pub(super) const fn length(&self) -> u64 {
        self.manifest.length
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        let waits = !matches!(self.stage, Stage::Complete | Stage::Abandoned);
        waits.then_some(self.give_up_at)
    }

    /// Handles the first or a repeated offer. Returns `false` if it differs from the first one.
    pub(super) fn handle_offer(
        &mut self,
        manifest: &Manifest,
        chunk_bytes: u32,
        attempt: u64,
    ) -> bool {
        if self.manifest != *manifest || self.chunk_bytes != u64::from(chunk_bytes) {
            return false;
        }
        self.attempt = attempt;
        self.progress_due = matches!(self.stage, Stage::Receiving | Stage::Complete | Stage::Done);
        true
    }

    /// Continues after the first `have` bytes, which are durable.
    pub(super) fn accept(&mut self, have: u64, patience: Duration, now: Instant) {
        self.stage = Stage::Receiving;
        self.base = have / self.chunk_bytes;
        self.progress_due = true;
        self.give_up_at = now.saturating_add(patience);
        if have == self.manifest.length {
            self.base = self.chunks();
            self.stage = Stage::Complete;
        }
    }

    pub(super) fn handle_chunk(
        &mut self,
        (offset, crc, bytes): (u64, u32, Bytes),
        counts: &mut BulkCounts,
    ) {
        match self.stage {
            Stage::Receiving => {}
            Stage::Complete | Stage::Done => {
                counts.duplicates += 1;
                self.progress_due = true;
                return;
            }
            Stage::New | Stage::Offered | Stage::Abandoned => {
                counts.unknown_chunks += 1;
                return;
            }
        }
        let chunk = offset / self.chunk_bytes;
        let expected = self.manifest.length.saturating_sub(offset);
        if !offset.is_multiple_of(self.chunk_bytes)
            || expected == 0
            || bytes.len() as u64 != expected.min(self.chunk_bytes)
            || checksum(self.manifest.id, offset, &bytes) != crc
        {
            counts.bad_chunks += 1;
            return;
        }
        let Some(at) = chunk.checked_sub(self.base) else {
            counts.duplicates += 1;
            self.progress_due = true;
            return;
        };
        if at >= u64::from(self.window) {
            counts.bad_chunks += 1;
            return;
        }
        let bit = 1 << at;
        if self.arrived & bit != 0 {
            counts.duplicates += 1;
            self.progress_due = true;
            return;
        }
        // A gap may be a loss, so report it at once.
        self.progress_due |= u64::from(self.arrived.trailing_ones()) != at;
        self.arrived |= bit;
        self.to_write.push_back((chunk, bytes));
        counts.chunks_received += 1;
    }

    pub(super) fn poll_write(&mut self) -> Option<ChunkWrite> {
        let (chunk, bytes) = self.to_write.pop_front()?;
        Some(ChunkWrite {
            chunk,
            offset: chunk * self.chunk_bytes,
            bytes,
        })
    }

    pub(super) fn handle_written(&mut self, chunk: u64, patience: Duration, now: Instant) {
        let Some(at) = chunk.checked_sub(self.base) else {
            return;
        };
        let bit = u32::try_from(at).ok().and_then(|at| 1_u64.checked_shl(at));
        self.durable |= bit.unwrap_or(0) & self.arrived;
        let done = self.durable.trailing_ones();
        if done == 0 || self.stage != Stage::Receiving {
            return;
        }
        self.base += u64::from(done);
        self.arrived = self.arrived.checked_shr(done).unwrap_or(0);
        self.durable = self.durable.checked_shr(done).unwrap_or(0);
        self.progress_due = true;
        self.give_up_at = now.saturating_add(patience);
        if self.base == self.chunks() {
            self.stage = Stage::Complete;
        }
    }

    /// Returns whether the transfer can be forgotten.
    pub(super) fn handle_timeout(&mut self, now: Instant) -> bool {
        if self.deadline().is_none_or(|deadline| deadline > now) {
            return false;
        }
        // The application does not know of the offer, or is done with the transfer. So it needs no
        // event.
        if matches!(self.stage, Stage::New | Stage::Done) {
            return true;
        }
        self.stage = Stage::Abandoned;
        self.to_write.clear();
        self.progress_due = false;
        false
    }

    pub(super) fn poll_event(&mut self, patience: Duration, now: Instant) -> Option<IncomingEvent> {
        match self.stage {
            Stage::New => {
                self.stage = Stage::Offered;
                Some(IncomingEvent::Offered(self.manifest))
            }
            Stage::Complete => {
                self.stage = Stage::Done;
                self.give_up_at = now.saturating_add(patience);
                Some(IncomingEvent::Received)
            }
            Stage::Abandoned => Some(IncomingEvent::Abandoned {
                received: self.received(),
            }),
            Stage::Offered | Stage::Receiving | Stage::Done => None,
        }
    }

    pub(super) fn poll_transmit(&mut self) -> Option<BulkMessage> {
        if !core::mem::take(&mut self.progress_due) {
            return None;
        }
        Some(BulkMessage::Progress {
            id: self.manifest.id,
            attempt: self.attempt,
            received: self.received(),
            arrived: self.arrived,
            window: self.window,
        })
    }

    /// All bytes before this offset are durable.
    pub(super) fn received(&self) -> u64 {
        let end = self.base.saturating_mul(self.chunk_bytes);
        end.min(self.manifest.length)
    }

    const fn chunks(&self) -> u64 {
        self.manifest.length.div_ceil(self.chunk_bytes)
    }
}
