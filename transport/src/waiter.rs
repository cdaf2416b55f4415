//! Waiting for messages on a plain thread.

use alloc::sync::Arc;
use alloc::task::Wake;
use core::mem;
use core::task::{Context, Poll, Waker};
use core::time::Duration;
use std::sync::{Condvar, Mutex, PoisonError};

use quorate_clocks::internal::lock;

use crate::{Received, Transport};

/// Blocks a thread until any [`Transport`] has a message, a timeout ends, or another thread
/// interrupts the wait.
///
/// A driver without an async runtime waits here until its machine's next timeout. A thread with
/// other work for the driver first queues that work, and then wakes the
/// [`interrupter`](Self::interrupter).
///
/// ```
/// use std::{sync::mpsc, thread, time::Duration};
/// use quorate_transport::{Memory, NodeId, Waiter};
///
/// let mut transport = Memory::<String>::mesh([NodeId(1), NodeId(2)], 16).remove(0);
/// let mut waiter = Waiter::new();
///
/// let (client, requests) = mpsc::channel();
/// let interrupter = waiter.interrupter();
/// thread::spawn(move || {
///     client.send("stop").unwrap();
///     interrupter.wake_by_ref();
/// });
///
/// // Check the requests before each wait, also after a message.
/// while requests.try_recv() != Ok("stop") {
///     if let Some(received) = waiter.recv_timeout(&mut transport, Duration::from_secs(3600)) {
///         println!("{} sent {}", received.from, received.message);
///     }
/// }
/// ```
///
/// The waiter does not run a transport's background tasks. For `quorate-tcp`, keep a tokio runtime
/// with a worker thread alive, and bind and close the transport with its `block_on`. In async code,
/// call [`Transport::poll_recv`] instead.
#[derive(Debug)]
pub struct Waiter {
    signal: Arc<Signal>,
    /// The transport's waker.
    waker: Waker,
}

impl Waiter {
    /// Makes a waiter. It can move to another thread.
    pub fn new() -> Self {
        let signal = Arc::new(Signal::default());
        let waker = Waker::from(Arc::clone(&signal));
        Self { signal, waker }
    }

    /// Returns the next message, or `None` after `timeout` or an interruption.
    ///
    /// A message that is ready at the call comes first. [`Duration::ZERO`] polls the transport
    /// once, and [`Duration::MAX`] waits without a limit. A closed transport has no messages, so
    /// the call waits for the timeout.
    #[must_use = "the message is returned only once"]
    pub fn recv_timeout<T: Transport + ?Sized>(
        &mut self,
        transport: &mut T,
        timeout: Duration,
    ) -> Option<Received<T::Message>> {
        #[allow(clippy::disallowed_methods, reason = "only drivers wait")]
        let now = std::time::Instant::now;
        let start = now();
        let mut cx = Context::from_waker(&self.waker);
        loop {
            if let Poll::Ready(received) = transport.poll_recv(&mut cx) {
                return Some(received);
            }
            let left = timeout.saturating_sub(now().duration_since(start));
            if left.is_zero() || self.signal.wait(left).is_interrupted {
                return None;
            }
        }
    }

    /// Returns a waker that ends the current wait of [`recv_timeout`](Self::recv_timeout), from any
    /// thread.
    ///
    /// If no call is waiting, the next one that would wait returns `None` at once. Several
    /// interruptions until then count as one.
    pub fn interrupter(&self) -> Waker {
        Waker::from(Arc::new(Interrupter(Arc::clone(&self.signal))))
    }
}

impl Default for Waiter {
    fn default() -> Self {
        Self::new()
    }
}

/// Does not use `thread::park`: a transport that parks inside a poll would consume the wake-up.
#[derive(Debug, Default)]
struct Signal {
    flags: Mutex<Flags>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct Flags {
    is_woken: bool,
    is_interrupted: bool,
}

impl Signal {
    /// Waits until a flag is set, and takes the flags. Only this clears them, and a poll precedes
    /// each wait. So a wake-up between the poll and the wait is never lost.
    fn wait(&self, timeout: Duration) -> Flags {
        let is_idle = |flags: &mut Flags| !flags.is_woken && !flags.is_interrupted;
        let (mut flags, _) = self
            .changed
            .wait_timeout_while(lock(&self.flags), timeout, is_idle)
            .unwrap_or_else(PoisonError::into_inner);
        mem::take(&mut flags)
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        lock(&self.flags).is_woken = true;
        self.changed.notify_one();
    }
}

struct Interrupter(Arc<Signal>);

impl Wake for Interrupter {
    fn wake(self: Arc<Self>) {
        lock(&self.0.flags).is_interrupted = true;
        self.0.changed.notify_one();
    }
}
