use alloc::vec::Vec;
use core::hash::Hash;
use core::marker::PhantomData;

use super::container::{container, window};
use super::shared::Window;
use super::{Model, Unsuited, decide, hash_of, starts_empty};
use crate::quick::{self, ContainerAction};
use crate::{Numbered, Quick};

/// A queue: first in, first out. It starts empty.
///
/// A check finds values that are lost, delivered twice or out of order, and a queue that claims to
/// be empty when it cannot be. A dequeue of unknown outcome may have taken a value that nobody saw,
/// so it explains at most one missing value.
///
/// States share their values, so that long queues are cheap.
///
/// ```
/// use quorate_consistency::{
///     Budget, History, Operation, Queue, QueueInput, QueueOutput, Verdict, check,
/// };
///
/// let mut history = History::from(vec![
///     Operation::ok(1, QueueInput::Enqueue("a"), QueueOutput::Enqueued, 0, 10),
///     Operation::ok(2, QueueInput::Enqueue("b"), QueueOutput::Enqueued, 5, 15),
///     // The two enqueues were concurrent, so either value may be first.
///     Operation::ok(1, QueueInput::Dequeue, QueueOutput::Value(Some("b")), 20, 30),
/// ]);
/// assert!(matches!(check(&Queue::new(), &history, Budget::default()), Verdict::Holds(_)));
///
/// // But "a" is still in the queue.
/// history.push(Operation::ok(2, QueueInput::Dequeue, QueueOutput::Value(None), 40, 50));
/// let Verdict::Violated(violation) = check(&Queue::new(), &history, Budget::default()) else {
///     panic!()
/// };
/// assert_eq!(violation.blocked[0].allowed, Some(QueueOutput::Value(Some("a"))));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Queue<V = bytes::Bytes> {
    value: PhantomData<fn() -> V>,
}

starts_empty!(Queue);

/// A request to a [`Queue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueInput<V = bytes::Bytes> {
    /// Adds a value at the back.
    Enqueue(V),
    /// Removes and returns the value at the front.
    Dequeue,
    /// Returns the value at the front.
    Peek,
    /// Returns the number of values.
    Len,
}

/// An answer of a [`Queue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum QueueOutput<V = bytes::Bytes> {
    /// Answers [`QueueInput::Enqueue`].
    Enqueued,
    /// Answers [`QueueInput::Dequeue`] and [`QueueInput::Peek`]; `None` if the queue is empty.
    Value(Option<V>),
    /// Answers [`QueueInput::Len`].
    Len(u64),
}

/// The values of a [`Queue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct QueueState<V>(Window<V>);

window!(QueueState {
    front,
    without_front
});

container! {
    Queue, QueueState: Eq Hash,
    QueueInput { Enqueue, Dequeue, Peek },
    QueueOutput { Enqueued },
    quick::queue
}
