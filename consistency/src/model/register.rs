//! A register.

use alloc::vec::Vec;
use core::hash::Hash;

use super::{Asked, Model, Unsuited, asked, decide, deduce, hash_of};
use crate::quick::{self, RegisterAction, Timed};
use crate::{Numbered, Quick};

/// A single value that clients read, write, and compare and set. It starts empty, or [with a
/// value](Self::starting_at).
///
/// ```
/// use quorate_consistency::{
///     Budget, History, Operation, Register, RegisterInput, RegisterOutput, Verdict, check,
/// };
///
/// let history = History::from(vec![
///     Operation::ok(1, RegisterInput::Write("a"), RegisterOutput::Written, 0, 10),
///     // Concurrent with the write, so either answer is valid. This one shows that the write came first.
///     Operation::ok(2, RegisterInput::Read, RegisterOutput::Value(Some("a")), 5, 8),
///     // After that, the register cannot be empty.
///     Operation::ok(3, RegisterInput::Read, RegisterOutput::Value(None), 9, 12),
/// ]);
/// let Verdict::Violated(violation) = check(&Register::new(), &history, Budget::default()) else {
///     panic!()
/// };
/// assert_eq!(violation.prefix, [0, 1]);
/// assert_eq!(violation.blocked[0].operation, 2);
/// assert_eq!(violation.blocked[0].allowed, Some(RegisterOutput::Value(Some("a"))));
/// ```
#[derive(Clone, Copy, Debug)]
pub struct Register<V = bytes::Bytes> {
    initial: Option<V>,
}

impl<V> Register<V> {
    /// Creates a register that starts empty.
    pub const fn new() -> Self {
        Self { initial: None }
    }

    /// Creates a register that starts with this value.
    pub const fn starting_at(value: V) -> Self {
        Self {
            initial: Some(value),
        }
    }
}

impl<V> Default for Register<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V: Eq + Hash> Register<V> {
    /// [`quick::register`] starts empty, so the initial value becomes a write before all other
    /// operations.
    fn decide_timed<'a>(&'a self, operations: Vec<Timed<RegisterAction<&'a V>>>) -> Quick {
        let setup = self.initial.as_ref().map(RegisterAction::Write);
        quick::after_setup(setup, operations, quick::register)
    }
}

/// A request to a [`Register`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RegisterInput<V = bytes::Bytes> {
    /// Reads the value.
    Read,
    /// Writes a value.
    Write(V),
    /// Writes `value` if the register holds `expected`.
    CompareAndSet {
        /// The expected value; `None` for an empty register.
        expected: Option<V>,
        /// The new value.
        value: V,
    },
}

/// An answer of a [`Register`].
#[derive(Clone, Debug, Eq, Hash, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub enum RegisterOutput<V = bytes::Bytes> {
    /// Answers [`RegisterInput::Read`]; `None` if the register is empty.
    Value(Option<V>),
    /// Answers [`RegisterInput::Write`].
    Written,
    /// Answers [`RegisterInput::CompareAndSet`]: whether the register held the expected value, and
    /// was written.
    Swapped(bool),
}

impl<V: Clone + Eq + Hash> Model for Register<V> {
    type Key = ();
    type State = Option<V>;
    type Input = RegisterInput<V>;
    type Output = RegisterOutput<V>;

    fn key(&self, _: &RegisterInput<V>) {}

    fn initial(&self) -> Option<V> {
        self.initial.clone()
    }

    fn step(
        &self,
        state: &Option<V>,
        input: &RegisterInput<V>,
        output: Option<&RegisterOutput<V>>,
    ) -> Option<Option<V>> {
        let next = match (input, output) {
            (RegisterInput::Read, None) => state.clone(),
            (RegisterInput::Read, Some(RegisterOutput::Value(read))) if read == state => {
                state.clone()
            }
            (RegisterInput::Write(value), None | Some(RegisterOutput::Written)) => {
                Some(value.clone())
            }
            (RegisterInput::CompareAndSet { expected, value }, None | Some(_)) => {
                let swaps = expected == state;
                match output {
                    Some(RegisterOutput::Swapped(swapped)) if *swapped != swaps => return None,
                    Some(RegisterOutput::Swapped(_)) | None => {}
                    Some(_) => return None,
                }
                if swaps {
                    Some(value.clone())
                } else {
                    state.clone()
                }
            }
            _ => return None,
        };
        Some(next)
    }

    fn is_observation(&self, input: &RegisterInput<V>, output: &RegisterOutput<V>) -> bool {
        self.is_read(input) || *output == RegisterOutput::Swapped(false)
    }

    fn footprint(
        &self,
        input: &RegisterInput<V>,
        output: Option<&RegisterOutput<V>>,
    ) -> Option<Vec<u64>> {
        let of = |value: Option<&V>| hash_of(&value);
        match (input, output) {
            (RegisterInput::Read, Some(RegisterOutput::Value(value))) => {
                Some(alloc::vec![of(value.as_ref())])
            }
            (RegisterInput::Write(value), _) => Some(alloc::vec![of(Some(value))]),
            // A miss depends on every value that the register may have held.
            (RegisterInput::CompareAndSet { .. }, Some(RegisterOutput::Swapped(false))) => None,
            (RegisterInput::CompareAndSet { expected, value }, _) => {
                Some(alloc::vec![of(expected.as_ref()), of(Some(value))])
            }
            _ => None,
        }
    }

    fn is_read(&self, input: &RegisterInput<V>) -> bool {
        matches!(input, RegisterInput::Read)
    }

    fn quick(&self, operations: &[Numbered<'_, RegisterInput<V>, RegisterOutput<V>>]) -> Quick {
        decide(&asked(operations), |timed| self.decide_timed(timed), action)
    }

    fn quick_beyond_deduce() -> Option<super::Algorithm<Self>> {
        None
    }

    fn deduce(&self, operations: &[Asked<'_, RegisterInput<V>, RegisterOutput<V>>]) -> Quick {
        let by_value = |timed| deduce::register(timed, self.initial.as_ref(), |value| value);
        decide(operations, |timed| self.decide_timed(timed), action)
            .or_else(|| decide(operations, by_value, action))
    }

    fn overwrite(
        &self,
        _: &Option<V>,
        input: &RegisterInput<V>,
        _: Option<&RegisterOutput<V>>,
    ) -> Option<Option<V>> {
        match input {
            RegisterInput::Read => None,
            RegisterInput::Write(value) | RegisterInput::CompareAndSet { value, .. } => {
                Some(Some(value.clone()))
            }
        }
    }

    fn answer(&self, state: &Option<V>, input: &RegisterInput<V>) -> Option<RegisterOutput<V>> {
        Some(match input {
            RegisterInput::Read => RegisterOutput::Value(state.clone()),
            RegisterInput::Write(_) => RegisterOutput::Written,
            RegisterInput::CompareAndSet { expected, .. } => {
                RegisterOutput::Swapped(expected == state)
            }
        })
    }
}

fn action<'a, V>(
    input: &'a RegisterInput<V>,
    output: Option<&'a RegisterOutput<V>>,
) -> Result<Option<RegisterAction<&'a V>>, Unsuited> {
    Ok(Some(match (input, output) {
        (RegisterInput::Read, None) => RegisterAction::Read(None),
        (RegisterInput::Read, Some(RegisterOutput::Value(value))) => {
            RegisterAction::Read(value.as_ref())
        }
        (RegisterInput::Write(value), None | Some(RegisterOutput::Written)) => {
            RegisterAction::Write(value)
        }
        (
            RegisterInput::CompareAndSet { expected, value },
            None | Some(RegisterOutput::Swapped(_)),
        ) => RegisterAction::CompareAndSet {
            expected: expected.as_ref(),
            value,
            swapped: matches!(output, Some(RegisterOutput::Swapped(true))),
        },
        _ => return Err(Unsuited),
    }))
}
