//! A counter that only grows.
//!
//! The rule lets an addition take effect unit by unit, each as late as possible: when the addition
//! returns, or when a read returns that needs the unit. A read takes the units that are due first.
//! This is exact if all additions are equal and return no sum.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Event, Growth, Quick, Timed, events, violated};

pub(crate) fn counter(operations: Vec<Timed<Growth>>) -> Quick {
    let unit = operations.iter().map(|it| it.action.0).fold(0, divisor);
    // The units that have not taken effect yet, by their deadline.
    let mut open = BTreeMap::new();
    let mut sum = 0;
    let mut starts = BTreeSet::new();
    // Each operation after the sum that it finds. Reads come before the addition that ends it.
    let mut order = Vec::new();
    for Event { is_return, at, .. } in events(&operations) {
        let operation = &operations[at];
        let (adds, found) = operation.action;
        let adds = i128::from(adds);
        let due = (operation.ret.map_or(u128::MAX, u128::from), at);
        if !is_return {
            if let Some(found) = found
                && (found < sum
                    || found % i128::from(unit.max(1)) != 0
                    || adds > 0 && !starts.insert(found))
            {
                return violated([operation.position]);
            }
            if adds > 0 {
                open.insert(due, adds);
            } else {
                order.push((found.unwrap_or(sum), false, operation.call, at));
            }
            continue;
        }
        let least = found.map_or(0, |found| found + adds);
        while sum < least || open.contains_key(&due) {
            let Some((first, left)) = open.pop_first() else {
                return violated([operation.position]);
            };
            let taken = if first == due { left } else { least - sum };
            if taken < left {
                open.insert(first, left - taken);
            } else {
                let found = operations[first.1].action.1;
                order.push((found.unwrap_or(sum), true, 0, first.1));
            }
            sum += taken.min(left);
        }
    }
    order.sort_unstable();
    let positions = order.iter().map(|&(.., at)| operations[at].position);
    Quick::Holds(positions.collect())
}

/// For a counter that also shrinks: refutes a sum that the additions around it cannot reach. Each
/// operation has its addition, and the sum of all additions that it has returned.
pub(crate) fn bounds(operations: &[Timed<(i64, Option<i128>)>]) -> Quick {
    // The sums of the positive and of the negative additions.
    let mut called = [0; 2];
    let mut returned = [0; 2];
    let mut before = alloc::vec![returned; operations.len()];
    for Event { is_return, at, .. } in events(operations) {
        let (adds, sum) = operations[at].action;
        if !is_return {
            before[at] = returned;
            called[usize::from(adds < 0)] += i128::from(adds);
            continue;
        }
        returned[usize::from(adds < 0)] += i128::from(adds);
        let possible = before[at][0] + called[1]..=before[at][1] + called[0];
        if sum.is_some_and(|sum| !possible.contains(&sum)) {
            return violated([operations[at].position]);
        }
    }
    Quick::Unsuited
}

/// The greatest common divisor.
const fn divisor(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { divisor(b, a % b) }
}
