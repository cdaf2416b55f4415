//! Decides a set with insert, remove and contains.
//!
//! The values of a set are independent, so each is decided separately. A value has two states,
//! present or absent. An operation **turns** the state (a successful insert or remove) or **reads**
//! it (all others).
//!
//! The algorithm goes through time and places operations as late as possible. A read is placed as
//! soon as the state matches, a turn only when an operation that returns now needs it. Waiting
//! never hurts, because any number of turns fits into one moment. If several turns are possible,
//! the algorithm takes the one that returns first, and one of unknown outcome only if there is no
//! other. Values need not be unique.
//!
//! Abdulla, Grahn, Jonsson, Krishna and Mishra ("Efficient Linearizability Monitoring", 2025)
//! decide sets in linear time after sorting. This is a different algorithm.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;

use super::steps::step;
use super::{MAX_OPERATIONS, Quick, Timed};
use crate::linearizability::interner::Interner;

/// An operation on a set and its answer, for [`set`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum SetAction<V> {
    /// Adds a value. `true` if the value was new.
    Insert(V, bool),
    /// Removes a value. `true` if the value was present.
    Remove(V, bool),
    /// Asks for a value. `true` if the value is present.
    Contains(V, bool),
}

/// Decides whether the operations on a set that starts empty are linearizable, in `n log n` time.
///
/// Never returns [`Quick::Unsuited`] because of repeated values.
///
/// ```
/// use quorate_consistency::Quick;
/// use quorate_consistency::quick::{SetAction, Timed, set};
///
/// let timed = |position, call, ret, action| Timed { position, call, ret, action };
/// let answer = set([
///     timed(0, 10, Some(20), SetAction::Insert("a", true)),
///     timed(1, 30, Some(40), SetAction::Insert("b", true)),
///     // "a" was never removed.
///     timed(2, 50, Some(60), SetAction::Contains("a", false)),
/// ]);
/// assert_eq!(answer, Quick::Violated { kept: vec![0, 2] });
/// ```
pub fn set<V: Eq + Hash>(operations: impl IntoIterator<Item = Timed<SetAction<V>>>) -> Quick {
    let mut values = Interner::new();
    let mut steps = Vec::new();
    for Timed {
        position,
        call,
        ret,
        action,
    } in operations
    {
        if ret.is_some_and(|ret| ret < call) || steps.len() >= MAX_OPERATIONS {
            return Quick::Unsuited;
        }
        let known = ret.is_some();
        let (value, needs, turns) = match action {
            SetAction::Insert(value, new) => (value, known && !new, new || !known),
            SetAction::Remove(value, there) => (value, there || !known, there || !known),
            SetAction::Contains(value, there) => (value, there, false),
        };
        let value = values.number(value);
        if known || turns {
            steps.push(Step {
                position,
                value,
                call,
                ret,
                needs,
                turns,
            });
        }
    }
    decide(&steps, values.len())
}

#[derive(Clone, Copy)]
struct Step {
    position: usize,
    value: u32,
    call: u64,
    ret: Option<u64>,
    /// The state that the operation finds: whether the value is present.
    needs: bool,
    /// Whether the operation changes the state.
    turns: bool,
}

fn decide(steps: &[Step], values: usize) -> Quick {
    let position = |at: u32| Some(steps.get(at as usize)?.position);
    match play(steps, values) {
        Ok(order) => Quick::Holds(order.into_iter().filter_map(position).collect()),
        Err(stuck) => {
            let kept = evidence(steps, stuck);
            Quick::Violated {
                kept: kept.into_iter().filter_map(position).collect(),
            }
        }
    }
}

/// Returns a valid order, or an operation that cannot be placed before it returns.
fn play(steps: &[Step], values: usize) -> Result<Vec<u32>, u32> {
    // Sorted by time. At equal times, calls come first.
    let mut events = Vec::with_capacity(2 * steps.len());
    for (at, step) in steps.iter().enumerate() {
        events.push((step.call, false, at as u32));
        events.extend(step.ret.map(|ret| (ret, true, at as u32)));
    }
    events.sort_unstable();
    let mut elements: Vec<Element> = Vec::new();
    elements.resize_with(values, Element::default);
    let mut placed = vec![false; steps.len()];
    let mut order = Vec::with_capacity(steps.len());
    for (_, is_return, at) in events {
        let Some(step) = steps.get(at as usize) else {
            continue;
        };
        let Some(element) = elements.get_mut(step.value as usize) else {
            continue;
        };
        let begin = order.len();
        if !is_return {
            element.call(step, at, &mut order);
        } else {
            let waits = placed.get(at as usize) == Some(&false);
            if waits && !element.force(step, at, &mut order) {
                return Err(at);
            }
        }
        for &at in order.get(begin..).unwrap_or(&[]) {
            if let Some(placed) = placed.get_mut(at as usize) {
                *placed = true;
            }
        }
    }
    Ok(order)
}

/// The state of one value.
#[derive(Default)]
struct Element {
    there: bool,
    /// Waiting removes and waiting inserts, by return. Those of unknown outcome come last.
    turns: [BTreeSet<Turn>; 2],
    /// Answered reads that wait for the other state.
    reads: Vec<u32>,
}

/// A waiting turn. The order of the fields decides which turn is placed first.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Turn {
    is_unknown: bool,
    time: u64,
    /// The index of the step.
    at: u32,
}

impl Element {
    fn call(&mut self, step: &Step, at: u32, order: &mut Vec<u32>) {
        if step.turns {
            if let Some(turns) = self.turns.get_mut(usize::from(!step.needs)) {
                turns.insert(step.key(at));
            }
        } else if step.needs == self.there {
            order.push(at);
        } else {
            self.reads.push(at);
        }
    }

    /// Places an operation that returns now, and everything that it needs. Returns `false` if that
    /// is impossible.
    fn force(&mut self, step: &Step, at: u32, order: &mut Vec<u32>) -> bool {
        if step.needs != self.there && !self.turn(None, order) {
            return false;
        }
        !step.turns || self.turn(Some(step.key(at)), order)
    }

    /// Changes the state with the wanted turn, or with the first one, and places the waiting reads.
    fn turn(&mut self, wanted: Option<Turn>, order: &mut Vec<u32>) -> bool {
        step();
        let Some(turns) = self.turns.get_mut(usize::from(!self.there)) else {
            return false;
        };
        let Some(next) = wanted.or_else(|| turns.first().copied()) else {
            return false;
        };
        turns.remove(&next);
        let at = next.at;
        order.push(at);
        self.there = !self.there;
        order.append(&mut self.reads);
        true
    }
}

impl Step {
    const fn key(&self, at: u32) -> Turn {
        match self.ret {
            Some(ret) => Turn {
                is_unknown: false,
                time: ret,
                at,
            },
            None => Turn {
                is_unknown: true,
                time: 0,
                at,
            },
        }
    }
}

/// Returns the operation that cannot be placed, with all earlier turns of its value, and the reads
/// that matter.
fn evidence(steps: &[Step], stuck: u32) -> Vec<u32> {
    let get = |at: u32| steps.get(at as usize);
    let (value, end) = get(stuck).map_or((0, None), |step| (step.value, step.ret));
    let end = end.unwrap_or(u64::MAX);
    let mut kept = Vec::new();
    let mut reads = Vec::new();
    for (at, step) in (0..).zip(steps) {
        if step.value == value && step.call <= end {
            let is_kept = step.turns || at == stuck;
            (if is_kept { &mut kept } else { &mut reads }).push(at);
        }
    }
    // Remove all reads, then halves, then quarters, as long as this takes less time than the check
    // itself.
    let mut left = 4 * steps.len() + 1_000;
    let mut size = reads.len();
    while size > 0 {
        let mut from = 0;
        while from < reads.len() {
            let mut fewer = reads.clone();
            fewer.drain(from..(from + size).min(reads.len()));
            let tried = kept.iter().chain(&fewer).filter_map(|&at| get(at));
            let tried: Vec<_> = tried.map(|step| Step { value: 0, ..*step }).collect();
            let Some(rest) = left.checked_sub(tried.len()) else {
                break;
            };
            left = rest;
            if play(&tried, 1).is_err() {
                reads = fewer;
            } else {
                from += size;
            }
        }
        size /= 2;
    }
    kept.extend(reads);
    kept.sort_unstable();
    kept
}
