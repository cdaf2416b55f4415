//! What a test can see of a world.

use alloc::boxed::Box;
use alloc::string::String;

use quorate_clocks::{Instant, NodeId};

use super::node::Node;
use crate::ladder::story::{Before, Moment, Story};
use crate::{Clock, Draws, Faults, Ladder, MessageOf, Process, Stats, World};

impl<P: Process> World<P> {
    /// Records all further events as text, for [`trace`](Self::trace).
    pub fn record_trace(&mut self) {
        self.fabric.trace.record_all();
    }

    /// The events since [`record_trace`](Self::record_trace), one per line.
    pub fn trace(&self) -> &[String] {
        self.fabric.trace.all_lines()
    }

    /// Records the last `most` events from now on, for a [`ladder`](Self::ladder).
    pub fn record_ladder(&mut self, most: usize) {
        let before = |node: &Node<P>| Before {
            up: node.machine.is_some(),
            paused: node.paused,
            state: node
                .machine
                .as_ref()
                .map_or_else(String::new, |machine| self.process.show(node.id, machine)),
        };
        let before = self.nodes.iter().map(|node| (node.id, before(node)));
        self.fabric.story = Some(Box::new(Story::new(most, before)));
    }

    /// Adds a note to the last event in the [ladder](Self::ladder), such as a request of a client.
    /// `words` is only called if a ladder is recorded.
    pub fn note(&mut self, words: impl FnOnce() -> String) {
        self.fabric.tell(|| Moment::Noted(words()));
    }

    /// The events since [`record_ladder`](Self::record_ladder), as a diagram. Empty without it.
    pub fn ladder(&self) -> Ladder {
        let label = |message: &MessageOf<P>| self.process.label(message);
        let Some(story) = &self.fabric.story else {
            let nothing = Story::new(0, []);
            return Ladder::of(self.ids().collect(), &nothing, label);
        };
        // Also show nodes that were removed in the meantime.
        let nodes = self.nodes.iter();
        let shown = nodes.filter(|node| !node.is_gone || story.tells_of(node.id));
        Ladder::of(shown.map(|node| node.id).collect(), story, label)
    }

    /// A hash of all events. Two runs are equal if their hashes are.
    pub fn trace_hash(&self) -> u64 {
        self.fabric.trace.hash()
    }

    /// Counts of everything that happened.
    pub fn stats(&self) -> &Stats {
        &self.fabric.stats
    }

    /// The true time. Nodes only see their own clocks.
    pub fn now(&self) -> Instant {
        self.fabric.now
    }

    /// The random numbers of this world, for the choices of your test.
    pub fn draws(&self) -> Draws {
        self.fabric.draws
    }

    /// The current faults. After [`calm`](Self::calm), only the differences between clocks and
    /// between versions remain.
    pub fn faults(&self) -> &Faults {
        &self.fabric.faults
    }

    /// The node that took part in the last step, if any.
    pub fn touched(&self) -> Option<NodeId> {
        self.touched
    }

    /// All nodes, up or down, except removed ones.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.places().map(|at| self.nodes[at].id)
    }

    /// The indices of all nodes in `nodes`, except removed ones.
    pub(crate) fn places(&self) -> impl Iterator<Item = usize> {
        let places = 0..self.nodes.len();
        places.filter(|at| !self.nodes[*at].is_gone)
    }

    /// The machines of all nodes that are up, including paused ones.
    pub fn machines(&self) -> impl Iterator<Item = (NodeId, &P::Machine)> {
        self.nodes
            .iter()
            .filter_map(|node| Some((node.id, node.machine.as_ref()?)))
    }

    /// The machine of a node. `None` if it is down.
    pub fn machine(&self, id: NodeId) -> Option<&P::Machine> {
        self.nodes[self.find(id)?].machine.as_ref()
    }

    /// The disk of a node, as its process sees it.
    pub fn disk(&self, id: NodeId) -> Option<&P::Disk> {
        Some(&self.nodes[self.find(id)?].disk)
    }

    /// The clock of a node.
    pub fn clock(&self, id: NodeId) -> Option<Clock> {
        Some(self.nodes[self.find(id)?].clock)
    }

    /// Whether a node is paused.
    pub fn is_paused(&self, id: NodeId) -> bool {
        self.find(id).is_some_and(|at| self.nodes[at].paused)
    }

    /// The process of all nodes.
    pub fn process(&self) -> &P {
        &self.process
    }

    /// The process of all nodes, to change it.
    pub fn process_mut(&mut self) -> &mut P {
        &mut self.process
    }
}
