//! Nodes that send messages, receive messages and set timers. The scene defines what they do with
//! them.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use quorate_clocks::{Instant, NodeId};
use quorate_sim::{Faults, Life, Process, World};
use quorate_transport::{Lane, Machine, Receipt, Transmit, Write};

/// The behaviour of all nodes of a scene, with their shared state.
pub(super) trait Behaviour: Clone {
    type Message: Clone + Debug + Hash;

    fn on_message(&mut self, from: NodeId, message: Self::Message, node: &mut Node<Self::Message>);

    fn on_timer(&mut self, _node: &mut Node<Self::Message>) {}

    /// The size of a message in bytes.
    fn size(&self, message: &Self::Message) -> usize {
        size_of_val(message)
    }

    /// A message in a few words, for the picture.
    fn label(&self, message: &Self::Message) -> String;

    /// The state of `me`, to stand after the word "is" in the picture, such as "at 400".
    fn show(&self, _me: NodeId) -> String {
        String::new()
    }
}

/// The messages and the timer of one node.
#[derive(Clone, Debug)]
pub(super) struct Node<L> {
    pub(super) id: NodeId,
    /// The time of the current step, on the clock of this node.
    pub(super) now: Instant,
    out: VecDeque<Transmit<L>>,
    inputs: VecDeque<Input<L>>,
    wake: Option<Instant>,
}

#[derive(Clone, Debug)]
pub(super) enum Input<L> {
    Message { from: NodeId, message: L },
    Timer,
}

impl<L> Node<L> {
    pub(super) fn send(&mut self, to: NodeId, message: L) {
        let lane = Lane::Urgent;
        self.out.push_back(Transmit { to, lane, message });
    }

    /// Sets the timer of the node, in place of an earlier one.
    pub(super) fn wake_in(&mut self, delay: Duration) {
        self.wake = Some(self.now + delay);
    }

    /// Cancels the timer.
    pub(super) fn sleep(&mut self) {
        self.wake = None;
    }
}

impl<L> Machine for Node<L> {
    type Message = L;
    type Write = Infallible;
    type Event = Input<L>;

    fn handle_message(&mut self, from: NodeId, message: L, _: Instant) {
        self.inputs.push_back(Input::Message { from, message });
    }

    fn handle_timeout(&mut self, now: Instant) {
        if self.wake.is_some_and(|at| at <= now) {
            self.wake = None;
            self.inputs.push_back(Input::Timer);
        }
    }

    fn handle_written(&mut self, _: Receipt, _: Instant) {}

    fn poll_transmit(&mut self) -> Option<Transmit<L>> {
        self.out.pop_front()
    }

    fn poll_write(&mut self) -> Option<Write<Infallible>> {
        None
    }

    fn poll_event(&mut self) -> Option<Input<L>> {
        self.inputs.pop_front()
    }

    fn poll_timeout(&self) -> Option<Instant> {
        self.wake
    }
}

#[derive(Clone)]
pub(super) struct Simulated<B>(pub(super) B);

/// A world without random faults. Its picture starts at the beginning.
pub(super) fn new_world<B: Behaviour>(behaviour: B, nodes: u64) -> World<Simulated<B>> {
    let ids = (1..=nodes).map(NodeId);
    let mut world = World::new(Simulated(behaviour), 1, Faults::NONE, ids);
    world.record_ladder(1_000);
    world
}

/// Lets a node take a step without a message or a timer.
pub(super) fn act<B: Behaviour>(
    world: &mut World<Simulated<B>>,
    id: NodeId,
    step: impl FnOnce(&mut B, &mut Node<B::Message>),
) {
    // The world lends either a node or the behaviour, so the step works on a copy of the behaviour.
    let mut behaviour = world.process().0.clone();
    world.call(id, |node, now| {
        node.now = now;
        step(&mut behaviour, node);
    });
    world.process_mut().0 = behaviour;
}

/// Runs the world until this many milliseconds after its start.
pub(super) fn run_until<B: Behaviour>(world: &mut World<Simulated<B>>, millis: u64) {
    // Cannot fail: the check always passes, and `Node` implements `Machine` correctly.
    let _ = world.run_until(Instant::from_millis(millis), |_| Ok(()));
}

impl<B: Behaviour> Process for Simulated<B> {
    type Machine = Node<B::Message>;
    type Disk = ();

    fn start(&mut self, life: Life, (): &()) -> Node<B::Message> {
        Node {
            id: life.id,
            now: life.now,
            out: VecDeque::new(),
            inputs: VecDeque::new(),
            wake: None,
        }
    }

    fn persist(&mut self, _: NodeId, (): &mut (), never: &Infallible) {
        match *never {}
    }

    fn event(
        &mut self,
        _: NodeId,
        node: &mut Node<B::Message>,
        (): &mut (),
        input: Input<B::Message>,
        now: Instant,
    ) {
        node.now = now;
        match input {
            Input::Message { from, message } => self.0.on_message(from, message, node),
            Input::Timer => self.0.on_timer(node),
        }
    }

    fn size(&self, message: &B::Message) -> usize {
        self.0.size(message)
    }

    fn label(&self, message: &B::Message) -> String {
        self.0.label(message)
    }

    fn show(&self, id: NodeId, _: &Node<B::Message>) -> String {
        self.0.show(id)
    }
}
