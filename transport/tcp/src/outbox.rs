//! The queues of messages to one peer.

use std::collections::VecDeque;
use std::io::Write;
use std::mem;
use std::net::TcpStream;
use std::sync::{Arc, Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use bytes::Buf;
use quorate_clocks::internal::lock;
use quorate_transport::{Lane, Pieces, Refused, Transmit, Wire};

use crate::counters::{Counters, count};

/// A batch with this many bytes is full. An urgent frame waits for at most one batch that is being
/// written.
const BATCH_BYTES: usize = 512 << 10;

/// When this many bytes wait for a task that cannot run yet, the sender writes them. The peer then
/// works on the start of a burst while the rest is encoded.
const EARLY_BYTES: usize = 64 << 10;

/// The bounded queues between [`Transport::send`](quorate_transport::Transport::send) and the task
/// that writes to the socket.
///
/// They accept messages only while a connection is open, and drop them when it breaks. Messages are
/// encoded at once, because a buffer of adjacent frames needs less memory traffic than a queue of
/// messages.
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
    /// The socket for early writes, if the connection allows them. It never blocks.
    socket: Option<TcpStream>,
    /// Whether `steady.last` is next in the stream: the task writes nothing, and no other batch has
    /// frames.
    is_steady_next: bool,
    /// The rest of an early write. It may start inside a frame, so it must be written before
    /// anything else.
    begun: Batch,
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
                socket: None,
                is_steady_next: false,
                begun: Batch::default(),
            }),
        }
    }

    /// With `reports_new`, a connection takes messages only after one was refused.
    #[inline]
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
        if *lane == Lane::Urgent {
            queues.is_steady_next = false;
        } else if queues.is_steady_next && queues.steady.last.pieces.remaining() >= EARLY_BYTES {
            queues.write_early(&self.counters);
        }
        let idle = queues.idle.take();
        drop(queues);
        if let Some(idle) = idle {
            idle.wake();
        }
        Ok(())
    }

    /// Takes back two written batches, and puts the next ones in their place. Write the urgent one
    /// first. If both are empty, the next message wakes `cx`.
    pub(crate) fn poll_take(
        &self,
        cx: &mut Context<'_>,
        urgent: &mut Batch,
        steady: &mut Batch,
    ) -> Poll<()> {
        let mut queues = self.lock();
        if queues.begun.frames > 0 {
            *urgent = mem::take(&mut queues.begun);
            return Poll::Ready(());
        }
        queues.urgent.give(urgent);
        queues.steady.give(steady);
        let is_idle = urgent.frames + steady.frames == 0;
        queues.is_steady_next = is_idle;
        if is_idle {
            queues.idle = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(())
    }

    /// Accepts messages for a new connection, and encodes them in `version`. With a `socket`,
    /// bursts are written early.
    pub(crate) fn open(&self, version: u8, socket: Option<TcpStream>) {
        let mut queues = self.lock();
        queues.version = Some(version);
        queues.socket = socket;
    }

    /// Lets the task write a frame of its own: no early write begins before the next `poll_take`.
    /// Returns `false` if the rest of one must be written first.
    pub(crate) fn hold_early_writes(&self) -> bool {
        let mut queues = self.lock();
        queues.is_steady_next = false;
        queues.begun.frames == 0
    }

    pub(crate) fn is_open(&self) -> bool {
        self.lock().version.is_some()
    }

    /// Refuses messages, and drops the queued ones: they would be out of date on the next
    /// connection.
    pub(crate) fn shut(&self) {
        let mut queues = self.lock();
        queues.version = None;
        queues.has_refused = false;
        queues.socket = None;
        queues.is_steady_next = false;
        let begun = mem::take(&mut queues.begun);
        let urgent = mem::take(&mut queues.urgent);
        let steady = mem::take(&mut queues.steady);
        drop(queues);
        let lost = begun.frames + urgent.frames + steady.frames;
        count(&self.counters.frames_lost, lost);
    }

    #[inline]
    fn lock(&self) -> MutexGuard<'_, Queues> {
        // If encoding a message panics, it leaves a partial frame. The peer detects it and closes
        // the connection.
        lock(&self.queues)
    }
}

impl Queues {
    /// Writes `steady.last` as far as the socket takes it at once, and leaves the rest to the task.
    fn write_early(&mut self, counters: &Counters) {
        self.is_steady_next = false;
        let batch = &mut self.steady.last;
        // Large payloads are not copied, so their bursts are encoded soon. More writes would only
        // cost time.
        let is_copied = batch.pieces.chunk().len() == batch.pieces.remaining();
        let Some(socket) = self.socket.as_mut().filter(|_| is_copied) else {
            return;
        };
        // If the socket is full, the task waits for it. If it is broken, the task's write fails
        // too.
        let Ok(written) = socket.write(batch.pieces.chunk()) else {
            return;
        };
        batch.pieces.advance(written);
        count(&counters.writes, 1);
        count(&counters.bytes_sent, written);
        self.steady.frames = 0;
        if batch.pieces.has_remaining() {
            self.begun = mem::take(batch);
        } else {
            count(&counters.frames_sent, mem::take(&mut batch.frames));
            batch.shrink();
            self.is_steady_next = true;
        }
    }
}

impl Batch {
    /// Frees the memory of a very large message that was written.
    pub(crate) fn shrink(&mut self) {
        self.pieces.shrink(2 * BATCH_BYTES);
    }
}

impl Queue {
    /// Returns the buffer for the next frame.
    #[inline]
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

    /// Takes back a written batch, and puts the next one in its place.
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
    use std::io::Read;
    use std::net::TcpListener;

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
        written_after(&mut FrameDecoder::new(BATCH_BYTES), outbox, urgent, steady)
    }

    /// Like `written`, for a peer that has already read some bytes.
    fn written_after(
        decoder: &mut FrameDecoder,
        outbox: &Outbox,
        urgent: &mut Batch,
        steady: &mut Batch,
    ) -> Vec<u8> {
        let mut cx = Context::from_waker(Waker::noop());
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
        outbox.open(1, None);
        let mut urgent = Batch::default();
        let mut steady = Batch::default();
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
        outbox.open(1, None);
        assert_eq!(next(), [], "what waited is forgotten");
    }

    /// Returns an outbox that writes early and whose task is idle, and the socket of the peer.
    fn with_socket() -> (Outbox, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        socket.set_nonblocking(true).unwrap();
        let outbox = Outbox::new(7, BATCH_BYTES, Arc::default());
        outbox.open(1, Some(socket));
        assert_eq!(
            written(&outbox, &mut Batch::default(), &mut Batch::default()),
            []
        );
        (outbox, listener.accept().unwrap().0)
    }

    #[test]
    fn an_urgent_frame_does_not_cut_into_an_early_write() {
        let (outbox, mut peer) = with_socket();
        // The peer reads nothing, so the socket fills up.
        let mut sent = Vec::new();
        while outbox.lock().is_steady_next {
            let number = sent.len() as u8;
            push(&outbox, Lane::Log, number).unwrap();
            sent.push(number);
        }
        let early = outbox.counters.read();
        assert!(early.bytes_sent > 0);
        assert_eq!(early.frames_sent, sent.len() as u64 - 1);
        push(&outbox, Lane::Log, 254).unwrap();
        push(&outbox, Lane::Urgent, 255).unwrap();

        let mut bytes = vec![0; early.bytes_sent as usize];
        peer.read_exact(&mut bytes).unwrap();
        let mut decoder = FrameDecoder::new(BATCH_BYTES);
        decoder.push(&bytes);
        // The socket may also have filled up exactly between two frames.
        let is_begun = outbox.lock().begun.frames > 0;
        sent.insert(sent.len() - usize::from(!is_begun), 255);
        sent.push(254);
        let mut urgent = Batch::default();
        let mut steady = Batch::default();
        let mut next = || written_after(&mut decoder, &outbox, &mut urgent, &mut steady);
        assert_eq!([next(), next()].concat(), sent);
    }

    #[test]
    fn an_early_write_overtakes_neither_an_urgent_frame_nor_the_task() {
        let (outbox, _peer) = with_socket();
        let mut urgent = Batch::default();
        let mut steady = Batch::default();
        push(&outbox, Lane::Urgent, 1).unwrap();
        push(&outbox, Lane::Log, 2).unwrap();
        assert_eq!(written(&outbox, &mut urgent, &mut steady), [1, 2]);
        // The task has not asked for more, so it may still be writing.
        push(&outbox, Lane::Log, 3).unwrap();
        assert_eq!(written(&outbox, &mut urgent, &mut steady), [3]);
    }

    #[test]
    fn the_rest_of_an_early_write_is_lost_with_its_connection() {
        let (outbox, mut peer) = with_socket();
        while outbox.lock().is_steady_next {
            push(&outbox, Lane::Log, 0).unwrap();
        }
        outbox.shut();
        let counts = outbox.counters.read();
        assert_eq!(counts.frames_lost, 1);
        let read = peer.read_to_end(&mut Vec::new()).unwrap();
        assert_eq!(read as u64, counts.bytes_sent);
        outbox.open(1, None);
        assert_eq!(
            written(&outbox, &mut Batch::default(), &mut Batch::default()),
            []
        );
    }

    #[test]
    fn a_message_that_is_too_large_is_refused_with_and_without_a_connection() {
        let outbox = Outbox::new(7, BATCH_BYTES / 2 - 1, Arc::default());
        for _ in 0..2 {
            let refused = push(&outbox, Lane::Log, 0).unwrap_err();
            assert!(matches!(refused, Refused::TooLarge(_)));
            outbox.open(1, None);
        }
    }
}
