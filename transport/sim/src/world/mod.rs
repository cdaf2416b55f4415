//! The simulated world: its nodes, and the order of all events.

mod agenda;
mod control;
mod copies;
mod disks;
mod fabric;
mod links;
mod nemesis;
mod node;
mod shapes;
mod turn;
mod view;

use alloc::boxed::Box;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

use quorate_clocks::{Incarnation, Instant, NodeId};
use quorate_transport::Machine;

use self::agenda::{Action, Flaw, Parcel};
use self::fabric::Fabric;
use self::node::Node;
use self::turn::{CALLED, STARTED, UNREACHABLE};
use crate::ladder::story::{Loss, Moment};
use crate::trace::Happening;
use crate::{Clock, Damage, Draws, Failure, Faults, Knob, Life, MessageOf, Process, Span};

const SEED: Knob = Knob::named("seed of a life");
const VARIANT: Knob = Knob::named("variant of a life");
const OFFSET: Knob = Knob::named("clock offset");
const DRIFT: Knob = Knob::named("clock drift");
const CORRUPT: Knob = Knob::named("corrupt bytes");

/// A simulated network of nodes, each with its own disk and clock. Everything that happens follows
/// from a seed.
///
/// Time is simulated, so an idle hour takes no time. A world is `Clone` if its process is, so you
/// can keep a state and [continue it in several ways](Self::branch). The [crate docs](crate) have
/// an example.
#[derive(Clone)]
pub struct World<P: Process> {
    pub(crate) process: P,
    /// Removed nodes keep their place.
    pub(crate) nodes: Vec<Node<P>>,
    pub(crate) fabric: Fabric<MessageOf<P>>,
    pub(crate) nemesis: self::nemesis::Nemesis,
    pub(crate) touched: Option<NodeId>,
    /// A violation of the contract of [`Machine`].
    pub(crate) broken: Option<String>,
}

impl<P: Process> World<P> {
    /// Creates a world in which all nodes start with an empty disk, and `faults` begin at once.
    pub fn new(
        process: P,
        seed: u64,
        faults: Faults,
        ids: impl IntoIterator<Item = NodeId>,
    ) -> Self {
        let ids: BTreeSet<NodeId> = ids.into_iter().collect();
        let mut world = Self {
            process,
            nodes: Vec::new(),
            fabric: Fabric::new(seed, faults),
            nemesis: self::nemesis::Nemesis::default(),
            touched: None,
            broken: None,
        };
        for id in ids {
            world.add(id);
        }
        for at in 0..world.nodes.len() {
            world.start_at(at);
        }
        world.begin_nemesis();
        world
    }

    pub(crate) fn add(&mut self, id: NodeId) {
        let Fabric { draws, faults, .. } = &self.fabric;
        let clock = drawn_clock(*draws, faults, id);
        self.nodes.push(Node::new(id, clock));
        self.fabric.ids.push(id);
    }

    /// Runs the world up to and including the time `until`, and calls `check` after each step.
    ///
    /// # Errors
    ///
    /// The first failed check. Also fails if a machine violates its contract: its polls never end,
    /// or it asks again for a timeout that it has handled.
    pub fn run_until(
        &mut self,
        until: Instant,
        mut check: impl FnMut(&Self) -> Result<(), String>,
    ) -> Result<(), Failure> {
        while self.next_at().is_some_and(|next| next <= until) {
            self.run_one()?;
            check(self).map_err(|what| self.failure(what))?;
        }
        self.fabric.now = self.fabric.now.max(until);
        Ok(())
    }

    /// Runs one step, and checks that no machine violated its contract.
    #[doc(hidden)]
    pub fn run_one(&mut self) -> Result<(), Failure> {
        self.step();
        match self.broken.take() {
            None => Ok(()),
            Some(what) => Err(self.failure(what)),
        }
    }

    /// Creates a [`Failure`] for the current step, for a check of your own.
    pub fn failure(&self, what: impl Into<String>) -> Failure {
        Failure {
            seed: self.fabric.seed,
            branches: self.fabric.branches.clone(),
            step: self.fabric.stats.steps,
            at: self.fabric.now,
            what: what.into(),
            faults: Box::new(self.fabric.initial_faults),
            trace: self.fabric.trace.last_lines(),
        }
    }

    /// Runs the next step. Returns `false` if nothing is scheduled.
    pub fn step(&mut self) -> bool {
        let Some(action) = self.fabric.pop() else {
            return false;
        };
        self.fabric.stats.steps += 1;
        self.touched = None;
        match action {
            Action::Deliver(parcel) => self.deliver(parcel),
            Action::Timer { node, incarnation } => self.timer(node, incarnation),
            Action::Synced { node, incarnation } => self.synced(node, incarnation),
            Action::Written {
                node,
                incarnation,
                receipt,
            } => self.written(node, incarnation, receipt),
            Action::Unreachable {
                node,
                incarnation,
                to,
                number,
            } => {
                if self.nodes[node].incarnation == incarnation && self.nodes[node].is_running() {
                    self.fabric.stats.hints += 1;
                    let id = self.nodes[node].id;
                    self.fabric.happened(Happening::Unreachable(id, to));
                    let order = self.order(node, UNREACHABLE, to, number);
                    self.turn(node, order, |machine, now| {
                        machine.handle_unreachable(to, now);
                    });
                }
            }
            Action::Nemesis { epoch, op } => self.nemesis_op(epoch, op),
        }
        if self.fabric.agenda.is_overfull() {
            self.broken = Some(
                "too many messages: a million events are scheduled. Do nodes answer each message \
                 with several?"
                    .into(),
            );
        }
        true
    }

    /// The time of the next step. `None` if nothing is scheduled.
    pub fn next_at(&self) -> Option<Instant> {
        self.fabric.agenda.next_at()
    }

    fn deliver(&mut self, parcel: Parcel<MessageOf<P>>) {
        let from = parcel.from;
        let to = parcel.to;
        if self.fabric.is_cut(from, to) {
            return self.miss(parcel, Loss::Cut);
        }
        if self.fabric.was_disconnected(from, to, parcel.number) {
            return self.miss(parcel, Loss::Down);
        }
        let node = &mut self.nodes[to];
        if node.machine.is_none() {
            return self.miss(parcel, Loss::Down);
        }
        if node.paused {
            let has_room = node.stall(Action::Deliver(parcel));
            self.fabric.stats.undeliverable += u64::from(!has_room);
            return;
        }
        let ids = &self.fabric.ids;
        let sender = ids[from];
        let receiver = ids[to];
        let number = parcel.number;
        let copy = parcel.copy;
        let count = parcel.count();
        let message = match parcel.flaw {
            Flaw::None => parcel.message,
            Flaw::Corrupt => {
                self.fabric.stats.corrupt += 1;
                let seed = self.fabric.draws.bits(CORRUPT, sender.0, receiver.0, count);
                let message = parcel.message.clone();
                let damage = Damage::new(seed);
                match self.process.damaged(message, damage) {
                    Some(accepted) => accepted,
                    None => return self.miss(parcel, Loss::Corrupt),
                }
            }
            Flaw::Astray(meant) => {
                self.fabric.stats.misdelivered += 1;
                let message = parcel.message.clone();
                let meant = self.fabric.ids[meant];
                match self.process.misdelivered(sender, meant, receiver, message) {
                    Some(accepted) => accepted,
                    None => return self.miss(parcel, Loss::Astray),
                }
            }
        };
        self.fabric.count_delivery(from, to, number, copy);
        self.fabric.tell(|| Moment::Delivered {
            from: sender,
            to: receiver,
            number,
            copy,
            message: message.clone(),
        });
        self.fabric.happened(Happening::Delivered {
            from: sender,
            to: receiver,
            message: message.clone(),
        });
        let order = self.fabric.polls(from, to, count);
        self.turn(to, order, |machine, now| {
            machine.handle_message(sender, message, now);
        });
    }

    /// Records that a message was lost on arrival.
    fn miss(&mut self, parcel: Parcel<MessageOf<P>>, why: Loss) {
        let ids = &self.fabric.ids;
        let from = ids[parcel.from];
        let to = ids[parcel.to];
        self.fabric.count_loss(why);
        self.fabric.tell(|| Moment::Missed {
            from,
            to,
            number: parcel.number,
            why,
            message: parcel.message,
        });
    }

    /// Calls the machine of a node, with the time of the node's clock. `None` if the node is down
    /// or paused.
    pub fn call<R>(
        &mut self,
        id: NodeId,
        command: impl FnOnce(&mut P::Machine, Instant) -> R,
    ) -> Option<R> {
        let at = self.find(id).filter(|at| self.nodes[*at].is_running())?;
        self.fabric.happened(Happening::Called(id));
        self.run_call(at, id, command)
    }

    /// Like [`call`](Self::call), for the reads of a check. The trace and the
    /// [ladder](Self::ladder) leave them out.
    ///
    /// ```
    /// # use core::convert::Infallible;
    /// # use quorate_clocks::{Instant, NodeId};
    /// # use quorate_sim::{Faults, Life, Process, World};
    /// # use quorate_transport::{Machine, Receipt, Transmit, Write};
    /// # #[derive(Clone)]
    /// # struct Counter(u64);
    /// # impl Machine for Counter {
    /// #     type Message = u64;
    /// #     type Write = Infallible;
    /// #     type Event = Infallible;
    /// #     fn handle_message(&mut self, _: NodeId, _: u64, _: Instant) {}
    /// #     fn handle_timeout(&mut self, _: Instant) {}
    /// #     fn handle_written(&mut self, _: Receipt, _: Instant) {}
    /// #     fn poll_transmit(&mut self) -> Option<Transmit<u64>> { None }
    /// #     fn poll_write(&mut self) -> Option<Write<Infallible>> { None }
    /// #     fn poll_event(&mut self) -> Option<Infallible> { None }
    /// #     fn poll_timeout(&self) -> Option<Instant> { None }
    /// # }
    /// # struct One;
    /// # impl Process for One {
    /// #     type Machine = Counter;
    /// #     type Disk = ();
    /// #     fn start(&mut self, _: Life, _: &()) -> Counter { Counter(0) }
    /// #     fn persist(&mut self, _: NodeId, _: &mut (), _: &Infallible) {}
    /// #     fn event(&mut self, _: NodeId, _: &mut Counter, _: &mut (), _: Infallible, _: Instant) {}
    /// # }
    /// let mut world = World::new(One, 7, Faults::NONE, [NodeId(1)]);
    /// world.record_trace();
    /// world.call(NodeId(1), |counter, _| counter.0 += 1);
    /// for _ in 0..100 {
    ///     assert_eq!(world.ask(NodeId(1), |counter, _| counter.0), Some(1));
    /// }
    /// assert_eq!(world.trace().len(), 1);
    /// ```
    pub fn ask<R>(
        &mut self,
        id: NodeId,
        read: impl FnOnce(&mut P::Machine, Instant) -> R,
    ) -> Option<R> {
        let at = self.find(id).filter(|at| self.nodes[*at].is_running())?;
        self.fabric.trace.note(&id);
        self.run_call(at, id, read)
    }

    fn run_call<R>(
        &mut self,
        at: usize,
        id: NodeId,
        command: impl FnOnce(&mut P::Machine, Instant) -> R,
    ) -> Option<R> {
        self.fabric.stats.calls += 1;
        self.nodes[at].calls += 1;
        let order = self.order(at, CALLED, id, self.nodes[at].calls);
        self.turn(at, order, command)
    }

    pub(crate) fn find(&self, id: NodeId) -> Option<usize> {
        let ids = &self.fabric.ids;
        // Most worlds number their nodes from 1. Try that index first.
        let guess = id.0.wrapping_sub(1) as usize;
        let at = if ids.get(guess) == Some(&id) {
            guess
        } else {
            // The ids are in ascending order, unless a node has joined with a lower one.
            let sorted = ids.binary_search(&id).ok();
            sorted.or_else(|| ids.iter().position(|other| *other == id))?
        };
        (!self.nodes[at].is_gone).then_some(at)
    }

    pub(crate) fn start_at(&mut self, at: usize) {
        let Fabric { draws, faults, .. } = &self.fabric;
        let node = &mut self.nodes[at];
        node.incarnation += 1;
        let variant = if faults.is_mixed {
            draws.bits(VARIANT, node.id.0, 0, node.incarnation)
        } else {
            0
        };
        self.fabric.stats.mixed_lives += u64::from(variant > 0);
        let start = Life {
            id: node.id,
            incarnation: Incarnation(node.incarnation),
            seed: self.fabric.draws.bits(SEED, node.id.0, 0, node.incarnation),
            now: node.clock.at(self.fabric.now),
            variant,
        };
        node.machine = Some(self.process.start(start, &node.disk));
        self.fabric
            .happened(Happening::Started(start.id, node.incarnation));
        let order = self.order(at, STARTED, start.id, start.incarnation.0);
        self.turn(at, order, |_, _| ());
    }
}

fn drawn_clock(draws: Draws, faults: &Faults, id: NodeId) -> Clock {
    let span = Span::new(Duration::ZERO, faults.clock_offset);
    let offset = draws.within(OFFSET, id.0, id.0, 0, span);
    let most = i64::from(faults.clock_drift_ppm.min(999_999));
    let drift = draws.below(DRIFT, id.0, id.0, 0, 2 * most as u64 + 1) as i64 - most;
    Clock::new(offset, drift as i32)
}
