//! The queues of messages to one peer.

use std::collections::VecDeque;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};

use bytes::Buf;
use quorate_transport::{Lane, Pieces, Refused, Transmit, Wire};

use crate::stats::{Counters, count};

/// A batch with this many bytes is full. An urgent frame waits for at most one batch that is being written.
pub(crate) const BATCH_BYTES: usize = 512 << 10;

/// The bounded queues between [`Transport::send`](quorate_transport::Transport::send) and the task that writes to the socket.
///
/// They accept messages only while a connection is open, and drop them when it breaks. Messages are encoded at once, because
/// a buffer of adjacent frames needs less memory traffic than a queue of messages.
pub(crate) struct Outbox {
    capacity: usize,
    max_frame_bytes: usize,
    counters: Arc<Counters>,
    queues: Mutex<Queues>,
}

struct Queues {
    /// The message version to use. `None` without a connection.
    version: Option<u8>,
    /// Whether a message was refused as unreachable since the last connection ended.
    has_refused: bool,
    urgent: Queue,
    /// For the log lane or the bulk lane, depending on the group.
    steady: Queue,
    /// Wakes the writing task when there is something to write.
    idle: Option<Waker>,
}

#[derive(Default)]
struct Queue {
    full: VecDeque<Batch>,
    /// The batch that gets the next frames.
    last: Batch,
    /// The number of frames in all batches.
    frames: usize,
    /// A buffer to reuse.
    spare: Pieces,
}

/// Frames to write together.
#[derive(Default)]
pub(crate) struct Batch {
    pub(crate) pieces: Pieces,
    pub(crate) frames: usize,
}

impl Outbox {
    /// Each lane has room for `capacity` messages of up to `max_frame_bytes`.
    pub(crate) fn new(capacity: usize, max_frame_bytes: usize, counters: Arc<Counters>) -> Self {
        Self {
            capacity,
            max_frame_bytes,
            counters,
            queues: Mutex::new(Queues {
                version: None,
                has_refused: false,
                urgent: Queue::default(),
                steady: Queue::default(),
                idle: None,
            }),
        }
    }

    /// With `reports_new`, a connection takes messages only after one was refused.
    pub(crate) fn push<M: Wire>(
        &self,
        transmit: Transmit<M>,
        reports_new: bool,
    ) -> Result<(), Refused<M>> {
        let mut queues = self.lock();
        let Some(version) = queues
            .version
            .filter(|_| queues.has_refused || !reports_new)
        else {
            if transmit.message.encoded_len() > self.max_frame_bytes {
                return Err(Refused::TooLarge(transmit));
            }
            queues.has_refused |= reports_new;
            return Err(Refused::Unreachable(transmit));
        };
        if transmit.message.since() > version {
            return Err(Refused::Unsupported(transmit));
        }
        let queue = match transmit.lane {
            Lane::Urgent => &mut queues.urgent,
            Lane::Log | Lane::Bulk => &mut queues.steady,
        };
        if queue.frames >= self.capacity {
            return Err(Refused::Full(transmit));
        }
        let pieces = queue.room();
        let Transmit { lane, message, .. } = &transmit;
        if pieces
            .put_frame(message, version, *lane, self.max_frame_bytes)
            .is_err()
        {
            return Err(Refused::TooLarge(transmit));
        }
        queue.last.frames += 1;
        queue.frames += 1;
        let idle = queues.idle.take();
        drop(queues);
        if let Some(idle) = idle {
            idle.wake();
        }
        Ok(())
    }

    /// Replaces two batches that were written by the next ones. Write the urgent one first. If both are empty, the next
    /// message wakes `cx`.
    pub(crate) fn poll_take(
        &self,
        cx: &mut Context<'_>,
        urgent: &mut Batch,
        steady: &mut Batch,
    ) -> Poll<()> {
        let mut queues = self.lock();
        queues.urgent.give(urgent);
        queues.steady.give(steady);
        if urgent.frames + steady.frames == 0 {
            queues.idle = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Accepts messages for a new connection, and encodes them in `version`.
    pub(crate) fn open(&self, version: u8) {
        self.lock().version = Some(version);
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().version.is_some()
    }

    /// Refuses messages, and drops the queued ones: they would be out of date on the next connection.
    pub(crate) fn shut(&self) {
        let mut queues = self.lock();
        (queues.version, queues.has_refused) = (None, false);
        let urgent = mem::take(&mut queues.urgent);
        let steady = mem::take(&mut queues.steady);
        drop(queues);
        let lost = urgent.frames + steady.frames;
        count(&self.counters.frames_lost, lost);
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        // If encoding a message panics, it leaves a partial frame. The peer detects it and closes the connection.
        self.queues.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Queue {
    /// Returns the buffer for the next frame.
    fn room(&mut self) -> &mut Pieces {
        if self.last.pieces.remaining() >= BATCH_BYTES {
            let next = Batch {
                pieces: mem::take(&mut self.spare),
                frames: 0,
            };
            self.full.push_back(mem::replace(&mut self.last, next));
        }
        &mut self.last.pieces
    }

    /// Replaces a batch that was written by the next one.
    fn give(&mut self, written: &mut Batch) {
        match self.full.pop_front() {
            Some(next) => self.spare = mem::replace(written, next).pieces,
            None => mem::swap(&mut self.last, written),
        }
        self.frames -= written.frames;
    }
}

#[cfg(test)]
mod tests {
    use bytes::{Bytes, BytesMut};
    use quorate_clocks::NodeId;
    use quorate_transport::{FrameDecoder, WireError};

    use super::*;

    const PEER: NodeId = NodeId(2);

    /// A message that fills about half a batch.
    #[derive(Debug, PartialEq)]
    struct Half(u8);

    impl Wire for Half {
        const VERSION: u8 = 1;

        fn kind(&self) -> u8 {
            0
        }

        fn encoded_len(&self) -> usize {
            BATCH_BYTES / 2
        }

        fn encode(&self, out: &mut BytesMut) {
            out.resize(out.len() + self.encoded_len(), self.0);
        }

        fn decode(_: u8, _: u8, body: Bytes) -> Result<Self, WireError> {
            Ok(Self(body[0]))
        }
    }

    fn push(outbox: &Outbox, lane: Lane, number: u8) -> Result<(), Refused<Half>> {
        outbox.push(
            Transmit {
                to: PEER,
                lane,
                message: Half(number),
            },
            false,
        )
    }

    /// The numbers that the peer reads from the next batches.
    fn written(outbox: &Outbox, urgent: &mut Batch, steady: &mut Batch) -> Vec<u8> {
        let mut cx = Context::from_waker(Waker::noop());
        let mut decoder = FrameDecoder::new(BATCH_BYTES);
        if outbox.poll_take(&mut cx, urgent, steady).is_ready() {
            for batch in [urgent, steady] {
                batch.frames = 0;
                while batch.pieces.has_remaining() {
                    decoder.push(batch.pieces.chunk());
                    batch.pieces.advance(batch.pieces.chunk().len());
                }
            }
        }
        let frames = std::iter::from_fn(|| decoder.next_frame().unwrap());
        frames
            .map(|frame| frame.decode::<Half>().unwrap().0)
            .collect()
    }

    #[test]
    fn batches_are_written_in_order_and_urgent_frames_overtake_them() {
        let counters = Arc::<Counters>::default();
        let outbox = Outbox::new(7, BATCH_BYTES, Arc::clone(&counters));
        let refused = push(&outbox, Lane::Log, 0).unwrap_err();
        assert!(matches!(refused, Refused::Unreachable(_)));
        outbox.open(1);
        let (mut urgent, mut steady) = (Batch::default(), Batch::default());
        let mut next = || written(&outbox, &mut urgent, &mut steady);
        assert_eq!(next(), []);

        for number in 1..=7 {
            push(&outbox, Lane::Log, number).unwrap();
        }
        let refused = push(&outbox, Lane::Log, 8).unwrap_err();
        assert!(matches!(refused, Refused::Full(_)));
        assert_eq!(next(), [1, 2]);
        // Those two were taken, so there is room for two more.
        push(&outbox, Lane::Log, 8).unwrap();
        push(&outbox, Lane::Log, 9).unwrap();
        push(&outbox, Lane::Log, 10).unwrap_err();
        push(&outbox, Lane::Urgent, 99).unwrap();
        assert_eq!(next(), [99, 3, 4]);
        assert_eq!(next(), [5, 6]);

        outbox.shut();
        assert_eq!(counters.read().frames_lost, 3);
        push(&outbox, Lane::Log, 11).unwrap_err();
        outbox.open(1);
        assert_eq!(next(), [], "what waited is forgotten");
    }

    #[test]
    fn a_message_that_is_too_large_is_refused_with_and_without_a_connection() {
        let outbox = Outbox::new(7, BATCH_BYTES / 2 - 1, Arc::default());
        for _ in 0..2 {
            let refused = push(&outbox, Lane::Log, 0).unwrap_err();
            assert!(matches!(refused, Refused::TooLarge(_)));
            outbox.open(1);
        }
    }
}
