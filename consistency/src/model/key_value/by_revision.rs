//! Orders the operations on a key whose writes returned their revisions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use super::{Expected, KeyValue, KeyValueInput as In, KeyValueOutput as Out};
use crate::linearizability::answer_of;
use crate::{Model, Numbered, Operation, Outcome};

/// The maximum number of reads that wait for their write. Each write tries them all, so more would
/// take quadratic time.
const MAX_WAITING: usize = 4_096;

/// Places the writes in the order of their revisions, and each read as early as possible. Returns
/// `None` if a write has no revision, or this order is invalid.
pub(super) fn by_revision(operations: &[Numbered<'_, In, Out>]) -> Option<Vec<usize>> {
    let writes = writes(operations)?;
    // For each write, the first return of it and the later ones.
    let mut returns = alloc::vec![u64::MAX; writes.len() + 1];
    for (at, (_, write)) in writes.iter().enumerate().rev() {
        returns[at] = returns[at + 1].min(answer_of(write).map_or(u64::MAX, |_| write.ret));
    }
    let mut reads: Vec<_> = operations.iter().filter(|(_, one)| is_read(one)).collect();
    reads.sort_by_key(|(_, read)| read.call);
    let mut reads = reads.into_iter().peekable();
    let mut writes = writes.into_iter();
    let mut waiting = Vec::new();
    let mut state = KeyValue.initial();
    let mut order = Vec::with_capacity(operations.len());
    let mut place = |&(position, operation): &Numbered<'_, In, Out>| {
        let Some(next) = KeyValue.step(&state, &operation.input, answer_of(operation)) else {
            return false;
        };
        state = next;
        order.push(position);
        true
    };
    for first_return in returns {
        waiting.retain(|read| !place(read));
        // An operation can come next if it was called before any unplaced one returned.
        let waiting_returns = waiting.iter().map(|(_, read)| read.ret);
        let mut latest_call = waiting_returns.fold(first_return, u64::min);
        while let Some(read) = reads.next_if(|(_, read)| read.call <= latest_call) {
            if !place(read) {
                latest_call = latest_call.min(read.1.ret);
                waiting.push(*read);
            }
        }
        if let Some(write) = writes.next()
            && (write.1.call > latest_call || waiting.len() > MAX_WAITING || !place(&write))
        {
            return None;
        }
    }
    waiting.is_empty().then_some(order)
}

/// Whether an operation was answered and changed nothing.
fn is_read(operation: &Operation<In, Out>) -> bool {
    answer_of(operation).is_some_and(|output| KeyValue.is_observation(&operation.input, output))
}

/// Returns the writes that took effect, sorted by revision. A write of unknown outcome took effect
/// if its value was read with a revision that no other write has, or if a compare-and-set replaced
/// its value.
fn writes<'a>(operations: &[Numbered<'a, In, Out>]) -> Option<Vec<Numbered<'a, In, Out>>> {
    let mut writes = Vec::new();
    let mut unknown = BTreeMap::new();
    for &(position, operation) in operations {
        match (&operation.input, &operation.output) {
            (_, Outcome::Ok(_)) if is_read(operation) => {}
            (_, Outcome::Ok(output)) => writes.push((output.revision()?, (position, operation))),
            (
                In::Put { value, .. }
                | In::CompareAndSet {
                    value: Some(value), ..
                },
                Outcome::Unknown,
            ) => {
                unknown.insert(value, (position, operation));
            }
            _ => {}
        }
    }
    let mut taken: BTreeSet<u64> = writes.iter().map(|(revision, _)| *revision).collect();
    for (_, operation) in operations {
        if let Some(Out::Got {
            value: Some(value),
            revision: Some(revision),
        }) = answer_of(operation)
            && taken.insert(*revision)
        {
            writes.push((*revision, unknown.remove(value)?));
        }
    }
    writes.sort_by_key(|(revision, (_, write))| (*revision, write.call));
    let mut all = Vec::with_capacity(writes.len());
    for (_, write) in writes.into_iter().rev() {
        all.push(write);
        while let Some((_, last)) = all.last()
            && let In::CompareAndSet {
                expected: Expected::Value(replaced),
                ..
            } = &last.input
            && let Some(earlier) = unknown.remove(replaced)
        {
            all.push(earlier);
        }
    }
    all.reverse();
    Some(all)
}
