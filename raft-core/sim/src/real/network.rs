//! The transport of a simulated computer.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_raft_node::env::Env;
use quorate_transport::{Received, Refused, Transmit, Transport};

use super::{Computer, lock};

/// After a hint, a peer counts as unreachable for at most this long.
const RECONNECT: Duration = Duration::from_millis(100);

/// The connection of a process to the other computers. It knows all their addresses.
pub struct Network<M> {
    computer: Computer,
    queues: Arc<Mutex<Queues<M>>>,
}

struct Queues<M> {
    /// The number of the last socket.
    opened: u64,
    /// `None` while no socket is open.
    inbox: Option<VecDeque<Received<M>>>,
    waker: Option<Waker>,
    outbox: VecDeque<Transmit<M>>,
    unreachable_until: BTreeMap<NodeId, Instant>,
    /// The peers that seem to have stopped.
    stopped: BTreeSet<NodeId>,
}

impl<M> Network<M> {
    pub(super) fn new(computer: Computer) -> Self {
        let queues = Arc::new(Mutex::new(Queues {
            opened: 0,
            inbox: None,
            waker: None,
            outbox: VecDeque::new(),
            unreachable_until: BTreeMap::new(),
            stopped: BTreeSet::new(),
        }));
        Self { computer, queues }
    }

    /// Opens a transport, and closes the one before. Messages are lost while none is open.
    pub fn open(&self) -> Socket<M> {
        let mut queues = lock(&self.queues);
        queues.opened += 1;
        queues.inbox = Some(VecDeque::new());
        queues.stopped.clear();
        Socket {
            network: self.clone(),
            number: queues.opened,
        }
    }

    pub(super) fn receive(&self, from: NodeId, message: M) {
        let mut queues = lock(&self.queues);
        if let Some(inbox) = &mut queues.inbox {
            inbox.push_back(Received { from, message });
        }
        if let Some(waker) = queues.waker.take() {
            waker.wake();
        }
    }

    pub(super) fn hint(&self, to: NodeId) {
        let until = self.computer.now() + self.computer.up_to(RECONNECT);
        lock(&self.queues).unreachable_until.insert(to, until);
        // A firewall that refuses connections looks like a peer that has stopped.
        if self.computer.below(4) == 0 {
            self.report_stopped(to);
        }
    }

    pub(super) fn report_stopped(&self, peer: NodeId) {
        let mut queues = lock(&self.queues);
        queues.stopped.insert(peer);
        if let Some(waker) = queues.waker.take() {
            waker.wake();
        }
    }

    pub(super) fn next_transmit(&self) -> Option<Transmit<M>> {
        lock(&self.queues).outbox.pop_front()
    }
}

impl<M> Clone for Network<M> {
    fn clone(&self) -> Self {
        Self {
            computer: self.computer.clone(),
            queues: Arc::clone(&self.queues),
        }
    }
}

impl<M> fmt::Debug for Network<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Network").field(&self.computer).finish()
    }
}

/// A [`Transport`] on a [`Network`].
#[derive(Debug)]
pub struct Socket<M> {
    network: Network<M>,
    number: u64,
}

impl<M> Transport for Socket<M> {
    type Message = M;

    fn send(&mut self, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        let computer = &self.network.computer;
        let mut queues = lock(&self.network.queues);
        let until = queues.unreachable_until.get(&transmit.to);
        let is_closed = queues.opened != self.number || computer.is_dead();
        if is_closed || until.is_some_and(|until| computer.now() < *until) {
            return Err(Refused::Unreachable(transmit));
        }
        if computer.chance(computer.faults().link.loss_ppm / 4) {
            return Err(Refused::Full(transmit));
        }
        queues.outbox.push_back(transmit);
        Ok(())
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<M>> {
        let mut queues = lock(&self.network.queues);
        if queues.opened != self.number {
            return Poll::Pending;
        }
        if let Some(received) = queues.inbox.as_mut().and_then(VecDeque::pop_front) {
            return Poll::Ready(received);
        }
        queues.waker = Some(cx.waker().clone());
        Poll::Pending
    }

    fn poll_stopped(&mut self, cx: &mut Context<'_>) -> Poll<NodeId> {
        let mut queues = lock(&self.network.queues);
        if queues.opened != self.number {
            return Poll::Pending;
        }
        if let Some(peer) = queues.stopped.pop_first() {
            return Poll::Ready(peer);
        }
        queues.waker = Some(cx.waker().clone());
        Poll::Pending
    }
}

impl<M> Drop for Socket<M> {
    fn drop(&mut self) {
        let mut queues = lock(&self.network.queues);
        if queues.opened == self.number {
            queues.inbox = None;
        }
    }
}
