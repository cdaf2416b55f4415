//! The operations of one object as a list of calls and returns, for the search.

use alloc::vec::Vec;

use super::part::Judge;
use crate::{Model, Outcome};

/// The operations of one object, prepared for the search. Answered operations and those of unknown
/// outcome are numbered separately, in the order of their calls.
pub(super) struct Partition {
    /// The answered operations, as positions in the history.
    pub(super) answered: Vec<usize>,
    /// A bit for each answered operation that did not change the state.
    pub(super) observations: Vec<u64>,
    /// The operations of unknown outcome, as positions in the history.
    pub(super) unknown: Vec<usize>,
    /// The call time of each of `unknown`.
    pub(super) unknown_calls: Vec<u64>,
    /// For each answered operation and then each unknown one, the number of the answered operation
    /// that a [tie](super::ties) orders directly before it. Empty if the history has no ties.
    pub(super) previous: Vec<Option<u32>>,
    /// Calls and returns of the answered operations, by time. At equal times, calls come first, so
    /// that operations that touch are concurrent.
    events: Vec<Event>,
    /// The positions of the call and the return of each answered operation in `events`.
    ends: Vec<Ends>,
}

/// The numbers of the two events of an answered operation.
#[derive(Clone, Copy, Default)]
pub(super) struct Ends {
    pub(super) call: u32,
    pub(super) ret: u32,
}

#[derive(Clone, Copy)]
struct Event {
    time: u64,
    /// The number of the answered operation.
    operation: u32,
    is_return: bool,
}

/// Sorts events by time, and returns the positions of each operation's call and return.
fn sort_and_find_ends(events: &mut [Event]) -> Vec<Ends> {
    events.sort_unstable_by_key(|event| (event.time, event.is_return, event.operation));
    let mut ends = alloc::vec![Ends::default(); events.len() / 2];
    for (number, event) in (0..).zip(events) {
        if let Some(ends) = ends.get_mut(event.operation as usize) {
            if event.is_return {
                ends.ret = number;
            } else {
                ends.call = number;
            }
        }
    }
    ends
}

impl Partition {
    /// `unknown` may include operations that were answered, but whose answers are ignored.
    pub(super) fn new<M: Model>(
        judge: &Judge<'_, M>,
        answered: &[usize],
        unknown: &[usize],
    ) -> Self {
        let Judge { model, history, .. } = *judge;
        let answered = judge.by_call(answered);
        let mut unknown = judge.by_call(unknown);
        // A read of unknown outcome has no effect.
        unknown.retain(|&at| {
            let operation = history.operations.get(at);
            operation.is_some_and(|operation| !model.is_read(&operation.input))
        });
        let mut observations = alloc::vec![0; answered.len().div_ceil(64)];
        let mut events = Vec::with_capacity(answered.len() * 2);
        for (number, &at) in (0..).zip(&answered) {
            let operation = &history.operations[at];
            for (time, is_return) in [(judge.call(at), false), (judge.ret(at), true)] {
                events.push(Event {
                    time,
                    operation: number,
                    is_return,
                });
            }
            if let Outcome::Ok(output) = &operation.output
                && model.is_observation(&operation.input, output)
            {
                set_bit(&mut observations, number, true);
            }
        }
        let ends = sort_and_find_ends(&mut events);
        Self {
            observations,
            unknown_calls: unknown.iter().map(|&at| judge.call(at)).collect(),
            previous: (judge.ties.as_ref())
                .map_or_default(|ties| ties.previous_among(&answered, &unknown)),
            answered,
            unknown,
            events,
            ends,
        }
    }

    /// Returns the operation that this event calls; `None` for a return, and after the last event.
    pub(super) fn call_at(&self, event: u32) -> Option<u32> {
        let event = self.events.get(event as usize)?;
        (!event.is_return).then_some(event.operation)
    }

    /// Returns the time of an event; `u64::MAX` after the last one.
    pub(super) fn time_of(&self, event: u32) -> u64 {
        self.events
            .get(event as usize)
            .map_or(u64::MAX, |event| event.time)
    }

    /// Returns the number of events.
    pub(super) const fn events(&self) -> usize {
        self.events.len()
    }

    /// Returns the events of the call and the return of an answered operation.
    pub(super) fn ends_of(&self, operation: u32) -> Ends {
        self.ends
            .get(operation as usize)
            .copied()
            .unwrap_or_default()
    }
}

/// The events of operations that are not placed yet, by time: a doubly linked list over their
/// numbers (Lowe, 2017). The number after the last event is the head of the list.
pub(super) struct Remaining {
    next: Vec<u32>,
    previous: Vec<u32>,
}

impl Remaining {
    pub(super) fn new(partition: &Partition) -> Self {
        let len = partition.events() as u32;
        Self {
            next: (1..=len).chain([0]).collect(),
            previous: [len].into_iter().chain(0..len).collect(),
        }
    }

    pub(super) fn first(&self) -> u32 {
        self.next.last().copied().unwrap_or(0)
    }

    pub(super) fn next_of(&self, event: u32) -> u32 {
        self.next.get(event as usize).copied().unwrap_or(0)
    }

    pub(super) fn previous_of(&self, event: u32) -> u32 {
        self.previous.get(event as usize).copied().unwrap_or(0)
    }

    /// Removes the call and the return of an operation.
    pub(super) fn lift(&mut self, Ends { call, ret }: Ends) {
        for event in [call, ret] {
            let previous = self.previous_of(event);
            let next = self.next_of(event);
            self.link(previous, next);
        }
    }

    /// Undoes the last [`lift`](Self::lift) that is not undone yet. A removed event still knows the
    /// neighbours that it had.
    pub(super) fn unlift(&mut self, Ends { call, ret }: Ends) {
        for event in [ret, call] {
            let previous = self.previous_of(event);
            let next = self.next_of(event);
            self.link(previous, event);
            self.link(event, next);
        }
    }

    fn link(&mut self, before: u32, after: u32) {
        if let Some(next) = self.next.get_mut(before as usize) {
            *next = after;
        }
        if let Some(previous) = self.previous.get_mut(after as usize) {
            *previous = before;
        }
    }
}

/// Sets of small numbers have one bit for each.
pub(super) fn has_bit(words: &[u64], bit: u32) -> bool {
    words
        .get(bit as usize / 64)
        .is_some_and(|word| word >> (bit % 64) & 1 == 1)
}

pub(super) fn set_bit(words: &mut [u64], bit: u32, to: bool) {
    if let Some(word) = words.get_mut(bit as usize / 64) {
        if to {
            *word |= 1 << (bit % 64);
        } else {
            *word &= !(1 << (bit % 64));
        }
    }
}
