//! Faults that a test causes itself.

use alloc::vec::Vec;

use quorate_clocks::NodeId;

use super::agenda::{Action, Place};
use super::shapes::links_where;
use crate::trace::Happening;
use crate::{Clock, Faults, Link, Process, World};

impl<P: Process> World<P> {
    /// Cuts the link from `from` to `to`. Its messages are lost, also those in flight.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        let ends = self.find(from).zip(self.find(to));
        self.fabric.cut(ends.into_iter().collect());
    }

    /// Restores the link in this direction, even if a partition cut it.
    pub fn mend(&mut self, from: NodeId, to: NodeId) {
        if let Some((from, to)) = self.find(from).zip(self.find(to)) {
            self.fabric.mend_link(from, to);
        }
    }

    /// Cuts the links between all nodes that share no group, in both directions. A node in no group
    /// is isolated. A node in several groups is a bridge between them.
    pub fn partition(&mut self, groups: &[&[NodeId]]) {
        let groups_of = |at: usize| {
            let has_node = |number: &usize| groups[*number].contains(&self.nodes[at].id);
            (at, Vec::from_iter((0..groups.len()).filter(has_node)))
        };
        let links = links_where(self.places().map(groups_of), |from, to| {
            !from.iter().any(|group| to.contains(group))
        });
        self.fabric.cut(links);
    }

    /// Loses all messages that are on their way to or from a node. Without this call, a message can
    /// arrive after its sender or receiver has restarted.
    pub fn disconnect(&mut self, id: NodeId) {
        if let Some(at) = self.find(id) {
            self.fabric.disconnect(at);
        }
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.fabric.mend_all();
    }

    /// Ends all faults, to check that the system recovers. All links are restored, all nodes are
    /// restarted or resumed, and no fault happens afterwards.
    ///
    /// Clocks keep their offset and drift, and nodes keep their [variant](crate::Life::variant).
    pub fn calm(&mut self) {
        self.nemesis.stop();
        self.fabric.mend_all();
        self.fabric.clear_links();
        let faults = &mut self.fabric.faults;
        *faults = Faults {
            clock_offset: faults.clock_offset,
            clock_drift_ppm: faults.clock_drift_ppm,
            is_mixed: faults.is_mixed,
            ..Faults::NONE
        };
        for id in self.ids().collect::<Vec<_>>() {
            self.thaw_clock(id);
            self.resume(id);
            self.restart(id);
        }
        for node in &mut self.nodes {
            node.is_full = false;
        }
    }

    /// Adds a new node with an empty disk. Does nothing if the world has, or had, a node with this
    /// id.
    pub fn join(&mut self, id: NodeId) {
        if !self.fabric.ids.contains(&id) {
            self.add(id);
            self.fabric.stats.joins += 1;
            self.fabric.happened(Happening::Joined(id));
            self.start_at(self.nodes.len() - 1);
        }
    }

    /// Removes a node and its disk permanently.
    pub fn leave(&mut self, id: NodeId) {
        if let Some(at) = self.find(id) {
            let node = &mut self.nodes[at];
            node.crash(&mut self.process, 0);
            node.disk = P::Disk::default();
            node.is_gone = true;
            // Scheduled events of the old incarnation are ignored.
            node.incarnation += 1;
            self.fabric.stats.leaves += 1;
            self.fabric.happened(Happening::Left(id));
            self.touched = Some(id);
        }
    }

    /// Changes the settings of one link, in one direction. `None` restores [`Faults::link`].
    pub fn set_link(&mut self, from: NodeId, to: NodeId, link: Option<Link>) {
        if let Some((from, to)) = self.find(from).zip(self.find(to)) {
            self.fabric.set_link(from, to, link);
        }
    }

    /// Sets a node's clock. The new clock may show an earlier time than the old one, as when an
    /// operator sets it back.
    pub fn set_clock(&mut self, id: NodeId, clock: Clock) {
        if let Some(at) = self.find(id) {
            let now = self.fabric.now;
            let node = &mut self.nodes[at];
            let before = node.clock.at(now);
            let after = clock.at(now);
            node.clock = clock;
            node.clock_before_freeze = None;
            node.timer_at = None;
            self.fabric.stats.clock_steps += u64::from(before != after);
            self.fabric.stats.clock_steps_back += u64::from(after < before);
            self.fabric.happened(Happening::ClockSet(id, after));
            self.set_timer(at);
        }
    }

    /// Freezes a node's clock. The node itself continues.
    pub fn freeze_clock(&mut self, id: NodeId) {
        if let Some(at) = self
            .find(id)
            .filter(|at| self.nodes[*at].clock_before_freeze.is_none())
        {
            let node = &mut self.nodes[at];
            node.clock_before_freeze = Some(node.clock);
            node.clock = node.clock.frozen(self.fabric.now);
            node.timer_at = None;
            self.fabric.stats.clock_freezes += 1;
            self.fabric.happened(Happening::ClockFrozen(id, true));
        }
    }

    /// Lets a frozen clock continue from the time that it shows.
    pub fn thaw_clock(&mut self, id: NodeId) {
        let now = self.fabric.now;
        if let Some(at) = self.find(id)
            && let Some(clock) = self.nodes[at].clock_before_freeze.take()
        {
            let node = &mut self.nodes[at];
            node.clock = clock.set(now, node.clock.at(now));
            self.fabric.happened(Happening::ClockFrozen(id, false));
            self.set_timer(at);
        }
    }

    /// Restarts a node from its disk. Does nothing if the node is up, or
    /// [refuses](crate::Recovery::Refuses) to start from its disk.
    pub fn restart(&mut self, id: NodeId) {
        let can_start = |at: &usize| {
            let node = &self.nodes[*at];
            node.machine.is_none() && !node.refuses
        };
        if let Some(at) = self.find(id).filter(can_start) {
            self.fabric.stats.restarts += 1;
            self.start_at(at);
        }
    }

    /// Pauses a node. Messages and timers wait until it resumes. Its disk continues.
    pub fn pause(&mut self, id: NodeId) {
        if let Some(at) = self.find(id).filter(|at| self.nodes[*at].is_running()) {
            self.nodes[at].paused = true;
            self.fabric.stats.pauses += 1;
            self.fabric.happened(Happening::Paused(id));
        }
    }

    /// Resumes a paused node. It handles the waiting events at once, in random order.
    pub fn resume(&mut self, id: NodeId) {
        let Some(at) = self.find(id).filter(|at| self.nodes[*at].paused) else {
            return;
        };
        let node = &mut self.nodes[at];
        node.paused = false;
        let stalled = core::mem::take(&mut node.stalled);
        self.fabric.stats.resumes += 1;
        self.fabric.happened(Happening::Resumed(id));
        for action in stalled {
            let (from, count) = match &action {
                Action::Deliver(parcel) => (self.fabric.ids[parcel.from].0, parcel.count()),
                Action::Written {
                    incarnation,
                    receipt,
                    ..
                } => (*incarnation, receipt.0),
                _ => (id.0, 0),
            };
            let place = Place { from, to: id.0 };
            self.fabric.schedule(self.fabric.now, place, count, action);
        }
        self.set_timer(at);
    }
}
