//! The queues of received messages, with limits for their number and, per peer, for their bytes.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::vec;

use quorate_clocks::NodeId;
use quorate_transport::Received;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::counters::{Counters, count};

/// Maximum number of messages to queue at once. Waking the other task costs about as much as a few
/// small messages.
const TOGETHER: usize = 64;

/// The receiving end of a queue.
pub(crate) struct Inbox<M> {
    queue: mpsc::UnboundedReceiver<Batch<M>>,
    /// The sender of `arrived`.
    from: NodeId,
    arrived: vec::IntoIter<Arrived<M>>,
    held: Held,
}

/// The end of a queue that the connections write to.
pub(crate) struct Arrivals<M> {
    queue: mpsc::UnboundedSender<Batch<M>>,
    /// One permit for each message that still fits.
    places: Arc<Semaphore>,
    together: usize,
    counters: Arc<Counters>,
}

/// A message, and the length of its frame.
pub(crate) struct Arrived<M> {
    pub(crate) message: M,
    pub(crate) bytes: usize,
}

/// Messages that were queued together.
struct Batch<M> {
    from: NodeId,
    arrived: Vec<Arrived<M>>,
    held: Held,
}

/// Permits that are returned when the last message of a batch is received.
#[derive(Default)]
struct Held {
    _bytes: Option<OwnedSemaphorePermit>,
    _places: Option<OwnedSemaphorePermit>,
}

/// Makes a queue for `frames` messages.
pub(crate) fn inbox<M>(frames: usize, counters: Arc<Counters>) -> (Arrivals<M>, Inbox<M>) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let arrivals = Arrivals {
        queue: sender,
        places: Arc::new(Semaphore::new(frames)),
        // At most half of the queue, so that one half fills while the other is received.
        together: TOGETHER.min(frames.div_ceil(2)),
        counters,
    };
    let inbox = Inbox {
        queue: receiver,
        from: NodeId(0),
        arrived: Vec::new().into_iter(),
        held: Held::default(),
    };
    (arrivals, inbox)
}

impl<M> Inbox<M> {
    /// Whether [`next`](Self::next) has a message. If not, the next one wakes `cx`.
    #[inline]
    pub(crate) fn has_next(&mut self, cx: &mut Context<'_>) -> bool {
        self.arrived.len() > 0 || self.take_batch(cx)
    }

    /// Returns the next message of the current batch.
    #[inline]
    pub(crate) fn next(&mut self) -> Option<Received<M>> {
        if self.arrived.len() == 1 {
            self.held = Held::default();
        }
        let Arrived { message, .. } = self.arrived.next()?;
        let from = self.from;
        Some(Received { from, message })
    }

    fn take_batch(&mut self, cx: &mut Context<'_>) -> bool {
        // `None` means that the runtime shuts down, since the acceptor keeps the queue open. So
        // nothing will arrive.
        let Poll::Ready(Some(batch)) = self.queue.poll_recv(cx) else {
            return false;
        };
        self.from = batch.from;
        self.arrived = batch.arrived.into_iter();
        self.held = batch.held;
        true
    }
}

impl<M> Arrivals<M> {
    /// Maximum number of messages to pass to [`put`](Self::put).
    pub(crate) const fn together(&self) -> usize {
        self.together
    }

    /// Queues messages from one node in order: all at once, or one by one if the node's allowance
    /// is too small for that. Waits for room. Fails if the inbox was dropped.
    pub(crate) async fn put(
        &self,
        from: NodeId,
        arrived: Vec<Arrived<M>>,
        allowance: &Allowance,
    ) -> Result<(), ()> {
        let bytes = arrived.iter().map(|arrived| arrived.bytes).sum();
        if let Some(held) = allowance.try_take(bytes) {
            return self.push(from, arrived, Some(held)).await;
        }
        for next in arrived {
            let held = allowance.take(next.bytes).await;
            self.push(from, vec![next], held).await?;
        }
        Ok(())
    }

    /// Waits for room in the queue.
    async fn push(
        &self,
        from: NodeId,
        arrived: Vec<Arrived<M>>,
        bytes: Option<OwnedSemaphorePermit>,
    ) -> Result<(), ()> {
        let number = arrived.len();
        let places = take(&self.places, number as u32).await;
        count(&self.counters.frames_received, number);
        let batch = Batch {
            from,
            arrived,
            held: Held {
                _bytes: bytes,
                _places: places,
            },
        };
        self.queue.send(batch).map_err(|_| ())
    }
}

/// Waits for permits. Returns `None` only for a closed semaphore, which does not happen here.
async fn take(semaphore: &Arc<Semaphore>, permits: u32) -> Option<OwnedSemaphorePermit> {
    let semaphore = Arc::clone(semaphore);
    semaphore.acquire_many_owned(permits).await.ok()
}

/// Limits the bytes of one node's messages in one inbox. It outlives the connections, so a node
/// cannot get more by reconnecting.
pub(crate) struct Allowance {
    bytes: Arc<Semaphore>,
    whole: u32,
}

impl Allowance {
    pub(crate) fn new(bytes: usize) -> Self {
        let bytes = bytes.min(Semaphore::MAX_PERMITS);
        Self {
            bytes: Arc::new(Semaphore::new(bytes)),
            whole: u32::try_from(bytes).unwrap_or(u32::MAX),
        }
    }

    /// Whether no message waits in the inbox.
    pub(crate) fn is_whole(&self) -> bool {
        self.bytes.available_permits() >= self.whole as usize
    }

    /// Takes `bytes` if they are free.
    fn try_take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).ok()?;
        Arc::clone(&self.bytes).try_acquire_many_owned(bytes).ok()
    }

    /// Waits until `bytes` are free. A message that is larger than the limit takes all of it.
    async fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let bytes = u32::try_from(bytes).map_or(self.whole, |bytes| bytes.min(self.whole));
        take(&self.bytes, bytes).await
    }
}
