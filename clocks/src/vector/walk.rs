//! Compares the entries of two version vectors.

use core::cmp::Ordering;
use core::ops::ControlFlow;

use crate::Relation;

/// Node, incarnation and counter. The counter is at least one.
///
/// Plain numbers, so that whole vectors can be compared as memory.
pub(super) type Entry = [u64; 3];

/// Visits the actors of both sides in ascending order, with both counters. A missing counter is
/// zero.
#[inline]
pub(super) fn walk<B>(
    mut a: &[Entry],
    mut b: &[Entry],
    mut visit: impl FnMut([u64; 2], u64, u64) -> ControlFlow<B>,
) -> ControlFlow<B> {
    loop {
        let order = match (a.first(), b.first()) {
            (Some(x), Some(y)) => actor(x).cmp(&actor(y)),
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (None, None) => return ControlFlow::Continue(()),
        };
        let mut of = [0, 0];
        let mut mine = 0;
        let mut theirs = 0;
        if let (Some((x, rest)), true) = (a.split_first(), order.is_le()) {
            (of, mine, a) = (actor(x), x[2], rest);
        }
        if let (Some((y, rest)), true) = (b.split_first(), order.is_ge()) {
            (of, theirs, b) = (actor(y), y[2], rest);
        }
        visit(of, mine, theirs)?;
    }
}

/// The relation of `a` to `b`. Stops at the first proof of a conflict.
///
/// Vectors mostly have the same actors and mostly equal counters, so the loop is fastest for these.
#[inline]
pub(super) fn relation(a: &[Entry], b: &[Entry]) -> Relation {
    // For many entries, first check the most common answer with one comparison of memory. For few
    // entries, that call takes longer than the loop.
    if a.len() >= 8 && equal(a, b) {
        return Relation::Equal;
    }
    let mut known = Relation::Equal;
    let mut same = 0;
    // Copies of the entries compile to fewer instructions than references.
    for (&x, &y) in a.iter().zip(b) {
        if actor(&x) != actor(&y) {
            break;
        }
        same += 1;
        if x[2] != y[2] {
            known = match (known, x[2] > y[2]) {
                (Relation::Equal | Relation::After, true) => Relation::After,
                (Relation::Equal | Relation::Before, false) => Relation::Before,
                _ => return Relation::Concurrent,
            };
        }
    }
    if same == a.len() && same == b.len() {
        return known;
    }
    relation_of_rest(known, rest(a, same), rest(b, same))
}

/// Compares the entries from the first difference in actors on. `known` is the relation of all
/// entries before.
fn relation_of_rest(known: Relation, a: &[Entry], b: &[Entry]) -> Relation {
    let mut first = known == Relation::After;
    let mut second = known == Relation::Before;
    let conflict = walk(a, b, |_, x, y| {
        first |= x > y;
        second |= x < y;
        if first && second {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    });
    match conflict {
        ControlFlow::Break(()) => Relation::Concurrent,
        ControlFlow::Continue(()) => Relation::from_surplus(first, second),
    }
}

/// Whether both are equal. Compiles to a comparison of memory.
#[inline]
pub(super) fn equal(a: &[Entry], b: &[Entry]) -> bool {
    a.as_flattened() == b.as_flattened()
}

/// Whether `a` includes everything in `b`.
#[inline]
pub(super) fn includes(a: &[Entry], b: &[Entry]) -> bool {
    let mut same = 0;
    for (x, y) in a.iter().zip(b) {
        if actor(x) != actor(y) {
            break;
        }
        if x[2] < y[2] {
            return false;
        }
        same += 1;
    }
    let lacks = |_, x, y| {
        if x < y {
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    };
    walk(rest(a, same), rest(b, same), lacks).is_continue()
}

#[inline]
fn rest(entries: &[Entry], from: usize) -> &[Entry] {
    entries.get(from..).unwrap_or_default()
}

/// Node and incarnation of an entry, which sort like actors.
#[inline]
pub(super) const fn actor(entry: &Entry) -> [u64; 2] {
    [entry[0], entry[1]]
}
