//! The schedule of faults of nodes, disks, clocks and partitions. Jepsen calls it the nemesis.

use core::time::Duration;

use quorate_clocks::NodeId;

use super::agenda::{Action, Op, Place};
use crate::trace::Happening;
use crate::{Knob, Process, Schedule, Span, World};

const EVERY: Knob = Knob::named("nemesis: every");
const LASTS: Knob = Knob::named("nemesis: lasts");
const VICTIM: Knob = Knob::named("nemesis: victim");
const BY: Knob = Knob::named("clock step: by");
const BACK: Knob = Knob::named("clock step: back");

/// The kinds of operations. The numbers are part of the random decisions: see
/// [`Draws`](crate::Draws).
const CRASH: u64 = 0;
const PAUSE: u64 = 1;
const PARTITION: u64 = 2;
/// Added to the kind for the end of a fault.
const ENDS: u64 = 10;
const FILL: u64 = 6;
const STEP: u64 = 7;
const FREEZE: u64 = 8;
const CHURN: u64 = 9;

/// The largest number of nodes in a world, including removed ones.
const MAX_NODES: usize = 1_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Nemesis {
    /// The current epochs of operations that begin a fault, and of operations that end one.
    /// Operations of an earlier epoch are ignored.
    begins: u64,
    ends: u64,
    /// The number of past operations of each kind.
    ops: [u64; 10],
}

impl Nemesis {
    pub(crate) fn stop(&mut self) {
        self.begins += 1;
        self.ends += 1;
    }

    const fn epoch_of(&self, op: Op) -> u64 {
        if op.begins() { self.begins } else { self.ends }
    }
}

impl<P: Process> World<P> {
    pub(crate) fn begin_nemesis(&mut self) {
        for (kind, op) in [
            (CRASH, Op::Crash),
            (PAUSE, Op::Pause),
            (PARTITION, Op::Partition),
            (FILL, Op::Fill),
            (STEP, Op::Step),
            (FREEZE, Op::Freeze),
            (CHURN, Op::Leave),
        ] {
            self.schedule_next(kind, op);
        }
    }

    /// Replaces the scheduled faults by new random ones. Running faults still end as scheduled.
    pub(crate) fn begin_nemesis_anew(&mut self) {
        self.nemesis.begins += 1;
        self.begin_nemesis();
    }

    pub(crate) fn nemesis_op(&mut self, epoch: u64, op: Op) {
        if epoch != self.nemesis.epoch_of(op) {
            return;
        }
        match op {
            Op::Crash => {
                let (count, victim) = self.begin(CRASH, op);
                let Some(node) = victim else { return };
                if self.nodes[node].machine.is_some() && self.may_end(node) {
                    let id = self.nodes[node].id;
                    let incarnation = self.nodes[node].incarnation;
                    self.crash(id);
                    self.schedule_end(CRASH, count, Op::Restart { node, incarnation });
                }
            }
            Op::Restart { node, incarnation } => {
                if self.nodes[node].incarnation == incarnation {
                    self.restart(self.nodes[node].id);
                }
            }
            Op::Pause => {
                let (count, victim) = self.begin(PAUSE, op);
                let Some(node) = victim else { return };
                if self.nodes[node].is_running() {
                    let id = self.nodes[node].id;
                    let incarnation = self.nodes[node].incarnation;
                    self.pause(id);
                    self.schedule_end(PAUSE, count, Op::Resume { node, incarnation });
                }
            }
            Op::Resume { node, incarnation } => {
                if self.nodes[node].incarnation == incarnation {
                    self.resume(self.nodes[node].id);
                }
            }
            Op::Partition => {
                let (count, _) = self.begin(PARTITION, op);
                let links = self.shape(count);
                if !links.is_empty() {
                    let partition = self.fabric.cut(links);
                    self.schedule_end(PARTITION, count, Op::Mend { partition });
                }
            }
            Op::Mend { partition } => self.fabric.mend(partition),
            Op::Fill => {
                let (count, victim) = self.begin(FILL, op);
                let Some(node) = victim else { return };
                if !self.nodes[node].is_full && self.may_end(node) {
                    self.set_full(node, true);
                    self.schedule_end(FILL, count, Op::Empty { node });
                }
            }
            Op::Empty { node } => self.set_full(node, false),
            Op::Step => {
                let (count, victim) = self.begin(STEP, op);
                let Some(node) = victim else { return };
                self.step_clock(node, count);
            }
            Op::Freeze => {
                let (count, victim) = self.begin(FREEZE, op);
                let Some(node) = victim else { return };
                if self.nodes[node].clock_before_freeze.is_none() {
                    self.freeze_clock(self.nodes[node].id);
                    self.schedule_end(FREEZE, count, Op::Thaw { node });
                }
            }
            Op::Thaw { node } => self.thaw_clock(self.nodes[node].id),
            Op::Leave => {
                let (count, victim) = self.begin(CHURN, op);
                let Some(node) = victim else { return };
                if self.fabric.ids.len() < MAX_NODES {
                    self.leave(self.nodes[node].id);
                    self.schedule_end(CHURN, count, Op::Join);
                }
            }
            Op::Join => {
                let last = self.fabric.ids.iter().max().map_or(0, |id| id.0);
                self.join(NodeId(last.saturating_add(1)));
            }
        }
    }

    /// Counts the operation, schedules the next one of its kind, and picks a node for this one.
    fn begin(&mut self, kind: u64, op: Op) -> (u64, Option<usize>) {
        self.nemesis.ops[kind as usize] += 1;
        self.schedule_next(kind, op);
        let count = self.nemesis.ops[kind as usize];
        (count, self.victim(kind, count))
    }

    /// The node with the highest random number. So adding or removing a node does not change the
    /// choice among the others.
    fn victim(&self, kind: u64, count: u64) -> Option<usize> {
        let draw = |at: &usize| {
            let id = self.nodes[*at].id.0;
            self.fabric.draws.bits(VICTIM, kind, id, count)
        };
        self.places().max_by_key(draw)
    }

    fn set_full(&mut self, at: usize, is_full: bool) {
        let node = &mut self.nodes[at];
        if node.is_full != is_full && !node.is_gone {
            node.is_full = is_full;
            let id = node.id;
            self.fabric.stats.full_disks += u64::from(is_full);
            self.fabric.happened(Happening::DiskFull(id, is_full));
        }
    }

    fn step_clock(&mut self, at: usize, count: u64) {
        let Some(steps) = self.fabric.faults.clock_steps else {
            return;
        };
        let draws = self.fabric.draws;
        let now = self.fabric.now;
        let node = &self.nodes[at];
        let id = node.id;
        let clock = node.clock;
        // Setting a frozen clock also restarts it.
        let running = node.clock_before_freeze.unwrap_or(clock);
        let by = draws.within(BY, id.0, id.0, count, steps.by);
        let shown = if draws.chance(BACK, id.0, id.0, count, steps.back_ppm) {
            clock.at(now).saturating_sub(by)
        } else {
            clock.at(now) + by
        };
        self.set_clock(id, running.set(now, shown));
    }

    /// The time between two operations of a kind. `None` if the fault is off.
    fn every(&self, kind: u64) -> Option<Span> {
        match kind {
            STEP => self.fabric.faults.clock_steps.map(|steps| steps.every),
            _ => self.schedule_of(kind).map(|schedule| schedule.every),
        }
    }

    const fn schedule_of(&self, kind: u64) -> Option<Schedule> {
        let faults = &self.fabric.faults;
        match kind {
            CRASH => faults.crash,
            PAUSE => faults.pause,
            PARTITION => faults.partition,
            FILL => faults.full_disk,
            FREEZE => faults.clock_freeze,
            CHURN => faults.churn,
            _ => None,
        }
    }

    fn schedule_next(&mut self, kind: u64, op: Op) {
        if self.places().next().is_none() {
            return;
        }
        if let Some(span) = self.every(kind) {
            let count = self.nemesis.ops[kind as usize];
            let wait = self.fabric.draws.within(EVERY, kind, kind, count, span);
            // Without a pause, all operations would happen at the same instant, without end.
            let wait = wait.max(Duration::from_micros(1));
            self.schedule_op(wait, kind, count, op);
        }
    }

    fn schedule_end(&mut self, kind: u64, count: u64, op: Op) {
        if let Some(schedule) = self.schedule_of(kind) {
            let span = schedule.lasts;
            let wait = self.fabric.draws.within(LASTS, kind, kind, count, span);
            self.schedule_op(wait, ENDS + kind, count, op);
        }
    }

    pub(crate) fn schedule_op(&mut self, wait: Duration, kind: u64, count: u64, op: Op) {
        let epoch = self.nemesis.epoch_of(op);
        let action = Action::Nemesis { epoch, op };
        let at = self.fabric.now + wait;
        let place = Place {
            from: u64::MAX,
            to: kind,
        };
        self.fabric.schedule(at, place, count, action);
    }
}
