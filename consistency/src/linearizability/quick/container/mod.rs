//! Decides queues, stacks and priority queues.
//!
//! Each value is put in once, and taken at most once. Its put and its take are an **element**. The
//! three containers differ only in which elements may be taken before which. If an order is valid,
//! it stays valid without the operations on some values. So a few elements that contradict each
//! other contradict every history that contains them.
//!
//! The times of an element can be **tightened**: its put takes effect before its take returns, and
//! its take takes effect after its put was called. With these times, an element is certainly inside
//! strictly between the return of its put and the call of its take.

mod gather;
mod inside;

mod priority_queue;
mod queue;
mod spare;
mod stack;
mod trees;

pub use priority_queue::priority_queue;
pub use queue::queue;
pub use stack::stack;

use alloc::vec::Vec;
use core::hash::Hash;

use super::{Quick, Timed};
use gather::{Gathered, UnknownTake};
use spare::{Discipline, deadlines};

/// An operation on a container and its answer, for [`queue`], [`stack`] and [`priority_queue`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum ContainerAction<V> {
    /// Adds a value.
    Put(V),
    /// Removes the next value; `None` if the container was empty.
    Take(Option<V>),
}

const NONE: u32 = u32::MAX;

/// The put and the take of a value. Times are numbered in order; equal times have equal numbers.
#[derive(Clone, Copy)]
struct Element {
    /// The number of the put.
    put: u32,
    /// The number of the take. `NONE` if the value was never taken; its times are then the end of
    /// time.
    take: u32,
    put_call: u32,
    put_ret: u32,
    take_call: u32,
    take_ret: u32,
    value: u32,
}

/// A take that found nothing.
#[derive(Clone, Copy)]
struct Empty {
    operation: u32,
    call: u32,
    ret: u32,
}

/// The input of an algorithm.
struct Elements<'a> {
    elements: &'a [Element],
    empties: &'a [Empty],
    /// The end of time, later than any call or return.
    end: u32,
}

impl Elements<'_> {
    /// Reports elements that contradict each other, by number.
    fn broken(&self, numbers: impl IntoIterator<Item = u32>) -> Found {
        let element = |at: u32| self.elements.get(at as usize).copied();
        Found::Broken {
            elements: numbers.into_iter().filter_map(element).collect(),
            empty: None,
        }
    }
}

/// The result of an algorithm.
enum Found {
    /// A valid order of the operations.
    Order(Vec<u32>),
    /// Elements that contradict each other, or a take that found nothing.
    Broken {
        elements: Vec<Element>,
        empty: Option<Empty>,
    },
}

/// The maximum number of takes of unknown outcome that are assigned to blocking elements one by
/// one.
const TRIES: usize = 32;
/// The maximum number of irrelevant takes of unknown outcome in the evidence.
const MAX_SPARE: usize = 8;

/// Decides a container with an algorithm, and finds out what takes of unknown outcome could change
/// about the answer.
///
/// `sort` returns new numbers for the values, if their order matters. A queue has no `discipline`.
fn decide<V: Eq + Hash>(
    operations: impl IntoIterator<Item = Timed<ContainerAction<V>>>,
    sort: impl FnOnce(&[V]) -> Option<Vec<u32>>,
    discipline: Option<Discipline>,
    algorithm: impl Fn(&Elements<'_>) -> Found,
) -> Quick {
    let Some(mut gathered) = Gathered::read(operations, sort) else {
        return Quick::Unsuited;
    };
    if let Some(kept) = gathered.impossible() {
        return gathered.violated(kept);
    }
    let unknown = core::mem::take(&mut gathered.unknown_takes);
    let mut spare = unknown.iter().copied();
    // Round 0 leaves out the takes of unknown outcome. Later rounds guess which values they took.
    // An order that is found with guesses is still valid. A contradiction counts only if no other
    // guess could remove it.
    for tried in 0..=TRIES {
        let (elements, empty) = match algorithm(&gathered.elements()) {
            Found::Order(_) if gathered.ambiguous => return Quick::Unsuited,
            Found::Order(order) => return Quick::Holds(gathered.positions(order).collect()),
            Found::Broken { elements, empty } => (elements, empty),
        };
        // Takes of unknown outcome cannot help if all of these values were taken by others, or if
        // they were called too late.
        let last = elements.iter().map(|element| gathered.last_return(element));
        let last = last.chain(empty.map(|empty| empty.ret)).max().unwrap_or(0);
        let mut in_time = unknown
            .iter()
            .take_while(|unknown| unknown.call <= last)
            .peekable();
        let in_the_way = elements.iter().filter(|element| gathered.is_open(element));
        let in_the_way = in_the_way.min_by_key(|element| element.put_ret).copied();
        if in_the_way.is_none() || tried == 0 && in_time.peek().is_none() {
            let mut kept = gathered.evidence(&elements, empty);
            // The verification needs all takes that could have taken a value.
            kept.extend(in_time.take(MAX_SPARE).map(|unknown| unknown.take));
            return gathered.violated(kept);
        }
        // A queue needs no guess: its values leave in the order in which their puts return.
        let Some(discipline) = discipline else {
            let mut open = gathered.elements().elements.to_vec();
            open.retain(|element| gathered.is_open(element));
            open.sort_unstable_by_key(|element| (element.put_ret, element.put));
            if tried == 0 {
                for (element, UnknownTake { call, take }) in open.iter().zip(&mut spare) {
                    gathered.give(element.put, take, call);
                }
                continue;
            }
            // Too many values must have left.
            open.retain(|element| element.put_ret <= last);
            let mut kept = gathered.evidence(&[elements, open].concat(), empty);
            kept.extend(in_time.map(|unknown| unknown.take));
            return gathered.violated(kept);
        };
        if tried == 0 {
            for (deadline, put) in deadlines(discipline, &gathered.elements()) {
                match spare.next() {
                    Some(UnknownTake { call, take }) if call <= deadline => {
                        gathered.give(put, take, call)
                    }
                    _ => return gathered.violated_as_a_whole(),
                }
            }
            continue;
        }
        // Assign the blocking element to the next take of unknown outcome.
        match (in_the_way, spare.next()) {
            (Some(element), Some(UnknownTake { call, take })) if element.take == NONE => {
                gathered.give(element.put, take, call);
            }
            _ => break,
        }
    }
    Quick::Unsuited
}
