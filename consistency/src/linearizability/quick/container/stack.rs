//! Decides a stack.
//!
//! In a valid order, the times of two elements inside the stack are nested or disjoint. At a moment
//! when no element is certainly inside, the stack can be empty: every element that is inside at
//! this moment can be taken earlier or put in later, whichever its times allow. These moments cut
//! time into sections, and each is decided on its own.
//!
//! Within a section, the stack is never empty, so one element lies at the bottom all the time. It
//! can be put in when the section begins, and taken when it ends. If there is no such element, the
//! elements of the section contradict each other, and a subset that covers the section is enough
//! evidence. If there are several, any will do, because its operations fit around any order of the
//! others. After the element is removed, there are new moments when nothing is certainly inside.
//!
//! Removing elements that do not affect the rest is an idea of Lee and Mathur ("Efficient
//! Decrease-and-Conquer Linearizability Monitoring", 2025). Abdulla, Grahn, Jonsson, Krishna and
//! Mishra ("Efficient Linearizability Monitoring", 2025) cut time in the same way, in `n^2` time.
//! Here a section is a range of the elements, sorted by the return of their puts. Trees over this
//! range find the next bottom element, and a tree over time finds the next moment to cut at. Each
//! element and each moment is found once, which takes `n log n` time in total.

use alloc::vec::Vec;
use core::hash::Hash;

use super::super::steps::step;
use super::super::{Quick, Timed};
use super::inside::{begins, count_inside, count_until, cover};
use super::spare::Discipline;
use super::trees::{Counts, GONE, Least};
use super::{ContainerAction, Element, Elements, Found, NONE, decide};

/// Decides whether the operations on a last-in, first-out stack that starts empty are linearizable,
/// in `n log n` time.
///
/// Returns [`Quick::Unsuited`] if a value was put in twice and taken.
///
/// ```
/// use quorate_consistency::Quick;
/// use quorate_consistency::quick::{ContainerAction, Timed, stack};
///
/// let timed = |position, call, ret, action| Timed { position, call, ret, action };
/// let answer = stack([
///     timed(0, 10, Some(20), ContainerAction::Put("a")),
///     timed(1, 30, Some(40), ContainerAction::Put("b")),
///     timed(2, 50, Some(60), ContainerAction::Take(Some("a"))), // "b" is on top of it
/// ]);
/// assert_eq!(answer, Quick::Violated { kept: vec![0, 1, 2] });
/// ```
pub fn stack<V: Eq + Hash>(
    operations: impl IntoIterator<Item = Timed<ContainerAction<V>>>,
) -> Quick {
    decide(operations, |_| None, Some(Discipline::Newest), order)
}

fn order(all: &Elements<'_>) -> Found {
    let moments = match all.empty_moments() {
        Ok(moments) => moments,
        Err(found) => return found,
    };
    let points = Points::new(all);
    let mut tower = Tower::new(all, &points);
    let moments = moments.into_iter();
    tower.empties = moments
        .map(|(time, empty)| EmptyTake {
            time: points.at(time),
            operation: empty.operation,
        })
        .collect();
    match tower.build(points.end()) {
        Ok(order) => Found::Order(order),
        Err(elements) => all.broken(elements),
    }
}

/// Numbers the times that matter from 1: returns of puts, calls of takes, and calls of takes that
/// found nothing.
struct Points {
    /// For each time, how many times that matter are not later.
    numbers: Vec<u32>,
}

impl Points {
    fn new(all: &Elements<'_>) -> Self {
        let of_elements = all.elements.iter();
        let times = of_elements.flat_map(|element| [element.put_ret, element.take_call]);
        let times = times.chain(all.empties.iter().map(|empty| empty.call));
        let numbers = count_until(times, all.end);
        Self { numbers }
    }

    /// Returns the number of a time. A time that does not matter has the number of the previous
    /// one.
    fn at(&self, time: u32) -> u32 {
        self.numbers.get(time as usize).copied().unwrap_or(0)
    }

    /// Returns the number of a time, or of the next one that matters.
    fn after(&self, time: u32) -> u32 {
        time.checked_sub(1).map_or(1, |time| self.at(time) + 1)
    }

    fn end(&self) -> u32 {
        self.numbers.last().map_or(1, |last| last + 1)
    }

    fn element(&self, element: &Element) -> Element {
        Element {
            put_call: self.after(element.put_call),
            put_ret: self.at(element.put_ret),
            take_call: self.at(element.take_call),
            take_ret: self.at(element.take_ret),
            ..*element
        }
    }
}

/// A take that found nothing, and when it takes effect.
#[derive(Clone, Copy)]
struct EmptyTake {
    time: u32,
    operation: u32,
}

/// A remaining step. Steps are done in reverse order.
enum Task {
    /// Decide the section between two points, both excluded.
    Section(u32, u32),
    /// Add an operation to the order.
    Effect(u32),
}

/// The remaining elements, sorted by the return of their puts.
struct Tower {
    elements: Vec<Element>,
    /// The number of each element in the input.
    names: Vec<u32>,
    /// For each point, the first element whose put returns then or later.
    begins: Vec<u32>,
    counts: Counts,
    /// The call of each put, until a section begins after it.
    calls: Least,
    /// The return of each take, counted backwards, until its section ends before it.
    returns: Least,
    /// How many of the two each element waits for. At 0, it can be the bottom of its section.
    waits: Least,
    /// For elements that may be inside for a moment only, the start of this moment.
    moments: Least,
    /// The moments of takes that found nothing, with the takes.
    empties: Vec<EmptyTake>,
    tasks: Vec<Task>,
    order: Vec<u32>,
}

impl Tower {
    fn new(all: &Elements<'_>, points: &Points) -> Self {
        let end = points.end();
        let mut sorted: Vec<(u32, u32)> = (all.elements.iter().zip(0..))
            .map(|(element, at)| (points.at(element.put_ret), at))
            .collect();
        sorted.sort_unstable();
        let names: Vec<u32> = sorted.iter().map(|&(_, at)| at).collect();
        let elements: Vec<Element> = names
            .iter()
            .filter_map(|&at| Some(points.element(all.elements.get(at as usize)?)))
            .collect();
        let begins = begins(&elements, end, |element| element.put_ret);
        let inside = count_inside(&elements, end);
        let is_short = |element: &Element| element.take_call <= element.put_ret;
        let moment = |element: &Element| {
            if is_short(element) {
                element.take_call
            } else {
                GONE
            }
        };
        Self {
            counts: Counts::new(inside.into_iter().map(|count| count as i32)),
            calls: Least::new(elements.iter().map(|element| element.put_call)),
            returns: Least::new(elements.iter().map(|element| GONE - element.take_ret)),
            waits: Least::new(elements.iter().map(|_| 2)),
            moments: Least::new(elements.iter().map(moment)),
            elements,
            names,
            begins,
            empties: Vec::new(),
            tasks: Vec::new(),
            order: Vec::new(),
        }
    }

    /// Returns a valid order, or elements that contradict each other.
    fn build(mut self, end: u32) -> Result<Vec<u32>, Vec<u32>> {
        self.tasks.push(Task::Section(0, end));
        while let Some(task) = self.tasks.pop() {
            step();
            match task {
                Task::Effect(operation) => self.order.push(operation),
                Task::Section(from, to) => self.section(from, to)?,
            }
        }
        Ok(self.order)
    }

    fn begin(&self, point: u32) -> usize {
        let begin = self.begins.get(point as usize);
        begin.map_or(self.elements.len(), |&begin| begin as usize)
    }

    fn section(&mut self, from: u32, to: u32) -> Result<(), Vec<u32>> {
        let range = (self.begin(from), self.begin(to));
        if range.0 == range.1 && self.empties.is_empty() {
            return Ok(());
        }
        let cut = self.counts.first_empty(from + 1).filter(|&cut| cut < to);
        if let Some(cut) = cut {
            self.cut(from, cut, to);
        } else if let Some(bottom) = self.bottom(range, from, to) {
            let Some(&element) = self.elements.get(bottom) else {
                return Ok(());
            };
            self.remove(bottom);
            self.order.push(element.put);
            if element.take != NONE {
                self.tasks.push(Task::Effect(element.take));
            }
            self.tasks.push(Task::Section(from, to));
        } else if from + 1 < to {
            let left = range.0..range.1;
            let left = left.filter(|&at| self.waits.get_at(at) != GONE);
            let named = left.filter_map(|at| {
                let name = self.names.get(at).copied()?;
                let element = self.elements.get(at)?;
                Some(Element {
                    value: name,
                    ..*element
                })
            });
            let chain = cover(named, from + 1, to - 1);
            return Err(chain.into_iter().map(|element| element.value).collect());
        }
        Ok(())
    }

    /// Cuts a section at a moment when nothing is certainly inside.
    fn cut(&mut self, from: u32, cut: u32, to: u32) {
        self.tasks.push(Task::Section(cut, to));
        let first = self.empties.partition_point(|empty| empty.time < cut);
        let empties = self.empties.iter().skip(first);
        for &EmptyTake { operation, .. } in empties.take_while(|empty| empty.time == cut) {
            self.tasks.push(Task::Effect(operation));
        }
        // Elements that may be inside for this moment only.
        let range = (self.begin(cut), self.begin(to));
        while let Some(at) = self.moments.first(range, cut) {
            if let Some(&element) = self.elements.get(at) {
                if element.take != NONE {
                    self.tasks.push(Task::Effect(element.take));
                }
                self.tasks.push(Task::Effect(element.put));
            }
            self.remove(at);
        }
        self.tasks.push(Task::Section(from, cut));
    }

    /// Returns an element that can be put in when the section begins, and taken when it ends.
    fn bottom(&mut self, range: (usize, usize), from: u32, to: u32) -> Option<usize> {
        while let Some(at) = self.calls.first(range, from) {
            self.calls.set(at, GONE);
            self.waits.set(at, self.waits.get_at(at).saturating_sub(1));
        }
        while let Some(at) = self.returns.first(range, GONE - to) {
            self.returns.set(at, GONE);
            self.waits.set(at, self.waits.get_at(at).saturating_sub(1));
        }
        self.waits.first(range, 0)
    }

    fn remove(&mut self, at: usize) {
        for tree in [
            &mut self.calls,
            &mut self.returns,
            &mut self.waits,
            &mut self.moments,
        ] {
            tree.set(at, GONE);
        }
        if let Some(element) = self.elements.get(at) {
            self.counts.remove(element.put_ret, element.take_call);
        }
    }
}
