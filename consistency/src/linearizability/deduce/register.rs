//! A register whose values repeat.
//!
//! The rule looks at each value alone. A write lasts until an operation with another value has
//! certainly run. So each write is placed as late as possible: when it returns, or when a read
//! returns that no earlier write can serve. A read that then finds no write refutes the history.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;
use core::hash::Hash;

use super::{Event, Quick, Timed, events, violated};
use crate::linearizability::interner::Interner;
use crate::quick::RegisterAction;

/// The numbers of the value that an operation has found, and of the one that it writes.
#[derive(Clone, Copy)]
struct Effect {
    found: Option<u32>,
    written: Option<u32>,
}

type Access = Timed<Effect>;

#[derive(Clone, Default)]
struct Value {
    /// The writes that are called but not placed, by their deadline.
    open: BTreeSet<(u64, usize)>,
    /// The number of answered operations that were called until its last write.
    written: Option<usize>,
    /// The positions of the operations that decide about this value.
    involved: Vec<usize>,
}

/// Never finds an order. Values with an equal `content` count as one.
pub(crate) fn register<V, C: Eq + Hash>(
    operations: Vec<Timed<RegisterAction<V>>>,
    initial: C,
    content: impl Fn(Option<V>) -> C,
) -> Quick {
    let mut values = Interner::new();
    values.number(initial);
    let mut number = |value| Some(values.number(content(value)));
    let accesses = operations.into_iter().filter_map(|operation| {
        let span = operation.with(());
        Some(span.with(match operation.action {
            RegisterAction::Write(value) => Effect {
                found: None,
                written: number(Some(value)),
            },
            RegisterAction::Read(found) => Effect {
                found: number(found),
                written: None,
            },
            RegisterAction::CompareAndSet { swapped: false, .. } if span.ret.is_some() => None?,
            RegisterAction::CompareAndSet {
                expected, value, ..
            } => {
                let found = number(expected);
                let written = number(Some(value));
                Effect {
                    found,
                    written: written.filter(|_| written != found),
                }
            }
        }))
    });
    let accesses: Vec<_> = accesses.collect();
    sweep(&accesses, values.len())
}

fn sweep(accesses: &[Access], values: usize) -> Quick {
    let first_returns = first_returns(accesses);
    let mut values = vec![Value::default(); values];
    values[0].written = Some(0);
    let mut called = 0;
    for Event { is_return, at, .. } in events(accesses) {
        let access = &accesses[at];
        let Effect { found, written } = access.action;
        called += usize::from(!is_return && access.ret.is_some());
        if is_return && let Some(found) = found {
            let value = &mut values[found as usize];
            let later = value.written.iter().flat_map(|&since| first_returns[since]);
            let end = later.flatten().find(|it| sole_value(it) != Some(found));
            if value.written.is_none() || end.is_some_and(|end| end.ret < Some(access.call)) {
                value.involved.push(access.position);
                value.involved.extend(end.map(|end| end.position));
                if value.open.pop_first().is_none() {
                    return violated(value.involved.drain(..));
                }
                value.written = Some(called);
            }
        }
        if let Some(written) = written {
            let value = &mut values[written as usize];
            let due = (access.ret.unwrap_or(u64::MAX), at);
            if !is_return {
                value.open.insert(due);
                value.involved.push(access.position);
            } else if value.open.remove(&due) {
                value.written = Some(called);
            }
        }
    }
    Quick::Unsuited
}

fn sole_value(access: &Access) -> Option<u32> {
    access.action.found.xor(access.action.written)
}

/// For each number of answered calls, two of the later operations: the one that returns first, and
/// the first one with another value than that.
fn first_returns(accesses: &[Access]) -> Vec<[Option<&Access>; 2]> {
    let mut answered: Vec<_> = accesses.iter().filter(|it| it.ret.is_some()).collect();
    answered.sort_by_key(|access| access.call);
    let mut firsts = vec![[None::<&Access>; 2]; answered.len() + 1];
    for (at, access) in answered.into_iter().enumerate().rev() {
        let all = firsts[at + 1].into_iter().flatten().chain([access]);
        let first = all.clone().min_by_key(|it| it.ret);
        let others = all.filter(|it| Some(sole_value(it)) != first.map(sole_value));
        firsts[at] = [first, others.min_by_key(|it| it.ret)];
    }
    firsts
}
