//! The state that the ports of a mux share: the transport, and the queues of each channel.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::task::Wake;
use alloc::vec::Vec;
use core::mem;
use core::task::{Context, Poll, Waker};
use std::sync::{Mutex, MutexGuard};

use quorate_clocks::NodeId;
use quorate_clocks::internal::lock;

use super::{MuxCounts, Tagged};
use crate::{Lane, Received, Refused, Transmit, Transport};

/// Maximum number of messages for other channels that one poll receives.
const BURST: usize = 64;

pub(super) struct Shared<T, M> {
    switch: Mutex<Switch<T, M>>,
    sleepers: Arc<Sleepers>,
    /// Wakes all sleepers, because the channel of the next message is unknown.
    waker: Waker,
}

impl<T: Transport<Message = Tagged<M>>, M> Shared<T, M> {
    pub(super) fn new(transport: T) -> Self {
        let sleepers = Arc::new(Sleepers::default());
        Self {
            switch: Mutex::new(Switch {
                transport,
                channels: BTreeMap::new(),
                backlogs: BTreeMap::new(),
                counts: MuxCounts::default(),
            }),
            waker: Waker::from(Arc::clone(&sleepers)),
            sleepers,
        }
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Switch<T, M>> {
        lock(&self.switch)
    }

    pub(super) fn poll_recv(&self, channel: u8, cx: &mut Context<'_>) -> Poll<Received<M>> {
        let mut switch = self.lock();
        switch.send_waiting();
        if let Some(received) = switch.pop(channel) {
            return Poll::Ready(received);
        }
        // Add the sleeper first: the transport may wake it from another thread during the poll.
        self.sleepers.add(channel, cx.waker());
        let mut found_others = Vec::new();
        let polled = switch.receive_for(channel, &self.waker, &mut found_others);
        drop(switch);
        for other in found_others {
            self.sleepers.wake_one(other);
        }
        match polled {
            Found::Nothing => return Poll::Pending,
            Found::OnlyOthers => cx.waker().wake_by_ref(),
            Found::Own(received) => return Poll::Ready(received),
        }
        Poll::Pending
    }

    pub(super) fn free(&self, channel: u8) {
        self.sleepers.remove(channel);
        let mut switch = self.lock();
        let queue = switch.close(channel);
        drop(switch);
        // Dropping messages may run any code, so it happens after the lock is released.
        drop(queue);
    }

    pub(super) fn poll_close(&self, channel: u8, cx: &mut Context<'_>) -> Poll<()> {
        self.free(channel);
        let mut switch = self.lock();
        if !switch.channels.is_empty() {
            return Poll::Ready(());
        }
        switch.transport.poll_close(cx)
    }
}

pub(super) struct Switch<T, M> {
    transport: T,
    channels: BTreeMap<u8, Channel<M>>,
    /// Messages for queues of the transport that were full. No entry is empty.
    backlogs: BTreeMap<(NodeId, Lane), Backlog<M>>,
    counts: MuxCounts,
}

struct Channel<M> {
    capacity: usize,
    arrived: VecDeque<Received<M>>,
}

/// Messages that wait for one queue of the transport, by channel.
struct Backlog<M> {
    waiting: BTreeMap<u8, VecDeque<M>>,
    /// The last channel that sent a message. The next one in order has its turn.
    last: u8,
}

enum Found<M> {
    Own(Received<M>),
    /// There may be more messages, but other tasks must get a chance to run.
    OnlyOthers,
    Nothing,
}

impl<T: Transport<Message = Tagged<M>>, M> Switch<T, M> {
    pub(super) fn open(&mut self, channel: u8, capacity: usize) -> bool {
        if self.channels.contains_key(&channel) {
            return false;
        }
        let arrived = VecDeque::new();
        self.channels
            .insert(channel, Channel { capacity, arrived })
            .is_none()
    }

    pub(super) fn max_message_bytes(&self) -> usize {
        self.transport.max_message_bytes()
    }

    pub(super) const fn transport(&mut self) -> &mut T {
        &mut self.transport
    }

    pub(super) const fn counts(&self) -> MuxCounts {
        self.counts
    }

    pub(super) fn send(&mut self, channel: u8, transmit: Transmit<M>) -> Result<(), Refused<M>> {
        self.send_waiting();
        let to = transmit.to;
        let lane = transmit.lane;
        // A new message must not overtake those that wait for the same queue.
        let transmit = if self.backlogs.contains_key(&(to, lane)) {
            transmit
        } else {
            let tagged = transmit.map(|message| Tagged { channel, message });
            match self.transport.send(tagged) {
                Ok(()) => return Ok(()),
                Err(Refused::Full(tagged)) => tagged.map(|tagged| tagged.message),
                Err(refused) => return Err(untag(refused)),
            }
        };
        let capacity = self.channels.get(&channel).map_or(0, |port| port.capacity);
        let backlog = self.backlogs.entry((to, lane)).or_insert_with(|| Backlog {
            waiting: BTreeMap::new(),
            last: channel,
        });
        let queue = backlog.waiting.entry(channel).or_default();
        if queue.len() >= capacity {
            return Err(Refused::Full(transmit));
        }
        queue.push_back(transmit.message);
        Ok(())
    }

    /// Sends waiting messages while the transport has room. The channels take turns.
    fn send_waiting(&mut self) {
        let Self {
            transport,
            backlogs,
            counts,
            ..
        } = self;
        backlogs.retain(|(to, lane), backlog| {
            while let Some((channel, message)) = backlog.next() {
                let transmit = Transmit {
                    to: *to,
                    lane: *lane,
                    message: Tagged { channel, message },
                };
                match transport.send(transmit) {
                    Ok(()) => backlog.last = channel,
                    Err(Refused::Full(transmit)) => {
                        let queue = backlog.waiting.entry(channel).or_default();
                        queue.push_front(transmit.message.message);
                        return true;
                    }
                    Err(_) => counts.lost += 1,
                }
            }
            false
        });
    }

    fn pop(&mut self, channel: u8) -> Option<Received<M>> {
        self.channels.get_mut(&channel)?.arrived.pop_front()
    }

    /// Receives messages, and queues those for other channels, until one for `channel` arrives.
    fn receive_for(&mut self, channel: u8, waker: &Waker, found_others: &mut Vec<u8>) -> Found<M> {
        let mut cx = Context::from_waker(waker);
        for _ in 0..BURST {
            let Poll::Ready(Received { from, message }) = self.transport.poll_recv(&mut cx) else {
                return Found::Nothing;
            };
            let Tagged {
                channel: to,
                message,
            } = message;
            let received = Received { from, message };
            if to == channel {
                return Found::Own(received);
            }
            match self.channels.get_mut(&to) {
                None => self.counts.unknown += 1,
                Some(port) if port.arrived.len() >= port.capacity => self.counts.overflowed += 1,
                Some(port) => {
                    port.arrived.push_back(received);
                    if !found_others.contains(&to) {
                        found_others.push(to);
                    }
                }
            }
        }
        Found::OnlyOthers
    }

    /// Returns the channel and its waiting messages, to be dropped after the lock is released.
    fn close(&mut self, channel: u8) -> (Option<Channel<M>>, Vec<VecDeque<M>>) {
        self.send_waiting();
        let mut unsent = Vec::new();
        self.backlogs.retain(|_, backlog| {
            unsent.extend(backlog.waiting.remove(&channel));
            !backlog.waiting.is_empty()
        });
        let lost: usize = unsent.iter().map(VecDeque::len).sum();
        self.counts.lost += lost as u64;
        (self.channels.remove(&channel), unsent)
    }
}

impl<M> Backlog<M> {
    /// Removes the next message of the channel that has its turn.
    fn next(&mut self) -> Option<(u8, M)> {
        let after = self.last.checked_add(1);
        let later = after.and_then(|after| self.waiting.range(after..).next());
        let (&channel, _) = later.or_else(|| self.waiting.iter().next())?;
        let queue = self.waiting.get_mut(&channel)?;
        let message = queue.pop_front()?;
        if queue.is_empty() {
            self.waiting.remove(&channel);
        }
        Some((channel, message))
    }
}

fn untag<M>(refused: Refused<Tagged<M>>) -> Refused<M> {
    let untag = |transmit: Transmit<Tagged<M>>| transmit.map(|tagged| tagged.message);
    match refused {
        Refused::Full(transmit) => Refused::Full(untag(transmit)),
        Refused::TooLarge(transmit) => Refused::TooLarge(untag(transmit)),
        Refused::Unreachable(transmit) => Refused::Unreachable(untag(transmit)),
        Refused::UnknownPeer(transmit) => Refused::UnknownPeer(untag(transmit)),
        Refused::Unsupported(transmit) => Refused::Unsupported(untag(transmit)),
    }
}

/// The tasks that wait for a message, by channel.
#[derive(Default)]
struct Sleepers(Mutex<BTreeMap<u8, Waker>>);

impl Sleepers {
    fn add(&self, channel: u8, waker: &Waker) {
        let before = self.lock().insert(channel, waker.clone());
        drop(before);
    }

    fn remove(&self, channel: u8) {
        let waker = self.lock().remove(&channel);
        drop(waker);
    }

    fn wake_one(&self, channel: u8) {
        let waker = self.lock().remove(&channel);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    fn wake_all(&self) {
        let wakers = mem::take(&mut *self.lock());
        for waker in wakers.into_values() {
            waker.wake();
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u8, Waker>> {
        lock(&self.0)
    }
}

impl Wake for Sleepers {
    fn wake(self: Arc<Self>) {
        self.wake_all();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.wake_all();
    }
}
