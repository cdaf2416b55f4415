//! Test kits: does your machine or transport keep its contract?
//!
//! A machine that reads a clock or depends on hash order works well, until a simulation cannot be
//! repeated. [`check`] finds such mistakes early. It runs a few machines, makes thousands of legal
//! calls in random order, then repeats all of them and compares the results.
//!
//! The calls are unfriendly. Time stops, jumps and goes back. Messages are lost, duplicated,
//! reordered and forged. Timeouts come early, polls come late, and receipts come twice.
//!
//! [`check_transport`] tests a transport in the same way.

pub(crate) mod closing;
mod transport;
mod world;

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use quorate_clocks::{Instant, NodeId};

use crate::Machine;
use world::World;

pub use transport::{TransportPlan, TransportReport, TransportViolation, check_transport};

/// Tests whether a machine keeps the contract of [`Machine`].
///
/// `build` makes the machine of a node. The ids are 1 to [`Plan::nodes`]. If the machine needs a
/// seed, derive it from the id. `application` uses the machine: see [`Cue`]. Both may depend only
/// on their arguments.
///
/// Both runs must give the same `Debug` text for every message, write, event and deadline. The
/// second run sometimes replaces a machine by its clone, and calls the original a few more times.
/// This finds clones that share or lose state.
///
/// If the machine panics, the test fails with that panic.
///
/// # Errors
///
/// The first violation, with its step and node. The same plan finds it again.
///
/// ```
/// use std::collections::VecDeque;
///
/// use quorate_clocks::{Instant, NodeId};
/// use quorate_transport::contract::{self, Cue, Plan};
/// use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};
///
/// /// Repeats what it hears to the next node.
/// #[derive(Clone)]
/// struct Gossip {
///     next: NodeId,
///     heard: u64,
///     out: VecDeque<u64>,
/// }
///
/// impl Machine for Gossip {
///     type Message = u64;
///     type Write = core::convert::Infallible;
///     type Event = core::convert::Infallible;
///
///     fn handle_message(&mut self, _: NodeId, rumor: u64, _: Instant) {
///         if rumor > self.heard && self.out.len() < 8 {
///             self.heard = rumor;
///             self.out.push_back(rumor);
///         }
///     }
///     fn handle_timeout(&mut self, _: Instant) {}
///     fn handle_written(&mut self, _: Receipt, _: Instant) {}
///     fn poll_transmit(&mut self) -> Option<Transmit<u64>> {
///         let message = self.out.pop_front()?;
///         Some(Transmit { to: self.next, lane: Lane::Urgent, message })
///     }
///     fn poll_write(&mut self) -> Option<Write<Self::Write>> {
///         None
///     }
///     fn poll_event(&mut self) -> Option<Self::Event> {
///         None
///     }
///     fn poll_timeout(&self) -> Option<Instant> {
///         None
///     }
/// }
///
/// let build = |id: NodeId| Gossip { next: NodeId(id.0 % 3 + 1), heard: 0, out: VecDeque::new() };
/// let report = contract::check(&Plan::new(42), build, |machine, cue, now| {
///     if let Cue::Command(random) = cue {
///         machine.handle_message(NodeId(0), random, now);
///     }
/// })?;
/// assert!(report.deliveries > 0);
/// # Ok::<(), contract::Violation>(())
/// ```
pub fn check<M>(
    plan: &Plan,
    build: impl Fn(NodeId) -> M,
    application: impl Fn(&mut M, Cue<M::Event>, Instant),
) -> Result<Report, Violation>
where
    M: Machine + Clone,
    M::Message: Clone + fmt::Debug,
    M::Write: fmt::Debug,
    M::Event: fmt::Debug,
{
    let mut first = Vec::new();
    let report = World::new(plan, &build, &application, false).run(&mut |output| {
        first.push(output);
        Ok(())
    })?;

    let mut expected = first.into_iter();
    World::new(plan, &build, &application, true).run(&mut |second| match expected.next() {
        Some(first) if first == second => Ok(()),
        first => Err(Violation::Diverged {
            step: second.step,
            node: second.node,
            first: first.map_or_else(|| String::from("nothing"), |first| first.what),
            second: second.what,
        }),
    })?;
    match expected.next() {
        Some(missing) => Err(Violation::Diverged {
            step: missing.step,
            node: missing.node,
            first: missing.what,
            second: String::from("nothing"),
        }),
        None => Ok(report),
    }
}

/// How many machines and calls [`check`] uses, and which calls.
///
/// ```
/// use quorate_transport::contract::Plan;
///
/// let plan = Plan::new(7).nodes(5).steps(10_000).without_strangers();
/// # let _ = plan;
/// ```
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct Plan {
    seed: u64,
    nodes: u64,
    steps: u64,
    strangers: bool,
}

impl Plan {
    /// Three machines and 2,000 steps, with strangers. The seed selects the order of the calls.
    pub const fn new(seed: u64) -> Self {
        Self {
            seed,
            nodes: 3,
            steps: 2_000,
            strangers: true,
        }
    }

    /// Sets the number of machines, at least 1.
    #[must_use]
    pub const fn nodes(mut self, nodes: u64) -> Self {
        self.nodes = if nodes == 0 { 1 } else { nodes };
        self
    }

    /// Sets the number of steps. In each step, one machine gets one call and is polled.
    #[must_use]
    pub const fn steps(mut self, steps: u64) -> Self {
        self.steps = steps;
        self
    }

    /// Delivers each message only to its receiver, with its true sender. By default, some messages
    /// arrive at the wrong node or with a wrong sender. A machine must survive them, but its
    /// results may be wrong.
    #[must_use]
    pub const fn without_strangers(mut self) -> Self {
        self.strangers = false;
        self
    }
}

/// What the application may do with the machine.
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub enum Cue<E> {
    /// Call a command of your choice, or none. Use the number to choose.
    Command(u64),
    /// Handle an event of the machine.
    Event(E),
}

/// What happened in the first run. Check it in your test, to be sure that the interesting calls
/// happened.
#[derive(Clone, Debug, Default, Eq, Hash, PartialEq)]
#[non_exhaustive]
pub struct Report {
    /// Messages that were delivered, duplicated and forged ones included.
    pub deliveries: u64,
    /// Messages that the machines sent.
    pub transmits: u64,
    /// Writes that the machines requested.
    pub writes: u64,
    /// Events of the machines.
    pub events: u64,
    /// Deadlines that were reached.
    pub deadlines: u64,
}

/// How a machine breaks the contract.
#[derive(Clone, Debug, Eq, PartialEq, thiserror::Error)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Violation {
    /// The same calls had different results.
    #[error(
        "step {step}, {node}: two equal runs differ, so the state depends on more than the calls; \
         look for a clock, randomness, hash order, or state that clones share\n first: \
         {first}\nsecond: {second}"
    )]
    Diverged {
        step: u64,
        node: NodeId,
        /// The result of the first run.
        first: String,
        /// The result of the second run.
        second: String,
    },
    /// `poll_timeout` changed without a call.
    #[error(
        "step {step}, {node}: poll_timeout changed from {before:?} to {after:?} without a call"
    )]
    DeadlineMoved {
        step: u64,
        node: NodeId,
        before: Option<Instant>,
        after: Option<Instant>,
    },
    /// `poll_timeout` is not later than the time that was passed to `handle_timeout`.
    #[error(
        "step {step}, {node}: after handle_timeout({now}), poll_timeout still returns {deadline}, \
         so a driver would spin"
    )]
    DeadlineStays {
        step: u64,
        node: NodeId,
        deadline: Instant,
        now: Instant,
    },
    /// The polls return results without end.
    #[error(
        "step {step}, {node}: the polls returned {outputs} results without a call and have more, \
         so a driver would never wait"
    )]
    Endless {
        step: u64,
        node: NodeId,
        outputs: u64,
    },
    /// The receipts of writes do not grow.
    #[error(
        "step {step}, {node}: a write has receipt {after}, but the write before has {before}; \
         receipts must grow"
    )]
    ReceiptOrder {
        step: u64,
        node: NodeId,
        before: u64,
        after: u64,
    },
}

/// A result of a poll.
#[derive(Eq, PartialEq)]
struct Output {
    step: u64,
    node: NodeId,
    what: String,
}
