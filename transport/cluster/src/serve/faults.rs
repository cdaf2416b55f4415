//! Network faults for tests: disconnects and delays links while the node runs.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use quorate_clocks::NodeId;
use quorate_transport::{Received, Refused, Transmit, Transport};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::api::Faults;
use crate::sync::{Lock, lock};

/// Maximum number of delayed messages in each direction. Further messages are dropped.
const MAX_DELAYED: usize = 65_536;

/// Sets the faults of a [`Faulty`] transport. Clones share the same faults.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultSwitch(Arc<Lock<Faults>>);

impl FaultSwitch {
    /// Replaces all faults.
    pub(crate) fn set(&self, faults: Faults) {
        *lock(&self.0) = faults;
    }

    /// The current faults.
    pub(crate) fn get(&self) -> Faults {
        lock(&self.0).clone()
    }

    fn link(&self, peer: NodeId) -> Link {
        let faults = lock(&self.0);
        if faults.cut.contains(&peer.0) {
            return Link::Cut;
        }
        match faults.delay_ms.get(&peer.0) {
            None | Some(0) => Link::Healthy,
            Some(millis) => Link::Slow(Duration::from_millis(*millis)),
        }
    }
}

enum Link {
    Healthy,
    Slow(Duration),
    Cut,
}

/// A transport that drops and delays messages as its [`FaultSwitch`] says.
///
/// Like a network, it does not report dropped messages.
pub(crate) struct Faulty<T: Transport> {
    inner: T,
    switch: FaultSwitch,
    outgoing: Delayed<Transmit<T::Message>>,
    incoming: Delayed<Received<T::Message>>,
    sleep: Pin<Box<Sleep>>,
    waker: Option<Waker>,
}

/// Messages by the time at which they are due, and in the order in which they came.
struct Delayed<M> {
    messages: BTreeMap<(Instant, u64), M>,
    next_number: u64,
}

impl<M> Delayed<M> {
    fn new() -> Self {
        Self {
            messages: BTreeMap::new(),
            next_number: 0,
        }
    }

    fn push(&mut self, due: Instant, message: M) {
        if self.messages.len() < MAX_DELAYED {
            self.messages.insert((due, self.next_number), message);
            self.next_number += 1;
        }
    }

    fn pop(&mut self, now: Instant) -> Option<M> {
        let first = self.messages.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    fn due(&self) -> Option<Instant> {
        self.messages.keys().next().map(|key| key.0)
    }
}

impl<T: Transport> Faulty<T> {
    /// Wraps `inner`. Call this on a tokio runtime with time enabled.
    pub(crate) fn new(inner: T, switch: FaultSwitch) -> Self {
        Self {
            inner,
            switch,
            outgoing: Delayed::new(),
            incoming: Delayed::new(),
            sleep: Box::pin(sleep_until(Instant::now())),
            waker: None,
        }
    }
}

impl<T: Transport> Transport for Faulty<T> {
    type Message = T::Message;

    quorate_transport::forward_to!(inner);

    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        match self.switch.link(transmit.to) {
            Link::Healthy => self.inner.send(transmit),
            Link::Cut => Ok(()),
            Link::Slow(delay) => {
                self.outgoing.push(Instant::now() + delay, transmit);
                // `poll_recv` sets the timer, and may be waiting for a later message.
                if let Some(waker) = self.waker.take() {
                    waker.wake();
                }
                Ok(())
            }
        }
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        loop {
            let now = Instant::now();
            while let Some(transmit) = self.outgoing.pop(now) {
                if !matches!(self.switch.link(transmit.to), Link::Cut) {
                    // If the transport is full, the message is lost, as on a real link.
                    let _ = self.inner.send(transmit);
                }
            }
            while let Some(received) = self.incoming.pop(now) {
                if !matches!(self.switch.link(received.from), Link::Cut) {
                    return Poll::Ready(received);
                }
            }
            while let Poll::Ready(received) = self.inner.poll_recv(cx) {
                match self.switch.link(received.from) {
                    Link::Healthy => return Poll::Ready(received),
                    Link::Cut => {}
                    Link::Slow(delay) => self.incoming.push(Instant::now() + delay, received),
                }
            }
            let due = [self.outgoing.due(), self.incoming.due()]
                .into_iter()
                .flatten()
                .min();
            if let Some(due) = due {
                self.sleep.as_mut().reset(due);
                if self.sleep.as_mut().poll(cx).is_ready() {
                    continue;
                }
            }
            self.waker = Some(cx.waker().clone());
            return Poll::Pending;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_transport::Lane;
    use std::collections::VecDeque;
    use std::future::poll_fn;

    /// Receives each message that it sends, as if the peer had sent it back at once.
    #[derive(Default)]
    struct Echo(VecDeque<Received<u32>>);

    impl Transport for Echo {
        type Message = u32;

        fn send(&mut self, transmit: Transmit<u32>) -> Result<(), Refused<u32>> {
            self.0.push_back(Received {
                from: transmit.to,
                message: transmit.message,
            });
            Ok(())
        }

        fn poll_recv(&mut self, _: &mut Context<'_>) -> Poll<Received<u32>> {
            self.0.pop_front().map_or(Poll::Pending, Poll::Ready)
        }
    }

    fn to(peer: u64, message: u32) -> Transmit<u32> {
        Transmit {
            to: NodeId(peer),
            lane: Lane::Log,
            message,
        }
    }

    async fn receive(transport: &mut Faulty<Echo>) -> u32 {
        poll_fn(|cx| transport.poll_recv(cx)).await.message
    }

    fn faults(cut: &[u64], delay_ms: &[(u64, u64)]) -> Faults {
        let mut faults = Faults::default();
        faults.cut.extend(cut);
        faults.delay_ms.extend(delay_ms.iter().copied());
        faults
    }

    #[tokio::test]
    async fn a_cut_drops_both_ways_and_heals() {
        let switch = FaultSwitch::default();
        let mut transport = Faulty::new(Echo::default(), switch.clone());
        transport.send(to(2, 1)).unwrap();
        switch.set(faults(&[2], &[]));
        // 1 was on its way back when the link was cut; 2 never leaves; 3 goes to another peer.
        transport.send(to(2, 2)).unwrap();
        transport.send(to(3, 3)).unwrap();
        assert_eq!(receive(&mut transport).await, 3);
        switch.set(Faults::default());
        transport.send(to(2, 4)).unwrap();
        assert_eq!(receive(&mut transport).await, 4);
    }

    #[tokio::test]
    async fn a_delay_holds_back_in_each_direction_and_keeps_the_order() {
        let switch = FaultSwitch::default();
        let mut transport = Faulty::new(Echo::default(), switch.clone());
        switch.set(faults(&[], &[(2, 30)]));
        let start = Instant::now();
        transport.send(to(2, 1)).unwrap();
        transport.send(to(2, 2)).unwrap();
        transport.send(to(3, 3)).unwrap();
        assert_eq!(receive(&mut transport).await, 3);
        assert_eq!(receive(&mut transport).await, 1);
        assert!(start.elapsed() >= Duration::from_millis(60));
        assert_eq!(receive(&mut transport).await, 2);
    }

    #[tokio::test]
    async fn what_is_held_back_when_a_link_is_cut_is_lost() {
        let switch = FaultSwitch::default();
        let mut transport = Faulty::new(Echo::default(), switch.clone());
        switch.set(faults(&[], &[(2, 1)]));
        transport.send(to(2, 1)).unwrap();
        switch.set(faults(&[2], &[(3, 20)]));
        transport.send(to(3, 3)).unwrap();
        assert_eq!(receive(&mut transport).await, 3);
    }
}
