//! The order of a client's operations where their times are equal.
//!
//! With a coarse or simulated clock, a client calls its next operation at the time of its last
//! return. Such a pair is a *tie*. The first operation precedes the second, but both are concurrent
//! with those of other clients that touch this instant. No times can express that for two clients
//! at once, so the order is kept beside the times.
//!
//! An algorithm that knows only times demands too little. Its violations are final, and its orders
//! must be verified. A [`Clock`] gives it finer times.

use alloc::collections::BTreeMap;
use alloc::vec;
use alloc::vec::Vec;

use crate::{History, Operation, Outcome};

/// The order of each client's operations, in a history that has ties.
pub(crate) struct Ties {
    /// By position in the history.
    turns: Vec<Turn>,
}

#[derive(Clone, Copy, Default)]
struct Turn {
    /// Names a run of a process's operations that have a known order. An overlap ends a run. `None`
    /// if the operation failed.
    client: Option<u64>,
    /// Rises with each operation of a client.
    number: usize,
    /// The last answered operation of the client, if it returned at the time of this call.
    previous: Option<usize>,
    /// The position in the history, or else the least number above the rank of `previous`.
    rank: usize,
    /// The rank of the first operation whose `previous` is this one.
    next_rank: Option<usize>,
    /// The numbers of the times among all distinct times of the history.
    call: u64,
    ret: u64,
}

/// Finer times, which separate ties. Other calls come first in their instant, and other returns
/// last.
#[derive(Clone, Copy)]
pub(super) enum Clock {
    /// A guess that is true if the history lists the operations in the order of their returns.
    ByReturn,
    /// A guess that is true if the history lists the operations in the order of their calls.
    ByCall,
    /// Separates only the ties of this client. That orders no operations of different clients, so
    /// it is no guess.
    OfClient(u64),
}

impl Clock {
    /// An order that is valid by such a clock is valid. A violation proves nothing.
    pub(super) const GUESSES: [Self; 2] = [Self::ByReturn, Self::ByCall];
}

/// An operation that did not fail. The fields sort the operations of each client in their order.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
struct Span {
    process: u64,
    call: u64,
    /// The return, or the call if there is no answer.
    end: u64,
    position: usize,
    is_answered: bool,
}

impl Span {
    const fn of<I, O>(position: usize, operation: &Operation<I, O>) -> Option<Self> {
        let (end, is_answered) = match operation.output {
            Outcome::Ok(_) => (operation.ret, true),
            Outcome::Unknown => (operation.call, false),
            Outcome::Failed => return None,
        };
        Some(Self {
            process: operation.process,
            call: operation.call,
            end,
            position,
            is_answered,
        })
    }
}

/// For each of the sorted spans of one process, whether its call touches a span that overlaps
/// another. At such a time the process is several clients, and a return may be that of any of them.
fn crowded_calls(own: &[Span]) -> Vec<bool> {
    let mut crowded = Vec::with_capacity(own.len());
    // The latest end of all spans so far, and of those that overlap another.
    let mut latest = 0;
    let mut crowded_until = None;
    for equal in own.chunk_by(|a, b| a.call == b.call) {
        for (next, span) in (crowded.len() + 1..).zip(equal) {
            if span.call < latest || own.get(next).is_some_and(|next| next.call < span.end) {
                crowded_until = crowded_until.max(Some(span.end));
            }
            latest = latest.max(span.end);
        }
        crowded.extend(equal.iter().map(|span| Some(span.call) <= crowded_until));
    }
    crowded
}

/// The number of processes that the quick test for ties tells apart.
const BUCKETS: usize = 256;

impl Ties {
    /// Returns `None` if the times alone give the order.
    pub(crate) fn of<I, O>(history: &History<I, O>) -> Option<Self> {
        // Usually each call is later than all that the history has listed of its process.
        let mut free_from = [0; BUCKETS];
        let mut answered_or_open = (history.operations.iter().enumerate())
            .filter_map(|(position, operation)| Span::of(position, operation));
        let all = answered_or_open.clone();
        let may_tie = answered_or_open.any(|span| {
            let free_from = &mut free_from[span.process as usize % BUCKETS];
            let free_from = core::mem::replace(free_from, span.end.saturating_add(1));
            span.call < free_from || free_from == u64::MAX
        });
        may_tie.then(|| Self::among(all.collect(), history.len()))?
    }

    fn among(mut spans: Vec<Span>, operations: usize) -> Option<Self> {
        spans.sort();
        let mut turns = vec![Turn::default(); operations];
        for own in spans.chunk_by(|a, b| a.process == b.process) {
            let mut client = None;
            let mut last: Option<&Span> = None;
            for (number, (span, is_crowded)) in own.iter().zip(crowded_calls(own)).enumerate() {
                if is_crowded || number == 0 {
                    client = Some(span.position as u64);
                }
                let tied = last.filter(|last| !is_crowded && last.end == span.call);
                let previous = tied.map(|last| last.position);
                let mut rank = span.position;
                if let Some(previous) = previous {
                    rank = rank.max(turns[previous].rank + 1);
                    turns[previous].next_rank.get_or_insert(rank);
                }
                turns[span.position] = Turn {
                    client,
                    number,
                    previous,
                    rank,
                    ..Turn::default()
                };
                if span.is_answered {
                    last = Some(span);
                }
            }
        }
        turns.iter().find_map(|turn| turn.previous)?;
        let mut times = Vec::from_iter(spans.iter().flat_map(|span| [span.call, span.end]));
        times.sort();
        times.dedup();
        let number = |time| times.partition_point(|other| *other < time) as u64;
        for span in spans {
            turns[span.position].call = number(span.call);
            turns[span.position].ret = number(span.end);
        }
        Some(Self { turns })
    }

    /// Operations with the same client have a known order. `None` if the operation failed.
    pub(super) fn client(&self, at: usize) -> Option<u64> {
        self.turns.get(at)?.client
    }

    /// Whether one client ran these operations in this order. Then `first` precedes `second` if its
    /// answer counts.
    pub(crate) fn is_before(&self, first: usize, second: usize) -> bool {
        let (Some(first), Some(second)) = (self.turns.get(first), self.turns.get(second)) else {
            return false;
        };
        first.client.is_some() && first.client == second.client && first.number < second.number
    }

    /// The operation of the same client that returned at the time of this call.
    pub(super) fn previous(&self, at: usize) -> Option<usize> {
        self.turns.get(at)?.previous
    }

    /// Sorts positions by a time of their operations, and keeps the order of each tie.
    pub(crate) fn sorted(&self, positions: &[usize], time: &dyn Fn(usize) -> u64) -> Vec<usize> {
        let rank = |at: usize| self.turns.get(at).map_or(at, |turn| turn.rank);
        let mut sorted = positions.to_vec();
        sorted.sort_by_cached_key(|&at| (time(at), rank(at), at));
        sorted
    }

    /// For each of `answered` and then each of `unknown`, the index of the last one of `answered`
    /// that only a tie orders before it.
    pub(super) fn previous_among(&self, answered: &[usize], unknown: &[usize]) -> Vec<Option<u32>> {
        let turns = answered.iter().chain(unknown).map(|&at| &self.turns[at]);
        let mut turns = Vec::from_iter(turns.enumerate());
        turns.sort_by_key(|(_, turn)| (turn.client, turn.number));
        let mut previous = vec![None; turns.len()];
        let mut last: Option<(usize, &Turn)> = None;
        for (index, turn) in turns.into_iter().filter(|(_, turn)| turn.client.is_some()) {
            let tied = last.filter(|(_, last)| last.client == turn.client && last.ret == turn.call);
            previous[index] = tied.map(|(index, _)| index as u32);
            if index < answered.len() {
                last = Some((index, turn));
            }
        }
        previous
    }

    /// The time of a call by a finer clock.
    pub(super) fn call(&self, at: usize, clock: Clock) -> u64 {
        let turn = &self.turns[at];
        let tie = turn.previous.and_then(|it| self.moment_of_tie(it, clock));
        self.time(turn.call, tie.map_or(0, |moment| moment + 1))
    }

    /// The time of a return by a finer clock.
    pub(super) fn ret(&self, at: usize, clock: Clock) -> u64 {
        let moment = self.moment_of_tie(at, clock);
        self.time(
            self.turns[at].ret,
            moment.unwrap_or_else(|| self.moments() - 1),
        )
    }

    /// When an operation returns within its instant, if this clock separates it from the next call.
    fn moment_of_tie(&self, at: usize, clock: Clock) -> Option<u64> {
        let turn = &self.turns[at];
        let next_rank = turn.next_rank?;
        let rank = match clock {
            Clock::ByReturn => turn.rank,
            Clock::ByCall => next_rank,
            Clock::OfClient(client) if turn.client == Some(client) => turn.rank,
            Clock::OfClient(_) => return None,
        };
        Some(2 * rank as u64)
    }

    /// The number of moments in an instant. A rank is below twice the number of operations.
    const fn moments(&self) -> u64 {
        4 * self.turns.len() as u64 + 1
    }

    const fn time(&self, instant: u64, moment: u64) -> u64 {
        // Times that saturate are equal, which demands less.
        instant
            .saturating_mul(self.moments())
            .saturating_add(moment)
    }

    /// Merges valid orders of different objects, which contain all answered operations. If no
    /// merged order keeps the ties, returns the indexes of orders that wait for each other.
    ///
    /// Real time adds no such cycle: give each operation the latest call up to it in its order as
    /// its time. That time never falls along an order or a tie, and rises along real time.
    pub(super) fn cycle(&self, orders: &[&[usize]]) -> Option<Vec<usize>> {
        // The order of each operation that is not merged yet.
        let mut order_of = vec![None; self.turns.len()];
        for (index, order) in orders.iter().enumerate() {
            for &at in *order {
                order_of[at] = Some(index);
            }
        }
        let mut rest = orders.to_vec();
        // For an operation, the orders that wait for it.
        let mut waiting = BTreeMap::<usize, Vec<usize>>::new();
        let mut ready = Vec::from_iter(0..orders.len());
        while let Some(index) = ready.pop() {
            while let [at, later @ ..] = rest[index] {
                if let Some(previous) = self.previous(*at).filter(|it| order_of[*it].is_some()) {
                    waiting.entry(previous).or_default().push(index);
                    break;
                }
                order_of[*at] = None;
                rest[index] = later;
                ready.extend(waiting.remove(at).unwrap_or_default());
            }
        }
        // Each order that is left waits for one other, so following them leads into a cycle.
        let awaited = |index: &usize| order_of[self.previous(*rest[*index].first()?)?];
        let stuck = rest.iter().position(|rest| !rest.is_empty());
        let first = core::iter::successors(stuck, awaited).nth(orders.len())?;
        let others = core::iter::successors(awaited(&first), awaited);
        Some(
            others
                .take_while(|it| *it != first)
                .chain([first])
                .collect(),
        )
    }
}
