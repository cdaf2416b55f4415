//! The queue of scheduled events.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use quorate_clocks::{Instant, NodeId};
use quorate_transport::Receipt;

use crate::{Draws, Knob};

/// If more events than this are scheduled, messages multiply without end.
const MAX_SCHEDULED: usize = 1 << 20;

/// Orders messages among the events of one instant.
pub(crate) const DELIVER: Knob = Knob::named("tie: deliver");

/// A message in flight. `from` and `to` are indices into `World::nodes`.
#[derive(Clone, Debug)]
pub(crate) struct Parcel<M> {
    pub(crate) from: usize,
    pub(crate) to: usize,
    /// Counts the messages of the link.
    pub(crate) number: u64,
    /// 1 for a duplicate, otherwise 0.
    pub(crate) copy: u64,
    pub(crate) flaw: Flaw,
    pub(crate) message: M,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Flaw {
    None,
    Corrupt,
    /// The message was sent to this node, but arrives at another.
    Astray(usize),
}

impl<M> Parcel<M> {
    /// Unique among all messages and duplicates of the link.
    pub(crate) const fn count(&self) -> u64 {
        self.number * 2 + self.copy
    }
}

#[derive(Clone, Debug)]
pub(crate) enum Action<M> {
    Deliver(Parcel<M>),
    /// Checks whether the node's timeout is due.
    Timer {
        node: usize,
        incarnation: u64,
    },
    /// The disk completes a sync.
    Synced {
        node: usize,
        incarnation: u64,
    },
    /// A node is told that its writes are durable.
    Written {
        node: usize,
        incarnation: u64,
        receipt: Receipt,
    },
    Unreachable {
        node: usize,
        incarnation: u64,
        to: NodeId,
        number: u64,
    },
    Nemesis {
        epoch: u64,
        op: Op,
    },
}

/// One operation of the [nemesis](super::nemesis).
#[derive(Clone, Copy, Debug)]
pub(crate) enum Op {
    Crash,
    Restart { node: usize, incarnation: u64 },
    Pause,
    Resume { node: usize, incarnation: u64 },
    Partition,
    Mend { partition: u64 },
    Fill,
    Empty { node: usize },
    Step,
    Freeze,
    Thaw { node: usize },
    Leave,
    Join,
}

impl Op {
    /// Whether the operation begins a fault. The others end one.
    pub(crate) const fn begins(self) -> bool {
        matches!(
            self,
            Self::Crash
                | Self::Pause
                | Self::Partition
                | Self::Fill
                | Self::Step
                | Self::Freeze
                | Self::Leave
        )
    }
}

impl<M> Action<M> {
    /// Orders this action among those of the same instant. The result does not depend on the other
    /// actions, so an additional action does not reorder the rest.
    pub(crate) fn tie(&self, draws: Draws, at: Instant, place: Place, count: u64) -> u64 {
        let (knob, count) = match self {
            Self::Deliver { .. } => (DELIVER, count),
            // A node has at most one timer.
            Self::Timer { .. } => (const { Knob::named("tie: timer") }, at.as_nanos()),
            Self::Synced { .. } => (const { Knob::named("tie: synced") }, count),
            Self::Written { .. } => (const { Knob::named("tie: written") }, count),
            Self::Unreachable { .. } => (const { Knob::named("tie: unreachable") }, count),
            Self::Nemesis { .. } => (const { Knob::named("tie: nemesis") }, count),
        };
        draws.bits(knob, place.from, place.to, count)
    }
}

/// Where an action happens: on a link, or on one node if both ends are equal. The nemesis uses
/// `u64::MAX` and the kind of its fault.
#[derive(Clone, Copy)]
pub(crate) struct Place {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

/// An element of the heap. It is small because the heap moves its elements. The action stays in its
/// slot.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
struct Entry {
    /// The instant in the upper half, the order within the instant in the lower half.
    key: u128,
    slot: usize,
}

impl Entry {
    const fn at(&self) -> Instant {
        Instant::from_nanos((self.key >> 64) as u64)
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Agenda<M> {
    entries: BinaryHeap<Reverse<Entry>>,
    actions: Vec<Option<Action<M>>>,
    free: Vec<usize>,
}

impl<M> Agenda<M> {
    pub(crate) const fn new() -> Self {
        Self {
            entries: BinaryHeap::new(),
            actions: Vec::new(),
            free: Vec::new(),
        }
    }

    /// `tie` orders the action among those of the same instant.
    pub(crate) fn push(&mut self, at: Instant, tie: u64, action: Action<M>) {
        let slot = match self.free.pop() {
            Some(slot) => {
                self.actions[slot] = Some(action);
                slot
            }
            None => {
                self.actions.push(Some(action));
                self.actions.len() - 1
            }
        };
        let key = u128::from(at.as_nanos()) << 64 | u128::from(tie);
        self.entries.push(Reverse(Entry { key, slot }));
    }

    pub(crate) fn next_at(&self) -> Option<Instant> {
        self.entries.peek().map(|next| next.0.at())
    }

    pub(crate) fn pop(&mut self) -> Option<(Instant, Action<M>)> {
        let next = self.entries.pop()?.0;
        self.free.push(next.slot);
        Some((next.at(), self.actions[next.slot].take()?))
    }

    pub(crate) fn is_overfull(&self) -> bool {
        self.entries.len() > MAX_SCHEDULED
    }
}
