//! Decides a queue.
//!
//! Two elements contradict each other if one must be put in first and the other must be taken
//! first. Henzinger, Sezgin and Vafeiadis ("Aspect-Oriented Linearizability Proofs", 2013) show
//! that every contradiction contains such a pair. A take that found nothing needs a moment at which
//! no element is certainly inside. The queue can be empty at this moment without harm to other
//! elements.
//!
//! The algorithm first chooses such a moment for every take that found nothing. These moments cut
//! time into sections, and each element belongs to one of them. Then it takes the elements one by
//! one: always one whose put no other put precedes, and whose take no other take precedes. If there
//! is none, the put that returns first and the take that returns first belong to two elements that
//! contradict each other.

use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;

use super::super::steps::step;
use super::super::{Quick, Timed};
use super::inside::{begins, count_until};
use super::{ContainerAction, Element, Elements, Empty, Found, NONE, decide};

/// Decides whether the operations on a first-in, first-out queue that starts empty are
/// linearizable, in `n log n` time.
///
/// Returns [`Quick::Unsuited`] if a value was put in twice and taken.
///
/// ```
/// use quorate_consistency::Quick;
/// use quorate_consistency::quick::{ContainerAction, Timed, queue};
///
/// let timed = |position, call, ret, action| Timed { position, call, ret, action };
/// let answer = queue([
///     timed(0, 10, Some(20), ContainerAction::Put("a")),
///     timed(1, 30, Some(40), ContainerAction::Put("b")),
///     timed(2, 50, Some(60), ContainerAction::Take(Some("b"))), // "a" is older
/// ]);
/// assert_eq!(answer, Quick::Violated { kept: vec![0, 1, 2] });
/// ```
pub fn queue<V: Eq + Hash>(
    operations: impl IntoIterator<Item = Timed<ContainerAction<V>>>,
) -> Quick {
    decide(operations, |_| None, None, order)
}

fn order(all: &Elements<'_>) -> Found {
    let cuts = match all.empty_moments() {
        Ok(cuts) => cuts,
        Err(found) => return found,
    };
    let sections = Sections::new(all, &cuts);
    let cut = all.elements.iter().map(|element| sections.cut(element));
    let cut: Vec<Element> = cut.collect();
    match Sweep::new(&cut, sections.end()).run() {
        Ok(chosen) => Found::Order(merge(&cut, &chosen, &cuts)),
        Err((a, b)) => all.broken([a, b]),
    }
}

/// Numbers the times so that sections do not overlap: the moment of a cut has one number before the
/// cut, and the next one after it.
struct Sections {
    /// The number of cuts at or before each time; empty if there are none.
    before: Vec<u32>,
    /// The cuts, sorted, without duplicates.
    cuts: Vec<u32>,
    end: u32,
}

impl Sections {
    fn new(all: &Elements<'_>, moments: &[(u32, Empty)]) -> Self {
        let mut cuts: Vec<u32> = moments.iter().map(|&(time, _)| time).collect();
        cuts.dedup();
        let before = if cuts.is_empty() {
            Vec::new()
        } else {
            count_until(cuts.iter().copied(), all.end)
        };
        Self {
            before,
            cuts,
            end: all.end,
        }
    }

    fn end(&self) -> u32 {
        self.end + self.cuts.len() as u32
    }

    /// Limits the times of an element to the section in which its put must take effect.
    fn cut(&self, element: &Element) -> Element {
        let section = self
            .before
            .get(element.put_ret as usize)
            .copied()
            .unwrap_or(0);
        let after = section.checked_sub(1);
        let begin = after
            .and_then(|at| self.cuts.get(at as usize))
            .copied()
            .unwrap_or(0);
        let end = self.cuts.get(section as usize).copied().unwrap_or(self.end);
        let within = |time: u32| time.clamp(begin, end) + section;
        Element {
            put_call: within(element.put_call),
            put_ret: within(element.put_ret),
            take_call: within(element.take_call),
            take_ret: within(element.take_ret),
            ..*element
        }
    }
}

struct Sweep<'a> {
    elements: &'a [Element],
    puts: Side,
    takes: Side,
    /// For each element, how many of its put and its take can come next; 3 if it was chosen.
    free: Vec<u8>,
    ready: Vec<u32>,
}

struct Side {
    by_call: Vec<u32>,
    by_return: Vec<u32>,
    /// How many of `by_call` can come next or were chosen, and how many of `by_return` were chosen.
    called: usize,
    returned: usize,
}

impl Side {
    fn new(elements: &[Element], end: u32, time: impl Fn(&Element) -> (u32, u32)) -> Self {
        Self {
            by_call: by_time(elements, end, |element| time(element).0),
            by_return: by_time(elements, end, |element| time(element).1),
            called: 0,
            returned: 0,
        }
    }

    /// Returns the element with the first return that is not chosen yet.
    fn first(&mut self, free: &[u8]) -> Option<u32> {
        while let Some(&at) = self.by_return.get(self.returned) {
            step();
            if free.get(at as usize) != Some(&3) {
                return Some(at);
            }
            self.returned += 1;
        }
        None
    }
}

/// Sorts the elements by a time, in linear time.
fn by_time(elements: &[Element], end: u32, time: impl Fn(&Element) -> u32) -> Vec<u32> {
    let mut begins = begins(elements, end, &time);
    let mut sorted = vec![0; elements.len()];
    for (at, element) in elements.iter().enumerate() {
        if let Some(begin) = begins.get_mut(time(element) as usize)
            && let Some(slot) = sorted.get_mut(*begin as usize)
        {
            *slot = at as u32;
            *begin += 1;
        }
    }
    sorted
}

impl<'a> Sweep<'a> {
    fn new(elements: &'a [Element], end: u32) -> Self {
        Self {
            elements,
            puts: Side::new(elements, end, |element| (element.put_call, element.put_ret)),
            takes: Side::new(elements, end, |element| {
                (element.take_call, element.take_ret)
            }),
            free: vec![0; elements.len()],
            ready: Vec::new(),
        }
    }

    /// Returns all elements in a valid order, or two that contradict each other.
    fn run(mut self) -> Result<Vec<u32>, (u32, u32)> {
        let mut chosen = Vec::with_capacity(self.elements.len());
        while let (Some(put), Some(take)) =
            (self.puts.first(&self.free), self.takes.first(&self.free))
        {
            // Invariant: `ready` has the remaining elements whose put and take can both come next.
            // Choosing one only removes constraints from the others, so no choice is ever taken
            // back.
            self.free_up(put, take);
            let Some(next) = self.ready.pop() else {
                // The element with the first returning put is not ready, so the take of the other
                // one precedes its take. Likewise, its put precedes the other one's put.
                return Err((put, take));
            };
            if let Some(free) = self.free.get_mut(next as usize) {
                *free = 3;
            }
            chosen.push(next);
        }
        Ok(chosen)
    }

    /// Marks the puts and takes that can come next. `put` and `take` are the elements with the
    /// first returns.
    fn free_up(&mut self, put: u32, take: u32) {
        let elements = self.elements;
        let get = |at: u32| elements.get(at as usize);
        let put_ret = get(put).map_or(0, |element| element.put_ret);
        let take_ret = get(take).map_or(0, |element| element.take_ret);
        let put_call = |at: u32| get(at).is_some_and(|element| element.put_call <= put_ret);
        let take_call = |at: u32| get(at).is_some_and(|element| element.take_call <= take_ret);
        while let Some(&at) = self.puts.by_call.get(self.puts.called)
            && put_call(at)
        {
            step();
            self.puts.called += 1;
            free_one(&mut self.free, &mut self.ready, at);
        }
        while let Some(&at) = self.takes.by_call.get(self.takes.called)
            && take_call(at)
        {
            step();
            self.takes.called += 1;
            free_one(&mut self.free, &mut self.ready, at);
        }
    }
}

fn free_one(free: &mut [u8], ready: &mut Vec<u32>, at: u32) {
    if let Some(free) = free.get_mut(at as usize) {
        *free += 1;
        if *free == 2 {
            ready.push(at);
        }
    }
}

/// Merges puts and takes in the order of the elements, each as early as possible, with the takes
/// that found nothing between the sections.
fn merge(cut: &[Element], chosen: &[u32], cuts: &[(u32, Empty)]) -> Vec<u32> {
    let mut order = Vec::with_capacity(2 * chosen.len() + cuts.len());
    let mut takes = Vec::with_capacity(chosen.len());
    let mut put_time = 0;
    let mut take_time = 0;
    let mut puts = Vec::with_capacity(chosen.len());
    for element in chosen.iter().filter_map(|&at| cut.get(at as usize)) {
        put_time = element.put_call.max(put_time);
        take_time = element.take_call.max(take_time).max(put_time);
        puts.push((put_time, element.put));
        if element.take != NONE {
            takes.push((take_time, element.take));
        }
    }
    // Each cut gets the last number before it.
    let mut section = 0;
    let mut last = None;
    let mut empties = Vec::with_capacity(cuts.len());
    for &(time, empty) in cuts {
        if last.is_some_and(|last| last != time) {
            section += 1;
        }
        last = Some(time);
        empties.push((time + section, empty.operation));
    }
    let mut puts = puts.into_iter().peekable();
    let mut takes = takes.into_iter().peekable();
    let mut empties = empties.into_iter().peekable();
    loop {
        let put = puts.peek().map_or(u32::MAX, |&(time, _)| time);
        let take = takes.peek().map_or(u32::MAX, |&(time, _)| time);
        let empty = empties.peek().map_or(u32::MAX, |&(time, _)| time);
        let next = if put <= take && put <= empty {
            puts.next()
        } else if take <= empty {
            takes.next()
        } else {
            empties.next()
        };
        match next {
            Some((_, operation)) => order.push(operation),
            None => return order,
        }
    }
}
