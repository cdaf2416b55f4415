//! The rules that refute a key by its revisions.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::by_revision::may_be_idle;
use super::{Content, Expected, KeyValue, KeyValueInput as In, KeyValueOutput as Out};
use super::{KeyValueState, Revision};
use crate::model::Asked;
use crate::model::deduce::{Rise, rising, violated};
use crate::quick::Timed;
use crate::{Model, Quick};

type Operation<'a> = Asked<'a, In, Out>;

/// Never finds an order.
pub(super) fn contradictions(operations: &[Operation<'_>]) -> Quick {
    let has_revision = |it: &Operation<'_>| rise(it.action).is_some();
    if !operations.iter().any(has_revision) {
        return Quick::Unsuited;
    }
    let values = values(operations).unwrap_or_default();
    let answered = operations
        .iter()
        .filter_map(|it| Some(it.with(rise(it.action)?)));
    let rises = Vec::from_iter(answered.chain(values.values().filter_map(Value::unanswered_rise)));
    rising(&rises, |rise, _| Some(*rise))
        .or_else(|| between_known_states(operations))
        .or_else(|| one_write_for_each_revision(values))
}

/// A revision of 0 may stand for any key without a value, and the model saturates at the largest.
fn telling(revision: Option<u64>) -> Option<u64> {
    revision.filter(|revision| (1..u64::MAX).contains(revision))
}

fn rise((input, output): (&In, Option<&Out>)) -> Option<Rise> {
    let told = telling(output?.revision()).map(u128::from);
    let writes_value = match (input, output?) {
        (
            In::CompareAndSet {
                expected: Expected::Revision(expected),
                ..
            },
            Out::Swapped { swapped: true, .. },
        ) => {
            let from = u128::from(telling(Some(*expected))?);
            let to = told.unwrap_or(0).max(from + 1);
            return Some(Rise { from, to });
        }
        (In::CompareAndSet { value, .. }, Out::Swapped { swapped, .. }) => {
            *swapped && value.is_some()
        }
        _ => matches!(input, In::Put { .. } | In::Increment { .. }),
    };
    told.map(|to| Rise {
        from: to - u128::from(writes_value),
        to,
    })
}

/// The state after an operation, if its answer shows both the content and the revision.
fn shown_state((input, output): (&In, Option<&Out>)) -> Option<KeyValueState> {
    let told = telling(output?.revision())?;
    let content = match (input, output?) {
        (_, Out::Got { value, .. }) => value.clone().into(),
        (In::Increment { .. }, Out::Counted { value, .. }) => Content::Counter((*value)?),
        (In::CompareAndSet { expected, .. }, Out::Swapped { swapped: false, .. }) => {
            let needs_only_a_value = [Expected::Present, Expected::Revision(told)];
            needs_only_a_value
                .contains(expected)
                .then_some(Content::Absent)?
        }
        _ => input.content()?,
    };
    let revision = Revision::Exactly(told);
    Some(KeyValueState { content, revision })
}

/// The revision of the state that an operation has found, if the operation names it.
fn found_revision(input: &In, output: &Out) -> Option<u64> {
    match input {
        _ if KeyValue.is_observation(input, output) => telling(output.revision()),
        In::CompareAndSet {
            expected: Expected::Revision(expected),
            ..
        } => telling(Some(*expected)),
        _ => None,
    }
}

/// Asks the model whether each answer fits the nearest state that other answers show.
///
/// Revisions never fall, so they order these states, whatever the times are. Only a write of
/// unknown revision or content can come between two of them, and only if a revision is free.
fn between_known_states(operations: &[Operation<'_>]) -> Quick {
    // Each state has the position of an answer that shows it.
    let mut states = BTreeMap::from([(0, (KeyValue.initial(), None))]);
    let mut unplaced = Vec::new();
    for operation in operations {
        let (input, output) = operation.action;
        if let Some(state) = shown_state(operation.action) {
            let value = state.content.value();
            let (known, witness) =
                (states.entry(state.revision.least())).or_insert((state, Some(operation.position)));
            if !known.content.is(value.as_ref()) {
                return violated(witness.iter().copied().chain([operation.position]));
            }
        } else if !output.map_or_else(|| input.is_read(), |it| KeyValue.is_observation(input, it)) {
            unplaced.push(operation);
        }
    }
    let conflict = |operation: &Operation<'_>| {
        let (input, output) = operation.action;
        let fits = |state: &KeyValueState| KeyValue.step(state, input, output).is_some();
        if let Some(revision) = found_revision(input, output?) {
            let (state, witness) = states.get(&revision)?;
            return (!fits(state)).then_some(*witness);
        }
        let told = telling(output?.revision()).filter(|_| !may_be_idle(input))?;
        let (previous, (state, witness)) = states.range(..told).next_back()?;
        // Of several writes in between, only the last one matters.
        let helps = |write: &&Operation<'_>| {
            let after = || KeyValue.overwrite(state, write.action.0, None);
            Some(write.call) <= operation.ret && after().is_none_or(|after| fits(&after))
        };
        let is_explained = fits(state) || previous + 1 < told && unplaced.iter().any(helps);
        (!is_explained).then_some(*witness)
    };
    let suspects = operations
        .iter()
        .find_map(|it| Some(conflict(it)?.into_iter().chain([it.position])));
    suspects.map_or(Quick::Unsuited, violated)
}

#[derive(Default)]
struct Value<'a> {
    /// The revisions with which it was read, each with the get that returned first.
    read: BTreeMap<u64, Operation<'a>>,
    /// The revisions with which it was written, each with the position of a write.
    written: BTreeMap<u64, usize>,
    /// Its writes whose revision is unknown.
    untold: Vec<Operation<'a>>,
}

impl Value<'_> {
    /// If its only write is a compare-and-set of unknown outcome, a get shows that it succeeded.
    fn unanswered_rise(&self) -> Option<Timed<Rise>> {
        let ([write], true) = (&self.untold[..], self.written.is_empty()) else {
            return None;
        };
        let (revision, get) = self.read.first_key_value()?;
        let swapped = Out::Swapped {
            swapped: true,
            revision: Some(*revision),
        };
        let is_shown = matches!(write.action, (In::CompareAndSet { .. }, None));
        is_shown.then_some(Timed {
            call: write.call,
            ret: get.ret.max(Some(write.call)),
            ..get.with(rise((write.action.0, Some(&swapped)))?)
        })
    }
}

/// Returns `None` for a key with increments, because a get shows a counter as a value.
fn values<'a>(operations: &[Operation<'a>]) -> Option<BTreeMap<&'a Bytes, Value<'a>>> {
    let mut values = BTreeMap::<_, Value<'_>>::new();
    for &operation in operations {
        let (input, output) = operation.action;
        let told = telling(output.and_then(Out::revision));
        match (input, output, told) {
            (In::Increment { .. }, ..) => return None,
            (
                In::Get { .. },
                Some(Out::Got {
                    value: Some(value), ..
                }),
                Some(revision),
            ) => {
                let reads = &mut values.entry(value).or_default().read;
                let first = reads.entry(revision).or_insert(operation);
                if operation.ret < first.ret {
                    *first = operation;
                }
            }
            (In::CompareAndSet { .. }, Some(Out::Swapped { swapped: false, .. }), _) => {}
            (
                In::Put { value, .. }
                | In::CompareAndSet {
                    value: Some(value), ..
                },
                ..,
            ) => {
                let value = values.entry(value).or_default();
                match told {
                    Some(revision) => drop(value.written.insert(revision, operation.position)),
                    None => value.untold.push(operation),
                }
            }
            _ => {}
        }
    }
    Some(values)
}

/// A value that is read with several revisions was written that often.
fn one_write_for_each_revision(values: BTreeMap<&Bytes, Value<'_>>) -> Quick {
    for mut value in values.into_values() {
        (value.read).retain(|revision, _| !value.written.contains_key(revision));
        if value.read.len() > value.untold.len() {
            let reads = value.read.into_values().map(|get| get.position);
            return violated(reads.chain(value.written.into_values()));
        }
    }
    Quick::Unsuited
}
