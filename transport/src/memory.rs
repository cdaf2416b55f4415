//! A transport inside one process.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt;
use core::task::{Context, Poll, Waker};
use std::sync::{Arc, Mutex, MutexGuard};

use quorate_clocks::NodeId;
use quorate_clocks::internal::lock;

use crate::transport::ByLane;
use crate::{Guarantees, Lane, Received, Refused, Transmit, Transport};

/// Carries messages between threads or tasks of one process.
///
/// [`mesh`](Self::mesh) makes one endpoint for each node. No message is lost, duplicated or
/// reordered within a lane, and urgent messages are received first.
///
/// Every node has one queue per lane. A full one fails with [`Refused::Full`]. Drop an endpoint to
/// simulate a crash: its queued messages are lost, and sending to it fails with
/// [`Refused::Unreachable`] until the node [`rejoin`](Self::rejoin)s.
///
/// Receive with [`try_recv`](Self::try_recv) in a plain loop, with a [`Waiter`](crate::Waiter) on a
/// thread, or with `core::future::poll_fn(|cx| endpoint.poll_recv(cx))` in any async runtime.
///
/// ```
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Lane, Memory, Refused, Transmit, Transport};
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 1);
/// let mut two = mesh.pop().unwrap();
/// let mut one = mesh.pop().unwrap();
///
/// let hello = Transmit { to: NodeId(2), lane: Lane::Log, message: "hello" };
/// assert_eq!(one.send(hello.clone()), Ok(()));
/// // The queue has room for one message. The error contains the second one.
/// assert_eq!(one.send(hello.clone()), Err(Refused::Full(hello)));
///
/// let received = two.try_recv().unwrap();
/// assert_eq!((received.from, received.message), (NodeId(1), "hello"));
/// assert_eq!(two.try_recv(), None);
/// ```
pub struct Memory<M> {
    id: NodeId,
    hub: Arc<Hub<M>>,
    /// Kept here, because the mailbox may belong to a newer endpoint of the same node.
    closed: bool,
}

impl<M> Memory<M> {
    /// Makes one endpoint for each id, ordered by id. Each has room for `capacity` messages per
    /// lane.
    pub fn mesh(ids: impl IntoIterator<Item = NodeId>, capacity: usize) -> Vec<Self> {
        let mailboxes: BTreeMap<_, _> = ids
            .into_iter()
            .map(|id| (id, Mutex::new(Mailbox::new(true))))
            .collect();
        let hub = Arc::new(Hub {
            capacity,
            mailboxes,
        });
        hub.mailboxes
            .keys()
            .map(|id| Self {
                id: *id,
                hub: Arc::clone(&hub),
                closed: false,
            })
            .collect()
    }

    /// The node of this endpoint.
    pub const fn id(&self) -> NodeId {
        self.id
    }

    /// Returns the next message that has arrived. Does not wait.
    #[must_use = "the message is returned only once"]
    pub fn try_recv(&mut self) -> Option<Received<M>> {
        if self.closed {
            return None;
        }
        self.hub.lock(self.id)?.pop()
    }

    /// Makes a new endpoint for a node whose endpoint was dropped. Returns `None` if the mesh does
    /// not have that node, or if its endpoint still exists.
    ///
    /// Any endpoint of the mesh can do this. If the nodes own all of them, add a spare one:
    ///
    /// ```
    /// use quorate_clocks::NodeId;
    /// use quorate_transport::Memory;
    ///
    /// let mut mesh = Memory::<String>::mesh([1, 2, 99].map(NodeId), 64);
    /// let spare = mesh.pop().unwrap();
    /// drop(mesh.pop()); // node 2 crashes
    /// assert!(spare.rejoin(NodeId(2)).is_some()); // and restarts
    /// ```
    pub fn rejoin(&self, id: NodeId) -> Option<Self> {
        let mut mailbox = self.hub.lock(id)?;
        if mailbox.open {
            return None;
        }
        *mailbox = Mailbox::new(true);
        Some(Self {
            id,
            hub: Arc::clone(&self.hub),
            closed: false,
        })
    }
}

impl<M> Transport for Memory<M> {
    type Message = M;

    const GUARANTEES: Guarantees = Guarantees {
        once: true,
        ordered: true,
    };

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        if self.closed {
            return Err(Refused::Unreachable(transmit));
        }
        if transmit.to == self.id {
            return Err(Refused::UnknownPeer(transmit));
        }
        let Some(mut mailbox) = self.hub.lock(transmit.to) else {
            return Err(Refused::UnknownPeer(transmit));
        };
        if !mailbox.open {
            return Err(Refused::Unreachable(transmit));
        }
        let queue = mailbox.queues.get_mut(transmit.lane);
        if queue.len() >= self.hub.capacity {
            return Err(Refused::Full(transmit));
        }
        queue.push_back(Received {
            from: self.id,
            message: transmit.message,
        });
        let waker = mailbox.waker.take();
        // A waker may run any code, and that code may use this mailbox. So release the lock first.
        drop(mailbox);
        if let Some(waker) = waker {
            waker.wake();
        }
        Ok(())
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        if self.closed {
            return Poll::Pending;
        }
        let Some(mut mailbox) = self.hub.lock(self.id) else {
            return Poll::Pending;
        };
        if let Some(received) = mailbox.pop() {
            return Poll::Ready(received);
        }
        match &mut mailbox.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            none => *none = Some(cx.waker().clone()),
        }
        Poll::Pending
    }

    /// Does the same as dropping the endpoint.
    fn poll_close(&mut self, _cx: &mut Context<'_>) -> Poll<()> {
        self.close();
        Poll::Ready(())
    }
}

impl<M> Memory<M> {
    fn close(&mut self) {
        if core::mem::replace(&mut self.closed, true) {
            return;
        }
        let closed = self
            .hub
            .lock(self.id)
            .map(|mut mailbox| core::mem::replace(&mut *mailbox, Mailbox::new(false)));
        // Dropping messages and wakers may run any code, so it happens after the lock is released.
        drop(closed);
    }
}

impl<M> Drop for Memory<M> {
    fn drop(&mut self) {
        self.close();
    }
}

impl<M> fmt::Debug for Memory<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Memory")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

struct Hub<M> {
    capacity: usize,
    mailboxes: BTreeMap<NodeId, Mutex<Mailbox<M>>>,
}

impl<M> Hub<M> {
    fn lock(&self, id: NodeId) -> Option<MutexGuard<'_, Mailbox<M>>> {
        // No foreign code runs under the lock, so a poisoned mailbox is still consistent.
        let mailbox = self.mailboxes.get(&id)?;
        Some(lock(mailbox))
    }
}

struct Mailbox<M> {
    open: bool,
    queues: ByLane<VecDeque<Received<M>>>,
    waker: Option<Waker>,
}

impl<M> Mailbox<M> {
    fn new(open: bool) -> Self {
        Self {
            open,
            queues: ByLane::default(),
            waker: None,
        }
    }

    fn pop(&mut self) -> Option<Received<M>> {
        Lane::ALL
            .into_iter()
            .find_map(|lane| self.queues.get_mut(lane).pop_front())
    }
}
