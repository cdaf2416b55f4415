//! Matches puts with takes.

use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;

use super::super::{MAX_OPERATIONS, Quick, Timed};
use super::{ContainerAction, Element, Elements, Empty, NONE};
use crate::linearizability::interner::Interner;

pub(super) struct Gathered {
    positions: Vec<usize>,
    /// The call and the return of each operation, as numbers.
    times: Vec<Times>,
    end: u32,
    elements: Vec<Element>,
    empties: Vec<Empty>,
    /// Takes of unknown outcome, sorted by call.
    pub(super) unknown_takes: Vec<UnknownTake>,
    /// Operations that contradict each other by their number or order.
    impossible: Option<Vec<u32>>,
    /// A value was put in twice and taken. It was left out.
    pub(super) ambiguous: bool,
}

/// The numbered times of an operation.
#[derive(Clone, Copy)]
struct Times {
    call: u32,
    ret: u32,
}

/// A take of unknown outcome, with the time of its call.
#[derive(Clone, Copy, Eq, Ord, PartialEq, PartialOrd)]
pub(super) struct UnknownTake {
    pub(super) call: u32,
    pub(super) take: u32,
}

enum Kind {
    Put(u32),
    Take(u32),
    Empty,
    Unknown,
}

impl Gathered {
    /// Reads the operations. Returns `None` if there are too many, or if one returned before its
    /// call. `sort` gets the values and may return new numbers for them.
    pub(super) fn read<V: Eq + Hash>(
        operations: impl IntoIterator<Item = Timed<ContainerAction<V>>>,
        sort: impl FnOnce(&[V]) -> Option<Vec<u32>>,
    ) -> Option<Self> {
        let mut values = Interner::new();
        let mut positions = Vec::new();
        let mut kinds = Vec::new();
        let mut spans = Vec::new();
        for timed in operations {
            let Timed {
                position,
                call,
                ret,
                action,
            } = timed;
            if ret.is_some_and(|ret| ret < call) || spans.len() >= MAX_OPERATIONS {
                return None;
            }
            kinds.push(match action {
                ContainerAction::Put(value) => Kind::Put(values.number(value)),
                ContainerAction::Take(_) if ret.is_none() => Kind::Unknown,
                ContainerAction::Take(Some(value)) => Kind::Take(values.number(value)),
                ContainerAction::Take(None) => Kind::Empty,
            });
            positions.push(position);
            spans.push((call, ret));
        }
        let (times, end) = numbered(&spans);
        let mut gathered = Self {
            positions,
            times,
            end,
            elements: Vec::new(),
            empties: Vec::new(),
            unknown_takes: Vec::new(),
            impossible: None,
            ambiguous: false,
        };
        let numbers = sort(values.values());
        gathered.match_up(&kinds, &spans, values.len(), numbers.as_deref());
        Some(gathered)
    }

    fn time(&self, operation: u32) -> Times {
        let time = self.times.get(operation as usize);
        time.copied().unwrap_or(Times {
            call: self.end,
            ret: self.end,
        })
    }

    fn match_up(
        &mut self,
        kinds: &[Kind],
        spans: &[(u64, Option<u64>)],
        values: usize,
        numbers: Option<&[u32]>,
    ) {
        // For each value, the number of puts and of takes, and the last of them.
        let mut puts = vec![(0_u32, NONE); values];
        let mut takes = puts.clone();
        for (at, kind) in kinds.iter().enumerate() {
            let at = at as u32;
            let (list, &value) = match kind {
                Kind::Put(value) => (&mut puts, value),
                Kind::Take(value) => (&mut takes, value),
                Kind::Empty => {
                    let Times { call, ret } = self.time(at);
                    self.empties.push(Empty {
                        operation: at,
                        call,
                        ret,
                    });
                    continue;
                }
                Kind::Unknown => {
                    self.unknown_takes.push(UnknownTake {
                        call: self.time(at).call,
                        take: at,
                    });
                    continue;
                }
            };
            if let Some((count, last)) = list.get_mut(value as usize) {
                *count += 1;
                *last = at;
            }
        }
        self.unknown_takes.sort_unstable();
        for (at, kind) in kinds.iter().enumerate() {
            let Kind::Put(value) = kind else {
                continue;
            };
            let at_value = *value as usize;
            let taken = takes.get(at_value).copied().unwrap_or((0, NONE));
            let (count, _) = puts.get(at_value).copied().unwrap_or((0, NONE));
            let unknown = spans.get(at).is_some_and(|(_, ret)| ret.is_none());
            match taken {
                // The put may not have taken effect, and nobody saw its value.
                (0, _) if unknown => {}
                (0, _) => self.push(at as u32, NONE, *value, numbers),
                (1, take) if count == 1 => self.push(at as u32, take, *value, numbers),
                _ => self.ambiguous = true,
            }
        }
        // A value that was taken more often than it was put in.
        let number = puts.iter().zip(&takes);
        let too_many = number
            .into_iter()
            .position(|(puts, takes)| takes.0 > puts.0);
        if let Some(value) = too_many {
            let most = puts.get(value).map_or(0, |&(count, _)| count) as usize + 1;
            let of = |kind: &Kind, put: bool| match *kind {
                Kind::Put(of) => put && of as usize == value,
                Kind::Take(of) => !put && of as usize == value,
                Kind::Empty | Kind::Unknown => false,
            };
            let chosen = |put: bool| {
                let each = kinds.iter().enumerate();
                each.filter(move |(_, kind)| of(kind, put))
                    .map(|(at, _)| at as u32)
            };
            self.impossible = Some(chosen(true).chain(chosen(false).take(most)).collect());
        }
    }

    fn push(&mut self, put: u32, take: u32, value: u32, numbers: Option<&[u32]>) {
        let Times {
            call: put_call,
            ret: put_ret,
        } = self.time(put);
        let Times {
            call: take_call,
            ret: take_ret,
        } = self.time(take);
        if take_ret < put_call {
            self.impossible = Some(vec![put, take]);
        }
        let numbered = numbers.and_then(|numbers| numbers.get(value as usize));
        self.elements.push(Element {
            put,
            take,
            put_call,
            put_ret: put_ret.min(take_ret),
            take_call: take_call.max(put_call),
            take_ret,
            value: numbered.copied().unwrap_or(value),
        });
    }

    /// Takes the operations that contradict each other by their number or order.
    pub(super) fn impossible(&mut self) -> Option<Vec<u32>> {
        self.impossible.take()
    }

    pub(super) fn elements(&self) -> Elements<'_> {
        Elements {
            elements: &self.elements,
            empties: &self.empties,
            end: self.end,
        }
    }

    /// Returns whether no answered take has this element.
    pub(super) fn is_open(&self, element: &Element) -> bool {
        element.take == NONE || self.time(element.take).ret == self.end
    }

    /// Returns the time of the last return of its operations.
    pub(super) fn last_return(&self, element: &Element) -> u32 {
        let put = self.time(element.put).ret;
        let take = self.time(element.take).ret;
        let returned = [put, take].into_iter().filter(|&ret| ret < self.end);
        returned.max().unwrap_or(0)
    }

    /// Assigns a take to the element of `put`.
    pub(super) fn give(&mut self, put: u32, take: u32, call: u32) {
        // Elements are sorted by their puts.
        let found = self
            .elements
            .binary_search_by_key(&put, |element| element.put);
        if let Some(element) = found.ok().and_then(|at| self.elements.get_mut(at)) {
            element.take = take;
            element.take_call = call.max(element.put_call);
        }
    }

    /// Returns the operations of these elements.
    pub(super) fn evidence(&self, elements: &[Element], empty: Option<Empty>) -> Vec<u32> {
        let mut kept: Vec<u32> = empty.map(|empty| empty.operation).into_iter().collect();
        for element in elements {
            kept.push(element.put);
            if element.take != NONE {
                kept.push(element.take);
            }
        }
        kept
    }

    pub(super) fn positions(&self, operations: Vec<u32>) -> impl Iterator<Item = usize> {
        let positions = &self.positions;
        let position = |at: u32| positions.get(at as usize).copied();
        operations.into_iter().filter_map(position)
    }

    pub(super) fn violated_as_a_whole(&self) -> Quick {
        self.violated((0..self.positions.len() as u32).collect())
    }

    pub(super) fn violated(&self, kept: Vec<u32>) -> Quick {
        let mut kept: Vec<_> = self.positions(kept).collect();
        kept.sort_unstable();
        kept.dedup();
        Quick::Violated { kept }
    }
}

/// Numbers the times from 0. Equal times have equal numbers. Also returns the number of the end of
/// time.
fn numbered(spans: &[(u64, Option<u64>)]) -> (Vec<Times>, u32) {
    let mut events = Vec::with_capacity(2 * spans.len());
    for (at, &(call, ret)) in spans.iter().enumerate() {
        events.push((call, 2 * at as u32));
        events.extend(ret.map(|ret| (ret, 2 * at as u32 + 1)));
    }
    events.sort_unstable();
    let mut times = vec![
        Times {
            call: NONE,
            ret: NONE
        };
        spans.len()
    ];
    let mut number = 0;
    let mut last = None;
    for (time, event) in events {
        if last.is_some_and(|last| last != time) {
            number += 1;
        }
        last = Some(time);
        if let Some(Times { call, ret }) = times.get_mut(event as usize / 2) {
            *(if event % 2 == 0 { call } else { ret }) = number;
        }
    }
    let end = number + 1;
    for Times { ret, .. } in &mut times {
        if *ret == NONE {
            *ret = end;
        }
    }
    (times, end)
}
