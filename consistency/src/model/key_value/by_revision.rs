//! Orders the operations on a key whose writes returned their revisions.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{
    Content, Expected, KeyValue, KeyValueInput as In, KeyValueOutput as Out, KeyValueState,
};
use crate::model::deduce::{Plan, arrange};
use crate::model::{Asked, hash_of};
use crate::{Model, Quick};

/// Sorts the answers by their revisions, and fits the other operations in. An order is valid.
pub(super) fn by_revision(operations: &[Asked<'_, In, Out>]) -> Quick {
    let mut sequence = Vec::new();
    let mut floating = Vec::new();
    for (at, operation) in operations.iter().enumerate() {
        let (input, Some(output)) = operation.action else {
            continue;
        };
        let is_observation = KeyValue.is_observation(input, output);
        match output.revision() {
            None if !is_observation => return Quick::Unsuited,
            None | Some(0) => floating.push(at),
            Some(revision) => {
                let may_repeat = is_observation || may_be_idle(input);
                let call = operation.call;
                sequence.push(Place {
                    revision,
                    may_repeat,
                    call,
                    at,
                });
            }
        }
    }
    sequence.sort_unstable();
    for group in sequence.chunk_by_mut(|one, next| one.revision == next.revision) {
        // If no other answer has made this revision, its first delete may have.
        let first_return = group.iter().filter_map(|it| operations[it.at].ret).min();
        let is_delete = |at: usize| matches!(operations[at].action.0, In::Delete { .. });
        let delete =
            (group.iter()).position(|it| is_delete(it.at) && Some(it.call) <= first_return);
        if let Some(delete) = delete.filter(|_| group[0].may_repeat) {
            group[..=delete].rotate_right(1);
        }
    }
    let sequence = Vec::from_iter(sequence.into_iter().map(|place| place.at));
    let plan = Revisions::of(operations);
    match arrange(&plan, operations, KeyValue.initial(), &sequence, floating) {
        Some(order) => Quick::Holds(order.iter().map(|&at| operations[at].position).collect()),
        None => Quick::Unsuited,
    }
}

/// An answer in the sequence, which is sorted by these fields.
#[derive(Eq, Ord, PartialEq, PartialOrd)]
struct Place {
    revision: u64,
    /// Whether another operation may have made the revision.
    may_repeat: bool,
    call: u64,
    at: usize,
}

/// A delete that finds no value can return the revision of the one before it.
pub(super) const fn may_be_idle(input: &In) -> bool {
    matches!(
        input,
        In::Delete { .. }
            | In::CompareAndSet {
                expected: Expected::Absent,
                value: None,
                ..
            }
    )
}

#[derive(Hash)]
enum Pool<'a> {
    Writing(&'a Bytes),
    Expecting(&'a Expected),
    /// The puts whose values nobody needs.
    Unseen,
    Deletes,
    Any,
}

struct Revisions<'a> {
    operations: &'a [Asked<'a, In, Out>],
    /// The value that was read with each revision.
    values: BTreeMap<u64, &'a Bytes>,
    /// The values that some answer needs.
    seen: BTreeSet<&'a Bytes>,
}

impl<'a> Revisions<'a> {
    fn of(operations: &'a [Asked<'a, In, Out>]) -> Self {
        let mut plan = Self {
            operations,
            values: BTreeMap::new(),
            seen: BTreeSet::new(),
        };
        // Without a helper, nothing asks for them.
        if operations.iter().all(|operation| operation.ret.is_some()) {
            return plan;
        }
        for operation in operations {
            if let (input, Some(output)) = operation.action
                && let Some(value) = needed(input, Some(output))
            {
                plan.seen.insert(value);
                if let (In::Get { .. }, Some(revision)) = (input, output.revision()) {
                    plan.values.insert(revision, value);
                }
            }
        }
        plan
    }
}

/// The value that an operation has found, or must find to take effect.
fn needed<'a>(input: &'a In, output: Option<&'a Out>) -> Option<&'a Bytes> {
    match (input, output) {
        (_, Some(Out::Got { value, .. })) => value.as_ref(),
        (
            In::CompareAndSet {
                expected: Expected::Value(value),
                ..
            },
            None | Some(Out::Swapped { swapped: true, .. }),
        ) => Some(value),
        _ => None,
    }
}

impl Plan for Revisions<'_> {
    type State = KeyValueState;

    fn step(&self, state: &KeyValueState, at: usize) -> Option<KeyValueState> {
        let (input, output) = self.operations[at].action;
        KeyValue.step(state, input, output)
    }

    fn pools_of(&self, at: usize) -> Vec<u64> {
        let is_seen = |value| self.seen.contains(value);
        let pools = match self.operations[at].action.0 {
            In::Get { .. } | In::Count { .. } => vec![],
            In::Put { value, .. } if is_seen(value) => vec![Pool::Writing(value), Pool::Any],
            In::Put { value, .. } => vec![Pool::Writing(value), Pool::Unseen],
            In::Delete { .. } => vec![Pool::Deletes],
            In::Increment { .. } => vec![Pool::Any],
            In::CompareAndSet {
                expected, value, ..
            } => match value {
                Some(value) if is_seen(value) => vec![Pool::Writing(value), Pool::Any],
                Some(value) => vec![Pool::Writing(value), Pool::Expecting(expected)],
                None => vec![Pool::Expecting(expected)],
            },
        };
        pools.iter().map(hash_of).collect()
    }

    fn pools_for(&self, state: &KeyValueState, at: usize) -> Vec<u64> {
        let (input, output) = self.operations[at].action;
        let observed = output.filter(|output| KeyValue.is_observation(input, output));
        let read_by_others = || self.values.get(&observed?.revision()?).copied();
        if let Some(value) = needed(input, output).or_else(read_by_others) {
            return vec![hash_of(&Pool::Writing(value))];
        }
        let mut holding = vec![Expected::Revision(state.revision.least())];
        match &state.content {
            Content::Absent => holding.push(Expected::Absent),
            Content::Value(value) => {
                holding.extend([Expected::Value(value.clone()), Expected::Present]);
            }
            Content::Counter(_) => holding.push(Expected::Present),
        }
        let conditional = holding.iter().map(Pool::Expecting);
        let pools = conditional.chain([Pool::Unseen, Pool::Deletes, Pool::Any]);
        pools.map(|pool| hash_of(&pool)).collect()
    }
}
