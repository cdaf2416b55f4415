//! The recorded events from which a ladder is drawn.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;

use quorate_clocks::{Instant, NodeId};

use crate::trace::Happening;

/// Why a message did not arrive.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum Loss {
    Chance,
    Burst,
    Queue,
    Cut,
    Down,
    Corrupt,
    Astray,
}

#[derive(Clone, Debug)]
pub(crate) enum Moment<M> {
    Happened(Happening<M>),
    /// A message was sent and not lost at once.
    Sent {
        from: NodeId,
        to: NodeId,
        number: u64,
    },
    Delivered {
        from: NodeId,
        to: NodeId,
        number: u64,
        copy: u64,
        message: M,
    },
    /// A message was lost when it was sent.
    Lost {
        from: NodeId,
        to: NodeId,
        why: Loss,
        message: M,
    },
    /// A message was lost when it should have arrived.
    Missed {
        from: NodeId,
        to: NodeId,
        number: u64,
        why: Loss,
        message: M,
    },
    /// A note of the test.
    Noted(String),
    /// The state that [`Process::show`](crate::Process::show) returns has changed.
    Became(NodeId, String),
}

/// The state of a node before the first recorded moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Before {
    pub(crate) up: bool,
    pub(crate) paused: bool,
    pub(crate) state: String,
}

impl Before {
    /// Applies a moment of this node.
    pub(crate) fn apply<M>(&mut self, moment: &Moment<M>) {
        match moment {
            Moment::Happened(Happening::Started(..)) => self.up = true,
            Moment::Happened(Happening::Crashed(..) | Happening::Left(_)) => {
                *self = Self::default();
            }
            Moment::Happened(Happening::Paused(_)) => self.paused = true,
            Moment::Happened(Happening::Resumed(_)) => self.paused = false,
            Moment::Became(_, state) => self.state.clone_from(state),
            _ => {}
        }
    }
}

impl<M> Moment<M> {
    /// The node whose state the moment changes.
    pub(crate) fn changes(&self) -> Option<NodeId> {
        match self {
            Self::Happened(
                Happening::Started(id, _)
                | Happening::Crashed(id, _)
                | Happening::Paused(id)
                | Happening::Resumed(id)
                | Happening::Left(id),
            )
            | Self::Became(id, _) => Some(*id),
            _ => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Told<M> {
    pub(crate) at: Instant,
    pub(crate) step: u64,
    /// The local time of the node that was called.
    pub(crate) clock: Option<Instant>,
    pub(crate) moment: Moment<M>,
}

/// The last `most` moments.
#[derive(Clone, Debug)]
pub(crate) struct Story<M> {
    most: usize,
    pub(crate) moments: VecDeque<Told<M>>,
    pub(crate) before: BTreeMap<NodeId, Before>,
    /// The last state shown for each node.
    states: BTreeMap<NodeId, String>,
}

impl<M> Story<M> {
    /// Starts with the current state of the nodes.
    pub(crate) fn new(most: usize, nodes: impl IntoIterator<Item = (NodeId, Before)>) -> Self {
        // `collect` would compile two sorting algorithms for each simulated protocol.
        let mut before = BTreeMap::new();
        let mut states = BTreeMap::new();
        for (id, node) in nodes {
            states.insert(id, node.state.clone());
            before.insert(id, node);
        }
        Self {
            most,
            moments: VecDeque::new(),
            states,
            before,
        }
    }

    pub(crate) fn push(&mut self, at: Instant, step: u64, moment: Moment<M>) {
        if self.moments.len() >= self.most
            && let Some(gone) = self.moments.pop_front()
            && let Some(id) = gone.moment.changes()
        {
            self.before.entry(id).or_default().apply(&gone.moment);
        }
        if let Moment::Happened(Happening::Crashed(id, _)) = &moment {
            self.states.remove(id);
        }
        self.moments.push_back(Told {
            at,
            step,
            clock: None,
            moment,
        });
    }

    /// Whether a recorded moment changed the state of this node.
    pub(crate) fn tells_of(&self, id: NodeId) -> bool {
        let mut moments = self.moments.iter();
        moments.any(|told| told.moment.changes() == Some(id))
    }

    /// Adds the local time of the node to the last moment.
    pub(crate) fn clock(&mut self, shown: Instant) {
        if let Some(last) = self.moments.back_mut() {
            last.clock = Some(shown);
        }
    }

    /// Records the state of a node if it has changed.
    pub(crate) fn shows(&mut self, at: Instant, step: u64, id: NodeId, state: String) {
        let last = self.states.entry(id).or_default();
        if *last != state {
            last.clone_from(&state);
            self.push(at, step, Moment::Became(id, state));
        }
    }
}
