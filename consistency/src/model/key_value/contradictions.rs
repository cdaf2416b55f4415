//! The rules that refute a key by its revisions.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{Expected, KeyValueInput as In, KeyValueOutput as Out};
use crate::Quick;
use crate::model::Asked;
use crate::model::deduce::{Rise, rising, violated};
use crate::quick::Timed;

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
        .or_else(|| one_content_for_each_revision(operations))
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

/// What an answer shows about the content of a revision. `None` is the absent value.
#[derive(Clone, Copy)]
enum Fact<'a> {
    Is(Option<&'a Bytes>),
    IsNot(Option<&'a Bytes>),
}

fn facts<'a>(input: &'a In, output: &'a Out) -> [Option<(u64, Fact<'a>)>; 2] {
    let told = telling(output.revision());
    let mut before = None;
    let after = match (input, output) {
        (In::Get { .. }, Out::Got { value, .. }) => Some(Fact::Is(value.as_ref())),
        (In::Put { value, .. }, _) => Some(Fact::Is(Some(value))),
        (In::Delete { .. }, _) => Some(Fact::Is(None)),
        (
            In::CompareAndSet {
                expected, value, ..
            },
            Out::Swapped { swapped: true, .. },
        ) => {
            if let Expected::Revision(expected) = expected {
                before = Some((*expected, Fact::IsNot(None)));
            }
            Some(Fact::Is(value.as_ref()))
        }
        (In::CompareAndSet { expected, .. }, _) => match expected {
            Expected::Absent => Some(Fact::IsNot(None)),
            Expected::Present => Some(Fact::Is(None)),
            Expected::Value(value) => Some(Fact::IsNot(Some(value))),
            Expected::Revision(expected) => (told == Some(*expected)).then_some(Fact::Is(None)),
        },
        _ => None,
    };
    [
        before.filter(|it| telling(Some(it.0)).is_some()),
        told.zip(after),
    ]
}

fn one_content_for_each_revision(operations: &[Operation<'_>]) -> Quick {
    let all = || {
        operations.iter().flat_map(|operation| {
            let (input, output) = operation.action;
            let facts = output.into_iter().flat_map(|output| facts(input, output));
            facts.flatten().map(|fact| (operation.position, fact))
        })
    };
    let mut contents = BTreeMap::new();
    for (position, (revision, fact)) in all() {
        if let Fact::Is(content) = fact {
            contents.entry(revision).or_insert((position, content));
        }
    }
    for (position, (revision, fact)) in all() {
        let Some(&(witness, content)) = contents.get(&revision) else {
            continue;
        };
        let agrees = match fact {
            Fact::Is(other) => other == content,
            Fact::IsNot(other) => other != content,
        };
        if !agrees {
            return violated([witness, position]);
        }
    }
    Quick::Unsuited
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
