//! Decides a priority queue.
//!
//! A value can be taken at any moment when nothing smaller is inside. Greater values do not matter.
//! So the algorithm goes through the elements from the smallest to the greatest, and puts each in
//! as late and takes it as early as the smaller ones allow. The element is then inside only at
//! times at which it is inside in any order. These are the times at which it is **certainly**
//! inside: if it is taken later than its own times allow, then because something smaller is inside
//! until then, and covers that time already.
//!
//! So an element contradicts the smaller ones if some of these are certainly inside during its
//! whole take. As few of them as possible are the evidence. A union-find structure over time finds
//! the moments when nothing smaller is inside, and each moment is covered once. Lee and Mathur
//! ("Efficient Decrease-and-Conquer Linearizability Monitoring", 2025) reach `n log n` in another
//! way.

use alloc::vec::Vec;
use core::hash::Hash;

use super::super::steps::step;
use super::super::{Quick, Timed};
use super::inside::cover;
use super::spare::Discipline;
use super::{ContainerAction, Element, Elements, Found, NONE, decide};

/// Decides whether the operations on a priority queue that starts empty are linearizable, in
/// `n log n` time.
///
/// The **smallest** value comes out first. For the greatest first, wrap the values in
/// [`Reverse`](core::cmp::Reverse). Returns [`Quick::Unsuited`] if a value was put in twice and
/// taken.
///
/// ```
/// use quorate_consistency::Quick;
/// use quorate_consistency::quick::{ContainerAction, Timed, priority_queue};
///
/// let timed = |position, call, ret, action| Timed { position, call, ret, action };
/// let answer = priority_queue([
///     timed(0, 10, Some(20), ContainerAction::Put(1)),
///     timed(1, 30, Some(40), ContainerAction::Put(2)),
///     timed(2, 50, Some(60), ContainerAction::Take(Some(2))),
///     timed(3, 70, Some(80), ContainerAction::Take(Some(1))),
/// ]);
/// assert_eq!(answer, Quick::Violated { kept: vec![0, 1, 2, 3] });
/// ```
pub fn priority_queue<V: Hash + Ord>(
    operations: impl IntoIterator<Item = Timed<ContainerAction<V>>>,
) -> Quick {
    decide(operations, by_size, Some(Discipline::Least), order)
}

/// Numbers the values by size.
fn by_size<V: Ord>(values: &[V]) -> Option<Vec<u32>> {
    let mut sorted: Vec<(&V, u32)> = values.iter().zip(0..).collect();
    sorted.sort_unstable();
    let mut numbers = alloc::vec![0; values.len()];
    for (size, (_, at)) in sorted.into_iter().enumerate() {
        if let Some(number) = numbers.get_mut(at as usize) {
            *number = size as u32;
        }
    }
    Some(numbers)
}

fn order(all: &Elements<'_>) -> Found {
    let mut sorted: Vec<&Element> = all.elements.iter().collect();
    sorted.sort_by_key(|element| element.value);
    let mut free = Free::new(all.end);
    let mut moments = Vec::with_capacity(2 * sorted.len() + all.empties.len());
    for element in &sorted {
        let taken = free.from(element.take_call);
        if taken > element.take_ret {
            let smaller = sorted
                .iter()
                .take_while(|other| other.value < element.value);
            let smaller = smaller.map(|&&element| element);
            let mut elements = cover(smaller, element.take_call, element.take_ret);
            elements.push(**element);
            return Found::Broken {
                elements,
                empty: None,
            };
        }
        let put = element.put_ret.min(taken);
        if put < taken {
            moments.push(Moment::new(put, Turn::Stays, element.put));
        } else {
            moments.push(Moment::new(put, Turn::Short, element.put));
        }
        if element.take != NONE {
            let turn = if put < taken {
                Turn::Leaves
            } else {
                Turn::Short
            };
            moments.push(Moment::new(taken, turn, element.take));
        }
        free.cover(element.put_ret, element.take_call);
    }
    for &empty in all.empties {
        let found = free.from(empty.call);
        if found > empty.ret {
            return all.never_empty(empty);
        }
        moments.push(Moment::new(found, Turn::Short, empty.operation));
    }
    // The sort is stable: at one moment, smaller elements leave first, and the put of a short stay
    // precedes its take.
    moments.sort_by_key(|moment| (moment.time, moment.turn));
    Found::Order(moments.into_iter().map(|moment| moment.operation).collect())
}

struct Moment {
    time: u32,
    turn: Turn,
    operation: u32,
}

impl Moment {
    const fn new(time: u32, turn: Turn, operation: u32) -> Self {
        Self {
            time,
            turn,
            operation,
        }
    }
}

/// The order of operations at the same time.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
enum Turn {
    /// The take of an element that was inside before.
    Leaves,
    /// A put and take at once, or a take that finds nothing.
    Short,
    /// The put of an element that stays.
    Stays,
}

/// The times at which nothing is inside.
struct Free {
    /// For each time, itself if it is free, or a later time from which to continue.
    next: Vec<u32>,
}

impl Free {
    fn new(end: u32) -> Self {
        Self {
            next: (0..=end.saturating_add(1)).collect(),
        }
    }

    fn get(&self, time: u32) -> u32 {
        self.next.get(time as usize).copied().unwrap_or(u32::MAX)
    }

    /// Returns the first free time from this one on.
    fn from(&mut self, mut time: u32) -> u32 {
        // Halve the path on the way.
        loop {
            step();
            let next = self.get(time);
            if next == time || next == u32::MAX {
                return next;
            }
            let after = self.get(next);
            if let Some(slot) = self.next.get_mut(time as usize) {
                *slot = after;
            }
            time = after;
        }
    }

    /// Marks all times strictly between as not free.
    fn cover(&mut self, after: u32, before: u32) {
        let mut time = self.from(after.saturating_add(1));
        while time < before {
            if let Some(slot) = self.next.get_mut(time as usize) {
                *slot = time + 1;
            }
            time = self.from(time + 1);
        }
    }
}
