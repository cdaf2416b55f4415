//! A priority queue: smallest value first.

use alloc::vec::Vec;
use core::hash::Hash;
use core::marker::PhantomData;

use super::container::container;
use super::shared::Tree;
use super::{Model, Unsuited, decide, hash_of, starts_empty};
use crate::quick::{self, ContainerAction};
use crate::{Numbered, Quick};

/// A priority queue: the smallest value comes out first. It starts empty, and may hold equal
/// values.
///
/// For the greatest value first, use [`core::cmp::Reverse`].
///
/// ```
/// use quorate_consistency::{
///     Budget, History, Operation, PriorityQueue, PriorityQueueInput as In, PriorityQueueOutput as Out,
///     Verdict, check,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, In::Insert(30), Out::Inserted, 0, 10),
///     Operation::ok(1, In::Insert(20), Out::Inserted, 20, 30),
///     Operation::ok(2, In::DeleteMin, Out::Value(Some(30)), 40, 50), // 20 is smaller
/// ]);
/// assert!(matches!(check(&PriorityQueue::new(), &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct PriorityQueue<V = i64> {
    value: PhantomData<fn() -> V>,
}

starts_empty!(PriorityQueue);

/// A request to a [`PriorityQueue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum PriorityQueueInput<V = i64> {
    /// Adds a value.
    Insert(V),
    /// Removes and returns the smallest value.
    DeleteMin,
    /// Returns the smallest value.
    Min,
    /// Returns the number of values.
    Len,
}

/// An answer of a [`PriorityQueue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum PriorityQueueOutput<V = i64> {
    /// Answers [`PriorityQueueInput::Insert`].
    Inserted,
    /// Answers [`PriorityQueueInput::DeleteMin`] and [`PriorityQueueInput::Min`]; `None` if the
    /// queue is empty.
    Value(Option<V>),
    /// Answers [`PriorityQueueInput::Len`].
    Len(u64),
}

/// The values of a [`PriorityQueue`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct PriorityQueueState<V> {
    /// Each value, and how many times the queue holds it.
    counts: Tree<V, u64>,
    len: u64,
}

impl<V: Clone + Hash + Ord> PriorityQueueState<V> {
    const fn new() -> Self {
        Self {
            counts: Tree::new(),
            len: 0,
        }
    }

    fn next(&self) -> Option<&V> {
        self.counts.first().map(|(value, _)| value)
    }

    fn with(&self, value: &V) -> Self {
        let count = self.counts.get(value).map_or(1, |count| count + 1);
        Self {
            counts: self.counts.with(value.clone(), count),
            len: self.len + 1,
        }
    }

    fn without_next(&self) -> Self {
        let Some((value, count)) = self.counts.first() else {
            return self.clone();
        };
        Self {
            counts: match count {
                1 => self.counts.without(value),
                _ => self.counts.with(value.clone(), count - 1),
            },
            len: self.len - 1,
        }
    }

    const fn len(&self) -> u64 {
        self.len
    }

    fn change_bytes(&self) -> usize {
        self.counts.change_bytes()
    }
}

container! {
    PriorityQueue, PriorityQueueState: Hash Ord,
    PriorityQueueInput { Insert, DeleteMin, Min },
    PriorityQueueOutput { Inserted },
    quick::priority_queue
}
