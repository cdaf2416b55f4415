//! Guesses what takes of unknown outcome have taken.
//!
//! If no answered take has an element, but it must have left before another one was taken, then a
//! take of unknown outcome has taken it. Such elements have deadlines. The takes differ only in
//! their calls, so the element with the first deadline gets the take that was called first. This is
//! a guess, because deadlines can depend on more than two elements. If it leads to a valid order,
//! the order is valid. If not, there may still be one.

use alloc::vec;
use alloc::vec::Vec;

use super::{Element, Elements, NONE};

/// Decides which of two elements leaves first.
#[derive(Clone, Copy)]
pub(super) enum Discipline {
    /// The element that was put in last, if this was before the other is taken.
    Newest,
    /// The smaller element, if it was put in before the other is taken.
    Least,
}

impl Discipline {
    /// Returns two numbers. The element must leave before another if its first number is less than
    /// the second one of the other.
    const fn numbers(self, element: &Element) -> (u32, u32) {
        match self {
            Self::Newest => (NONE - element.put_call, NONE - element.put_ret),
            Self::Least => (element.value, element.value),
        }
    }
}

/// Returns the elements without an answered take that must have left by some time, each as that
/// time and its put, sorted.
pub(super) fn deadlines(discipline: Discipline, all: &Elements<'_>) -> Vec<(u32, u32)> {
    let mut taken = Vec::new();
    let mut open = Vec::new();
    for element in all.elements {
        let (own, other) = discipline.numbers(element);
        if element.take == NONE {
            open.push((own, element));
        } else {
            taken.push((other, element.take_call, element.take_ret));
        }
    }
    // Everything must have left before a take that found nothing.
    let empties = all.empties.iter();
    taken.extend(empties.map(|empty| (NONE, empty.call, empty.ret)));
    taken.sort_unstable_by(|a, b| b.cmp(a));
    open.sort_unstable_by(|(a, _), (b, _)| b.cmp(a));
    let mut taken = taken.into_iter().peekable();
    let mut returns = Returns::new(all.end);
    let mut found = Vec::new();
    for (own, element) in open {
        while let Some((_, call, ret)) = taken.next_if(|&(other, ..)| other > own) {
            returns.add(call, ret);
        }
        let deadline = returns.first_after(element.put_ret);
        if deadline < NONE {
            found.push((deadline, element.put));
        }
    }
    found.sort_unstable();
    found
}

/// The first return of all takes that were called after a time: a Fenwick tree of minima over the
/// calls, in reverse order.
struct Returns {
    first: Vec<u32>,
}

impl Returns {
    fn new(end: u32) -> Self {
        Self {
            first: vec![NONE; end as usize + 2],
        }
    }

    fn add(&mut self, call: u32, ret: u32) {
        let mut at = self.first.len().saturating_sub(call as usize + 1);
        while let Some(slot) = self.first.get_mut(at) {
            *slot = ret.min(*slot);
            at += at.isolate_lowest_one().max(1);
        }
    }

    fn first_after(&self, time: u32) -> u32 {
        let mut at = self.first.len().saturating_sub(time as usize + 2);
        let mut first = NONE;
        while at > 0 {
            first = self.first.get(at).map_or(first, |&ret| first.min(ret));
            at &= at - 1;
        }
        first
    }
}
