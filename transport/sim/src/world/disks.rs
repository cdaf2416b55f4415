//! Disks: syncs that take time, fail or lie, and what a crash leaves.

use quorate_clocks::NodeId;
use quorate_transport::{Machine, Receipt};

use super::agenda::{Action, Op, Place};
use super::fabric::Fabric;
use super::turn::WRITTEN;
use crate::trace::Happening;
use crate::{Damage, Harm, Knob, Process, Recovery, Span, World, WriteOf};

const SYNC: Knob = Knob::named("sync delay");
const LIE: Knob = Knob::named("lying sync");
const FAIL: Knob = Knob::named("failing sync");
const AGAIN: Knob = Knob::named("restart after a failed sync");
const KEEP: Knob = Knob::named("keep unsynced");
const KEPT: Knob = Knob::named("how many are kept");
const TORN: Knob = Knob::named("torn write");
const ROT: Knob = Knob::named("bit rot");
const MISDIRECTED: Knob = Knob::named("misdirected write");
const AMNESIA: Knob = Knob::named("amnesia");
const DAMAGE: Knob = Knob::named("damage");

/// The time until a node is restarted after a failed sync.
const RESTART_DELAY: Span = Span::millis(10, 1_000);
/// Distinguishes these restarts from the operations of the nemesis. The node id is added.
const RESTARTS: u64 = 1 << 32;

impl<P: Process> World<P> {
    /// Starts a sync of all waiting writes, unless one is running.
    pub(crate) fn begin_sync(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        if node.syncing.is_some() || node.unsynced.is_empty() {
            return;
        }
        node.syncing = Some(node.unsynced.len());
        node.syncs += 1;
        let id = node.id.0;
        let incarnation = node.incarnation;
        let syncs = node.syncs;
        let span = self.fabric.faults.sync_delay;
        let delay = self.fabric.draws.within(SYNC, id, id, syncs, span);
        let action = Action::Synced {
            node: at,
            incarnation,
        };
        let then = self.fabric.now + delay;
        let place = Place { from: id, to: id };
        self.fabric.schedule(then, place, syncs, action);
    }

    pub(crate) fn synced(&mut self, at: usize, incarnation: u64) {
        // A crash cancels the sync.
        if self.nodes[at].incarnation != incarnation || self.nodes[at].syncing.is_none() {
            return;
        }
        if self.sync_fails(at) {
            return self.fail_sync(at);
        }
        let Fabric { draws, faults, .. } = &self.fabric;
        let node = &mut self.nodes[at];
        let id = node.id.0;
        let lies = draws.chance(LIE, id, id, node.syncs, faults.lying_sync_ppm);
        self.fabric.stats.syncs += 1;
        self.fabric.stats.lying_syncs += u64::from(lies);
        if let Some(receipt) = node.synced(&mut self.process, !lies) {
            self.written(at, incarnation, receipt);
        }
    }

    /// Whether the running sync fails. A failed sync stops the node, so it never fails if the node
    /// is paused or if too many nodes are down.
    fn sync_fails(&self, at: usize) -> bool {
        let node = &self.nodes[at];
        let ppm = self.fabric.faults.failing_sync_ppm;
        let id = node.id.0;
        !node.paused
            && (node.is_full || self.fabric.draws.chance(FAIL, id, id, node.syncs, ppm))
            && self.may_end(at)
    }

    fn fail_sync(&mut self, at: usize) {
        let node = &self.nodes[at];
        let id = node.id;
        let incarnation = node.incarnation;
        let syncs = node.syncs;
        self.fabric.stats.failed_syncs += 1;
        self.fabric.happened(Happening::SyncFailed(id));
        self.crash(id);
        let draws = self.fabric.draws;
        let wait = draws.within(AGAIN, id.0, id.0, syncs, RESTART_DELAY);
        let restart = Op::Restart {
            node: at,
            incarnation,
        };
        self.schedule_op(wait, RESTARTS.wrapping_add(id.0), syncs, restart);
    }

    /// Tells a node that its writes are durable. A paused node is told when it resumes.
    pub(crate) fn written(&mut self, at: usize, incarnation: u64, receipt: Receipt) {
        let node = &mut self.nodes[at];
        if node.incarnation != incarnation || node.machine.is_none() {
            return;
        }
        if node.paused {
            node.stalled.push(Action::Written {
                node: at,
                incarnation,
                receipt,
            });
            return;
        }
        let id = node.id;
        self.fabric.happened(Happening::Written(id, receipt));
        let order = self.order(at, WRITTEN, NodeId(incarnation), receipt.0);
        self.turn(at, order, |machine, now| {
            machine.handle_written(receipt, now);
        });
    }

    /// Crashes a node. Writes that are not durable are lost, and so are messages in flight to it.
    /// Does nothing if the node is down.
    pub fn crash(&mut self, id: NodeId) {
        let Some(at) = self.find(id).filter(|at| self.nodes[*at].machine.is_some()) else {
            return;
        };
        let Fabric { draws, faults, .. } = self.fabric;
        let node = &mut self.nodes[at];
        let incarnation = node.incarnation;
        let happens = |knob, ppm| draws.chance(knob, id.0, id.0, incarnation, ppm);
        let under_way = node.unsynced.len();
        let kept = if happens(KEEP, faults.keep_unsynced_ppm) {
            draws.below(KEPT, id.0, id.0, incarnation, under_way as u64 + 1) as usize
        } else {
            0
        };
        let (lost, torn) = node.crash(&mut self.process, kept);
        self.fabric.stats.crashes += 1;
        self.fabric.stats.lost_writes += lost as u64;
        self.fabric.stats.kept_writes += (under_way - lost) as u64;
        self.fabric.happened(Happening::Crashed(id, lost));
        self.touched = Some(id);

        if let Some(write) = torn.filter(|_| happens(TORN, faults.torn_write_ppm)) {
            self.harm_at(at, Harm::TornWrite(&write));
        }
        // Only a minority of the disks may lose durable data, so that the others can restore it.
        if self.may_be_harmed(at) {
            if happens(AMNESIA, faults.amnesia_ppm) {
                self.wipe(at);
            } else if happens(ROT, faults.bit_rot_ppm) {
                self.harm_at(at, Harm::BitRot);
            } else if happens(MISDIRECTED, faults.misdirected_write_ppm) {
                self.harm_at(at, Harm::MisdirectedWrite);
            }
        }
    }

    /// Damages the disk of a node and returns what the node does with it. Returns `None` if the
    /// node is up.
    ///
    /// Unlike random faults, this can damage the disks of a majority.
    pub fn harm(&mut self, id: NodeId, harm: Harm<'_, WriteOf<P>>) -> Option<Recovery> {
        let at = self
            .find(id)
            .filter(|at| self.nodes[*at].machine.is_none())?;
        Some(self.harm_at(at, harm))
    }

    fn harm_at(&mut self, at: usize, harm: Harm<'_, WriteOf<P>>) -> Recovery {
        let node = &mut self.nodes[at];
        let id = node.id;
        let seed = self.fabric.draws.bits(DAMAGE, id.0, id.0, node.incarnation);
        let recovery = self
            .process
            .harm(id, &mut node.disk, harm, Damage::new(seed));
        let stats = &mut self.fabric.stats;
        let (count, what) = match harm {
            Harm::TornWrite(_) => (&mut stats.torn_writes, "a torn write"),
            Harm::BitRot => (&mut stats.rotten_disks, "other bits than were written"),
            Harm::MisdirectedWrite => (
                &mut stats.misdirected_writes,
                "a write in the place of another",
            ),
        };
        *count += 1;
        node.was_harmed |= !matches!(harm, Harm::TornWrite(_));
        node.refuses |= recovery == Recovery::Refuses;
        stats.refused_disks += u64::from(recovery == Recovery::Refuses);
        let starts = recovery == Recovery::Starts;
        self.fabric.happened(Happening::Harmed(id, what, starts));
        recovery
    }

    /// Replaces the disk of a stopped node with an empty one. The node then starts as a new node.
    /// Protocols that rely on durable disks break, unless the other nodes know of the replacement.
    pub fn replace_disk(&mut self, id: NodeId) {
        if let Some(at) = self.find(id).filter(|at| self.nodes[*at].machine.is_none()) {
            self.wipe(at);
        }
    }

    /// Gives a stopped node another disk, and returns the one that it had.
    #[doc(hidden)]
    pub fn swap_disk(&mut self, id: NodeId, disk: P::Disk) -> Option<P::Disk> {
        let at = self
            .find(id)
            .filter(|at| self.nodes[*at].machine.is_none())?;
        Some(core::mem::replace(&mut self.nodes[at].disk, disk))
    }

    fn wipe(&mut self, at: usize) {
        let node = &mut self.nodes[at];
        node.disk = P::Disk::default();
        node.was_harmed = true;
        node.refuses = false;
        let id = node.id;
        self.fabric.stats.wiped_disks += 1;
        self.fabric.happened(Happening::Harmed(id, "nothing", true));
    }

    /// Whether a node may lose durable data: fewer than half of the disks may be damaged.
    fn may_be_harmed(&self, at: usize) -> bool {
        let there = self.nodes.iter().filter(|node| !node.is_gone);
        let harmed = there.clone().filter(|node| node.was_harmed).count();
        self.nodes[at].was_harmed || (harmed + 1) * 2 < there.count()
    }

    /// Whether [`Faults::most_down`](crate::Faults::most_down) allows one more node to go down. A
    /// node with a full disk counts as down.
    pub(crate) fn may_end(&self, at: usize) -> bool {
        let is_down = |(other, node): &(usize, &super::node::Node<P>)| {
            *other != at && !node.is_gone && (node.machine.is_none() || node.is_full)
        };
        let down = self.nodes.iter().enumerate().filter(is_down).count();
        down < self.fabric.faults.most_down
    }
}
