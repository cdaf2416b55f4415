//! A transport wrapper that loses, duplicates, delays and reorders messages.

use alloc::collections::VecDeque;
use core::fmt;
use core::task::{Context, Poll};

use quorate_clocks::SplitMix64;

use crate::{Received, Refused, Transmit, Transport};

/// Loses, duplicates, delays and reorders received messages, as every [`Transport`] may.
///
/// A machine that was only tested on a reliable transport may depend on the order of messages
/// without anybody noticing. Test it with this wrapper. The same seed and the same calls give the
/// same faults.
///
/// **Guarantees:** only the rules of [`Transport`], even if the wrapped transport promises more. At
/// most [`Faults::held_max`] messages are held back. At that limit, nothing more is received from
/// the wrapped transport.
///
/// Delays are counted in calls of `poll_recv`, not in time. While messages are held back, a pending
/// poll wakes its task at once, so that a sleeping driver receives them. For faults in simulated
/// time, use the `quorate-sim` package.
///
/// ```
/// use core::task::{Context, Poll, Waker};
/// use quorate_clocks::NodeId;
/// use quorate_transport::{Faults, Faulty, Lane, Memory, Transmit, Transport};
///
/// let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 1_000).into_iter();
/// let mut one = mesh.next().unwrap();
/// let mut faults = Faults::NONE;
/// faults.lost_per_mille = 100;
/// faults.doubled_per_mille = 50;
/// let mut two = Faulty::new(mesh.next().unwrap(), faults, 42);
///
/// for message in 0..1_000 {
///     one.send(Transmit { to: NodeId(2), lane: Lane::Log, message })?;
/// }
/// let mut cx = Context::from_waker(Waker::noop());
/// let mut arrived = 0;
/// while let Poll::Ready(_) = two.poll_recv(&mut cx) {
///     arrived += 1;
/// }
/// let counts = two.counts();
/// assert!(counts.lost > 50 && counts.doubled > 20);
/// assert_eq!(arrived, 1_000 - counts.lost + counts.doubled);
/// # Ok::<(), quorate_transport::Refused<u64>>(())
/// ```
#[derive(Clone)]
pub struct Faulty<T: Transport> {
    inner: T,
    faults: Faults,
    random: SplitMix64,
    /// In the order of delivery, except that messages which are not due are skipped.
    held: VecDeque<Held<T::Message>>,
    polls: u64,
    counts: FaultCounts,
}

#[derive(Clone)]
struct Held<M> {
    due: u64,
    received: Received<M>,
}

/// Maximum number of messages to receive in one poll. Otherwise a poll that loses everything might
/// never end.
const BURST: usize = 64;

impl<T: Transport> Faulty<T> {
    /// Injects `faults`, chosen by `seed`.
    pub const fn new(inner: T, faults: Faults, seed: u64) -> Self {
        Self {
            inner,
            faults,
            random: SplitMix64::new(seed),
            held: VecDeque::new(),
            polls: 0,
            counts: FaultCounts {
                delivered: 0,
                lost: 0,
                doubled: 0,
                delayed: 0,
                reordered: 0,
            },
        }
    }

    /// Changes the faults, for example to [`Faults::NONE`] for the end of a test. Messages that are
    /// held back are still delivered.
    pub const fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// Returns how often each fault happened. Check it in your test: faults that never happen test
    /// nothing.
    pub const fn counts(&self) -> FaultCounts {
        self.counts
    }

    /// Returns the wrapped transport.
    pub const fn inner(&self) -> &T {
        &self.inner
    }

    /// Returns the wrapped transport and drops all messages that are held back.
    pub fn into_inner(self) -> T {
        self.inner
    }

    fn fires(&mut self, per_mille: u16) -> bool {
        // A rate of zero draws no random number, so enabling one fault does not change when the
        // others happen.
        per_mille > 0 && self.random.below(1_000) < u64::from(per_mille)
    }

    fn hold(&mut self, received: Received<T::Message>) {
        let mut due = self.polls;
        if self.fires(self.faults.delayed_per_mille) {
            due += 1 + self.random.below(u64::from(self.faults.delay_polls_max));
            self.counts.delayed += 1;
        }
        let held = Held { due, received };
        if !self.held.is_empty() && self.fires(self.faults.reordered_per_mille) {
            let at = self.random.index(self.held.len());
            self.held.insert(at, held);
            self.counts.reordered += 1;
        } else {
            self.held.push_back(held);
        }
    }
}

impl<T: Transport<Message: Clone>> Faulty<T> {
    /// Receives what has arrived. Returns whether there may be more.
    fn take(&mut self, cx: &mut Context<'_>) -> bool {
        for _ in 0..BURST {
            if self.held.len() >= self.faults.held_max.max(1) {
                return true;
            }
            let Poll::Ready(received) = self.inner.poll_recv(cx) else {
                return false;
            };
            if self.fires(self.faults.lost_per_mille) {
                self.counts.lost += 1;
                continue;
            }
            if self.fires(self.faults.doubled_per_mille) {
                self.counts.doubled += 1;
                self.hold(received.clone());
            }
            self.hold(received);
        }
        true
    }
}

impl<T: Transport<Message: Clone>> Transport for Faulty<T> {
    type Message = T::Message;

    crate::forward_to!(inner, except poll_close);

    fn send(&mut self, transmit: Transmit<T::Message>) -> Result<(), Refused<T::Message>> {
        self.inner.send(transmit)
    }

    fn poll_recv(&mut self, cx: &mut Context<'_>) -> Poll<Received<T::Message>> {
        self.polls += 1;
        let more = self.take(cx);
        let due = self.held.iter().position(|held| held.due <= self.polls);
        if let Some(held) = due.and_then(|at| self.held.remove(at)) {
            self.counts.delivered += 1;
            return Poll::Ready(held.received);
        }
        if more || !self.held.is_empty() {
            cx.waker().wake_by_ref();
        }
        Poll::Pending
    }

    fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.held.clear();
        self.inner.poll_close(cx)
    }
}

impl<T: Transport + fmt::Debug> fmt::Debug for Faulty<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Faulty")
            .field("inner", &self.inner)
            .field("faults", &self.faults)
            .field("counts", &self.counts)
            .field("held", &self.held.len())
            .finish_non_exhaustive()
    }
}

/// How often a [`Faulty`] transport causes each fault, in thousandths of the messages: 0 is never,
/// 1,000 is always.
///
/// ```
/// use quorate_transport::Faults;
///
/// let mut lossy = Faults::NONE;
/// lossy.lost_per_mille = 10;
/// assert_eq!(lossy.doubled_per_mille, 0);
/// assert!(Faults::MANY.lost_per_mille > 0);
/// ```
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Faults {
    /// Messages that are lost.
    pub lost_per_mille: u16,
    /// Messages that are delivered twice.
    pub doubled_per_mille: u16,
    /// Messages that are delayed.
    pub delayed_per_mille: u16,
    /// The longest delay, in calls of `poll_recv`. Each delay is random, from 1 to this.
    pub delay_polls_max: u16,
    /// Messages that overtake others.
    pub reordered_per_mille: u16,
    /// Maximum number of messages to hold back, at least 1. A duplicated message may exceed it by
    /// one.
    pub held_max: usize,
}

impl Faults {
    /// No faults. The limits are delays of 16 polls and 1,024 held messages.
    pub const NONE: Self = Self {
        lost_per_mille: 0,
        doubled_per_mille: 0,
        delayed_per_mille: 0,
        delay_polls_max: 16,
        reordered_per_mille: 0,
        held_max: 1_024,
    };

    /// Many faults: 10 % of the messages are lost, 10 % duplicated, 20 % delayed and 20 %
    /// reordered.
    pub const MANY: Self = Self {
        lost_per_mille: 100,
        doubled_per_mille: 100,
        delayed_per_mille: 200,
        reordered_per_mille: 200,
        ..Self::NONE
    };
}

/// How often a [`Faulty`] transport caused each fault.
///
/// ```
/// use quorate_transport::FaultCounts;
///
/// assert_eq!(FaultCounts::default().lost, 0);
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
#[allow(missing_docs)]
pub struct FaultCounts {
    /// Messages that were delivered. A duplicated message counts twice.
    pub delivered: u64,
    pub lost: u64,
    pub doubled: u64,
    /// Delayed messages, copies included.
    pub delayed: u64,
    /// Reordered messages, copies included.
    pub reordered: u64,
}
