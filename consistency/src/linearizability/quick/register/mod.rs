//! Decides a register with reads, writes and compare-and-set.
//!
//! Gibbons and Korach ("Testing Shared Memories", 1997, section 4.1) decide a register in `n log n`
//! time if it is known which write each read saw. In any order, a write and its reads stand
//! together as a **block**. Block `u` must stand before block `v` if an operation of `u` precedes
//! one of `v`, that is, if the first return in `u` is before the last call in `v`. There is a cycle
//! only if two blocks each must stand before the other, so two blocks are enough evidence.
//!
//! A successful compare-and-set reads one value and writes another, with nothing in between. It
//! joins two blocks into one with a fixed order. A failed one is placed at the end, at the first
//! place where the register has another value than expected. If the order that was found has no
//! such place, another order may have one, and the answer is `Unsuited`.

mod blocks;
mod misses;

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;
use core::ops::Range;

use super::steps::step;
use super::{MAX_OPERATIONS, Quick, Timed};
use crate::linearizability::interner::Interner;

/// An operation on a register and its answer, for [`register`].
#[derive(Clone, Copy, Debug, Eq, Hash, PartialEq)]
pub enum RegisterAction<V> {
    /// Writes a value.
    Write(V),
    /// Reads this value; `None` if nothing was written before.
    Read(Option<V>),
    /// Writes `value` if the register holds `expected`.
    CompareAndSet {
        /// The expected value; `None` for the initial state.
        expected: Option<V>,
        /// The new value.
        value: V,
        /// Whether the register held the expected value.
        swapped: bool,
    },
}

/// Decides whether the operations on a register that starts empty are linearizable, in `n log n`
/// time.
///
/// Returns [`Quick::Unsuited`] if a value was written twice and read.
pub fn register<V: Eq + Hash>(
    operations: impl IntoIterator<Item = Timed<RegisterAction<V>>>,
) -> Quick {
    match Analysis::read(operations) {
        Some(cell) => cell.decide().unwrap_or_else(|answer| answer),
        None => Quick::Unsuited,
    }
}

/// The number of the initial state. Values are numbered from 1.
const INITIAL: u32 = 0;
const NONE: u32 = u32::MAX;

#[derive(Clone, Copy, Eq, PartialEq)]
enum Kind {
    Write(u32),
    Read(u32),
    /// A successful compare-and-set: read the first value and wrote the second.
    Swap(u32, u32),
    /// A failed compare-and-set: read another value.
    Miss(u32),
}

#[derive(Clone, Copy)]
struct Step {
    position: usize,
    call: u64,
    /// `u64::MAX` if unknown.
    ret: u64,
    answered: bool,
    kind: Kind,
}

impl Step {
    const fn sees(&self) -> Option<u32> {
        match self.kind {
            Kind::Read(value) | Kind::Swap(value, _) => Some(value),
            Kind::Write(_) | Kind::Miss(_) => None,
        }
    }

    const fn writes(&self) -> Option<u32> {
        match self.kind {
            Kind::Write(value) | Kind::Swap(_, value) => Some(value),
            Kind::Read(_) | Kind::Miss(_) => None,
        }
    }
}

#[derive(Clone)]
struct Value {
    writers: u32,
    writer: u32,
    seen: bool,
    /// The compare-and-set that replaced the value.
    swap: u32,
    /// The reads of this value, as a range of `Analysis::reads`.
    reads: Range<u32>,
}

struct Analysis {
    steps: Vec<Step>,
    values: Vec<Value>,
    /// The plain reads, by value and by call.
    reads: Vec<u32>,
    /// For an operation of unknown outcome whose value was seen: an operation that saw it.
    causes: Vec<u32>,
    /// The placed operations, block by block.
    placed: Vec<u32>,
    /// A value was written twice and seen. All operations on it were left out.
    incomplete: bool,
}

impl Analysis {
    fn read<V: Eq + Hash>(
        operations: impl IntoIterator<Item = Timed<RegisterAction<V>>>,
    ) -> Option<Self> {
        let mut values = Interner::new();
        let mut steps = Vec::new();
        for Timed {
            position,
            call,
            ret,
            action,
        } in operations
        {
            let mut number = |value: Option<V>| match value {
                Some(value) => values.number(value).wrapping_add(1),
                None => INITIAL,
            };
            if ret.is_some_and(|ret| ret < call) || steps.len() >= MAX_OPERATIONS {
                return None;
            }
            let kind = match action {
                RegisterAction::Write(value) => Kind::Write(number(Some(value))),
                RegisterAction::Read(value) => Kind::Read(number(value)),
                RegisterAction::CompareAndSet {
                    expected,
                    value,
                    swapped,
                } => match (number(expected), number(Some(value))) {
                    (expected, _) if !swapped && ret.is_some() => Kind::Miss(expected),
                    (expected, value) if expected == value => Kind::Read(value),
                    (expected, value) => Kind::Swap(expected, value),
                },
            };
            if ret.is_none() && matches!(kind, Kind::Read(_)) {
                continue;
            }
            steps.push(Step {
                position,
                call,
                ret: ret.unwrap_or(u64::MAX),
                answered: ret.is_some(),
                kind,
            });
        }
        let value = Value {
            writers: 0,
            writer: NONE,
            seen: false,
            swap: NONE,
            reads: 0..0,
        };
        let values = vec![value; values.len() + 1];
        Some(Self {
            steps,
            values,
            reads: Vec::new(),
            placed: Vec::new(),
            causes: Vec::new(),
            incomplete: false,
        })
    }

    fn step(&self, at: u32) -> Option<&Step> {
        self.steps.get(at as usize)
    }

    fn value(&self, number: u32) -> Option<&Value> {
        self.values.get(number as usize)
    }

    /// Reports operations that contradict each other. Adds the operations that prove that those of
    /// unknown outcome took effect.
    fn violated(&self, kept: impl IntoIterator<Item = u32>) -> Quick {
        let mut all = BTreeSet::new();
        for mut at in kept {
            // An operation that saw its value, and so on, up to an answered one.
            while all.insert(at) {
                at = self.causes.get(at as usize).copied().unwrap_or(NONE);
            }
        }
        let mut kept = Vec::from_iter(
            all.into_iter()
                .filter_map(|at| Some(self.step(at)?.position)),
        );
        kept.sort_unstable();
        kept.dedup();
        Quick::Violated { kept }
    }

    fn decide(mut self) -> Result<Quick, Quick> {
        // Each step returns early with `Err` if it has the answer. The steps check, in this order,
        // that each read has one writer, that each block respects real time, and that no two blocks
        // conflict. Then the sorted blocks are a valid order, except for the failed
        // compare-and-sets.
        self.match_reads()?;
        let blocks = self.blocks()?;
        self.conflicts(&blocks)?;
        let order = self.place_misses(self.in_order(blocks));
        Ok(match order {
            Some(order) if !self.incomplete => Quick::Holds(
                order
                    .into_iter()
                    .filter_map(|at| Some(self.step(at)?.position))
                    .collect(),
            ),
            _ => Quick::Unsuited,
        })
    }

    /// Finds the write that each read saw, and drops writes of unknown outcome that were not seen.
    fn match_reads(&mut self) -> Result<(), Quick> {
        for (at, step) in self.steps.iter().enumerate() {
            if let Some(value) = step.writes()
                && let Some(value) = self.values.get_mut(value as usize)
            {
                value.writers += 1;
                value.writer = at as u32;
            }
        }
        self.causes = vec![NONE; self.steps.len()];
        // The operations that certainly took effect: the answered ones, and the writes that they
        // saw.
        let mut sure: Vec<_> = (0..self.steps.len() as u32)
            .filter(|&at| self.step(at).is_some_and(|step| step.answered))
            .collect();
        let mut looked = 0;
        while let Some(&at) = sure.get(looked) {
            looked += 1;
            step();
            let Some(number) = self.step(at).and_then(Step::sees) else {
                continue;
            };
            let Some(value) = self.values.get_mut(number as usize) else {
                continue;
            };
            let first = !value.seen;
            value.seen = true;
            let writer = value.writer;
            if number == INITIAL {
                continue;
            }
            if value.writers == 0 {
                return Err(self.violated([at]));
            }
            if value.writers == 1 && first && self.step(writer).is_some_and(|step| !step.answered) {
                sure.push(writer);
                if let Some(cause) = self.causes.get_mut(writer as usize) {
                    *cause = at;
                }
            }
        }
        self.set_aside(&mut sure)?;
        sure.sort_unstable_by_key(|&at| {
            let step = self.step(at);
            (
                step.and_then(Step::sees),
                step.map_or(0, |step| step.call),
                at,
            )
        });
        for at in sure {
            let Some(found) = self.step(at).copied() else {
                continue;
            };
            match found.kind {
                Kind::Swap(from, _) => {
                    // A value is written once, so only one compare-and-set can replace it.
                    let other = self.value(from).map_or(NONE, |value| value.swap);
                    if other != NONE {
                        let both = [at, other].into_iter();
                        let kept: Vec<_> = both.flat_map(|at| self.with_cause(at)).collect();
                        return Err(self.violated(kept));
                    }
                    if let Some(value) = self.values.get_mut(from as usize) {
                        value.swap = at;
                    }
                }
                Kind::Read(number) => {
                    let end = self.reads.len() as u32;
                    if let Some(value) = self.values.get_mut(number as usize) {
                        if value.reads.start == value.reads.end {
                            value.reads = end..end;
                        }
                        value.reads.end = end + 1;
                    }
                    self.reads.push(at);
                }
                Kind::Write(_) | Kind::Miss(_) => {}
            }
        }
        Ok(())
    }

    /// Leaves out the values that were written twice and seen. The rest may still contradict
    /// itself.
    fn set_aside(&mut self, sure: &mut Vec<u32>) -> Result<(), Quick> {
        let values = &self.values;
        let twice = |number: u32| {
            let value = values.get(number as usize);
            value.is_some_and(|value| value.seen && value.writers > 1)
        };
        for step in &self.steps {
            match step.kind {
                Kind::Swap(from, to) if twice(from) || twice(to) => return Err(Quick::Unsuited),
                Kind::Read(number) | Kind::Write(number) => self.incomplete |= twice(number),
                Kind::Swap(..) | Kind::Miss(_) => {}
            }
        }
        if self.incomplete {
            sure.retain(
                |&at| match self.steps.get(at as usize).map(|step| step.kind) {
                    Some(Kind::Read(number) | Kind::Write(number)) => !twice(number),
                    _ => true,
                },
            );
        }
        Ok(())
    }

    /// Returns an operation with the writes that led to the value that it saw.
    fn with_cause(&self, at: u32) -> Vec<u32> {
        let mut kept = vec![at];
        let mut last = at;
        while let Some(value) = self.step(last).and_then(Step::sees)
            && value != INITIAL
            && let Some(writer) = self.value(value).map(|value| value.writer)
            && writer != NONE
            && kept.len() <= 2 * self.steps.len()
        {
            kept.push(writer);
            last = writer;
        }
        kept
    }
}
