//! A turn of a node: one call of its machine, and all writes, messages and events that follow from
//! it.

use alloc::format;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::Machine;

use super::agenda::{Action, Place};
use super::fabric::{ORDERS, Sending};
use crate::trace::Happening;
use crate::{Knob, Process, World};

/// Knobs for the order of polls, by the cause of the turn.
pub(crate) const STARTED: Knob = Knob::named("order of polls: started");
const TIMEOUT: Knob = Knob::named("order of polls: timeout");
pub(crate) const WRITTEN: Knob = Knob::named("order of polls: written");
pub(crate) const UNREACHABLE: Knob = Knob::named("order of polls: unreachable");
pub(crate) const CALLED: Knob = Knob::named("order of polls: called");

/// If a machine returns more values in one turn, its polls never end.
const MAX_POLLS: u32 = 1_000_000;

#[derive(Clone, Copy)]
enum Poll {
    Write,
    Transmit,
    Event,
}

/// A driver may poll a machine in any order, so the simulation tries all of them.
const POLLS: [[Poll; 3]; ORDERS as usize] = [
    [Poll::Write, Poll::Transmit, Poll::Event],
    [Poll::Write, Poll::Event, Poll::Transmit],
    [Poll::Transmit, Poll::Write, Poll::Event],
    [Poll::Transmit, Poll::Event, Poll::Write],
    [Poll::Event, Poll::Write, Poll::Transmit],
    [Poll::Event, Poll::Transmit, Poll::Write],
];

impl<P: Process> World<P> {
    /// The order in which a node is polled. It depends on the cause of the turn and on a counter of
    /// that cause, so other turns do not change it.
    pub(crate) fn order(&self, at: usize, knob: Knob, from: NodeId, count: u64) -> u64 {
        let to = self.nodes[at].id;
        let draws = self.fabric.draws;
        draws.below(knob, from.0, to.0, count, ORDERS)
    }

    /// Calls the machine of a node, and handles everything that follows. `None` if the node is
    /// down.
    pub(crate) fn turn<R>(
        &mut self,
        at: usize,
        order: u64,
        call: impl FnOnce(&mut P::Machine, Instant) -> R,
    ) -> Option<R> {
        let node = &mut self.nodes[at];
        let now = node.clock.at(self.fabric.now);
        if let Some(story) = &mut self.fabric.story {
            story.clock(now);
        }
        let answer = call(node.machine.as_mut()?, now);
        self.touched = Some(node.id);
        self.drain(at, order, now);
        self.begin_sync(at);
        self.set_timer(at);
        if self.fabric.story.is_some() {
            self.show(at);
        }
        Some(answer)
    }

    /// Records the state of the node for the ladder.
    fn show(&mut self, at: usize) {
        let now = self.fabric.now;
        let step = self.fabric.stats.steps;
        if let Some(story) = &mut self.fabric.story
            && let Some(machine) = &self.nodes[at].machine
        {
            let id = self.nodes[at].id;
            story.shows(now, step, id, self.process.show(id, machine));
        }
    }

    fn drain(&mut self, at: usize, order: u64, now: Instant) {
        let id = self.nodes[at].id;
        let order = POLLS[order as usize];
        let mut polls = 0;
        // Stop when all three polls in a row return nothing, because each can cause results of the
        // others.
        let mut empty = 0;
        let mut next = 0;
        while empty < order.len() {
            let poll = order[next];
            next = if next == 2 { 0 } else { next + 1 };
            let given = match poll {
                Poll::Write => self.poll_writes(at),
                Poll::Transmit => self.poll_transmits(at),
                Poll::Event => self.poll_events(at, now),
            };
            polls += given;
            if polls >= MAX_POLLS {
                self.broken = Some(format!(
                    "endless polls: {id} returned {polls} writes, messages and events in one \
                     turn, and has more"
                ));
                return;
            }
            empty = if given == 0 { empty + 1 } else { 1 };
        }
    }

    /// Takes all writes of the machine. Returns their number, like the two methods below.
    fn poll_writes(&mut self, at: usize) -> u32 {
        let node = &mut self.nodes[at];
        let mut given = 0;
        while given < MAX_POLLS
            && let Some(write) = node.machine.as_mut().and_then(Machine::poll_write)
        {
            given += 1;
            self.fabric.trace.note(&write.what);
            node.unsynced.push_back(write);
        }
        self.fabric.stats.writes += u64::from(given);
        given
    }

    fn poll_events(&mut self, at: usize, now: Instant) -> u32 {
        let node = &mut self.nodes[at];
        let mut given = 0;
        while given < MAX_POLLS
            && let Some(machine) = &mut node.machine
            && let Some(event) = machine.poll_event()
        {
            given += 1;
            let disk = &mut node.disk;
            self.process.event(node.id, machine, disk, event, now);
        }
        given
    }

    fn poll_transmits(&mut self, at: usize) -> u32 {
        let mut given = 0;
        while given < MAX_POLLS
            && let Some(machine) = &mut self.nodes[at].machine
            && let Some(transmit) = machine.poll_transmit()
        {
            given += 1;
            let id = self.nodes[at].id;
            let to = transmit.to;
            if let Some(message) = self.process.carry(id, to, transmit.message) {
                self.send(at, to, message);
            }
        }
        given
    }

    fn send(&mut self, at: usize, to: NodeId, message: crate::MessageOf<P>) {
        let place = self.find(to);
        let number = self.fabric.send(Sending {
            from: at,
            to,
            place,
            is_up: place.is_some_and(|at| self.nodes[at].machine.is_some()),
            bytes: self.process.size(&message),
            message,
        });
        if let Some(number) = number {
            let node = &self.nodes[at];
            let place = Place {
                from: node.id.0,
                to: to.0,
            };
            let action = Action::Unreachable {
                node: at,
                incarnation: node.incarnation,
                to,
                number,
            };
            let now = self.fabric.now;
            self.fabric.schedule(now, place, number, action);
        }
    }

    pub(crate) fn timer(&mut self, at: usize, incarnation: u64) {
        let node = &mut self.nodes[at];
        if node.incarnation != incarnation || node.timer_at != Some(self.fabric.now) {
            return;
        }
        node.timer_at = None;
        // `resume` sets the timer again.
        if !node.is_running() {
            return;
        }
        let now = node.clock.at(self.fabric.now);
        let due = |machine: &P::Machine| machine.poll_timeout().is_some_and(|at| at <= now);
        if !node.machine.as_ref().is_some_and(due) {
            self.set_timer(at);
            return;
        }
        let id = node.id;
        self.fabric.stats.timeouts += 1;
        self.fabric.happened(Happening::Timeout(id));
        let order = self.order(at, TIMEOUT, id, self.fabric.now.as_nanos());
        self.turn(at, order, |machine, now| machine.handle_timeout(now));
        if self.nodes[at].machine.as_ref().is_some_and(due) {
            self.broken = Some(format!(
                "repeated timeout: {id} handled its timeout at {now}, but `poll_timeout` still \
                 returns that time or an earlier one"
            ));
        }
    }

    /// Schedules a timer for the machine's deadline. An earlier timer is kept: it calls this again
    /// when it fires, which saves most events.
    pub(crate) fn set_timer(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        let Some(deadline) = node.machine.as_ref().and_then(Machine::poll_timeout) else {
            return;
        };
        let due = node.clock.when(deadline).max(self.fabric.now);
        if due == Instant::MAX || node.timer_at.is_some_and(|set| set <= due) {
            return;
        }
        node.timer_at = Some(due);
        let id = node.id.0;
        let incarnation = node.incarnation;
        let action = Action::Timer {
            node: at,
            incarnation,
        };
        let place = Place { from: id, to: id };
        self.fabric.schedule(due, place, 0, action);
    }
}
