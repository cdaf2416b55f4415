//! Keys with strings that clients append to.

use bytes::Bytes;

use super::shared::Text;
use super::{Asked, Model, deduce};
use crate::{Fuel, Quick};

/// A map of keys to strings with get, put and append. A key that was never written holds the empty
/// string. Keys are independent.
///
/// Appends make this model find a lot: each get shows all appends before it, in order. The
/// key-value tests of Porcupine use the same model. For a store with deletes, compare-and-set and
/// revisions, use [`KeyValue`](super::KeyValue).
///
/// The time of an append does not depend on the length of the string.
///
/// ```
/// use quorate_consistency::{
///     Budget, History, Operation, Strings, StringsInput as In, StringsOutput as Out, Verdict, check,
/// };
///
/// let key = || "k".into();
/// let append = |value: &'static str| In::Append { key: key(), value: value.into() };
/// let history = History::from(vec![
///     Operation::ok(1, append("a"), Out::Appended { value: None }, 0, 10),
///     Operation::ok(2, append("b"), Out::Appended { value: Some("ab".into()) }, 20, 30),
///     // "b" came after "a".
///     Operation::ok(1, In::Get { key: key() }, Out::Got { value: "ba".into() }, 40, 50),
/// ]);
/// assert!(matches!(check(&Strings, &history, Budget::default()), Verdict::Violated(_)));
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Strings;

/// A request to [`Strings`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum StringsInput {
    /// Reads a string.
    Get { key: Bytes },
    /// Replaces a string.
    Put { key: Bytes, value: Bytes },
    /// Appends to a string.
    Append { key: Bytes, value: Bytes },
}

impl StringsInput {
    /// Returns the key.
    pub const fn key(&self) -> &Bytes {
        match self {
            Self::Get { key } | Self::Put { key, .. } | Self::Append { key, .. } => key,
        }
    }
}

/// An answer of [`Strings`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
#[allow(missing_docs)]
pub enum StringsOutput {
    /// Answers [`StringsInput::Get`].
    Got { value: Bytes },
    /// Answers [`StringsInput::Put`].
    Written,
    /// Answers [`StringsInput::Append`].
    Appended {
        /// The string after the append, if the store returned it.
        value: Option<Bytes>,
    },
}

/// The string of one key of [`Strings`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
pub struct StringsState(Text);

/// The number of bytes that can be compared or hashed in the time of one search step.
const BYTES_PER_STEP: usize = 256;

impl Model for Strings {
    type Key = Bytes;
    type State = StringsState;
    type Input = StringsInput;
    type Output = StringsOutput;

    fn key(&self, input: &StringsInput) -> Bytes {
        input.key().clone()
    }

    fn initial(&self) -> StringsState {
        StringsState(Text::new())
    }

    fn step(
        &self,
        state: &StringsState,
        input: &StringsInput,
        output: Option<&StringsOutput>,
    ) -> Option<StringsState> {
        use StringsInput as In;
        use StringsOutput as Out;
        let StringsState(text) = state;
        match (input, output) {
            (In::Get { .. }, None) => Some(state.clone()),
            (In::Get { .. }, Some(Out::Got { value })) => text.is(value).then(|| state.clone()),
            (In::Put { value, .. }, None | Some(Out::Written)) => {
                Some(StringsState(Text::new().with(value)))
            }
            (In::Append { value, .. }, None | Some(Out::Appended { value: None })) => {
                Some(StringsState(text.with(value)))
            }
            (In::Append { value, .. }, Some(Out::Appended { value: Some(told) })) => {
                Text::is_joined(told, text, value).then(|| StringsState(text.with(value)))
            }
            _ => None,
        }
    }

    fn step_within(
        &self,
        state: &StringsState,
        input: &StringsInput,
        output: Option<&StringsOutput>,
        fuel: &mut Fuel,
    ) -> Option<StringsState> {
        let written = match input {
            StringsInput::Get { .. } => 0,
            StringsInput::Put { value, .. } | StringsInput::Append { value, .. } => value.len(),
        };
        let told = match output {
            Some(
                StringsOutput::Got { value: told } | StringsOutput::Appended { value: Some(told) },
            ) => told.len(),
            _ => 0,
        };
        // Strings of different length are not compared.
        let compared = if told == state.0.len() + written {
            told
        } else {
            0
        };
        if !fuel.spend(((compared + written) / BYTES_PER_STEP) as u64) {
            return None;
        }
        self.step(state, input, output)
    }

    fn is_read(&self, input: &StringsInput) -> bool {
        matches!(input, StringsInput::Get { .. })
    }

    fn deduce(&self, operations: &[Asked<'_, StringsInput, StringsOutput>]) -> Quick {
        deduce::strings(operations)
    }

    fn owned_bytes(&self, _: &StringsState) -> usize {
        Text::PIECE_BYTES
    }

    fn answer(&self, state: &StringsState, input: &StringsInput) -> Option<StringsOutput> {
        let StringsState(text) = state;
        Some(match input {
            StringsInput::Get { .. } => StringsOutput::Got {
                value: text.to_bytes(),
            },
            StringsInput::Put { .. } => StringsOutput::Written,
            StringsInput::Append { value, .. } => StringsOutput::Appended {
                value: Some(text.with(value).to_bytes()),
            },
        })
    }
}
