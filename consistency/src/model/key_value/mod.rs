//! A map of keys to values, with revisions and counters.

mod as_register;
mod by_revision;
mod contradictions;

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::revision::Revision;
use super::{Model, hash_of};
use crate::linearizability::answer_of;
use crate::{Numbered, Quick};
use as_register::{as_register, by_value};
use by_revision::by_revision;
use contradictions::contradictions;

/// A map of keys to values with get, put, delete, compare-and-set, and counters. Keys are
/// independent.
///
/// **Revisions.** Stores like etcd and Quorate return a revision, a number that grows with every
/// write of a key. Revisions are optional for each operation. Known revisions are checked: a write
/// has a higher revision than all earlier writes of its key, and a read returns the revision of the
/// write that it saw. This finds more violations than values alone, because it distinguishes two
/// writes of the same value. A delete of a key without a value may count as a write or not.
///
/// Unknown revisions are narrowed down by the others. The model also remembers for which revisions
/// a compare-and-set has failed: the 16 lowest, until the next write of the key.
///
/// **Counters.** A key without a value counts as 0 for [`Increment`](KeyValueInput::Increment) and
/// [`Count`](KeyValueInput::Count). [`Get`](KeyValueInput::Get) returns a counter as decimal text,
/// and a value that is decimal text can be incremented. An increment of any other value, or one
/// that overflows `i64`, cannot have succeeded.
///
/// **Speed.** A key with many concurrent clients needs no search if its writes returned their
/// revisions, or if its operations are those of a register whose values are written once: see
/// [`quick`](crate::quick). A delete counts as a write of the value "none".
///
/// ```
/// use bytes::Bytes;
/// use quorate_consistency::{
///     Budget, History, KeyValue, KeyValueInput, KeyValueOutput, Operation, Verdict, check,
/// };
///
/// let key = Bytes::from_static(b"colour");
/// let put = |value: &'static str| KeyValueInput::Put { key: key.clone(), value: value.into() };
/// let got = |value: &'static str, revision| KeyValueOutput::Got {
///     value: Some(value.into()),
///     revision: Some(revision),
/// };
/// let get = KeyValueInput::Get { key: key.clone() };
/// let history = History::from(vec![
///     Operation::ok(1, put("red"), KeyValueOutput::Written { revision: Some(4) }, 0, 10),
///     // This put timed out: it may take effect at any later time, or never.
///     Operation::unknown(2, put("blue"), 5),
///     Operation::ok(3, get.clone(), got("red", 4), 20, 30),
///     Operation::ok(3, get.clone(), got("blue", 9), 40, 50),
/// ]);
/// assert!(matches!(check(&KeyValue, &history, Budget::default()), Verdict::Holds(_)));
///
/// // But once it was read, older values cannot come back.
/// let mut stale = history.clone();
/// stale.push(Operation::ok(3, get, got("red", 4), 60, 70));
/// assert!(matches!(check(&KeyValue, &stale, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct KeyValue;

/// A request to a [`KeyValue`] map.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum KeyValueInput {
    /// Reads a value.
    Get { key: Bytes },
    /// Writes a value.
    Put { key: Bytes, value: Bytes },
    /// Deletes a value. Deleting a key without a value succeeds too, and may or may not raise the
    /// revision.
    Delete { key: Bytes },
    /// Writes a value, or deletes it if `value` is `None`, if the key is as expected. If the key
    /// had no value and gets none, the operation succeeds, and may or may not raise the revision,
    /// like a [`Delete`](Self::Delete).
    CompareAndSet {
        key: Bytes,
        expected: Expected,
        value: Option<Bytes>,
    },
    /// Adds to a counter and returns the new sum.
    Increment { key: Bytes, by: i64 },
    /// Reads a counter.
    Count { key: Bytes },
}

impl KeyValueInput {
    /// Returns the key.
    pub const fn key(&self) -> &Bytes {
        match self {
            Self::Get { key }
            | Self::Put { key, .. }
            | Self::Delete { key }
            | Self::CompareAndSet { key, .. }
            | Self::Increment { key, .. }
            | Self::Count { key } => key,
        }
    }

    /// Returns whether the input is a read.
    pub const fn is_read(&self) -> bool {
        matches!(self, Self::Get { .. } | Self::Count { .. })
    }

    /// The content that the request writes, if the request alone determines it.
    fn content(&self) -> Option<Content> {
        match self {
            Self::Put { value, .. } => Some(Content::Value(value.clone())),
            Self::Delete { .. } => Some(Content::Absent),
            Self::CompareAndSet { value, .. } => Some(value.clone().into()),
            Self::Get { .. } | Self::Increment { .. } | Self::Count { .. } => None,
        }
    }
}

/// The condition of a [`KeyValueInput::CompareAndSet`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum Expected {
    /// The key has no value.
    Absent,
    /// The key has a value.
    Present,
    /// The key has this value.
    Value(Bytes),
    /// The key has a value with this revision.
    Revision(u64),
}

/// An answer of a [`KeyValue`] map. A revision is `None` if the store did not return it.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum KeyValueOutput {
    /// Answers [`KeyValueInput::Get`].
    Got {
        /// The value; `None` if the key has none.
        value: Option<Bytes>,
        /// The revision of the last write. For a key without a value: the revision of the delete,
        /// or 0 if there was none or the store does not keep it.
        revision: Option<u64>,
    },
    /// Answers [`KeyValueInput::Put`] and [`KeyValueInput::Delete`].
    Written {
        /// The revision of the write. For a delete that does not count as a write: the revision
        /// that a get would return.
        revision: Option<u64>,
    },
    /// Answers [`KeyValueInput::CompareAndSet`].
    Swapped {
        /// Whether the condition held, and the value was written.
        swapped: bool,
        /// The revision of the write. If the condition did not hold, or a key without a value got
        /// none: the revision that a get would return.
        revision: Option<u64>,
    },
    /// Answers [`KeyValueInput::Increment`] and [`KeyValueInput::Count`].
    Counted {
        /// The sum, after the increment; `None` if the store did not return it.
        value: Option<i64>,
        /// The revision of the increment. For a count: the revision of the last one.
        revision: Option<u64>,
    },
}

impl KeyValueOutput {
    const fn revision(&self) -> Option<u64> {
        match self {
            Self::Got { revision, .. }
            | Self::Written { revision }
            | Self::Swapped { revision, .. }
            | Self::Counted { revision, .. } => *revision,
        }
    }
}

/// The possible states of a key of a [`KeyValue`] map.
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct KeyValueState {
    content: Content,
    revision: Revision,
}

#[derive(Clone, Debug, Eq, Hash, PartialEq)]
enum Content {
    Absent,
    Value(Bytes),
    Counter(i64),
}

impl Content {
    /// Returns the content as a counter, if it is a number.
    fn number(&self) -> Option<i64> {
        match self {
            Self::Absent => Some(0),
            Self::Counter(number) => Some(*number),
            Self::Value(value) => core::str::from_utf8(value).ok()?.parse().ok(),
        }
    }

    /// Returns the value that a get returns.
    fn value(&self) -> Option<Bytes> {
        match self {
            Self::Absent => None,
            Self::Value(value) => Some(value.clone()),
            Self::Counter(number) => Some(Bytes::from(String::into_bytes(number.to_string()))),
        }
    }

    fn is(&self, value: Option<&Bytes>) -> bool {
        match (self, value) {
            (Self::Absent, None) => true,
            (Self::Value(held), Some(value)) => held == value,
            (Self::Counter(number), Some(value)) => number.to_string().as_bytes() == value,
            _ => false,
        }
    }
}

impl From<Option<Bytes>> for Content {
    fn from(value: Option<Bytes>) -> Self {
        value.map_or(Self::Absent, Self::Value)
    }
}

impl KeyValueState {
    fn written(&self, content: Content, told: Option<u64>) -> Option<Self> {
        let is_idle = self.content == Content::Absent && content == Content::Absent;
        let revision = if is_idle {
            self.revision.after_idle_delete(told)?
        } else {
            self.revision.after_write(told)?
        };
        Some(Self { content, revision })
    }

    fn read(&self, told: Option<u64>) -> Option<Self> {
        // For a key without a value, stores return 0 or the revision of the delete.
        let told = match self.content {
            Content::Absent => told.filter(|told| *told != 0),
            _ => told,
        };
        let revision = self.revision.after_read(told)?;
        Some(Self {
            content: self.content.clone(),
            revision,
        })
    }

    /// Returns the state if the condition holds, and the state if it does not; `None` if that case
    /// is impossible.
    fn compared(&self, expected: &Expected) -> (Option<Self>, Option<Self>) {
        let is_as_expected = match expected {
            Expected::Absent => self.content == Content::Absent,
            Expected::Present => self.content != Content::Absent,
            Expected::Value(value) => self.content.is(Some(value)),
            Expected::Revision(_) if self.content == Content::Absent => false,
            Expected::Revision(revision) => {
                let with = |revision| Self {
                    content: self.content.clone(),
                    revision,
                };
                return (
                    self.revision.after_read(Some(*revision)).map(with),
                    self.revision.other_than(*revision).map(with),
                );
            }
        };
        if is_as_expected {
            (Some(self.clone()), None)
        } else {
            (None, Some(self.clone()))
        }
    }
}

impl Model for KeyValue {
    type Key = Bytes;
    type State = KeyValueState;
    type Input = KeyValueInput;
    type Output = KeyValueOutput;

    fn key(&self, input: &KeyValueInput) -> Bytes {
        input.key().clone()
    }

    fn initial(&self) -> KeyValueState {
        KeyValueState {
            content: Content::Absent,
            revision: Revision::Exactly(0),
        }
    }

    fn step(
        &self,
        state: &KeyValueState,
        input: &KeyValueInput,
        output: Option<&KeyValueOutput>,
    ) -> Option<KeyValueState> {
        use KeyValueInput as In;
        use KeyValueOutput as Out;
        match (input, output) {
            (In::Get { .. } | In::Count { .. }, None) => Some(state.clone()),
            (In::Get { .. }, Some(Out::Got { value, revision })) => state
                .content
                .is(value.as_ref())
                .then(|| state.read(*revision))?,
            (In::Count { .. }, Some(Out::Counted { value, revision })) => {
                let number = state.content.number()?;
                value
                    .is_none_or(|value| value == number)
                    .then(|| state.read(*revision))?
            }
            (In::Put { value, .. }, None) => state.written(Content::Value(value.clone()), None),
            (In::Put { value, .. }, Some(Out::Written { revision })) => {
                state.written(Content::Value(value.clone()), *revision)
            }
            (In::Delete { .. }, None) => state.written(Content::Absent, None),
            (In::Delete { .. }, Some(Out::Written { revision })) => {
                state.written(Content::Absent, *revision)
            }
            (In::Increment { by, .. }, None | Some(Out::Counted { .. })) => {
                let sum = state.content.number()?.checked_add(*by)?;
                let (value, revision) = match output {
                    Some(Out::Counted { value, revision }) => (*value, *revision),
                    _ => (None, None),
                };
                value
                    .is_none_or(|value| value == sum)
                    .then(|| state.written(Content::Counter(sum), revision))?
            }
            (
                In::CompareAndSet {
                    expected, value, ..
                },
                None | Some(Out::Swapped { .. }),
            ) => {
                let (matching, other) = state.compared(expected);
                let content = || Content::from(value.clone());
                match (output, matching) {
                    (Some(Out::Swapped { swapped, revision }), matching) => {
                        if *swapped {
                            matching?.written(content(), *revision)
                        } else {
                            // The state may have had no room to exclude the expected revision.
                            let read = other?.read(*revision)?;
                            read.compared(expected).1.map(|_| read)
                        }
                    }
                    // If the condition may have held, assume that it did. Otherwise the operation
                    // would have changed nothing, and the checker need not place it.
                    (_, Some(matching)) => matching.written(content(), None),
                    (_, None) => other,
                }
            }
            _ => None,
        }
    }

    fn owned_bytes(&self, state: &KeyValueState) -> usize {
        // The values are shared with the history.
        state.revision.owned_bytes()
    }

    fn is_observation(&self, input: &KeyValueInput, output: &KeyValueOutput) -> bool {
        input.is_read() || matches!(output, KeyValueOutput::Swapped { swapped: false, .. })
    }

    fn footprint(
        &self,
        input: &KeyValueInput,
        output: Option<&KeyValueOutput>,
    ) -> Option<Vec<u64>> {
        let of = |value: Option<&Bytes>| hash_of(&value);
        match (input, output) {
            (KeyValueInput::Get { .. }, Some(KeyValueOutput::Got { value, .. })) => {
                Some(alloc::vec![of(value.as_ref())])
            }
            (KeyValueInput::Put { value, .. }, _) => Some(alloc::vec![of(Some(value))]),
            // Without the write before it, a delete finds no value, and then may return more
            // revisions, not fewer.
            (KeyValueInput::Delete { .. }, _) => Some(alloc::vec![of(None)]),
            (
                KeyValueInput::CompareAndSet {
                    expected, value, ..
                },
                None | Some(KeyValueOutput::Swapped { swapped: true, .. }),
            ) => match expected {
                Expected::Absent => Some(alloc::vec![of(None), of(value.as_ref())]),
                Expected::Value(old) => Some(alloc::vec![of(Some(old)), of(value.as_ref())]),
                Expected::Present | Expected::Revision(_) => None,
            },
            // A sum depends on all increments, and a failed condition on every value that the key
            // may have held.
            _ => None,
        }
    }

    fn quick(&self, operations: &[Numbered<'_, KeyValueInput, KeyValueOutput>]) -> Quick {
        let asked = super::asked(operations);
        let answer = by_revision(&asked).or_else(|| as_register(&asked));
        if let Quick::Holds(order) = &answer {
            let at: BTreeMap<_, _> = operations.iter().copied().collect();
            let last = order.iter().try_fold(self.initial(), |state, position| {
                let operation = at.get(position)?;
                self.step(&state, &operation.input, answer_of(operation))
            });
            let answered = asked.iter().filter(|it| it.ret.is_some()).count();
            let placed = order
                .iter()
                .filter_map(|position| answer_of(at.get(position)?));
            if last.is_none() || placed.count() != answered {
                return Quick::Unsuited;
            }
        }
        answer
    }

    fn quick_beyond_deduce() -> Option<super::Algorithm<Self>> {
        None
    }

    fn deduce(&self, operations: &[super::Asked<'_, KeyValueInput, KeyValueOutput>]) -> Quick {
        contradictions(operations)
            .or_else(|| by_revision(operations))
            .or_else(|| as_register(operations))
            .or_else(|| by_value(operations))
            .or_else(|| super::as_counter(self, operations))
    }

    fn widen(&self, state: KeyValueState) -> KeyValueState {
        let revision = Revision::AtLeast(0);
        KeyValueState { revision, ..state }
    }

    fn overwrite(
        &self,
        state: &KeyValueState,
        input: &KeyValueInput,
        output: Option<&KeyValueOutput>,
    ) -> Option<KeyValueState> {
        state.written(input.content()?, output.and_then(KeyValueOutput::revision))
    }

    fn growth(
        &self,
        input: &KeyValueInput,
        output: Option<&KeyValueOutput>,
    ) -> Option<super::Growth> {
        let adds = match *input {
            KeyValueInput::Count { .. } => 0,
            KeyValueInput::Increment { by, .. } => u64::try_from(by).ok()?,
            _ => return None,
        };
        let Some(KeyValueOutput::Counted { value, .. }) = output else {
            return Some((adds, None));
        };
        Some((adds, value.map(|sum| i128::from(sum) - i128::from(adds))))
    }

    fn is_read(&self, input: &KeyValueInput) -> bool {
        input.is_read()
    }

    fn answer(&self, state: &KeyValueState, input: &KeyValueInput) -> Option<KeyValueOutput> {
        Some(match input {
            KeyValueInput::Get { .. } => KeyValueOutput::Got {
                value: state.content.value(),
                revision: state.revision.known(),
            },
            KeyValueInput::Count { .. } => KeyValueOutput::Counted {
                value: Some(state.content.number()?),
                revision: state.revision.known(),
            },
            KeyValueInput::Put { .. } | KeyValueInput::Delete { .. } => {
                KeyValueOutput::Written { revision: None }
            }
            KeyValueInput::Increment { by, .. } => KeyValueOutput::Counted {
                value: Some(state.content.number()?.checked_add(*by)?),
                revision: None,
            },
            KeyValueInput::CompareAndSet { expected, .. } => match state.compared(expected) {
                (Some(_), Some(_)) => return None,
                (Some(_), None) => KeyValueOutput::Swapped {
                    swapped: true,
                    revision: None,
                },
                (None, _) => KeyValueOutput::Swapped {
                    swapped: false,
                    revision: state.revision.known(),
                },
            },
        })
    }
}
