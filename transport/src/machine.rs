//! The contract of a state machine that does no I/O.

use quorate_clocks::{Instant, NodeId};

use crate::Lane;

/// A state machine that does no I/O. Its driver tells it what happened and what time it is; the
/// machine answers what to do next.
///
/// Every machine of the workspace also has these methods as inherent ones. The trait lets one
/// driver and one simulator run them all.
///
/// # Contract
///
/// 1. The state depends only on the calls: no clock, no system randomness, no threads, no globals.
/// 2. Nothing that depends on a write comes out of [`poll_transmit`](Self::poll_transmit) before
///    [`handle_written`](Self::handle_written) reports the write as durable. So a driver may drain
///    the polls in any order.
/// 3. Calls are legal in any order. `now` may repeat or go back; the machine treats that as no
///    progress.
/// 4. Every queue has a limit.
/// 5. No message causes a panic. Stale, unknown and malformed messages are dropped and counted.
/// 6. After `handle_timeout(now)`, and once its polls are drained,
///    [`poll_timeout`](Self::poll_timeout) returns `None` or a time after `now`. So no driver
///    spins.
/// 7. Each write that comes out of [`poll_write`](Self::poll_write) has a larger receipt than the
///    one before.
///
/// [`contract::check`](crate::contract::check) tests these rules on your machine.
///
/// # A machine and its driver
///
/// ```
/// use core::{convert::Infallible, time::Duration};
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_transport::{Lane, Machine, Memory, Receipt, Transmit, Transport, Write};
///
/// // Greets its peer every second, and reports the greetings that it receives.
/// struct Greeter { peer: NodeId, next: Instant, greeting: Option<String>, heard: Option<String> }
///
/// impl Machine for Greeter {
///     type Message = String;
///     type Write = Infallible; // it writes nothing to disk
///     type Event = String;
///
///     fn handle_message(&mut self, from: NodeId, message: String, _now: Instant) {
///         self.heard = Some(format!("{from} says {message}"));
///     }
///     fn handle_timeout(&mut self, now: Instant) {
///         if now >= self.next {
///             self.greeting = Some("hello".to_owned());
///             self.next = now + Duration::from_secs(1);
///         }
///     }
///     fn handle_written(&mut self, _receipt: Receipt, _now: Instant) {}
///     fn poll_transmit(&mut self) -> Option<Transmit<String>> {
///         Some(Transmit { to: self.peer, lane: Lane::Urgent, message: self.greeting.take()? })
///     }
///     fn poll_write(&mut self) -> Option<Write<Infallible>> { None }
///     fn poll_event(&mut self) -> Option<String> { self.heard.take() }
///     fn poll_timeout(&self) -> Option<Instant> { Some(self.next) }
/// }
///
/// // One turn of a driver for any machine. Returns the next event.
/// fn turn<M: Machine>(machine: &mut M, transport: &mut Memory<M::Message>, now: Instant) -> Option<M::Event> {
///     while let Some(received) = transport.try_recv() {
///         machine.handle_message(received.from, received.message, now);
///     }
///     if machine.poll_timeout().is_some_and(|deadline| deadline <= now) {
///         machine.handle_timeout(now);
///     }
///     while let Some(write) = machine.poll_write() {
///         // Make `write.what` durable here, then:
///         machine.handle_written(write.receipt, now);
///     }
///     while let Some(transmit) = machine.poll_transmit() {
///         if let Err(refused) = transport.send(transmit) {
///             machine.handle_unreachable(refused.into_transmit().to, now);
///         }
///     }
///     machine.poll_event()
/// }
///
/// fn main() {
///     let greeter = |peer| Greeter { peer, next: Instant::ORIGIN, greeting: None, heard: None };
///     let mut one = greeter(NodeId(2));
///     let mut two = greeter(NodeId(1));
///     let mut mesh = Memory::mesh([NodeId(1), NodeId(2)], 16); // a transport inside one process
///
///     let now = Instant::ORIGIN; // a real driver reads the clock, and sleeps until `poll_timeout`
///     assert_eq!(turn(&mut one, &mut mesh[0], now), None);
///     assert_eq!(turn(&mut two, &mut mesh[1], now).as_deref(), Some("n1 says hello"));
/// }
/// ```
pub trait Machine {
    /// A message between machines.
    type Message;
    /// Something to make durable. [`Infallible`](core::convert::Infallible) for a machine that
    /// writes nothing.
    type Write;
    /// Something that the application should know or do.
    type Event;

    /// Handles a message. `from` is the node that sent it, as the transport verified it.
    fn handle_message(&mut self, from: NodeId, message: Self::Message, now: Instant);

    /// Tells the machine the time. Harmless when called early, late or twice.
    fn handle_timeout(&mut self, now: Instant);

    /// Reports that every write up to and including `receipt` is durable.
    fn handle_written(&mut self, receipt: Receipt, now: Instant);

    /// Hints that `to` is unreachable. The hint may be wrong.
    fn handle_unreachable(&mut self, to: NodeId, now: Instant) {
        let _ = (to, now);
    }

    /// Returns the next message to send. Any other call may produce more of them.
    #[must_use = "the message is lost unless the caller sends it"]
    fn poll_transmit(&mut self) -> Option<Transmit<Self::Message>>;

    /// Returns the next write, in order. Any other call may produce more of them.
    #[must_use = "the write is lost unless the caller stores it"]
    fn poll_write(&mut self) -> Option<Write<Self::Write>>;

    /// Returns the next event for the application.
    #[must_use = "the event is returned only once"]
    fn poll_event(&mut self) -> Option<Self::Event>;

    /// Returns when to call [`handle_timeout`](Self::handle_timeout) next. Changes only after
    /// another call.
    fn poll_timeout(&self) -> Option<Instant>;
}

/// A message to send.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub struct Transmit<M> {
    pub to: NodeId,
    pub lane: Lane,
    pub message: M,
}

impl<M> Transmit<M> {
    /// Replaces the message and keeps the address. Use it to wrap the messages of several machines
    /// in one type.
    pub fn map<N>(self, wrap: impl FnOnce(M) -> N) -> Transmit<N> {
        Transmit {
            to: self.to,
            lane: self.lane,
            message: wrap(self.message),
        }
    }
}

/// Something to make durable.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Write<W> {
    /// Pass this to [`Machine::handle_written`] once this write and all before it are durable.
    pub receipt: Receipt,
    /// The data to write.
    pub what: W,
}

/// The number of a write. Acknowledging one acknowledges all before it.
///
/// ```
/// use quorate_transport::Receipt;
///
/// let first = Receipt::default().next();
/// assert!(first < first.next());
/// ```
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Receipt(pub u64);

impl Receipt {
    /// The receipt after this one.
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}
